//! A tier of the store: its directory, accounts, eviction order and health.

use crate::{
    Error, TierConfig, TierStatus, account::Accounts, maintenance::signal::Signal,
    only_copy::scratch, policy::order::Order,
};
use admission::Capacity;
use device::{Device, Fault};
use exclusive::UnlinkedFile;
use forebay_types::{FileId, Medium, page::in_blocks};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::HashMap,
    fs::File,
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU8, AtomicU64,
            Ordering::{AcqRel, Acquire, Relaxed, Release},
        },
    },
};
use watermark::{Usage, Watermarks};

pub(crate) mod admission;
pub(crate) mod device;
pub(crate) mod exclusive;
pub mod layout;
mod renumber;
pub(crate) mod watermark;

/// One part in this many of the free disk space is left to the file system.
const SPARE: u64 = 64;
/// `min_free_percent` applies to inodes up to this. The kubelet evicts pods below 5 %.
const MAX_FREE_INODES_PERCENT: u8 = 10;
/// Deleted files that are watched until their last reader closes them. Each occupies a descriptor;
/// the bytes of further ones only appear as missing disk space.
const MAX_REMOVED: usize = 16_384;

pub(crate) struct Tier {
    /// Its position among the tiers of the store.
    pub(crate) number: usize,
    pub(crate) medium: Medium,
    pub(crate) dir: PathBuf,
    quota: AtomicU64,
    min_free_percent: AtomicU8,
    watermarks: Watermarks,
    /// Replaced when the tier comes back into service.
    device: RwLock<Arc<Device>>,
    /// Bytes of cached pages.
    used: AtomicU64,
    /// Bytes of cached pages, rounded up to whole blocks.
    occupied: AtomicU64,
    /// Bytes reserved for writers.
    reserved: AtomicU64,
    /// Files with pages.
    files: AtomicU64,
    /// How many the inodes of the disk allow.
    max_files: AtomicU64,
    /// The quota, or less while the disk has less space.
    limit: AtomicU64,
    /// The largest reservation that failed since the last maintenance.
    wanted: AtomicU64,
    /// Bytes of the disk that a draft waits for.
    wanted_free: AtomicU64,
    faulty: AtomicBool,
    /// A file could not be read: maintenance must test the tier.
    suspected: AtomicBool,
    fault: Mutex<Option<String>>,
    /// Why the present configuration does not apply.
    refused: Mutex<Option<String>>,
    /// Files found missing, to be dropped by maintenance.
    lost: Mutex<Vec<FileId>>,
    /// Deleted files that are still open.
    removed: Mutex<Vec<UnlinkedFile>>,
    /// The bytes that these occupy.
    removed_bytes: AtomicU64,
    /// Sizes of the files that their under stores do not have yet, by their numbers in the file system.
    pending: Mutex<HashMap<u64, u64>>,
    /// The sum of these sizes.
    pending_bytes: AtomicU64,
    /// Bytes of the contents of scratch files.
    scratch_bytes: AtomicU64,
    pub(crate) order: Mutex<Order>,
    /// Shared by all tiers.
    pub(crate) accounts: Arc<Accounts>,
    signal: Arc<Signal>,
}

