//! One volume: a mount that shows a directory of a cluster.

use super::{
    barrier::Barrier,
    cluster::Cluster,
    context::NodeContext,
    handover::{self, Handover},
};
use crate::{
    fs::{Fs, MountRoot, Writable, draft_log::DraftLog},
    host::{FuseHost, Link},
    inodes::handover_table::{HandoverTable, Row},
    keeper::memory_file,
    kernel::{
        backing::{BackingFile, Device},
        takeover,
    },
    mounter::Mounted,
};
use forebay_client::{
    LocalWorker, SocketWorker,
    call::{jittered, share},
};
use forebay_proto::{
    convert::{code_of, status},
    v1::{HandoverRecord, Volume},
};
use forebay_service::Shutdown;
use forebay_types::{Addresses, Code, Ino, NameError, policy::READERS};
use forebay_vfs::Vfs;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::{sleep, timeout};
use tonic::Status;

/// How often a volume's root is checked, …
const CHECK: Duration = Duration::from_secs(10);
/// … the same after it could not be read, …
const RECHECK: Duration = Duration::from_secs(1);
/// … and how long masters may take to answer.
const ANSWER: Duration = Duration::from_secs(5);

/// A volume that is served.
pub(super) struct Served {
    /// As it was asked for.
    pub(super) volume: Volume,
    host: Option<FuseHost>,
    /// What a successor reads.
    record: File,
    pub(super) barrier: Arc<Barrier>,
    /// Why its root could not be read when it was last checked; empty if it could.
    fault: Arc<Mutex<String>>,
    part: Shutdown,
    _cluster: Arc<Cluster>,
}

impl Drop for Served {
    fn drop(&mut self) {
        self.part.begin();
    }
}

/// Mounts a volume; returns when it can be read.
pub(super) async fn serve(node: &NodeContext, volume: Volume) -> Result<Served, Status> {
    if volume.id.is_empty() || volume.mount_point.is_empty() {
        return Err(bad(&volume, "it needs an id and a mount point"));
    }
    let mount_point = node
        .mounter
        .check(Path::new(&volume.mount_point))
        .await
        .map_err(|error| Status::failed_precondition(error.to_string()))?;
    let mut prepared = prepare(node, &volume, false).await?;
    let root = prepared.fs.require_root().await;
    root.map_err(|failure| {
        let code = if failure.errno == Code::NotFound.errno() {
            Code::NotFound
        } else {
            Code::Unavailable
        };
        status(code, failure.to_string())
    })?;
    let skips_opens = prepared.fs.should_skip_opens().await;
    if skips_opens {
        prepared.fs.skip_opens();
    }
    let record = |capabilities| HandoverRecord {
        volume: Some(volume.clone()),
        capabilities,
        group: None,
        skips_opens,
    };
    let cannot = |error: io::Error| {
        let text = format!("cannot mount at {}: {error}", volume.mount_point);
        Status::unavailable(text)
    };
    let file = handover::create(&record(0)).map_err(cannot)?;
    let table = file.try_clone().and_then(HandoverTable::open);
    prepared.record_in(table.map_err(cannot)?.0, Vec::new());
    let device = node.mounter.mount(&mount_point, &volume).map_err(cannot)?;
    let mounted = Mounted(&node.mounter, &mount_point);
    let handover = Handover {
        volume: volume.clone(),
        capabilities: 0,
        group: None,
        skips_opens,
        device,
        file,
        has_requests: false,
        obstacle: None,
    };
    if let Some(keeper) = &node.keeper {
        handover.leave_with(keeper).await.map_err(cannot)?;
    }
    let Handover { device, file, .. } = handover;
    let link = Link::Fresh(device);
    let served = prepared
        .serve(node, volume.clone(), mount_point.clone(), link, file)
        .await?;
    handover::write(&served.record, &record(served.capabilities())).map_err(cannot)?;
    std::mem::forget(mounted);
    Ok(served)
}

/// Why a volume is not taken over.
pub(super) enum TakeoverError {
    /// Its mount is gone.
    Gone,
    /// It failed for this reason, and may be tried again.
    NotYet(String),
    /// This version cannot serve it, for this reason. Nothing has changed, so the previous version can take it back.
    Declined(String),
}

