//! Opens and reads cached files for all interfaces, and leads them to the parts of the worker that write.

use crate::{
    activity::Use,
    ahead::Ahead,
    clock::now_s,
    crowd::Crowds,
    dirty::Dirty,
    draft::Drafts,
    fill::{Access, FillHandle, Filler, OnStale},
    leases::{LeasedFile, Leases},
    metrics::Metrics,
    source::{Reach, Sources, schedule::Urgency},
    upload::Uploads,
};
use bytes::{Bytes, BytesMut};
use forebay_ahead::bytes::{MAX_REQUEST, whole::MIN_HEADER};
use forebay_cache::{CachedFile, Lease, Store};
use forebay_client::{Ensured, Error, Homes, LeaseId, LocalFile, Result, disk::Disk};
use forebay_service::Shutdown;
use forebay_types::{
    Code, FileId, FileRef, MountId, PAGE_SIZE, Tag,
    error::chain,
    page::{page_count, pages_of},
};
use parking_lot::Mutex;
use quick_cache::{UnitWeighter, sync::Cache};
use std::{collections::HashSet, fmt, fs::File, ops::Range, path::Path, sync::Arc, time::Duration};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

/// Files with at most this many unverified bytes are verified during open; larger ones in the
/// background.
const VERIFY_AT_OPEN: u64 = 64 << 20;
const LOADED_POLL: Duration = Duration::from_millis(100);
/// Pages verified per call in the background.
const VERIFY_STEP: u32 = 64;
/// Files queued for background verification at most.
const MAX_VERIFYING: usize = 256;
/// Attempts to open a file that is being dropped concurrently.
const MAX_ATTEMPTS: u32 = 3;
/// Most copies that share the cached file of their original, at about 80 bytes each.
const MAX_ALIASES: u64 = 1 << 18;
/// Largest read that bypasses the cache, in bytes.
const MAX_UNCACHED: u64 = 64 << 20;

/// Shared by all interfaces of the worker.
pub struct Engine {
    pub(crate) store: Arc<Store>,
    pub(crate) sources: Arc<Sources>,
    pub(crate) filler: Arc<Filler>,
    pub(crate) leases: Leases,
    /// Has a receiver for each connection of a writable volume.
    pub(crate) writers: tokio::sync::watch::Sender<()>,
    pub(crate) disk: Disk,
    pub(crate) metrics: Metrics,
    pub(crate) shutdown: Shutdown,
    pub(crate) drafts: Arc<Drafts>,
    pub(crate) dirty: Arc<Dirty>,
    pub(crate) uploads: Arc<Uploads>,
    /// For files of cloned volumes, a cached file with the same bytes.
    aliases: Cache<FileId, FileId>,
    verifying: Mutex<HashSet<FileId>>,
    verify_turn: tokio::sync::Semaphore,
    pub(crate) ahead: Ahead,
    pub(crate) crowds: Crowds,
    /// The only FUSE host is in this process. After a restart, it resumes the dirty files of this node itself.
    pub(crate) is_embedded: bool,
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("leases", &self.leases)
            .finish_non_exhaustive()
    }
}

impl Engine {
    /// Must be called within the runtime that runs the fills.
    pub fn new(
        store: Arc<Store>,
        sources: Arc<Sources>,
        metrics: Metrics,
        data_dir: &Path,
        is_embedded: bool,
        on_stale: OnStale,
        shutdown: &Shutdown,
    ) -> Arc<Engine> {
        let disk = Disk::new(tokio::runtime::Handle::current());
        let filler = Arc::new(Filler::new(
            store.clone(),
            sources.clone(),
            disk.clone(),
            metrics.clone(),
            on_stale,
            shutdown.clone(),
        ));
        let drafts = Arc::new(Drafts::new(store.clone(), sources.clone(), disk.clone()));
        let dirty = Arc::new(Dirty::new(drafts.clone(), metrics.clone()));
        Arc::new(Engine {
            store,
            sources,
            filler,
            leases: Leases::new(),
            writers: tokio::sync::watch::Sender::new(()),
            disk,
            metrics,
            shutdown: shutdown.clone(),
            uploads: Arc::new(Uploads::new(
                drafts.clone(),
                dirty.clone(),
                data_dir.join("uploads"),
                shutdown.clone(),
            )),
            drafts,
            dirty,
            aliases: Cache::with_weighter(0, MAX_ALIASES, UnitWeighter),
            verifying: Mutex::default(),
            verify_turn: tokio::sync::Semaphore::new(1),
            ahead: Ahead::new(),
            crowds: Crowds::default(),
            is_embedded,
        })
    }

