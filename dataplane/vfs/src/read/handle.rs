//! Open files.

use super::throttling::Wait;
use crate::vfs::OpenFile;
use forebay_ahead::files::Scan;
use forebay_client::{HomeReader, Kept, LeaseId};
use forebay_types::FileRef;
use parking_lot::Mutex;
use std::{
    fs::File,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// A file that is open for reading: the bytes of one version, from one source.
#[derive(Debug)]
pub struct ReadHandle {
    file: FileRef,
    source: Source,
    /// The under store was found to have another content.
    stale: AtomicBool,
    /// The worker no longer answers for the cached file.
    is_distrusted: AtomicBool,
    /// Of a columnar file.
    pub(super) scan: Scan,
    /// Of a live file: a version that starts with this one.
    later: Mutex<Option<Arc<OpenFile>>>,
    pub(crate) wait: Mutex<Wait>,
    /// Other workers keep the file while this node lacks it.
    pub(crate) kept: Mutex<Option<Kept>>,
}

/// Where the bytes of an open file come from.
#[derive(Debug)]
pub enum Source {
    /// From the file that this node's worker caches, after the worker has made sure of the range.
    Cached {
        /// The sparse file.
        file: Arc<File>,
        /// Keeps the file from eviction.
        lease: LeaseId,
        /// Every byte was there when this was last looked at.
        whole: AtomicBool,
    },
    /// The caller has the cached file and reads it by itself, as a kernel does. Reads through the handle, if any, are
    /// streamed.
    Passthrough,
    /// From the homes of the file, because the cache of this node would not keep it.
    Homes(Arc<HomeReader>),
    /// Streamed past the cache of this node: it has no worker, or the worker's cache cannot take the file.
    Streamed,
}

impl ReadHandle {
    /// A file that nothing speaks against.
    pub fn new(file: FileRef, source: Source) -> ReadHandle {
        ReadHandle {
            file,
            source,
            stale: AtomicBool::new(false),
            is_distrusted: AtomicBool::new(false),
            scan: Scan::default(),
            later: Mutex::default(),
            wait: Mutex::default(),
            kept: Mutex::default(),
        }
    }

    /// What names its bytes. Those of another inode than the one that was opened, if the file was replaced and the
    /// caller knows it by its former number only.
    pub fn file(&self) -> &FileRef {
        &self.file
    }

    /// With the appends that it has followed.
    pub fn size(&self) -> u64 {
        self.later().map_or(self.file.size(), |file| file.size())
    }

    pub(crate) fn later(&self) -> Option<Arc<OpenFile>> {
        self.later.lock().clone()
    }

    /// Returns `false` if it has a longer version by now.
    pub(crate) fn continue_with(&self, file: OpenFile) -> bool {
        let mut later = self.later.lock();
        let is_later = file.size() >= later.as_ref().map_or(self.file.size(), |file| file.size());
        if is_later {
            *later = Some(Arc::new(file));
        }
        is_later
    }

    /// Where its bytes come from.
    pub fn source(&self) -> &Source {
        &self.source
    }

    /// What names its bytes, for a handle that is replaced by another.
    pub fn into_file(self) -> FileRef {
        self.file
    }

    /// The worker's lease on the cached file.
    pub fn lease(&self) -> Option<LeaseId> {
        match &self.source {
            Source::Cached { lease, .. } => Some(*lease),
            Source::Passthrough | Source::Homes(_) | Source::Streamed => None,
        }
    }

    /// The cached file if it is complete, so that it can be read without the worker.
    pub fn whole_file(&self) -> Option<(&File, LeaseId)> {
        let Source::Cached { file, lease, whole } = &self.source else {
            return None;
        };
        let is_whole = whole.load(Ordering::Relaxed) && !self.is_distrusted.load(Ordering::Relaxed);
        is_whole.then_some((&**file, *lease))
    }

    /// Whether it is a columnar file that is fetched as it is read, so that each needless read costs a request.
    pub fn is_fetched_by_column(&self) -> bool {
        self.file.is_columnar()
            && !matches!(self.source, Source::Passthrough)
            && self.whole_file().is_none()
    }

    /// Makes each further read ask the worker, which has lost or revoked the lease.
    pub fn distrust(&self) {
        self.is_distrusted.store(true, Ordering::Relaxed);
    }

    /// Notes that this node has every byte.
    pub(crate) fn set_whole(&self) {
        if let Source::Cached { whole, .. } = &self.source {
            whole.store(true, Ordering::Relaxed);
            *self.kept.lock() = None;
        }
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.stale.load(Ordering::Relaxed)
    }

    pub(crate) fn set_stale(&self) {
        self.stale.store(true, Ordering::Relaxed);
    }
}
