//! The page store: executes the decisions of the policies on the tiers and the index.
//!
//! Locks, outermost first: maintenance, the home rule, the rules, the order of a tier or tenant, the state of a
//! file, a shard of the table. None is held while waiting for another thread, and only a file's own lock
//! is held during disk calls.

use crate::{
    CachedFile, Counters, DirtyFiles, Error, Lease, PageWriter, ScratchFiles, Share, StoreConfig,
    TierConfig, UnsentFiles,
    account::{Accounts, HomeExtents, HomeRule},
    budget::Budget,
    file::{Cause, FileState, RetiredFile},
    index::Index,
    maintenance::{evict::RECALL_PATIENCE, load::Loading, signal::Signal},
    policy::{self, Factory, order::Order},
    proof::Trust,
    rules::Rules,
    status::AtomicCounters,
    table::Table,
    tenant::Tenant,
    tier::{
        Tier,
        admission::{self, Capacity},
        watermark::{PROMOTE_USES, Watermarks},
    },
};
use forebay_kv::{Batch, Kv};
use forebay_types::{FileId, Media, Medium, MountId};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{Arc, atomic::AtomicUsize},
};

/// Candidates for promotion that are queued for maintenance at most.
const MAX_HOT: usize = 1024;

/// Files without pages that are kept at most.
pub(crate) const MAX_EMPTY: usize = 4096;

/// Larger files are read past the cache. The bitmaps of a file grow with the size that its store claims.
const MAX_CACHED_FILE: u64 = 16 << 40;

/// Files whose rows are deleted in one write.
const CLEAN_UP_BATCH: usize = 64;

/// The page store of a worker, and the files that share its tiers.
pub struct Store {
    pub dirty: DirtyFiles,
    pub unsent: UnsentFiles,
    pub scratch: ScratchFiles,
    index: Index,
    /// Fastest first.
    pub(crate) tiers: Vec<Arc<Tier>>,
    pub(crate) watermarks: Watermarks,
    pub(crate) table: Table,
    pub(crate) budget: Budget,
    pub(crate) loading: Loading,
    /// Held during a round of maintenance.
    pub(crate) maintenance: Mutex<()>,
    /// Files without pages, oldest first. Some may have pages by now.
    pub(crate) empty_files: Mutex<VecDeque<FileId>>,
    /// Frequently used files on slower tiers.
    pub(crate) hot: Mutex<VecDeque<FileId>>,
    /// Files to be dropped whose last lease has ended.
    pub(crate) released: Mutex<Vec<Arc<CachedFile>>>,
    /// Unleased files that may occupy blocks for absent pages.
    pub(crate) untrimmed: Mutex<Vec<FileId>>,
    pub(crate) accounts: Arc<Accounts>,
    /// The limits that apply to each mount.
    pub(crate) tenants: RwLock<BTreeMap<Share, Vec<Arc<Tenant>>>>,
    pub(crate) rules: RwLock<Rules>,
    /// Files whose key the index lacks.
    pub(crate) redescribed: Mutex<Vec<FileId>>,
    pub(crate) trust: Trust,
    /// Counts drafts, which take turns on the disks.
    pub(crate) drafts: AtomicUsize,
    pub(crate) policies: Factory,
    pub(crate) homes: RwLock<HomeRule>,
    pub(crate) signal: Arc<Signal>,
    pub(crate) counters: AtomicCounters,
}

impl Store {
    /// Opens the tiers and loads the index. Files without rows and rows without files are dropped.
    /// Pages count as unverified until their checksums have been compared.
    pub fn open(config: StoreConfig, index: Arc<dyn Kv>) -> Result<Arc<Store>, Error> {
        let kind = config.policy;
        Store::open_with(config, index, Arc::new(move || policy::new(kind)))
    }

    /// Opens the store as `open` does, but with `policies` instead of the configured policy.
    pub fn open_with(
        config: StoreConfig,
        index: Arc<dyn Kv>,
        policies: Factory,
    ) -> Result<Arc<Store>, Error> {
        let store = Store::unloaded(config, index, policies, u64::MAX)?;
        store.load(|_| true)?;
        Ok(store)
    }

