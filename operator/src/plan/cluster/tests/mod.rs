mod erasure;
mod floor;
mod gateway;
mod losses;
mod objects;
mod rollouts;
mod volumes;

use super::*;
use crate::plan::{
    admission::host_path::HostPaths,
    cluster::{
        membership::{Member, Quorum},
        observed_pod::ObservedPod,
    },
    condition,
    dataset::mount::Table,
    view::{Tier, View, Worker},
};
use forebay_crds::ObjectRef;
use k8s_openapi::{
    api::{apps::v1::DaemonSet, core::v1::LocalObjectReference},
    jiff::Timestamp,
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

fn cluster() -> CacheCluster {
    serde_json::from_value(json!({
        "metadata": {"name": "demo", "namespace": "ns", "uid": "U", "generation": 2},
        "spec": {
            "masters": {"replicas": 3, "priorityClassName": "high", "storage": {"size": "20Gi", "storageClassName": "fast"}},
            "workers": [
                {
                    "name": "gpu",
                    "nodeSelector": {"gpu": "true"},
                    "tolerations": [{"key": "gpu", "operator": "Exists", "effect": "NoSchedule"}],
                    "tiers": [
                        {"medium": "MEM", "quota": "1Gi"},
                        {"medium": "SSD", "quota": "10Gi", "hostPath": "/mnt/nvme0"},
                        {"medium": "SSD", "quota": "10Gi", "emptyDir": {}},
                        {"medium": "HDD", "quota": "1Ti", "volumeClaim": {"storageClassName": "slow"}},
                    ],
                },
                {"name": "memory", "eviction": "LRU", "tiers": [{"medium": "MEM", "quota": "1Gi"}]},
            ],
        },
    }))
    .unwrap()
}

fn pod(name: &str, component: &str, status: &Value) -> ObservedPod {
    serde_json::from_value(json!({
        "metadata": {"name": name, "labels": {
            "app.kubernetes.io/component": component, "forebay.io/cluster": "U", "forebay.io/group": "gpu",
        }},
        "spec": {"nodeName": "n1"},
        "status": status,
    }))
    .unwrap()
}

/// A cluster in good order.
struct Case {
    cluster: CacheCluster,
    users: Vec<ObjectRef>,
    claimants: std::collections::BTreeSet<String>,
    view: View,
    tasks: task::Tasks,
    now: Timestamp,
    masters: Option<StatefulSet>,
    daemons: BTreeMap<String, DaemonSet>,
    gateways: BTreeMap<String, DaemonSet>,
    gateway: super::gateway::Observed<'static>,
    refused: BTreeMap<String, String>,
    erasing: bool,
    footprint: Option<ConfigMap>,
    namespace_ends: bool,
    unreadable: Vec<Unreadable>,
    host_paths: HostPaths,
    pods: Vec<ObservedPod>,
    claims: Vec<PersistentVolumeClaim>,
}

impl Default for Case {
    fn default() -> Case {
        let daemon = |nodes: u32| -> DaemonSet {
            serde_json::from_value(json!({
                "metadata": {"generation": 1},
                "status": {
                    "observedGeneration": 1, "desiredNumberScheduled": nodes, "currentNumberScheduled": nodes,
                    "numberMisscheduled": 0, "numberReady": nodes, "updatedNumberScheduled": nodes,
                },
            }))
            .unwrap()
        };
        let masters = json!({
            "metadata": {"generation": 1},
            "spec": {"replicas": 3, "selector": {}, "template": {}, "volumeClaimTemplates": [
                {"spec": {"resources": {"requests": {"storage": "10Gi"}}}},
            ]},
            "status": {"observedGeneration": 1, "replicas": 3, "updatedReplicas": 3},
        });
        let worker = |address: &str| Worker {
            id: 1,
            address: address.to_owned(),
            alive: true,
            unsent_files: 0,
            tiers: vec![Tier {
                medium: "SSD".to_owned(),
                quota: 10 << 30,
                used: 1 << 30,
                has_failed: false,
            }],
        };
        Case {
            cluster: cluster(),
            users: Vec::new(),
            claimants: [].into(),
            view: View {
                following: [1, 2, 3].into(),
                quorum: Some(Quorum {
                    leader: 2,
                    term: 7,
                    members: (1..=3).map(|id| Member { id, voter: true }).collect(),
                }),
                workers: vec![worker("10.0.0.1:7100"), worker("10.0.0.2:7100")],
                ..View::default()
            },
            masters: Some(serde_json::from_value(masters).unwrap()),
            daemons: [
                ("gpu".to_owned(), daemon(2)),
                ("memory".to_owned(), daemon(0)),
            ]
            .into(),
            gateways: BTreeMap::new(),
            gateway: super::gateway::Observed::default(),
            refused: BTreeMap::new(),
            tasks: task::Tasks::default(),
            now: Timestamp::UNIX_EPOCH,
            erasing: false,
            footprint: None,
            namespace_ends: false,
            unreadable: Vec::new(),
            host_paths: ["/mnt/nvme0"].into_iter().collect(),
            pods: vec![
                pod("w1", "worker", &json!({"podIP": "10.0.0.1"})),
                pod("w2", "worker", &json!({"podIP": "10.0.0.2"})),
            ],
            claims: Vec::new(),
        }
    }
}

impl Case {
    fn plan(&self) -> Plan {
        plan(&Observed {
            cluster: &self.cluster,
            users: self.users.clone(),
            claimants: self.claimants.clone(),
            datasets: &[Key::new("ns", "there")].into(),
            unreadable: self.unreadable.clone(),
            seal: Some("S"),
            authority: "CA",
            masters: self.masters.as_ref(),
            master_user: User::NOBODY,
            workers: self.daemons.iter().map(|(k, v)| (k.clone(), v)).collect(),
            gateway: super::gateway::Observed {
                sets: self.gateways.iter().map(|(k, v)| (k.clone(), v)).collect(),
                ..self.gateway.clone()
            },
            erasing: self.erasing,
            footprint: self.footprint.as_ref(),
            is_deleted_node: &|node| node.starts_with("deleted"),
            pods: self.pods.iter().collect(),
            claims: self.claims.iter().collect(),
            not_grown: None,
            not_applied: None,
            refused: &self.refused,
            namespace_ends: self.namespace_ends,
            view: &self.view,
            tasks: self.tasks.clone(),
            now: self.now,
            sources: dataset::auth::Sources {
                namespace: "ns".to_owned(),
                default: None,
                secrets: &[("absent".to_owned(), dataset::Secret::Absent)].into(),
                tokens: &BTreeMap::new(),
                key: None,
            },
            image: "forebay:1",
            pull_secrets: &[LocalObjectReference {
                name: "registry".to_owned(),
            }],
            priority_class: Some("forebay"),
            system: "forebay-system",
            is_ipv6: false,
            host_paths: &self.host_paths,
        })
    }

    /// The objects to apply, as the API server reads them.
    fn applied(&self) -> Vec<Value> {
        let objects = self.plan().apply.unwrap();
        objects.iter().map(Object::to_json).collect()
    }

    fn deleted(mut self) -> Case {
        let mut value = serde_json::to_value(&self.cluster).unwrap();
        value["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        value["metadata"]["finalizers"] = json!([FINALIZER]);
        self.cluster = serde_json::from_value(value).unwrap();
        self
    }
}

fn said(plan: &Plan) -> String {
    let of = |finding: &Finding| {
        let not = if finding.holds { "" } else { "!" };
        format!("{not}{}", finding.reason)
    };
    assert!(!condition::merge(&[], &plan.findings, None, Timestamp::UNIX_EPOCH).is_empty());
    plan.findings.iter().map(of).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_shared_cluster_names_the_namespaces_without_limits() {
    let says = |access: Value, limits: Value| {
        let mut case = Case::default();
        case.cluster.spec.access = serde_json::from_value(json!({"namespaces": access})).unwrap();
        case.cluster.spec.limits = serde_json::from_value(limits).unwrap();
        case.plan().findings[2].message.clone()
    };
    let of = |namespace: &str| json!([{"namespace": namespace, "files": 100}]);
    assert_eq!(says(json!([]), json!([])), "");
    assert_eq!(says(json!(["a", "b"]), of("*")), "");
    assert!(says(json!(["a", "b"]), of("a")).contains("an entry for b to"));
    assert!(says(json!(["*"]), of("a")).contains("an entry for * to"));
    let case = Case {
        claimants: ["ns", "team"].map(str::to_owned).into(),
        ..Case::default()
    };
    let message = &case.plan().findings[2].message;
    assert!(message.contains("an entry for team to"), "{message}");
}

#[test]
fn conditions_say_what_is_the_matter() {
    let case = |change: &dyn Fn(&mut Case)| {
        let mut case = Case::default();
        change(&mut case);
        said(&case.plan())
    };
    assert_eq!(case(&|_| {}), "Serving !Settled !Healthy");
    assert_eq!(
        case(&|c| c.view.workers[1].alive = false),
        "Serving !Settled WorkersDown"
    );
    assert_eq!(
        case(&|c| c.view.workers.clear()),
        "!WorkersStarting !Settled !NotReady"
    );
    let served = |c: &mut Case| {
        let serving = [Finding::yes(condition::READY, Reason::Serving, "")];
        let conditions = condition::merge(&[], &serving, None, Timestamp::UNIX_EPOCH);
        c.cluster.status = Some(CacheClusterStatus {
            conditions,
            ..CacheClusterStatus::default()
        });
        c.view.workers.clear();
    };
    assert_eq!(case(&served), "!NoWorkers !Settled !NotReady");
    let overlapping = |c: &mut Case| {
        let mut other = pod(
            "m1",
            "worker",
            &json!({"conditions": [
                {"type": "PodScheduled", "status": "False", "message": "anti-affinity"},
            ]}),
        );
        let labels = other.metadata.labels.as_mut().unwrap();
        labels.insert("forebay.io/group".to_owned(), "memory".to_owned());
        other.spec = serde_json::from_value(json!({"affinity": {"nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
                {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]},
            ]},
        }}}))
        .unwrap();
        other.shrink();
        c.pods.push(other);
    };
    assert_eq!(case(&overlapping), "Serving !Settled GroupsOverlap");
    let alone = |c: &mut Case| {
        overlapping(c);
        c.daemons
            .insert("memory".to_owned(), c.daemons["gpu"].clone());
    };
    assert_eq!(case(&alone), "!GroupsOverlap !Settled !NotReady");
    let moved = |c: &mut Case| {
        overlapping(c);
        c.pods.last_mut().unwrap().spec.target_node = Some("n2".to_owned());
    };
    assert_eq!(
        case(&moved),
        "Serving !Settled !Healthy",
        "another node is another matter"
    );
    let listed = |reason| {
        case(&|c: &mut Case| {
            c.view.problems = vec![forebay_health::Problem {
                reason,
                ..forebay_health::no_leader()
            }];
        })
    };
    assert_eq!(
        listed(forebay_health::Reason::TierFailed),
        "Serving !Settled TierFailed"
    );
    assert_eq!(
        listed(forebay_health::Reason::FilesLimited),
        "Serving !Settled !FilesLimited"
    );
    assert_eq!(
        listed(forebay_health::Reason::MasterDiskFilling),
        "Serving !Settled MasterDiskFilling"
    );
    let lost = |c: &mut Case| {
        c.view.following.remove(&3);
    };
    assert_eq!(case(&lost), "Serving !Settled MastersDown");
    let silent = |c: &mut Case| c.view.quorum = None;
    assert_eq!(case(&silent), "!MastersStarting !Settled !NotReady");
    let unplaced = |c: &mut Case| {
        c.view.quorum = None;
        let status = json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": "0/1 nodes"}]});
        c.pods.push(pod("m1", "master", &status));
    };
    assert_eq!(case(&unplaced), "!PodsUnschedulable !Settled !NotReady");
    let refused = |set: &str| [(set.to_owned(), "violates PodSecurity".to_owned())].into();
    let no_masters = |c: &mut Case| {
        c.view.quorum = None;
        c.refused = refused("demo-master");
    };
    assert_eq!(case(&no_masters), "!PodsRefused !Settled !NotReady");
    let no_workers = |c: &mut Case| {
        c.view.workers.clear();
        c.pods.clear();
        c.refused = refused("demo-worker-gpu");
    };
    assert_eq!(case(&no_workers), "!PodsRefused !Settled !NotReady");
    let empty = |c: &mut Case| {
        c.daemons.remove("gpu");
    };
    assert_eq!(case(&empty), "!WorkersStarting RollingOut !NotReady");
    let without_nodes = |c: &mut Case| {
        for set in c.daemons.values_mut() {
            set.status.as_mut().unwrap().desired_number_scheduled = 0;
        }
    };
    assert!(case(&without_nodes).starts_with("!NoNodes"));
}

