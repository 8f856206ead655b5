//! Several workers as one cache.

mod broadcast;
mod columns;
mod elasticity;
mod epochs;
mod file_lists;
mod guesses;
pub(crate) mod jobs;
mod media;
mod pins;
mod rules;
mod scrub;
mod sizes;
mod streamed;

use crate::world::{BUCKET, World, assert_same};
use forebay_client::Master;
use forebay_proto::v1;
use forebay_rpc::Dialer;
use forebay_testkit::{
    cache_nodes::{CacheNodes, Hardware},
    process::Forebay,
    s3::Content,
};
use forebay_types::Addresses;
use rustix::fs::{Advice, fadvise};
use std::{
    fs::File,
    path::{Path, PathBuf},
};

const MIB: u64 = 1 << 20;

type Object = (String, Content);

struct Cluster {
    // In the order in which they must go.
    cache: CacheNodes,
    world: World,
}

impl Cluster {
    fn start(world: World, nodes: usize, disk: u64, options: &[&str]) -> Cluster {
        Cluster::with(world, nodes, &Hardware::disk(disk), options)
    }

    fn with(world: World, nodes: usize, hardware: &Hardware, options: &[&str]) -> Cluster {
        let store = (world.server.endpoint.as_str(), &world.credentials);
        let mut cache = CacheNodes::start(world.dir.path(), store, BUCKET, options).unwrap();
        cache.join(nodes, hardware).unwrap();
        Cluster { cache, world }
    }

    /// A path in the mount of a node.
    fn at(&self, node: usize, path: &str) -> PathBuf {
        self.cache.nodes[node].at(path)
    }

    fn command(&self, subcommand: &str, args: &[&str]) -> Forebay {
        self.cache.command(subcommand, args).unwrap()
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

    /// The bytes that the store has sent.
    fn fetched(&self) -> u64 {
        self.world.server.stats().bytes
    }

    /// The sum of a metric of all workers.
    fn metric(&self, name: &str) -> u64 {
        self.cache.nodes.iter().map(|node| node.metric(name)).sum()
    }

    /// Reads the files on the nodes in turn. Returns the bytes that this took from the store.
    fn read(&self, objects: &[Object]) -> u64 {
        let before = self.fetched();
        for (node, object) in self.cache.nodes.iter().cycle().zip(objects) {
            read(&node.at(""), object);
        }
        self.fetched() - before
    }

    fn warm_up(&self, name: &str, run: &str, spec: v1::WarmupSpec) {
        let request = v1::StartWarmupRequest {
            wait_for: bytes::Bytes::new(),
            name: name.to_owned(),
            run: run.to_owned(),
            spec: Some(spec),
        };
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let addresses: Addresses = self.cache.master.parse().unwrap();
            let mut admin = Master::new(&Dialer::new(), addresses).admin();
            admin.start_warmup(request).await.unwrap();
        });
    }
}

/// Checks the content, and leaves none of it in the kernel.
fn read(mount: &Path, (key, content): &Object) {
    let file = File::open(mount.join(key)).unwrap();
    assert_same(&mount.join(key), content);
    fadvise(&file, 0, None, Advice::DontNeed).unwrap();
}

fn fill(world: &World, directory: &str, count: u64, size: u64) -> Vec<Object> {
    let put = |n| {
        let key = format!("{directory}/{n:05}");
        let content = world.put(&key, n, size);
        (key, content)
    };
    (0..count).map(put).collect()
}
