//! What a caller of the console may see, and the ServiceAccounts with which callers prove their access.

use crate::plan::{
    cluster::observed_pod::ObservedPod,
    dataset::{may_use, volume},
    name::{Key, MANAGED_BY, MANAGER, cluster_of, dataset_of, root, uid},
};
use forebay_console::{self as console, NAME, Problem, SERVICE_ANNOTATION};
use forebay_crds::{CacheCluster, Dataset, WarmupPolicy};
use k8s_openapi::{
    api::{
        authentication::v1::TokenReviewStatus,
        core::v1::{PersistentVolume, ServiceAccount},
    },
    apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta},
};
use kube::Resource as _;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Objects of one kind. A key without a name stands for its namespace, and an empty one for all namespaces.
#[derive(Clone, Debug, Default)]
pub struct Allowed(pub BTreeSet<Key>);

impl Allowed {
    pub fn contains(&self, key: &Key) -> bool {
        [key, &Key::new(&key.namespace, ""), &Key::new("", "")]
            .iter()
            .any(|it| self.0.contains(it))
    }
}

/// What Kubernetes lets a caller change. A CacheCluster opens all of its Datasets.
#[derive(Clone, Debug, Default)]
pub struct Grant {
    pub clusters: Allowed,
    pub datasets: Allowed,
}

impl Grant {
    pub fn of_namespace(namespace: &str) -> Grant {
        let all = Allowed([Key::new(namespace, "")].into());
        Grant {
            clusters: all.clone(),
            datasets: all,
        }
    }
}

/// The namespace that a token opens: only one of the console's ServiceAccount, made for the console, opens any.
pub fn namespace_of(review: &TokenReviewStatus) -> Option<&str> {
    let account = review
        .user
        .as_ref()?
        .username
        .as_ref()?
        .strip_prefix("system:serviceaccount:")?;
    let (namespace, name) = account.split_once(':')?;
    let is_for_us = review
        .audiences
        .iter()
        .flatten()
        .any(|audience| audience == NAME);
    (review.authenticated == Some(true) && is_for_us && name == NAME && !namespace.is_empty())
        .then_some(namespace)
}

/// The claims of StorageClasses, each with the path of its directory and its volume.
pub fn provisioned(
    volumes: &[Arc<PersistentVolume>],
) -> impl Iterator<Item = (Key, String, &PersistentVolume)> {
    volumes.iter().filter_map(|it| {
        volume::provisioned_directory(it)?;
        let (claim, ticket) = volume::ticket(it)?;
        Some((claim, ticket.path, &**it))
    })
}

/// By namespace. Each belongs to the oldest object there, or else to the volume of a claim, so it is deleted with the last one.
pub fn accounts(
    clusters: &[Arc<CacheCluster>],
    datasets: &[Arc<Dataset>],
    volumes: &[Arc<PersistentVolume>],
    system: &str,
) -> BTreeMap<String, ServiceAccount> {
    let of_clusters = clusters.iter().map(|it| (it.meta(), it.owner_ref(&())));
    let mut owners: Vec<_> = of_clusters
        .chain(datasets.iter().map(|it| (it.meta(), it.owner_ref(&()))))
        .collect();
    owners.retain(|(meta, _)| meta.deletion_timestamp.is_none());
    owners.sort_by_key(|&(meta, _)| (&meta.creation_timestamp, &meta.uid));
    let owners = owners
        .into_iter()
        .map(|(meta, owner)| (meta.namespace.clone().unwrap_or_default(), owner));
    let mut of_claims: Vec<_> = provisioned(volumes)
        .map(|(claim, _, it)| (claim.namespace, it.owner_ref(&())))
        .collect();
    of_claims.sort_by_key(|(_, owner)| owner.as_ref().map(|it| it.uid.clone()));
    let mut accounts = BTreeMap::new();
    for (namespace, owner) in owners.chain(of_claims) {
        accounts
            .entry(namespace.clone())
            .or_insert_with(|| ServiceAccount {
                metadata: ObjectMeta {
                    name: Some(NAME.to_owned()),
                    namespace: Some(namespace),
                    labels: Some([(MANAGED_BY.to_owned(), MANAGER.to_owned())].into()),
                    annotations: Some([(SERVICE_ANNOTATION.to_owned(), system.to_owned())].into()),
                    owner_references: Some(owner.into_iter().collect()),
                    ..ObjectMeta::default()
                },
                automount_service_account_token: Some(false),
                ..ServiceAccount::default()
            });
    }
    accounts
}

/// All objects that the operator watches.
#[derive(Default)]
pub struct Observed {
    pub clusters: Vec<Arc<CacheCluster>>,
    pub datasets: Vec<Arc<Dataset>>,
    pub policies: Vec<Arc<WarmupPolicy>>,
    pub volumes: Vec<Arc<PersistentVolume>>,
    pub pods: Vec<Arc<ObservedPod>>,
}

