//! Limits the cached and the pinned bytes of tenants. A tenant at its limit evicts its own files, the
//! least recently used first, and nobody else's.

use crate::{
    CachedFile, Error, PolicyKind, Store,
    policy::{self, Policy},
};
use forebay_types::{FileId, MountId};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

/// Mounts that share limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantConfig {
    pub mounts: Vec<MountId>,
    /// Most bytes that are cached or being written.
    pub cache: u64,
    /// Most bytes of pinned files. A lower limit unpins nothing.
    pub pinned: u64,
}

/// The limits that a tenant has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReachedLimits {
    /// Its files had to make room for each other, and have taken half of the limit ever since.
    pub cache: bool,
    /// A pin was refused, and none was released since.
    pub pinned: bool,
}

pub(crate) struct Tenant {
    config: TenantConfig,
    /// Its files that are not pinned. Locked before the state of a file.
    order: Mutex<Box<dyn Policy>>,
    pins: Mutex<Pins>,
    /// Bytes of all its reservations.
    reserved: AtomicU64,
    /// The most room that refused writes have needed since the last eviction, in bytes.
    wanted: AtomicU64,
    is_full: AtomicBool,
}

/// Bytes that a tenant is about to cache. They count at once, because the tier evicts for them, too.
pub(crate) struct Reservation {
    tenant: Option<Arc<Tenant>>,
    bytes: u64,
}