    /// A lease and a descriptor for the file. Ready at the first poll if the file is complete and
    /// verified. A file of one page is requested at once, so that it is created while its bytes are under way.
    pub(crate) async fn open(
        self: &Arc<Self>,
        owner: u64,
        file_ref: &FileRef,
    ) -> Result<LocalFile> {
        if let Some(content) = self.drafts.own_scratch(file_ref) {
            let file = self.drafts.open_scratch(content, file_ref.size()).await?;
            let lease =
                self.leases
                    .insert(LeasedFile::new(None, file_ref.clone(), owner, None, None));
            return Ok(LocalFile {
                lease,
                file,
                whole: true,
                mount: file_ref.mount,
            });
        }
        let original = self.cached_original(file_ref);
        let file_ref = original.as_ref().unwrap_or(file_ref);
        let is_new = is_single_page(file_ref) && !self.store.contains(file_ref.id);
        let requested = if is_new {
            let joined = self.join_page(file_ref.clone()).await;
            joined.map(|(lease, mut fill)| {
                fill.request();
                (lease, fill)
            })
        } else {
            None
        };
        let (mut lease, mut descriptor) = self.descriptor(file_ref).await?;
        let file = lease.file();
        let cached = if is_new { 0 } else { file.cached_bytes() };
        if file.is_whole() && !file.is_verified() && cached <= VERIFY_AT_OPEN {
            let (store, whole) = (self.store.clone(), file.clone());
            let pages = 0..page_count(file.size());
            let verified = self
                .disk
                .blocking(move || store.verify(&whole, pages))
                .await;
            drop(
                verified
                    .inspect_err(|error| tracing::debug!(%error, "cannot verify a cached file")),
            );
            if !file.is_served() {
                // Its disk failed to read it: start over with an empty file.
                (lease, descriptor) = self.descriptor(file_ref).await?;
            }
        }
        if original.is_none() {
            self.store.describe(lease.file(), file_ref, now_s());
        }
        lease.open();
        let file = lease.file();
        let whole = !is_new && file.is_whole() && file.is_verified();
        let fill = requested
            .map(|(_, fill)| fill)
            .filter(|fill| Arc::ptr_eq(fill.file(), file));
        self.sources
            .count_use(file_ref, Use::Open { is_whole: whole });
        if whole {
            self.filler.payoff.opened_whole(file.id());
        } else {
            let opens = match cached {
                0 => &self.metrics.opens_absent,
                _ => &self.metrics.opens_partial,
            };
            opens.inc();
            if !file.is_verified() {
                self.verify_later(file.clone());
            }
        }
        let prefetch = (!whole && file_ref.is_located())
            .then(|| self.prefetch(file, file_ref, false))
            .flatten();
        let leased = LeasedFile::new(Some(lease), file_ref.clone(), owner, fill, prefetch);
        let lease = self.leases.insert(leased);
        Ok(LocalFile {
            lease,
            file: descriptor,
            whole,
            mount: file_ref.mount,
        })
    }

    /// Where a reader should get a file that this worker would not keep. That counts as its open.
    pub(crate) fn refer(&self, file: &FileRef) -> Option<Homes> {
        if self.store.contains(file.id) || self.aliases.get(&file.id).is_some() {
            return None;
        }
        let homes = self
            .sources
            .homes_for_reader(file)
            .filter(|_| !self.store.admit_copy(file))?;
        self.sources.count_use(file, Use::Open { is_whole: false });
        self.metrics.opens_absent.inc();
        self.filler.note_bypass(file);
        Some(homes)
    }

    /// Opens a file without its reference. `NotFound`: the file is not whole under that tag.
    pub(crate) async fn open_tagged(
        self: &Arc<Self>,
        owner: u64,
        id: FileId,
        tag: Tag,
    ) -> Result<LocalFile> {
        let file = self.store.get_tagged(id, tag).filter(|file| {
            file.is_whole() && (file.is_verified() || file.size() <= VERIFY_AT_OPEN)
        });
        let file = file.ok_or_else(|| {
            Error::new(
                Code::NotFound,
                "the file is not completely cached on this node",
            )
        })?;
        self.open(
            owner,
            &FileRef {
                mount: file.mount(),
                ..FileRef::unlocated(id, file.size())
            },
        )
        .await
    }

