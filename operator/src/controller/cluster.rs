//! Reconciles CacheClusters.

use crate::{
    apply::Applier,
    clock,
    controller::{
        gateway_keys::KeyWriter,
        related::{Related, by_group},
    },
    error::{Error, Result, has_code},
    event::Events,
    informers::{
        Informers,
        secrets::{Secrets, User},
    },
    masters::{
        calls,
        group::{MasterGroup, Settings},
        monitor::MasterMonitor,
    },
    metrics::Metrics,
    plan::{
        admission::host_path::HostPaths,
        adoption::is_of_another,
        cluster::{self, Plan, backup, footprint, observed::Observed, user},
        condition,
        dataset::{self, auth::Sources, mount::Fault},
        gateway::{self, buckets, keys, objects::TRAFFIC_DISTRIBUTION},
        name::{CLUSTER, COMPONENT, Key, MANAGED_BY, MANAGER, Names, labels, owner, uid},
        object::Kind,
        reason::Reason,
        secret::{Contents, SecretState},
    },
    status::StatusWriter,
    tokens::TokenCache,
};
use forebay_crds::{CacheCluster, Dataset, ObjectRef};
use forebay_seal::{SealError, SealKey};
use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::StatefulSet,
        core::v1::{LocalObjectReference, Namespace, Pod, Secret},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
    jiff::{SignedDuration, Timestamp},
};
use kube::{
    Api, Client, ResourceExt,
    api::{Patch, PatchParams, PostParams},
    runtime::reflector::ObjectRef as Ref,
};
use parking_lot::Mutex;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::timeout;

/// Timeout of calls to masters.
const CALL: Duration = Duration::from_secs(8);
/// Requeue interval while pods are missing. Kubernetes reports the reason later, in events, which the
/// operator does not watch. Also while Secrets are refused.
const MISSING_INTERVAL: Duration = Duration::from_secs(10);
/// Requeue interval while the quorum changes.
const QUORUM_INTERVAL: Duration = Duration::from_secs(1);
/// How often the key for credentials is rotated.
const ROTATION: SignedDuration = SignedDuration::from_hours(30 * 24);
/// Annotation of its Secret with the time of the last rotation. Removing it causes the next one.
const ROTATED_AT: &str = "forebay.io/rotated-at";

pub(crate) struct ClusterController {
    pub(crate) client: Client,
    pub(crate) informers: Arc<Informers>,
    pub(crate) applier: Arc<Applier>,
    pub(crate) status: StatusWriter,
    pub(crate) events: Events,
    pub(crate) secrets: Secrets,
    pub(crate) tokens: TokenCache,
    pub(crate) monitor: Arc<MasterMonitor>,
    pub(crate) metrics: Arc<Metrics>,
    /// Certificate of the authority for masters and workers, in PEM.
    pub(crate) authority: String,
    pub(crate) image: String,
    pub(crate) pull_secrets: Vec<LocalObjectReference>,
    pub(crate) priority_class: Option<String>,
    pub(crate) architecture: Option<String>,
    /// The operator's own namespace.
    pub(crate) system: String,
    /// The first address of each pod is one of IPv6, as is that of this one.
    pub(crate) is_ipv6: bool,
    pub(crate) host_paths: HostPaths,
    /// Why volumes could not be expanded, by the uid of the cluster.
    pub(crate) not_grown: Mutex<BTreeMap<String, String>>,
    /// Whether the API server has refused `trafficDistribution: PreferSameNode`.
    pub(crate) lacks_same_node: AtomicBool,
}

