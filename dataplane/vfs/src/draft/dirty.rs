//! Leaves a draft with the worker while the under store does not have it.

use super::{
    disk::{failed, now_ns},
    file::{DirtyCopy, Draft},
    guard::Changing,
    progress::{Event, Save, Stage},
};
use forebay_client::{Changes, DraftRecord, Error, Keep, Result};
use forebay_types::ContentId;
use std::{fs::File, sync::Arc};
use tokio::sync::MutexGuard;

/// The right to tell the worker of a dirty copy.
#[derive(Default)]
pub(super) struct Reporting;

/// What a saved draft has to survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The end of any process, as after `close`.
    Crash,
    /// Also a power cut, as after `fsync`.
    PowerCut,
}

impl Draft {
    /// Whether it is dirty, and no program is in the middle of changing it.
    pub(super) fn is_at_rest(&self) -> bool {
        let state = self.state.lock();
        let is_whole = self.writers() == 0 || state.progress.stage == Stage::Dirty;
        is_whole && state.dirty.is_some()
    }

    pub(super) async fn send_to_worker(
        &self,
        file: &Arc<File>,
        keep: Keep,
    ) -> Result<Option<ContentId>> {
        let id = ContentId::of(file).map_err(|error| failed("identify", &error))?;
        let is_taken = self.context.worker()?.keep_draft(file.clone(), keep);
        Ok(is_taken.await?.then_some(id))
    }

    async fn withdraw(&self, file: Arc<File>) {
        let withdrawn = async { self.context.worker()?.forget_draft(file).await };
        if let Err(error) = withdrawn.await {
            tracing::warn!(%error, "the worker still has a dirty file that is no longer needed, and will upload it again");
        }
    }

    /// Makes an unsent file of the content, because nobody will persist it. Logs where it is, and returns whether it is safe.
    pub(crate) async fn set_aside(&self, failure: &Error) -> bool {
        let record = self.record();
        let content = self.content();
        if self.rules().save == Save::Never {
            return true;
        }
        let file = record.key.escape_ascii();
        let unsent = async {
            let worker = self.context.worker()?;
            let reason = failure.to_string();
            worker.rescue(content, record.clone(), reason).await
        };
        match unsent.await {
            Ok(kept) => {
                let kept = kept.display();
                tracing::error!(%failure, %file, %kept, "what was written to a file could not be stored: it is kept on this node, see 'forebay fs problems'");
                true
            }
            Err(error) => {
                tracing::error!(%failure, %file, %error, "what was written to a file is lost: it could neither be stored nor be kept on this node");
                false
            }
        }
    }
}