impl Tier {
    pub(crate) fn open(
        number: usize,
        config: &TierConfig,
        order: Order,
        watermarks: Watermarks,
        accounts: Arc<Accounts>,
        signal: Arc<Signal>,
    ) -> Result<Tier, Error> {
        let fail = |source: io::Error| Error::Device {
            dir: config.dir.clone(),
            source,
        };
        let device = match Device::open(&config.dir) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(Error::Config(format!(
                    "tier {} is in use by another process: give each worker its own directory",
                    config.dir.display()
                )));
            }
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                return Err(Error::Config(format!(
                    "cannot start a tier in {0}: {error}, and the tier needs that name; use a directory of its own, such as {0}/forebay",
                    config.dir.display()
                )));
            }
            other => other.map_err(fail)?,
        };
        check_quota(&device, config)?;
        Ok(Tier {
            number,
            occupied: AtomicU64::new(0),
            max_files: AtomicU64::new(u64::MAX),
            medium: config.medium,
            dir: config.dir.clone(),
            quota: config.quota.into(),
            min_free_percent: config.min_free_percent.into(),
            watermarks,
            device: RwLock::new(Arc::new(device)),
            used: AtomicU64::new(0),
            reserved: AtomicU64::new(0),
            files: AtomicU64::new(0),
            limit: AtomicU64::new(config.quota),
            wanted: AtomicU64::new(0),
            wanted_free: AtomicU64::new(0),
            faulty: AtomicBool::new(false),
            suspected: AtomicBool::new(false),
            fault: Mutex::new(None),
            refused: Mutex::new(None),
            lost: Mutex::new(Vec::new()),
            removed: Mutex::new(Vec::new()),
            removed_bytes: AtomicU64::new(0),
            pending: Mutex::default(),
            pending_bytes: AtomicU64::new(0),
            scratch_bytes: scratch::total_bytes(&config.dir).into(),
            order: Mutex::new(order),
            accounts,
            signal,
        })
    }

    /// Changes how much the tier may hold. Maintenance evicts what is too much.
    pub(crate) fn resize(&self, config: &TierConfig) -> Result<(), Error> {
        let checked = check_quota(&self.device(), config);
        // Shown until it is corrected: the next process could not start with it.
        *self.refused.lock() = checked.as_ref().err().map(Error::to_string);
        checked?;
        self.quota.store(config.quota, Relaxed);
        self.min_free_percent
            .store(config.min_free_percent, Relaxed);
        self.refresh_limit();
        self.signal.raise();
        Ok(())
    }

    pub(crate) fn device(&self) -> Arc<Device> {
        Arc::clone(&self.device.read())
    }

    pub(crate) fn is_faulty(&self) -> bool {
        self.faulty.load(Acquire)
    }

    /// Takes the tier out of service until maintenance finds it working.
    pub(crate) fn mark_faulty(&self, error: &io::Error) {
        let mut fault = self.fault.lock();
        if fault.is_none() {
            tracing::error!(tier = %self.dir.display(), %error, "cache tier failed; it is out of service until it works again");
        }
        *fault = Some(error.to_string());
        self.faulty.store(true, Release);
        self.signal.raise();
    }

    /// Makes the next maintenance test whether the tier works.
    pub(crate) fn suspect(&self) {
        self.suspected.store(true, Release);
        self.signal.raise();
    }

    /// Checks that the directory is in place and, after a failed read, that it can be written.
    pub(crate) fn check(&self) -> io::Result<()> {
        let device = self.device();
        if !device.is_in_place() {
            return Err(io::Error::other("its directory vanished or was replaced"));
        }
        if self.suspected.swap(false, AcqRel) {
            device.try_write()?;
        }
        Ok(())
    }

    /// Puts the tier back into service.
    pub(crate) fn mark_healthy(&self) {
        *self.fault.lock() = None;
        self.faulty.store(false, Release);
        tracing::info!(tier = %self.dir.display(), "cache tier is back in service");
    }

    pub(crate) fn replace_device(&self, device: Device) {
        *self.device.write() = Arc::new(device);
        self.scratch_bytes
            .store(scratch::total_bytes(&self.dir), Release);
    }

    /// Handles an I/O error and converts it for the caller: a full disk lowers the limit, a broken
    /// tier goes out of service.
    pub(crate) fn fail(&self, source: io::Error, bytes: u64) -> Error {
        match device::classify(&source) {
            Fault::Full => {
                let taken = self.taken();
                self.limit.fetch_min(taken.saturating_sub(bytes), AcqRel);
                self.want(bytes);
                return Error::NoSpace(bytes);
            }
            Fault::Process => {}
            Fault::Missing | Fault::Tier => self.mark_faulty(&source),
        }
        Error::Device {
            dir: self.dir.clone(),
            source,
        }
    }

    /// Handles a failure to open a file. If only that file is missing, it is recorded as lost and
    /// the tier stays in service.
    pub(crate) fn fail_open(&self, id: FileId, source: io::Error) -> Error {
        if device::classify(&source) == Fault::Missing && self.device().is_in_place() {
            tracing::warn!(tier = %self.dir.display(), file = %id, "cached file vanished");
            self.lost.lock().push(id);
            self.signal.raise();
            return Error::Device {
                dir: self.dir.clone(),
                source,
            };
        }
        self.fail(source, 0)
    }

    pub(crate) fn take_lost(&self) -> Vec<FileId> {
        std::mem::take(&mut self.lost.lock())
    }

    /// Creates the sparse file of `id`, replacing an existing one.
    pub(crate) fn create(&self, id: FileId, size: u64) -> io::Result<File> {
        match self.device().create(id, size) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.remove(id)?;
                self.device().create(id, size)
            }
            done => done,
        }
    }

    /// Gives a file without a name that of `id`, in place of an existing one.
    pub(crate) fn link(&self, file: &File, id: FileId) -> io::Result<()> {
        match self.device().link(file, id) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.remove(id)?;
                self.device().link(file, id)
            }
            done => done,
        }
    }

    /// Deletes a file. If it is still open, its bytes count until the last reader closes it.
    pub(crate) fn remove(&self, id: FileId) -> io::Result<()> {
        if let Some(removed) = self.device().remove(id)? {
            let mut all = self.removed.lock();
            if all.len() < MAX_REMOVED {
                self.removed_bytes.fetch_add(removed.bytes, AcqRel);
                all.push(removed);
            }
        }
        Ok(())
    }

    /// Stops counting deleted files that nobody has open any more.
    pub(crate) fn update_removed(&self) {
        self.removed.lock().retain(|removed| {
            let stays = removed.is_read();
            if !stays {
                self.removed_bytes.fetch_sub(removed.bytes, AcqRel);
            }
            stays
        });
    }

    /// Whether files that their under stores do not have yet would take at most half of the tier with this one.
    pub(crate) fn admits_pending(&self, file: u64, bytes: u64) -> bool {
        let total = self.pending_bytes.load(Relaxed) + bytes;
        bytes == 0
            || total <= self.limit.load(Relaxed) / 2
            || self.pending.lock().contains_key(&file)
    }

    /// Counts such a file, or its new size.
    pub(crate) fn count_pending(&self, file: u64, bytes: u64) {
        let mut pending = self.pending.lock();
        let before = pending.insert(file, bytes);
        let total = self.pending_bytes.load(Relaxed) - before.unwrap_or(0) + bytes;
        self.pending_bytes.store(total, Release);
        drop(pending);
        if self.watermarks.is_high(self.usage()) {
            self.signal.raise();
        }
    }

    /// The under store has a file, or nobody wants it any more.
    pub(crate) fn uncount_pending(&self, file: u64) {
        let mut pending = self.pending.lock();
        if let Some(bytes) = pending.remove(&file) {
            self.pending_bytes.fetch_sub(bytes, AcqRel);
        }
    }

    /// Counts a content of a scratch file. Returns `false` if such contents would take more than three quarters of the
    /// quota, apart from `replaces` bytes. The rest is for files that are read. On a crowded disk, they may not grow.
    pub(crate) fn count_scratch(&self, bytes: u64, replaces: u64) -> bool {
        if bytes > replaces && self.is_crowded() {
            return false;
        }
        let most = (self.quota.load(Relaxed) / 4 * 3).saturating_add(replaces);
        let add = |total: u64| total.checked_add(bytes).filter(|total| *total <= most);
        let is_counted = self.scratch_bytes.try_update(AcqRel, Acquire, add).is_ok();
        if self.watermarks.is_high(self.usage()) {
            self.signal.raise();
        }
        is_counted
    }

    /// The size of a sparse file on its disk may have changed since it was counted.
    pub(crate) fn uncount_scratch(&self, bytes: u64) {
        let subtract = |total: u64| Some(total.saturating_sub(bytes));
        let _ = self.scratch_bytes.try_update(AcqRel, Acquire, subtract);
    }

    pub(crate) fn scratch_bytes(&self) -> u64 {
        self.scratch_bytes.load(Acquire)
    }

    /// Whether anybody has a file open, with or without a lease. Always `false` on file systems
    /// without leases.
    pub(crate) fn is_read(&self, id: FileId) -> bool {
        matches!(self.device().claim(id), Ok(None))
    }

    /// Bytes of cached pages, of deleted files, of files that wait for their under store, and of scratch files.
    fn held(&self) -> u64 {
        let waiting = self.pending_bytes.load(Acquire) + self.scratch_bytes();
        self.occupied() + self.removed_bytes.load(Acquire) + waiting
    }

    /// Bytes held and reserved.
    fn taken(&self) -> u64 {
        self.held() + self.reserved.load(Relaxed)
    }

    /// Reserves bytes for a writer. Returns `false` if there is no room now.
    pub(crate) fn reserve(&self, bytes: u64) -> bool {
        let limit = self.limit.load(Relaxed);
        let granted = self
            .reserved
            .try_update(AcqRel, Acquire, |reserved| {
                // A page counts as used before its reservation is released, so reading in the other
                // order could miss it.
                let after = reserved.checked_add(bytes)?;
                (self.held().checked_add(after)? <= limit).then_some(after)
            })
            .is_ok();
        if granted && self.watermarks.is_high(self.usage()) {
            self.signal.raise();
        }
        granted
    }

    /// Requests maintenance to make room after a failed reservation.
    pub(crate) fn want(&self, bytes: u64) {
        self.wanted.fetch_max(bytes, AcqRel);
        self.signal.raise();
    }

    /// Requests maintenance to leave `bytes` of the disk free, for one round.
    pub(crate) fn want_free(&self, bytes: u64) {
        self.wanted_free.fetch_max(bytes, AcqRel);
        self.signal.raise();
    }

    pub(crate) fn take_wanted(&self) -> u64 {
        self.wanted.swap(0, AcqRel)
    }

    /// Releases a reservation.
    pub(crate) fn unreserve(&self, bytes: u64) {
        self.reserved.fetch_sub(bytes, AcqRel);
    }

    /// `first`: the file had no pages before.
    pub(crate) fn page_added(&self, bytes: u64, first: bool) {
        self.used.fetch_add(bytes, AcqRel);
        self.occupied.fetch_add(in_blocks(bytes), AcqRel);
        if first {
            self.files.fetch_add(1, AcqRel);
            if self.surplus_files() > 0 {
                self.signal.raise();
            }
        }
    }

    /// `last`: the file has no pages any more.
    pub(crate) fn pages_removed(&self, bytes: u64, last: bool) {
        self.used.fetch_sub(bytes, AcqRel);
        self.occupied.fetch_sub(in_blocks(bytes), AcqRel);
        if last {
            self.files.fetch_sub(1, AcqRel);
        }
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(Acquire)
    }

    pub(crate) fn occupied(&self) -> u64 {
        self.occupied.load(Acquire)
    }

    pub(crate) fn files(&self) -> u64 {
        self.files.load(Acquire)
    }

    pub(crate) fn max_files(&self) -> u64 {
        self.max_files.load(Acquire)
    }

    /// The files to evict for lack of inodes.
    pub(crate) fn surplus_files(&self) -> u64 {
        self.watermarks.surplus(self.files(), self.max_files())
    }

    /// The free bytes of the disk, and how many must stay free.
    pub(crate) fn space(&self) -> io::Result<(u64, u64)> {
        let (total, available) = self.device().space()?;
        let share = u128::from(total) * u128::from(self.min_free_percent.load(Relaxed)) / 100;
        Ok((available, share as u64))
    }

    /// Whether the disk has less free than it must, even without the cached files.
    fn is_crowded(&self) -> bool {
        let is_short = |(free, min_free)| free + self.occupied() < min_free;
        self.min_free_percent.load(Relaxed) > 0 && self.space().is_ok_and(is_short)
    }

    /// Updates the limits to the free space and inodes of the disk.
    pub(crate) fn refresh_limit(&self) {
        let min_free = u64::from(
            self.min_free_percent
                .load(Relaxed)
                .min(MAX_FREE_INODES_PERCENT),
        );
        let most = self.device().inodes().map(|(total, free)| {
            self.files()
                .saturating_add(free)
                .saturating_sub(total / 100 * min_free)
        });
        self.max_files.store(most.unwrap_or(u64::MAX), Release);
        match self.space() {
            Ok((available, min_free)) => {
                let free = (available / SPARE)
                    .max(min_free)
                    .max(self.wanted_free.swap(0, AcqRel));
                // Less than it holds if others have filled the disk: maintenance evicts files then.
                let can = (self.held() + available).saturating_sub(free);
                self.limit.store(self.quota.load(Relaxed).min(can), Release);
            }
            Err(error) => self.mark_faulty(&error),
        }
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            medium: self.medium,
            limit: self.limit.load(Relaxed),
            taken: self.taken(),
            healthy: !self.is_faulty(),
        }
    }

    pub(crate) fn capacity(&self) -> Capacity {
        let usage = self.usage();
        Capacity {
            medium: usage.medium,
            limit: usage.limit,
            free: usage.limit.saturating_sub(usage.taken),
            healthy: usage.healthy,
        }
    }

    pub(crate) fn status(&self) -> TierStatus {
        TierStatus {
            medium: self.medium,
            dir: self.dir.clone(),
            quota: self.quota.load(Relaxed),
            used: self.used(),
            removed: self.removed_bytes.load(Relaxed),
            files: self.files(),
            fault: self.fault(),
            bound: None,
        }
    }

    /// What is wrong with the tier.
    fn fault(&self) -> Option<String> {
        let fault = self.fault.lock().clone();
        fault
            .or_else(|| self.refused.lock().clone())
            .or_else(|| self.shortage())
    }

    /// Why the tier can hold next to nothing, if that is so.
    fn shortage(&self) -> Option<String> {
        if self.max_files() == 0 {
            return Some("its disk has too few free inodes".to_owned());
        }
        let is_short = self.limit.load(Relaxed) < self.quota.load(Relaxed) / 10;
        is_short.then(|| match self.min_free_percent.load(Relaxed) {
            0 => "its disk is full".to_owned(),
            percent => format!("its disk is too full: {percent} % must stay free (minFreePercent)"),
        })
    }
}

/// Refuses a quota that is larger than the file system.
fn check_quota(device: &Device, config: &TierConfig) -> Result<(), Error> {
    let (total, _) = device.space().map_err(|source| Error::Device {
        dir: config.dir.clone(),
        source,
    })?;
    if config.quota <= total {
        return Ok(());
    }
    Err(Error::Config(format!(
        "tier {} has a size of {} bytes, but its file system has only {total}: reduce the size",
        config.dir.display(),
        config.quota
    )))
}

/// The tiers on the file system of `content`, disks first.
pub(crate) fn beside<'a>(
    tiers: &'a [Arc<Tier>],
    content: &File,
) -> impl Iterator<Item = &'a Arc<Tier>> {
    let is_memory = |tier: &&Arc<Tier>| tier.medium == Medium::Mem;
    let disks = tiers.iter().filter(move |tier| !is_memory(tier));
    let ordered = disks.chain(tiers.iter().filter(is_memory));
    ordered.filter(|tier| tier.device().is_beside(content))
}