    /// See [`forebay_client::LocalWriter::create_spill`].
    pub(crate) async fn create_spill(&self, mount: MountId) -> Result<File> {
        self.await_settings(mount).await?;
        let store = self.store.clone();
        self.disk
            .run(move || store.create_draft(mount))
            .await
            .map_err(|error| cannot_cache(&error))
    }

    /// Waits until the store knows all its files.
    pub(crate) async fn loaded(&self) {
        while !self.store.is_loaded() {
            tokio::time::sleep(LOADED_POLL).await;
        }
    }

    /// Notes that two files have the same bytes.
    pub(crate) fn alias(&self, copy: FileId, original: FileId) {
        let mut candidates = [original].into_iter().chain(self.aliases.get(&original));
        if let Some(cached) = candidates.find(|id| self.store.get(*id).is_some()) {
            self.aliases.insert(copy, cached);
        }
    }

    /// The original of a copy, if it is completely cached. Pages that it loses are fetched from the copy's object.
    pub(crate) fn cached_original(&self, copy: &FileRef) -> Option<FileRef> {
        let original = FileRef {
            id: self.aliases.get(&copy.id)?,
            ..copy.clone()
        };
        self.store.vouch(&*self.store.get(original.id)?);
        self.has_whole(&original).then_some(original)
    }

    fn has_whole(&self, file_ref: &FileRef) -> bool {
        let file = self.store.get_proven(file_ref);
        file.is_some_and(|file| file.is_whole())
    }

    /// Waits until the bytes of `range` are in the descriptor.
    pub(crate) async fn ensure(
        self: &Arc<Self>,
        owner: u64,
        lease: LeaseId,
        range: Range<u64>,
    ) -> Result<Ensured> {
        let Some(leased) = self.leases.get(owner, lease) else {
            return Err(Error::new(Code::NotFound, format!("no lease {}", lease.0)));
        };
        // Nothing can be fetched with such a reference, and other readers would share the fill.
        if !leased.file_ref.is_located() {
            return Ok(Ensured::NotCached);
        }
        if let Some(file) = leased.file().filter(|_| range.end > MIN_HEADER) {
            let tensors = self.tensors_of(file, &leased).await;
            let is_model_read = tensors.is_some_and(|start| range.end > start);
            if is_model_read || file.treatment().has_footer {
                leased
                    .prefetch
                    .get_or_init(|| self.prefetch(file, &leased.file_ref, is_model_read));
            }
        }
        // Who waits for all of a large file at once keeps it from the loss of its object, or is going to change it.
        let wanted_whole = leased.file().filter(|file| {
            range == (0..file.size())
                && file.size() > MAX_REQUEST
                && file.size() <= file.tier_size()
        });
        if let Some(file) = wanted_whole {
            self.store.request(file);
        }
        let Some(fill) = leased.fill(&self.filler) else {
            return Ok(Ensured::Present);
        };
        let length = range
            .end
            .min(leased.file_ref.size())
            .saturating_sub(range.start);
        let span = tracing::debug_span!("read", file = %leased.file_ref.id, bytes = ?range);
        let ensured = match wanted_whole {
            Some(_) => fill.ensure_whole().instrument(span).await?,
            None => {
                fill.ensure(range.clone(), Access::LOCAL)
                    .instrument(span)
                    .await?
            }
        };
        match ensured {
            Ensured::Present => {
                leased.signature.note_read(&range);
                let share = self
                    .sources
                    .share(leased.file_ref.mount, leased.file_ref.place());
                self.sources.count_read(share, length);
            }
            Ensured::NotCached => self.filler.note_bypass(&leased.file_ref),
        }
        Ok(ensured)
    }

