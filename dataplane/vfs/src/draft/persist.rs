//! Uploads drafts, publishes them, and passes their content to the cache.

use super::{
    attributes::changed_between,
    commit::Steps,
    dirty::Durability,
    disk::stopping,
    file::Draft,
    guard::{Changing, Turn},
    handing::Offer,
    progress::{Custody, Event, Revision, Tie},
    streaming::Streaming,
};
use bytes::Bytes;
use forebay_client::{
    DraftRecord, Result, StreamEvent, Upload, commit::is_erased, session::Author,
};
use forebay_concurrency::waiting_for;
use forebay_types::{Code, Fingerprint, Ino, Op, SetAttr, object::Receipt};
use std::{fs::File, sync::Arc};

/// How often an upload reports attributes that a program has set meanwhile.
const CATCH_UPS: usize = 8;
/// How often an upload is repeated because its directory was renamed meanwhile.
const MOVES: usize = 4;

/// A revision of a draft during its commit.
struct Version<'a> {
    draft: &'a Turn<'a>,
    record: &'a mut DraftRecord,
    file: Arc<File>,
    revision: Revision,
}

impl Steps for Version<'_> {
    type Published = Ino;

    async fn upload(&mut self) -> Result<Receipt> {
        let draft = self.draft;
        let content = draft.upload(self.record, self.file.clone()).await?;
        {
            let mut state = draft.edit();
            state.set_base(Some(content.clone()));
            state.apply(Event::Uploaded(self.revision));
            state.is_store_ahead = true;
        }
        Ok(content.into())
    }

    async fn publish(&mut self, stored: Receipt, since: u64) -> Result<Ino> {
        let published = self
            .draft
            .publish(
                self.record,
                stored.content,
                self.record.stored.clone(),
                since,
            )
            .await;
        if published.as_ref().is_err_and(|error| is_erased(error.code)) {
            self.draft.edit().forget_upload(self.record.stored.clone());
        }
        self.draft.edit().is_store_ahead &= published.is_err();
        published
    }
}

impl Turn<'_> {
    /// Gives the name in `record` an uploaded content. Returns the new inode.
    pub(super) async fn publish(
        &self,
        record: &DraftRecord,
        content: Fingerprint,
        replaces: Option<Fingerprint>,
        since: u64,
    ) -> Result<Ino> {
        let namespace = self.context.vfs.namespace();
        let times = &self.context.times;
        let base = replaces.as_ref().map_or(0, |_| record.attr.ino.0);
        let publish = record.publication(content, replaces)?;
        let dir = record.place.as_ref().map_or(Ino::ROOT, |(dir, _)| *dir);
        let before = namespace.attr(dir).await.ok();
        if let Some(before) = &before {
            times.publishing(&before.value);
        }
        let has_only_grown =
            record.is_live && !record.conflict && self.state.lock().progress.has_only_grown();
        let extends = if has_only_grown { record.attr.ino.0 } else { 0 };
        let user = *self.author.lock();
        let published = self
            .context
            .apply(
                &[dir],
                publish,
                Author {
                    since,
                    extends,
                    base,
                    user,
                    ..Author::default()
                },
                &|| Ok(()),
            )
            .await;
        if record.attr.links > 1 {
            // Its other names lead to the new inode, too.
            namespace.distrust(record.attr.ino);
        }
        if before.is_some() {
            self.keep_directory_time(dir, published.is_ok()).await;
        }
        let Some(published) = published? else {
            return Ok(Ino(0));
        };
        if self.ino() == Ino(0) && record.details().serial.is_some() {
            // It may have become the empty file that another node has created meanwhile.
            self.edit().record.attr.serial = published.serial;
        }
        Ok(published.ino)
    }

    /// Failures are ignored: the directory then shows when it got the file.
    async fn keep_directory_time(&self, dir: Ino, is_published: bool) {
        let namespace = self.context.vfs.namespace();
        let times = &self.context.times;
        if !is_published {
            return times.published(dir, None);
        }
        // Masters keep it by themselves, unless they have found the upload first.
        if let mtime_ns @ Some(_) = times.to_restore(dir)
            && namespace.attr(dir).await.ok().map(|dir| dir.value.mtime_ns) != mtime_ns
        {
            let set = SetAttr {
                mtime_ns,
                ..SetAttr::default()
            };
            let _ = namespace.apply(Op::SetAttr { ino: dir, set }).await;
        }
        let after = namespace.attr(dir).await.ok();
        times.published(dir, after.map(|dir| dir.value.ctime_ns));
    }
}

