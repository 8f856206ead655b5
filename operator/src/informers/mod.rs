//! The Kubernetes objects that the operator watches, and which controllers their changes concern.

mod gated_pods;
mod namespaces;
pub(crate) mod reflector;
pub(crate) mod secrets;
pub(crate) mod unreadable;
mod volumes;

use crate::plan::zones::{ZONE, zones};
use crate::{
    controller::Queue,
    informers::{
        reflector::{Reflector, without_default_status, without_managed_fields},
        unreadable::Unreadables,
        volumes::Volumes,
    },
    plan::{
        cluster::{drain::LeavingNode, erase::ERASER, observed_pod::ObservedPod, worker::WORKER},
        dataset::{default_cluster, storage_class, user_claim, volume},
        name::{
            CLUSTER, COMPONENT, Key, MANAGED_BY, MANAGER, MASTERS_MOST, Names, cluster_of,
            instance_of, labelled_dataset,
        },
        object::Kind,
        succession::is_leaving,
    },
};
use forebay_crds::{CacheCluster, Dataset, WarmupPolicy};
use forebay_proto::v1::Zones;
use futures::channel::mpsc;
use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, StatefulSet},
        core::v1::{ConfigMap, Node, PersistentVolume, PersistentVolumeClaim, Service},
        networking::v1::NetworkPolicy,
        policy::v1::PodDisruptionBudget,
        storage::v1::StorageClass,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Client, Resource, ResourceExt,
    core::PartialObjectMeta,
    runtime::{
        reflector::{ObjectRef as Ref, Store},
        watcher,
    },
};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;

/// The watched objects.
pub(crate) struct Informers {
    pub(crate) clusters: Store<CacheCluster>,
    pub(crate) datasets: Store<Dataset>,
    pub(crate) policies: Store<WarmupPolicy>,
    pub(crate) stateful_sets: Store<StatefulSet>,
    pub(crate) daemon_sets: Store<DaemonSet>,
    pub(crate) claims: Store<PersistentVolumeClaim>,
    /// Those that give claims directories of Datasets.
    classes: Store<StorageClass>,
    pub(crate) volumes: Volumes,
    pub(crate) pods: Store<ObservedPod>,
    /// Pods of users that have a node and a claim.
    pub(crate) claim_users: Store<ObservedPod>,
    /// Pods that wait for WarmupPolicies.
    pub(crate) gated_pods: Store<ObservedPod>,
    /// Only their names, and whether they are leaving.
    nodes: Store<Node>,
    /// Notified of changes that may concern an access policy, the buckets of gateways, or locations.
    pub(crate) access: watch::Sender<()>,
    pub(crate) config_maps: Store<ConfigMap>,
    services: Store<PartialObjectMeta<Service>>,
    budgets: Store<PartialObjectMeta<PodDisruptionBudget>>,
    network_policies: Store<PartialObjectMeta<NetworkPolicy>>,
    /// Objects that exist and cannot be read.
    pub(crate) unreadable: Arc<Unreadables>,
}

/// The queues of all controllers.
#[derive(Clone, Debug)]
pub(crate) struct Queues {
    pub(crate) clusters: Queue<CacheCluster>,
    pub(crate) datasets: Queue<Dataset>,
    pub(crate) policies: Queue<WarmupPolicy>,
    /// Those that users created from Datasets.
    pub(crate) claims: Queue<PersistentVolumeClaim>,
    /// Those that erase cache directories.
    pub(crate) erasers: Queue<DaemonSet>,
    pub(crate) gated_pods: Queue<ObservedPod>,
    /// The records of volumes that are being replaced.
    pub(crate) rewrites: Queue<ConfigMap>,
    /// The namespaces of worker pods that are being deleted.
    pub(crate) ending_workers: mpsc::UnboundedSender<String>,
}

/// What other objects depend on: uid, generation, whether it is being deleted, and its cluster; not the rest of the status.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Version(Option<String>, Option<i64>, bool, Key);

#[derive(Default)]
struct Versions(Mutex<BTreeMap<Key, Version>>);

impl Versions {
    /// Whether the version differs from the last one.
    fn changed(&self, key: &Key, meta: &ObjectMeta, cluster: Key) -> bool {
        let deleting = meta.deletion_timestamp.is_some();
        let version = Version(meta.uid.clone(), meta.generation, deleting, cluster);
        let before = self.0.lock().insert(key.clone(), version.clone());
        before.as_ref() != Some(&version)
    }

    fn forget(&self, key: &Key) {
        self.0.lock().remove(key);
    }
}