    /// A store whose files take at most `memory` bytes. It serves at once, but the caller has to [load](Store::load) it.
    pub fn unloaded(
        config: StoreConfig,
        index: Arc<dyn Kv>,
        policies: Factory,
        memory: u64,
    ) -> Result<Arc<Store>, Error> {
        config.check()?;
        let budget = Budget::new(memory);
        let watermarks = Watermarks {
            high: config.high_watermark,
            low: config.low_watermark,
        };
        let signal = Arc::new(Signal::default());
        let accounts = Arc::new(Accounts::new(&budget));
        let mut tiers = config.tiers;
        tiers.sort_by_key(|tier| tier.medium);
        let tiers = tiers
            .iter()
            .enumerate()
            .map(|(number, tier)| {
                let order = Order::new(&policies, budget.charge());
                let accounts = Arc::clone(&accounts);
                let signal = Arc::clone(&signal);
                Tier::open(number, tier, order, watermarks, accounts, signal).map(Arc::new)
            })
            .collect::<Result<Vec<_>, Error>>()?;
        let store = Store {
            dirty: DirtyFiles::new(tiers.clone()),
            unsent: UnsentFiles::new(tiers.clone()),
            scratch: ScratchFiles::new(tiers.clone()),
            index: Index::new(index),
            table: Table::new(tiers.clone(), &budget),
            budget,
            loading: Loading::default(),
            tiers,
            watermarks,
            maintenance: Mutex::new(()),
            empty_files: Mutex::default(),
            hot: Mutex::default(),
            released: Mutex::default(),
            untrimmed: Mutex::default(),
            accounts,
            tenants: RwLock::default(),
            rules: RwLock::default(),
            redescribed: Mutex::default(),
            trust: Trust::default(),
            drafts: AtomicUsize::new(0),
            policies,
            homes: RwLock::new(Arc::new(|_, _| false)),
            signal,
            counters: AtomicCounters::default(),
        };

        Ok(Arc::new(store))
    }

    /// Changes quota and free space of the tier in `tier.dir`.
    pub fn resize(&self, tier: &TierConfig) -> Result<(), Error> {
        let mut tiers = self.tiers.iter();
        match tiers.find(|known| known.dir == tier.dir) {
            Some(known) => known.resize(tier),
            None => Err(Error::Config(format!(
                "no tier in {}: restart the worker to add one",
                tier.dir.display()
            ))),
        }
    }

    /// The file, if the store knows it and its tier is in service.
    pub fn get(&self, id: FileId) -> Option<Arc<CachedFile>> {
        self.find(id).filter(|file| file.is_served())
    }

    /// Tells eviction and promotion that a file was used. [`Lease::open`] does so for files that are opened.
    pub fn record_use(&self, file: &CachedFile) {
        let id = file.id();
        let (tier, class) = {
            let mut state = file.state.lock();
            state.uses = state.uses.wrapping_add(1);
            if matches!(state.cause, Cause::Ahead(_)) {
                state.cause = Cause::Read;
            }
            let is_hot = state.uses.is_multiple_of(PROMOTE_USES);
            if is_hot && state.tier.medium != self.tiers[0].medium {
                let mut hot = self.hot.lock();
                if hot.len() < MAX_HOT {
                    hot.push_back(id);
                    self.signal.raise();
                }
            }
            (Arc::clone(&state.tier), state.class())
        };
        tier.order.lock().touch(id, class);
        for tenant in self.tenants_of(&file.share()) {
            tenant.order.lock().touch(id, class);
        }
    }

    /// Updates the eviction orders after any change of a file. Its state must not be locked.
    pub(crate) fn enlist(&self, file: &CachedFile) {
        let (tier, place) = {
            let state = file.state.lock();
            (Arc::clone(&state.tier), state.place(file))
        };
        tier.order.lock().place(file.id(), place);
        self.update_tenants(file);
    }

    /// The file, created without pages on the tier that admission chooses if it is not cached.
    pub fn get_or_create(
        &self,
        id: FileId,
        mount: MountId,
        size: u64,
    ) -> Result<Arc<CachedFile>, Error> {
        if let Some(file) = self.get(id) {
            if file.size() == size {
                return Ok(file);
            }
            tracing::error!(file = %id, cached = file.size(), size, "cached file has another size, dropped");
            self.free(id);
            return Err(Error::Busy(id));
        }
        if let Some(old) = self.find(id) {
            // The old file is being dropped or its tier is out of service. In the latter case give
            // it up: when the tier comes back, its directory is compared with the index.
            let retired = {
                let mut state = old.state.lock();
                if state.retired || state.busy {
                    return Err(Error::Busy(id));
                }
                state.retire(&old)
            };
            self.clean_up(retired.as_slice());
        }
        if size > MAX_CACHED_FILE {
            return Err(Error::NoSpace(size));
        }
        self.admit_file()?;
        let chosen = admission::choose(&self.capacities(self.media(mount)), size)
            .ok_or(Error::NoSpace(size))?;
        let rule = self.homes.read();
        let homes = HomeExtents::of(size, |offset| rule(id, offset));
        let file = Arc::new(CachedFile::new(
            id,
            mount,
            size,
            Arc::clone(&self.tiers[chosen]),
            homes,
        ));
        if let Err(other) = self.table.insert(&file) {
            return Ok(other);
        }
        drop(rule);
        self.note_empty(id);
        Ok(file)
    }

