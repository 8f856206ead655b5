//! Keeps drafts on this node while the under store does not have them.

use super::{Draft, Kept, Place, State, now_ns, sync};
use crate::vfs::Vfs;
use bytes::Bytes;
use forebay_client::{DraftRecord, Keep, KeptDraft, Result};
use forebay_types::{Code, Ino, Name};
use std::{fmt, fs::File, sync::Arc};
use tokio::sync::MutexGuard;

/// Whether the key of a file belongs to `name` in a directory with `prefix`. Keys of scratch files do not depend on names.
fn has_key(record: &DraftRecord, prefix: &[u8], name: &Name) -> bool {
    record.is_scratch() || [prefix, name.as_bytes()].concat() == record.key
}

impl Vfs {
    /// The files that the cache has kept since an earlier process ended. Each has to be stored.
    pub async fn kept_drafts(&self) -> Result<Vec<Draft>> {
        let Some(worker) = self.local_worker() else {
            return Ok(Vec::new());
        };
        let mut drafts = Vec::new();
        for KeptDraft {
            mut record,
            content,
            path,
            since_ns,
            is_durable,
        } in worker.kept_drafts().await?
        {
            let place = self.find_place(&record, &path).await?;
            let is_lost = place.is_none() && record.place.is_some();
            record.place = place.or(record.place);
            // The record of a guard does not show whether a snapshot was published.
            record.maybe_stored |= record.is_scratch();
            let draft = Draft::resume_kept(record, content, None, is_durable, since_ns);
            draft.set_closed(true);
            if is_lost {
                self.give_up(&draft, &"its directory is gone").await;
            } else {
                drafts.push(draft);
            }
        }
        Ok(drafts)
    }

    /// The directory and name of a file with this key: where they were, or by its path.
    async fn find_place(&self, record: &DraftRecord, path: &Bytes) -> Result<Option<Place>> {
        let Some((former, name)) = &record.place else {
            return Ok(None);
        };
        if self.is_home(*former, name, record).await? {
            return Ok(record.place.clone());
        }
        let end = path.iter().rposition(|byte| *byte == b'/').unwrap_or(0);
        match self.namespace().resolve(&path.slice(..end.max(1))).await {
            Ok(found) if self.is_home(found.attr.ino, name, record).await? => {
                Ok(Some((found.attr.ino, name.clone())))
            }
            Err(error) if error.code.is_transient() => Err(error),
            _ => Ok(None),
        }
    }

