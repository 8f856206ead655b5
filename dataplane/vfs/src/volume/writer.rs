//! A file that is open for writing.

use super::{
    shared::Volume,
    whole::{Whole, in_order},
};
use crate::draft::{Changing, Draft, Durability, Role};
use crate::user::user;
use forebay_client::{Error, Result};
use forebay_concurrency::waiting_for;
use forebay_proto::v1::{KeyEntry, Seen};
use forebay_types::Code;
use rustix::fs::FallocateFlags;
use std::{
    future::ready,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::Mutex;

/// Changes a draft, which other writers may share. It ends with [`Writer::close`] or [`Writer::abort`]; to drop it aborts it.
pub struct Writer {
    volume: Volume,
    sink: Sink,
    has_ended: AtomicBool,
    is_finished: AtomicBool,
}

enum Sink {
    Local(Arc<Draft>),
    /// `None` once it was committed, or has failed.
    Whole(Mutex<Option<Box<Whole>>>),
}

/// Makes a change of the content, and lets the worker go ahead with what is written of a large file.
async fn passing_on(draft: Changing<'_>, change: impl Future<Output = Result<()>>) -> Result<()> {
    let changed = change.await;
    draft.stream().await;
    draft.send_ahead().await;
    changed
}

impl Writer {
    /// For a draft that counts it already.
    pub(super) fn local(volume: &Volume, draft: Arc<Draft>) -> Writer {
        if let Some(user) = user() {
            *draft.author.lock() = Some(user);
        }
        Writer::new(volume, Sink::Local(draft))
    }

    pub(super) fn whole(volume: &Volume, whole: Whole) -> Writer {
        Writer::new(volume, Sink::Whole(Mutex::new(Some(Box::new(whole)))))
    }

    fn new(volume: &Volume, sink: Sink) -> Writer {
        Writer {
            volume: volume.clone(),
            sink,
            has_ended: AtomicBool::new(false),
            is_finished: AtomicBool::new(false),
        }
    }

    fn draft(&self) -> Result<&Arc<Draft>> {
        match &self.sink {
            Sink::Local(draft) => Ok(draft),
            Sink::Whole(_) => Err(in_order()),
        }
    }

    /// The size of the file, unless it is written from start to end.
    pub fn size(&self) -> Option<u64> {
        Some(self.draft().ok()?.attr().size)
    }

    /// Writes at an offset. `QuotaExceeded`, `TooLarge`, `NoSpace`: the file cannot grow that far.
    pub async fn write(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let draft = match &self.sink {
            Sink::Local(draft) => draft,
            Sink::Whole(whole) => {
                let mut slot = whole.lock().await;
                // It ends if the write fails or is given up, so that no part of it can be committed.
                let mut whole = slot
                    .take_if(|it| it.size() == offset)
                    .ok_or_else(in_order)?;
                Box::pin(whole.append(bytes)).await?;
                *slot = Some(whole);
                return Ok(());
            }
        };
        draft.await_locks().await?;
        let end = offset.saturating_add(bytes.len() as u64);
        self.volume.quotas.charge(draft, end).await?;
        draft
            .change(|it| passing_on(it, it.write(offset, bytes)))
            .await
    }

    /// Writes at an offset before it returns, but the result still has to be awaited. `None`: the write would have to
    /// wait.
    pub fn try_write(
        &self,
        offset: u64,
        bytes: &[u8],
    ) -> Option<impl Future<Output = Result<()>> + use<>> {
        let draft = self.draft().ok()?;
        let range = offset..offset.saturating_add(bytes.len() as u64);
        let fits = draft.check_locks().is_ok() && self.volume.quotas.try_charge(draft, range.end);
        let _seat = fits.then(|| self.volume.vfs().disk().try_seat())??;
        let writing = draft.try_begin_writing(&range)?;
        let guard = draft.guard();
        let written = guard.changing().write_now(&writing, offset, bytes);
        let needs_room = written.as_ref().is_err_and(|it| it.code == Code::NoSpace);
        (!needs_room).then_some(async move {
            let written = passing_on(guard.changing(), ready(written)).await;
            guard.end().await;
            written
        })
    }

    /// Fails if the file has no changes, and is an outside writer's version that replaces what was `seen`.
    pub async fn require_seen(&self, seen: Option<Seen>) -> Result<()> {
        let draft = self.draft()?;
        if seen.is_some_and(|seen| seen.ino != draft.ino().0) && !draft.is_changed() {
            match self
                .volume
                .namespace()
                .file_to_write(draft.ino(), seen)
                .await
            {
                // Its upload becomes a conflict copy.
                Err(error) if matches!(error.code, Code::Stale | Code::NotFound) => {}
                checked => drop(checked?),
            }
        }
        Ok(())
    }

    /// Cuts the file, or extends it with zeros.
    pub async fn resize(&self, size: u64) -> Result<()> {
        let draft = self.draft()?;
        draft.await_locks().await?;
        self.volume.quotas.charge(draft, size).await?;
        draft.change(|it| passing_on(it, it.resize(size))).await
    }

    /// Allocates or zeroes a range, as `fallocate(2)` does.
    pub async fn allocate(&self, mode: FallocateFlags, range: Range<u64>) -> Result<()> {
        let draft = self.draft()?;
        draft.await_locks().await?;
        if !mode.contains(FallocateFlags::KEEP_SIZE) {
            self.volume.quotas.charge(draft, range.end).await?;
        }
        draft
            .change(|it| passing_on(it, it.allocate(mode, range)))
            .await
    }

    /// Whether there are changes that a later `close` may save in place of this one. It may not if that would hide an error.
    pub fn can_postpone(&self) -> bool {
        self.draft()
            .is_ok_and(|draft| draft.is_changed() && !draft.has_news())
    }

    /// As [`Writer::sync`] for a call that may have to hide the error. That stays for the next `close` or `fsync`.
    pub async fn save(&self) -> Result<()> {
        self.volume.save(self.draft()?, Durability::Crash).await
    }

    /// Whether it was told that it [is finished](Writer::set_finished).
    pub fn is_finished(&self) -> bool {
        self.is_finished.load(Ordering::Relaxed)
    }

    /// Makes what was written as safe as the mount promises: dirty with `write=back`, else published. `Stale`: another
    /// program has changed the file, and what was written here has a name beside it.
    pub async fn sync(&self, durability: Durability) -> Result<()> {
        match &self.sink {
            Sink::Local(draft) => self.volume.sync(draft, durability).await,
            Sink::Whole(_) => self.commit().await,
        }
    }

    /// Publishes what was written, so that other nodes see it. A whole file or object is in the under store then.
    pub async fn commit(&self) -> Result<()> {
        self.publish().await.map(drop)
    }

    /// Publishes what was written, as `commit` does. Returns what the key of an object has got.
    pub(super) async fn publish(&self) -> Result<Option<KeyEntry>> {
        let draft = match &self.sink {
            Sink::Local(draft) => draft,
            Sink::Whole(whole) => {
                return whole
                    .lock()
                    .await
                    .take()
                    .ok_or_else(in_order)?
                    .commit()
                    .await;
            }
        };
        draft.await_locks().await?;
        self.volume.commit_now(draft).await?;
        draft.change(Changing::await_store).await?;
        Ok(None)
    }

    /// Says whether all that this writer will write is synced. If so, its [`Writer::close`] leaves later changes to their writers.
    pub fn set_finished(&self, is_finished: bool) {
        self.is_finished.store(is_finished, Ordering::Relaxed);
    }

    /// Ends the writer, and saves what was written unless that is left to other writers. What the last one cannot save
    /// is left to the outbox, or else becomes an unsent file.
    pub async fn close(&self) -> Result<()> {
        if self.has_ended.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let draft = match &self.sink {
            Sink::Local(draft) => draft,
            Sink::Whole(whole) if whole.lock().await.is_none() => return Ok(()),
            Sink::Whole(_) => return self.commit().await,
        };
        let volume = self.volume.clone();
        let draft = draft.clone();
        draft.start_closing();
        let is_finished = self.is_finished();
        // It continues when the caller gives up.
        let closed =
            tokio::spawn(async move { draft.change(|it| volume.close(it, is_finished)).await });
        let closed = waiting_for("the file to be saved", closed).await;
        closed.map_err(|_| Error::new(Code::Unavailable, "this process is stopping"))?
    }

    /// Ends the writer. If it is the last one, what was never saved is discarded.
    pub async fn abort(&self) {
        if self.has_ended.swap(true, Ordering::Relaxed) {
            return;
        }
        match &self.sink {
            Sink::Local(draft) => draft.change(|it| self.volume.abort(it)).await,
            Sink::Whole(whole) => *whole.lock().await = None,
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Sink::Local(draft) = &self.sink
            && !*self.has_ended.get_mut()
            && !self.volume.context.is_detached()
        {
            let volume = self.volume.clone();
            let draft = draft.clone();
            let runtime = &self.volume.context.runtime;
            runtime.spawn(async move { draft.change(|it| volume.abort(it)).await });
        }
    }
}

impl Volume {
    async fn close(&self, draft: Changing<'_>, is_finished: bool) -> Result<()> {
        // The kernel reports a `close` after it has returned, when the program may be opening the file again.
        let no_opening = self.openings.take(draft.id).await;
        let others = draft.writers();
        // Half of what another program is writing must not replace a whole file.
        let is_left = others > 0
            && (is_finished
                || !draft.is_changed()
                || draft.is_dirty()
                || draft.is_scratch()
                || draft.is_emptied());
        if others == 0 {
            draft.trim();
        }
        let mut saved = if is_left {
            Ok(())
        } else {
            self.save_once(&draft).await
        };
        drop(no_opening);
        if !is_left && draft.writers() == 0 && !draft.is_changed() {
            draft.hand_over().await;
        }
        let _no_opening = self.openings.take(draft.id).await;
        if !self.drafts.leave(&draft, Role::Writer, false) {
            // Other writers may have ended meanwhile, and left the file to this one.
            saved = self.save_once(&draft).await;
            if let Err(failure) = &saved
                && draft.is_changed()
                && !self.leave_to_outbox(draft).await
            {
                let is_abandoned = self.drafts.abandon(&draft);
                if is_abandoned || draft.is_dirty() {
                    draft.set_aside(failure).await;
                }
                if is_abandoned {
                    draft.give_up().await;
                }
            }
            self.drafts.leave(&draft, Role::Writer, true);
        }
        saved
    }

    /// A failure that was reported must not silently turn into a success.
    async fn save_once(&self, draft: &Arc<Draft>) -> Result<()> {
        match draft.refusal() {
            Some(refusal) => Err(refusal),
            None => self.save(draft, Durability::Crash).await,
        }
    }

    async fn abort(&self, draft: Changing<'_>) {
        draft.start_closing();
        if self.drafts.abandon(&draft) {
            draft.give_up().await;
        }
        self.drafts.leave(&draft, Role::Writer, true);
    }
}
