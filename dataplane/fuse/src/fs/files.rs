//! Requests for files, from `open` to the last `close`.

use super::{
    failure::{Failure, Result, stale},
    file_system::Fs,
    open_drafts::id,
    request::RequestId,
};
use crate::inodes::{Backing, Inode, is_mutable, master_ino};
use forebay_client::DraftRecord;
use forebay_types::{Attr, Code, Ino, PAGE_SIZE};
use forebay_vfs::{Data, Durability, NewFile, Observer as _, Start, Writer};
use futures::future::OptionFuture;
use rustix::fs::{FallocateFlags, OFlags};
use std::{
    fs::File,
    io,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// How often the table of nodes is checked for those that the kernel has forgotten.
const SWEEP: Duration = Duration::from_secs(30);

/// Who opens a file, and how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access {
    pub(crate) flags: OFlags,
    /// 0 if it cannot be seen.
    pub(crate) process: u32,
    pub(crate) thread: u32,
    pub(crate) request: RequestId,
}

/// A draft that the kernel has opened.
#[derive(Debug)]
pub(crate) struct Opened {
    /// What the kernel may have cached of the file is still right.
    pub(crate) keep_cache: bool,
}

fn lost(node: Ino) -> Failure {
    let text = format!("what was written to the file with inode {node} is lost");
    Failure::of(Code::Internal, text)
}

impl<B: Backing> Fs<B> {
    /// Opens a published version for reading. `register` makes a descriptor known to the kernel as a backing file; it is
    /// called at most once, when this is the first open and the file is whole on the node.
    pub async fn open(
        &self,
        node: Ino,
        register: impl FnOnce(&File) -> io::Result<B>,
    ) -> Result<Arc<Inode<B>>> {
        let find = || self.inode_of(node);
        let opened = self.reading.open(node, find, register).await;
        if opened.is_err() && self.is_written(node) {
            Box::pin(self.drafts.settle(node)).await;
        }
        opened
    }

    /// Whether a node has a draft.
    pub(crate) fn is_written(&self, node: Ino) -> bool {
        is_mutable(node) && self.volume().draft_mode(id(node)).is_some()
    }

    /// Makes a reader that has just opened the published version read the draft, if the node has got one meanwhile.
    pub(crate) fn has_got_draft(&self, node: Ino) -> bool {
        self.is_written(node) && self.drafts.attach(node)
    }

    /// Opens the draft of a node; a writer starts one if necessary. `None`: a reader has to [open](Fs::open) the published version.
    pub(crate) async fn open_draft(&self, node: Ino, access: Access) -> Result<Option<Opened>> {
        let Access { flags, request, .. } = access;
        let mut keep_cache = true;
        if self.drafts.done(request).is_some() {
            keep_cache = false;
        } else if flags.intersects(OFlags::ACCMODE) {
            let edited = self.edit(node, flags, access.thread).await;
            if edited
                .as_ref()
                .is_err_and(|it| it.errno == Code::Stale.errno())
            {
                self.expect_second_open(access.thread, flags).await;
            }
            let writer;
            (writer, keep_cache) = edited?;
            let writer = Some((access.process, writer));
            if !self.drafts.open(node, writer, request).await {
                return Err(stale(node));
            }
            self.end_second_open(access.thread).await;
        } else if !is_mutable(node) || !self.drafts.open(node, None, request).await {
            return Ok(None);
        }
        if flags & OFlags::ACCMODE != OFlags::WRONLY
            && let Some(ino) = self.drafts.nodes.ino(node)
        {
            self.note_read(node, access.thread, ino);
        }
        Ok(Some(Opened { keep_cache }))
    }

    /// A writer of a node. Also returns whether it continues with the version that the node has shown so far.
    async fn edit(&self, node: Ino, flags: OFlags, thread: u32) -> Result<(Writer, bool)> {
        if !is_mutable(node) {
            // The kernel looks the name up again, and gets a node that it may write to.
            self.drafts.nodes.claim(master_ino(node));
            return Err(stale(node));
        }
        let start = self.start_of(node, flags).await;
        // The kernel would append where the old version ends.
        self.edit_from(node, start, !flags.contains(OFlags::APPEND), thread)
            .await
    }