impl ClusterController {
    pub(crate) async fn reconcile(&self, cluster: Arc<CacheCluster>) -> Result<Option<Duration>> {
        self.sweep();
        let cluster = cluster::scheduling::on_architecture(cluster, self.architecture.as_deref());
        let key = Key::of(&*cluster);
        let names = Names::of(&cluster);
        let user = User::Cluster(key.clone());
        let seal_key = cluster::seal_key(&cluster);
        let tenants = match cluster.spec.gateway {
            Some(_) => buckets::tenants(&self.informers.volumes_of(&names)),
            None => BTreeSet::new(),
        };
        let watched = keys::watched(&cluster, &tenants).into_iter();
        let watched = watched.map(|slot| slot.secret).chain([seal_key.clone()]);
        let of_backups = backup::secrets(&cluster).map(|name| Key::new(&key.namespace, name));
        let of_backups: Vec<Key> = of_backups.collect();
        let mut secrets = self
            .secrets
            .refer(&user, &watched.chain(of_backups.clone()).collect());
        let of_backups = of_backups
            .into_iter()
            .filter_map(|key| Some((key.name.clone(), secrets.get(&key)?.credentials())));
        let of_backups = of_backups.collect();
        let tokens = backup::tokens(&cluster).collect();
        let tokens = self.tokens.of(&names.uid, &key.namespace, tokens).await;
        let seal = match secrets.remove(&seal_key).unwrap_or(SecretState::Loading) {
            // Its former cluster may still run, and would share the key. The next round creates another one.
            SecretState::Present(seal) if is_of_another(&seal.labels, &names) => {
                self.applier
                    .delete_restored::<Secret>(&seal_key, &seal.uid)
                    .await?;
                SecretState::Loading
            }
            seal => seal,
        };
        let masters = self.masters(&cluster, &names, &seal);
        // Read before the view, which may be replaced in between.
        let is_observed = masters.is_observed();
        let view = masters.view();
        let settings = masters.settings();
        let tasks = masters.tasks.lock().clone();
        let seen = Related::new(&self.informers, &names);
        for pod in &seen.leftover_pods {
            self.applier
                .delete_restored::<Pod>(&Key::of(&**pod), &uid(&**pod))
                .await?;
        }
        let not_grown = self.not_grown.lock().get(&names.uid).cloned();
        let short = seen.short_of_pods();
        let refused = self.refused(&short).await;
        let admitted = seen
            .masters
            .as_deref()
            .filter(|_| !refused.contains_key(&names.master()));
        let master_user = self.master_user(&key.namespace, admitted).await?;
        let footprint = footprint::key(&names, &self.system);
        let footprint = Ref::new(&footprint.name).within(&footprint.namespace);
        let footprint = self.informers.config_maps.get(&footprint);
        let mut observed = Observed {
            cluster: &cluster,
            users: self.users(&cluster),
            claimants: self.claimants(&names),
            datasets: &seen.datasets,
            unreadable: self.informers.unreadable.of::<Dataset>(),
            seal: match &seal {
                SecretState::Present(contents) => Some(&contents.uid),
                _ => None,
            },
            masters: seen.masters.as_deref(),
            master_user,
            workers: by_group(&seen.workers),
            gateway: gateway::Observed {
                tenants,
                secrets,
                clusters: self.cluster_uids(),
                authority: &self.authority,
                sets: by_group(&seen.gateways),
                not_delivered: masters.gateway_fault(),
                not_written: Vec::new(),
                lacks_same_node: self.lacks_same_node.load(Ordering::Relaxed),
            },
            refused: &refused,
            erasing: self.informers.is_erased(&names, &self.system),
            footprint: footprint.as_deref(),
            is_deleted_node: &|node| self.informers.is_deleted_node(node),
            pods: seen.pods.iter().map(|pod| &**pod).collect(),
            claims: seen.claims.iter().map(|claim| &**claim).collect(),
            not_grown: not_grown.as_deref(),
            not_applied: key_fault(&seal, &seal_key),
            namespace_ends: false,
            view: &view,
            tasks,
            sources: Sources {
                namespace: key.namespace.clone(),
                default: None,
                secrets: &of_backups,
                tokens: &tokens,
                key: settings.key.as_deref(),
            },
            now: clock::now(),
            authority: &self.authority,
            image: &self.image,
            pull_secrets: &self.pull_secrets,
            priority_class: self.priority_class.as_deref(),
            system: &self.system,
            is_ipv6: self.is_ipv6,
            host_paths: &self.host_paths,
        };
        let mut plan = cluster::plan(&observed);
        let mut done = self.carry_out(&cluster, &plan, &seal, &masters).await;
        let lacks_same_node = done
            .as_ref()
            .is_err_and(|e| e.rejects(TRAFFIC_DISTRIBUTION));
        if lacks_same_node && !observed.gateway.lacks_same_node {
            self.lacks_same_node.store(true, Ordering::Relaxed);
            return Ok(Some(Duration::ZERO));
        }
        if let Err(error) = &done
            && error.is_refusal()
        {
            observed.not_applied = Some((error.reason(), error.to_string()));
            observed.namespace_ends = error.is_namespace_ending();
            let stayed = plan.finalizer;
            plan = cluster::plan(&observed);
            if stayed && !plan.finalizer {
                done = self.carry_out(&cluster, &plan, &seal, &masters).await;
            }
        }
        let writer = KeyWriter {
            client: &self.client,
            metrics: &self.metrics,
            names: &names,
        };
        let (refusals, others): (Vec<_>, Vec<_>) = (writer.carry_out(&plan.keys.actions).await)
            .into_iter()
            .partition(Error::is_refusal);
        let done = done.and(others.into_iter().next().map_or(Ok(()), Err));
        if !refusals.is_empty() {
            let fault = |error: &Error| Fault {
                reason: error.reason(),
                message: error.to_string(),
            };
            observed.gateway.not_written = refusals.iter().map(fault).collect();
            plan = cluster::plan(&observed);
        }
        if !plan.finalizer && done.is_ok() && !plan.keys.is_loading {
            if let Some((reason, note)) = &plan.note {
                self.events.emit(&*cluster, false, *reason, note).await;
            }
            self.secrets.refer(&user, &BTreeSet::new());
            self.not_grown.lock().remove(&names.uid);
            self.tokens.forget(&names.uid);
            self.status.set_finalizer(&*cluster, false).await?;
            return Ok(None);
        }
        let grace = view.grace(clock::now());
        // An operator that has just started must not report what it does not know yet. The first
        // response of the masters requeues the object.
        if is_observed && grace.is_none() || cluster.status.is_none() {
            self.write_status(&cluster, &mut plan).await?;
        }
        let look = (!short.is_empty() || !refusals.is_empty()).then_some(MISSING_INTERVAL);
        let again = plan
            .requeue_after
            .into_iter()
            .chain(grace)
            .chain(look)
            .min();
        done.map(|()| plan.step.map(|_| QUORUM_INTERVAL).or(again))
    }

