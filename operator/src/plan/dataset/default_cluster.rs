//! Chooses a CacheCluster with `isDefault` for a Dataset whose namespace has none of its own.

use super::{may_use, volume};
use forebay_crds::{CacheCluster, ClusterRef, Dataset, ObjectRef};
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::ResourceExt as _;
use std::sync::Arc;

/// Whether a Dataset names no cluster, and has not got a default one.
pub fn is_undecided(dataset: &Dataset) -> bool {
    dataset.spec.cluster_ref == ClusterRef::default()
        && dataset.metadata.deletion_timestamp.is_none()
        && dataset
            .status
            .as_ref()
            .is_none_or(|it| it.default_cluster.is_none())
}

/// The oldest default cluster that a Dataset may use. One that has a `volume` never changes to another cluster, which
/// would get its credentials.
pub fn choose(
    dataset: &Dataset,
    clusters: &[Arc<CacheCluster>],
    volume: Option<&PersistentVolume>,
) -> Option<ObjectRef> {
    let namespace = dataset.namespace()?;
    let fits = |cluster: &&Arc<CacheCluster>| {
        cluster.spec.is_default
            && cluster.metadata.deletion_timestamp.is_none()
            && may_use(cluster, &namespace)
            && volume.is_none_or(|it| volume::cluster(it) == cluster.metadata.uid.as_deref())
    };
    let cluster = clusters
        .iter()
        .filter(|it| is_undecided(dataset) && fits(it))
        .min_by_key(|it| (it.creation_timestamp(), it.uid()))?;
    Some(ObjectRef {
        namespace: cluster.namespace()?,
        name: cluster.name_any(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    #[test]
    fn a_dataset_gets_the_oldest_default_that_allows_it() {
        let clusters = [
            ("unmarked", false, "*"),
            ("closed", true, "other"),
            ("oldest", true, "team"),
            ("newest", true, "*"),
        ];
        let clusters = (1..).zip(clusters).map(|(day, (name, is_default, access))| {
            let cluster = json!({
                "metadata": {"namespace": "ops", "name": name, "uid": name, "creationTimestamp": format!("2026-01-0{day}T00:00:00Z")},
                "spec": {"workers": [], "isDefault": is_default, "access": {"namespaces": [access]}},
            });
            Arc::new(from_value(cluster).unwrap())
        });
        let clusters: Vec<_> = clusters.collect();
        let chosen = |cluster_ref: Value, served_by: Option<&str>| {
            let dataset = json!({"metadata": {"namespace": "team"}, "spec": {"clusterRef": cluster_ref, "mounts": []}});
            let volume = served_by.map(|uid| {
                let csi =
                    json!({"driver": "", "volumeHandle": "", "volumeAttributes": {"cluster": uid}});
                from_value(json!({"spec": {"csi": csi}})).unwrap()
            });
            choose(&from_value(dataset).unwrap(), &clusters, volume.as_ref()).map(|it| it.name)
        };
        let unnamed = || json!({"name": "default"});
        assert_eq!(chosen(unnamed(), None).unwrap(), "oldest");
        assert_eq!(chosen(unnamed(), Some("newest")).unwrap(), "newest");
        assert_eq!(chosen(unnamed(), Some("deleted")), None);
        assert_eq!(chosen(json!({"name": "own"}), None), None);
        assert_eq!(
            chosen(json!({"name": "default", "namespace": "team"}), None),
            None
        );
    }
}