#[test]
fn the_status_counts_ready_masters_and_workers() {
    let mut case = Case::default();
    case.view.workers[1].alive = false;
    let status = case.plan().status;
    let masters = status.masters.unwrap();
    assert_eq!(
        (masters.ready, masters.leader.as_deref()),
        (3, Some("demo-master-2"))
    );
    assert_eq!(
        (status.workers[0].ready, status.workers[0].replicas),
        (1, 2)
    );
    assert_eq!(status.tiers[0].capacity_bytes, 10 << 30);
    assert_eq!(status.summary.unwrap().workers, "1/2");
}

fn unreadable(namespace: &str) -> Unreadable {
    Unreadable {
        kind: "Dataset".to_owned(),
        key: Key::new(namespace, "new"),
        why: "unknown variant".to_owned(),
    }
}

#[test]
fn impossible_sizes_do_not_panic() {
    let mut case = Case::default();
    for worker in &mut case.view.workers {
        worker.tiers[0].quota = u64::MAX;
        worker.tiers[0].used = u64::MAX;
        let other = worker.tiers[0].clone();
        let medium = "MEM".to_owned();
        worker.tiers.push(Tier { medium, ..other });
    }
    let status = case.plan().status;
    assert_eq!(status.tiers[0].capacity_bytes, i64::MAX as u64);
    assert_eq!(status.summary.unwrap().used.as_deref(), Some("100%"));
}

