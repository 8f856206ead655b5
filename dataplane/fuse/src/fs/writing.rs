//! Requests that create and change files.

use super::{
    Failure, Fs, Result,
    draft_log::Row,
    drafts::{self, Counts, is_draft},
    request::RequestId,
};
use crate::inodes::{Backing, master_ino};
use forebay_types::{Access, Attr, Code, Ino, Name, NameError, Op, SetAttr, Special};
use forebay_vfs::{Data, Draft, Leased, Place, WriteBuffer};
use rustix::fs::{FallocateFlags, OFlags};
use std::{
    fs::File,
    io,
    ops::Range,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Attempts to open a file for writing that is replaced in the under store at the same time.
const ATTEMPTS: usize = 4;

/// How the kernel reads and writes an open draft.
#[derive(Debug)]
pub enum OpenDraft<B> {
    /// By itself.
    Passthrough(B),
    /// Through this process.
    Served {
        /// What the kernel may have cached of the file is still right.
        keep_cache: bool,
    },
}

/// What became of a write that was not allowed to wait.
#[derive(Debug)]
pub enum Attempt {
    /// It is in the queue of this draft. [`Draft::drain_queue`] has to follow the reply.
    Queued(Arc<Draft>),
    /// It was applied, or has failed.
    Done(Result<()>),
    /// It needs [`Fs::write`].
    MustWait,
}

/// An open under way; undone when dropped.
struct Opening<'a, B: Backing> {
    fs: &'a Fs<B>,
    ino: Ino,
    writes: bool,
    request: RequestId,
}

impl<B: Backing> Drop for Opening<'_, B> {
    fn drop(&mut self) {
        self.fs.close_draft(self.ino, self.writes, self.request);
    }
}

/// Nanoseconds since the Unix epoch; negative before it.
pub(crate) fn time_ns(time: SystemTime) -> i64 {
    let ns = |duration: Duration| i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
    match time.duration_since(UNIX_EPOCH) {
        Ok(since) => ns(since),
        Err(before) => -ns(before.duration()),
    }
}

pub(super) fn unknown(ino: Ino) -> Failure {
    let text = format!("the file with inode {ino} is no longer written");
    // The kernel looks the path up again.
    Failure::of(Code::Stale, text)
}

/// A name that a request contains.
pub(super) fn name_of(name: &[u8]) -> Result<Name> {
    Name::new(name.to_vec()).map_err(|error| match error {
        NameError::TooLong => Failure::new(Failure::NAME_TOO_LONG, "name is longer than 255 bytes"),
        error => Failure::of(Code::NotFound, error.to_string()),
    })
}

impl<B: Backing> Fs<B> {
    pub(super) async fn place(&self, parent: Ino, name: &[u8]) -> Result<Place> {
        let name = name_of(name)?;
        let parent = self.root.cluster_ino(self.namespace(), parent).await?;
        Ok((parent.value, name))
    }

    /// Creates a file, and opens it.
    pub async fn create(
        &self,
        parent: Ino,
        name: &[u8],
        access: Access,
        request: RequestId,
    ) -> Result<Attr> {
        if let Some(ino) = self.drafts.done(request) {
            return Ok(self.draft_attr(ino).await?.value);
        }
        let (dir, name) = self.place(parent, name).await?;
        let draft = self.vfs.create(dir, &name, access, None).await?;
        self.touched.note(dir);
        let attr = draft.attr();
        let ino = self.drafts.create(draft, request);
        self.record(ino).await;
        Ok(Attr { ino, ..attr })
    }

    /// Creates a special or an empty file, without opening it.
    pub async fn mknod(
        &self,
        parent: Ino,
        name: &[u8],
        access: Access,
        special: Option<Special>,
    ) -> Result<Attr> {
        let (dir, name) = self.place(parent, name).await?;
        let file = Arc::new(self.vfs.create(dir, &name, access, special).await?);
        let is_device = matches!(
            special,
            Some(Special::CharacterDevice(_) | Special::BlockDevice(_))
        );
        if is_device && !file.is_scratch() {
            return Err(Failure::only_in_scratch("devices"));
        }
        if special.is_none() {
            self.store_predecessors(&file).await?;
        }
        self.store_new(&file).await
    }

