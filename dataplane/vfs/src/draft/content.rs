//! Starts drafts, and reads and changes their content.

use super::{
    changes::Edits,
    context::{Claim, Context, DraftId, Place},
    disk::{self, EDITED_FOLIO, FOLIO, failed, now_ns, write_at},
    file::{Content, Draft, State},
    guard::{Changing, Turn},
    progress::{Custody, Event, Progress},
    room::Room,
};
use crate::{
    read::{Buffer, Data},
    vfs::OpenFile,
};
use bytes::Bytes;
use forebay_client::{DraftRecord, Error, Result};
use forebay_types::{Access, Attr, Code, FileKind, FileRef, Ino, Special, Xattrs};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rustix::fs::{FallocateFlags, fallocate};
use std::{
    fs::File,
    hash::{BuildHasher as _, RandomState},
    ops::Range,
    sync::Arc,
};
use tokio::sync::{OnceCell, OwnedRwLockReadGuard};

/// Bytes that are copied at once …
const PIECE: u64 = 1 << 20;
/// … and how many pieces at the same time, when a published version is fetched.
const PIECES: usize = 8;

/// A change of content under way.
pub(crate) struct Writing {
    _others: OwnedRwLockReadGuard<()>,
    file: Arc<File>,
    room: Arc<parking_lot::Mutex<Room>>,
}

impl Writing {
    fn of(state: &State, others: OwnedRwLockReadGuard<()>) -> Writing {
        Writing {
            _others: others,
            file: state.content.file.clone(),
            room: state.content.room.clone(),
        }
    }
}

impl Draft {
    /// A new file. `file`: where the under store gets it. Without a `place`, it is saved nowhere.
    pub(crate) fn create(
        context: &Arc<Context>,
        id: DraftId,
        (file, place): (FileRef, Option<Place>),
        content: File,
        (access, special): (Access, Option<Special>),
        claim: Option<Claim>,
    ) -> Draft {
        let attr = Attr {
            mode: access.mode,
            uid: access.uid,
            gid: access.gid,
            serial: new_serial(),
            special,
            ..Attr::new(Ino(0), FileKind::File, now_ns())
        };
        let record = DraftRecord::new(file, attr, Xattrs::default(), place);
        let progress = Progress::unchanged(Custody::Own).after(Event::Wrote);
        let state = State {
            is_claimed: claim.map(Claim::keep).is_some(),
            ..State::new(context, record, Arc::new(content), progress)
        };
        Draft::new(context, id, state)
    }

    /// The draft of a published file, whose content is not fetched yet.
    pub(crate) async fn of_published(
        context: &Arc<Context>,
        id: DraftId,
        record: DraftRecord,
    ) -> Result<Draft> {
        if let Some(mut content) = context.recent.take(record.attr.ino) {
            content.tracker.edits = record.stored.clone().map_or_default(Edits::of);
            let progress = Progress::unchanged(Custody::Frozen);
            let mut state = State::new(context, record, content.file.clone(), progress);
            state.content = content;
            return Ok(Draft::new(context, id, state));
        }
        // The worker knows whether the mount can be written.
        let content = context.worker()?.create_draft(record.mount).await?;
        let custody = if record.attr.size == 0 {
            Custody::Own
        } else {
            Custody::Unfetched
        };
        let progress = Progress::unchanged(custody);
        let state = State::new(context, record, Arc::new(content), progress);
        Ok(Draft::new(context, id, state))
    }

    /// Reads; cut at the end of the file.
    pub(crate) async fn read(&self, range: Range<u64>) -> Result<Data> {
        if let Some((ino, original)) = self.unfetched() {
            return self
                .open_original(ino, &original)
                .await?
                .read_patiently(range)
                .await;
        }
        let range = range.start..range.end.min(self.attr().size);
        if range.is_empty() {
            return Ok(Data::Shared(Bytes::new()));
        }
        let read = Buffer::read(self.context.vfs.disk(), &self.content(), range).await;
        read.map(Data::Pooled)
            .map_err(|error| failed("read", &error))
    }

