//! Reports the state of the worker, and applies the topology to it.

use super::{Registrant, homes::HomeTracker};
use crate::{
    engine::Engine,
    identity,
    rules::{RuleKeeper, quotas, tenants},
    source::{
        View,
        mounted_store::{MountedStore, OpenStore},
    },
};
use forebay_cache::{Share, TenantStatus};
use forebay_client::{Master, Topology};
use forebay_proto::{
    convert::with_generation,
    v1::{MountCounters, Tier, Worker, WorkerCounters},
};
use forebay_service::data_dir::DataDir;
use forebay_types::{Address, FileRef, Ino, Level, MountId, ShownMount, WorkerId};
use forebay_ufs::settings_digest;
use futures::{FutureExt, future::BoxFuture};
use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::timeout;

/// How long a reader waits until the master knows that a file has changed.
const STALE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reports to `master` that a file has changed in the under store. Returns its new reference if it has only moved.
pub(crate) fn report_stale(
    master: Master,
    file: Arc<FileRef>,
    generation: u64,
) -> BoxFuture<'static, Option<FileRef>> {
    async move {
        let report = master.retrying("report stale", || {
            let mut metadata = master.metadata();
            let file = (*file).clone();
            async move {
                metadata
                    .report_stale(with_generation(forebay_proto::v1::FileRef::from(file), generation))
                    .await
            }
        });
        match timeout(STALE_TIMEOUT, report).await {
            Ok(Ok(answer)) => return answer.into_inner().moved?.try_into().ok(),
            Ok(Err(error)) => {
                tracing::warn!(file = %file.id, %error, "cannot report that the file has changed in the under store");
            }
            Err(_) => tracing::warn!(file = %file.id, "cannot report that the file has changed in the under store: timed out"),
        }
        None
    }
    .boxed()
}

pub(crate) struct Reporter {
    pub(crate) id: WorkerId,
    pub(crate) joined_s: AtomicU64,
    pub(crate) rules: Arc<RuleKeeper>,
    /// The address for other nodes.
    pub(crate) address: Address,
    pub(crate) data_dir: DataDir,
    pub(crate) engine: Arc<Engine>,
    pub(crate) master: Master,
    pub(crate) open: OpenStore,
    pub(crate) homes: Arc<HomeTracker>,
}

#[async_trait::async_trait]
impl Registrant for Reporter {
    fn worker(&self) -> Worker {
        Worker {
            id: self.id.0,
            address: self.address.to_string(),
            capacity: self.engine.store.tiers().iter().map(|t| t.quota).sum(),
            joined_s: self.joined_s.load(Relaxed),
            zone: Some(self.engine.sources.view().topology.zone().clone()),
        }
    }

    fn set_joined_s(&self, joined_s: u64) {
        self.joined_s.store(joined_s, Relaxed);
        identity::set_joined_s(self.data_dir.path(), joined_s);
    }

    fn doubt_ids(&self) {
        self.engine.store.doubt_ids();
    }

    fn set_level(&self, level: forebay_types::Level) {
        *self.engine.sources.level.lock() = level;
    }

    fn set_first_inos(&self, era: Ino, term: Ino) {
        self.engine.store.set_first_ino(era);
        self.engine.store.set_inherited_below(term);
    }

    fn cluster(&self) -> Option<String> {
        self.data_dir.cluster()
    }

    fn bind(&self, cluster: &str) -> anyhow::Result<()> {
        self.data_dir.bind(cluster)?;
        Ok(self.data_dir.require(Level::FLOOR)?)
    }

    fn tiers(&self) -> Vec<Tier> {
        let tiers = self.engine.store.tiers().into_iter().map(|tier| {
            let bound = tier.bound.unwrap_or_default();
            Tier {
                medium: tier.medium.to_string(),
                dir: tier.dir.display().to_string(),
                quota: tier.quota,
                used: tier.used,
                files: tier.files,
                fault: tier.fault.unwrap_or_default(),
                bound: bound.cause.to_owned(),
                bound_remedy: bound.remedy,
            }
        });
        tiers.collect()
    }

    fn counters(&self) -> WorkerCounters {
        // In this order, because a dirty file becomes an unsent one when its mount is removed.
        let dirty = self.engine.dirty.table.lock().unstored().count();
        let mut counters = self.engine.metrics.report(&self.engine.store);
        counters.unsent_files += dirty as u64;
        counters
    }