    /// Whether the store knows the file. If not, [`Store::get_or_create`] needs no disk.
    pub fn contains(&self, id: FileId) -> bool {
        self.find(id).is_some()
    }

    /// Whether [`Store::writer`] would find room for `bytes` now, without eviction. Reserves nothing.
    pub fn has_room(&self, share: &Share, bytes: u64) -> bool {
        let mut tiers = self.capacities(self.media(share.mount)).into_iter();
        tiers.any(|tier| tier.healthy && tier.free >= bytes)
            && self.admit_bytes(share, bytes).is_ok()
    }

    pub fn lease(self: &Arc<Self>, file: &Arc<CachedFile>) -> Lease {
        Lease::new(Arc::clone(self), Arc::clone(file))
    }

    /// A writer for `bytes`, which start with a piece. Fails with `NoSpace` if the tier has no
    /// room for them (and requests maintenance), and with `Busy` while the file is being dropped
    /// or moved.
    pub fn writer(
        self: &Arc<Self>,
        file: &Arc<CachedFile>,
        bytes: Range<u64>,
    ) -> Result<PageWriter, Error> {
        self.reserve(file, bytes, false)
    }

    /// A writer for a whole file that is made without a call to the disk: the first write opens the file. That write
    /// fails with `Busy` if another writer has created the file on another tier by then.
    pub fn lazy_writer(self: &Arc<Self>, file: &Arc<CachedFile>) -> Result<PageWriter, Error> {
        self.reserve(file, 0..file.size(), true)
    }

    fn reserve(
        self: &Arc<Self>,
        file: &Arc<CachedFile>,
        range: Range<u64>,
        is_lazy: bool,
    ) -> Result<PageWriter, Error> {
        let id = file.id();
        let size = file.size();
        let bytes = range.end.min(size).saturating_sub(range.start);
        if !self.may_grow(file, bytes) || !self.admit_while_loading(bytes) {
            return Err(Error::Declined(id));
        }
        let share = self.admit_bytes(&file.share(), bytes)?;
        let media = self.media(file.mount());
        let (tier, disk) = {
            let mut state = file.state.lock();
            state.check(id)?;
            if state.busy || !media.contains(state.tier.medium) {
                return Err(Error::Busy(id));
            }
            if !state.tier.reserve(bytes) {
                state.tier.want(bytes);
                if state.created {
                    return Err(Error::NoSpace(bytes));
                }
                let elsewhere = self.elsewhere(&state.tier, media, bytes);
                state.tier = elsewhere.ok_or(Error::NoSpace(bytes))?;
            }
            let tier = Arc::clone(&state.tier);
            let disk = (!is_lazy).then(|| state.open_write(id, size)).transpose();
            let disk = disk.inspect_err(|_| tier.unreserve(bytes))?;
            // The writer's own lease, taken under this lock so that the file cannot be evicted in
            // between.
            state.leases += 1;
            (tier, disk)
        };
        let lease = Lease::adopt(Arc::clone(self), Arc::clone(file));
        Ok(PageWriter::new(
            Arc::clone(self),
            tier,
            lease,
            disk,
            range,
            bytes,
            share,
        ))
    }

    /// Drops a file, after its last lease if it is leased. Returns its cached bytes.
    pub fn free(&self, id: FileId) -> u64 {
        let freed = self.find(id).and_then(|file| self.free_if(&file, |_| true));
        freed.unwrap_or(0)
    }

    /// Drops a file as `free` does, but only if `holds` is true. The file's state is locked from the check to the drop.
    pub(crate) fn free_if(
        &self,
        file: &Arc<CachedFile>,
        holds: impl FnOnce(&mut FileState) -> bool,
    ) -> Option<u64> {
        let retired = {
            let mut state = file.state.lock();
            if !holds(&mut state) {
                return None;
            }
            if state.leases > 0 || state.busy {
                state.free_on_release = true;
                return Some(state.pages.bytes(file.size()));
            }
            state.retire(file)
        };
        let bytes = retired.as_ref().map_or(0, |retired| retired.bytes);
        self.clean_up(retired.as_slice());
        Some(bytes)
    }

    /// Pins or unpins a file. Pinned files are never evicted, also after a restart.
    pub fn set_pinned(&self, id: FileId, pinned: bool) -> Result<(), Error> {
        let file = self.find(id).ok_or(Error::Unknown(id))?;
        if pinned {
            self.admit_pin(&file)?;
        }
        let recorded = self.record_pin(&file, pinned);
        self.enlist(&file);
        if !pinned && file.cached_bytes() == 0 {
            self.note_empty(id);
        }
        recorded
    }

