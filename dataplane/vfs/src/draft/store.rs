//! Uploads drafts, publishes them, and passes their content to the cache.

use super::{Draft, Kept, State, Streaming, attributes::changed_between, now_ns};
use crate::vfs::Vfs;
use bytes::Bytes;
use forebay_client::{DraftRecord, Error, Result, StreamEvent, Upload};
use forebay_types::{Access, Code, Fingerprint, Ino, Op};
use std::{fs::File, sync::Arc};

/// How often an upload reports attributes that a program has set meanwhile.
const CATCH_UPS: usize = 8;

impl Vfs {
    /// Lets the worker upload what is written of a large file. To be called after writes.
    pub async fn stream(&self, draft: &Draft) {
        let (content, event) = {
            let mut state = draft.state.lock();
            let event = if state.streaming == Streaming::Broken {
                state.streaming = Streaming::Off;
                StreamEvent::Aborted
            } else if state.record.place.is_some()
                && !state.record.is_scratch()
                && let Some(range) = state.streaming.announce()
            {
                let (mount, key) = (state.record.mount, state.record.key.clone());
                StreamEvent::Written { mount, key, range }
            } else {
                return;
            };
            (state.content.clone(), event)
        };
        match async { self.writer()?.stream(content.clone(), event).await }.await {
            Ok(true) => {}
            Ok(false) => {
                let mut state = draft.state.lock();
                if Arc::ptr_eq(&state.content, &content) {
                    state.streaming.stop();
                }
            }
            Err(error) => tracing::debug!(%error, "cannot upload a file while it is written"),
        }
    }

    /// Stores what was written since the last time. It continues when the caller gives up. `Stale`: another program has
    /// stored something else under the name. That stays, and what was written is kept beside it.
    pub async fn store(self: &Arc<Vfs>, draft: &Arc<Draft>) -> Result<()> {
        self.store_if(draft, |_| true).await
    }

    /// The same, unless a program has the file open for writing.
    pub async fn store_closed(self: &Arc<Vfs>, draft: &Arc<Draft>) -> Result<()> {
        self.store_if(draft, |state| state.closed).await
    }

    async fn store_if(
        self: &Arc<Vfs>,
        draft: &Arc<Draft>,
        condition: fn(&State) -> bool,
    ) -> Result<()> {
        if !draft.is_changed() {
            return draft.check();
        }
        let (vfs, draft) = (self.clone(), draft.clone());
        // Ends with the answers of the under store and the masters.
        let stored = tokio::spawn(async move {
            let _alone = draft.turn.lock().await;
            let _rest = draft.rest().await;
            if !condition(&draft.state.lock()) {
                return Ok(());
            }
            let State {
                mut content,
                changes,
                passthrough,
                ..
            } = draft.state.lock().clone();
            vfs.apply_queued(&draft).await?;
            if passthrough.is_some() && draft.is_changed() {
                content = vfs.snapshot(&draft, &draft.keeping.lock().await).await?;
            }
            vfs.store_now(&draft, content, changes).await
        });
        let stopped = |_| Error::new(Code::Unavailable, "this process is stopping");
        stored.await.map_err(stopped)?
    }

    /// Stores the content that the cache keeps of an open file. Writers wait for a local copy, not for the under store.
    /// `record` is awaited between the two, to tell a successor of the copy.
    pub async fn store_kept(&self, draft: &Draft, record: impl Future<Output = ()>) -> Result<()> {
        let _alone = draft.turn.lock().await;
        let kept = {
            let (_rest, content) = draft.rest().await;
            let keeping = draft.keeping.lock().await;
            if !Arc::ptr_eq(&content, &draft.content()) {
                // It was truncated meanwhile, and programs may be writing. The caller tries again.
                return Ok(());
            }
            let mut snapshot = None;
            if draft.is_safe() && draft.passthrough().is_some() {
                snapshot = Some(self.snapshot(draft, &keeping).await?);
            } else if draft.is_safe() {
                self.continue_in_copy(draft, content).await?;
            }
            let mut state = draft.state.lock();
            state.record.maybe_stored = true;
            let kept = state.kept.clone();
            kept.map(|kept| Kept {
                content: snapshot.unwrap_or(kept.content),
                ..kept
            })
        };
        record.await;
        if let Some(kept) = kept.filter(|kept| kept.changes > draft.state.lock().stored_changes) {
            self.store_now(draft, kept.content, kept.changes).await?;
        }
        self.forget_kept(draft).await;
        Ok(())
    }

    /// Stores content that has the first `changes`. To be called in the draft's turn, while nobody writes to that content.
    async fn store_now(&self, draft: &Draft, written: Arc<File>, changes: u64) -> Result<()> {
        self.follow_move(draft).await?;
        let (mut record, _) = draft.record();
        let started_ns = now_ns();
        if !draft.is_changed() {
            return draft.check();
        }
        let ino = if record.is_scratch() {
            self.publish_scratch(draft, &mut record, written, changes)
                .await?
        } else {
            // A marker such as `_SUCCESS` must not precede its data. Other errors show when it is published.
            if let Some((dir, _)) = &record.place
                && record.stored.is_none()
                && written.metadata().is_ok_and(|file| file.len() == 0)
                && let Err(error) = self.namespace().await_renames(*dir).await
                && error.code.is_transient()
            {
                return Err(error);
            }
            let content = self.upload(draft, &mut record, written).await?;
            {
                let mut state = draft.state.lock();
                (state.record.stored, state.uploaded_changes) = (Some(content.clone()), changes);
            }
            self.publish(&record, content, None).await?
        };
        // Attributes that were set meanwhile follow before the draft counts as stored, so that later ones cannot overtake them.
        for rounds_left in (0..CATCH_UPS).rev() {
            let (missed, is_stored) = {
                let mut state = draft.state.lock();
                state.record.attr.ino = ino;
                let before = std::mem::replace(&mut record, state.record.clone());
                // Otherwise they come with the next content.
                let is_last = state.changes == changes && record.place.is_some();
                let missed = if is_last {
                    changed_between(ino, &before, &record)
                } else {
                    Vec::new()
                };
                let is_stored = missed.is_empty() || rounds_left == 0;
                if is_stored {
                    state.stored_changes = changes;
                    if let Some(kept) = &mut state.kept {
                        kept.since_ns = started_ns;
                    }
                }
                (missed, is_stored)
            };
            for op in missed {
                self.namespace().apply(op).await?;
            }
            if is_stored {
                break;
            }
        }
        draft.check()
    }

