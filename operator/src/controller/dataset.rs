//! Reconciles Datasets.

use crate::{
    admission::placements::Placements,
    apply::Applier,
    clock,
    error::{Error, Result},
    event::Events,
    informers::{
        Informers,
        secrets::{Secrets, User},
    },
    masters::{
        calls::{JOB_INTERVAL, MountCalls, run_volume_job},
        group::MasterGroup,
        monitor::MasterMonitor,
    },
    plan::{
        cluster::observed_pod::ObservedPod,
        condition,
        dataset::{
            self, Masters, Observed, Plan, default_cluster, events::Endpoint, own_claim, placement,
            volume,
        },
        name::{DATASET, Key, Names, cluster_of, label, uid},
        object::{Kind, Object},
        reason::Reason,
        view::View,
    },
    status::StatusWriter,
    tokens::TokenCache,
};
use forebay_crds::{CacheCluster, Dataset, DatasetStatus};
use futures::future::join_all;
use k8s_openapi::{
    api::core::v1::{LimitRange, PersistentVolume, PersistentVolumeClaim},
    jiff::Timestamp,
};
use kube::{Api, Client, api::ListParams, runtime::reflector::ObjectRef as Ref};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How soon a token is requested again after a failure. ServiceAccounts are not watched.
const TOKEN_RETRY: Duration = Duration::from_secs(10);

pub(crate) struct DatasetController {
    pub(crate) client: Client,
    pub(crate) informers: Arc<Informers>,
    pub(crate) applier: Arc<Applier>,
    pub(crate) status: StatusWriter,
    pub(crate) events: Events,
    pub(crate) secrets: Secrets,
    pub(crate) tokens: TokenCache,
    pub(crate) monitor: Arc<MasterMonitor>,
    pub(crate) calls: Arc<MountCalls>,
    pub(crate) placements: Arc<Placements>,
    pub(crate) webhook: Option<Endpoint>,
    /// When this operator became the leader.
    pub(crate) started: Timestamp,
}

impl DatasetController {
    pub(crate) async fn reconcile(&self, dataset: Arc<Dataset>) -> Result<Option<Duration>> {
        let key = Key::of(&*dataset);
        let uid = uid(&*dataset);
        let tokens = self
            .tokens
            .of(&uid, &key.namespace, dataset::auth::tokens(&dataset))
            .await;
        let cluster = cluster_of(&dataset);
        let unreadable = &self.informers.unreadable;
        let volume = Key::new("", volume::name(&uid));
        let unreadable = (unreadable.get::<CacheCluster>(&cluster))
            .or_else(|| unreadable.get::<PersistentVolume>(&volume))
            .or_else(|| unreadable.get::<PersistentVolumeClaim>(&key));
        if let Some(unreadable) = unreadable {
            let plan = dataset::wait_for(&dataset, &unreadable);
            return self.carry_out(&dataset, &key, &uid, None, plan).await;
        }
        let cluster =
            (self.informers.clusters).get(&Ref::new(&cluster.name).within(&cluster.namespace));
        if cluster.is_none() && self.assign_default_cluster(&dataset).await? {
            // The new status requeues it.
            return Ok(None);
        }
        let masters = cluster.as_deref();
        let masters =
            masters.and_then(|cluster| self.monitor.get(&crate::plan::name::uid(cluster)));
        // Read before the view, which may be replaced in between.
        let is_observed = masters.as_ref().is_some_and(|m| m.is_observed());
        let view = masters.as_ref().map(|masters| masters.view());
        let nodes = match (&cluster, &view) {
            (Some(cluster), Some(view)) => self.nodes(&dataset, cluster, view),
            _ => BTreeMap::new(),
        };
        let secrets = self.secrets(&dataset, &key);
        let deleting = dataset.metadata.deletion_timestamp.is_some();
        let loading = |secret: &dataset::Secret| matches!(secret, dataset::Secret::Loading);
        let unknown =
            cluster.is_some() && !is_observed || !deleting && secrets.values().any(loading);
        if unknown && dataset.status.is_some() {
            // An operator that has just started must not report what it does not know yet. The
            // masters' response and the Secrets requeue the object.
            return Ok(None);
        }
        let grace = view.as_ref().and_then(|view| view.grace(clock::now()));
        if grace.is_some() && !deleting && dataset.status.is_some() {
            return Ok(grace);
        }
        let attempts = self.calls.of(&uid, dataset.metadata.generation);
        let volume = self.informers.own_volume(&uid);
        let claim = (self.informers.claims).get(&Ref::new(&key.name).within(&key.namespace));
        let claim = claim.filter(|claim| {
            label(&claim.metadata, DATASET) == Some(&uid)
                || !deleting && own_claim::is_leftover(claim)
        });
        let named = claim
            .as_ref()
            .and_then(|claim| claim.spec.as_ref()?.volume_name.as_ref());
        let named_volume = named.and_then(|name| self.informers.volumes.get(name));
        let least_sizes = if claim.is_none() && cluster.is_some() && !deleting {
            self.least_sizes(&key.namespace).await
        } else {
            Vec::new()
        };
        let user_volumes = self.informers.user_volumes(&uid);
        let is_outdated = volume
            .as_ref()
            .is_some_and(|volume| own_claim::is_outdated(&dataset, volume));
        let mut plan = dataset::plan(&Observed {
            dataset: &dataset,
            cluster: cluster.as_deref(),
            masters: match &view {
                Some(view) if view.quorum.is_some() => Masters::Leading {
                    table: &view.table,
                    workers: view.live_workers().len(),
                    problems: &view.problems,
                    usage: &view.usage,
                    nodes: &nodes,
                    has_loss: view.loss.is_some(),
                },
                Some(view) => Masters::NoLeader {
                    since: view.leaderless_since.unwrap_or(view.seen),
                },
                None => Masters::NoLeader {
                    since: self.started,
                },
            },
            key: masters
                .as_ref()
                .and_then(|masters| masters.settings().key)
                .as_deref(),
            secrets: &secrets,
            tokens: &tokens,
            webhook: self.webhook.as_ref(),
            attempts: &attempts,
            volume: volume.as_deref(),
            claim: claim.as_deref(),
            named_volume: named_volume.as_deref(),
            is_used: (deleting || is_outdated) && claim.is_some() && self.informers.is_used(&key),
            least_sizes: &least_sizes,
            user_volumes: &user_volumes,
            now: clock::now(),
        });
        if tokens.values().any(std::result::Result::is_err) {
            plan.requeue_after.get_or_insert(TOKEN_RETRY);
        }
        self.carry_out(&dataset, &key, &uid, masters.as_ref(), plan)
            .await
    }

