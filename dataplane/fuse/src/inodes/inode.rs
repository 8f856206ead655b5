//! An open inode, as the kernel has it.

use super::handover_table::Kind;
use forebay_client::LeaseId;
use forebay_types::{FileRef, Ino};
use forebay_vfs::{ReadHandle, Source};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// What keeps a backing file registered with the kernel.
pub trait Backing: Clone + Send + Sync + 'static {
    /// The number by which the kernel knows it.
    fn number(&self) -> u32;
}

/// An open inode. Its mode is passthrough (the kernel reads the backing file by itself), cached, or streamed (both
/// through this process).
#[derive(Debug)]
pub struct Inode<B> {
    /// Answers the reads that reach this process.
    handle: ReadHandle,
    /// Set in passthrough mode.
    passthrough: Option<Passthrough<B>>,
    /// Nobody has opened it since its last release.
    is_idle: AtomicBool,
}

#[derive(Debug)]
struct Passthrough<B> {
    backing: B,
    /// Keeps the file from eviction. None while it is lost with a worker or a predecessor of this process:
    /// the kernel keeps the bytes of what it reads.
    lease: Mutex<Option<LeaseId>>,
}

impl<B> Inode<B> {
    /// An inode that is read through this process.
    pub fn served(handle: ReadHandle) -> Inode<B> {
        Inode {
            handle,
            passthrough: None,
            is_idle: AtomicBool::new(false),
        }
    }

    /// An inode that the kernel reads by itself.
    pub fn passthrough(file: FileRef, backing: B, lease: Option<LeaseId>) -> Inode<B> {
        let lease = Mutex::new(lease);
        Inode {
            handle: ReadHandle::new(file, Source::Passthrough),
            passthrough: Some(Passthrough { backing, lease }),
            is_idle: AtomicBool::new(false),
        }
    }

    /// What answers the reads that reach this process.
    pub fn handle(&self) -> &ReadHandle {
        &self.handle
    }

    /// What names its bytes. Those of another inode, if the file was replaced and the kernel knows it by its former
    /// number only, as under the bind mount of a single file.
    pub fn file(&self) -> &FileRef {
        self.handle.file()
    }

    /// The file from which the kernel reads it; `None`: through this process.
    pub fn backing(&self) -> Option<&B> {
        Some(&self.passthrough.as_ref()?.backing)
    }

    /// The worker's lease on its cached file.
    pub(crate) fn lease(&self) -> Option<LeaseId> {
        match &self.passthrough {
            Some(passthrough) => *passthrough.lease.lock(),
            None => self.handle.lease(),
        }
    }

    pub(super) fn set_idle(&self) {
        self.is_idle.store(true, Relaxed);
    }

    /// Its lease, for the first open after it was idle. The worker does not see that open.
    pub(crate) fn end_idle(&self) -> Option<LeaseId> {
        let was_idle = self.is_idle.swap(false, Relaxed);
        self.lease().filter(|_| was_idle)
    }

    /// Whether the kernel reads it by itself and no lease protects it.
    pub(super) fn needs_lease(&self) -> bool {
        let passthrough = self.passthrough.as_ref();
        passthrough.is_some_and(|passthrough| passthrough.lease.lock().is_none())
    }

    /// Protects it with a new lease; `false` if it needs none.
    pub(super) fn renew_lease(&self, new: LeaseId) -> bool {
        let Some(passthrough) = &self.passthrough else {
            return false;
        };
        let mut lease = passthrough.lease.lock();
        let needed = lease.is_none();
        if needed {
            *lease = Some(new);
        }
        needed
    }

    /// The worker that gave the lease is gone.
    pub(super) fn lose_lease(&self) {
        self.handle.distrust();
        if let Some(passthrough) = &self.passthrough {
            *passthrough.lease.lock() = None;
        }
    }
}

impl<B: Backing> Inode<B> {
    pub(super) fn kind(&self) -> Kind {
        kind(self.backing())
    }
}

/// An inode that a predecessor of this process opened.
#[derive(Clone, Debug)]
pub struct Inherited<B> {
    /// The inode whose content it shows: see [`Inode::file`].
    pub file: Ino,
    /// The file from which the kernel reads it; `None`: through this process.
    pub backing: Option<B>,
}

impl<B: Backing> Inherited<B> {
    pub(super) fn kind(&self) -> Kind {
        kind(self.backing.as_ref())
    }
}

fn kind(backing: Option<&impl Backing>) -> Kind {
    match backing {
        Some(backing) => Kind::Passthrough(backing.number()),
        None => Kind::Cached,
    }
}
