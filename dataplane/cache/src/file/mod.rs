//! A cached file and the state of its pages.

use crate::{
    Error,
    account::{Booking, HomeExtents, Share},
    index::{FileRow, Index},
    policy::{
        Entry, Role,
        order::{Class, Place},
    },
    rules::{Description, Rank},
    tier::Tier,
};
use forebay_kv::Batch;
use forebay_types::{FileId, Medium, MountId, PageIndex, caching::Treatment, page};
use pages::PageSet;
use parking_lot::Mutex;
use pieces::Pieces;
use std::{
    fs::File,
    io,
    ops::Range,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
};

pub(crate) mod lease;
pub(crate) mod map;
pub(crate) mod pages;
pub(crate) mod pieces;
pub(crate) mod writer;

/// A cached file: a sparse file on a tier, and the state of its pages.
///
/// A leased file keeps its place and its pages. Otherwise it may be dropped or moved at any time; a
/// dropped file has no pages. A descriptor from [`CachedFile::file`] stays readable as long as it
/// is open, whatever happens in the store.
pub struct CachedFile {
    id: FileId,
    size: u64,
    mount: MountId,

    pub(crate) state: Mutex<FileState>,
}

/// The mutable part of a file.
pub(crate) struct FileState {
    /// The tier. Changes only when the file is moved, once the sparse file exists.
    pub(crate) tier: Arc<Tier>,
    pub(crate) pages: PageSet,
    pub(crate) homes: HomeExtents,
    /// The descriptor shared by readers, while any of them holds it.
    pub(crate) disk: Weak<File>,
    pub(crate) leases: u32,
    /// How many of the leases are those of open files.
    pub(crate) readers: u32,
    pub(crate) description: Description,
    pub(crate) booking: Booking,
    /// The [generation](crate::Store::next_generation) in which it last gained a page.
    pub(crate) generation: u32,
    /// Rounds of eviction that have waited for its readers.
    pub(crate) recalls: u8,
    /// Some of its pages have their first home on another worker.
    pub(crate) has_copies: bool,
    /// Why it was cached, until it is chosen for eviction.
    pub(crate) cause: Cause,
    /// Uses since the file came to this tier.
    pub(crate) uses: u16,
    pub(crate) pinned: bool,
    /// The sparse file exists.
    pub(crate) created: bool,
    /// The file's row is in the index.
    pub(crate) recorded: bool,
    /// The file is no longer part of the store.
    pub(crate) retired: bool,
    /// Drop the file after its last lease.
    pub(crate) free_on_release: bool,
    /// Being moved or truncated: no writer may start.
    pub(crate) busy: bool,

    /// A wrong checksum was already logged.
    pub(crate) warned: bool,
    /// Absent pages may occupy blocks, after an aborted fill or a wrong checksum.
    pub(crate) untrimmed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Cause {
    Read,
    /// Its reader has yet to come. Eviction passes it over this many more times.
    Ahead(u8),
    Written,
    /// Somebody has asked for it to be on this worker.
    Loaded,
}

impl Cause {
    pub(crate) fn is_requested(self) -> bool {
        matches!(self, Cause::Written | Cause::Loaded)
    }
}

/// A file that was taken out of the store and must be cleaned up.
pub(crate) struct RetiredFile {
    pub(crate) file: Arc<CachedFile>,
    pub(crate) tier: Arc<Tier>,
    pub(crate) pages: PageSet,
    pub(crate) created: bool,
    pub(crate) recorded: bool,
    pub(crate) pinned: bool,
    pub(crate) is_described: bool,
    /// The bytes that were cached.
    pub(crate) bytes: u64,
}

impl CachedFile {
    pub(crate) fn new(
        id: FileId,
        mount: MountId,
        size: u64,
        tier: Arc<Tier>,
        homes: HomeExtents,
    ) -> CachedFile {
        CachedFile {
            id,
            size,
            mount,

            state: Mutex::new(FileState {
                tier,
                pages: PageSet::new(page::page_count(size)),
                homes,
                disk: Weak::new(),
                leases: 0,
                readers: 0,
                description: Description::default(),
                booking: Booking::default(),
                generation: 0,
                recalls: 0,
                has_copies: false,
                cause: Cause::Read,
                uses: 0,
                pinned: false,
                created: false,
                recorded: false,
                retired: false,
                free_on_release: false,
                busy: false,

                warned: false,
                untrimmed: false,
            }),
        }
    }