impl Informers {
    /// Starts all watches, which fill `queues`. `system` is the operator's namespace.
    pub(crate) fn watch(
        client: &Client,
        queues: &Queues,
        reflector: &Reflector<'_>,
        system: &str,
    ) -> Informers {
        let ours = || watcher::Config::default().labels(&format!("{MANAGED_BY}={MANAGER}"));
        let all = watcher::Config::default;
        let access = watch::Sender::new(());
        let gated_pods = gated_pods::watch(client, queues, reflector);
        let policies = {
            let (queues, pods) = (queues.clone(), gated_pods.clone());
            let changed = move |policy: &WarmupPolicy| {
                let key = Key::of(policy);
                queues.policies.push(&key);
                for pod in gated_pods::waiting_for(&pods, &key) {
                    queues.gated_pods.push(&Key::of(&*pod));
                }
            };
            reflector.objects(client.clone(), all(), without_default_status, changed)
        };
        let of_cluster = |queues: &Queues| {
            let queue = queues.clusters.clone();
            move |meta: &ObjectMeta| {
                if let Some(key) = instance_of(meta) {
                    queue.push(&key);
                }
            }
        };
        let of_dataset = |queues: &Queues| {
            let (datasets, clusters) = (queues.datasets.clone(), of_cluster(queues));
            move |meta: &ObjectMeta| match labelled_dataset(meta) {
                Some(key) => datasets.push(&key),
                None => clusters(meta),
            }
        };
        let classes = {
            let ours = storage_class::is_ours;
            // Claims that wait for one ask again by themselves.
            let changed = |_: &StorageClass| {};
            reflector.selected(client.clone(), all(), ours, without_managed_fields, changed)
        };
        let claims = {
            let (queues, notify) = (queues.clone(), of_dataset(queues));
            let classes = classes.clone();
            let changed = move |claim: &PersistentVolumeClaim| {
                if !user_claim::concerns(claim) {
                    return notify(claim.meta());
                }
                queues.claims.push(&Key::of(claim));
                let class = class_of(&classes, claim);
                if let Some(dataset) = user_claim::dataset_of(claim, class.as_deref()) {
                    queues.datasets.push(&dataset);
                }
            };
            // Claims of users do not have our labels.
            reflector.selected(
                client.clone(),
                all(),
                concerns,
                without_managed_fields,
                changed,
            )
        };
        let datasets = {
            let (queues, versions) = (queues.clone(), Versions::default());
            let (policies, claims, classes) = (policies.clone(), claims.clone(), classes.clone());
            let access = access.clone();
            let changed = move |dataset: &Dataset| {
                let key = Key::of(dataset);
                queues.datasets.push(&key);
                queues.claims_of(&claims, &classes, &key);
                for policy in policies.state_filter(|policy| dataset_key_of(policy) == key) {
                    queues.policies.push(&Key::of(&*policy));
                }
                if versions.changed(&key, &dataset.metadata, cluster_of(dataset)) {
                    access.send_replace(());
                    queues.clusters.push(&cluster_of(dataset));
                }
                // The next event is about its deletion or about its successor.
                if dataset.metadata.deletion_timestamp.is_some() {
                    versions.forget(&key);
                }
            };
            reflector.objects(client.clone(), all(), without_default_status, changed)
        };
        let clusters = {
            let (queues, versions, datasets) =
                (queues.clone(), Versions::default(), datasets.clone());
            let access = access.clone();
            let claims = claims.clone();
            let changed = move |cluster: &CacheCluster| {
                access.send_replace(());
                let key = Key::of(cluster);
                queues.clusters.push(&key);
                if versions.changed(&key, &cluster.metadata, key.clone()) {
                    queues.users(&datasets, &key);
                    let may_get_it =
                        |it: &Dataset| cluster.spec.is_default && default_cluster::is_undecided(it);
                    for dataset in datasets.state_filter(may_get_it) {
                        queues.datasets.push(&Key::of(&*dataset));
                    }
                    // Their volumes follow its workers.
                    for claim in claims.state_filter(user_claim::concerns) {
                        queues.claims.push(&Key::of(&*claim));
                    }
                }
                if cluster.metadata.deletion_timestamp.is_some() {
                    versions.forget(&key);
                }
            };
            reflector.objects(client.clone(), all(), without_default_status, changed)
        };
        Informers {
            stateful_sets: {
                let notify = of_cluster(queues);
                let changed = move |set: &StatefulSet| notify(set.meta());
                reflector.objects(client.clone(), ours(), without_managed_fields, changed)
            },
            daemon_sets: {
                let (erasers, notify) = (queues.erasers.clone(), of_cluster(queues));
                let changed = move |set: &DaemonSet| {
                    if is_eraser(set) {
                        erasers.push(&Key::of(set));
                    } else {
                        notify(set.meta());
                    }
                };
                reflector.objects(client.clone(), ours(), without_managed_fields, changed)
            },
            volumes: {
                let (queue, notify) = (queues.claims.clone(), of_dataset(queues));
                let datasets = queues.datasets.clone();
                let access = access.clone();
                let (clusters, cluster_queue) = (clusters.clone(), queues.clusters.clone());
                let changed = move |volume: &PersistentVolume| {
                    access.send_replace(());
                    // The namespace of its claim may get or lose its keys.
                    let serves = |cluster: &CacheCluster| {
                        cluster.spec.gateway.is_some()
                            && cluster.metadata.uid.as_deref() == volume::cluster(volume)
                    };
                    for cluster in clusters.state_filter(serves) {
                        cluster_queue.push(&Key::of(&*cluster));
                    }
                    notify(volume.meta());
                    if let Some(claim) = volume::holder(volume) {
                        queue.push(&claim);
                        // A restored one is labelled with the former namespace of its Dataset.
                        datasets.push(&claim);
                    }
                };
                Volumes::watch(client, reflector, system, queues.rewrites.clone(), changed)
            },
            pods: {
                let notify = of_cluster(queues);
                let access = access.clone();
                let ending = queues.ending_workers.clone();
                let changed = move |pod: &ObservedPod| {
                    if pod.component() == WORKER && pod.metadata.deletion_timestamp.is_some() {
                        // The receiver is gone during shutdown.
                        let _ = ending.unbounded_send(pod.namespace().unwrap_or_default());
                    }
                    access.send_replace(());
                    notify(pod.meta());
                };
                reflector.objects(client.clone(), ours(), ObservedPod::shrink, changed)
            },
            claim_users: {
                let access = access.clone();
                let changed = move |_: &ObservedPod| access.send_replace(());
                let scheduled = all().fields("spec.nodeName!=");
                let has_claim = |pod: &ObservedPod| pod.claims().next().is_some();
                reflector.selected(
                    client.clone(),
                    scheduled,
                    has_claim,
                    ObservedPod::shrink_to_claims,
                    changed,
                )
            },
            // The monitor of each cluster looks at them every few seconds.
            nodes: reflector.objects(client.clone(), all(), shrink_node, |_: &Node| {}),
            access,
            config_maps: {
                let notify = of_dataset(queues);
                let changed = move |map: &ConfigMap| notify(map.meta());
                reflector.objects(client.clone(), ours(), without_managed_fields, changed)
            },
            services: {
                let notify = of_cluster(queues);
                let changed = move |object: &PartialObjectMeta<Service>| notify(object.meta());
                reflector.metadata(client.clone(), ours(), changed)
            },
            budgets: {
                let notify = of_cluster(queues);
                let changed =
                    move |object: &PartialObjectMeta<PodDisruptionBudget>| notify(object.meta());
                reflector.metadata(client.clone(), ours(), changed)
            },
            network_policies: {
                let notify = of_cluster(queues);
                let changed =
                    move |object: &PartialObjectMeta<NetworkPolicy>| notify(object.meta());
                reflector.metadata(client.clone(), ours(), changed)
            },
            unreadable: Arc::clone(reflector.unreadable),
            gated_pods,
            claims,
            classes,
            clusters,
            datasets,
            policies,
        }
    }

