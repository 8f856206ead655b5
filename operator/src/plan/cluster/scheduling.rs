//! Which nodes get the pods of masters, workers and gateways.

use crate::plan::zones::ZONE;
use crate::plan::{cluster::master::MASTER, name::Labels};
use forebay_crds::{CacheCluster, PodSettings};
use k8s_openapi::{
    api::core::v1::{
        Affinity, Node, NodeSelectorRequirement, NodeSelectorTerm, PodAntiAffinity, Toleration,
        TopologySpreadConstraint,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::ResourceExt as _;
use std::sync::Arc;

/// The labels that the user selects, and that of the nodes that can run the image.
pub fn node_selector(settings: &PodSettings) -> Labels {
    let linux = ("kubernetes.io/os".to_owned(), "linux".to_owned());
    let given = settings.node_selector.clone().into_iter();
    given.chain([linux]).collect()
}

/// The cluster as if its pods selected the nodes with the architecture of the image. A selector of the user wins.
pub fn on_architecture(
    mut cluster: Arc<CacheCluster>,
    architecture: Option<&str>,
) -> Arc<CacheCluster> {
    if let Some(architecture) = architecture {
        let spec = &mut Arc::make_mut(&mut cluster).spec;
        let workers = spec.workers.iter_mut().map(|group| &mut group.pods);
        for pods in workers.chain([&mut spec.masters.pods]) {
            let label = pods.node_selector.entry("kubernetes.io/arch".to_owned());
            label.or_insert_with(|| architecture.to_owned());
        }
    }
    cluster
}

/// The taints that the user tolerates.
pub fn tolerations(settings: &PodSettings) -> Vec<Toleration> {
    settings.tolerations.iter().map(Toleration::from).collect()
}

/// The user's affinity, and our rule.
pub(super) fn affinity(given: Option<Affinity>, apart: PodAntiAffinity) -> Affinity {
    fn add<T>(to: &mut Option<Vec<T>>, terms: Option<Vec<T>>) {
        if let Some(terms) = terms {
            to.get_or_insert_default().extend(terms);
        }
    }
    let mut affinity = given.unwrap_or_default();
    let all = affinity.pod_anti_affinity.get_or_insert_default();
    add(
        &mut all.required_during_scheduling_ignored_during_execution,
        apart.required_during_scheduling_ignored_during_execution,
    );
    add(
        &mut all.preferred_during_scheduling_ignored_during_execution,
        apart.preferred_during_scheduling_ignored_during_execution,
    );
    affinity
}

/// The user's constraints; without any, masters prefer different zones. Users cannot know the `selector` of the pods.
pub(super) fn spread(
    mut given: Vec<TopologySpreadConstraint>,
    selector: &Labels,
    component: &str,
) -> Option<Vec<TopologySpreadConstraint>> {
    if given.is_empty() && component == MASTER {
        given.push(TopologySpreadConstraint {
            max_skew: 1,
            topology_key: ZONE.to_owned(),
            when_unsatisfiable: "ScheduleAnyway".to_owned(),
            ..TopologySpreadConstraint::default()
        });
    }
    for constraint in &mut given {
        constraint
            .label_selector
            .get_or_insert_with(|| LabelSelector {
                match_labels: Some(selector.clone()),
                ..LabelSelector::default()
            });
    }
    Some(given).filter(|all| !all.is_empty())
}

/// Nodes that match one of some terms. Unlike in Kubernetes, a term without requirements matches every node.
#[derive(Clone, Debug, PartialEq)]
pub struct Nodes(Vec<NodeSelectorTerm>);

impl Nodes {
    pub fn all() -> Nodes {
        Nodes(vec![NodeSelectorTerm::default()])
    }

    /// All nodes if there is no term.
    pub fn matching(terms: Vec<NodeSelectorTerm>) -> Nodes {
        if terms.is_empty() {
            Nodes::all()
        } else {
            Nodes(terms)
        }
    }

    /// Those that `nodeSelector` and the required node affinity select.
    pub fn of(settings: &PodSettings) -> Nodes {
        let labels = settings.node_selector.iter();
        let labels = labels.map(|(key, value)| (key.clone(), vec![value.clone()]));
        Nodes(vec![with_labels(labels)]).and(&Nodes::by_affinity(settings))
    }

    /// Those that the required node affinity selects.
    pub fn by_affinity(settings: &PodSettings) -> Nodes {
        let required = || {
            let affinity = settings
                .template
                .as_ref()?
                .spec
                .as_ref()?
                .affinity
                .as_ref()?;
            affinity
                .node_affinity
                .as_ref()?
                .required_during_scheduling_ignored_during_execution
                .clone()
        };
        Nodes::matching(required().unwrap_or_default().node_selector_terms)
    }

    /// The nodes of any of the parts; all nodes if there is none.
    pub fn union(parts: impl IntoIterator<Item = Nodes>) -> Nodes {
        Nodes::matching(parts.into_iter().flat_map(|part| part.0).collect())
    }

    #[must_use]
    pub fn and(&self, other: &Nodes) -> Nodes {
        let join = |a: &Option<Vec<NodeSelectorRequirement>>, b: &Option<Vec<_>>| {
            let both: Vec<_> = a.iter().chain(b).flatten().cloned().collect();
            Some(both).filter(|both| !both.is_empty())
        };
        let both = self.0.iter().flat_map(|a| {
            other.0.iter().map(move |b| NodeSelectorTerm {
                match_expressions: join(&a.match_expressions, &b.match_expressions),
                match_fields: join(&a.match_fields, &b.match_fields),
            })
        });
        Nodes(both.collect())
    }

    /// As Kubernetes writes them. `None`: all nodes.
    pub fn terms(&self) -> Option<Vec<NodeSelectorTerm>> {
        let is_open = |term: &NodeSelectorTerm| {
            term.match_expressions
                .iter()
                .chain(&term.match_fields)
                .all(Vec::is_empty)
        };
        (!self.0.iter().any(is_open)).then(|| self.0.clone())
    }

    pub fn contains(&self, node: &Node) -> bool {
        self.0.iter().any(|term| {
            let mut labels = term.match_expressions.iter().flatten();
            let mut names = term.match_fields.iter().flatten();
            labels.all(|it| is_met(it, node.labels().get(&it.key)))
                && names.all(|it| is_met(it, node.metadata.name.as_ref()))
        })
    }
}

/// The term for nodes on which each of these labels has one of its values.
pub fn with_labels(labels: impl Iterator<Item = (String, Vec<String>)>) -> NodeSelectorTerm {
    let requirements = labels.map(|(key, values)| NodeSelectorRequirement {
        key,
        operator: "In".to_owned(),
        values: Some(values),
    });
    NodeSelectorTerm {
        match_expressions: Some(requirements.collect()),
        match_fields: None,
    }
}

fn is_met(requirement: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match requirement.operator.as_str() {
        "In" => value.is_some_and(|value| values.contains(value)),
        "NotIn" => value.is_none_or(|value| !values.contains(value)),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, limit)| value > limit),
        "Lt" => numbers.is_some_and(|(value, limit)| value < limit),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_node_must_match_the_selector_and_one_term_of_the_affinity() {
        let terms = json!([
            {"matchExpressions": [{"key": "spot", "operator": "DoesNotExist"}, {"key": "disks", "operator": "Gt", "values": ["1"]}]},
            {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["chosen"]}]},
        ]);
        let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}});
        let settings =
            json!({"nodeSelector": {"pool": "a"}, "template": {"spec": {"affinity": affinity}}});
        let nodes = Nodes::of(&from_value(settings).unwrap());
        for (name, labels, expected) in [
            ("n", json!({"pool": "a", "disks": "2"}), true),
            ("n", json!({"pool": "b", "disks": "2"}), false),
            ("n", json!({"pool": "a", "disks": "1"}), false),
            ("n", json!({"pool": "a", "disks": "2", "spot": ""}), false),
            ("chosen", json!({"pool": "a"}), true),
            ("chosen", json!({}), false),
        ] {
            let node = from_value(json!({"metadata": {"name": name, "labels": labels}})).unwrap();
            assert_eq!(nodes.contains(&node), expected, "{name} {labels}");
        }
        assert_eq!(nodes.terms().unwrap().len(), 2);
        assert_eq!(
            Nodes::union([nodes, Nodes::of(&PodSettings::default())]).terms(),
            None
        );
    }
}