    fn unfetched(&self) -> Option<(Ino, Arc<OnceCell<OpenFile>>)> {
        let state = self.state.lock();
        let is_unfetched = state.progress.custody == Custody::Unfetched;
        is_unfetched.then(|| (state.record.attr.ino, state.content.original.clone()))
    }

    async fn open_original<'a>(
        &self,
        ino: Ino,
        original: &'a OnceCell<OpenFile>,
    ) -> Result<&'a OpenFile> {
        let vfs = &self.context.vfs;
        let open = || {
            Box::pin(async {
                let opened = vfs.open_file(ino, true).await?;
                let file = opened.handle().file();
                vfs.namespace().require_readable(file).await?;
                Ok(opened)
            })
        };
        original.get_or_try_init(open).await
    }

    /// Begins to write a range if nothing has to be waited for.
    pub(crate) fn try_begin_writing(&self, range: &Range<u64>) -> Option<Writing> {
        let state = self.state.lock();
        let others = state.content.changing.clone().try_read_owned().ok()?;
        let may_write = state.progress.is_writable() && state.content.room.lock().take(range);
        may_write.then(|| Writing::of(&state, others))
    }

    /// Frees the memory that was allocated beyond the end, unless somebody is writing.
    pub(crate) fn trim(&self) {
        let state = self.state.lock();
        let content = &state.content;
        if matches!(*content.room.lock(), Room::Memory(_))
            && state.progress.custody == Custody::Own
            && let Ok(_rest) = content.changing.try_write()
            && let Ok(size) = content.file.metadata().map(|file| file.len())
            && content.room.lock().discarded(size)
        {
            // If it fails, the pages go with the file.
            let _ = content.file.set_len(size);
        }
    }

    async fn new_content(&self) -> Result<Arc<File>> {
        let mount = self.state.lock().record.mount;
        Ok(Arc::new(self.context.worker()?.create_draft(mount).await?))
    }

    async fn download(&self, original: &OpenFile) -> Result<Arc<File>> {
        let to = &self.new_content().await?;
        let size = original.size();
        self.context.reserve_copy(to, size).await?;
        let pieces = stream::iter((0..size).step_by(PIECE as usize));
        let pieces = pieces.map(|offset| async move {
            let piece = original
                .read_intact(offset..size.min(offset + PIECE))
                .await?;
            self.context
                .write_into(to, offset, &piece, EDITED_FOLIO)
                .await
        });
        pieces.buffer_unordered(PIECES).try_collect::<()>().await?;
        Ok(to.clone())
    }

    /// Copies a content of the draft to a new file.
    pub(super) async fn copy_of(&self, from: &Arc<File>) -> Result<Arc<File>> {
        debug_assert!(self.stands_still(from));
        let to = self.new_content().await?;
        let size = self.attr().size;
        self.context.reserve_copy(&to, size).await?;
        let copy = || disk::copy(from.clone(), to.clone());
        self.context.with_room(&to, size, copy).await?;
        Ok(to)
    }
}