impl Reservation {
    /// Returns bytes that are cached now, or will not be.
    pub(crate) fn release(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        if let Some(tenant) = &self.tenant {
            tenant.reserved.fetch_sub(bytes, Relaxed);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

#[derive(Default)]
struct Pins {
    sizes: BTreeMap<FileId, u64>,
    bytes: u64,
    has_refused: bool,
}

impl Pins {
    fn add(&mut self, file: &CachedFile) {
        if self.sizes.insert(file.id(), file.size()).is_none() {
            self.bytes += file.size();
        }
    }

    fn remove(&mut self, id: FileId) {
        if let Some(size) = self.sizes.remove(&id) {
            self.bytes -= size;
            self.has_refused = false;
        }
    }
}

impl Store {
    /// Replaces the limits. Visits every file if they have changed: call it in the background, once at a time.
    pub fn set_tenants(&self, configs: Vec<TenantConfig>) {
        let (mut all, mut changed) = (BTreeMap::new(), BTreeMap::new());
        for config in configs {
            let known = config.mounts.first().and_then(|mount| self.tenant(*mount));
            let (tenant, map) = match known.filter(|known| known.config == config) {
                Some(known) => (known, &mut all),
                None => (Tenant::new(config), &mut changed),
            };
            map.extend(
                tenant
                    .config
                    .mounts
                    .iter()
                    .map(|mount| (*mount, tenant.clone())),
            );
        }
        all.extend(changed.clone());
        *self.tenants.write() = all;
        if changed.is_empty() {
            return;
        }
        for file in self.files() {
            if changed.contains_key(&file.mount()) {
                self.update_tenant(&file);
            }
        }
        self.signal.raise();
    }

    /// For each mount of a tenant with limits, those that it has reached.
    pub fn reached_limits(&self) -> BTreeMap<MountId, ReachedLimits> {
        let reached = |tenant: &Tenant| ReachedLimits {
            cache: tenant.is_full.load(Relaxed),
            pinned: tenant.pins.lock().has_refused,
        };
        let tenants = self.tenants.read();
        tenants
            .iter()
            .map(|(mount, tenant)| (*mount, reached(tenant)))
            .collect()
    }

    fn tenant(&self, mount: MountId) -> Option<Arc<Tenant>> {
        self.tenants.read().get(&mount).cloned()
    }

    /// Fails with `NoSpace`, and requests maintenance, if the tenant may not cache `bytes` more.
    pub(crate) fn admit_bytes(&self, mount: MountId, bytes: u64) -> Result<Reservation, Error> {
        let reservation = Reservation {
            tenant: self.tenant(mount),
            bytes,
        };
        if let Some(tenant) = &reservation.tenant {
            let reserved = tenant.reserved.fetch_add(bytes, Relaxed) + bytes;
            if self.accounts.cached(&tenant.config.mounts) + reserved > tenant.config.cache {
                // What cannot fit is no reason to evict.
                if reserved <= tenant.config.cache {
                    tenant.wanted.fetch_max(reserved, Relaxed);
                    self.signal.raise();
                }
                return Err(Error::NoSpace(bytes));
            }
        }
        Ok(reservation)
    }

    /// Counts a file as pinned, unless its tenant may pin no more.
    pub(crate) fn admit_pin(&self, file: &CachedFile) -> Result<(), Error> {
        let Some(tenant) = self.tenant(file.mount()) else {
            return Ok(());
        };
        let mut pins = tenant.pins.lock();
        if !pins.sizes.contains_key(&file.id()) && pins.bytes + file.size() > tenant.config.pinned {
            pins.has_refused = true;
            return Err(Error::PinLimit(file.id()));
        }
        pins.add(file);
        Ok(())
    }

    /// Records a use of a file.
    pub(crate) fn touch_tenant(&self, file: &CachedFile) {
        if let Some(tenant) = self.tenant(file.mount()) {
            tenant.order.lock().touch(file.id());
        }
    }

    /// Records that a file has got or lost pages or its pin. Its state must not be locked.
    pub(crate) fn update_tenant(&self, file: &CachedFile) {
        let Some(tenant) = self.tenant(file.mount()) else {
            return;
        };
        let mut order = tenant.order.lock();
        let state = file.state.lock();
        if state.pinned && !state.retired {
            tenant.pins.lock().add(file);
        } else {
            tenant.pins.lock().remove(file.id());
        }
        let bytes = state.pages.bytes(file.size());
        if state.pinned || state.retired || bytes == 0 {
            order.remove(file.id());
        } else {
            order.weigh(file.id(), bytes);
        }
    }

    /// Brings tenants at their limit down to the low watermark of it.
    pub(crate) fn evict_tenants(&self, leased: &mut Vec<FileId>) {
        let mut tenants = self.tenants.read().clone();
        tenants.retain(|mount, tenant| tenant.config.mounts.first() == Some(mount));
        for tenant in tenants.into_values() {
            let (cached, limit) = (
                self.accounts.cached(&tenant.config.mounts),
                tenant.config.cache,
            );
            let wanted = tenant.wanted.swap(0, Relaxed);
            if cached + wanted > limit {
                tenant.is_full.store(true, Relaxed);
                let low = (limit as f64 * self.watermarks.low) as u64;
                self.evict_tenant(&tenant, cached - low.min(limit - wanted), leased);
            } else if cached < limit / 2 {
                tenant.is_full.store(false, Relaxed);
            }
        }
    }

    fn evict_tenant(&self, tenant: &Tenant, mut need: u64, leased: &mut Vec<FileId>) {
        let victims = tenant
            .order
            .lock()
            .victims(need, &mut |id| self.is_evictable(id, leased));
        let mut retired = Vec::new();
        for file in victims.files.iter().filter_map(|id| self.find(*id)) {
            let tier = Arc::clone(&file.state.lock().tier);
            if need > 0 && !tier.is_read(file.id()) {
                need = need.saturating_sub(self.evict_file(&file, &tier, need, &mut retired));
            }
            self.update_tenant(&file);
        }
        if need > 0 && !retired.is_empty() {
            self.signal.raise();
        }
        self.clean_up(&retired);
    }
}

impl Tenant {
    fn new(config: TenantConfig) -> Arc<Tenant> {
        Arc::new(Tenant {
            config,
            order: Mutex::new(policy::new(PolicyKind::Lru)),
            pins: Mutex::default(),
            reserved: AtomicU64::new(0),
            wanted: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
        })
    }
}