    /// Uploads content, and returns what the under store has then. After a conflict, `record` has another name.
    async fn upload(
        &self,
        draft: &Draft,
        record: &mut DraftRecord,
        written: Arc<File>,
    ) -> Result<Fingerprint> {
        let DraftRecord {
            mount, key, stored, ..
        } = record.clone();
        let is_streamed = {
            let mut state = draft.state.lock();
            Arc::ptr_eq(&state.content, &written) && state.streaming.finish()
        };
        let upload = async |content: &Arc<File>, key: &Bytes, replaces| {
            let to = Upload {
                mount,
                key: key.clone(),
                replaces,
                is_streamed: is_streamed && Arc::ptr_eq(content, &written),
            };
            self.writer()?.upload(content.clone(), to).await
        };
        let unanswered = self.begin_upload(draft, &written).await;
        let mut first = upload(&written, &key, stored.clone()).await;
        if let (Err(error), Some(earlier)) = (&first, unanswered)
            && error.code == Code::Stale
            && !Arc::ptr_eq(&earlier, &written)
            // Succeeds if that is what the under store has.
            && let Ok(ours) = upload(&earlier, &key, stored).await
        {
            first = upload(&written, &key, Some(ours)).await;
        }
        if first
            .as_ref()
            .err()
            .is_none_or(|error| !error.code.is_transient())
        {
            let mut state = draft.state.lock();
            (state.unanswered, state.record.maybe_stored) = (None, false);
            // At once, because a record that is kept meanwhile must have either.
            if let Ok(content) = &first {
                state.record.stored = Some(content.clone());
            }
        }
        match first {
            Err(error) if error.code == Code::Stale && !record.conflict => {
                let beside = record.beside().ok_or(error)?;
                let content = upload(&written, &beside.key, None).await?;
                draft.set_conflict(record, beside);
                Ok(content)
            }
            content => content,
        }
    }

    /// Gives the name in `record` a content that is stored. Returns the new inode.
    pub(super) async fn publish(
        &self,
        record: &DraftRecord,
        content: Fingerprint,
        replaces: Option<Fingerprint>,
    ) -> Result<Ino> {
        let removed = || Error::new(Code::Internal, "a removed file cannot be published");
        let ((parent, name), attr) = (record.place.clone().ok_or_else(removed)?, &record.attr);
        let publish = Op::Publish {
            parent,
            name,
            access: Access {
                mode: attr.mode,
                uid: attr.uid,
                gid: attr.gid,
            },
            content,
            mtime_ns: attr.mtime_ns,
            details: record.details(),
            replaces,
            key: Some(record.key.clone()),
        };
        let published = self.namespace().apply(publish).await;
        if attr.links > 1 {
            // Its other names lead to the new inode, too.
            self.namespace().distrust(attr.ino);
        }
        let published = published?;
        Ok(published.map_or(Ino(0), |attr| attr.ino))
    }

    /// Notes that the under store may soon have `content`; returns that of an earlier upload without an answer.
    async fn begin_upload(&self, draft: &Draft, content: &Arc<File>) -> Option<Arc<File>> {
        let earlier = {
            let mut state = draft.state.lock();
            state.record.maybe_stored = true;
            match &state.unanswered {
                Some(earlier) => Some(earlier.clone()),
                None => state.unanswered.replace(content.clone()),
            }
        };
        if draft.is_kept() && Arc::ptr_eq(content, &draft.content()) {
            // The next process has to know, too.
            self.keep_draft(draft, false).await;
        }
        earlier
    }

    /// Gives the `frozen` content of a file ([`Draft::freeze`]) to the cache, so that readers find it there. Nothing is done
    /// if the under store lacks something.
    pub async fn hand_over(&self, draft: &Draft, frozen: Option<Arc<File>>) {
        let _alone = draft.turn.lock().await;
        let _rest = draft.rest().await;
        if draft.is_changed() {
            return;
        }
        if let Some(content) = frozen.filter(|frozen| Arc::ptr_eq(frozen, &draft.content())) {
            self.adopt(draft, content).await;
        }
        self.forget_kept(draft).await;
    }

    async fn adopt(&self, draft: &Draft, content: Arc<File>) {
        let ino = draft.ino();
        let is_empty = content.metadata().is_ok_and(|file| file.len() == 0);
        if draft.place().is_none() || is_empty || draft.is_scratch() {
            return;
        }
        let adopted = async {
            let file = self.namespace().file_ref(ino, true).await?;
            self.writer()?.adopt(content, &file).await
        };
        if let Err(error) = adopted.await {
            tracing::debug!(%error, %ino, "the cache does not keep what was written");
        }
    }
}
