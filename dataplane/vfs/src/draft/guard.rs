//! Makes `msync` safe in passthrough, where the kernel syncs the content without telling this process (decision 30).
//!
//! In scratch mounts, and with `write=back` and one copy, a sync promises that one disk has the bytes. So it suffices that the
//! worker keeps the very content that the kernel writes, durably, from `open` until passthrough ends: a *guard*. If its owner
//! is lost, it is stored like any dirty file.
//!
//! Writes of a mapping are noticed like others. A sync write-protects all pages, and the next fault changes the time.

use super::{Draft, EXT4, State, now_ns};
use crate::vfs::Vfs;
use forebay_client::Result;
use rustix::fs::{FsWord, fstatfs};
use std::sync::Arc;
use tokio::sync::oneshot;

const XFS: FsWord = 0x5846_5342;
/// File systems that change the time of a file for the first write to each page of a mapping. tmpfs does not.
const DISKS: [FsWord; 2] = [EXT4, XFS];

impl State {
    /// Whether the worker keeps the present content as a guard.
    pub(super) fn has_guard(&self) -> bool {
        let kept = self.kept.as_ref();
        kept.is_some_and(|kept| kept.is_guard && Arc::ptr_eq(&kept.content, &self.content))
    }

    pub(super) fn is_guarded(&self) -> bool {
        self.passthrough.is_some() && self.has_guard()
    }

    /// Whether it is guarded, and the under store has everything that was kept.
    pub(super) fn is_only_guarded(&self) -> bool {
        let kept = self.kept.as_ref();
        self.is_guarded() && kept.is_some_and(|kept| kept.changes <= self.stored_changes)
    }

    /// Counts the changes so far as kept by the guard.
    fn set_dirty(&mut self) {
        if let Some(kept) = self
            .kept
            .as_mut()
            .filter(|kept| kept.changes < self.changes)
        {
            (kept.changes, kept.since_ns) = (self.changes, now_ns());
        }
    }
}

impl Draft {
    /// Whether it is in passthrough with a guard.
    pub fn is_guarded(&self) -> bool {
        self.state.lock().is_guarded()
    }
}

impl Vfs {
    /// Gives a draft a guard, if its mount and the disk allow that. Returns whether it has one.
    pub async fn guard(self: &Arc<Vfs>, draft: &Arc<Draft>) -> bool {
        let (record, content) = draft.record();
        let is_disk = fstatfs(&content).is_ok_and(|disk| DISKS.contains(&disk.f_type));
        // What follows a truncation must not replace what was acknowledged before.
        if record.adopted || draft.is_emptied() || !is_disk {
            return false;
        }
        let (vfs, draft) = (self.clone(), draft.clone());
        let (answer, answered) = oneshot::channel();
        // Ends with the answer of the worker, which would otherwise keep the file of a killed program for ever.
        tokio::spawn(async move {
            let keeping = draft.keeping.lock().await;
            if !draft.is_guarded() {
                vfs.keep_as(&draft, true, true, &keeping).await;
            }
            drop(keeping);
            let has_guard = draft.state.lock().has_guard();
            if answer.send(has_guard).is_err() {
                vfs.forget_kept(&draft).await;
            }
        });
        answered.await.unwrap_or(false)
    }

    /// Makes a guarded draft dirty if it was written since it was stored, because a program may have synced that. Stores it
    /// if the worker refuses. To be called regularly. A file that was emptied waits for `fsync` or `close`.
    pub async fn follow_guarded(self: &Arc<Vfs>, draft: &Arc<Draft>) -> Result<()> {
        if draft.state.lock().is_only_guarded() && !draft.is_emptied() {
            draft.notice_writes();
            if draft.is_scratch() {
                // Only this process stores it, so the worker need not know. Its record would wait for the disk.
                draft.state.lock().set_dirty();
            } else if !self.keep_draft(draft, true).await {
                self.write_through(draft).await?;
            }
        }
        Ok(())
    }
}
