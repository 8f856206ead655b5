//! The data of a draft, and what can be told from it without waiting.

use super::{
    changes::{Edits, Forked, Tracker},
    context::{Context, DraftId, Place},
    dirty::Reporting,
    disk::now_ns,
    guard::{Changing, Guarded, Turn},
    name_index::Named,
    progress::{Custody, Event, Progress, Revision, Rules, Save, Stage, Tie},
    room::Room,
    streaming::Streaming,
    users::Users,
};
use crate::vfs::OpenFile;
use bytes::Bytes;
use forebay_client::{DraftRecord, Error, Hold, Result, object::forget_bytes};
use forebay_types::{Attr, Code, Fingerprint, Ino, MountId, Name, Ranges, Xattrs};
use std::{
    fs::{File, Metadata},
    os::unix::fs::MetadataExt as _,
    sync::{Arc, LazyLock, Weak, atomic::AtomicU32},
};
use tokio::{
    runtime::Handle,
    sync::{Mutex, OnceCell, OwnedRwLockWriteGuard, RwLock},
};

pub(crate) struct Draft {
    pub(crate) id: DraftId,
    /// Counts the renames of directories that may have changed its key.
    pub(super) suspected_moves: AtomicU32,
    pub(super) context: Arc<Context>,
    /// Held while it is persisted or copied, and while its name changes.
    pub(super) turn: Mutex<()>,
    pub(super) reporting: Mutex<Reporting>,
    pub(super) state: Guarded,
    /// No other lock is taken while this one is held.
    pub(super) users: parking_lot::Mutex<Users>,
    /// The user who has last opened it for writing, if this process knows that.
    pub(crate) author: parking_lot::Mutex<Option<u32>>,
}

pub(super) struct State {
    pub(super) record: DraftRecord,
    pub(super) progress: Progress,
    pub(super) content: Content,
    pub(super) dirty: Option<DirtyCopy>,
    /// The content of an upload whose answer is not known.
    pub(super) unanswered: Option<Arc<File>>,
    /// The masters keep other nodes from taking its name until it is published or given up.
    pub(super) is_claimed: bool,
    /// Its claim may reach the masters after its publication, which then cannot end it.
    pub(super) has_late_claim: bool,
    /// The first inode of the era in which its directory was found. `None`: a predecessor of this process found it.
    pub(super) placed_in: Option<Ino>,
    /// It was last saved by a `close`.
    pub(super) is_flushed: bool,
    /// Set while the worker is asked to hold it because its upload has failed.
    pub(super) is_left_to_outbox: bool,
    /// What was published is not as safe as its mount promises before the under store has it.
    pub(super) needs_store: bool,
    /// The under store may have a version of it that the masters do not know, so only the store can judge a conflict.
    pub(super) is_store_ahead: bool,
    /// The time of the last version that other workers have got. They store it if they take this node for lost.
    pub(super) replicated_mtime_ns: Option<i64>,
}

/// The local file of a draft, with everything that ends when another one takes its place.
pub(super) struct Content {
    pub(super) file: Arc<File>,
    /// Shared by those who write to it, so that what is persisted existed at one moment.
    pub(super) changing: Arc<RwLock<()>>,
    /// What may be written without asking the worker. Locked after the state.
    pub(super) room: Arc<parking_lot::Mutex<Room>>,
    pub(super) streaming: Streaming,
    pub(super) tracker: Tracker,
    /// The file that this one is a copy of, if that is uploaded in its place.
    pub(super) forked: Option<(Weak<File>, Forked)>,
    pub(super) twin: Option<super::twin::Twin>,
    /// The published version, while the draft is unfetched.
    pub(super) original: Arc<OnceCell<OpenFile>>,
}

/// A content that the workers have until the under store has it.
#[derive(Clone)]
pub(super) struct DirtyCopy {
    pub(super) file: Arc<File>,
    /// `None`: a predecessor of this process has left it with the worker.
    pub(super) hold: Option<Hold>,
    pub(super) known: Known,
    pub(super) record: DraftRecord,
    pub(super) revision: Revision,
    /// It survives a power cut.
    pub(super) is_durable: bool,
    /// When the under store started to lack something that was acknowledged.
    pub(super) since_ns: i64,
}