    fn mounts(&self) -> Vec<MountCounters> {
        let mut mounts = BTreeMap::<MountId, MountCounters>::new();
        for (share, bytes) in self.engine.store.shares() {
            let add = |counters: &mut MountCounters| {
                counters.cached_bytes += bytes.cached;
                counters.outdated_bytes += bytes.outdated;
                counters.home_bytes += bytes.home;
            };
            add(mounts.entry(share.mount).or_default());
            if share.claim.is_some() && bytes.cached > 0 {
                add(row_of(&mut mounts, &share));
            }
        }
        let statuses = self.engine.store.tenant_statuses().into_iter();
        for (share, status) in statuses.filter(|(_, it)| *it != TenantStatus::default()) {
            let counters = row_of(&mut mounts, &share);
            counters.tenant_cached_bytes = status.cached;
            counters.tenant_pinned_bytes = status.pinned;
            counters.at_cache_limit = status.is_full;
            counters.at_pin_limit = status.has_refused_pin;
        }
        let activity = &self.engine.sources.activity;
        let view = self.engine.sources.view();
        activity.forget_idle_files();
        activity.set_capacity(self.worker().capacity);
        let exists = |mount| view.mounts.contains_key(&mount);
        // The claims first, so that their mounts have at least as much.
        let of_claims =
            activity.traffic_of_claims(|mount, key| self.engine.sources.share(mount, key));
        let of_mounts = activity.traffic(exists).into_iter();
        for (share, traffic) in of_mounts
            .map(|(mount, it)| (mount.into(), it))
            .chain(of_claims)
        {
            let counters = row_of(&mut mounts, &share);
            counters.opens = traffic.opens;
            counters.opens_whole = traffic.opens_whole;
            counters.traffic = Some(traffic);
        }
        for (mount, reads) in self.engine.sources.failed_reads() {
            mounts.entry(mount).or_default().failed_reads = reads;
        }
        for (mount, ids) in activity.secondaries.by_mount(exists) {
            mounts.entry(mount).or_default().secondaries.extend(ids);
        }
        for mount in self.engine.sources.throttled() {
            mounts.entry(mount).or_default().is_throttled = true;
        }
        for (id, spec) in &view.topology.mounts {
            mounts.entry(*id).or_default().settings =
                settings_digest(spec, spec.credentials.as_ref());
        }
        for (mount, dirty) in self.engine.dirty.table.lock().report() {
            mounts
                .entry(self.engine.drafts.present(mount))
                .or_default()
                .dirty
                .extend(dirty);
        }
        let row = |(mount, counters): (MountId, MountCounters)| MountCounters {
            mount: mount.0,
            ..counters
        };
        mounts.into_iter().map(row).collect()
    }

    async fn topology_outdated(&self) {
        self.engine.sources.outdated().await;
    }

    async fn apply_topology(&self, topology: &Arc<Topology>) {
        if self.data_dir.cluster().as_ref() != Some(&topology.cluster) {
            tracing::error!(
                cluster = topology.cluster,
                "the master belongs to another cluster than this worker; ignoring its topology"
            );
            return;
        }
        let view = self.engine.sources.view();
        let mounts = mounted_stores(&view.mounts, &topology.mounts, &self.open);
        let first = view.topology.cluster.is_empty();
        let removed = view.mounts.keys().any(|id| !mounts.contains_key(id));
        for (id, former) in &view.mounts {
            if !mounts.contains_key(id) {
                self.engine
                    .drafts
                    .lost_mounts
                    .note(&self.master, *id, former.spec())
                    .await;
            }
        }
        let settings = self.rules.apply(&self.engine, &view, topology);
        let store = self.engine.store.clone();
        let tenants = tenants(topology, &settings);
        let quotas = quotas(&settings);
        self.engine
            .disk
            .blocking(move || store.set_tenants(tenants, quotas))
            .await;
        self.engine.sources.set_view(View {
            topology: topology.clone(),
            mounts,
            settings,
        });
        self.homes.follow(topology);
        let workers = topology.workers.len() as i64;
        self.engine.metrics.cluster_workers.set(workers);
        if first || removed {
            self.rules.mount_removed();
        }
    }
}

/// The row of a claim, or else that of its mount.
fn row_of<'a>(
    mounts: &'a mut BTreeMap<MountId, MountCounters>,
    share: &Share,
) -> &'a mut MountCounters {
    let row = mounts.entry(share.mount).or_default();
    match &share.claim {
        Some(claim) => row.claims.entry(claim.to_string()).or_default(),
        None => row,
    }
}

/// The under stores of a mount table. A store in use is kept as long as its settings stay the same.
fn mounted_stores(
    old: &HashMap<MountId, Arc<MountedStore>>,
    table: &[(MountId, ShownMount)],
    open: &OpenStore,
) -> HashMap<MountId, Arc<MountedStore>> {
    let row = |(id, spec): &(MountId, ShownMount)| {
        let kept = old.get(id).filter(|m| m.spec().same_store(spec));
        let new = || Arc::new(MountedStore::new(*id, spec.clone(), open.clone()));
        (*id, kept.cloned().unwrap_or_else(new))
    };
    table.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_under_store_is_opened_again_only_when_its_settings_change() {
        let spec = |uri: &str, credentials: &'static str| ShownMount {
            path: "/".to_owned(),
            uri: uri.to_owned(),
            options: BTreeMap::new(),
            sync: forebay_types::SyncPolicy::Never,
            credentials: Some(forebay_types::SealedId(credentials.into())),
        };
        let open: OpenStore = Arc::new(|_, _| unreachable!("no store is opened"));
        let opened = |old: &_, spec| mounted_stores(old, &[(MountId(1), spec)], &open);
        let same =
            |a: &HashMap<_, _>, b: &HashMap<_, _>| Arc::ptr_eq(&a[&MountId(1)], &b[&MountId(1)]);
        let first = opened(&HashMap::new(), spec("s3://a", "x"));
        assert!(same(&first, &opened(&first, spec("s3://a", "x"))));
        assert!(!same(&first, &opened(&first, spec("s3://b", "x"))));
        assert!(!same(&first, &opened(&first, spec("s3://a", "y"))));
    }
}