    /// Whether the under store has the files of a directory where the key of this one is.
    async fn is_home(&self, dir: Ino, name: &Name, record: &DraftRecord) -> Result<bool> {
        match self.keys_in(dir).await {
            Ok((mount, prefix)) => Ok(mount == record.mount && has_key(record, &prefix, name)),
            Err(error) if error.code.is_transient() => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Has the cache keep what was written, if the mount has `write=back`, or if a scratch file with a guard is synced.
    /// With `is_durable`, it survives a power cut. `false`: [`Vfs::write_through`] has to follow.
    pub async fn keep_changes(&self, draft: &Draft, is_durable: bool) -> Result<bool> {
        // Even of a removed file, which is saved nowhere.
        self.apply_queued(draft).await?;
        let syncs_guard = is_durable && draft.is_guarded();
        if syncs_guard {
            // Also what a mapping has written and nobody has noticed yet.
            sync(draft.content()).await?;
        }
        let may_keep = syncs_guard || !draft.is_scratch();
        if draft.is_changed() && may_keep && self.keep_draft(draft, is_durable).await {
            return draft.check().map(|()| true);
        }
        Ok(false)
    }

    /// Waits until the under store has what was written.
    pub async fn write_through(self: &Arc<Vfs>, draft: &Arc<Draft>) -> Result<()> {
        self.store(draft).await?;
        self.forget_stored(draft).await;
        Ok(())
    }

    /// Has the cache keep the file as it is now. Returns `false` if the under store has to have it instead.
    pub(super) async fn keep_draft(&self, draft: &Draft, is_durable: bool) -> bool {
        let keeping = draft.keeping.lock().await;
        self.keep_as(draft, is_durable, draft.is_guarded(), &keeping)
            .await
    }

    /// Updates the record of a scratch file, if the cache keeps its present content.
    pub async fn update_kept(&self, draft: &Draft) {
        if draft.is_safe() {
            self.keep_draft(draft, false).await;
        }
    }

    /// The same as [`Vfs::keep_draft`]. With `is_guard`, it is kept even if the under store has it.
    pub(super) async fn keep_as(
        &self,
        draft: &Draft,
        is_durable: bool,
        is_guard: bool,
        _keeping: &MutexGuard<'_, ()>,
    ) -> bool {
        let dirty_ns = draft.kept_ns();
        let State {
            content,
            record,
            kept,
            changes,
            stored_changes,
            ..
        } = draft.state.lock().clone();
        let is_clean = changes == stored_changes;
        // What replaces a record that survives a power cut has to survive it, too.
        let was_durable = kept.as_ref().is_some_and(|kept| kept.is_durable);
        let unmodified = kept
            .as_ref()
            .filter(|kept| kept.changes == changes && Arc::ptr_eq(&kept.content, &content));
        let is_same = unmodified.is_some_and(|kept| {
            (&kept.record, kept.is_guard, kept.is_clean) == (&record, is_guard, is_clean)
        });
        let is_needed = record.place.is_some() && (is_guard || !is_clean);
        if !is_needed || (is_same && (was_durable || !is_durable)) {
            return true;
        }
        if self.apply_queued(draft).await.is_err() {
            return false;
        }
        let is_durable = is_durable || was_durable;
        let since_ns = dirty_ns.unwrap_or_else(now_ns);
        let keep = Keep {
            since_ns,
            record: record.clone(),
            is_durable,
            is_modified: unmodified.is_none(),
            is_snapshot: false,
            is_guard,
            is_clean,
        };
        if !self.try_keep(&content, keep).await {
            return false;
        }
        {
            let mut state = draft.state.lock();
            // An upload may have ended meanwhile.
            let since_ns = state
                .kept
                .as_ref()
                .map_or(since_ns, |kept| kept.since_ns.max(since_ns));
            state.kept = Some(Kept {
                content: content.clone(),
                record,
                is_durable,
                changes,
                since_ns,
                is_guard,
                is_clean,
            });
        }
        if let Some(old) = kept.filter(|old| !Arc::ptr_eq(&old.content, &content)) {
            self.forget_content(old.content).await;
        }
        true
    }

    /// Returns whether the cache keeps the content.
    pub(super) async fn try_keep(&self, content: &Arc<File>, keep: Keep) -> bool {
        let kept = async { self.writer()?.keep_draft(content.clone(), keep).await };
        kept.await.unwrap_or_else(|error| {
            tracing::warn!(%error, "the cache cannot keep what was written: the under store has to take it at once");
            false
        })
    }

    /// The cache need not keep a file any more that the under store has.
    async fn forget_stored(&self, draft: &Draft) {
        if draft.is_kept() {
            let _alone = draft.turn.lock().await;
            let _rest = draft.rest().await;
            self.forget_kept(draft).await;
        }
    }

    /// Ends what [`Vfs::keep_changes`] has begun if the under store has what the cache keeps, or nobody wants it. A
    /// guard stays, and learns what the under store has.
    pub(super) async fn forget_kept(&self, draft: &Draft) {
        let keeping = draft.keeping.lock().await;
        if draft.is_guarded() && draft.place().is_some() {
            self.keep_as(draft, true, true, &keeping).await;
            return;
        }
        let kept = {
            let mut state = draft.state.lock();
            let (stored, is_removed) = (state.stored_changes, state.record.place.is_none());
            let is_done = |kept: &mut Kept| is_removed || kept.changes <= stored;
            state.kept.take_if(is_done)
        };
        let Some(kept) = kept else { return };
        // `msync` of an unchanged file has reached only the guard, not the content that stays.
        if draft.is_scratch()
            && draft.place().is_some()
            && let Err(error) = self.sync_published(draft).await
            // Otherwise it was replaced or removed.
            && !matches!(error.code, Code::Stale | Code::NotFound)
        {
            let mut state = draft.state.lock();
            state.kept = Some(kept);
            if !error.code.is_transient() {
                // A second sync would succeed without the lost pages.
                (state.changes, state.snapshot) = (state.changes + 1, None);
                tracing::warn!(%error, "cannot sync a scratch file: publishing it again from its guard");
            }
            return;
        }
        self.forget_content(kept.content).await;
    }

    async fn forget_content(&self, content: Arc<File>) {
        let forget = async { self.writer()?.forget_draft(content).await };
        if let Err(error) = forget.await {
            tracing::warn!(%error, "the cache goes on keeping a file that is no longer needed: the next start stores it again");
        }
    }

    /// Gives a file up that can never be stored, because its directory is gone. Returns whether it is kept elsewhere.
    pub async fn give_up(&self, draft: &Draft, failure: &(dyn fmt::Display + Sync)) -> bool {
        let is_safe = self.rescue(draft, failure).await;
        if is_safe {
            self.set_removed(draft).await;
        }
        is_safe
    }

    /// Why the masters no longer accept files in the directory of this one, if so.
    pub async fn refusal(&self, draft: &Draft) -> Option<Code> {
        let record = draft.record().0;
        let (dir, name) = record.place.clone()?;
        match self.keys_in(dir).await {
            Ok((_, prefix)) => (!has_key(&record, &prefix, &name)).then_some(Code::NotFound),
            Err(error) => Some(error.code),
        }
    }

    /// Keeps what could not be stored on this node, because nobody can store it later. Logs where it is, and returns whether
    /// it is safe.
    pub async fn rescue(&self, draft: &Draft, failure: &(dyn fmt::Display + Sync)) -> bool {
        let (record, content) = draft.record();
        if record.place.is_none() {
            return true;
        }
        // Without the writes that fail, it is still worth keeping.
        let _ = self.apply_queued(draft).await;
        let file = record.key.escape_ascii();
        let kept = async {
            self.writer()?
                .rescue(content, record.clone(), failure.to_string())
                .await
        };
        match kept.await {
            Ok(kept) => {
                let kept = kept.display();
                tracing::error!(%failure, %file, %kept, "what was written to a file could not be stored: it is kept on this node for a week, see 'forebay fs problems'");
                true
            }
            Err(error) => {
                tracing::error!(%failure, %file, %error, "what was written to a file is lost: it could neither be stored nor be kept on this node");
                false
            }
        }
    }
}