/// Whether the masters know a dirty copy. If so, only they can end it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Known {
    No,
    Maybe,
    Yes,
}

impl Content {
    pub(super) fn new(file: Arc<File>) -> Content {
        Content {
            room: Arc::new(parking_lot::Mutex::new(Room::of(&file))),
            file,
            changing: Arc::default(),
            streaming: Streaming::NEW,
            tracker: Tracker::default(),
            forked: None,
            twin: None,
            original: Arc::default(),
        }
    }
}

impl Drop for Content {
    /// The last `close` of a file without a name frees its blocks, which takes long if it is large or the disk stalls.
    fn drop(&mut self) {
        static NONE: LazyLock<Option<Arc<File>>> = LazyLock::new(|| no_content().ok());
        let has_blocks = |file: Metadata| file.nlink() == 0 && file.blocks() > 0;
        if self.file.metadata().is_ok_and(has_blocks)
            && let (Ok(runtime), Some(none)) = (Handle::try_current(), NONE.clone())
        {
            let file = std::mem::replace(&mut self.file, none);
            runtime.spawn_blocking(move || drop(file));
        }
    }
}

/// Stands in for the local file of an unfetched draft.
pub(super) fn no_content() -> std::io::Result<Arc<File>> {
    File::open("/dev/null").map(Arc::new)
}

impl Named for State {
    fn name(&self) -> Option<&Name> {
        self.record.place.as_ref().map(|(_, name)| name)
    }
}

/// What a record shows of the tie: all but that it is superseded.
fn tie_of(record: &DraftRecord) -> Tie {
    match record {
        DraftRecord { place: None, .. } => Tie::Unlinked,
        DraftRecord { conflict: true, .. } => Tie::ConflictCopy,
        DraftRecord { stored: None, .. } => Tie::New,
        _ => Tie::Current,
    }
}

impl State {
    pub(super) fn new(
        context: &Context,
        record: DraftRecord,
        file: Arc<File>,
        progress: Progress,
    ) -> State {
        State {
            progress: progress.after(Event::Tied(tie_of(&record))),
            record,
            content: Content::new(file),
            dirty: None,
            unanswered: None,
            is_claimed: false,
            has_late_claim: false,
            placed_in: Some(context.vfs.namespace().lost_below()),
            is_flushed: false,
            is_left_to_outbox: false,
            needs_store: false,
            is_store_ahead: false,
            replicated_mtime_ns: None,
        }
    }

    pub(super) fn apply(&mut self, event: Event) {
        self.progress = self.progress.clone().after(event);
        self.record.adopted = self.progress.custody == Custody::Frozen;
    }

    pub(super) fn rules(&self) -> Rules {
        self.progress.tie.rules()
    }

    /// Whether the record says the same as the tie.
    pub(super) fn is_consistent(&self) -> bool {
        let ties = (self.progress.tie, tie_of(&self.record));
        ties.0 == ties.1 || ties == (Tie::Superseded, Tie::Current)
    }

    pub(super) fn set_record(&mut self, record: DraftRecord) {
        self.record = record;
        self.apply(Event::Tied(tie_of(&self.record)));
    }

    /// Gives it a name that leads to it, or none.
    pub(super) fn set_place(&mut self, place: Option<Place>) {
        self.record.place = place;
        self.apply(match tie_of(&self.record) {
            Tie::Unlinked => Event::Unlinked,
            tie => Event::Tied(tie),
        });
    }

    /// Records what the under store has under its name.
    pub(super) fn set_base(&mut self, stored: Option<Fingerprint>) {
        let has_version = stored.is_some();
        self.record.stored = stored;
        self.apply(Event::Based { has_version });
    }

    /// Records that the last upload does not count, and has to be repeated in place of `base`.
    pub(super) fn forget_upload(&mut self, base: Option<Fingerprint>) {
        self.set_base(base);
        self.apply(Event::Erased);
    }