impl Changing<'_> {
    pub(crate) async fn write(self, offset: u64, bytes: &[u8]) -> Result<()> {
        let writing = &Arc::new(self.begin_writing().await?);
        let range = offset..offset.saturating_add(bytes.len() as u64);
        let context = &self.context;
        context.reserve(&writing.file, &writing.room, range).await?;
        let write = || async move {
            if let Some(_seat) = context.vfs.disk().try_seat() {
                return self.write_now(writing, offset, bytes);
            }
            let writing = writing.clone();
            let bytes = bytes.to_vec();
            self.on_disk(bytes.len(), move |it| {
                it.write_now(&writing, offset, &bytes)
            })
            .await
        };
        context
            .with_room(&writing.file, bytes.len() as u64, write)
            .await
    }

    /// Calls the disk on the current thread.
    pub(crate) fn write_now(self, writing: &Writing, offset: u64, bytes: &[u8]) -> Result<()> {
        let is_append = self.is_live()
            && writing
                .file
                .metadata()
                .is_ok_and(|file| file.len() <= offset);
        let written = write_at(&writing.file, offset, bytes, FOLIO);
        let end = offset.saturating_add(bytes.len() as u64);
        let mut state = self.edit();
        state.content.streaming.wrote(offset..end);
        state.content.tracker.wrote(offset..end);
        state.change(if is_append {
            Event::Appended
        } else {
            Event::Wrote
        });
        written.map_err(|error| failed("write", &error))
    }

    /// Cuts the content, or extends it with zeros.
    pub(crate) async fn resize(self, size: u64) -> Result<()> {
        let must_stay = {
            let state = self.state.lock();
            state.dirty.is_some() || !state.progress.is_writable()
        };
        if size == 0 && must_stay {
            return self.empty().await;
        }
        let writing = self.begin_writing().await?;
        self.on_disk(0, move |it| it.resize_now(&writing, size))
            .await
    }

    fn resize_now(self, writing: &Writing, size: u64) -> Result<()> {
        let before = writing.file.metadata().map_or(u64::MAX, |file| file.len());
        let resized = writing.file.set_len(size);
        let event = if size == 0 {
            Event::Emptied
        } else {
            Event::Wrote
        };
        let mut state = self.edit();
        state.content.streaming.discarded(size);
        state.content.tracker.wrote(size..before);
        writing.room.lock().discarded(size);
        state.change(event);
        resized.map_err(|error| failed("resize", &error))
    }

    /// Starts again in another file. What the cache has, and the under store may be getting, stays as it is.
    async fn empty(self) -> Result<()> {
        let file = self.new_content().await?;
        // The content may have been copied for an upload meanwhile. The copy is replaced, too.
        let mut state = self.edit();
        state.replace_content(file);
        state.change(Event::Emptied);
        Ok(())
    }

    /// Allocates or zeroes a range, as `fallocate(2)` does. With `KEEP_SIZE`, space beyond the end of the file is checked for
    /// but not taken, because neither quotas nor the cache would count it. `Unsupported`: the mode moves bytes.
    pub(crate) async fn allocate(self, mode: FallocateFlags, mut range: Range<u64>) -> Result<()> {
        let keeps_size = mode.contains(FallocateFlags::KEEP_SIZE);
        let what = mode - FallocateFlags::KEEP_SIZE;
        let punches = what == FallocateFlags::PUNCH_HOLE && keeps_size;
        if !(punches || what.is_empty() || what == FallocateFlags::ZERO_RANGE) {
            let text = format!("fallocate does not support {mode:?}");
            return Err(Error::new(Code::Unsupported, text));
        }
        let writing = self.begin_writing().await?;
        let context = &self.context;
        let size = self.attr().size;
        if punches {
            writing.room.lock().discarded(range.start);
        } else {
            context
                .reserve(&writing.file, &writing.room, range.clone())
                .await?;
        }
        if keeps_size {
            range.end = range.end.min(size);
        }
        if range.is_empty() {
            return Ok(());
        }
        let writing = Arc::new(writing);
        let length = range.end - range.start;
        let allocate = || {
            let writing = writing.clone();
            let range = range.clone();
            self.on_disk(0, move |it| it.allocate_now(&writing, mode, range))
        };
        context.with_room(&writing.file, length, allocate).await
    }

    fn allocate_now(
        self,
        writing: &Writing,
        mode: FallocateFlags,
        range: Range<u64>,
    ) -> Result<()> {
        let size = self.attr().size;
        let allocated = fallocate(&writing.file, mode, range.start, range.end - range.start);
        if allocated.is_err() && range.end > size {
            // ext4 keeps what it could allocate, which may be all the free space of the disk.
            let _ = writing.file.set_len(size);
            writing.room.lock().discarded(size);
        }
        let has_grown = self.attr().size != size;
        let zeroes = !(mode - FallocateFlags::KEEP_SIZE).is_empty();
        let mut state = self.edit();
        if zeroes {
            state.content.streaming.discarded(range.start);
            state.content.tracker.wrote(range);
        }
        if zeroes || has_grown {
            state.change(Event::Wrote);
        }
        allocated.map_err(|errno| failed("allocate space for", &errno.into()))
    }

    /// Waits until the content may change.
    async fn begin_writing(self) -> Result<Writing> {
        loop {
            let changing = self.state.lock().content.changing.clone();
            let others = changing.clone().read_owned().await;
            {
                let state = self.state.lock();
                if !Arc::ptr_eq(&changing, &state.content.changing) {
                    continue;
                }
                if state.progress.is_writable() {
                    return Ok(Writing::of(&state, others));
                }
            }
            drop(others);
            // Boxed, because it would enlarge the future of every write.
            Box::pin(self.await_own_content()).await?;
        }
    }

    /// Copies the published version, unless the draft has a local file.
    pub(crate) async fn fetch(self) -> Result<()> {
        if self.unfetched().is_some() {
            self.await_own_content().await?;
        }
        Ok(())
    }

    /// Makes it independent of the under store. Without writers, and in scratch, it is enough that the cache keeps
    /// the published version.
    pub(crate) async fn retain(self) -> Result<()> {
        let Some((ino, original)) = self.unfetched() else {
            return Ok(());
        };
        let vfs = &self.context.vfs;
        let keep = || async {
            vfs.keep(self.open_original(ino, &original).await?.handle())
                .await
        };
        let retained = if self.writers() == 0 || self.is_scratch() {
            vfs.outlast(ino, keep).await
        } else {
            self.fetch().await
        };
        match retained {
            Err(error) if !error.code.is_transient() => {
                tracing::debug!(%error, "cannot keep the content of an open file");
                Ok(())
            }
            retained => retained,
        }
    }

    async fn await_own_content(self) -> Result<()> {
        let attempt = || async move { self.turn().await.own_content().await };
        self.context.vfs.outlast(self.within(), attempt).await
    }
}