    /// Why these StatefulSets and DaemonSets have fewer pods than they should, by name: quotas, Pod
    /// Security and other admission only tell the controllers that create pods, which report it as events.
    async fn refused(&self, short: &[&ObjectMeta]) -> BTreeMap<String, String> {
        let mut refused = BTreeMap::new();
        for set in short {
            if let Some(why) = self.events.refusal(set).await {
                refused.insert(set.name.clone().unwrap_or_default(), why);
            }
        }
        refused
    }

    /// Masters keep their user while their pods are `admitted`, so a cluster at rest needs no request.
    async fn master_user(
        &self,
        namespace: &str,
        admitted: Option<&StatefulSet>,
    ) -> Result<user::User> {
        if let Some(user) = admitted.and_then(user::User::of_masters) {
            return Ok(user);
        }
        let found = Api::<Namespace>::all(self.client.clone())
            .get_status(namespace)
            .await;
        let found = found.map_err(Error::api(format!("cannot read namespace {namespace}")))?;
        Ok(user::User::of_namespace(found.annotations()))
    }

    async fn carry_out(
        &self,
        cluster: &CacheCluster,
        plan: &Plan,
        seal: &SecretState,
        masters: &Arc<MasterGroup>,
    ) -> Result<()> {
        if cluster.metadata.deletion_timestamp.is_none() {
            self.status.set_finalizer(cluster, true).await?;
        }
        if plan.finalizer {
            // The garbage collector would go on deleting the parts that are created again. An admission policy refuses most
            // such deletions.
            self.status
                .remove_finalizer(cluster, "foregroundDeletion")
                .await?;
        }
        let is_due = plan.backup_due.is_some_and(|at| at <= clock::now());
        self.metrics
            .backup_due(Key::of(cluster).to_string(), is_due);
        *masters.backup_due_s.lock() = Some(plan.backup_due.map_or(0, Timestamp::as_second));
        if let Some(task) = &plan.task {
            self.monitor.start(masters, task.clone());
        }
        if matches!(seal, SecretState::Absent) && plan.finalizer {
            self.create_key(cluster).await?;
        }
        // Before the objects, which may end the workers that it records.
        if let Some(footprint) = &plan.footprint {
            self.applier.apply(&footprint.clone().into()).await?;
        }
        for claim in &plan.adopt {
            let change = json!({"metadata": {"labels": {CLUSTER: uid(cluster)}}});
            self.applier
                .merge(Kind::PersistentVolumeClaim, claim, &change)
                .await?;
        }
        if let Some(objects) = &plan.apply {
            for object in objects {
                self.applier.apply(object).await?;
            }
            let mut kept = cluster::names(objects);
            kept.extend(plan.keep.iter().cloned());
            self.applier.prune(&Names::of(cluster), &kept).await?;
        }
        if let Some((key, uid)) = &plan.spent_footprint {
            self.applier.delete(Kind::ConfigMap, key, uid).await?;
        }
        for volume in &plan.volumes {
            self.applier.change_volume(volume).await?;
        }
        self.grow(cluster, plan).await?;
        if let Some(step) = plan.step {
            let stepped = timeout(CALL, calls::step(masters, step)).await;
            tracing::info!(?step, ?stepped, cluster = %Key::of(cluster), "changing the quorum");
        }
        for path in &plan.unmount {
            let unmounted = timeout(CALL, calls::unmount(masters, path, true)).await;
            tracing::info!(path, ?unmounted, "unmounting a deleted Dataset");
        }
        if let SecretState::Present(secret) = seal
            && cluster.metadata.deletion_timestamp.is_none()
        {
            self.rotate_key(cluster, secret).await?;
        }
        Ok(())
    }