    /// Opens a writer of a node, as `edit` does. `may_move_on`: the node may get the version that has replaced its own.
    pub(super) async fn edit_from(
        &self,
        node: Ino,
        start: Start,
        may_move_on: bool,
        thread: u32,
    ) -> Result<(Writer, bool)> {
        let name = self.looked_up(node).map(|it| self.volume().keep_name(it));
        let _name_stays = OptionFuture::from(name).await;
        let nodes = &self.drafts.nodes;
        let shown = nodes.ino(node);
        let is_meant = |record: &DraftRecord| {
            let ino = record.attr.ino;
            let may_move_on = may_move_on && !self.is_open(node) && !self.is_open(nodes.peek(ino));
            self.was_looked_up(node, record) && (Some(ino) == shown || may_move_on)
        };
        let find = || nodes.ino(node);
        let edit = |seen| self.volume().edit(id(node), find, start, seen, is_meant);
        let emptied = self.looked_up(node).filter(|_| start == Start::Empty);
        let writer = self.sparing(emptied.as_ref(), thread, edit).await?;
        if self.inodes().is_open(node) {
            self.drafts.attach(node);
        }
        Ok((writer, shown.is_none() || shown == nodes.ino(node)))
    }

    /// Whether a file still has the name under which the kernel knows its node: another node may just have renamed it.
    /// The next attempt succeeds in any case, since a program may also open a descriptor or a bind mount.
    fn was_looked_up(&self, node: Ino, file: &DraftRecord) -> bool {
        let Some(lookups) = self.writing.as_ref().map(|writing| &writing.lookups) else {
            return false;
        };
        let has_moved = |(place, _)| Some(place) != file.place && file.attr.links < 2;
        !lookups.get(&node).is_some_and(has_moved) || lookups.remove(&node).is_none()
    }

    /// `touch` opens a file for writing, and a database also if it is only going to read.
    pub(super) async fn start_of(&self, node: Ino, flags: OFlags) -> Start {
        if flags.contains(OFlags::TRUNC) {
            return Start::Empty;
        }
        // A small file is fetched when it is opened for reading, too.
        let is_wanted = flags.contains(OFlags::APPEND)
            || (flags & OFlags::ACCMODE == OFlags::RDWR
                && (self.getattr(node).await).is_ok_and(|attr| attr.value.size <= PAGE_SIZE));
        if is_wanted && !self.is_used_with_locks(node) {
            Start::Fetched
        } else {
            Start::Unfetched
        }
    }

    fn is_open(&self, node: Ino) -> bool {
        self.inodes().is_open(node) || self.drafts.opens(node) > 0
    }

    /// Creates a file, and opens it. Without a name, it is a temporary one.
    pub(crate) async fn create(
        &self,
        (parent, name): (Ino, Option<&[u8]>),
        mode: forebay_types::Access,
        access: Access,
    ) -> Result<Attr> {
        if let Some(node) = self.drafts.done(access.request) {
            return Ok(self.getattr(node).await?.value);
        }
        let (dir, named) = self.place(parent, name.unwrap_or(b"unnamed")).await?;
        let new = NewFile {
            dir,
            name: name.map(|_| named),
            access: mode,
            special: None,
            is_exclusive: access.flags.contains(OFlags::EXCL),
        };
        let node = self.drafts.nodes.allocate();
        let racing = name.filter(|_| !new.is_exclusive);
        let created = if racing.is_some_and(|name| self.is_second_open(access.thread, name)) {
            Ok(self.volume().create_anyway(id(node), new).await?)
        } else {
            self.volume()
                .create(id(node), new)
                .await
                .map_err(Failure::from)
        };
        let writer = match (created, racing) {
            // Somebody was faster: the kernel looks the name up again, and opens what is there.
            (Err(failure), Some(_)) if failure.errno == Code::AlreadyExists.errno() => {
                self.expect_second_open(access.thread, access.flags).await;
                return Err(Failure::of(Code::Stale, failure.message));
            }
            (created, _) => created?,
        };
        let writer = Some((access.process, writer));
        self.drafts.open(node, writer, access.request).await;
        self.end_second_open(access.thread).await;
        Ok(self.getattr(node).await?.value)
    }