/// Continues to serve the volume of a predecessor. The masters only need to be reachable.
pub(super) async fn take_over(
    node: &NodeContext,
    handover: &Handover,
) -> Result<Served, TakeoverError> {
    let failed = |error: io::Error| TakeoverError::NotYet(error.to_string());
    if let Some(why) = &handover.obstacle {
        return Err(TakeoverError::Declined(why.clone()));
    }
    if !takeover::resume(&handover.device, handover.has_requests).map_err(failed)? {
        return Err(TakeoverError::Gone);
    }
    let volume = handover.volume.clone();
    let mount_point = PathBuf::from(&volume.mount_point);
    let refused = |status: Status| match code_of(&status) {
        Code::UpgradePending => TakeoverError::Declined(status.message().to_owned()),
        _ => TakeoverError::NotYet(status.message().to_owned()),
    };
    let mut prepared = prepare(node, &volume, true).await.map_err(refused)?;
    let table = handover.file.try_clone().and_then(HandoverTable::open);
    let (mut table, rows) = table.map_err(failed)?;
    let open = takeover::close_idle(&handover.device, &mut table, rows);
    prepared.record_in(table, open);
    let device = handover.device.try_clone().map_err(failed)?;
    let link = Link::Inherited(device, handover.capabilities);
    prepared.fs.set_group(handover.group);
    if handover.skips_opens {
        prepared.fs.skip_opens();
    }
    let record = handover.file.try_clone().map_err(failed)?;
    let served = prepared
        .serve(node, volume, mount_point, link, record)
        .await;
    served.map_err(refused)
}

/// A file system that is not served yet.
struct Prepared {
    fs: Fs<BackingFile>,
    worker: Option<Arc<SocketWorker>>,
    device: Device,
    part: Ending,
    cluster: Arc<Cluster>,
}

async fn prepare(
    node: &NodeContext,
    volume: &Volume,
    is_inherited: bool,
) -> Result<Prepared, Status> {
    let masters = volume.masters.parse::<Addresses>();
    let masters = masters.map_err(|why| bad(volume, &why))?;
    let root = volume.path.parse::<MountRoot>();
    let root = root.map_err(|why: NameError| bad(volume, &why.to_string()))?;
    let cluster = node.clusters.of(&masters).await;
    let cluster = cluster.map_err(|error| status(error.code, error.message))?;
    if !is_inherited {
        let ticket = cluster.await_ticket(volume.id.trim_suffix(READERS)).await;
        ticket.map_err(|error| status(Code::Unavailable, error.message))?;
    }
    let part = Ending(node.shutdown.part());
    let worker = (!volume.worker_socket.is_empty()).then(|| {
        let path = Path::new(&volume.worker_socket);
        let stop = part.0.token();
        SocketWorker::expect(path, cluster.remote.clone(), stop)
    });
    let local = worker.clone().map(|worker| worker as Arc<dyn LocalWorker>);
    let vfs = Vfs::new(cluster.namespace.clone(), local, cluster.remote.clone());
    let mut fs = Fs::new(vfs, root, node.passthrough, node.metrics.clone());
    fs.volume_id = Some(volume.id.clone());
    let device = Device::default();
    if volume.writable {
        let internal = |error: io::Error| Status::internal(error.to_string());
        let file = |purpose| memory_file(node.keeper.as_deref(), purpose, &volume.id);
        let log = node
            .keeper
            .as_ref()
            .map(|keeper| DraftLog::open(keeper, &volume.id));
        let with = Writable {
            nodes: file("nodes").await.map_err(internal)?,
            log: OptionFuture::from(log)
                .await
                .transpose()
                .map_err(internal)?,
            is_inherited,
            is_for_readers: volume.id.ends_with(READERS),
        };
        let writable = fs.writable(with);
        fs = writable
            .await
            .map_err(|error| Status::unavailable(format!("{error:#}")))?;
        if let Some(worker) = &worker {
            worker.announce_writes();
        }
    }
    Ok(Prepared {
        fs,
        worker,
        device,
        part,
        cluster,
    })
}

impl Prepared {
    /// Records open inodes in `table`, and takes over the open inodes of a predecessor.
    fn record_in(&self, table: HandoverTable, open: Vec<(u64, Row)>) {
        let adopt = |number| BackingFile::adopt(&self.device, number);
        self.fs.inodes().take_over(table, open, adopt);
    }