#[test]
#[expect(clippy::large_stack_arrays, reason = "a table of cases")]
fn a_cluster_in_use_stays() {
    let user = ObjectRef {
        namespace: "a".into(),
        name: "b".into(),
    };
    let used = || Case {
        users: vec![user.clone()],
        ..Case::default()
    };
    let unread = |namespace| Case {
        unreadable: vec![unreadable(namespace)],
        ..Case::default()
    };
    let mut with_unsent = Case::default();
    with_unsent.view.workers[1].unsent_files = 1;
    let mut with_dirty = Case::default();
    let dirty = forebay_proto::v1::DirtyFiles {
        files: 1,
        ..Default::default()
    };
    let usage = std::sync::Arc::make_mut(&mut with_dirty.view.usage);
    usage.entry("/ns/abandoned".to_owned()).or_default().dirty = Some(dirty);
    let unasked = Case {
        view: View::default(),
        ..Case::default()
    };
    for (case, blocked) in [
        (Case::default(), None),
        (with_unsent, Some(Reason::UnsentFiles)),
        (with_dirty, Some(Reason::UnsentFiles)),
        (unasked, Some(Reason::NoLeader)),
        (used(), Some(Reason::InUse)),
        (unread("ns"), Some(Reason::Unreadable)),
        // It may not refer to this cluster.
        (unread("elsewhere"), None),
        // Its deletion has started.
        (
            Case {
                erasing: true,
                ..used()
            },
            None,
        ),
        // Nothing there can be kept.
        (
            Case {
                namespace_ends: true,
                ..used()
            },
            None,
        ),
    ] {
        let plan = case.deleted().plan();
        assert_eq!(plan.finalizer, blocked.is_some());
        let finding = plan.findings.iter().find(|f| f.kind == DELETION_BLOCKED);
        assert_eq!(finding.map(|f| f.reason), blocked);
    }
    let plan = used().deleted().plan();
    assert!(plan.findings.last().unwrap().message.ends_with("a/b"));
}

