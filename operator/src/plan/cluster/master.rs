//! The masters: StatefulSet, Service, PodDisruptionBudget, ConfigMap.

use crate::plan::{
    cluster::{
        Setup, claims, config,
        layout::MASTER_VOLUME,
        pod::{Daemon, disk, field_variable, files, in_memory, mount},
        user::User,
    },
    name::{CLUSTER, COMPONENT, MANAGED_BY, MANAGER, MASTER_PORTS, Names, labels},
    object::Object,
};
use forebay_config::MasterConfig;
use forebay_crds::CacheCluster;
use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetOrdinals, StatefulSetPersistentVolumeClaimRetentionPolicy,
            StatefulSetSpec,
        },
        core::v1::{
            ConfigMap, PersistentVolumeClaim, PodAffinityTerm, PodAntiAffinity, Service,
            ServicePort, ServiceSpec, WeightedPodAffinityTerm,
        },
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};

/// Component of masters in labels.
pub const MASTER: &str = "master";
/// Name of their volume.
pub const DATA: &str = "data";
/// Annotation of the StatefulSet with the number of masters. Others may change its `replicas`.
pub const MEMBERS: &str = "forebay.io/masters";

/// Everything except the Secret, in the order in which it is applied.
///
/// `replicas` may differ from the specification while the quorum changes. `size` is that of the
/// volumes when the StatefulSet was created: it cannot be changed there. With the `id` of the cluster, empty masters found no other.
pub fn objects(
    cluster: &CacheCluster,
    setup: &Setup<'_>,
    replicas: u32,
    size: &str,
    id: Option<String>,
) -> [Object; 4] {
    let names = Names::of(cluster);
    let labels = names.labels(MASTER);
    let metadata = |name: &str| names.metadata(name, &labels);
    let selector = LabelSelector {
        match_labels: Some(names.selector(MASTER)),
        ..LabelSelector::default()
    };
    let pods = &cluster.spec.masters.pods;
    let file = config::master(&names, replicas, pods, setup);
    let storage = &cluster.spec.masters.storage;
    let memory = storage.memory.then(|| storage.size.bytes());
    let daemon = Daemon {
        name: "master",
        setup,
        protocol: "grpc",
        ports: MASTER_PORTS,
        settings: pods,
        // Masters and workers must have the same rights in a share.
        user: if cluster.spec.claims.is_empty() {
            setup.master_user
        } else {
            User::NOBODY
        },
        memory_volumes: memory.unwrap_or(0),
        ephemeral_storage: 0,
        env: vec![field_variable(
            "FOREBAY_ID",
            "metadata.labels['apps.kubernetes.io/pod-index']",
        )],
        mounts: vec![mount(DATA, MASTER_VOLUME)],
        volumes: memory
            .map(|bytes| in_memory(DATA.to_owned(), bytes))
            .into_iter()
            .collect(),
        certificates: config::certificates(MASTER_VOLUME),
        apart: apart(&selector),
        config_map: names.master(),
        optional_file: Some(id_file()),
        config_hash: file.hash,
        grace_seconds: None,
        lifecycle: None,
        has_seal_key: true,
        kerberos: cluster.spec.kerberos.as_ref(),
    };
    let mut data = files("master.toml", file.text, setup);
    data.extend(id.map(|id| (id_file(), id)));
    let config_map = ConfigMap {
        metadata: metadata(&names.master()),
        data: Some(data),
        ..ConfigMap::default()
    };
    let budget = PodDisruptionBudget {
        metadata: metadata(&names.master()),
        spec: Some(PodDisruptionBudgetSpec {
            // At least one, also of a single master: its node could never be drained otherwise.
            max_unavailable: Some(IntOrString::Int(
                (replicas.saturating_sub(1) / 2).max(1) as i32
            )),
            selector: Some(selector.clone()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    };
    // Explicit, because releases before 0.4 have set `Delete`.
    let retention = StatefulSetPersistentVolumeClaimRetentionPolicy {
        when_scaled: Some("Retain".to_owned()),
        when_deleted: Some("Retain".to_owned()),
    };
    let set = StatefulSet {
        metadata: ObjectMeta {
            annotations: Some([(MEMBERS.to_owned(), replicas.to_string())].into()),
            ..metadata(&names.master())
        },
        spec: Some(StatefulSetSpec {
            replicas: Some(replicas as i32),
            ordinals: Some(StatefulSetOrdinals { start: Some(1) }),
            service_name: Some(names.masters()),
            pod_management_policy: Some("Parallel".to_owned()),
            selector,
            persistent_volume_claim_retention_policy: Some(retention),
            template: claims::add(
                daemon.template(&names, &labels),
                &cluster.spec.claims,
                setup.operator_image,
            ),
            volume_claim_templates: memory.is_none().then(|| vec![claim(cluster, &names, size)]),
            ..StatefulSetSpec::default()
        }),
        ..StatefulSet::default()
    };
    [
        config_map.into(),
        service(&names, metadata(&names.masters())).into(),
        budget.into(),
        set.into(),
    ]
}

fn id_file() -> String {
    format!("master.{}", MasterConfig::CLUSTER_EXTENSION)
}

/// Prefers a node without another master.
fn apart(masters: &LabelSelector) -> PodAntiAffinity {
    let term = WeightedPodAffinityTerm {
        weight: 100,
        pod_affinity_term: PodAffinityTerm {
            topology_key: "kubernetes.io/hostname".to_owned(),
            label_selector: Some(masters.clone()),
            ..PodAffinityTerm::default()
        },
    };
    PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![term]),
        ..PodAntiAffinity::default()
    }
}

fn service(names: &Names, metadata: ObjectMeta) -> Service {
    let port = |name: &str, port: u16| ServicePort {
        name: Some(name.to_owned()),
        port: port.into(),
        target_port: Some(IntOrString::Int(port.into())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    };
    let [grpc, http] = MASTER_PORTS;
    // By its name, Istio would take it for gRPC in clear text.
    let tls = ServicePort {
        app_protocol: Some("tcp".to_owned()),
        ..port("grpc", grpc)
    };
    Service {
        metadata,
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            // Masters must find each other before any of them is ready.
            publish_not_ready_addresses: Some(true),
            selector: Some(names.selector(MASTER)),
            ports: Some(vec![tls, port("http", http)]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The claim of a master's volume.
fn claim(cluster: &CacheCluster, names: &Names, size: &str) -> PersistentVolumeClaim {
    let labels = labels([
        (MANAGED_BY, MANAGER),
        (CLUSTER, &names.uid),
        (COMPONENT, MASTER),
        ("app.kubernetes.io/instance", &names.key.name),
    ]);
    let class = cluster.spec.masters.storage.storage_class_name.as_ref();
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(DATA.to_owned()),
            labels: Some(labels),
            ..ObjectMeta::default()
        },
        spec: Some(disk(size, class)),
        ..PersistentVolumeClaim::default()
    }
}