    /// Reads from an open file; cut at the end of the file.
    pub async fn read(&self, node: Ino, range: Range<u64>) -> Result<Data> {
        if let Some(files) = &self.unopened {
            let read = Box::pin(files.read(master_ino(node), range)).await;
            let data = read.map_err(|error| Failure::from(error).of_reading())?;
            self.metrics.bytes_read.inc_by(data.len() as u64);
            return Ok(data);
        }
        let Some(draft) = is_mutable(node).then(|| self.drafts.reader(node)).flatten() else {
            return self
                .reading
                .read(node, range)
                .await
                .map_err(Failure::of_reading);
        };
        // Boxed, because it would enlarge the future of every read.
        let read = Box::pin(async move {
            /// For a file that others replace all the time.
            const ATTEMPTS: usize = 8;
            let mut attempts = 0;
            loop {
                attempts += 1;
                match draft.read(range.clone()).await {
                    // SQLite reads the header of a database before it takes a lock.
                    Err(error) if error.code == Code::Stale && range.start == 0 => {
                        let may_move_on = self.is_used_with_locks(node) && attempts < ATTEMPTS;
                        if !may_move_on || !self.volume().revalidate_draft(id(node)).await? {
                            return Err(error);
                        }
                    }
                    read => return read,
                }
            }
        });
        read.await
            .map_err(|error| Failure::from(error).of_reading())
    }

    pub(crate) fn writer(&self, node: Ino) -> Result<Arc<Writer>> {
        self.drafts.writer(node).ok_or_else(|| lost(node))
    }

    /// Where a write with `O_APPEND` belongs. A lock may have moved the file on to a version whose size the kernel lacks.
    pub(crate) fn end_for_append(&self, node: Ino, writer: &Writer) -> Option<u64> {
        self.is_used_with_locks(node).then(|| writer.size())?
    }

    /// Allocates or zeroes a range of an open file.
    pub(crate) async fn allocate(
        &self,
        node: Ino,
        mode: FallocateFlags,
        range: Range<u64>,
    ) -> Result<()> {
        Ok(self.writer(node)?.allocate(mode, range).await?)
    }

    /// Sets the size of a file. `by_path`: the program has no descriptor, so no `close` follows.
    pub(crate) async fn resize(
        &self,
        node: Ino,
        size: u64,
        by_path: bool,
        thread: u32,
    ) -> Result<()> {
        if !by_path {
            let writer = self.writer(node)?;
            return match size {
                0 => self.empty(node, &writer, thread).await,
                _ => Ok(writer.resize(size).await?),
            };
        }
        // Opens, truncates and closes the file, even if it counts as open: the kernel releases it after `close` has returned.
        let empties = if size == 0 {
            OFlags::TRUNC
        } else {
            OFlags::empty()
        };
        let (writer, _) = self.edit(node, OFlags::WRONLY | empties, thread).await?;
        let resized = async {
            writer.resize(size).await?;
            let saved = writer.save().await;
            // Another writer continues with the cut file, and its `close` has the failure. After an error here, the kernel
            // would append at the old size, and after `ESTALE` also cut the version that has taken the name.
            let others = self.drafts.writers(node, None);
            if others.iter().all(|other| other.is_finished()) {
                return saved;
            }
            Ok(())
        };
        let resized = resized.await;
        // It fails in the same way.
        let _ = writer.close().await;
        Ok(resized?)
    }

    /// The serial number of a file, if a `close` may leave its changes to a later one.
    pub(crate) fn postponable_serial(&self, node: Ino) -> Option<Ino> {
        let can_postpone = self.drafts.writer(node)?.can_postpone();
        let attr = self.volume().draft_attr(id(node));
        Some(attr.filter(|_| can_postpone)?.serial)
    }

    /// Whether a process writes another version of a file, too. Their descriptors show the same serial number.
    pub(crate) fn writes_twin(&self, node: Ino, serial: Ino, process: u32) -> bool {
        let others = self.drafts.written_by(process).into_iter();
        let mut others = others.filter(|other| *other != id(node));
        others.any(|other| (self.volume().draft_attr(other)).is_some_and(|it| it.serial == serial))
    }