    /// Waits until all objects have been listed. Returns false if the watches ended before.
    pub(crate) async fn is_ready(&self) -> bool {
        let ready = futures::join!(
            self.clusters.wait_until_ready(),
            self.datasets.wait_until_ready(),
            self.policies.wait_until_ready(),
            self.stateful_sets.wait_until_ready(),
            self.daemon_sets.wait_until_ready(),
            self.claims.wait_until_ready(),
            self.volumes.stored.wait_until_ready(),
            self.pods.wait_until_ready(),
            self.config_maps.wait_until_ready(),
            self.services.wait_until_ready(),
            self.budgets.wait_until_ready(),
            self.network_policies.wait_until_ready(),
            self.classes.wait_until_ready(),
            self.claim_users.wait_until_ready(),
            self.gated_pods.wait_until_ready(),
            self.volumes.rewrites.wait_until_ready(),
        );
        ready.0.is_ok() && ready.1.is_ok() && ready.2.is_ok() && ready.7.is_ok() && ready.11.is_ok()
    }

    /// The StorageClass of a claim, if it is one of ours.
    pub(crate) fn class_of(&self, claim: &PersistentVolumeClaim) -> Option<Arc<StorageClass>> {
        class_of(&self.classes, claim)
    }

    /// The watched objects of a managed kind.
    fn objects(&self, kind: Kind) -> &dyn Objects {
        match kind {
            Kind::DaemonSet => &self.daemon_sets,
            Kind::StatefulSet => &self.stateful_sets,
            Kind::ConfigMap => &self.config_maps,
            Kind::Service => &self.services,
            Kind::PodDisruptionBudget => &self.budgets,
            Kind::NetworkPolicy => &self.network_policies,
            Kind::PersistentVolume => &self.volumes.stored,
            Kind::PersistentVolumeClaim => &self.claims,
        }
    }