    /// Drops the damaged pages of a range, so that they are fetched again. `false`: the disk cannot read them.
    pub(crate) async fn drop_damaged(&self, file: &Arc<CachedFile>, range: Range<u64>) -> bool {
        let store = self.store.clone();
        let file = file.clone();
        let pages = pages_of(range, file.size());
        let verified = self.disk.blocking(move || store.verify_again(&file, pages));
        verified
            .await
            .inspect_err(|error| tracing::debug!(%error, "cannot verify a cached file"))
            .is_ok()
    }

    /// Reads bytes, bypassing the cache.
    pub(crate) async fn read(
        self: &Arc<Self>,
        file_ref: &FileRef,
        range: Range<u64>,
    ) -> Result<Bytes> {
        let range = range.start..range.end.min(file_ref.size());
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let length = range.end - range.start;
        if length > MAX_UNCACHED {
            let text = format!("cannot read {length} bytes at once: read at most {MAX_UNCACHED}");
            return Err(Error::new(Code::InvalidArgument, text));
        }
        self.metrics.uncached_reads.inc();
        self.filler.note_bypass(file_ref);
        // Spawned on the runtime, because the caller may poll outside of it, and connections and
        // timers need one.
        let fetching = self.clone().fetch(Arc::new(file_ref.clone()), range);
        let task = AbortOnDropHandle::new(self.disk.spawn(fetching));
        let stopped = |_| Error::new(Code::Unavailable, "the worker is stopping");
        let bytes = task.await.map_err(stopped)??;
        let share = self.sources.share(file_ref.mount, file_ref.place());
        self.sources.count_read(share, length);
        Ok(bytes)
    }

    async fn fetch(self: Arc<Self>, file: Arc<FileRef>, range: Range<u64>) -> Result<Bytes> {
        if let Some(content) = self.drafts.own_scratch(&file) {
            return self
                .drafts
                .part(
                    &self.drafts.open_scratch(content, file.size()).await?,
                    range,
                )
                .await;
        }
        let length = (range.end - range.start) as usize;
        let from = |file, start| {
            self.sources
                .fetch(file, start..range.end, Reach::Peers, Urgency::new(true))
        };
        let mut file = self.filler.located(&file);
        let mut fetch = from(file.clone(), range.start);
        let mut whole = BytesMut::new();
        let mut failing = None;
        loop {
            match fetch.next().await {
                Ok(Some(piece)) if piece.len() == length => return Ok(piece),
                Ok(Some(piece)) => {
                    whole.reserve(length - whole.len());
                    whole.extend_from_slice(&piece);
                }
                Ok(None) => return Ok(whole.freeze()),
                Err(error) => {
                    let generation = fetch.generation;
                    drop(fetch);
                    let next = self
                        .filler
                        .source_failed(&file, generation, error, &mut failing);
                    file = next.await?;
                    fetch = from(file.clone(), range.start + whole.len() as u64);
                }
            }
        }
    }

    /// See [`forebay_client::LocalReader::reuse`].
    pub(crate) fn reuse(&self, owner: u64, lease: LeaseId) {
        if let Some(leased) = self.leases.get(owner, lease)
            && let Some(file) = leased.file()
        {
            let is_whole = file.is_whole();
            self.sources
                .count_use(&leased.file_ref, Use::Open { is_whole });
            if !is_whole {
                self.metrics.opens_partial.inc();
            }
            self.store.record_use(file);
        }
    }

    /// Number of leases held by readers on this node.
    pub fn leases(&self) -> usize {
        self.leases.count()
    }

    /// Asks readers on this node to release `files`, and files that are freed or no longer served. Blocks on
    /// disks.
    pub fn recall(&self, files: &[FileId]) {
        self.leases.recall(files);
    }

    /// A lease on the file, which is created if the cache does not have it.
    pub(crate) async fn lease(&self, file_ref: &FileRef) -> Result<Lease> {
        let file = if let Some(file) = self.store.get_proven(file_ref) {
            file
        } else {
            self.await_settings(file_ref.mount).await?;
            let (store, wanted) = (self.store.clone(), file_ref.clone());
            let create = move || store.get_proven_or_create(&wanted);
            let created = if self.store.contains(file_ref.id) {
                self.disk.run(create).await
            } else {
                create()
            };
            created.map_err(|error| cannot_cache(&error))?
        };
        self.store.describe(&file, file_ref, now_s());
        Ok(self.store.lease(&file))
    }

