//! Erases the cache directories on the nodes of a deleted CacheCluster, by DaemonSets in the
//! operator's own namespace. They are the only state: they outlive the CacheCluster and its
//! namespace, and are deleted once every node has finished, including nodes that are unreachable
//! for now.

use crate::plan::{
    admission::host_path::HostPaths,
    cluster::{
        footprint::{Directories, Footprint},
        layout::NODE_RUN,
        pod::{host_directory, mount, quantities, root_with, seccomp},
        scheduling::{Nodes, node_selector, tolerations},
        worker::WORKER,
    },
    name::{self, CLUSTER, COMPONENT, GROUP, Labels, Names, hash, labels},
};
use forebay_crds::{CacheCluster, WorkerGroup};
use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, DaemonSetSpec, DaemonSetUpdateStrategy},
        core::v1::{
            Affinity, Container, LocalObjectReference, NodeAffinity, NodeSelector,
            NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm, PodAntiAffinity,
            PodSecurityContext, PodSpec, PodTemplateSpec, ResourceRequirements, Toleration,
        },
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta},
};

/// Component of their pods in labels.
pub const ERASER: &str = "eraser";
/// Mount path of the directories.
const MOUNTS: &str = "/erase";
/// Taints of nodes that are down. These nodes count, and erase their directories when they are up
/// again.
const DOWN: [&str; 4] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
    "node.kubernetes.io/out-of-service",
    "node.cloudprovider.kubernetes.io/shutdown",
];

/// Whether all nodes have finished.
pub fn is_done(set: &DaemonSet) -> bool {
    set.status.as_ref().is_some_and(|status| {
        status.observed_generation == set.metadata.generation
            && status.number_ready >= status.desired_number_scheduled
    })
}

/// DaemonSets with the operator's own image: they have more permissions than a CacheCluster can grant.
///
/// The nodes of the footprint get one for each set of directories. Each worker group has another, for
/// nodes whose workers the operator has not seen.
pub fn objects(
    cluster: &CacheCluster,
    footprint: &Footprint<'_>,
    allowed: &HostPaths,
    image: &str,
    pull_secrets: &[LocalObjectReference],
    namespace: &str,
) -> Vec<DaemonSet> {
    let groups = cluster.spec.workers.iter();
    let groups = groups.map(|group| Target::of_group(group, footprint));
    let used = footprint.by_directories().into_iter();
    let used = used.map(|(directories, nodes)| Target::of_nodes(directories, &nodes));
    (groups.chain(used))
        .map(|target| {
            daemon_set(
                &Names::of(cluster),
                target,
                allowed,
                image,
                pull_secrets,
                namespace,
            )
        })
        .collect()
}

/// What one DaemonSet erases, and on which nodes.
struct Target<'a> {
    name: String,
    directories: Directories<'a>,
    node_selector: Option<Labels>,
    nodes: Nodes,
    tolerations: Vec<Toleration>,
}

impl<'a> Target<'a> {
    fn of_group(group: &'a WorkerGroup, except: &Footprint<'_>) -> Target<'a> {
        let paths = group.tiers.iter().filter_map(|it| it.host_path.as_deref());
        let down = DOWN.map(|key| tolerate(Some(key)));
        let others = (!except.0.is_empty()).then(|| by_name("NotIn", except.0.keys().copied()));
        Target {
            name: group.name.clone(),
            directories: paths.map(|path| path.trim_end_matches('/')).collect(),
            node_selector: Some(node_selector(&group.pods)),
            nodes: Nodes::matching(others.into_iter().collect())
                .and(&Nodes::by_affinity(&group.pods)),
            tolerations: [tolerations(&group.pods), down.into()].concat(),
        }
    }

    /// Whatever labels and taints the nodes have by now.
    fn of_nodes(directories: &Directories<'a>, nodes: &[&str]) -> Target<'a> {
        Target {
            // A later plan that knows fewer nodes must not replace it.
            name: hash(&format!("{directories:?} {nodes:?}")),
            directories: directories.clone(),
            node_selector: None,
            nodes: Nodes::matching(nodes.iter().map(|node| by_name("In", [*node])).collect()),
            tolerations: vec![tolerate(None)],
        }
    }
}

/// A requirement on the name of a node takes a single value.
fn by_name<'a>(operator: &str, nodes: impl IntoIterator<Item = &'a str>) -> NodeSelectorTerm {
    let requirements = nodes.into_iter().map(|node| NodeSelectorRequirement {
        key: "metadata.name".to_owned(),
        operator: operator.to_owned(),
        values: Some(vec![node.to_owned()]),
    });
    NodeSelectorTerm {
        match_fields: Some(requirements.collect()),
        ..NodeSelectorTerm::default()
    }
}

