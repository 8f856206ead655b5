//! Leaves a draft with the workers while the masters do not have it.

use super::{
    disk::now_ns,
    file::{DirtyCopy, Draft, Known, State},
    guard::Changing,
    progress::{Event, Revision, Save, Stage},
};
use forebay_client::{Changes, DraftRecord, Error, Hold, Keep, Result};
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

    /// Keeps the worker from storing a copy by itself.
    async fn withdraw(&self, copy: DirtyCopy) {
        let withdrawn = async {
            match copy.known {
                Known::No => self.context.worker()?.forget_draft(copy.file).await,
                // The worker asks the masters. If they do not know it, a record without a name ends.
                Known::Maybe => {
                    let nameless = Keep {
                        record: DraftRecord {
                            place: None,
                            ..copy.record
                        },
                        is_durable: copy.is_durable,
                        is_modified: false,
                        is_refused: false,
                        changes: None,
                        edits: None,
                        since_ns: copy.since_ns,
                    };
                    let worker = self.context.worker()?;
                    worker.keep_draft(copy.file, nameless).await.map(drop)
                }
                Known::Yes => Ok(()),
            }
        };
        if let Err(error) = withdrawn.await {
            tracing::warn!(%error, "the worker still has a dirty file that is no longer needed, and will upload it");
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

    /// Makes a file dirty that the under store has not taken, whatever the mode of its mount. Returns whether it is.
    pub(crate) async fn leave_to_outbox(self) -> bool {
        if self.check_locks().is_err() || self.state.lock().progress.stage == Stage::Uploaded {
            return false;
        }
        self.edit().is_left_to_outbox = true;
        self.make_dirty(Durability::PowerCut).await;
        self.edit().is_left_to_outbox = false;
        self.is_safe()
    }

    /// Gives the worker the file as it is now. Returns whether that makes it as safe as its mount promises.
    pub(crate) async fn make_dirty(self, durability: Durability) -> bool {
        let present = |state: &State| Some((state.content.file.clone(), state.progress.latest()));
        match self
            .keep(durability, &self.reporting.lock().await, present)
            .await
        {
            Ok(hold) => hold.is_some_and(|hold| hold.is_safe),
            Err(error) => {
                tracing::debug!(%error, "the worker cannot take a dirty file now");
                false
            }
        }
    }

    /// Gives the worker the present name and attributes of the dirty copy. That stays, also if a program has emptied the file since.
    pub(super) async fn report_record(self) {
        let copy = |state: &State| match state.dirty.as_ref()? {
            _ if state.is_safe() => Some((state.content.file.clone(), state.progress.latest())),
            earlier => Some((earlier.file.clone(), earlier.revision)),
        };
        if let Err(error) = self
            .keep(Durability::Crash, &self.reporting.lock().await, copy)
            .await
        {
            tracing::debug!(%error, "the worker has an earlier record of a dirty file");
        }
    }

    /// Makes the chosen revision the dirty copy. `None`: there is none, or the workers do not hold files of this mount.
    pub(super) async fn keep(
        self,
        durability: Durability,
        reporting: &MutexGuard<'_, Reporting>,
        choose: impl FnOnce(&State) -> Option<(Arc<File>, Revision)>,
    ) -> Result<Option<Hold>> {
        let (file, revision, record, before, edits) = {
            let state = self.state.lock();
            let is_wanted = state.is_changed() && !state.record.is_scratch();
            let Some((file, revision)) = choose(&state).filter(|_| is_wanted) else {
                return Ok(None);
            };
            let stored = state
                .record
                .stored
                .as_ref()
                .filter(|it| it.size > Changes::SMALL_FILE);
            let edits = stored.and_then(|version| state.edits(&file, version));
            let record = DraftRecord {
                adopted: state.record.adopted && state.has(&file),
                ..state.record.clone()
            };
            (file, revision, record, state.dirty.clone(), edits)
        };
        let same = before.as_ref().filter(|it| Arc::ptr_eq(&it.file, &file));
        let unmodified = same.filter(|it| it.revision == revision);
        // What replaces a record that survives a power cut has to survive it, too.
        let was_durable = before.as_ref().is_some_and(|before| before.is_durable);
        let is_durable = was_durable || durability == Durability::PowerCut;
        let known = unmodified.filter(|it| it.record == record && is_durable == was_durable);
        if let Some(hold) = known.and_then(|it| it.hold) {
            return Ok(Some(hold));
        }
        let since_ns = before.as_ref().map_or_else(now_ns, |it| it.since_ns);
        let is_refused = self.state.lock().is_left_to_outbox;
        let keep = Keep {
            changes: unmodified
                .is_none()
                .then(|| self.changes(&file, reporting))
                .flatten(),
            edits,
            since_ns,
            record: record.clone(),
            is_durable,
            is_modified: unmodified.is_none(),
            is_refused,
        };
        let Some(hold) = self
            .context
            .worker()?
            .keep_draft(file.clone(), keep)
            .await?
        else {
            return Ok(None);
        };
        {
            let mut state = self.edit();
            if hold.is_safe {
                state.replicated_mtime_ns = Some(record.attr.mtime_ns);
            }
            state.dirty = Some(DirtyCopy {
                file: file.clone(),
                hold: Some(hold),
                known: same.map_or(Known::No, |it| it.known),
                record,
                revision,
                is_durable,
                since_ns,
            });
            state.apply(Event::Accepted(revision));
        }
        if let Some(before) = before.filter(|before| !Arc::ptr_eq(&before.file, &file)) {
            self.withdraw(before).await;
        }
        Ok(Some(hold))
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
            self.withdraw(done).await;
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