    /// No file is created before its mount is known, which may forbid the disks.
    async fn await_settings(&self, mount: MountId) -> Result<()> {
        if self.sources.view().mounts.contains_key(&mount) {
            return Ok(());
        }
        // Spawned, because the caller may poll outside of the runtime.
        let sources = self.sources.clone();
        let known = self.disk.spawn(async move { sources.mounted(mount).await });
        match AbortOnDropHandle::new(known).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(Error::new(Code::Unavailable, error.message)),
            Err(_) => Err(Error::new(Code::Unavailable, "the worker is stopping")),
        }
    }

    /// Joins the fill of a file of one page, which needs no descriptor. `None`: the cache cannot take it.
    pub(crate) async fn join_page(&self, file_ref: FileRef) -> Option<(Lease, FillHandle)> {
        let lease = self.lease(&file_ref).await.ok()?;
        let fill = self.filler.join(lease.file(), &Arc::new(file_ref));
        Some((lease, fill))
    }

    async fn descriptor(&self, file_ref: &FileRef) -> Result<(Lease, Arc<File>)> {
        if !file_ref.is_located() && !self.has_whole(file_ref) {
            let text = format!("file {} is not completely cached on this node", file_ref.id);
            return Err(Error::new(Code::NotFound, text));
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let store = self.store.clone();
            let known = store.get_proven(file_ref);
            if let Some(file) = &known {
                let lease = store.lease(file);
                if let Some(descriptor) = file.try_file() {
                    return Ok((lease, descriptor));
                }
            }
            if known.is_none() {
                self.await_settings(file_ref.mount).await?;
            }
            let wanted = file_ref.clone();
            // One call for both, because each may need another thread.
            let opened = self.disk.run(move || {
                let file = known.map_or_else(|| store.get_proven_or_create(&wanted), Ok)?;
                let lease = store.lease(&file);
                let descriptor = lease.file().file()?;
                Ok((lease, descriptor))
            });
            match opened.await {
                Ok(leased) => return Ok(leased),
                // Evicted between lookup and lease: create it again.
                Err(forebay_cache::Error::Busy(_)) if attempts < MAX_ATTEMPTS => {
                    tokio::task::yield_now().await;
                }
                Err(error) => return Err(cannot_cache(&error)),
            }
        }
    }

    /// Joins the fill of a file. The caller must keep the lease and the descriptor as long as the
    /// handle.
    pub(crate) async fn join_fill(
        &self,
        file_ref: &Arc<FileRef>,
    ) -> Result<(Lease, Arc<File>, FillHandle)> {
        let (lease, descriptor) = self.descriptor(file_ref).await?;
        self.store.describe(lease.file(), file_ref, now_s());
        let fill = self.filler.join(lease.file(), file_ref);
        Ok((lease, descriptor, fill))
    }

    /// Verifies the checksums of a file in the background, so that a later open finds it verified.
    fn verify_later(self: &Arc<Self>, file: Arc<CachedFile>) {
        let id = file.id();
        {
            let mut verifying = self.verifying.lock();
            if verifying.len() >= MAX_VERIFYING || !verifying.insert(id) {
                return;
            }
        }
        let engine = self.clone();
        let _runtime = self.disk.enter();
        self.shutdown.spawn(async move {
            let lease = engine.store.lease(&file);
            if let Ok(_turn) = engine.verify_turn.acquire().await {
                let pages = page_count(file.size());
                for first in (0..pages).step_by(VERIFY_STEP as usize) {
                    let (store, file) = (engine.store.clone(), file.clone());
                    let step = first..(first + VERIFY_STEP).min(pages);
                    if engine
                        .disk
                        .blocking(move || store.verify(&file, step))
                        .await
                        .is_err()
                    {
                        break;
                    }
                }
            }
            drop(lease);
            engine.verifying.lock().remove(&id);
        });
    }
}

/// Whether a file can be fetched, and any read needs all of it.
pub(crate) fn is_single_page(file: &FileRef) -> bool {
    file.is_located() && (1..=PAGE_SIZE).contains(&file.size())
}

/// The error that readers see when the cache cannot take a file; they then bypass it.
fn cannot_cache(error: &forebay_cache::Error) -> Error {
    let code = match error.code() {
        Code::NoSpace => Code::NoSpace,
        _ => Code::Unavailable,
    };
    Error::new(code, chain(error))
}