/// Tolerates the taint with this key, or all.
fn tolerate(key: Option<&str>) -> Toleration {
    Toleration {
        key: key.map(str::to_owned),
        operator: Some("Exists".to_owned()),
        ..Toleration::default()
    }
}

fn daemon_set(
    names: &Names,
    target: Target<'_>,
    allowed: &HostPaths,
    image: &str,
    pull_secrets: &[LocalObjectReference],
    namespace: &str,
) -> DaemonSet {
    let mut paths = target.directories;
    paths.retain(|path| allowed.allows(path));
    // The directory of the worker's socket, too.
    paths.insert(NODE_RUN);
    let of_group = |mut labels: Labels| {
        labels.insert(GROUP.to_owned(), target.name.clone());
        labels
    };
    let annotations = labels([("forebay.io/cache-cluster", &names.key.to_string())]);
    let labels = of_group(names.labels(ERASER));
    let volumes = paths.iter().enumerate().map(|(n, path)| {
        let path = format!("{path}/{}", names.uid);
        host_directory(&format!("directory-{n}"), path)
    });
    let node_affinity = target
        .nodes
        .terms()
        .map(|node_selector_terms| NodeAffinity {
            required_during_scheduling_ignored_during_execution: Some(NodeSelector {
                node_selector_terms,
            }),
            ..NodeAffinity::default()
        });
    let spec = PodSpec {
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        security_context: Some(PodSecurityContext {
            run_as_user: Some(0),
            run_as_group: Some(0),
            seccomp_profile: Some(seccomp()),
            ..PodSecurityContext::default()
        }),
        affinity: Some(Affinity {
            node_affinity,
            ..without_worker(names)
        }),
        tolerations: Some(target.tolerations),
        init_containers: Some(vec![container("erase", image, &[], paths.len())]),
        containers: vec![container("done", image, &["--wait"], paths.len())],
        volumes: Some(volumes.collect()),
        node_selector: target.node_selector,
        image_pull_secrets: (!pull_secrets.is_empty()).then(|| pull_secrets.to_vec()),
        ..PodSpec::default()
    };
    DaemonSet {
        metadata: ObjectMeta {
            name: Some(format!("forebay-eraser-{}-{}", names.uid, target.name)),
            namespace: Some(namespace.to_owned()),
            labels: Some(labels.clone()),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        },
        spec: Some(DaemonSetSpec {
            selector: LabelSelector {
                match_labels: Some(of_group(names.selector(ERASER))),
                ..LabelSelector::default()
            },
            // A node may take long, and be down for longer.
            update_strategy: Some(DaemonSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                ..DaemonSetUpdateStrategy::default()
            }),
            template: PodTemplateSpec {
                metadata: Some(ObjectMeta {
                    labels: Some(
                        labels
                            .into_iter()
                            .chain(name::labels(super::pod::MESHLESS_LABELS))
                            .collect(),
                    ),
                    annotations: Some(name::labels(super::pod::MESHLESS_ANNOTATIONS)),
                    ..ObjectMeta::default()
                }),
                spec: Some(spec),
            },
            ..DaemonSetSpec::default()
        }),
        ..DaemonSet::default()
    }
}