    /// The metadata of one of our objects.
    pub(crate) fn metadata(&self, kind: Kind, key: &Key) -> Option<ObjectMeta> {
        self.objects(kind).metadata(key)
    }

    /// One of our objects, as far as it is watched.
    pub(crate) fn json(&self, kind: Kind, key: &Key) -> Option<Value> {
        self.objects(kind).json(key)
    }

    /// The metadata of the objects of a kind that a cluster owns.
    pub(crate) fn owned_by(&self, kind: Kind, cluster: &Names) -> Vec<ObjectMeta> {
        self.objects(kind).owned_by(cluster)
    }

    /// The pods of a cluster's StatefulSet and DaemonSets, by owner: anybody who may create pods
    /// can give them our labels.
    pub(crate) fn pods_of(&self, cluster: &Names) -> Vec<Arc<ObservedPod>> {
        let sets = self.stateful_sets.owned_by(cluster).into_iter();
        let sets = sets.chain(self.daemon_sets.owned_by(cluster));
        let sets: BTreeSet<String> = sets.filter_map(|set| set.uid).collect();
        self.pods.state_filter(|pod| {
            pod.metadata.namespace.as_ref() == Some(&cluster.key.namespace)
                && pod.owner_references().iter().any(|o| sets.contains(&o.uid))
        })
    }

    /// The nodes that are cordoned or about to be removed.
    pub(crate) fn leaving_nodes(&self, cluster: &Names) -> BTreeMap<String, LeavingNode> {
        let all = self.nodes.state();
        let leaving = all.iter().filter(|it| is_leaving(it));
        let mut nodes: BTreeMap<_, _> = leaving
            .map(|it| (it.name_any(), LeavingNode::default()))
            .collect();
        if nodes.is_empty() {
            return nodes;
        }
        for pod in self.pods_of(cluster) {
            let Some(node) = pod.node().and_then(|name| nodes.get_mut(name)) else {
                continue;
            };
            let is_pod = |id: &u64| cluster.master_pod(*id) == pod.name_any();
            if let Some(id) = (1..=u64::from(MASTERS_MOST)).find(is_pod) {
                node.masters.insert(id);
            } else if pod.component() == WORKER {
                node.worker = Some(pod.worker_address().unwrap_or_default());
            }
        }
        nodes
    }

    /// `None` until the nodes have been listed.
    pub(crate) fn zones(&self, cluster: &Names) -> Option<Zones> {
        let named = Ref::new(&cluster.key.name).within(&cluster.key.namespace);
        let placement = self.clusters.get(&named)?.spec.placement;
        (!self.nodes.is_empty()).then(|| zones(&self.nodes.state(), placement))
    }

    /// Whether the nodes have been listed, and none has this name.
    pub(crate) fn is_deleted_node(&self, name: &str) -> bool {
        !self.nodes.is_empty() && self.nodes.get(&Ref::new(name)).is_none()
    }

    /// Whether the cache directories of a cluster are being erased, by a DaemonSet in the
    /// operator's namespace.
    pub(crate) fn is_erased(&self, cluster: &Names, system: &str) -> bool {
        let erases = |set: &DaemonSet| {
            is_eraser(set)
                && set.namespace().as_deref() == Some(system)
                && set.labels().get(CLUSTER) == Some(&cluster.uid)
        };
        !self.daemon_sets.state_filter(erases).is_empty()
    }

    /// Datasets that refer to a cluster.
    pub(crate) fn users(&self, cluster: &Key) -> Vec<Arc<Dataset>> {
        self.datasets.state_filter(|d| cluster_of(d) == *cluster)
    }

    /// WarmupPolicies of Datasets that refer to a cluster.
    pub(crate) fn warmers(&self, cluster: &Key) -> Vec<Arc<WarmupPolicy>> {
        self.policies.state_filter(|policy| {
            let dataset = dataset_key_of(policy);
            let dataset = Ref::new(&dataset.name).within(&dataset.namespace);
            let dataset = self.datasets.get(&dataset);
            dataset.is_some_and(|dataset| cluster_of(&dataset) == *cluster)
        })
    }

