//! Whose an existing object is, when the operator needs its name (decision 85).

use crate::plan::{
    cluster::observed_pod::ObservedPod,
    name::{CLUSTER, DATASET, Labels, MANAGED_BY, MANAGER, Names, instance_of, label},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Ours,
    /// It has our labels for another uid, and no owner: it was restored, or outlived a former owner of the same name. Anybody
    /// can write such an object, so nothing in it is trusted.
    Leftover,
    Foreign,
}

/// Compares an object with the wanted one of the same name.
pub fn standing(there: &ObjectMeta, wanted: &ObjectMeta) -> Standing {
    let owners = |meta: &ObjectMeta| -> Vec<String> {
        meta.owner_references
            .iter()
            .flatten()
            .map(|owner| owner.uid.clone())
            .collect()
    };
    let is_same = |name| label(there, name) == label(wanted, name);
    if !is_same(MANAGED_BY) {
        Standing::Foreign
    } else if is_same(CLUSTER) && is_same(DATASET) {
        Standing::Ours
    } else if owners(there).is_empty() && there.namespace.is_some() {
        Standing::Leftover
    } else if !owners(there).is_empty() && owners(there) == owners(wanted) {
        Standing::Ours
    } else {
        Standing::Foreign
    }
}

/// Whether these labels say that the operator has made their object for another CacheCluster.
pub fn is_of_another(labels: &Labels, cluster: &Names) -> bool {
    labels.get(MANAGED_BY).is_some_and(|it| it == MANAGER)
        && labels.get(CLUSTER).is_some_and(|uid| *uid != cluster.uid)
}

/// Whether an object without an owner was made for a former CacheCluster of the same name.
pub fn is_left_by_predecessor(meta: &ObjectMeta, cluster: &Names) -> bool {
    instance_of(meta).as_ref() == Some(&cluster.key)
        && meta
            .labels
            .as_ref()
            .is_some_and(|labels| is_of_another(labels, cluster))
        && meta.owner_references.as_ref().is_none_or(Vec::is_empty)
        && meta.deletion_timestamp.is_none()
}

/// Whether it is such a pod, with a name that one of the cluster's own may get. It would keep that of a master from starting.
pub fn is_leftover_pod(pod: &ObservedPod, cluster: &Names) -> bool {
    let sets = [
        cluster.master(),
        cluster.worker(pod.group()),
        cluster.gateway(pod.group()),
    ];
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    // Kubernetes shortens the start of a generated name to 58 characters.
    let is_named = |set: &String| name.starts_with(&format!("{:.58}", format!("{set}-")));
    is_left_by_predecessor(&pod.metadata, cluster) && sets.iter().any(is_named)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::name::Key;
    use serde_json::{Value, from_value, json};

    fn meta(cluster: &str, owner: Option<&str>) -> Value {
        let owner =
            owner.map(|uid| json!([{"apiVersion": "v1", "kind": "K", "name": "n", "uid": uid}]));
        let labels = json!({
            MANAGED_BY: MANAGER, CLUSTER: cluster, "app.kubernetes.io/instance": "demo", "app.kubernetes.io/component": "master",
        });
        json!({"name": "demo-master-1", "namespace": "ns", "labels": labels, "ownerReferences": owner})
    }

    #[test]
    fn only_an_object_with_our_labels_and_no_other_owner_is_taken() {
        let wanted = from_value(meta("U", Some("U"))).unwrap();
        let mut global = meta("former", None);
        global["namespace"] = Value::Null;
        for (there, expected) in [
            (meta("U", Some("U")), Standing::Ours),
            (meta("former", Some("U")), Standing::Ours),
            (meta("former", None), Standing::Leftover),
            (meta("other", Some("other")), Standing::Foreign),
            (global, Standing::Foreign),
            (json!({"namespace": "ns"}), Standing::Foreign),
        ] {
            assert_eq!(
                standing(&from_value(there.clone()).unwrap(), &wanted),
                expected,
                "{there}"
            );
        }
    }

    #[test]
    fn labels_alone_do_not_have_a_pod_deleted() {
        let cluster = Names {
            key: Key::new("ns", "demo"),
            uid: "U".to_owned(),
        };
        let restored = |field: &str, value: &str| {
            let mut meta = meta("former", None);
            meta[field] = json!(value);
            meta
        };
        for (meta, expected) in [
            (meta("former", None), true),
            (meta("U", None), false),
            (meta("former", Some("set")), false),
            (restored("name", "database-0"), false),
            (restored("namespace", "other"), false),
        ] {
            let pod = from_value(json!({"metadata": meta})).unwrap();
            assert_eq!(is_leftover_pod(&pod, &cluster), expected, "{meta}");
        }
    }
}