    async fn carry_out(
        &self,
        dataset: &Dataset,
        key: &Key,
        uid: &str,
        masters: Option<&Arc<MasterGroup>>,
        mut plan: Plan,
    ) -> Result<Option<Duration>> {
        if let Some((reason, note)) = &plan.note {
            self.events.emit(dataset, false, *reason, note).await;
        }
        let deleting = dataset.metadata.deletion_timestamp.is_some();
        if deleting && !plan.finalizer {
            let user = User::Dataset(key.clone());
            self.secrets.refer(&user, &BTreeSet::new());
            self.calls.forget(uid);
            self.tokens.forget(uid);
            self.applier.forget(Kind::ConfigMap, &placement::key(key));
            self.placements.forget(key);
            self.status.set_finalizer(dataset, false).await?;
            return Ok(None);
        }
        let mut done = Ok(());
        if plan.finalizer && !deleting {
            self.status.set_finalizer(dataset, true).await?;
        }
        for object in &plan.apply {
            match self.applier.apply(object).await {
                // A LimitRange that is younger than the claim refuses every change of it.
                Err(error)
                    if error.reason() == Reason::Forbidden && self.has_claim(object, uid) =>
                {
                    tracing::debug!(dataset = %key, %error, "the claim stays as it is");
                }
                applied => done = applied,
            }
            if done.is_err() {
                break;
            }
        }
        if let Some(placement) = &plan.placement {
            self.placements.put(key, placement);
            for object in placement::objects(dataset, placement) {
                match self.applier.apply(&object.into()).await {
                    // Pods can read the Dataset without it.
                    Err(error) if error.is_refusal() => {
                        tracing::warn!(dataset = %key, %error, "cannot publish the nodes that cache the Dataset");
                    }
                    placed => done = done.and(placed),
                }
            }
        }
        if let Some(masters) = masters {
            reclaim(masters, &mut plan).await;
        }
        for act in &plan.volume {
            let acted = self.applier.change_volume(act).await;
            done = done.and(acted);
        }
        if let Some(masters) = masters {
            for call in plan.calls.drain(..) {
                self.calls.start(key, uid, masters, call);
            }
        }
        if let Err(error) = &done
            && error.is_refusal()
            && let Some(ready) = plan.findings.first_mut()
        {
            *ready = condition::Finding::no(condition::READY, error.reason(), error.to_string());
        }
        self.write_status(dataset, &plan).await?;
        done.map(|()| plan.requeue_after)
    }

    async fn write_status(&self, dataset: &Dataset, plan: &Plan) -> Result<()> {
        let before = dataset.status.as_ref();
        let conditions = before.map_or_default(|s| s.conditions.as_slice());
        let generation = dataset.metadata.generation;
        let findings = condition::with_progress(&plan.findings, false);
        let status = DatasetStatus {
            observed_generation: generation,
            default_cluster: before.and_then(|it| it.default_cluster.clone()),
            conditions: condition::merge(conditions, &findings, generation, clock::now()),
            ..plan.figures.clone()
        };
        self.status.write(dataset, before, &status).await?;
        for finding in condition::transitions(conditions, &plan.findings) {
            self.events.emit_transition(dataset, finding).await;
        }
        Ok(())
    }

