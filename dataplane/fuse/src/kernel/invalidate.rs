//! Invalidates what the kernel caches of names and attributes that changed.
//!
//! On a thread of its own: the kernel takes locks for it that are held by requests which wait for
//! our answers, so a thread that answers requests must never do it.
//!
//! Not even SIGKILL ends that wait. If this process were killed while it invalidates a name, it could neither answer nor
//! exit, and no successor would start. So the keeper sends those notifications, and writable mounts, where a directory
//! is locked most of the time, need none.

use super::{
    backing::BackingFile,
    protocol::notification::{
        forget_attributes, forget_content, forget_name, raise_epoch, send_all,
    },
};
use crate::{fs::Fs, keeper::KeeperClient};
use forebay_types::Ino;
use forebay_vfs::Invalidation;
use std::{
    collections::BTreeSet,
    fs::File,
    io,
    sync::{Arc, Once},
    thread,
};
use tokio::{
    runtime::Handle,
    sync::broadcast::{
        Receiver,
        error::{RecvError, TryRecvError},
    },
};
use tokio_util::sync::CancellationToken;

/// Changes that are passed on together, so that each directory is invalidated once.
const BATCH: usize = 1024;
/// Names in one request to the keeper: 288 bytes each at most, in a packet of 64 KiB.
const NAMES: usize = 200;

/// Passes invalidations of the namespace on until `ended`. If the queue overflows, everything is invalidated; so it is
/// if the kernel may have answers of a predecessor.
pub(crate) fn start(
    fs: &Arc<Fs<BackingFile>>,
    device: Arc<File>,
    keeper: Option<Arc<KeeperClient>>,
    inherited: bool,
    ended: CancellationToken,
) -> io::Result<thread::JoinHandle<()>> {
    let mut changes = fs.namespace().invalidations();
    let runtime = Handle::current();
    let invalidator = Invalidator {
        fs: fs.clone(),
        device,
        keeper,
        runtime: runtime.clone(),
    };
    thread::Builder::new()
        .name("fuse-notify".to_owned())
        .spawn(move || {
            if inherited {
                // The kernel may still have answers of a predecessor.
                invalidator.all();
            }
            while let Some(first) = runtime.block_on(next(&mut changes, &ended)) {
                invalidator.pass_on(first, &mut changes);
            }
        })
}

async fn next(
    changes: &mut Receiver<Invalidation>,
    ended: &CancellationToken,
) -> Option<Invalidation> {
    tokio::select! {
        () = ended.cancelled() => None,
        change = changes.recv() => match change {
            Ok(change) => Some(change),
            Err(RecvError::Lagged(_)) => Some(Invalidation::All),
            Err(RecvError::Closed) => None,
        },
    }
}

struct Invalidator {
    fs: Arc<Fs<BackingFile>>,
    device: Arc<File>,
    keeper: Option<Arc<KeeperClient>>,
    runtime: Handle,
}

impl Invalidator {
    /// Passes on a change and those that have come meanwhile; each directory once.
    fn pass_on(&self, first: Invalidation, changes: &mut Receiver<Invalidation>) {
        let (mut inodes, mut parents) = (BTreeSet::new(), BTreeSet::new());
        let mut names = Vec::new();
        let mut next = Some(first);
        for _ in 0..BATCH {
            let change = match next.take() {
                Some(change) => change,
                None => match changes.try_recv() {
                    Ok(change) => change,
                    Err(TryRecvError::Lagged(_)) => Invalidation::All,
                    Err(TryRecvError::Empty | TryRecvError::Closed) => break,
                },
            };
            match change {
                Invalidation::Entry(parent, name) | Invalidation::OwnEntry(parent, name)
                    if self.fs.root().leads_through(parent, &name) =>
                {
                    self.all();
                }
                Invalidation::Entry(parent, name) | Invalidation::OwnEntry(parent, name) => {
                    let parent = self.fs.root().kernel_ino(parent);
                    if !self.fs.is_writable() && forget_attributes(&self.device, parent) {
                        names.push(forget_name(parent, name.as_bytes()));
                    }
                    parents.insert(parent);
                }
                Invalidation::Inode(ino) => {
                    self.fs.inodes().forget(ino);
                    inodes.insert(self.fs.root().kernel_ino(ino));
                }
                Invalidation::All => self.all(),
            }
        }
        for names in names.chunks(NAMES) {
            self.forget_names(&names.concat());
        }
        for ino in inodes.union(&parents) {
            self.inode(*ino);
        }
        for ino in inodes.difference(&parents) {
            if forget_attributes(&self.device, *ino) {
                self.ask_attributes(*ino);
            }
        }
    }

    fn forget_names(&self, notifications: &[u8]) {
        if let Some(keeper) = &self.keeper {
            match self
                .runtime
                .block_on(keeper.notify(&*self.device, notifications))
            {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "the keeper cannot invalidate names"),
            }
        }
        send_all(&self.device, notifications);
    }

    /// Asks for the attributes of an inode that the kernel still has although they changed. If it is a file that was
    /// replaced, a program may know it by nothing but its number; by the question the master learns to keep that.
    fn ask_attributes(&self, ino: Ino) {
        let fs = self.fs.clone();
        self.runtime.spawn(async move {
            // The answer is not needed here.
            let _ = fs.getattr(ino).await;
        });
    }

    fn inode(&self, ino: Ino) {
        // The content of an open file has not changed, and its pages are left alone: the kernel would wait for reads that
        // this process has yet to answer, and a process killed meanwhile could not end.
        if self.fs.inodes().is_open(ino) {
            forget_attributes(&self.device, ino);
        } else {
            forget_content(&self.device, ino);
        }
    }

    /// Makes the kernel look up every name again. Where it cannot do that, names and attributes expire with their
    /// leases.
    fn all(&self) {
        static LOGGED: Once = Once::new();
        let raised = if super::features::are_off() {
            Err(io::ErrorKind::InvalidInput.into())
        } else {
            raise_epoch(&self.device)
        };
        match raised {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => LOGGED.call_once(|| {
                tracing::info!(
                    "this kernel cannot forget all names at once (Linux 6.16 can); they expire with their leases"
                );
            }),
            Err(error) => tracing::debug!(%error, "the kernel refuses a new epoch"),
            Ok(()) => {}
        }
        self.inode(Ino::ROOT);
    }
}