#[test]
fn a_deleted_cluster_leaves_only_erasers() {
    let mut case = Case::default().deleted();
    let claim = json!({"metadata": {"name": "data-demo-master-1", "namespace": "ns", "uid": "P"}});
    case.claims = vec![serde_json::from_value(claim).unwrap()];
    let plan = case.plan();
    assert!(!plan.finalizer && plan.keep.is_empty() && plan.note.is_none());
    let applied = plan.apply.unwrap();
    assert_eq!(
        applied.len(),
        3,
        "one for each group, and one for the known node"
    );
    for eraser in applied {
        assert_eq!(eraser.key().namespace, "forebay-system");
    }
    let claim = Key::new("ns", "data-demo-master-1");
    assert_eq!(
        plan.volumes,
        [VolumeAction::DeleteClaim(claim, "P".to_owned())]
    );
    case.host_paths = HostPaths::default();
    let plan = case.plan();
    assert!(!plan.finalizer);
    assert_eq!(plan.note.unwrap().0, Reason::NotErased);
}

#[test]
fn workers_do_not_get_directories_that_are_not_allowed() {
    let mut case = Case {
        host_paths: ["/var/lib/forebay"].into_iter().collect(),
        ..Case::default()
    };
    let names = |plan: &Plan| -> Vec<String> {
        let apply = super::names(plan.apply.as_ref().unwrap());
        let keep = &plan.keep;
        let names = apply.iter().map(|(kind, name)| format!("{kind} {name}"));
        let kept = keep.iter().map(|(kind, name)| format!("={kind} {name}"));
        let all = names.chain(kept).filter(|name| name.contains("-worker-"));
        all.collect()
    };
    let plan = case.plan();
    assert_eq!(
        names(&plan),
        [
            "DaemonSet demo-worker-memory",
            "ConfigMap demo-worker-memory",
            "=DaemonSet demo-worker-gpu",
            "=ConfigMap demo-worker-gpu",
        ],
        "what runs stays as it is"
    );
    assert_eq!(said(&plan), "Serving !Settled HostPathNotAllowed");
    let message = &plan.findings[2].message;
    assert!(
        message.contains("/mnt/nvme0") && message.contains("--host-paths"),
        "{message}"
    );
    case.daemons.clear();
    assert!(said(&case.plan()).starts_with("!HostPathNotAllowed"));
}