impl Changing<'_> {
    /// After a write, lets the worker upload what is written of a large file.
    pub(crate) async fn stream(self) {
        let (file, event) = {
            let state = &mut *self.edit();
            let record = &state.record;
            let streaming = &mut state.content.streaming;
            let event = if *streaming == Streaming::Broken {
                *streaming = Streaming::Off;
                StreamEvent::Aborted
            } else if record.place.is_some()
                && !record.is_scratch()
                && let Some(range) = streaming.announce()
            {
                let mount = record.mount;
                let key = record.key.clone();
                StreamEvent::Written { mount, key, range }
            } else {
                return;
            };
            (state.content.file.clone(), event)
        };
        match async { self.context.worker()?.stream(file.clone(), event).await }.await {
            Ok(true) => {}
            Ok(false) => {
                let mut state = self.edit();
                if state.has(&file) {
                    state.content.streaming.stop();
                }
            }
            Err(error) => tracing::debug!(%error, "cannot upload a file while it is written"),
        }
    }

    /// Uploads and publishes what was written. It continues when the caller gives up. `Stale`: another program has
    /// put something else under the name. That stays, and what was written gets a name beside it.
    pub(crate) async fn persist(self) -> Result<()> {
        self.persist_unless(|_| false).await
    }

    /// Persists a dirty file that no program waits for. While it is open, it is persisted as it was last saved, with
    /// the changes in place since.
    pub(crate) async fn persist_dirty(self) -> Result<()> {
        if self.writers() == 0 {
            self.persist_unless(|draft| draft.writers() > 0).await
        } else {
            self.turn().await.persist_open().await
        }
    }

    async fn persist_unless(self, is_left: fn(&Draft) -> bool) -> Result<()> {
        if !self.is_changed() {
            return self.check();
        }
        let draft = Arc::clone(&self);
        // Ends with the answers of the under store and the masters.
        let persisted = tokio::spawn(async move {
            let persist = draft.in_turn(|turn| async move { turn.persist_whole(is_left).await });
            persist.await
        });
        waiting_for("the file to be saved", persisted)
            .await
            .map_err(|_| stopping())?
    }

    /// Gives a published content to the cache, so that readers find it there. Further changes go to a copy.
    pub(crate) async fn hand_over(self) {
        let alone = self.turn().await;
        let (rest, file) = self.rest().await;
        let is_wanted = {
            let mut state = self.edit();
            if state.is_changed() {
                return;
            }
            let is_wanted = state.progress.custody == Custody::Own
                && state.has(&file)
                && state.record.place.is_some()
                && !state.record.is_scratch()
                && file.metadata().is_ok_and(|file| file.len() > 0);
            if is_wanted {
                state.apply(Event::Froze);
            }
            is_wanted
        };
        let ino = self.ino();
        // Nobody changes a frozen file, so nobody has to wait for the worker.
        drop((rest, alone));
        if is_wanted {
            // First: a successor must not write into what the cache has.
            self.report().await;
            self.context.adopt(file, ino).await;
        }
        self.end_dirty().await;
    }
}