    async fn write_status(&self, cluster: &CacheCluster, plan: &mut Plan) -> Result<()> {
        let before = cluster.status.as_ref();
        let conditions = before.map_or_default(|s| s.conditions.as_slice());
        let generation = cluster.metadata.generation;
        let findings = condition::with_progress(&plan.findings, plan.is_rolling);
        plan.status.conditions = condition::merge(conditions, &findings, generation, clock::now());
        self.status.write(cluster, before, &plan.status).await?;
        for finding in condition::transitions(conditions, &plan.findings) {
            self.events.emit_transition(cluster, finding).await;
        }
        if let Some((reason, note)) = plan.note.as_ref().filter(|_| plan.finalizer) {
            self.events.emit(cluster, false, *reason, note).await;
        }
        Ok(())
    }

    /// The masters, which are monitored from now on.
    fn masters(
        &self,
        cluster: &CacheCluster,
        names: &Names,
        seal: &SecretState,
    ) -> Arc<MasterGroup> {
        let set = (self.informers.stateful_sets)
            .get(&Ref::new(&names.master()).within(&names.key.namespace));
        let have = set.and_then(|set| set.spec.as_ref()?.replicas).unwrap_or(0);
        let have = u32::try_from(have).unwrap_or(0);
        let key = match seal {
            SecretState::Present(contents) => key_in(contents).ok().map(Arc::new),
            _ => None,
        };
        let replicas = have.max(cluster.spec.masters.replicas);
        let key_known = !matches!(seal, SecretState::Loading);
        self.monitor
            .monitor(names, Settings { replicas, key }, key_known)
    }

    /// Datasets that refer to a cluster and may use it. Others must not block its deletion.
    fn users(&self, cluster: &CacheCluster) -> Vec<ObjectRef> {
        let granted = |dataset: &Arc<Dataset>| {
            dataset::may_use(cluster, &dataset.namespace().unwrap_or_default())
                || dataset::is_granted(
                    dataset,
                    cluster,
                    self.informers.own_volume(&uid(&**dataset)).as_deref(),
                )
        };
        let users = self.informers.users(&Key::of(cluster)).into_iter();
        let users = users.filter(granted).map(|dataset| {
            let key = Key::of(&*dataset);
            ObjectRef {
                namespace: key.namespace,
                name: key.name,
            }
        });
        users.collect()
    }

    fn claimants(&self, names: &Names) -> BTreeSet<String> {
        let volumes = self.informers.volumes_of(names).into_iter();
        let provisioned = volumes.filter(|it| dataset::volume::provisioned_directory(it).is_some());
        let claims = provisioned.filter_map(|it| dataset::volume::holder(&it));
        claims.map(|claim| claim.namespace).collect()
    }

    /// `None`: a CacheCluster cannot be read.
    fn cluster_uids(&self) -> Option<BTreeSet<String>> {
        let are_readable = self.informers.unreadable.of::<CacheCluster>().is_empty();
        let clusters = self.informers.clusters.state();
        are_readable.then(|| clusters.iter().map(|cluster| uid(&**cluster)).collect())
    }

