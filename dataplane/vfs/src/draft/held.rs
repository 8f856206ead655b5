//! The files that a volume has locked, and whether the locks still protect what it writes.

use super::{context::DraftId, file_locks::FileLocks};
use forebay_client::{Error, LockSession, Result};
use forebay_types::{Code, Ino, LockFamily, LockedFile};
use parking_lot::{Mutex, MutexGuard};
use std::{sync::Arc, time::Instant};
use tokio::sync::Notify;

/// Files beyond which no further one is taken for the node, because the masters have a row for each.
const MOST_TAKEN: usize = 1_024;

pub(crate) struct Held {
    pub(crate) session: LockSession,
    files: Mutex<Vec<Arc<HeldFile>>>,
    /// A file was added, or is being taken.
    pub(crate) taking: Notify,
    /// A program has changed its locks.
    pub(crate) changed: Notify,
}

pub(crate) struct HeldFile {
    /// Held while a request for it is handled, and while it is handed over.
    pub(crate) turn: tokio::sync::Mutex<()>,
    state: Mutex<FileLocks>,
}

impl HeldFile {
    pub(crate) fn state(&self) -> MutexGuard<'_, FileLocks> {
        self.state.lock()
    }
}

pub(crate) fn lost_lock() -> Error {
    let text = "another node has taken a lock that this one has not renewed in time: unlock the file, and lock it again";
    Error::new(Code::Internal, text)
}

/// Whether no request is using a file, and the masters have nothing of it.
fn is_unused(file: &Arc<HeldFile>) -> bool {
    let state = file.state();
    Arc::strong_count(file) == 1 && !state.is_locked() && !state.may_be_taken
}

impl Held {
    pub(crate) fn new(session: LockSession) -> Held {
        Held {
            session,
            files: Mutex::default(),
            taking: Notify::new(),
            changed: Notify::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.lock().is_empty()
    }

    pub(crate) fn may_take(&self) -> bool {
        self.session.hands_over() && self.files.lock().len() <= MOST_TAKEN
    }

    pub(crate) fn matching(&self, is: impl Fn(&FileLocks) -> bool) -> Vec<Arc<HeldFile>> {
        let files = self.files.lock();
        files.iter().filter(|it| is(&it.state())).cloned().collect()
    }

    pub(crate) fn find(
        &self,
        id: DraftId,
        serial: Ino,
        family: LockFamily,
    ) -> Option<Arc<HeldFile>> {
        self.matching(|it| it.family == family && it.is_of(id, serial))
            .pop()
    }

    /// Adds a file, unless it is there.
    pub(crate) fn add(&self, id: DraftId, file: LockedFile, family: LockFamily) -> Arc<HeldFile> {
        let mut files = self.files.lock();
        let is_it = |it: &FileLocks| it.family == family && it.is_of(id, file.serial);
        if let Some(known) = files.iter().find(|it| is_it(&it.state())) {
            return known.clone();
        }
        if files.len() >= MOST_TAKEN {
            files.retain(|it| !is_unused(it));
        }
        let added = Arc::new(HeldFile {
            turn: tokio::sync::Mutex::default(),
            state: Mutex::new(FileLocks::new(id, file, family, Instant::now())),
        });
        files.push(added.clone());
        self.taking.notify_one();
        added
    }

    pub(crate) fn forget_idle(&self, now: Instant) {
        let is_over = |it: &Arc<HeldFile>| is_unused(it) && it.state().is_idle(now);
        self.files.lock().retain(|it| !is_over(it));
    }

    /// Fails while a lock on a file of the directory is lost, and with a transient error while it may be. That covers a
    /// journal beside the file, too.
    pub(crate) fn check(&self, dir: Ino) -> Result<()> {
        for file in self.files.lock().iter() {
            let file = file.state();
            if file.file.dir != dir || !file.is_locked() {
                continue;
            }
            let epoch = self.session.epoch();
            if file.epoch != Some(epoch) {
                return Err(lost_lock());
            }
            if !self.session.holds(epoch) {
                let text = "the masters have not confirmed the locks of this node";
                return Err(Error::new(Code::Unavailable, text));
            }
        }
        Ok(())
    }
}