    /// Saves a write with `O_SYNC`, `O_DSYNC` or their flags of `pwritev2`. The kernel syncs only what it has written
    /// through the page cache.
    pub(crate) async fn sync_write(&self, node: Ino, flags: OFlags) -> Result<()> {
        if flags.intersects(OFlags::SYNC) && flags & OFlags::ACCMODE == OFlags::WRONLY {
            // Boxed, because it would enlarge the future of every write.
            Box::pin(self.save(node, Durability::PowerCut)).await?;
        }
        Ok(())
    }

    /// Waits until what was written to a file is as safe as its mount promises.
    pub(crate) async fn save(&self, node: Ino, durability: Durability) -> Result<()> {
        let _saving = super::saves::begin().await;
        let saved = match self.drafts.reader(node) {
            Some(draft) => draft.sync(durability).await.map_err(Failure::from),
            None if durability == Durability::PowerCut && self.inodes().is_open(node) => {
                self.reading.sync(node).await
            }
            None => Err(lost(node)),
        };
        saved.map_err(Failure::of_saving)
    }

    /// Saves a file of which `opener` has closed its last descriptor. The kernel may release that after the next `open`.
    pub(crate) async fn save_at_close(&self, node: Ino, opener: u32) -> Result<()> {
        let writers = self.drafts.writers(node, Some(opener));
        self.save(node, Durability::Crash).await?;
        for writer in writers {
            writer.set_finished(true);
        }
        Ok(())
    }

    /// Has the release of a file save it: a mapping has written, or another descriptor of an `opener`.
    pub(crate) fn save_at_release(&self, node: Ino, opener: Option<u32>) {
        for writer in self.drafts.writers(node, opener) {
            writer.set_finished(false);
        }
    }

    /// Counts the close of a draft. `process`: of the writer, if it is one. `false`: it is a reader of the published
    /// version, and [`Fs::release`] has to follow.
    pub(crate) async fn release_draft(
        &self,
        node: Ino,
        process: Option<u32>,
        request: RequestId,
    ) -> bool {
        is_mutable(node) && self.drafts.release(node, process, request).await
    }

    /// A published version is closed.
    pub async fn release(&self, node: Ino) {
        self.inodes().release(node);
        if self.is_written(node) {
            // Boxed, because it would enlarge the future of every close.
            Box::pin(self.drafts.settle(node)).await;
        }
    }

    /// See [`Reading::renew_leases`](super::reading::Reading::renew_leases).
    pub(crate) async fn renew_leases(&self) {
        self.reading.renew_leases().await;
    }

    /// Goes on with the dirty files that a worker in this process has had since its last start. After a failure the mount
    /// must not serve, because it would show older contents than were acknowledged.
    pub(crate) async fn resume_dirty(&self) -> Result<()> {
        let next = || id(self.drafts.nodes.allocate());
        let files = self.volume().resume_dirty(next).await?;
        if files > 0 {
            tracing::info!(files, "stores what was written before the last stop");
        }
        Ok(())
    }

    /// Continues with the drafts of a predecessor. To be called once, before the first request.
    pub(crate) fn start(&self, kernel: crate::kernel::invalidate::Invalidations) {
        self.drafts.start(kernel);
    }

    /// The background work of a writable mount; never ends there. `is_known`: whether the kernel still has a node.
    pub(crate) async fn maintain(
        self: &Arc<Self>,
        is_known: Arc<dyn Fn(Ino) -> bool + Send + Sync>,
    ) {
        if !self.is_writable() {
            return;
        }
        let sweep = async {
            loop {
                sleep(SWEEP).await;
                let drafts = self.drafts.clone();
                let is_known = is_known.clone();
                let _ = tokio::task::spawn_blocking(move || {
                    let in_use =
                        |node| drafts.volume.draft_mode(id(node)).is_some() || is_known(node);
                    drafts.nodes.sweep(Instant::now(), in_use);
                })
                .await;
            }
        };
        tokio::join!(self.volume().run(), sweep, self.watch_local_locks());
    }

    /// Saves what is open and gives up all locks, before the mount ends.
    pub(crate) async fn finish(&self) {
        self.volume().save_all().await;
        // Other nodes must not get a lock or a name before the files are in the under store.
        if let Some(writing) = &self.writing
            && self.volume().dirty_files() == 0
            && writing.session.is_valid()
            && let Err(error) = writing.session.close().await
        {
            tracing::debug!(%error, "the locks of a mount stay until they expire");
        }
    }
}
