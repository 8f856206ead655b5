//! The few actions of a FUSE host that need a privileged container. On Kubernetes a process of its own
//! performs them, `forebay mounter`, which uses no network and reads no file data (`docs/internals/architecture.md`).

mod action;
mod seccomp;
mod server;

pub use server::serve;

use crate::kernel::{closing::ClosedFile, features::KernelFeatures};
use action::{Action, Outcome};
use forebay_client::seqpacket::{self, Packet};
use forebay_proto::v1::Volume;
use parking_lot::Mutex;
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

/// Largest request and response, in bytes: room for a few paths.
const MAX_MESSAGE: usize = 16 << 10;
/// How long the mounter may take to respond.
const TIMEOUT: Duration = Duration::from_secs(15);
/// A mounter that starts together with this process is tried this often, with this pause.
const START: (u32, Duration) = (300, Duration::from_millis(100));

/// Who performs the actions. Methods that are not `async` block.
#[derive(Clone, Debug)]
pub(crate) enum Mounter {
    /// This process.
    Own,
    /// The process that listens on this socket, and a connection to it for the next `close`.
    At(PathBuf, Arc<Mutex<Option<seqpacket::Socket>>>),
}

impl Mounter {
    /// Waits for the mounter at `socket`, and forbids this process what that does for it. Cannot be undone.
    pub(crate) async fn delegate(socket: &Path) -> anyhow::Result<Mounter> {
        let (mut attempts, pause) = START;
        while let Err(error) = seqpacket::Socket::connect(socket) {
            attempts -= 1;
            anyhow::ensure!(
                attempts > 0,
                "no mounter at {}: {error}; start 'forebay mounter'",
                socket.display()
            );
            sleep(pause).await;
        }
        seccomp::confine()?;
        Ok(Mounter::At(socket.to_owned(), Arc::default()))
    }

    /// Checks a mount point, and returns its real path.
    pub(crate) async fn check(&self, at: &Path) -> io::Result<PathBuf> {
        match self.perform_later(Action::Check(at.to_owned())).await? {
            (Outcome::Path(real), _) => Ok(real),
            _ => Err(unexpected()),
        }
    }

    /// Mounts a volume, and returns the device to serve.
    pub(crate) fn mount(&self, at: &Path, volume: &Volume) -> io::Result<File> {
        let (_, device) = self.perform(&Action::Mount {
            at: at.to_owned(),
            writable: volume.writable,
            selinux_context: volume.selinux_context.clone(),
        })?;
        device.ok_or_else(unexpected)
    }

    pub(crate) fn raise_read_ahead(&self, at: &Path) {
        if let Err(error) = self.perform(&Action::RaiseReadAhead(at.to_owned())) {
            tracing::warn!(%error, "cannot raise the read-ahead of a mount");
        }
    }

    /// Unmounts, lazily if files are open; returns whether they are.
    pub(crate) async fn unmount(&self, at: &Path) -> io::Result<bool> {
        let (is_busy, _) = self.perform_later(Action::Unmount(at.to_owned())).await?;
        Ok(is_busy == Outcome::Flag(true))
    }

    /// `scratch` is a directory that this process may create for a trial mount.
    pub(crate) fn features(&self, scratch: &Path) -> io::Result<KernelFeatures> {
        match self.perform(&Action::DetectFeatures(scratch.to_owned()))? {
            (Outcome::Features(features), _) => Ok(features),
            _ => Err(unexpected()),
        }
    }

    /// Idle cores poll until the file is closed.
    pub(crate) fn keep_cores_awake(&self) -> io::Result<File> {
        self.perform(&Action::KeepCoresAwake)?
            .1
            .ok_or_else(unexpected)
    }

    /// Whether a file stays open for writing that a thread has closed. In doubt it does not, and is stored.
    pub(crate) async fn stays_open(&self, opener: u32, thread: u32, file: ClosedFile) -> bool {
        let action = Action::StaysOpen {
            opener,
            thread,
            file,
        };
        let outcome = match self {
            // It only reads `/proc`.
            Mounter::Own => action.perform(),
            Mounter::At(..) => self.perform_later(action).await,
        };
        matches!(outcome, Ok((Outcome::Flag(true), _)))
    }

    async fn perform_later(&self, action: Action) -> io::Result<(Outcome, Option<File>)> {
        let Mounter::At(path, idle) = self else {
            return spawn_blocking(move || action.perform()).await?;
        };
        // Without a thread, of which a hanging mounter could take all.
        let request = postcard::to_vec(&action).map_err(io::Error::other)?;
        let mut response = vec![0; MAX_MESSAGE];
        let call = async {
            // The mounter may have closed it, so it is only for what can be repeated.
            let mut known = idle
                .lock()
                .take_if(|_| matches!(action, Action::StaysOpen { .. }));
            loop {
                let is_new = known.is_none();
                let socket = known
                    .take()
                    .map_or_else(|| seqpacket::Socket::connect(path), Ok)?;
                let packet = async {
                    socket.send(&request, None).await?;
                    socket
                        .recv(&mut response)
                        .await?
                        .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))
                }
                .await;
                if packet.is_ok() {
                    *idle.lock() = Some(socket);
                }
                if packet.is_ok() || is_new {
                    return packet;
                }
            }
        };
        let packet = timeout(TIMEOUT, call).await;
        outcome(packet.unwrap_or_else(|late| Err(late.into())), &response)
    }

    fn perform(&self, action: &Action) -> io::Result<(Outcome, Option<File>)> {
        let Mounter::At(socket, _) = self else {
            return action.perform();
        };
        let request = postcard::to_vec(action).map_err(io::Error::other)?;
        let mut response = vec![0; MAX_MESSAGE];
        let packet = seqpacket::call(socket, &request, &mut response, TIMEOUT);
        outcome(packet, &response)
    }
}

fn outcome(packet: io::Result<Packet>, response: &[u8]) -> io::Result<(Outcome, Option<File>)> {
    let packet = packet
        .map_err(|error| io::Error::other(format!("the mounter does not respond: {error}")))?;
    let outcome: Result<Outcome, String> =
        postcard::from_bytes(&response[..packet.len]).map_err(|_| unexpected())?;
    Ok((
        outcome.map_err(io::Error::other)?,
        packet.fd.map(File::from),
    ))
}

fn unexpected() -> io::Error {
    io::Error::other("unexpected response of the mounter: it must be of the same version")
}

/// A mount that is unmounted unless this is forgotten.
pub(crate) struct Mounted<'a>(pub(crate) &'a Mounter, pub(crate) &'a Path);

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.perform(&Action::Unmount(self.1.to_owned())) {
            tracing::warn!(%error, at = %self.1.display(), "cannot unmount");
        }
    }
}