    pub fn id(&self) -> FileId {
        self.id
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    pub fn mount(&self) -> MountId {
        self.mount
    }

    pub fn medium(&self) -> Medium {
        self.state.lock().tier.medium
    }

    /// Bytes of cached pages and pieces.
    pub fn cached_bytes(&self) -> u64 {
        self.state.lock().pages.bytes(self.size)
    }

    pub fn is_pinned(&self) -> bool {
        self.state.lock().pinned
    }

    pub fn share(&self) -> Share {
        self.state.lock().booking.share(self.mount)
    }

    /// What the rules of its mount say about it, once it is [described](crate::Store::describe).
    pub fn treatment(&self) -> Treatment {
        self.state.lock().description.treatment
    }

    /// When it was cached, in seconds since the Unix epoch; 0: unknown.
    pub fn cached_s(&self) -> u32 {
        self.state.lock().description.cached_s
    }

    /// Whether it is dropped when its last lease ends.
    pub fn is_leaving(&self) -> bool {
        self.state.lock().free_on_release
    }

    /// The bytes that its tier may hold.
    pub fn tier_size(&self) -> u64 {
        self.state.lock().tier.usage().limit
    }

    /// Whether the store still serves the file: it was not dropped, and its tier is in service.
    pub fn is_served(&self) -> bool {
        self.state.lock().serves()
    }

    /// Whether every page is cached. Always true for an empty file; never true for a dropped file
    /// or one whose tier is out of service.
    pub fn is_whole(&self) -> bool {
        let state = self.state.lock();
        state.pages.is_full() && state.serves()
    }

    /// Whether the checksums of all cached pages were compared since the store was opened.
    pub fn is_verified(&self) -> bool {
        self.state.lock().pages.is_verified()
    }

    /// The ranges of missing pages within `pages`. All are missing while the tier is out of
    /// service.
    pub fn missing(&self, pages: Range<PageIndex>) -> Vec<Range<PageIndex>> {
        let state = self.state.lock();
        if state.serves() {
            return state.pages.missing(pages);
        }
        let all = pages.start..pages.end.min(state.pages.pages());
        if all.is_empty() {
            Vec::new()
        } else {
            vec![all]
        }
    }

    /// The bytes of the absent pieces that `bytes` touch. All are absent while the tier is out of service.
    pub fn absent(&self, bytes: Range<u64>) -> Vec<Range<u64>> {
        let state = self.state.lock();
        if state.serves() {
            return state.pages.absent(bytes, self.size);
        }
        let all = page::aligned(bytes, page::PIECE_SIZE, self.size);
        (!all.is_empty()).then_some(all).into_iter().collect()
    }

    /// The cached bytes of the pages that are not whole. No range spans two pages.
    pub fn pieces(&self) -> Vec<Range<u64>> {
        let state = self.state.lock();
        let partial = state.pages.partial().iter().filter(|_| state.serves());
        let runs = partial.flat_map(|(page, held)| pieces::runs(held.mask, *page, self.size));
        runs.collect()
    }

    /// The ranges of whole pages.
    pub fn present(&self) -> Vec<Range<PageIndex>> {
        let pages = page::page_count(self.size);
        let gaps = self
            .missing(0..pages)
            .into_iter()
            .chain(std::iter::once(pages..pages));
        let mut start = 0;
        let runs = gaps.map(|gap| std::mem::replace(&mut start, gap.end)..gap.start);
        runs.filter(|run| !run.is_empty()).collect()
    }

    /// The sparse file, open for reading, created if necessary. All readers share one descriptor,
    /// which is closed after the last of them.
    pub fn file(&self) -> Result<Arc<File>, Error> {
        let mut state = self.state.lock();
        if let Some(open) = state.disk.upgrade() {
            return Ok(open);
        }
        state.check(self.id)?;
        if !state.created {
            state.create(self.id, self.size)?;
        }
        let opened = state
            .tier
            .device()
            .open_read(self.id)
            .map_err(|error| state.tier.fail_open(self.id, error))?;
        let open = Arc::new(opened);
        state.disk = Arc::downgrade(&open);
        Ok(open)
    }

    /// [`CachedFile::file`], if the kernel finds the file without the disk.
    pub fn try_file(&self) -> Option<Arc<File>> {
        let mut state = self.state.try_lock()?;
        if let Some(open) = state.disk.upgrade() {
            return Some(open);
        }
        if !state.serves() || !state.created || state.busy {
            return None;
        }
        let open = Arc::new(state.tier.device().try_open_read(self.id).ok()?);
        state.disk = Arc::downgrade(&open);
        Some(open)
    }

    pub(crate) fn row(&self, tier: &Tier) -> FileRow {
        FileRow {
            mount: self.mount,
            size: self.size,
            tier: tier.device().identity,
        }
    }

    /// Takes the file out of the store, unless that was done already. The caller passes the result
    /// to [`Store::clean_up`](crate::Store).
    pub(crate) fn retire(self: &Arc<Self>) -> Option<RetiredFile> {
        self.state.lock().retire(self)
    }
}

impl FileState {
    /// Whether the pages may be used.
    pub(crate) fn serves(&self) -> bool {
        !self.retired && !self.tier.is_faulty()
    }