    /// Applies a change of the content that a program has made.
    pub(super) fn change(&mut self, event: Event) {
        self.apply(event);
        let attr = &mut self.record.attr;
        let now = now_ns();
        (attr.mtime_ns, attr.ctime_ns) = (now, now);
        if attr.has_xattrs {
            forget_bytes(&mut self.record.xattrs);
            attr.has_xattrs = !self.record.xattrs.is_empty();
        }
    }

    pub(super) fn replace_content(&mut self, file: Arc<File>) {
        self.content = Content::new(file);
        self.apply(Event::Replaced);
    }

    /// Where a content that nobody writes to differs from a version in the under store, if that is known.
    pub(super) fn edits(&self, file: &Arc<File>, version: &Fingerprint) -> Option<Ranges> {
        if self.has(file) {
            &self.content.tracker.edits
        } else {
            &self.forked(file)?.edits
        }
        .since(version)
    }

    /// Records that the under store has got such a content, by an upload that began at a revision.
    pub(super) fn uploaded(
        &mut self,
        (file, revision): (&Arc<File>, Revision),
        version: &Fingerprint,
    ) {
        if self.has(file) && self.progress.latest() == revision {
            self.content.tracker.edits = Edits::of(version.clone());
        } else if let Some(forked) = self.forked(file) {
            forked.uploaded.get_or_init(|| version.clone());
        }
    }

    fn forked(&self, file: &Arc<File>) -> Option<&Forked> {
        let (original, forked) = self.content.forked.as_ref()?;
        (original.as_ptr() == Arc::as_ptr(file)).then_some(forked)
    }

    pub(super) fn has(&self, file: &Arc<File>) -> bool {
        Arc::ptr_eq(&self.content.file, file)
    }

    /// Whether the under store lacks something that was written, and still wants it.
    pub(super) fn is_changed(&self) -> bool {
        self.rules().save != Save::Never && self.progress.is_changed()
    }

    /// Whether the worker has a link to the present content.
    pub(super) fn is_safe(&self) -> bool {
        self.dirty.as_ref().is_some_and(|it| self.has(&it.file))
    }
}

impl Draft {
    pub(super) fn new(context: &Arc<Context>, id: DraftId, state: State) -> Draft {
        Draft {
            id,
            context: context.clone(),
            turn: Mutex::default(),
            suspected_moves: AtomicU32::new(0),
            reporting: Mutex::default(),
            users: parking_lot::Mutex::default(),
            author: parking_lot::Mutex::default(),
            state: Guarded::new(context.names.clone(), id, state),
        }
    }

    pub(crate) fn record(&self) -> DraftRecord {
        self.state.lock().record.clone()
    }

    pub(super) fn content(&self) -> Arc<File> {
        self.state.lock().content.file.clone()
    }

    /// The masters' number; 0 while they do not know the file.
    pub(crate) fn ino(&self) -> Ino {
        self.state.lock().record.attr.ino
    }

    /// The attributes, with the present size.
    pub(crate) fn attr(&self) -> Attr {
        let state = self.state.lock();
        let mut attr = state.record.attr;
        if state.progress.custody != Custody::Unfetched
            && let Ok(file) = state.content.file.metadata()
        {
            attr.size = file.len();
        }
        if state.progress.tie == Tie::Unlinked {
            attr.links = 0;
        }
        attr
    }

    pub(crate) fn serial(&self) -> Ino {
        self.state.lock().record.attr.serial
    }

    /// The permission bits, without a call to the disk.
    pub(crate) fn mode(&self) -> u16 {
        self.state.lock().record.attr.mode
    }

    pub(crate) fn xattrs(&self) -> Xattrs {
        self.state.lock().record.xattrs.clone()
    }

    pub(crate) fn is_live(&self) -> bool {
        self.state.lock().record.is_live
    }

    /// Whether it is a live file with changes that no upload is going to have.
    pub(crate) fn is_live_and_behind(&self) -> bool {
        let state = self.state.lock();
        state.record.is_live
            && state.is_changed()
            && !state.is_safe()
            && state.progress.stage == Stage::Written
    }

    /// Whether no other node may take its name before it is published.
    pub(crate) fn is_claimed(&self) -> bool {
        self.state.lock().is_claimed
    }