    fn record_pin(&self, file: &CachedFile, pinned: bool) -> Result<(), Error> {
        let id = file.id();
        let mut state = file.state.lock();
        state.check(id)?;
        let mut batch = Batch::default();
        if pinned {
            // A file without pages can be pinned, too: its tier is fixed and recorded now.
            if !state.created {
                state.create(id, file.size())?;
            }
            state.record(file, &mut batch);
            Index::put_pin(&mut batch, id);
        } else {
            Index::delete_pin(&mut batch, id);
        }
        self.index.write(&batch)?;
        state.pinned = pinned;
        if pinned {
            state.set_recorded();
            // A pin overrides an earlier `free` that still waits for readers, unless the file must leave a disk.
            state.free_on_release &=
                state.description.is_in_memory && state.tier.medium != Medium::Mem;
        }
        Ok(())
    }

    /// Whether [`Store::maintain`] has work to do. Cheap.
    pub fn needs_maintenance(&self) -> bool {
        self.signal.is_raised()
    }

    /// Calls `wake` whenever [`Store::needs_maintenance`] becomes true. The call may come from any
    /// thread and while the store holds locks, so it must only wake another task. Later calls of
    /// this function have no effect.
    pub fn on_pressure(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.signal.connect(Box::new(wake));
    }

    pub fn counters(&self) -> Counters {
        self.counters.read()
    }

    pub(crate) fn index(&self) -> &Index {
        &self.index
    }

    /// Records a file without pages: the policies do not know such files.
    pub(crate) fn note_empty(&self, id: FileId) {
        let mut empty_files = self.empty_files.lock();
        empty_files.push_back(id);
        if empty_files.len() > MAX_EMPTY {
            self.signal.raise();
        }
    }

    /// Tiers of other media count as out of service.
    pub(crate) fn capacities(&self, media: Media) -> Vec<Capacity> {
        let capacities = self.tiers.iter().map(|tier| tier.capacity());
        let restrict = |tier: Capacity| Capacity {
            healthy: tier.healthy && media.contains(tier.medium),
            ..tier
        };
        capacities.map(restrict).collect()
    }

    /// Finds another tier for a new file and reserves `bytes` there.
    fn elsewhere(&self, from: &Arc<Tier>, media: Media, bytes: u64) -> Option<Arc<Tier>> {
        let from = self
            .tiers
            .iter()
            .position(|tier| Arc::ptr_eq(tier, from))
            .expect("every file lies on a tier of the store");
        let to = &self.tiers[admission::elsewhere(&self.capacities(media), from, bytes)?];
        to.reserve(bytes).then(|| Arc::clone(to))
    }

    /// Releases a lease.
    pub(crate) fn release(&self, file: &Arc<CachedFile>, is_reader: bool) {
        let mut state = file.state.lock();
        state.leases -= 1;
        state.readers -= u32::from(is_reader);
        if state.leases > 0 {
            return;
        }
        if state.disk.strong_count() == 0 {
            // Even a weak reference would keep the allocation.
            state.disk = std::sync::Weak::new();
        }
        if state.retired {
            return;
        }
        if state.recalls >= RECALL_PATIENCE {
            state.recalls = 0;
        }
        let free_on_release = state.free_on_release;
        let untrimmed = state.untrimmed;
        drop(state);
        if free_on_release {
            self.released.lock().push(Arc::clone(file));
            self.signal.raise();
        } else if untrimmed {
            self.untrimmed.lock().push(file.id());
        }
    }

    /// Deletes what dropped files have left: first the rows, then the bytes, then the entry in the
    /// map. In this order, a new file with the same key finds nothing of the old one.
    pub(crate) fn clean_up(&self, retired: &[RetiredFile]) {
        for group in retired.chunks(CLEAN_UP_BATCH) {
            let mut batch = Batch::default();
            for retired in group.iter().filter(|retired| retired.recorded) {
                let id = retired.file.id();
                Index::delete_file(&mut batch, id, &retired.pages, retired.pinned);
                if retired.is_described {
                    Index::delete_origin(&mut batch, id);
                }
            }
            if let Err(error) = self.index.write(&batch) {
                // The rows remain without files; the next start drops them.
                tracing::warn!(%error, "rows of dropped files remain in the page index");
            }
            for retired in group {
                let id = retired.file.id();
                if retired.created
                    && !retired.tier.is_faulty()
                    && let Err(error) = retired.tier.remove(id)
                {
                    retired.tier.fail(error, 0);
                }
                self.enlist(&retired.file);
                self.table.remove(&retired.file);
            }
        }
    }
}