    /// Records a default cluster in the status of a Dataset whose own one is not in the cache. Returns whether it did.
    async fn assign_default_cluster(&self, dataset: &Dataset) -> Result<bool> {
        let clusters = self.informers.clusters.state();
        let volume = self.informers.own_volume(&uid(dataset));
        let Some(chosen) = default_cluster::choose(dataset, &clusters, volume.as_deref()) else {
            return Ok(false);
        };
        // The choice is final, and the watch may lack a cluster that was applied together with the Dataset.
        let own = cluster_of(dataset);
        let api = Api::<CacheCluster>::namespaced(self.client.clone(), &own.namespace);
        let found = api.get_metadata_opt(&own.name).await;
        if found
            .map_err(Error::api(format!("cannot read CacheCluster {own}")))?
            .is_some()
        {
            return Ok(false);
        }
        let status = DatasetStatus {
            default_cluster: Some(chosen),
            ..dataset.status.clone().unwrap_or_default()
        };
        self.status.write(dataset, None, &status).await?;
        Ok(true)
    }

    /// Whether an object is the claim of the Dataset with that uid, and exists.
    fn has_claim(&self, object: &Object, uid: &str) -> bool {
        let there = self.informers.metadata(object.kind(), &object.key());
        object.kind() == Kind::PersistentVolumeClaim
            && there.is_some_and(|there| label(&there, DATASET) == Some(uid))
    }

    /// The minimum sizes that the LimitRanges of a namespace demand of claims. If they cannot be read, the API server names
    /// the limit when it refuses the claim.
    async fn least_sizes(&self, namespace: &str) -> Vec<String> {
        let api = Api::<LimitRange>::namespaced(self.client.clone(), namespace);
        let ranges = api.list(&ListParams::default()).await;
        let ranges = ranges.inspect_err(|error| tracing::debug!(%error, "cannot list LimitRanges"));
        let limits = ranges
            .into_iter()
            .flatten()
            .filter_map(|range| range.spec)
            .flat_map(|spec| spec.limits);
        let limits = limits.filter(|limit| limit.type_ == "PersistentVolumeClaim");
        limits
            .filter_map(|limit| Some(limit.min?.remove("storage")?.0))
            .collect()
    }

    /// The nodes of workers that cache files of a Dataset.
    fn nodes(
        &self,
        dataset: &Dataset,
        cluster: &CacheCluster,
        view: &View,
    ) -> BTreeMap<u64, String> {
        let Some(held) = placement::held(dataset, &view.usage) else {
            return BTreeMap::new();
        };
        let holders = view.workers.iter();
        let holders = holders.filter(|worker| held.workers.contains_key(&worker.id));
        let holders: BTreeMap<&str, u64> = holders.map(|w| (w.address.as_str(), w.id)).collect();
        let pods = self.informers.pods_of(&Names::of(cluster));
        let node = |pod: &Arc<ObservedPod>| {
            let worker = holders.get(pod.worker_address()?.as_str())?;
            Some((*worker, pod.spec.node_name.clone()?))
        };
        pods.iter().filter_map(node).collect()
    }

    /// The Secrets that the mounts refer to, by name.
    fn secrets(&self, dataset: &Dataset, key: &Key) -> BTreeMap<String, dataset::Secret> {
        let names = dataset::auth::secrets(dataset).map(|name| Key::new(&key.namespace, name));
        let seen = self
            .secrets
            .refer(&User::Dataset(key.clone()), &names.collect());
        let seen = seen.into_iter();
        seen.map(|(key, seen)| (key.name, seen.credentials()))
            .collect()
    }
}

/// Has the masters delete the directories of deleted claims, and adds what follows to the plan.
async fn reclaim(masters: &MasterGroup, plan: &mut Plan) {
    let jobs = std::mem::take(&mut plan.reclaim).into_iter();
    let jobs = jobs
        .map(|(job, then)| async { (job.path.clone(), run_volume_job(masters, job).await, then) });
    for (path, done, then) in join_all(jobs).await {
        plan.requeue_after = Some(
            plan.requeue_after
                .unwrap_or(Duration::MAX)
                .min(JOB_INTERVAL),
        );
        match done {
            Ok(true) => plan.volume.push(then),
            Ok(false) => {}
            Err(error) => {
                let message = format!(
                    "cannot delete {path}: {error}; to keep the files, set the reclaim policy of its volume to Retain"
                );
                if let Some(degraded) = plan
                    .findings
                    .iter_mut()
                    .find(|f| f.kind == condition::DEGRADED && !f.holds)
                {
                    *degraded =
                        condition::Finding::yes(condition::DEGRADED, Reason::DeleteFailed, message);
                }
            }
        }
    }
}