#[test]
fn orphaned_mounts_are_unmounted() {
    let row = |uri: &str| Row {
        uri: uri.to_owned(),
        options: BTreeMap::new(),
        sync: "60s".parse().unwrap(),
        credentials: None,
        uses_former_secondary: false,
        is_spreading: false,
    };
    let table: Table = [
        ("/ns/gone", "s3://b"),
        ("/ns/gone/in", "s3://c"),
        ("/ns/there", "s3://d"),
        ("/ns/work", "scratch:"),
        ("/by-hand", "s3://e"),
    ]
    .map(|(path, uri)| (path.to_owned(), row(uri)))
    .into();
    let mut case = Case::default();
    case.view.table = Arc::new(table);
    assert_eq!(case.plan().unmount, ["/ns/gone/in", "/ns/gone"]);
    case.unreadable = vec![unreadable("elsewhere")];
    assert!(
        case.plan().unmount.is_empty(),
        "they may belong to what cannot be read"
    );
}

#[test]
fn claims_are_expanded_and_the_template_is_kept() {
    let claim = |name: &str, size: &str| -> PersistentVolumeClaim {
        let metadata = json!({"name": name, "namespace": "ns"});
        let spec = json!({"resources": {"requests": {"storage": size}}});
        serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
    };
    let case = Case {
        claims: vec![
            claim("data-demo-master-1", "10Gi"),
            claim("data-demo-master-2", "20Gi"),
        ],
        ..Case::default()
    };
    let plan = case.plan();
    assert_eq!(
        plan.grow,
        [(Key::new("ns", "data-demo-master-1"), "20Gi".to_owned())]
    );
    let size = "/spec/volumeClaimTemplates/0/spec/resources/requests/storage";
    let apply = case.applied();
    let set = apply.iter().find(|o| o["kind"] == "StatefulSet").unwrap();
    assert_eq!(set.pointer(size), Some(&json!("10Gi")));
}
