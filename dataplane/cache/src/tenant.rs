//! Limits the cached and the pinned bytes of groups of shares: those of a namespace, and those of a Dataset with a quota. A
//! group at its limit evicts its own files, by the policy of the tiers, and nobody else's.

use crate::{
    CachedFile, Error, Share, Store, account::Accounts, maintenance::evict::Need,
    policy::order::Order,
};
use forebay_types::FileId;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

/// Files with common limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantConfig {
    pub shares: Vec<Share>,
    /// Most bytes that are cached or being written.
    pub cache: u64,
    /// Most bytes of pinned files. A lower limit unpins nothing.
    pub pinned: u64,
}

/// What a tenant with limits uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TenantStatus {
    pub cached: u64,
    pub pinned: u64,
    /// Its files had to make room for each other, and have taken half of the limit ever since.
    pub is_full: bool,
    /// A pin was refused, and none was released since.
    pub has_refused_pin: bool,
}

pub(crate) struct Tenant {
    config: TenantConfig,
    /// Whether it is reported when it reaches a limit. A quota is its owner's own choice.
    is_reported: bool,
    /// Its files that are not pinned. Locked before the state of a file.
    pub(crate) order: Mutex<Order>,
    pins: Mutex<Pins>,
    /// Bytes of all its reservations.
    reserved: AtomicU64,
    /// The most room that refused writes have needed since the last eviction, in bytes.
    wanted: AtomicU64,
    is_full: AtomicBool,
}

/// Bytes that a tenant is about to cache. They count at once, because the tier evicts for them, too.
pub(crate) struct Reservation {
    tenants: Vec<Arc<Tenant>>,
    bytes: u64,
}

impl Reservation {
    /// Returns bytes that are cached now, or will not be.
    pub(crate) fn release(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        for tenant in &self.tenants {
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
    /// Replaces the limits of namespaces and the quotas. Visits the files of those that have changed: call it in the background,
    /// once at a time.
    pub fn set_tenants(&self, limits: Vec<TenantConfig>, quotas: Vec<TenantConfig>) {
        let (mut all, mut changed) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        // Quotas first, because what they evict counts for the namespace, too.
        let configs = quotas.into_iter().map(|config| (config, false));
        for (config, is_reported) in configs.chain(limits.into_iter().map(|it| (it, true))) {
            let known = config.shares.first().map(|share| self.tenants_of(share));
            let mut known = known.into_iter().flatten();
            let known = known.find(|it| it.config == config && it.is_reported == is_reported);
            let tenant = known.unwrap_or_else(|| {
                changed.extend(config.shares.iter().map(|share| share.mount));
                Tenant::new(
                    config,
                    is_reported,
                    Order::new(&self.policies, self.budget.charge()),
                )
            });
            for share in &tenant.config.shares {
                all.entry(share.clone()).or_default().push(tenant.clone());
            }
        }
        *self.tenants.write() = all;
        if changed.is_empty() {
            return;
        }
        for file in self.sweep(|mount| changed.contains(&mount), |_| true) {
            self.update_tenants(&file);
        }
        self.signal.raise();
    }

    /// For each share of a namespace with limits, what that namespace uses.
    pub fn tenant_statuses(&self) -> BTreeMap<Share, TenantStatus> {
        let status = |(share, tenants): (&Share, &Vec<Arc<Tenant>>)| {
            let tenant = tenants.iter().find(|tenant| tenant.is_reported)?;
            let pins = tenant.pins.lock();
            let status = TenantStatus {
                cached: self.accounts.occupied(&tenant.config.shares),
                pinned: pins.bytes,
                is_full: tenant.is_full.load(Relaxed),
                has_refused_pin: pins.has_refused,
            };
            Some((share.clone(), status))
        };
        self.tenants.read().iter().filter_map(status).collect()
    }

    pub(crate) fn tenants_of(&self, share: &Share) -> Vec<Arc<Tenant>> {
        self.tenants.read().get(share).cloned().unwrap_or_default()
    }

    /// Fails with `NoSpace`, and requests maintenance, if the share may not cache `bytes` more.
    pub(crate) fn admit_bytes(&self, share: &Share, bytes: u64) -> Result<Reservation, Error> {
        let mut reservation = Reservation {
            tenants: Vec::new(),
            bytes,
        };
        for tenant in self.tenants_of(share) {
            let reserved = tenant.reserved.fetch_add(bytes, Relaxed) + bytes;
            reservation.tenants.push(tenant.clone());
            if self.accounts.occupied(&tenant.config.shares) + reserved > tenant.config.cache {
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
        for tenant in self.tenants_of(&file.share()) {
            let mut pins = tenant.pins.lock();
            if !pins.sizes.contains_key(&file.id())
                && pins.bytes + file.size() > tenant.config.pinned
            {
                pins.has_refused = true;
                drop(pins);
                self.update_tenants(file);
                return Err(Error::PinLimit(file.id()));
            }
            pins.add(file);
        }
        Ok(())
    }

    /// Records that a file has got or lost pages or its pin. Its state must not be locked.
    pub(crate) fn update_tenants(&self, file: &CachedFile) {
        self.update_tenants_of(&file.share(), file);
    }

    /// [`Store::update_tenants`] for the tenants of a share, which the file may have left.
    pub(crate) fn update_tenants_of(&self, share: &Share, file: &CachedFile) {
        for tenant in self.tenants_of(share) {
            let mut order = tenant.order.lock();
            let state = file.state.lock();
            let is_own = state.booking.claim == share.claim;
            if is_own && state.pinned && !state.retired {
                tenant.pins.lock().add(file);
            } else {
                tenant.pins.lock().remove(file.id());
            }
            order.place(file.id(), state.place(file).filter(|_| is_own));
        }
    }

    /// Brings tenants at their limit down to the low watermark of it.
    pub(crate) fn evict_tenants(&self, leased: &mut Vec<FileId>) {
        let tenants = self.tenants.read().clone();
        for (share, tenants) in tenants {
            for tenant in tenants
                .iter()
                .filter(|it| it.config.shares.first() == Some(&share))
            {
                let cached = self.accounts.occupied(&tenant.config.shares);
                let limit = tenant.config.cache;
                let wanted = tenant.wanted.swap(0, Relaxed);
                if cached + wanted > limit {
                    tenant.is_full.store(true, Relaxed);
                    let low = (limit as f64 * self.watermarks.low) as u64;
                    self.evict(
                        &tenant.order,
                        Need::Bytes {
                            bytes: cached - low.min(limit - wanted),
                            from: None,
                        },
                        leased,
                    );
                } else if cached < limit / 2 {
                    tenant.is_full.store(false, Relaxed);
                }
            }
        }
    }
}

impl Tenant {
    pub(crate) fn limit(&self) -> u64 {
        self.config.cache
    }

    /// Bytes that are cached or being written.
    pub(crate) fn taken(&self, accounts: &Accounts) -> u64 {
        accounts.occupied(&self.config.shares) + self.reserved.load(Relaxed)
    }

    fn new(config: TenantConfig, is_reported: bool, order: Order) -> Arc<Tenant> {
        Arc::new(Tenant {
            config,
            is_reported,
            order: Mutex::new(order),
            pins: Mutex::default(),
            reserved: AtomicU64::new(0),
            wanted: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
        })
    }
}