    fn sweep(&self) {
        self.monitor.sweep(|key, uid| {
            let cluster = Ref::new(&key.name).within(&key.namespace);
            let there = self.informers.clusters.get(&cluster);
            there.is_some_and(|there| there.uid().as_deref() == Some(uid))
        });
    }

    /// Rotates the key for credentials, if that is due. Datasets then seal theirs again.
    async fn rotate_key(&self, cluster: &CacheCluster, secret: &Contents) -> Result<()> {
        let now = clock::now();
        let last = secret
            .annotations
            .get(ROTATED_AT)
            .and_then(|at| at.parse::<Timestamp>().ok());
        let is_due = last.is_none_or(|last| now.duration_since(last) >= ROTATION);
        let Some(key) = key_in(secret).ok().filter(|_| is_due) else {
            return Ok(());
        };
        // With the version, an outdated observation cannot rotate twice.
        let change = Patch::Merge(json!({
            "metadata": {"resourceVersion": secret.version, "annotations": {ROTATED_AT: now.to_string()}},
            "data": {"key": ByteString(key.rotated()?)},
        }));
        let name = cluster::seal_key(cluster);
        let api: Api<Secret> = Api::namespaced(self.client.clone(), &name.namespace);
        self.metrics.write("patch");
        match api
            .patch(&name.name, &PatchParams::default(), &change)
            .await
        {
            Err(error) if !has_code(&error, 409) => Err(Error::api(format!(
                "cannot rotate the key in Secret {name}"
            ))(error)),
            _ => Ok(()),
        }
    }

    /// Creates the key with which credentials are encrypted, and the next one.
    async fn create_key(&self, cluster: &CacheCluster) -> Result<()> {
        let names = Names::of(cluster);
        let key = SealKey::new(&forebay_seal::generate()?)?.rotated()?;
        let labels = labels([
            (MANAGED_BY, MANAGER),
            (CLUSTER, &names.uid),
            (COMPONENT, "seal"),
            ("app.kubernetes.io/instance", &names.key.name),
        ]);
        let secret = Secret {
            metadata: ObjectMeta {
                name: Some(names.seal()),
                namespace: Some(names.key.namespace.clone()),
                labels: Some(labels),
                annotations: Some([(ROTATED_AT.to_owned(), clock::now().to_string())].into()),
                owner_references: Some(vec![owner("CacheCluster", &names.key.name, &names.uid)]),
                ..ObjectMeta::default()
            },
            data: Some([("key".to_owned(), ByteString(key))].into()),
            type_: Some("Opaque".to_owned()),
            ..Secret::default()
        };
        let api: Api<Secret> = Api::namespaced(self.client.clone(), &names.key.namespace);
        self.metrics.write("create");
        match api.create(&PostParams::default(), &secret).await {
            Err(error) if !has_code(&error, 409) => {
                let what = format!("cannot create Secret {}", cluster::seal_key(cluster));
                Err(Error::api(what)(error))
            }
            _ => Ok(()),
        }
    }

    async fn grow(&self, cluster: &CacheCluster, plan: &Plan) -> Result<()> {
        let uid = uid(cluster);
        let mut refused = None;
        for (claim, size) in &plan.grow {
            let change = json!({"spec": {"resources": {"requests": {"storage": size}}}});
            let grown = (self.applier)
                .merge(Kind::PersistentVolumeClaim, claim, &change)
                .await;
            match grown {
                Err(error) if error.is_refusal() => refused = Some(error.to_string()),
                other => other?,
            }
        }
        let mut not_grown = self.not_grown.lock();
        match refused {
            Some(why) => not_grown.insert(uid, why),
            None => not_grown.remove(&uid),
        };
        Ok(())
    }
}

fn key_in(secret: &Contents) -> std::result::Result<SealKey, SealError> {
    SealKey::new(secret.data.get("key").map_or(&[], Vec::as_slice))
}

/// Why there is no key for credentials.
fn key_fault(seal: &SecretState, key: &Key) -> Option<(Reason, String)> {
    match seal {
        SecretState::Unreadable(why) => {
            Some((Reason::SecretUnreadable, format!("Secret {key}: {why}")))
        }
        SecretState::Present(contents) => {
            let why = key_in(contents).err()?;
            let text =
                format!("Secret {key}: {why}: delete it, and the operator creates a new one");
            Some((Reason::SealKeyInvalid, text))
        }
        SecretState::Loading | SecretState::Absent => None,
    }
}