impl Turn<'_> {
    /// Takes over what the masters know of the file now, unless the draft has changes and the caller does not want to
    /// `discard` them. An empty draft yields to another version, which was written after it was emptied. Returns whether
    /// that is another content.
    pub(crate) async fn refresh(&self, record: DraftRecord, discard: bool) -> bool {
        let _rest = self.rest().await;
        let mut state = self.edit();
        let is_changed = state.progress.is_changed();
        let is_empty = || state.content.file.metadata().is_ok_and(|it| it.len() == 0);
        let discard =
            discard || is_changed && record.attr.ino != state.record.attr.ino && is_empty();
        if (is_changed && !discard) || state.dirty.is_some() {
            return false;
        }
        let ino = record.attr.ino;
        let is_another = is_changed || ino != state.record.attr.ino;
        let adopted = state.record.adopted;
        state.set_record(DraftRecord { adopted, ..record });
        if is_another {
            state.content = Content::new(state.content.file.clone());
            state.unanswered = None;
            state.apply(if discard {
                Event::Discarded
            } else {
                Event::Outdated
            });
            drop(state);
            self.announce(ino);
        }
        is_another
    }

    /// Gives the draft a local file that it may change.
    async fn own_content(&self) -> Result<()> {
        let (_rest, from) = self.rest().await;
        match self.unfetched() {
            Some((ino, original)) => {
                let original = self.open_original(ino, &original).await?;
                let edits = Edits::of(original.handle().file().fingerprint.clone());
                self.continue_with(&from, self.download(original).await?, |copy| {
                    copy.tracker.edits = edits;
                });
            }
            None if self.state.lock().progress.is_writable() => {}
            None => self.thaw(&from).await?,
        }
        Ok(())
    }

    /// Continues with a copy of `from`, unless the file was emptied while that was copied.
    pub(super) fn continue_with(
        &self,
        from: &Arc<File>,
        copy: Arc<File>,
        prepare: impl FnOnce(&mut Content),
    ) {
        let mut state = self.edit();
        if state.has(from) {
            let tracker = std::mem::take(&mut state.content.tracker);
            state.replace_content(copy);
            state.content.tracker = tracker;
            prepare(&mut state.content);
        }
    }
}

/// The serial number of a file that the masters do not know yet: random, from 2^62 to 2^63. The masters' numbers are smaller.
fn new_serial() -> Ino {
    Ino((1 << 62) | (RandomState::new().hash_one(0) >> 2))
}
