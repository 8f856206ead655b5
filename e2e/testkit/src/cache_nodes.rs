//! A master, and nodes that join and leave one by one.

use crate::{
    http::{get, metric},
    link::Link,
    playground::Playground,
    port,
    process::{Forebay, Local, Running},
    s3::Credentials,
    wait::{PATIENCE, wait},
};
use anyhow::Context;
use serde_json::Value;
use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

/// What a node has.
#[derive(Clone, Debug, Default)]
pub struct Hardware {
    /// Bytes of its SSD tier.
    pub disk: u64,
    /// A directory on a tmpfs, in which it makes a MEM tier of so many bytes.
    pub memory: Option<(PathBuf, u64)>,
    /// Bytes per second that it can send to others.
    pub link: Option<u64>,
    /// Lines for the configuration of its worker.
    pub settings: String,
    /// Lines for the configuration of its FUSE host.
    pub host_settings: String,
    /// It has no FUSE host.
    pub is_headless: bool,
}

impl Hardware {
    /// An SSD of so many bytes, and a mount.
    pub fn disk(disk: u64) -> Hardware {
        Hardware {
            disk,
            ..Hardware::default()
        }
    }
}

/// A worker, and a mount that uses it.
#[derive(Debug)]
pub struct CacheNode {
    // In the order in which they must go.
    _mount: Option<Local>,
    /// The process.
    pub worker: Running,
    /// In front of the worker, if it was asked for.
    pub link: Option<Link>,
    /// Where others reach the worker.
    pub address: String,
    /// Everything that it stores on disks is below `disk`, and its mount point is `mount`.
    pub dir: PathBuf,
    http: String,
}

impl CacheNode {
    /// A path in its mount.
    pub fn at(&self, path: &str) -> PathBuf {
        self.dir.join("mount").join(path)
    }

    /// The metric `forebay_worker_NAME`; 0 if the worker does not answer.
    pub fn metric(&self, name: &str) -> u64 {
        let text = get(&self.http, "/metrics").unwrap_or_default().1;
        metric(&text, &format!("forebay_worker_{name}")) as u64
    }
}

/// All of it ends when this is dropped.
#[derive(Debug)]
pub struct CacheNodes {
    /// Removing one kills it.
    pub nodes: Vec<CacheNode>,
    /// The address of the master.
    pub master: String,
    playground: Playground,
    dir: PathBuf,
    credentials: Credentials,
    joined: usize,
}

impl CacheNodes {
    /// A master in `dir` that has mounted a bucket of the S3 server at `endpoint`.
    pub fn start(
        dir: &Path,
        (endpoint, credentials): (&str, &Credentials),
        bucket: &str,
        options: &[&str],
    ) -> anyhow::Result<CacheNodes> {
        let command = Forebay::new("playground")?
            .s3(endpoint, Some(credentials))
            .arg(dir.join("master"))
            .args(["--workers", "0", "--mounts", "0", &format!("s3://{bucket}")])
            .args(options.iter().flat_map(|option| ["--option", option]));
        let playground = Playground::start(command)?;
        Ok(CacheNodes {
            nodes: Vec::new(),
            master: playground.masters(),
            playground,
            dir: dir.to_owned(),
            credentials: credentials.clone(),
            joined: 0,
        })
    }

    /// Adds empty nodes, and waits until all know each other.
    pub fn join(&mut self, count: usize, hardware: &Hardware) -> anyhow::Result<()> {
        for _ in 0..count {
            self.joined += 1;
            let node = self.start_node(&format!("node-{}", self.joined), hardware)?;
            self.nodes.push(node);
        }
        self.settle()
    }

    /// Waits until each worker knows exactly the others. Until then, two may take the same file for theirs.
    pub fn settle(&self) -> anyhow::Result<()> {
        let knows_all =
            |node: &CacheNode| node.metric("cluster_workers") == self.nodes.len() as u64;
        wait("the workers know each other", || {
            Ok(self.nodes.iter().all(knows_all))
        })
    }

    /// Waits until the master has heard from each worker that it has cached something.
    pub fn await_usage(&self) -> anyhow::Result<()> {
        wait("the master hears of cached files", || {
            let report: Value = self.command("report", &["--json"])?.output()?.parse()?;
            let workers = report["workers"]
                .as_array()
                .context("a report without workers")?;
            Ok(workers.iter().all(|worker| worker["tiers"][0]["used"] != 0))
        })
    }

    /// Calls of a method that the master has answered.
    pub fn calls(&self, method: &str) -> u64 {
        let name = format!("calls_total{{method=\"{method}\"}}");
        self.playground.metric("master", &name)
    }

    /// `forebay SUBCOMMAND ARGS…` for this cluster.
    pub fn command(&self, subcommand: &str, args: &[&str]) -> anyhow::Result<Forebay> {
        let command = Forebay::new(subcommand)?.args(args);
        Ok(command.args(["--master", &self.master]))
    }

    fn start_node(&self, name: &str, hardware: &Hardware) -> anyhow::Result<CacheNode> {
        let (dir, master) = (self.dir.join(name), &self.master);
        let (disk, mount_point) = (dir.join("disk"), dir.join("mount"));
        fs::create_dir_all(&mount_point)?;
        let (listen, http, socket) = (port::reserve()?, port::reserve()?, dir.join("w.sock"));
        let link = hardware.link.map(|speed| Link::start(listen, speed));
        let link = link.transpose()?;
        let address = link.as_ref().map_or(listen, |link| link.address);
        let mut config = format!(
            "data_dir = {:?}\nmaster = \"{master}\"\nlisten = \"{listen}\"\nadvertise = \"{address}\"\n\
             socket = {:?}\nhttp = \"{http}\"\n{}\n",
            disk.join("data").display(),
            socket.display(),
            hardware.settings
        );
        let memory = hardware.memory.iter();
        let memory = memory.map(|(tmpfs, size)| ("MEM", tmpfs.join(name), *size));
        for (medium, dir, size) in memory.chain([("SSD", disk.join("cache"), hardware.disk)]) {
            let dir = dir.display();
            writeln!(
                config,
                "[[tiers]]\nmedium = \"{medium}\"\ndir = {dir:?}\nsize = {size}"
            )?;
        }
        let role = |role: &str, config: &str| -> anyhow::Result<Forebay> {
            let file = dir.join(format!("{role}.toml"));
            fs::write(&file, config)?;
            Ok(Forebay::new(role)?
                .arg("--config")
                .arg(file)
                .env("AWS_ACCESS_KEY_ID", &self.credentials.access_key)
                .env("AWS_SECRET_ACCESS_KEY", &self.credentials.secret_key))
        };
        let mut worker = role("worker", &config)?.spawn()?;
        worker.line(PATIENCE)?;
        let config = format!(
            "mount_point = {:?}\nmaster = \"{master}\"\nworker_socket = {:?}\nwritable = true\n{}",
            mount_point.display(),
            socket.display(),
            hardware.host_settings
        );
        let mount = (!hardware.is_headless)
            .then(|| Local::configured(role("fuse", &config)?, &mount_point));
        Ok(CacheNode {
            _mount: mount.transpose()?,
            worker,
            link,
            address: address.to_string(),
            dir,
            http: http.to_string(),
        })
    }
}