    async fn serve(
        self,
        node: &NodeContext,
        volume: Volume,
        at: PathBuf,
        link: Link,
        record: File,
    ) -> Result<Served, Status> {
        let cpu_latency = node.cpu_latency.clone();
        let host = FuseHost::serve(
            self.fs,
            at,
            link,
            self.device,
            node.mounter.clone(),
            node.keeper.clone(),
            cpu_latency,
            &self.part.0,
        )
        .await;
        let host = host.map_err(|error| Status::unavailable(format!("{error:#}")))?;
        tracing::info!(
            volume = volume.id,
            path = volume.path,
            at = volume.mount_point,
            "attached"
        );
        let fault = Arc::default();
        let part = self.part.keep();
        part.spawn(check(host.fs().clone(), Arc::clone(&fault)));
        Ok(Served {
            volume,
            barrier: Barrier::new(host.fs().clone(), self.worker),
            host: Some(host),
            record,
            fault,
            part,
            _cluster: self.cluster,
        })
    }
}

impl Served {
    fn capabilities(&self) -> u64 {
        self.host.as_ref().map_or(0, FuseHost::capabilities)
    }

    pub(super) fn set_group(&self, group: u32) -> io::Result<()> {
        let volume = Some(self.volume.clone());
        let group = Some(group);
        handover::write(
            &self.record,
            &HandoverRecord {
                volume,
                capabilities: self.capabilities(),
                group,
                skips_opens: self.host.as_ref().is_some_and(|it| it.fs().skips_opens()),
            },
        )?;
        if let Some(host) = &self.host
            && host.fs().set_group(group)
        {
            host.fs().namespace().invalidate_kernel();
        }
        Ok(())
    }

    /// Whether the kernel has ended the mount because another process unmounted it.
    pub(super) fn has_ended(&self) -> bool {
        self.host.as_ref().is_none_or(FuseHost::has_ended)
    }

    /// What is wrong with it; empty if nothing is. Does not ask the masters.
    pub(super) fn fault(&self) -> String {
        if self.has_ended() {
            return "it was unmounted".to_owned();
        }
        let fault = self.fault.lock().clone();
        let host = self.host.as_ref();
        if fault.is_empty() && host.is_some_and(|host| host.fs().misses_cluster_locks()) {
            return "its locks do not exclude other nodes, because it was mounted with local locks: stop all pods that use it on this node, then start them again".to_owned();
        }
        fault
    }

    /// Whether it shows the last known state because no master answers.
    pub(super) fn is_stale(&self) -> bool {
        let host = self.host.as_ref();
        host.is_some_and(|host| host.fs().namespace().is_cut_off())
    }

    pub(super) fn has_cluster_locks(&self) -> bool {
        let host = self.host.as_ref();
        host.is_some_and(|host| host.fs().has_cluster_locks())
    }

    /// Unmounts it.
    pub(super) async fn end(mut self) -> Result<(), Status> {
        tracing::info!(
            volume = self.volume.id,
            at = self.volume.mount_point,
            "detaching"
        );
        let Some(host) = self.host.take() else {
            return Ok(());
        };
        let ended = host.unmount().await;
        ended.map_err(|error| Status::internal(format!("{error:#}")))
    }
}

/// Keeps `fault` up to date, so that a status request need not wait for masters.
async fn check(fs: Arc<Fs<BackingFile>>, fault: Arc<Mutex<String>>) {
    loop {
        let found = match timeout(ANSWER, fs.getattr(Ino::ROOT)).await {
            Ok(Ok(_)) => String::new(),
            Ok(Err(failure)) => failure.to_string(),
            Err(_) => format!("its masters have not answered for {} s", ANSWER.as_secs()),
        };
        let wait = if found.is_empty() { CHECK } else { RECHECK };
        *fault.lock() = found;
        sleep(jittered(wait, share())).await;
    }
}

fn bad(volume: &Volume, what: &str) -> Status {
    Status::invalid_argument(format!("volume {}: {what}", volume.id))
}

/// Shuts a part of the process down unless [`Ending::keep`] is called.
struct Ending(Shutdown);

impl Ending {
    fn keep(self) -> Shutdown {
        let part = self.0.clone();
        std::mem::forget(self);
        part
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.begin();
    }
}
