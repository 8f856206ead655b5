//! What security costs: a master and a worker with certificates and tickets, and the same without.

use super::{Row, Scale, table::Unit};
use anyhow::{Context, ensure};
use forebay_client::Master;
use forebay_proto::v1;
use forebay_testkit::{disk::Scratch, process::Forebay, tls_cluster::TlsCluster};
use forebay_types::{MountSpec, Principal, SyncPolicy};
use serde::Deserialize;
use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

const NODE: &str = "node";

#[derive(Deserialize)]
struct Measured {
    per_second: f64,
}

/// A master and a worker on TCP ports.
struct Side {
    _cluster: TlsCluster,
    master: String,
    /// Those of a node, for commands.
    certificates: Option<PathBuf>,
}

pub(super) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let scratch = Scratch::new("tls")?;
    scratch.need(4 * scale.large + (1 << 30))?;
    let data = scratch.make("data")?;
    fs::write(data.join("file"), vec![7; scale.large as usize])?;
    let clear = Side::start(TlsCluster::in_clear_text(&scratch.make("clear")?)?, &data)?;
    let secured = Side::start(TlsCluster::start(&scratch.make("tls")?)?, &data)?;
    let mut lookups = Row::ratio(
        "tls-lookup",
        "lookups with certificates and tickets, 64 in flight, against clear text",
        Unit::PerS,
        0.85,
    );
    let mut reads = Row::ratio(
        "tls-read",
        "reads from another worker with certificates, against clear text",
        Unit::MibPerS,
        0.7,
    );
    for side in [&clear, &secured] {
        side.read(scale.large)?;
    }
    for round in 1..=scale.rounds {
        say(&format!("TLS, round {round} of {}", scale.rounds));
        lookups.round(
            clear.lookups(scale.lookups)?,
            secured.lookups(scale.lookups)?,
        );
        reads.round(clear.read(scale.large)?, secured.read(scale.large)?);
    }
    Ok(vec![lookups, reads])
}

impl Side {
    fn start(mut cluster: TlsCluster, data: &Path) -> anyhow::Result<Side> {
        let certificates = cluster.certificates(Principal::Node(NODE.to_owned()))?;
        tokio::runtime::Runtime::new()?.block_on(async {
            let operator = Master::new(
                &cluster.dialer(Principal::Operator)?,
                cluster.master.clone(),
            );
            let mut node = v1::NodePolicy {
                has_worker: true,
                tickets: Vec::new(),
            };
            let data = format!("file://{}", data.display());
            for (name, uri) in [("data", data), ("scratch", MountSpec::SCRATCH.to_owned())] {
                let path = format!("/team/{name}");
                node.tickets.push(v1::Ticket {
                    volume: name.to_owned(),
                    path: path.clone(),
                    writable: true,
                });
                operator
                    .mount(&MountSpec {
                        path,
                        uri,
                        options: [].into(),
                        sync: SyncPolicy::Never,
                        credentials: None,
                    })
                    .await?;
            }
            if certificates.is_some() {
                let policy = v1::AccessPolicy {
                    nodes: [(NODE.to_owned(), node)].into(),
                    ..v1::AccessPolicy::default()
                };
                operator.admin().set_access_policy(policy).await?;
            }
            anyhow::Ok(())
        })?;
        cluster.start_worker(NODE, "8GiB")?;
        Ok(Side {
            master: cluster.master.to_string(),
            _cluster: cluster,
            certificates,
        })
    }

    fn command(&self, command: &str, args: &[&str]) -> anyhow::Result<String> {
        let mut forebay = Forebay::new(command)?.args(args);
        forebay = forebay.args(["--master", &self.master]);
        if let Some(dir) = &self.certificates {
            forebay = forebay.arg("--certificates").arg(dir);
        }
        forebay.output()
    }

    /// Lookups per second.
    fn lookups(&self, count: u64) -> anyhow::Result<f64> {
        let operations = format!("lookup:{count}:1000");
        let args = [
            "meta",
            "--json",
            "--path",
            "/team/scratch",
            "--in-flight",
            "64",
            "--operations",
        ];
        let said = self.command("bench", &[&args[..], &[&operations]].concat())?;
        let line = said.lines().last().context("bench meta said nothing")?;
        Ok(serde_json::from_str::<Measured>(line)?.per_second)
    }

    /// MiB per second.
    fn read(&self, bytes: u64) -> anyhow::Result<f64> {
        let began = Instant::now();
        let mut command = std::process::Command::new(forebay_testkit::process::forebay()?);
        command.args(["fs", "cat", "/team/data/file", "--master", &self.master]);
        if let Some(dir) = &self.certificates {
            command.arg("--certificates").arg(dir);
        }
        let status = command.stdout(std::process::Stdio::null()).status()?;
        ensure!(status.success(), "cannot read the file");
        Ok(bytes as f64 / f64::from(1 << 20) / began.elapsed().as_secs_f64())
    }
}