    /// Fails if the file cannot be used.
    pub(crate) fn check(&self, id: FileId) -> Result<(), Error> {
        if self.retired {
            return Err(Error::Busy(id));
        }
        if self.tier.is_faulty() {
            return Err(Error::Device {
                dir: self.tier.dir.clone(),
                source: io::Error::other("tier is out of service"),
            });
        }
        Ok(())
    }

    pub(crate) fn is_evictable(&self) -> bool {
        !self.retired && !self.pinned && !self.busy && self.leases == 0
    }

    pub(crate) fn class(&self) -> Class {
        let Description {
            treatment, rank, ..
        } = &self.description;
        let is_unwanted = !treatment.is_admitted || *rank == Rank::Surplus;
        if is_unwanted && self.cause != Cause::Loaded {
            Class::Passing
        } else {
            Class::Kept(treatment.priority)
        }
    }

    /// Its place in the eviction orders. `None`: it cannot be evicted, or has nothing to evict.
    pub(crate) fn place(&self, file: &CachedFile) -> Option<Place> {
        let is_wanted = self.cause == Cause::Loaded || self.description.rank == Rank::Replica;
        let entry = Entry {
            weight: page::in_blocks(self.pages.bytes(file.size)),
            mount: file.mount,
            role: if is_wanted || !self.has_copies {
                Role::Home
            } else {
                Role::Copy
            },
            is_requested: self.cause.is_requested(),
        };
        (entry.weight > 0 && !self.pinned && !self.retired).then(|| (self.class(), entry))
    }

    /// Adds the rows of the file itself to a batch, unless the index has them.
    pub(crate) fn record(&self, file: &CachedFile, batch: &mut Batch) {
        if !self.recorded {
            Index::put_file(batch, file.id, file.row(&self.tier));
            self.description.record(file.id, batch);
        }
    }

    /// The batch of [`FileState::record`] was written.
    pub(crate) fn set_recorded(&mut self) {
        if !std::mem::replace(&mut self.recorded, true) {
            self.description.set_recorded();
        }
    }