/// The clusters of which a caller may see something, without their leaders, each with its uid if it exists.
pub fn visible(observed: &Observed, grant: &Grant) -> Vec<(Option<String>, console::Cluster)> {
    let tickets: BTreeMap<_, _> = observed
        .volumes
        .iter()
        .filter_map(|it| volume::ticket(it))
        .collect();
    // A Dataset that merely names a cluster has no volume there, and is none of its owner's business.
    let served: BTreeSet<_> = tickets
        .values()
        .filter_map(|ticket| dataset_of(&ticket.path))
        .collect();
    let mut datasets = BTreeMap::new();
    for dataset in &observed.datasets {
        let key = Key::of(&**dataset);
        let cluster = cluster_of(dataset);
        // It stays mounted for the pods that run.
        let refuses =
            |it: &Arc<CacheCluster>| Key::of(&**it) == cluster && !may_use(it, &key.namespace);
        let has_ended = served.contains(&key) && observed.clusters.iter().any(refuses);
        if grant.datasets.contains(&key) && !has_ended
            || grant.clusters.contains(&cluster) && served.contains(&key)
        {
            let problems = problems(dataset.status.iter().flat_map(|status| &status.conditions));
            let (path, Key { namespace, name }) = (root(&key), key.clone());
            datasets.insert(
                key,
                (
                    cluster,
                    console::Dataset {
                        namespace,
                        name,
                        path,
                        problems,
                        ..console::Dataset::default()
                    },
                ),
            );
        }
    }
    let clusters_of: BTreeMap<_, _> = observed
        .datasets
        .iter()
        .map(|it| (Key::of(&**it), cluster_of(it)))
        .collect();
    for (claim, path, volume) in provisioned(&observed.volumes) {
        let has_ended = volume::access_ended(volume).is_some();
        if let Some(cluster) = dataset_of(&path).and_then(|it| clusters_of.get(&it))
            && (grant.datasets.contains(&Key::new(&claim.namespace, "")) && !has_ended
                || grant.clusters.contains(cluster))
        {
            let shown = console::Dataset {
                namespace: claim.namespace.clone(),
                name: claim.name.clone(),
                path,
                is_claim: true,
                ..console::Dataset::default()
            };
            datasets.entry(claim).or_insert((cluster.clone(), shown));
        }
    }
    for policy in &observed.policies {
        let Key { namespace, name } = Key::of(&**policy);
        if let Some((_, dataset)) =
            datasets.get_mut(&Key::new(namespace, &policy.spec.dataset_ref.name))
        {
            dataset.warmups.push(console::Warmup {
                name,
                key: uid(&**policy),
                waiting_pods: policy
                    .status
                    .as_ref()
                    .and_then(|it| it.waiting_pods)
                    .unwrap_or(0),
            });
        }
    }
    for pod in &observed.pods {
        for claim in pod.claims() {
            let is_shown = datasets.get(&claim).is_some_and(|(_, it)| it.is_claim);
            let key = if is_shown {
                Some(claim.clone())
            } else {
                tickets.get(&claim).and_then(|it| dataset_of(&it.path))
            };
            let found = key.and_then(|key| datasets.get_mut(&key));
            // Claims of other namespaces may have volumes in a Dataset.
            if let Some((cluster, dataset)) = found
                && (claim.namespace == dataset.namespace || grant.clusters.contains(cluster))
            {
                let name = pod.metadata.name.clone().unwrap_or_default();
                let node = pod.spec.node_name.clone().unwrap_or_default();
                dataset.pods.push(console::Pod {
                    namespace: claim.namespace,
                    name,
                    node,
                    claim: claim.name,
                });
            }
        }
    }
    let mut clusters: BTreeMap<_, _> = observed
        .clusters
        .iter()
        .map(|it| (Key::of(&**it), (Some(uid(&**it)), cluster(it, grant))))
        .collect();
    for (key, mut dataset) in datasets.into_values() {
        dataset.pods.sort_by(|a, b| a.name.cmp(&b.name));
        let missing = |key: &Key| {
            (
                None,
                console::Cluster {
                    name: key.to_string(),
                    ..console::Cluster::default()
                },
            )
        };
        clusters
            .entry(key)
            .or_insert_with_key(missing)
            .1
            .datasets
            .push(dataset);
    }
    clusters
        .into_values()
        .filter(|(_, it)| it.is_whole || !it.datasets.is_empty())
        .collect()
}

pub(super) fn prices(cluster: &CacheCluster) -> Vec<console::Price> {
    let dollars = |text: Option<&str>| text?.parse().ok();
    let prices = cluster.spec.prices.iter().map(|price| console::Price {
        uri: price.uri.clone(),
        million_gets: dollars(price.million_gets.as_deref()),
        million_lists: dollars(price.million_lists.as_deref()),
        egress_per_gib: dollars(price.egress_per_gib.as_deref()),
    });
    prices.collect()
}

