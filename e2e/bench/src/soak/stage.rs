//! The processes of the run: two clusters whose workers and FUSE hosts share two nodes.

use super::{
    fault::{Fault, Kind, Place},
    ledger::WRITTEN,
    place::{CLUSTERS, Dataset, MASTERS, NODES, Volume},
    store::Store,
    timeline::SYNC,
};
use anyhow::Context;
use forebay_client::Master;
use forebay_proto::v1::{
    AttachRequest, AwaitRequest, DetachRequest, Volume as Wanted, fuse_host_client::FuseHostClient,
};
use forebay_rpc::Dialer;
use forebay_testkit::{
    daemon::Daemon,
    http::{get, metric},
    interrupt::Entered,
    node::{self, NodeFiles},
    playground::Playground,
    process::{Forebay, detach, wait_for_end},
    s3::{self, Effect, FaultHandle},
};
use forebay_types::{Address, Addresses, MountSpec, SyncPolicy};
use rustix::{
    fs::{FallocateFlags, fallocate, statvfs},
    mount::{MountFlags, mount},
    process::Signal,
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::runtime::Handle;
use tonic::transport::Channel;

/// Cache of each worker: less than a third of the data of its cluster.
const TIER_MIB: u64 = 24;
/// Its disk.
const DISK_MIB: u64 = 64;
/// How long a stopping worker may wait for its dirty files.
const DRAIN: Duration = Duration::from_secs(3);
/// How long attaching a volume may take.
const ATTACH: Duration = Duration::from_mins(1);

/// A directory with a disk of its own, in memory.
struct Disk {
    at: PathBuf,
    _entered: Entered,
}

impl Disk {
    fn mount(at: PathBuf, mib: u64) -> anyhow::Result<Disk> {
        fs::create_dir_all(&at)?;
        let size = std::ffi::CString::new(format!("size={mib}m"))?;
        mount(
            "forebay-soak",
            &at,
            "tmpfs",
            MountFlags::empty(),
            Some(size.as_c_str()),
        )
        .with_context(|| format!("cannot mount a disk at {} (root is needed)", at.display()))?;
        Ok(Disk {
            _entered: Entered::mount(&at),
            at,
        })
    }

    /// Takes all space; it is free again when the file is removed.
    fn fill(&self) -> anyhow::Result<PathBuf> {
        let path = self.at.join("ballast");
        let file = File::create(&path)?;
        let mut size = 0;
        loop {
            let disk = statvfs(&self.at)?;
            let free = disk.f_bavail * disk.f_frsize;
            // Others write meanwhile: what is left at last is less than a page.
            if free < 1 << 16 || fallocate(&file, FallocateFlags::empty(), size, free).is_err() {
                return Ok(path);
            }
            size += free;
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        detach(&self.at);
    }
}

struct Cluster {
    masters: Vec<Daemon>,
    workers: Vec<Daemon>,
    addresses: String,
    sockets: Vec<PathBuf>,
    playground: Playground,
    // After the processes that write there.
    disks: Vec<Disk>,
}

/// Where a volume is mounted; unmounted when this is dropped.
struct MountPoint {
    at: PathBuf,
    _entered: Entered,
}

impl Drop for MountPoint {
    fn drop(&mut self) {
        detach(&self.at);
    }
}

struct Node {
    /// Each once to read, and once to write.
    volumes: BTreeMap<(Volume, bool), MountPoint>,
    host: Daemon,
    _keeper: Daemon,
    files: NodeFiles,
}

/// All processes; ended and unmounted when this is dropped.
pub(super) struct Stage {
    nodes: Vec<Node>,
    clusters: Vec<Cluster>,
    stores: Vec<Store>,
    runtime: Handle,
    /// What has to be undone.
    in_force: Vec<(Fault, Undo)>,
}

enum Undo {
    Start,
    Resume,
    Empty(PathBuf),
    Lift(FaultHandle),
}

impl Stage {
    /// Starts everything below `dir`. Processes end with the calling thread.
    pub(super) fn set(dir: &Path, stores: Vec<Store>, runtime: Handle) -> anyhow::Result<Stage> {
        let clusters = (0..CLUSTERS).map(|cluster| start_cluster(dir, cluster));
        let mut stage = Stage {
            clusters: clusters.collect::<anyhow::Result<_>>()?,
            nodes: Vec::new(),
            stores,
            runtime,
            in_force: Vec::new(),
        };
        for dataset in Dataset::all() {
            stage.mount(dataset, false)?;
            stage.mount(dataset, true)?;
        }
        for number in 0..NODES {
            let node = stage.start_node(dir, number)?;
            stage.nodes.push(node);
        }
        Ok(stage)
    }

    /// Mounts a dataset in the tree of its cluster, as the operator does.
    fn mount(&self, dataset: Dataset, writable: bool) -> anyhow::Result<()> {
        let (mode, prefix) = if writable {
            (["through", "back"][dataset.number], WRITTEN)
        } else {
            ("off", "")
        };
        let endpoint = self.store(dataset).server.endpoint.as_str();
        let options = [
            ("endpoint", endpoint),
            ("path_style", "true"),
            ("anonymous", "true"),
            ("write", mode),
            // Short, so that a store that hangs for seconds is one that does not answer.
            ("request_timeout", "5s"),
            ("idle_timeout", "5s"),
        ];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let spec = MountSpec {
            path: format!("/{}", name(dataset, writable)),
            uri: format!("s3://{dataset}/{prefix}"),
            options: options.into(),
            sync: SyncPolicy::Interval(SYNC),
            credentials: None,
        };
        let addresses = &self.clusters[dataset.cluster].addresses;
        let addresses: Addresses = addresses.parse().map_err(anyhow::Error::msg)?;
        let mounted = self
            .runtime
            .block_on(async { Master::new(&Dialer::new(), &addresses).mount(&spec).await });
        mounted
            .map(|_| ())
            .with_context(|| format!("cannot mount {dataset}"))
    }

    fn start_node(&self, dir: &Path, number: usize) -> anyhow::Result<Node> {
        let dir = dir.join(format!("node-{number}"));
        fs::create_dir_all(&dir)?;
        let files = node::configure(&dir)?;
        let mut keeper = Daemon::configured("keeper", &files.keeper);
        let mut host = Daemon::configured("node", &files.host);
        for daemon in [&mut keeper, &mut host] {
            daemon.start()?;
            daemon.ready()?;
        }
        let mut node = Node {
            volumes: BTreeMap::new(),
            host,
            _keeper: keeper,
            files,
        };
        let volumes = Volume::all().filter(|volume| volume.node == number);
        for (volume, writable) in volumes.flat_map(|volume| [(volume, false), (volume, true)]) {
            let at = dir.join(name(volume.dataset, writable));
            fs::create_dir(&at)?;
            // Before it is attached: whatever comes of that is unmounted.
            let entered = Entered::mount(&at);
            node.volumes.insert(
                (volume, writable),
                MountPoint {
                    at,
                    _entered: entered,
                },
            );
            self.attach(&node, volume, writable)?;
        }
        Ok(node)
    }

    fn host(&self, node: &Node) -> FuseHostClient<Channel> {
        let _inside = self.runtime.enter();
        FuseHostClient::new(Dialer::new().channel(&Address::Unix(node.files.socket.clone())))
    }

    fn attach(&self, node: &Node, volume: Volume, writable: bool) -> anyhow::Result<()> {
        let cluster = &self.clusters[volume.dataset.cluster];
        let wanted = Wanted {
            id: name(volume.dataset, writable),
            masters: cluster.addresses.clone(),
            path: format!("/{}", name(volume.dataset, writable)),
            worker_socket: cluster.sockets[volume.node].display().to_string(),
            mount_point: node.volumes[&(volume, writable)].at.display().to_string(),
            writable,
            selinux_context: None,
        };
        let mut host = self.host(node);
        let request = AttachRequest {
            volume: Some(wanted),
        };
        let attach = async { tokio::time::timeout(ATTACH, host.attach(request)).await };
        let attached = self.runtime.block_on(attach);
        attached
            .ok()
            .context("no answer")?
            .with_context(|| format!("cannot attach {volume}"))?;
        Ok(())
    }

    /// Unmounts all volumes.
    pub(super) fn detach(&self) -> anyhow::Result<()> {
        for node in &self.nodes {
            for &(volume, writable) in node.volumes.keys() {
                let mut host = self.host(node);
                let id = name(volume.dataset, writable);
                let detached = self.runtime.block_on(host.detach(DetachRequest { id }));
                detached.with_context(|| format!("cannot detach {volume}"))?;
            }
        }
        Ok(())
    }

    /// Where a volume is mounted.
    pub(super) fn mount_point(&self, volume: Volume) -> &Path {
        &self.nodes[volume.node].volumes[&(volume, false)].at
    }

    pub(super) fn writable_mount_point(&self, volume: Volume) -> &Path {
        &self.nodes[volume.node].volumes[&(volume, true)].at
    }

    /// Waits until the store has what was written. A failed upload is retried after up to a minute.
    pub(super) fn await_uploads(&self, volume: Volume) -> anyhow::Result<()> {
        let request = AwaitRequest {
            id: name(volume.dataset, true),
            ..AwaitRequest::default()
        };
        let wait = || {
            self.runtime.block_on(
                self.host(&self.nodes[volume.node])
                    .await_writers(request.clone()),
            )
        };
        wait().or_else(|_| wait()).or_else(|_| wait())?;
        Ok(())
    }

    /// The store of a dataset.
    pub(super) fn store(&self, dataset: Dataset) -> &Store {
        &self.stores[dataset.index()]
    }

    /// Every process that belongs to Forebay, by what it is.
    pub(super) fn processes(&self) -> Vec<(&'static str, u32)> {
        let mut all = Vec::new();
        for cluster in &self.clusters {
            all.extend(
                cluster
                    .masters
                    .iter()
                    .map(|daemon| ("masters", daemon.pid())),
            );
            all.extend(
                cluster
                    .workers
                    .iter()
                    .map(|daemon| ("workers", daemon.pid())),
            );
        }
        all.extend(
            self.nodes
                .iter()
                .map(|node| ("FUSE hosts", node.host.pid())),
        );
        all
    }

    /// The files without a name that workers keep on purpose (`docs/internals/writing.md`).
    pub(super) fn bases(&self) -> u64 {
        let workers = self
            .clusters
            .iter()
            .flat_map(|cluster| cluster.playground.role("worker"));
        workers
            .filter_map(|worker| get(&worker.http, "/metrics"))
            .map(|(_, all)| metric(&all, "forebay_worker_dirty_bases") as u64)
            .sum()
    }

    /// The disks of the workers.
    pub(super) fn disks(&self) -> impl Iterator<Item = &Path> {
        let disks = self.clusters.iter().flat_map(|cluster| &cluster.disks);
        disks.map(|disk| disk.at.as_path())
    }

    /// Where the masters keep their state.
    pub(super) fn master_directories(&self) -> impl Iterator<Item = PathBuf> {
        let masters = self.clusters.iter().flat_map(|cluster| &cluster.masters);
        // The playground names configurations after directories.
        masters.map(|master| master.config().with_extension(""))
    }

    /// The processes that a fault concerns.
    fn daemons(&mut self, place: Place) -> Vec<&mut Daemon> {
        match place {
            Place::Master { cluster, number } => vec![&mut self.clusters[cluster].masters[number]],
            Place::Masters { cluster } => self.clusters[cluster].masters.iter_mut().collect(),
            Place::Worker { cluster, node } => vec![&mut self.clusters[cluster].workers[node]],
            Place::Host { node } => vec![&mut self.nodes[node].host],
            Place::Store(_) => Vec::new(),
        }
    }

    /// Puts a fault in force.
    pub(super) fn strike(&mut self, fault: Fault) -> anyhow::Result<()> {
        let signal = match fault.kind {
            Kind::KillMaster | Kind::KillMasters | Kind::KillWorker | Kind::KillHost => {
                Some(Signal::KILL)
            }
            Kind::RestartWorker | Kind::RestartHost => Some(Signal::TERM),
            _ => None,
        };
        let undo = match (fault.place, signal) {
            (Place::Store(dataset), _) => {
                let effect = effect(fault.kind);
                Undo::Lift(self.store(dataset).server.inject(s3::Fault::new(effect)))
            }
            (place, Some(signal)) => {
                let daemons = self.daemons(place);
                for daemon in &daemons {
                    daemon.signal(signal)?;
                }
                for daemon in &daemons {
                    // It would wait for a store with a fault, which cannot be lifted meanwhile.
                    if fault.kind == Kind::RestartWorker
                        && wait_for_end(daemon.pid(), DRAIN).is_err()
                    {
                        daemon.signal(signal)?;
                    }
                    daemon.wait_for_end()?;
                }
                Undo::Start
            }
            (Place::Worker { cluster, node }, None) if fault.kind == Kind::FillDisk => {
                Undo::Empty(self.clusters[cluster].disks[node].fill()?)
            }
            (place, None) if let Some(offset) = clock(fault.kind) => {
                for daemon in self.daemons(place) {
                    daemon.kill()?;
                    daemon.start_with_clock(offset)?;
                }
                Undo::Start
            }
            (place, None) => {
                for daemon in self.daemons(place) {
                    daemon.stop()?;
                }
                Undo::Resume
            }
        };
        self.in_force.push((fault, undo));
        Ok(())
    }

    /// Undoes a fault; false if it is not in force. See [`Stage::has_recovered`].
    pub(super) fn lift(&mut self, fault: Fault) -> anyhow::Result<bool> {
        let Some(at) = self.in_force.iter().position(|(other, _)| *other == fault) else {
            return Ok(false);
        };
        let (_, undo) = self.in_force.swap_remove(at);
        let daemons = self.daemons(fault.place);
        match undo {
            Undo::Start => {
                for daemon in daemons {
                    daemon.start()?;
                }
            }
            Undo::Resume => {
                for daemon in daemons {
                    daemon.resume()?;
                }
            }
            Undo::Empty(ballast) => fs::remove_file(ballast)?,
            Undo::Lift(handle) => handle.lift(),
        }
        Ok(true)
    }
}

impl Stage {
    /// Whether the processes that a fault concerned serve again.
    pub(super) fn has_recovered(&mut self, fault: Fault) -> anyhow::Result<bool> {
        let daemons = self.daemons(fault.place).into_iter();
        let ready: Vec<bool> = daemons
            .map(Daemon::is_ready)
            .collect::<anyhow::Result<_>>()?;
        Ok(ready.into_iter().all(|ready| ready))
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        // A stopped process does not hear that it has to end.
        for (fault, undo) in std::mem::take(&mut self.in_force) {
            if let Undo::Resume = undo {
                for daemon in self.daemons(fault.place) {
                    let _ = daemon.resume();
                }
            }
        }
    }
}

/// The name of a mount and of its volumes.
fn name(dataset: Dataset, writable: bool) -> String {
    if writable {
        format!("{dataset}-{WRITTEN}")
    } else {
        dataset.name()
    }
}

/// How far the clock of a master is off, as libfaketime takes it.
fn clock(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::ClockAhead => Some("+1h"),
        Kind::ClockBehind => Some("-1h"),
        _ => None,
    }
}

fn effect(kind: Kind) -> Effect {
    match kind {
        Kind::StoreNotFound => Effect::NoSuchBucket,
        Kind::StoreDenied => Effect::AccessDenied,
        Kind::StoreGarbage => Effect::Garbage,
        Kind::StoreHangs => Effect::Hold,
        Kind::StoreCuts => Effect::CutBody(30_000),
        _ => Effect::SlowDown,
    }
}

fn start_cluster(dir: &Path, cluster: usize) -> anyhow::Result<Cluster> {
    let dir = dir.join(format!("cluster-{}", ["a", "b"][cluster]));
    let disks = (0..NODES).map(|node| Disk::mount(dir.join(format!("worker-{node}")), DISK_MIB));
    let disks = disks.collect::<anyhow::Result<_>>()?;
    let command = Forebay::new("playground")?
        .arg(&dir)
        .args(["--masters", &MASTERS[cluster].to_string()])
        .args(["--workers", &NODES.to_string(), "--mounts", "0"])
        .args(["--tier-size", &format!("{TIER_MIB}MiB")]);
    let playground = Playground::start(command)?;
    let masters = playground.role("master");
    let addresses: Vec<&str> = masters
        .filter_map(|master| master.address.as_deref())
        .collect();
    Ok(Cluster {
        addresses: addresses.join(","),
        masters: playground.role("master").map(Daemon::new).collect(),
        workers: playground.role("worker").map(Daemon::new).collect(),
        sockets: (0..NODES)
            .map(|node| dir.join(format!("w{node}.sock")))
            .collect(),
        playground,
        disks,
    })
}