    /// The pods that wait for a WarmupPolicy.
    pub(crate) fn waiting_for(&self, policy: &Key) -> Vec<Arc<ObservedPod>> {
        gated_pods::waiting_for(&self.gated_pods, policy)
    }

    /// WarmupPolicies with these uids.
    pub(crate) fn policies_with(&self, uids: &BTreeSet<String>) -> Vec<Arc<WarmupPolicy>> {
        if uids.is_empty() {
            return Vec::new();
        }
        self.policies.state_filter(|policy| {
            let uid = policy.metadata.uid.as_ref();
            uid.is_some_and(|uid| uids.contains(uid))
        })
    }

    /// All Datasets.
    pub(crate) fn dataset_keys(&self) -> BTreeSet<Key> {
        let datasets = self.datasets.state();
        datasets.iter().map(|dataset| Key::of(&**dataset)).collect()
    }
}

impl Queues {
    /// Requests the reconciliation of the claims that users created from a Dataset.
    fn claims_of(
        &self,
        claims: &Store<PersistentVolumeClaim>,
        classes: &Store<StorageClass>,
        dataset: &Key,
    ) {
        let is_of_dataset = |claim: &PersistentVolumeClaim| {
            let class = class_of(classes, claim);
            user_claim::dataset_of(claim, class.as_deref()).as_ref() == Some(dataset)
        };
        for claim in claims.state_filter(is_of_dataset) {
            self.claims.push(&Key::of(&*claim));
        }
    }

    /// Requests the reconciliation of the Datasets that refer to a cluster.
    pub(crate) fn users(&self, datasets: &Store<Dataset>, cluster: &Key) {
        for dataset in datasets.state_filter(|d| cluster_of(d) == *cluster) {
            self.datasets.push(&Key::of(&*dataset));
        }
    }
}

fn shrink_node(node: &mut Node) {
    let unschedulable = is_leaving(node);
    let name = node.metadata.name.take();
    let zone = node.labels_mut().remove_entry(ZONE);
    *node = Node::default();
    node.metadata.name = name;
    node.metadata.labels = zone.map(|zone| [zone].into());
    node.spec.get_or_insert_default().unschedulable = Some(unschedulable);
}

/// The Dataset that a policy refers to.
fn dataset_key_of(policy: &WarmupPolicy) -> Key {
    Key::new(
        policy.namespace().unwrap_or_default(),
        &policy.spec.dataset_ref.name,
    )
}

/// Whether a claim is ours, or was created from a Dataset by a user.
fn concerns(claim: &PersistentVolumeClaim) -> bool {
    let manager = claim.labels().get(MANAGED_BY);
    manager.is_some_and(|manager| manager == MANAGER) || user_claim::concerns(claim)
}

fn class_of(
    classes: &Store<StorageClass>,
    claim: &PersistentVolumeClaim,
) -> Option<Arc<StorageClass>> {
    let name = claim.spec.as_ref()?.storage_class_name.as_ref()?;
    classes.get(&Ref::new(name))
}

/// Watched objects of one kind.
trait Objects {
    fn metadata(&self, key: &Key) -> Option<ObjectMeta>;
    fn json(&self, key: &Key) -> Option<Value>;
    fn owned_by(&self, cluster: &Names) -> Vec<ObjectMeta>;
}

impl<K> Objects for Store<K>
where
    K: Resource<DynamicType = ()> + Clone + Serialize + 'static,
{
    fn metadata(&self, key: &Key) -> Option<ObjectMeta> {
        let object = self.get(&reference(key))?;
        Some(object.meta().clone())
    }

    fn json(&self, key: &Key) -> Option<Value> {
        serde_json::to_value(&*self.get(&reference(key))?).ok()
    }

    /// By owner reference: labels prove nothing, since whoever may create an object chooses them.
    fn owned_by(&self, cluster: &Names) -> Vec<ObjectMeta> {
        let owned = self.state_filter(|object| cluster.owns(object.meta()));
        owned.iter().map(|object| object.meta().clone()).collect()
    }
}

fn reference<K: Resource<DynamicType = ()>>(key: &Key) -> Ref<K> {
    let reference = Ref::new(&key.name);
    if key.namespace.is_empty() {
        reference
    } else {
        reference.within(&key.namespace)
    }
}

fn is_eraser(set: &DaemonSet) -> bool {
    set.labels().get(COMPONENT).is_some_and(|c| c == ERASER)
}