    /// Whether its mount has no under store.
    pub(crate) fn is_scratch(&self) -> bool {
        self.state.lock().record.is_scratch()
    }

    /// Whether it is the scratch file with this serial number.
    pub(crate) fn has_serial(&self, serial: Ino) -> bool {
        let state = self.state.lock();
        // In the other states, it is another file with the same number.
        matches!(state.progress.tie, Tie::New | Tie::Current)
            && state.record.attr.serial == serial
            && state.record.is_scratch()
    }

    /// What calls do with it now.
    pub(crate) fn rules(&self) -> Rules {
        self.state.lock().rules()
    }

    /// Its name, unless it has none.
    pub(crate) fn place(&self) -> Option<Place> {
        self.state.lock().record.place.clone()
    }

    /// An inode of its mount: its directory, or else its own.
    pub(crate) fn within(&self) -> Ino {
        self.place().map_or_else(|| self.ino(), |(dir, _)| dir)
    }

    pub(crate) fn is_at(&self, dir: Ino, name: &Name) -> bool {
        let state = self.state.lock();
        let place = state.record.place.as_ref();
        place.is_some_and(|place| place.0 == dir && place.1 == *name)
    }

    /// Its mount and key, unless it has no name.
    pub(crate) fn key(&self) -> Option<(MountId, Bytes)> {
        let record = &self.state.lock().record;
        let has_name = record.place.is_some();
        has_name.then(|| (record.mount, record.key.clone()))
    }

    /// Bytes by which it is larger than the version in the under store; negative if it is smaller.
    pub(crate) fn growth(&self) -> i64 {
        let size = self.attr().size;
        let stored = self.state.lock().record.stored.as_ref().map(|it| it.size);
        size as i64 - stored.unwrap_or(0) as i64
    }

    /// Whether the under store lacks something that was written.
    pub(crate) fn is_changed(&self) -> bool {
        self.state.lock().is_changed()
    }