    /// Stores a new file that no program has open.
    pub(super) async fn store_new(&self, file: &Arc<Draft>) -> Result<Attr> {
        self.vfs.store(file).await?;
        self.vfs.hand_over(file, file.freeze()).await;
        Ok(file.attr())
    }

    /// Writes down what a successor of this process must know of a file that is written. To be called before a program
    /// learns of a change.
    pub async fn record(&self, ino: Ino) {
        if let Some(log) = &self.draft_log {
            log.record(ino, &self.drafts, false).await;
        }
    }

    fn record_claim(&self, ino: Ino) -> Option<Row<'_>> {
        let log = self.draft_log.as_ref()?;
        Some(log.record_claim(ino, &self.drafts.claimed_place(ino)?))
    }

    pub(super) async fn record_all(&self, inos: impl IntoIterator<Item = Option<Ino>>) {
        for ino in inos.into_iter().flatten() {
            self.record(ino).await;
        }
    }

    /// Gives a file that a program wants to write another number. The kernel finds it when it looks the name up again, which
    /// the returned failure makes it do.
    pub fn claim(&self, ino: Ino) -> Failure {
        self.drafts.claim(master_ino(ino));
        unknown(ino)
    }

    /// Opens a file that is written. `register` makes its content known to the kernel, if that is to write it by itself.
    pub async fn open_draft(
        &self,
        ino: Ino,
        flags: OFlags,
        request: RequestId,
        register: impl FnOnce(&File) -> io::Result<B>,
    ) -> Result<OpenDraft<B>> {
        let _claim = self.record_claim(ino);
        let (writes, truncates) = (
            flags.intersects(OFlags::ACCMODE),
            flags.contains(OFlags::TRUNC),
        );
        let (opening, draft, is_first) = self.open_content(ino, writes, truncates, request).await?;
        let backing = self.backing_of((ino, &draft), flags, register).await;
        std::mem::forget(opening);
        self.record(ino).await;
        Ok(match backing {
            Some(backing) => OpenDraft::Passthrough(backing),
            None => OpenDraft::Served {
                keep_cache: !(is_first || request.is_repeated() || draft.has_had_passthrough()),
            },
        })
    }

    /// Also returns whether this open has made the draft. A predecessor may have counted a repeated request, and ended before
    /// it truncated the file.
    async fn open_content(
        &self,
        ino: Ino,
        writes: bool,
        truncates: bool,
        request: RequestId,
    ) -> Result<(Opening<'_, B>, Arc<Draft>, bool)> {
        let opened = self.drafts.open(ino, writes, request);
        let (place, content) = opened.ok_or_else(|| unknown(ino))?;
        let opening = Opening {
            fs: self,
            ino,
            writes,
            request,
        };
        let mut is_first = false;
        let edit = || {
            is_first = true;
            self.edit(ino, place, truncates)
        };
        let draft = content.get_or_try_init(edit).await?;
        if truncates && !is_first {
            // Outside of passthrough, a truncation switches to a new file and needs no snapshot.
            self.end_mapped(ino, draft, 1).await;
            self.resize_draft(ino, draft, 0).await?;
        }
        Ok((opening, draft.clone(), is_first))
    }

    async fn edit(&self, ino: Ino, place: Option<Place>, truncated: bool) -> Result<Arc<Draft>> {
        let (dir, name) = place.ok_or_else(|| unknown(ino))?;
        let mut attempts = 0;
        loop {
            attempts += 1;
            match self.vfs.edit(dir, &name, truncated).await {
                Err(error) if error.code == Code::Stale && attempts < ATTEMPTS => {}
                edited => return Ok(Arc::new(edited?)),
            }
        }
    }

    /// Reads what is written to a file.
    pub(super) async fn read_draft(&self, ino: Ino, range: Range<u64>) -> Result<Data> {
        let draft = self.drafts.get(ino).ok_or_else(|| unknown(ino))?;
        Ok(self.vfs.read_draft(&draft, range).await?)
    }

    /// Writes the first `length` bytes of `buffer` to an open file if nothing has to be waited for. [`Fs::finish_write`] has
    /// to follow.
    pub fn try_write(
        &self,
        ino: Ino,
        offset: u64,
        buffer: &mut WriteBuffer,
        length: usize,
    ) -> Attempt {
        let end = offset.saturating_add(length as u64);
        let draft = self
            .drafts
            .get(ino)
            .filter(|draft| self.try_charge(draft, end));
        let Some((draft, write_behind)) = draft.zip(self.write_behind.as_ref()) else {
            return Attempt::MustWait;
        };
        if write_behind.try_queue(&draft, offset, buffer, length) {
            return Attempt::Queued(draft);
        }
        match draft.try_write(offset, &buffer[..length]) {
            Some(written) => Attempt::Done(written.map_err(Failure::from)),
            None => Attempt::MustWait,
        }
    }

    /// Returns the memory of queued writes whenever the mount is idle. Never ends in a mount that can be written.
    pub(crate) async fn shrink_queue(&self) {
        if let Some(write_behind) = &self.write_behind {
            write_behind.shrink_when_idle().await;
        }
    }

    /// Writes to an open file.
    pub async fn write(&self, ino: Ino, offset: u64, bytes: &[u8]) -> Result<()> {
        let draft = self.drafts.get(ino).ok_or_else(|| unknown(ino))?;
        let end = offset.saturating_add(bytes.len() as u64);
        self.charge(&draft, end).await?;
        self.vfs.write(&draft, offset, bytes).await?;
        self.finish_write(ino).await;
        Ok(())
    }

    /// Allocates or zeroes a range of an open file.
    pub async fn allocate(&self, ino: Ino, mode: FallocateFlags, range: Range<u64>) -> Result<()> {
        let draft = self.drafts.get(ino).ok_or_else(|| unknown(ino))?;
        if !mode.contains(FallocateFlags::KEEP_SIZE) {
            self.charge(&draft, range.end).await?;
        }
        self.vfs.allocate(&draft, mode, range).await?;
        self.finish_write(ino).await;
        Ok(())
    }

    /// Reports a write to the keeper and the worker, if they need to know of it.
    pub async fn finish_write(&self, ino: Ino) {
        self.record(ino).await;
        if let Some(draft) = self.drafts.get(ino) {
            self.vfs.stream(&draft).await;
        }
    }

    /// The serial number of a file, if the under store lacks something that was written to it.
    pub fn changed_serial(&self, ino: Ino) -> Option<Ino> {
        let draft = self.drafts.get(ino)?;
        draft.notice_writes();
        draft.is_changed().then(|| draft.attr().serial)
    }

    /// Applies the writes to a file that were answered early, for a `close` that does not save it.
    pub async fn apply_queued(&self, ino: Ino) -> Result<()> {
        let draft = self.drafts.get(ino).ok_or_else(|| unknown(ino))?;
        let applied = self.vfs.apply_queued(&draft).await;
        applied.map_err(|error| Failure::from(error).of_saving())
    }

    /// Saves a write with `O_SYNC`, `O_DSYNC` or their flags of `pwritev2`. The kernel syncs only what it has written
    /// through the page cache, which is for opens with `O_RDWR` outside of passthrough.
    pub async fn sync_write(&self, ino: Ino, flags: OFlags) -> Result<()> {
        let is_passthrough = || {
            self.drafts
                .get(ino)
                .is_some_and(|draft| draft.passthrough().is_some())
        };
        if flags.intersects(OFlags::SYNC)
            && (flags & OFlags::ACCMODE == OFlags::WRONLY || is_passthrough())
        {
            // Boxed, because it would enlarge the future of every write.
            Box::pin(self.save(ino, true)).await?;
        }
        Ok(())
    }

    /// Waits until what was written to a file is safe, as its mount wants it. With `is_durable`, it survives a power cut.
    pub async fn save(&self, ino: Ino, is_durable: bool) -> Result<()> {
        if !is_draft(ino) {
            // A descriptor for reading syncs what another one has written.
            if is_durable && let Some(inode) = self.resume(ino).await? {
                match self.vfs.sync_scratch(inode.file()).await {
                    // `Stale`: it was removed or replaced.
                    Err(error) if error.code != Code::Stale => {
                        return Err(Failure::from(error).of_saving());
                    }
                    _ => {}
                }
            }
            return Ok(());
        }
        let lost = || {
            let text = format!("what was written to the file with inode {ino} is lost");
            Failure::of(Code::Internal, text)
        };
        let draft = self.drafts.get(ino).ok_or_else(lost)?;
        draft.notice_writes();
        // A successor must know of every upload that the worker is about to learn of.
        self.record(ino).await;
        let saved = self.save_draft(&draft, is_durable).await;
        if let Err(failure) = &saved {
            draft.set_failed(&failure.message);
        }
        self.set_pending(ino);
        self.record(ino).await;
        saved.map_err(Failure::of_saving)
    }

    async fn save_draft(&self, draft: &Arc<Draft>, is_durable: bool) -> Result<()> {
        draft.notice_writes();
        if draft.is_changed() {
            self.keep_for_readers(draft.ino()).await;
        }
        if self.vfs.keep_changes(draft, is_durable).await? {
            return Ok(());
        }
        self.store_predecessors(draft).await?;
        self.vfs.write_through(draft).await?;
        if is_durable && draft.is_scratch() && draft.place().is_some() {
            self.vfs.sync_published(draft).await?;
        }
        Ok(())
    }

    /// Closes a file that is written.
    pub async fn release_draft(&self, ino: Ino, writes: bool, request: RequestId) {
        if self.drafts.done(request).is_some() {
            return;
        }
        // A guarded file is pending, so its passthrough ends within a second. A program that opens it again before finds it ready.
        let is_guarded = self.drafts.get(ino).is_some_and(|draft| draft.is_guarded());
        let ends_passthrough = !is_guarded && self.end_passthrough(ino, 1).await;
        let Counts {
            writers, pending, ..
        } = self.drafts.counts(ino);
        let has_other_writers = writers > u64::from(writes) + u64::from(pending);
        // Half of what another program is writing must not replace a whole file.
        let is_left_to_others = |draft: &Draft| {
            let may_be_mapped = !writes && draft.is_mappable();
            may_be_mapped
                || (has_other_writers
                    && (!writes || draft.is_kept() || draft.is_scratch() || draft.is_emptied()))
        };
        if let Some(draft) = self
            .drafts
            .get(ino)
            .filter(|draft| !is_left_to_others(draft))
        {
            // A program that has inherited the descriptor may have written after the last flush.
            draft.notice_writes();
            let saved = match draft.failure() {
                // A failure that was reported must not silently turn into a success.
                Some(reason) => Err(Failure::of(Code::Internal, &*reason)),
                None => self.save_draft(&draft, false).await,
            };
            let Counts { opens, writers, .. } = self.drafts.counts(ino);
            if opens == 1
                && draft.is_changed()
                && !draft.is_safe()
                && let Err(failure) = saved
            {
                self.vfs.rescue(&draft, &failure).await;
            }
            if (writes || ends_passthrough) && writers == u64::from(writes) && !draft.is_changed() {
                let frozen = draft.freeze();
                if let Some(log) = &self.draft_log {
                    // First: a successor must not write into what the cache has.
                    log.record(ino, &self.drafts, true).await;
                }
                self.vfs.hand_over(&draft, frozen).await;
            }
        }
        self.close_draft(ino, writes, request);
        self.record(ino).await;
    }

    /// Sees to it that everything is safe that was written, before this process ends.
    pub async fn save_all(&self) {
        for (_, draft) in self.drafts.all() {
            let saved = self.save_draft(&draft, false).await;
            if draft.is_changed()
                && !draft.is_safe()
                && let Err(failure) = saved
            {
                self.vfs.give_up(&draft, &failure).await;
            }
        }
    }

    /// Has files cached as a whole that programs have open, before the under store loses their content.
    pub(super) async fn keep_for_readers(&self, file: Ino) {
        if self.inodes.is_open(file)
            && let Some(inode) = self.inodes.get(file)
        {
            self.vfs.keep(inode.handle()).await;
        }
    }

    /// The attributes of a file that is written.
    pub(super) async fn draft_attr(&self, ino: Ino) -> Result<Leased<Attr>> {
        let value = if let Some(draft) = self.drafts.get(ino) {
            drafts::shown(ino, &draft)
        } else {
            let file = self.drafts.file(ino).ok_or_else(|| unknown(ino))?;
            let attr = self.vfs.attr(file).await?.value;
            Attr { ino, ..attr }
        };
        let valid = Duration::ZERO;
        Ok(Leased { value, valid })
    }

    /// Changes attributes, and the size of a file. `by_path`: the program has no descriptor, so no `close` follows.
    pub async fn setattr(
        &self,
        ino: Ino,
        size: Option<u64>,
        set: SetAttr,
        by_path: bool,
        request: RequestId,
    ) -> Result<Attr> {
        if let Some(size) = size {
            self.resize(ino, size, by_path, request).await?;
        }
        if let Some(draft) = self.drafts.get(ino) {
            if set != SetAttr::default() {
                self.vfs.set_attr(&draft, set).await?;
            }
            self.record(ino).await;
            return Ok(drafts::shown(ino, &draft));
        }
        let file = self.cluster_ino(ino).await?;
        if set == SetAttr::default() {
            let attr = self.vfs.attr(file).await?.value;
            return Ok(Attr { ino, ..attr });
        }
        if set.mtime_ns.is_some() {
            self.touched.forget(file);
        }
        let set = Op::SetAttr { ino: file, set };
        let none = || Failure::of(Code::Internal, "no attributes were returned");
        let attr = self.change_attributes(file, set).await?.ok_or_else(none)?;
        Ok(Attr { ino, ..attr })
    }

    /// Has the masters change attributes of `file`. Readers may still have a draft of it open, which its name no longer leads
    /// to. The next writer continues with that.
    pub(super) async fn change_attributes(
        &self,
        file: Ino,
        op: Op,
    ) -> forebay_client::Result<Option<Attr>> {
        let attr = self.namespace().apply(op.clone()).await?;
        for (ino, draft) in self.drafts.of_file(file) {
            draft.follow_attributes(&op);
            self.record(ino).await;
        }
        Ok(attr)
    }

    /// The masters' number of what the kernel knows as `ino`.
    pub(super) async fn cluster_ino(&self, ino: Ino) -> Result<Ino> {
        if is_draft(ino) {
            return self.drafts.file(ino).ok_or_else(|| unknown(ino));
        }
        let ino = self.root.cluster_ino(self.namespace(), master_ino(ino));
        Ok(ino.await?.value)
    }

    async fn resize_draft(&self, ino: Ino, draft: &Arc<Draft>, size: u64) -> Result<()> {
        if size == 0 && draft.passthrough().is_some() {
            self.vfs.preserve_kept(draft).await?;
            self.record(ino).await;
        }
        Ok(self.vfs.resize(draft, size).await?)
    }

    async fn resize(&self, ino: Ino, size: u64, by_path: bool, request: RequestId) -> Result<()> {
        if !by_path && let Some(draft) = self.drafts.get(ino) {
            self.charge(&draft, size).await?;
            return self.resize_draft(ino, &draft, size).await;
        }
        // Opens, truncates and closes the file, even if it counts as open: the kernel releases it after `close` has returned.
        if !is_draft(ino) {
            return Err(self.claim(ino));
        }
        let _claim = self.record_claim(ino);
        let (opening, draft, _) = self.open_content(ino, true, size == 0, request).await?;
        let resized = async {
            self.charge(&draft, size).await?;
            self.resize_draft(ino, &draft, size).await?;
            self.save_draft(&draft, false).await
        };
        let resized = resized.await;
        drop(opening);
        self.record(ino).await;
        resized
    }
}