    /// Creates the sparse file.
    pub(crate) fn create(&mut self, id: FileId, size: u64) -> Result<File, Error> {
        let file = self
            .tier
            .create(id, size)
            .map_err(|error| self.tier.fail(error, 0))?;
        self.created = true;
        Ok(file)
    }

    /// Opens the sparse file for writing, and creates it if necessary.
    pub(crate) fn open_write(&mut self, id: FileId, size: u64) -> Result<File, Error> {
        if !self.created {
            return self.create(id, size);
        }
        let opened = self.tier.device().open_write(id);
        opened.map_err(|error| self.tier.fail_open(id, error))
    }

    /// Updates `has_copies` after the file has lost pages, or its homes have changed.
    pub(crate) fn count_copies(&mut self, file: &CachedFile) {
        self.has_copies = self.homes.bytes(&self.pages, file.size) < self.pages.bytes(file.size);
    }

    /// Adds a whole page.
    pub(crate) fn add_page(&mut self, file: &CachedFile, page: PageIndex, verified: bool) {
        self.change_page(file, page, |pages| {
            pages.insert(page, verified);
        });
    }

    /// Replaces what is cached of a page that is not whole yet, by more.
    pub(crate) fn set_pieces(
        &mut self,
        file: &CachedFile,
        page: PageIndex,
        pieces: Pieces,
        verified: bool,
    ) {
        if pieces.is_whole(page, file.size) {
            return self.add_page(file, page, verified);
        }
        self.change_page(file, page, |pages| pages.set_pieces(page, pieces, verified));
    }

    /// Removes all that is cached of a page.
    pub(crate) fn drop_page(&mut self, file: &CachedFile, page: PageIndex) {
        self.change_page(file, page, |pages| {
            pages.remove(page);
        });
    }

    /// Accounts for what a page gains or loses.
    fn change_page(
        &mut self,
        file: &CachedFile,
        page: PageIndex,
        change: impl FnOnce(&mut PageSet),
    ) {
        let was_empty = self.pages.count() == 0;
        let partial = self.pages.partial().len();
        let before = self.pages.bytes_in(page, file.size);
        change(&mut self.pages);
        let now = self.pages.bytes_in(page, file.size);
        let accounts = &self.tier.accounts;
        accounts.count_partial(partial, self.pages.partial().len());
        let is_home = self.homes.has_page(page);
        let bytes = now.abs_diff(before);
        let home = bytes * u64::from(is_home);
        if now > before {
            self.generation = accounts.generation.load(Relaxed);
            self.has_copies |= !is_home;
            self.tier.page_added(bytes, was_empty);
            accounts.add(file.mount, &self.booking, bytes, home);
        } else if now < before {
            self.tier.pages_removed(bytes, self.pages.count() == 0);
            accounts.subtract(file.mount, &self.booking, bytes, home);
        }
    }

    /// See [`CachedFile::retire`].
    pub(crate) fn retire(&mut self, file: &Arc<CachedFile>) -> Option<RetiredFile> {
        if self.retired {
            return None;
        }
        self.retired = true;
        let empty = PageSet::new(self.pages.pages());
        let pages = std::mem::replace(&mut self.pages, empty);
        let bytes = pages.bytes(file.size);
        self.tier.accounts.count_partial(pages.partial().len(), 0);
        if pages.count() > 0 {
            self.tier.pages_removed(bytes, true);
            self.tier.accounts.subtract(
                file.mount,
                &self.booking,
                bytes,
                self.homes.bytes(&pages, file.size),
            );
        }
        Some(RetiredFile {
            file: Arc::clone(file),
            tier: Arc::clone(&self.tier),
            pages,
            created: self.created,
            recorded: self.recorded,
            pinned: self.pinned,
            is_described: self.description.is_known(),
            bytes,
        })
    }
}
