//! The workers of a playground as one cache.

pub(crate) mod jobs;
mod pins;

use crate::{
    world::{BUCKET, World, eventually},
    writing::PATIENCE,
};
use forebay_client::Master;
use forebay_proto::v1;
use forebay_rpc::Dialer;
use forebay_testkit::{
    http::{get, metric},
    process::{Forebay, Member, Playground},
};
use forebay_types::Addresses;
use std::path::PathBuf;

const MIB: u64 = 1 << 20;

/// Workers with a mount each.
struct Cluster {
    // In the order in which they must go.
    playground: Playground,
    world: World,
}

impl Cluster {
    fn start(world: World, workers: usize, tier: &str, options: &[&str]) -> Cluster {
        let count = workers.to_string();
        let command = world
            .with_store("playground")
            .arg(world.dir.path().join("pg"))
            .args(["--workers", &count, "--mounts", &count, "--tier-size", tier])
            .args(options.iter().flat_map(|option| ["--option", option]))
            .arg(format!("s3://{BUCKET}"));
        let playground = Playground::start(command).unwrap();
        let cluster = Cluster { playground, world };
        await_topology(cluster.playground.role("worker"), workers);
        cluster
    }

    fn master(&self) -> &str {
        let master = self.playground.role("master").next().unwrap();
        master.address.as_deref().unwrap()
    }

    /// A path in the mount of a node.
    fn at(&self, node: usize, path: &str) -> PathBuf {
        self.playground.mount_points()[node].join(path)
    }

    fn command(&self, subcommand: &str, args: &[&str]) -> Forebay {
        let command = Forebay::new(subcommand).unwrap().args(args);
        command.args(["--master", self.master()])
    }

    fn fs(&self, args: &[&str]) -> String {
        self.command("fs", args).output().unwrap()
    }

    /// The workers that cache some of a file, as `fs location` shows them.
    fn copies(&self, path: &str) -> Vec<serde_json::Value> {
        let location = self.fs(&["location", "--json", path]);
        let replicas = location
            .lines()
            .map(|line| line.parse::<serde_json::Value>().unwrap());
        let cached = replicas.filter(|replica| replica["cached_bytes"] != 0);
        cached.collect()
    }

    fn warm_up(&self, name: &str, run: &str, spec: v1::WarmupSpec) {
        let request = v1::StartWarmupRequest {
            name: name.to_owned(),
            run: run.to_owned(),
            spec: Some(spec),
        };
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let addresses: Addresses = self.master().parse().unwrap();
            let mut admin = Master::new(&Dialer::new(), addresses).admin();
            admin.start_warmup(request).await.unwrap();
        });
    }
}

fn metric_of(worker: &Member, name: &str) -> u64 {
    let text = get(&worker.http, "/metrics").unwrap_or_default().1;
    metric(&text, &format!("forebay_worker_{name}")) as u64
}

/// Until then, two workers may take the same page for theirs.
fn await_topology<'a>(workers: impl IntoIterator<Item = &'a Member>, count: usize) {
    for worker in workers {
        eventually("the workers know each other", PATIENCE, || {
            metric_of(worker, "cluster_workers") == count as u64
        });
    }
}