/// A container with all directories.
fn container(name: &str, image: &str, flags: &[&str], directories: usize) -> Container {
    let directories: Vec<String> = (0..directories).map(|n| format!("{MOUNTS}/{n}")).collect();
    let command = ["/usr/bin/forebay", "erase", "--all"].into_iter();
    let command = command.chain(flags.iter().copied());
    let command = command.chain(directories.iter().map(String::as_str));
    let mounts = directories.iter().enumerate();
    let mounts = mounts.map(|(n, path)| mount(&format!("directory-{n}"), path));
    Container {
        name: name.to_owned(),
        image: Some(image.to_owned()),
        command: Some(command.map(str::to_owned).collect()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        resources: Some(ResourceRequirements {
            requests: Some(quantities([("cpu", "1m"), ("memory", "16Mi")])),
            limits: Some(quantities([("memory", "64Mi")])),
            ..ResourceRequirements::default()
        }),
        // The files belong to the user of the worker, or to root.
        security_context: Some(root_with("DAC_OVERRIDE")),
        volume_mounts: Some(mounts.collect()),
        ..Container::default()
    }
}

/// Waits until the worker of the node has ended.
fn without_worker(names: &Names) -> Affinity {
    let workers = labels([(CLUSTER, &names.uid), (COMPONENT, WORKER)]);
    let term = PodAffinityTerm {
        topology_key: "kubernetes.io/hostname".to_owned(),
        namespaces: Some(vec![names.key.namespace.clone()]),
        label_selector: Some(LabelSelector {
            match_labels: Some(workers),
            ..LabelSelector::default()
        }),
        ..PodAffinityTerm::default()
    };
    Affinity {
        pod_anti_affinity: Some(PodAntiAffinity {
            required_during_scheduling_ignored_during_execution: Some(vec![term]),
            ..PodAntiAffinity::default()
        }),
        ..Affinity::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn sets(allowed: &[&str]) -> Vec<Value> {
        let cluster: CacheCluster = serde_json::from_value(json!({
            "metadata": {"name": "demo", "namespace": "ns", "uid": "U"},
            "spec": {"image": "of-the-user", "workers": [
                {
                    "name": "disk",
                    "nodeSelector": {"disk": "true"},
                    "tolerations": [{"key": "gpu", "operator": "Exists"}],
                    "tiers": [
                        {"medium": "SSD", "quota": "1Gi", "hostPath": "/mnt/a/"},
                        {"medium": "HDD", "quota": "1Gi", "hostPath": "/mnt/b"},
                    ],
                },
                {"name": "memory", "tiers": [{"medium": "MEM", "quota": "1Gi"}]},
            ]},
        }))
        .unwrap();
        let allowed = allowed.iter().copied().collect();
        let sets = objects(
            &cluster,
            &Footprint::default(),
            &allowed,
            "ours",
            &[],
            "forebay-system",
        );
        let json = sets.iter().map(|set| serde_json::to_value(set).unwrap());
        json.collect()
    }

    #[test]
    fn only_the_directories_of_the_cluster_are_mounted() {
        let sets = sets(&["/mnt/a", "/mnt/b"]);
        let metadata = &sets[0]["metadata"];
        assert_eq!(metadata["name"], "forebay-eraser-U-disk");
        assert_eq!(metadata["namespace"], "forebay-system");
        assert_eq!(metadata.get("ownerReferences"), None, "it outlives them");
        let spec = &sets[0]["spec"]["template"]["spec"];
        assert_eq!(spec["nodeSelector"]["disk"], "true");
        assert_eq!(spec["tolerations"].as_array().unwrap().len(), 5);
        let volumes = spec["volumes"].as_array().unwrap();
        let paths: Vec<&Value> = volumes.iter().map(|v| &v["hostPath"]["path"]).collect();
        assert_eq!(paths, ["/mnt/a/U", "/mnt/b/U", "/run/forebay/U"]);
        let container = &spec["initContainers"][0];
        assert_eq!(container["image"], "ours", "and not the user's");
        let command = json!([
            "/usr/bin/forebay",
            "erase",
            "--all",
            "/erase/0",
            "/erase/1",
            "/erase/2"
        ]);
        assert_eq!(container["command"], command);
    }

    #[test]
    fn directories_that_are_not_allowed_are_left_alone() {
        let sets = sets(&["/mnt/b"]);
        let paths = sets.iter().map(|set| {
            let volumes = &set["spec"]["template"]["spec"]["volumes"];
            let volumes = volumes.as_array().unwrap().iter();
            let paths = volumes.map(|v| v["hostPath"]["path"].as_str().unwrap());
            paths.collect::<Vec<_>>()
        });
        let paths: Vec<_> = paths.collect();
        assert_eq!(paths[0], ["/mnt/b/U", "/run/forebay/U"]);
        assert_eq!(paths[1], ["/run/forebay/U"]);
    }

    #[test]
    fn erasing_is_done_when_all_nodes_have_finished() {
        let judge = |status: Value| {
            let set = json!({"metadata": {"generation": 1}, "status": status});
            is_done(&serde_json::from_value(set).unwrap())
        };
        let status = |generation: u32, desired: u32, ready: u32| {
            json!({
                "observedGeneration": generation, "desiredNumberScheduled": desired, "numberReady": ready,
                "currentNumberScheduled": desired, "numberMisscheduled": 0,
            })
        };
        for (status, expected) in [
            (Value::Null, false),
            (status(0, 0, 0), false),
            (status(1, 3, 2), false),
            (status(1, 3, 3), true),
            (status(1, 0, 0), true),
        ] {
            assert_eq!(judge(status.clone()), expected, "{status}");
        }
    }
}