    /// Whether it is just the version that had its name when the masters were last asked.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.progress.tie == Tie::Current && !state.progress.is_changed() && state.dirty.is_none()
    }

    /// Whether it was emptied since it was published.
    pub(crate) fn is_emptied(&self) -> bool {
        self.state.lock().progress.is_emptied()
    }

    /// Whether the worker has a link to the present content.
    pub(crate) fn is_safe(&self) -> bool {
        self.state.lock().is_safe()
    }

    /// Whether the worker has the present content or an earlier one.
    pub(crate) fn is_dirty(&self) -> bool {
        self.state.lock().dirty.is_some()
    }

    /// Since when the workers have had a copy that the masters lack.
    pub(crate) fn dirty_since_ns(&self) -> Option<i64> {
        self.state.lock().dirty.as_ref().map(|dirty| dirty.since_ns)
    }

    /// Whether it is dirty, and no program is going to change it. The kernel reports a `close` a moment later.
    pub(crate) fn is_dirty_and_closed(&self) -> bool {
        let state = self.state.lock();
        let is_flushed = state.is_flushed && state.progress.stage == Stage::Dirty;
        state.dirty.is_some() && (self.writers() == 0 || is_flushed)
    }

    /// Whether the masters may know its dirty copy, although they have not answered.
    pub(crate) fn may_be_published(&self) -> bool {
        self.state
            .lock()
            .dirty
            .as_ref()
            .is_some_and(|it| it.known != Known::No)
    }

    /// Whether workers may hold the version that it continues.
    pub(crate) fn may_be_held(&self) -> bool {
        let record = &self.state.lock().record;
        let stored = record.stored.as_ref();
        stored.is_some_and(|it| forebay_types::ScratchContent::may_be_held(it, record.mount))
    }

    pub(super) fn users(&self) -> Users {
        *self.users.lock()
    }

    /// How many have it open for writing.
    pub(crate) fn writers(&self) -> u32 {
        self.users().writers
    }

    /// Counts a writer as one that writes no more. It has to [leave](super::Drafts::leave) yet.
    pub(crate) fn start_closing(&self) {
        self.users.lock().start_closing();
    }

    /// Whether a `close` would fail, or has to find out whether an earlier failure still holds.
    pub(crate) fn has_news(&self) -> bool {
        let state = self.state.lock();
        state.progress.owes_error || matches!(state.rules().save, Save::AtOnce | Save::AndFail)
    }

    /// Why it could not be saved, unless it has changed or was saved since.
    pub(crate) fn refusal(&self) -> Option<Error> {
        let state = self.state.lock();
        match &state.progress.stage {
            Stage::Refused(reason) if state.is_changed() && !state.is_safe() => {
                Some(Error::new(Code::Internal, &**reason))
            }
            _ => None,
        }
    }

    /// Waits until nobody writes, and keeps others from writing to the present content, which it returns.
    /// A truncation does not wait, but continues in another file.
    pub(super) async fn rest(&self) -> (OwnedRwLockWriteGuard<()>, Arc<File>) {
        loop {
            let changing = self.state.lock().content.changing.clone();
            let rest = changing.clone().write_owned().await;
            let content = &self.state.lock().content;
            if Arc::ptr_eq(&changing, &content.changing) {
                return (rest, content.file.clone());
            }
        }
    }

    /// Whether no program can write to a file: it is no longer the content, or the caller has made that [rest](Draft::rest).
    pub(super) fn stands_still(&self, file: &Arc<File>) -> bool {
        let state = self.state.lock();
        !state.has(file) || state.content.changing.try_read().is_err()
    }

    /// Fails while this node may have lost a lock in its directory.
    pub(crate) fn check_locks(&self) -> Result<()> {
        let dir = self.state.lock().record.place.as_ref().map(|(dir, _)| *dir);
        dir.map_or(Ok(()), |dir| self.context.check_locks(dir))
    }

    /// Fails if this node may have lost a lock in the draft's directory, but waits through a short outage of the
    /// masters.
    pub(crate) async fn await_locks(&self) -> Result<()> {
        let dir = self.state.lock().record.place.as_ref().map(|(dir, _)| *dir);
        match dir {
            Some(dir) => self.context.await_locks(dir).await,
            None => Ok(()),
        }
    }

    /// Fails if what was written is not under its name.
    pub(crate) fn check(&self) -> Result<()> {
        let state = self.state.lock();
        if state.rules().save != Save::AndFail {
            return Ok(());
        }
        let name = state
            .record
            .place
            .as_ref()
            .map(|(_, name)| name.to_string());
        let text = format!(
            "another program has changed the file: what was written here is in '{}'",
            name.unwrap_or_default()
        );
        Err(Error::new(Code::Stale, text))
    }

    /// Reports the inode that the masters have for the draft.
    pub(crate) fn announce(&self, ino: Ino) {
        let Some(observer) = self.context.observer() else {
            return;
        };
        let has_left_names = {
            let state = self.state.lock();
            state.progress.tie == Tie::ConflictCopy && state.record.attr.links > 1
        };
        if has_left_names {
            // The other names of the file have not changed, so nothing else tells that they do not lead to the copy.
            observer.abandoned(self.id);
        } else {
            observer.published(self.id, ino);
        }
    }
}

impl Changing<'_> {
    /// Records why the file cannot be saved.
    pub(crate) fn refuse(self, reason: &str) {
        self.edit().apply(Event::Refused(reason.into()));
    }

    /// Records that its name is about to get a claim of its own.
    pub(crate) fn expect_late_claim(self) {
        self.edit().has_late_claim = true;
    }

    /// Records that a `close` or `fsync` returns that.
    pub(crate) fn tell(self) {
        self.edit().apply(Event::Told);
    }
}

impl Turn<'_> {
    /// Continues under the name of `beside`, because another program has changed the file. `record` follows.
    pub(super) fn set_conflict(&self, record: &mut DraftRecord, beside: DraftRecord) {
        let key = beside.key.escape_ascii();
        let name = beside.place.as_ref().map(|(_, name)| name.to_string());
        tracing::warn!(%key, name, "another program has changed a file while it was written here: both versions are kept");
        let mut state = self.edit();
        state.record.place.clone_from(&beside.place);
        state.record.key = beside.key.clone();
        state.record.conflict = true;
        state.apply(Event::Conflicted);
        *record = beside;
    }
}