impl Changing<'_> {
    /// Makes the changes dirty, if the mount has `write=back`. `false`: they have to be persisted now.
    pub(crate) async fn save_dirty(self, durability: Durability) -> bool {
        self.edit().is_flushed = durability == Durability::Crash;
        self.is_changed() && self.make_dirty(durability).await
    }

    /// Gives the worker the file as it is now. Returns `false` if the under store has to have it instead.
    pub(crate) async fn make_dirty(self, durability: Durability) -> bool {
        self.report_content(durability, false).await
    }

    /// Gives the worker the present name and attributes of the dirty copy. That stays, also if a program has emptied the file since.
    pub(super) async fn report_record(self) {
        self.report_content(Durability::Crash, true).await;
    }

    async fn report_content(self, durability: Durability, keeps_copy: bool) -> bool {
        let reporting = self.reporting.lock().await;
        let (file, record, revision, before) = {
            let state = self.state.lock();
            if !state.is_changed() {
                return true;
            }
            if state.record.is_scratch() {
                return false;
            }
            let (file, revision) = match &state.dirty {
                None if keeps_copy => return true,
                Some(dirty) if keeps_copy && !state.is_safe() => {
                    (dirty.file.clone(), dirty.revision)
                }
                _ => (state.content.file.clone(), state.progress.latest()),
            };
            (file, state.record.clone(), revision, state.dirty.clone())
        };
        // What replaces a record that survives a power cut has to survive it, too.
        let was_durable = before.as_ref().is_some_and(|before| before.is_durable);
        let is_durable = was_durable || durability == Durability::PowerCut;
        let unmodified = before
            .as_ref()
            .filter(|before| before.revision == revision && Arc::ptr_eq(&before.file, &file));
        // Only an embedded worker has to know of an upload. A FUSE host assumes one for each dirty file of its predecessor.
        let is_embedded = self
            .context
            .worker()
            .is_ok_and(|worker| worker.is_embedded());
        let is_known = |before: &DirtyCopy| {
            let maybe_stored = if is_embedded {
                record.maybe_stored
            } else {
                before.record.maybe_stored
            };
            before.record
                == DraftRecord {
                    maybe_stored,
                    ..record.clone()
                }
        };
        if unmodified.is_some_and(is_known) && is_durable == was_durable {
            return true;
        }
        let since_ns = before.as_ref().map_or_else(now_ns, |it| it.since_ns);
        let keep = Keep {
            changes: unmodified
                .is_none()
                .then(|| self.changes(&file, &reporting))
                .flatten(),
            since_ns,
            record: record.clone(),
            is_durable,
            is_modified: unmodified.is_none(),
        };
        let id = match self.send_to_worker(&file, keep).await {
            Ok(Some(id)) => id,
            Ok(None) => return false,
            Err(error) => {
                tracing::warn!(%error, "the worker cannot take a dirty file: the under store has to take it at once");
                return false;
            }
        };
        {
            let mut state = self.edit();
            // An upload may have ended meanwhile.
            let now = state.dirty.as_ref();
            let since_ns = now.map_or(since_ns, |now| now.since_ns.max(since_ns));
            state.dirty = Some(DirtyCopy {
                file: file.clone(),
                id,
                record,
                revision,
                is_durable,
                since_ns,
            });
            state.apply(Event::Accepted(revision));
        }
        if let Some(before) = before.filter(|before| !Arc::ptr_eq(&before.file, &file)) {
            self.withdraw(before.file).await;
        }
        true
    }

    /// What the worker has yet to learn of a content.
    pub(super) fn changes(
        self,
        file: &Arc<File>,
        _: &MutexGuard<'_, Reporting>,
    ) -> Option<Changes> {
        let worker = self.context.worker().ok().filter(|_| {
            file.metadata()
                .is_ok_and(|file| file.len() > Changes::SMALL_FILE)
        })?;
        let mut state = self.edit();
        state
            .has(file)
            .then(|| state.content.tracker.report(worker))
    }

    /// After a write, lets the worker replicate what is written of a large file. That keeps the writes at its pace.
    pub(crate) async fn send_ahead(self) {
        let due = || {
            let state = self.state.lock();
            (state.content.tracker.has_enough_ahead() && state.record.place.is_some())
                .then(|| (state.content.file.clone(), state.record.mount))
        };
        if due().is_none() {
            return;
        }
        let reporting = self.reporting.lock().await;
        if let Some((file, mount)) = due()
            && let (Ok(worker), Some(changes)) =
                (self.context.worker(), self.changes(&file, &reporting))
            && !worker.send_ahead(file, mount, changes.clone()).await
        {
            self.edit().content.tracker.declined(&changes);
        }
    }

    /// Ends the dirty copy if it is published, or nobody wants it.
    pub(super) async fn end_dirty(self) {
        let _alone = self.reporting.lock().await;
        let done = {
            let state = &mut *self.edit();
            let progress = &state.progress;
            let is_removed = state.rules().save == Save::Never;
            let is_done = |it: &mut DirtyCopy| is_removed || progress.has_published(it.revision);
            state.dirty.take_if(is_done)
        };
        if let Some(done) = done {
            self.withdraw(done.file).await;
        }
    }

    /// Leaves a closed file to the worker, which persists it once this process has dropped the content.
    pub(crate) fn disown(self) -> bool {
        let mut state = self.edit();
        let is_left = self.writers() == 0 && state.is_safe();
        if is_left {
            state.dirty = None;
            state.set_place(None);
        }
        is_left
    }
}