impl Turn<'_> {
    /// Writers wait for the under store.
    async fn persist_whole(&self, is_left: fn(&Draft) -> bool) -> Result<()> {
        let (_rest, file, progress) = loop {
            let (rest, file) = self.rest().await;
            let state = self.state.lock();
            // Otherwise it has just been emptied, and programs may be writing.
            if state.has(&file) {
                break (rest, file, state.progress.clone());
            }
        };
        if is_left(self) {
            return Ok(());
        }
        self.persist_now(file, progress.latest()).await
    }

    /// Writers wait for a local copy, not for the masters.
    async fn persist_open(&self) -> Result<()> {
        let dirty = {
            let (_rest, file) = self.rest().await;
            if self.is_safe() {
                self.make_dirty(Durability::Crash).await;
            }
            let _reporting = self.reporting.lock().await;
            if !self.state.lock().has(&file) {
                // It was truncated meanwhile, and programs may be writing. It gets another turn.
                return Ok(());
            }
            let is_shared = self.is_safe() && self.state.lock().progress.is_writable();
            if is_shared {
                let copy = self.copy_of(&file).await?;
                self.continue_with(&file, copy, |copy| {
                    copy.forked = Some((Arc::downgrade(&file), copy.tracker.edits.fork()));
                });
            }
            let state = self.state.lock();
            let dirty = state.dirty.clone();
            dirty.filter(|dirty| !state.progress.has_published(dirty.revision))
        };
        let persisted = match dirty {
            Some(dirty) => self.persist_now(dirty.file, dirty.revision).await,
            None => Ok(()),
        };
        // After a conflict, it is published under another name.
        self.end_dirty().await;
        persisted
    }

    async fn persist_now(&self, file: Arc<File>, revision: Revision) -> Result<()> {
        let mut moves = 0;
        loop {
            self.follow_move().await?;
            let mut record = self.record();
            match self.persist_as(&mut record, file.clone(), revision).await {
                Err(error)
                    if error.code == Code::NotFound && moves < MOVES && self.has_moved().await =>
                {
                    // The rename may have missed the upload, which then stays under the old key.
                    moves += 1;
                    self.edit().forget_upload(record.stored);
                    self.suspect_move();
                }
                persisted => return persisted,
            }
        }
    }

    /// After a conflict, `record` has another name.
    async fn persist_as(
        &self,
        record: &mut DraftRecord,
        file: Arc<File>,
        revision: Revision,
    ) -> Result<()> {
        if !self.is_changed() {
            return self.check();
        }
        self.context.before_replacing(record.attr.ino).await?;
        let place = record.place.clone();
        self.give_way(record).await?;
        let ino = match self.offer(&file, revision).await? {
            Offer::Overtaken => return self.check(),
            Offer::Held(hold) => self.publish_held(record, (file, revision), hold).await?,
            Offer::Declined if record.is_scratch() => {
                self.publish_scratch(record, file, revision).await?
            }
            Offer::Declined => self.store_first(record, file, revision).await?,
        };
        self.announce(ino);
        let was_claimed = self.end_claim();
        // Publishing ends the claim of a name, unless the file got another one.
        let may_stay = record.conflict || self.state.lock().has_late_claim;
        if let Some(place) = place.filter(|_| was_claimed && may_stay) {
            self.context.unclaim(&place).await;
        }
        self.publish_attributes((ino, record.clone()), revision)
            .await?;
        self.end_dirty().await;
        // A later copy continues this version.
        self.report_record().await;
        self.check()
    }

    /// Gives `record` another name if its file is gone and another one has the name. The condition of an upload cannot tell
    /// two files with the same bytes apart.
    async fn give_way(&self, record: &mut DraftRecord) -> Result<()> {
        let is_removed = record.attr.ino != Ino(0) && record.attr.links == 0;
        let is_gone = is_removed || self.state.lock().progress.tie == Tie::Superseded;
        let Some((dir, name)) = record
            .place
            .as_ref()
            .filter(|_| is_gone && !record.conflict)
        else {
            return Ok(());
        };
        let found = self.context.vfs.lookup(*dir, name).await?.value;
        if found.is_some_and(|it| !it.may_continue(record.attr.serial))
            && let Some(beside) = record.beside(self.is_in_table().await)
        {
            self.edit().set_base(None);
            self.set_conflict(record, beside);
        }
        Ok(())
    }

    /// Uploads a revision, and then publishes it.
    async fn store_first(
        &self,
        record: &mut DraftRecord,
        file: Arc<File>,
        revision: Revision,
    ) -> Result<Ino> {
        let namespace = self.context.vfs.namespace();
        if let Some((dir, name)) = &record.place {
            let is_new_marker =
                record.stored.is_none() && file.metadata().is_ok_and(|file| file.len() == 0);
            // The rename of a directory may not have brought the data to which an empty file such as `_SUCCESS` belongs.
            // Other errors show when it is published.
            if is_new_marker
                && let Err(error) = namespace.await_renames(*dir).await
                && error.code.is_transient()
            {
                return Err(error);
            }
            // The store must have the version that this one replaces.
            if self.may_be_held() {
                namespace.flush(*dir, Some(name)).await?;
            }
        }
        let version = Version {
            draft: self,
            record,
            file,
            revision,
        };
        self.context.commit(version).await
    }

    /// Returns whether the name was claimed.
    pub(super) fn end_claim(&self) -> bool {
        std::mem::take(&mut self.edit().is_claimed)
    }

    /// Attributes that were set during an upload follow before it counts as published, so that later ones cannot overtake them.
    async fn publish_attributes(
        &self,
        (ino, mut record): (Ino, DraftRecord),
        revision: Revision,
    ) -> Result<()> {
        for rounds_left in (0..CATCH_UPS).rev() {
            let (missed, is_done) = {
                let mut state = self.edit();
                state.record.attr.ino = ino;
                let before = std::mem::replace(&mut record, state.record.clone());
                // Otherwise they come with the next content.
                let missed = if state.progress.latest() == revision && record.place.is_some() {
                    changed_between(ino, &before, &record)
                } else {
                    Vec::new()
                };
                let is_done = missed.is_empty() || rounds_left == 0;
                if is_done {
                    state.apply(Event::Published(revision));
                }
                (missed, is_done)
            };
            for op in missed {
                match self.context.vfs.change(ino, op).await {
                    // Another writer has replaced the file already.
                    Err(error) if error.code == Code::Stale => {}
                    changed => drop(changed?),
                }
            }
            if is_done {
                break;
            }
        }
        Ok(())
    }

    /// Uploads content, and returns what the under store has then. After a conflict, `record` has another name.
    async fn upload(&self, record: &mut DraftRecord, written: Arc<File>) -> Result<Fingerprint> {
        let mount = record.mount;
        let key = record.key.clone();
        let stored = record.stored.clone();
        let (is_streamed, is_exclusive) = {
            let mut state = self.edit();
            let is_first = state.is_claimed && !record.maybe_stored && state.unanswered.is_none();
            // The call to the worker is repeated if that restarts, and only lock files are likely to be equal.
            let is_empty = || written.metadata().is_ok_and(|it| it.len() == 0);
            (
                state.has(&written) && state.content.streaming.finish(),
                is_first && is_empty(),
            )
        };
        let upload = async |content: &Arc<File>, key: &Bytes, replaces: Option<Fingerprint>| {
            let edits = replaces
                .as_ref()
                .filter(|_| Arc::ptr_eq(content, &written))
                .and_then(|version| self.state.lock().edits(content, version));
            let to = Upload {
                mount,
                key: key.clone(),
                access: record.access_change(replaces.is_none()),
                replaces,
                edits,
                is_exclusive: is_exclusive && *key == record.key,
                is_streamed: is_streamed && Arc::ptr_eq(content, &written),
            };
            self.context.worker()?.upload(content.clone(), to).await
        };
        let revision = self.state.lock().progress.latest();
        let unanswered = self.begin_upload(&written);
        let mut first = upload(&written, &key, stored.clone()).await;
        if first.as_ref().is_err_and(|error| error.code == Code::Stale)
            && let Some(touched) = self.touched_version(record).await
        {
            first = upload(&written, &key, Some(touched)).await;
        }
        if let (Err(error), Some(earlier)) = (&first, unanswered)
            && error.code == Code::Stale
            && !Arc::ptr_eq(&earlier, &written)
            // Succeeds if that is what the under store has.
            && let Ok(ours) = upload(&earlier, &key, stored).await
        {
            first = upload(&written, &key, Some(ours)).await;
        }
        if !first.as_ref().is_err_and(|error| error.code.is_transient()) {
            let mut state = self.edit();
            (state.unanswered, state.record.maybe_stored) = (None, false);
            // At once, because a record that the worker gets meanwhile must have either.
            if let Ok(content) = &first {
                state.uploaded((&written, revision), content);
                state.set_base(Some(content.clone()));
            }
        }
        match first {
            Err(error) if error.code == Code::Stale => {
                let beside = record.beside(self.is_in_table().await).ok_or(error)?;
                let content = upload(&written, &beside.key, None).await?;
                self.set_conflict(record, beside);
                Ok(content)
            }
            content => content,
        }
    }

    pub(super) async fn is_in_table(&self) -> bool {
        let dir = self.context.vfs.namespace().present_behavior(self.within());
        dir.await.is_ok_and(|dir| dir.table_prefix.is_some())
    }

    /// The version of the file that `record` continues, if `chmod` or `chown` has given it another one, as it does in a
    /// directory store. The content of an inode never changes.
    async fn touched_version(&self, record: &DraftRecord) -> Option<Fingerprint> {
        let stored = record.stored.as_ref()?;
        let namespace = self.context.vfs.namespace();
        let file = namespace.file_to_write(record.attr.ino, None).await.ok()?;
        let is_same = file.id.ino == record.attr.ino && file.key == record.key;
        (is_same && file.fingerprint != *stored).then_some(file.fingerprint)
    }

    /// Records that the under store may soon have `file`; returns the content of an earlier upload without an answer.
    fn begin_upload(&self, file: &Arc<File>) -> Option<Arc<File>> {
        let mut state = self.edit();
        state.record.maybe_stored = true;
        let earlier = state.unanswered.clone();
        state.unanswered.get_or_insert_with(|| file.clone());
        earlier
    }
}
