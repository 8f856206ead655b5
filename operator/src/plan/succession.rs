//! Whether a worker that is told to stop gets a successor on its node (decision 40).

use crate::plan::cluster::scheduling::Nodes;
use forebay_crds::WorkerGroup;
use k8s_openapi::api::core::v1::{Node, Pod, Taint, Toleration};

/// Taints of nodes that are about to be removed. They count even if the worker tolerates them.
const ENDING: [&str; 6] = [
    "ToBeDeletedByClusterAutoscaler",
    "karpenter.sh/disrupted",
    "cloud.google.com/impending-node-termination",
    "aws-node-termination-handler/spot-itn",
    "aws-node-termination-handler/asg-lifecycle-termination",
    "node.kubernetes.io/out-of-service",
];

/// Whether a node is cordoned, or about to be removed.
pub fn is_leaving(node: &Node) -> bool {
    let spec = node.spec.as_ref();
    let mut taints = spec.iter().flat_map(|spec| &spec.taints).flatten();
    spec.is_some_and(|spec| spec.unschedulable == Some(true))
        || node.metadata.deletion_timestamp.is_some()
        || taints.any(|taint| ENDING.contains(&taint.key.as_str()))
}

#[derive(Debug, PartialEq, Eq)]
pub enum Succession {
    Expected,
    /// With the reason.
    Prevented(String),
    /// The kubelet stops the pod by itself, and may still report that its node shuts down.
    Unknown,
}

/// For the pod of a worker. `node` is `None` if that was deleted. `groups` are those that its CacheCluster has now.
pub fn succession(pod: &Pod, node: Option<&Node>, groups: &[WorkerGroup]) -> Succession {
    let Some(node) = node.filter(|node| node.metadata.deletion_timestamp.is_none()) else {
        return Succession::Prevented("the node is being deleted".to_owned());
    };
    let mut conditions = node
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .flatten();
    if conditions.any(|it| {
        it.message
            .as_ref()
            .is_some_and(|text| text.contains("node is shutting down"))
    }) {
        return Succession::Prevented("the node is shutting down".to_owned());
    }
    if !groups
        .iter()
        .any(|group| Nodes::of(&group.pods).contains(node))
    {
        return Succession::Prevented("no group of workers selects the node".to_owned());
    }
    let tolerations = pod.spec.iter().flat_map(|spec| &spec.tolerations).flatten();
    let keeps_out = |taint: &&Taint| {
        let is_tolerated = tolerations
            .clone()
            .any(|toleration| tolerates(toleration, taint));
        ENDING.contains(&taint.key.as_str())
            || (taint.effect != "PreferNoSchedule" && !is_tolerated)
    };
    let mut taints = node.spec.iter().flat_map(|spec| &spec.taints).flatten();
    match taints.find(keeps_out) {
        Some(taint) => Succession::Prevented(format!("the node has the taint {}", taint.key)),
        None if pod.metadata.deletion_timestamp.is_some() => Succession::Expected,
        None => Succession::Unknown,
    }
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let covers = |given: &Option<String>, actual: &str| {
        given
            .as_deref()
            .is_none_or(|given| given.is_empty() || given == actual)
    };
    let value = |value: &Option<String>| value.clone().unwrap_or_default();
    covers(&toleration.key, &taint.key)
        && covers(&toleration.effect, &taint.effect)
        && (toleration.operator.as_deref() == Some("Exists")
            || value(&toleration.value) == value(&taint.value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    fn of(is_deleted: bool, tolerations: &Value, node: Value) -> Succession {
        let metadata = json!({"deletionTimestamp": is_deleted.then_some("2026-01-01T00:00:00Z")});
        let pod =
            json!({"metadata": metadata, "spec": {"containers": [], "tolerations": tolerations}});
        let outside =
            json!({"matchExpressions": [{"key": "pool", "operator": "NotIn", "values": ["old"]}]});
        let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [outside]}}});
        let group = json!({"name": "g", "tiers": [], "template": {"spec": {"affinity": affinity}}});
        succession(
            &from_value(pod).unwrap(),
            Some(&from_value(node).unwrap()),
            &[from_value(group).unwrap()],
        )
    }

    #[test]
    fn a_node_that_the_workers_have_left_gets_no_successor() {
        let of_pool = |pool| {
            of(
                true,
                &json!([]),
                json!({"metadata": {"labels": {"pool": pool}}}),
            )
        };
        assert_eq!(of_pool("new"), Succession::Expected);
        assert!(matches!(of_pool("old"), Succession::Prevented(_)));
    }

    #[test]
    fn only_a_taint_that_keeps_workers_out_or_ends_the_node_prevents_a_successor() {
        let gpu = json!([{"key": "gpu", "value": "a100", "effect": "NoSchedule"}]);
        let all = json!([{"operator": "Exists"}]);
        for (tolerations, key, value, effect, is_expected) in [
            (&gpu, "gpu", "a100", "NoSchedule", true),
            (&gpu, "gpu", "h100", "NoSchedule", false),
            (&gpu, "gpu", "a100", "NoExecute", false),
            (&gpu, "other", "", "NoSchedule", false),
            (
                &gpu,
                "DeletionCandidateOfClusterAutoscaler",
                "1",
                "PreferNoSchedule",
                true,
            ),
            (&all, "other", "", "NoExecute", true),
            (&all, "karpenter.sh/disrupted", "", "NoSchedule", false),
        ] {
            let node =
                json!({"spec": {"taints": [{"key": key, "value": value, "effect": effect}]}});
            let found = of(true, tolerations, node);
            assert_eq!(
                found == Succession::Expected,
                is_expected,
                "{key}={value}:{effect}"
            );
        }
    }

    #[test]
    fn a_kubelet_stops_pods_before_it_reports_its_shutdown() {
        assert_eq!(of(false, &json!([]), json!({})), Succession::Unknown);
        let condition =
            json!({"type": "Ready", "status": "False", "message": "node is shutting down"});
        let found = of(
            false,
            &json!([]),
            json!({"status": {"conditions": [condition]}}),
        );
        assert_eq!(
            found,
            Succession::Prevented("the node is shutting down".to_owned())
        );
    }
}
