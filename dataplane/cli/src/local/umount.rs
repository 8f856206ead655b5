//! `forebay umount`: unmounts a directory, and waits until its process has uploaded the dirty files and ended.

use super::{caches::Cache, overlap::real_path};
use crate::{cluster, failure::Failure, signal::StopSignals};
use forebay_service::mount_table::MountTable;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    mount::{UnmountFlags, unmount},
    process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal},
};
use std::{
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    pin::pin,
    process::Command,
    time::Duration,
};
use tokio::{
    net::UnixStream,
    signal::unix::SignalKind,
    time::{sleep, timeout},
};

/// The type of Forebay's file systems in the mount table.
pub(crate) const KIND: &str = "fuse.forebay";
/// Stops a process whose mount lives on in other mount namespaces. Unlike a second SIGTERM, it never cuts uploads short.
pub(super) const SIGNAL: SignalKind = SignalKind::from_raw(libc::SIGURG);
/// How long the command waits without a word.
const QUIET_WAIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The `forebay local` behind a mount.
struct Server {
    cache: Cache,
    /// `None`: it has ended, or runs in another PID namespace.
    process: Option<OwnedFd>,
}

pub(crate) async fn run(given: &Path) -> Result<(), Failure> {
    let table = MountTable::read()?;
    let point = resolve(given, &table);
    let mount = table.at(&point).filter(|mount| mount.kind == KIND);
    let Some(mount) = mount else {
        // An earlier call was interrupted, or another tool has unmounted it.
        return match recorded(&point).filter(|it| it.is_in_use() && table.at(&point).is_none()) {
            Some(cache) => Server::of(cache, None).await.await_end().await,
            None => Err(Failure::run(format!(
                "{} is not the mount point of a Forebay mount: see 'forebay cache list'",
                point.display()
            ))),
        };
    };
    if table.elsewhere(&mount.device, &point) {
        detach(&point, UnmountFlags::empty())?;
        eprintln!("the file system stays mounted elsewhere, so its process goes on");
        return Ok(());
    }
    let server = Server::find(&point).await;
    detach(&point, UnmountFlags::empty())?;
    let Some(server) = server else {
        return Ok(());
    };
    if let Some(process) = &server.process {
        // It may have ended already.
        let _ = pidfd_send_signal(process, Signal::URG);
    }
    server.await_end().await
}

/// The path in the mount table. One that is there is not looked at, because its mount may hang.
pub(super) fn resolve(given: &Path, table: &MountTable) -> PathBuf {
    match std::path::absolute(given) {
        Ok(path) if table.at(&path).is_some() => path.components().collect(),
        _ => real_path(given),
    }
}

pub(super) fn detach(point: &Path, flags: UnmountFlags) -> Result<(), Failure> {
    let shown = point.display();
    let busy = || {
        Failure::run(format!(
            "{shown} is busy: close its files and leave its directories; 'fuser -vm {shown}' names the programs"
        ))
    };
    let failed =
        |why: &dyn std::fmt::Display| Failure::run(format!("cannot unmount {shown}: {why}"));
    match unmount(point, flags) {
        Ok(()) => return Ok(()),
        Err(Errno::BUSY) => return Err(busy()),
        Err(Errno::PERM) => {}
        Err(error) => return Err(failed(&error)),
    }
    let mut helper = Command::new("fusermount3");
    helper.env("LC_ALL", "C").arg("-u");
    helper.args(flags.contains(UnmountFlags::DETACH).then_some("-z"));
    let output = helper.arg(point).output();
    let output = output.map_err(|error| failed(&format!("fusermount3: {error}; install fuse3")))?;
    match String::from_utf8_lossy(&output.stderr) {
        _ if output.status.success() => Ok(()),
        said if said.contains("resource busy") => Err(busy()),
        said => Err(failed(&format!(
            "{said}; run it as the user who mounted it, or as root"
        ))),
    }
}

/// The cache that was last mounted at `point`; of several, the one that is in use.
pub(super) fn recorded(point: &Path) -> Option<Cache> {
    let caches = Cache::all().into_iter();
    let caches = caches.filter(|cache| cache.mount_point() == Some(point));
    caches.max_by_key(Cache::is_in_use)
}

fn is_alive(process: &OwnedFd) -> bool {
    let mut ends = [PollFd::new(process, PollFlags::IN)];
    poll(&mut ends, Some(&Timespec::default())) != Ok(1)
}

impl Server {
    /// `None`: the mount is a volume or belongs to `forebay fuse`, whose workers upload its files.
    async fn find(point: &Path) -> Option<Server> {
        let recorded = recorded(point);
        if !recorded.as_ref().is_some_and(Cache::is_in_use)
            && let Ok(masters) = cluster::masters_of(point)
        {
            // Another user has started it.
            let socket = PathBuf::from(masters.to_string().strip_prefix("unix:")?);
            let cache = Cache::at(socket.parent()?.parent()?)?;
            // A `forebay fuse` may use the same master.
            let is_its_mount = cache.mount_point().is_none_or(|own| own == point);
            return Some(Server::of(is_its_mount.then_some(cache)?, Some(socket)).await);
        }
        Some(Server::of(recorded?, None).await)
    }

    async fn of(cache: Cache, socket: Option<PathBuf>) -> Server {
        let socket = socket.or_else(|| Some(cache.record.as_ref()?.socket.clone()));
        let process = async {
            let peer = UnixStream::connect(socket?).await.ok()?.peer_cred().ok()?;
            pidfd_open(Pid::from_raw(peer.pid()?)?, PidfdFlags::empty()).ok()
        };
        Server {
            process: process.await,
            cache,
        }
    }

    /// Fails if dirty files are left then.
    async fn await_end(self) -> Result<(), Failure> {
        let Server { cache, process } = self;
        let mut stop = StopSignals::for_command()?;
        let dirty_files = || cache.only_copies().map_or(0, |it| it.dirty);
        // The lock of the data directory is released a moment before those of the tiers.
        let is_running = || process.as_ref().map_or_else(|| cache.is_in_use(), is_alive);
        let mut ended = pin!(async {
            while is_running() {
                sleep(POLL_INTERVAL).await;
            }
        });
        let waited = async {
            if timeout(QUIET_WAIT, &mut ended).await.is_err() {
                match dirty_files() {
                    0 => eprintln!("waiting for the process of the mount to end"),
                    files => eprintln!("waiting for the upload of {files} files"),
                }
                ended.await;
            }
        };
        tokio::select! {
            () = waited => {}
            () = stop.wait() => {
                return Err(Failure::run("interrupted; the uploads go on: run the same command to wait for them"));
            }
        }
        match dirty_files() {
            0 => Ok(()),
            left => Err(Failure::run(format!(
                "unmounted, but the under store lacks {left} of the files that were written: keep the cache {}, mount it again to upload them, and see 'forebay fs problems'",
                cache.data_dir.display()
            ))),
        }
    }
}