fn cluster(cluster: &CacheCluster, grant: &Grant) -> console::Cluster {
    let is_whole = grant.clusters.contains(&Key::of(cluster));
    console::Cluster {
        name: Key::of(cluster).to_string(),
        is_whole,
        prices: prices(cluster),
        // Their messages may name other tenants.
        problems: problems(
            cluster
                .status
                .iter()
                .filter(|_| is_whole)
                .flat_map(|status| &status.conditions),
        ),
        ..console::Cluster::default()
    }
}

fn problems<'a>(conditions: impl Iterator<Item = &'a Condition>) -> Vec<Problem> {
    let bad = conditions.filter(|it| {
        matches!(
            (&*it.type_, &*it.status),
            ("Ready", "False" | "Unknown") | ("Degraded", "True")
        )
    });
    let mut problems: Vec<_> = bad
        .map(|it| Problem {
            reason: it.reason.clone(),
            message: it.message.clone(),
        })
        .collect();
    problems.dedup();
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::policy::ACCESS_ENDED;
    use serde_json::{from_value, json};

    #[test]
    fn only_a_token_of_the_console_for_the_console_opens_a_namespace() {
        for (authenticated, user, audience, opens) in [
            (
                true,
                "system:serviceaccount:ml:forebay-console",
                NAME,
                Some("ml"),
            ),
            (
                false,
                "system:serviceaccount:ml:forebay-console",
                NAME,
                None,
            ),
            (
                true,
                "system:serviceaccount:ml:forebay-console",
                "kubernetes",
                None,
            ),
            (true, "system:serviceaccount:ml:default", NAME, None),
            (true, "system:serviceaccount::forebay-console", NAME, None),
            (true, "ml:forebay-console", NAME, None),
        ] {
            let review = json!({"authenticated": authenticated, "user": {"username": user}, "audiences": [audience]});
            assert_eq!(
                namespace_of(&from_value(review).unwrap()),
                opens,
                "{user} for {audience}"
            );
        }
    }

    #[test]
    fn a_namespace_whose_access_has_ended_sees_nothing() {
        let volume = |name: &str, sub_path: &str, annotations| {
            let attributes = json!({"path": "/ml/d", "subPath": sub_path});
            let csi = json!({"driver": "csi.forebay.io", "volumeHandle": name, "volumeAttributes": attributes});
            let spec = json!({"csi": csi, "claimRef": {"namespace": name, "name": "c"}});
            let metadata = json!({"name": name, "annotations": annotations});
            Arc::new(from_value(json!({"metadata": metadata, "spec": spec})).unwrap())
        };
        for (allowed, ended, count) in [("ml", "other", 1), ("other", ACCESS_ENDED, 0)] {
            let spec = json!({"access": {"namespaces": [allowed]}, "workers": []});
            let cluster = json!({"metadata": {"namespace": "ops", "name": "c"}, "spec": spec});
            let spec = json!({"clusterRef": {"name": "c", "namespace": "ops"}, "mounts": []});
            let dataset = json!({"metadata": {"namespace": "ml", "name": "d"}, "spec": spec});
            let of_claim = json!({"pv.kubernetes.io/provisioned-by": "", ended: "why"});
            let observed = Observed {
                clusters: vec![Arc::new(from_value(cluster).unwrap())],
                datasets: vec![Arc::new(from_value(dataset).unwrap())],
                volumes: vec![volume("ml", "", json!({})), volume("hr", "hr/c", of_claim)],
                ..Observed::default()
            };
            let seen = |namespace| {
                let clusters = visible(&observed, &Grant::of_namespace(namespace));
                clusters
                    .iter()
                    .map(|(_, it)| it.datasets.len())
                    .sum::<usize>()
            };
            assert_eq!(["ml", "hr", "ops"].map(seen), [count, count, 2]);
        }
    }

    #[test]
    fn a_namespace_sees_its_datasets_and_gets_one_account() {
        let dataset = |(namespace, name): (&str, &str)| {
            let spec = json!({"clusterRef": {"name": "c", "namespace": "ops"}, "mounts": [{"uri": "s3://b"}]});
            Arc::new(from_value(json!({"metadata": {"namespace": namespace, "name": name, "uid": name}, "spec": spec})).unwrap())
        };
        let observed = Observed {
            datasets: [("ml", "b"), ("ml", "a"), ("hr", "c")].map(dataset).into(),
            ..Observed::default()
        };
        let seen = |namespace| {
            let clusters = visible(&observed, &Grant::of_namespace(namespace)).into_iter();
            clusters
                .flat_map(|(_, cluster)| cluster.datasets)
                .map(|it| it.path)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(
            ["ml", "hr", "m", "ops"].map(seen),
            ["/ml/a /ml/b", "/hr/c", "", ""]
        );
        let owners = accounts(&[], &observed.datasets, &[], "system")
            .into_values()
            .flat_map(|it| it.metadata.owner_references.unwrap());
        assert_eq!(
            owners.map(|owner| owner.name).collect::<Vec<_>>(),
            ["c", "a"]
        );
    }
}
