//! Hands the cache settings of mounts to the store, and frees files whose TTL has passed or whose mount is gone.

use crate::{clock::now_s, engine::Engine, source::View};
use forebay_cache::{RankRule, Share, TenantConfig};
use forebay_client::{Topology, placement::rank};
use forebay_proto::policy::limits_from_wire;
use forebay_types::{
    MountId, ShownMount, WorkerId,
    caching::CacheSettings,
    claims::{owner_of, path_of},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

/// How often TTLs are checked: four times within the shortest one, but within these limits.
const EXPIRY_LIMITS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(50));

type Settings = BTreeMap<MountId, Arc<CacheSettings>>;

#[derive(Default)]
pub(crate) struct RuleKeeper {
    /// Mounts whose files do not follow the present settings yet.
    changed: Mutex<BTreeSet<MountId>>,
    wake: Notify,
    removed: Notify,
}

impl RuleKeeper {
    /// Applies the settings in a topology to new files at once, and to cached ones in the background.
    pub(crate) fn apply(
        &self,
        engine: &Engine,
        before: &View,
        topology: &Arc<Topology>,
    ) -> Settings {
        let known: BTreeMap<_, _> = before
            .topology
            .mounts
            .iter()
            .map(|(id, spec)| (*id, spec))
            .collect();
        let of = |(id, spec): &(MountId, ShownMount)| {
            let same = before
                .settings
                .get(id)
                .filter(|_| known.get(id) == Some(&spec));
            (*id, same.cloned().unwrap_or_else(|| read(spec)))
        };
        let settings: Settings = topology.mounts.iter().map(of).collect();
        let ranks_changed = before.topology.candidates() != topology.candidates();
        let rank = rank_rule(topology.clone(), engine.sources.own);
        let changed = engine
            .store
            .set_rules(settings.clone(), rank, ranks_changed);
        if !changed.is_empty() {
            self.changed.lock().extend(changed);
            self.wake.notify_one();
        }
        settings
    }

    pub(crate) fn mount_removed(&self) {
        self.removed.notify_one();
    }

    /// Frees the files of removed mounts, which takes minutes for millions. Never ends.
    pub(crate) async fn free_removed(self: Arc<Self>, engine: Arc<Engine>) {
        engine.loaded().await;
        loop {
            self.removed.notified().await;
            let own = engine.clone();
            engine
                .disk
                .blocking(move || {
                    own.store.free_mounts(|mount| {
                        !own.sources.view().mounts.contains_key(&mount) && !own.shutdown.has_begun()
                    })
                })
                .await;
        }
    }

    /// Never ends.
    pub(crate) async fn run(self: Arc<Self>, engine: Arc<Engine>) {
        loop {
            let changed: Vec<_> = std::mem::take(&mut *self.changed.lock())
                .into_iter()
                .collect();
            let store = engine.store.clone();
            let ttl = engine.store.shortest_ttl();
            let begun = Instant::now();
            let round = move || {
                if !changed.is_empty() {
                    store.reassess(&changed);
                }
                ttl.map_or(0, |_| store.expire(now_s()))
            };
            let expired = engine.disk.blocking(round).await;
            engine.metrics.expired_files.inc_by(expired as u64);
            let pause = ttl.map_or(Duration::MAX, |ttl| ttl / 4);
            let pause = pause.clamp(EXPIRY_LIMITS.0, EXPIRY_LIMITS.1);
            // Run a round in either case, woken or timed out.
            let _ = timeout_at(begun + pause, self.wake.notified()).await;
        }
    }
}

fn read(spec: &ShownMount) -> Arc<CacheSettings> {
    Arc::new(CacheSettings::of(spec).unwrap_or_else(|why| {
        // The under store is refused for the same reason, so nothing is cached.
        tracing::error!(
            path = spec.path,
            why,
            "cannot read the cache settings of a mount"
        );
        CacheSettings::default()
    }))
}

fn rank_rule(topology: Arc<Topology>, own: WorkerId) -> RankRule {
    let own = topology
        .candidates()
        .iter()
        .find(|it| it.id == own)
        .cloned();
    Arc::new(move |file, offset| {
        own.as_ref()
            .map_or(0, |own| rank(file, offset, own, topology.candidates()))
    })
}

/// The part of a mount outside of claims, and each claim.
fn shares(mount: MountId, settings: &CacheSettings) -> impl Iterator<Item = Share> {
    let claims = settings.claims.iter().cloned().map(Some);
    once(None)
        .chain(claims)
        .map(move |claim| Share { mount, claim })
}

/// The groups of mounts that share a quota.
pub(crate) fn quotas(settings: &Settings) -> Vec<TenantConfig> {
    let mut groups = BTreeMap::<&str, TenantConfig>::new();
    for (id, settings) in settings {
        let Some(quota) = settings.quota else {
            continue;
        };
        let group = groups.entry(&settings.root).or_insert(TenantConfig {
            shares: Vec::new(),
            cache: quota,
            pinned: u64::MAX,
        });
        group.shares.extend(shares(*id, settings));
        group.cache = group.cache.min(quota);
    }
    groups.into_values().collect()
}

/// The tenants whose part of the cache is limited.
pub(crate) fn tenants(topology: &Topology, settings: &Settings) -> Vec<TenantConfig> {
    let Some(policy) = &topology.policy else {
        return Vec::new();
    };
    let limits = limits_from_wire(&policy.limits);
    let mut tenants = BTreeMap::<String, Vec<Share>>::new();
    for (id, spec) in &topology.mounts {
        for share in shares(*id, &settings[id]) {
            let claim = share.claim.as_ref().map(|claim| path_of(&spec.path, claim));
            let tenant = claim
                .as_ref()
                .map_or(spec.tenant(), |path| owner_of(path).0);
            tenants.entry(tenant.to_owned()).or_default().push(share);
        }
    }
    let limited = tenants.into_iter().filter_map(|(tenant, shares)| {
        let limits = limits.of(&tenant);
        Some(TenantConfig {
            shares,
            cache: limits.cache.unwrap_or(u64::MAX),
            pinned: limits.pinned.or(limits.cache)?,
        })
    });
    limited.collect()
}
