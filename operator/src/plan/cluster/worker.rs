//! A group of workers: DaemonSet and ConfigMap.

use crate::plan::{
    cluster::{
        Setup, claims, config,
        layout::{self, NODE_RUN, WORKER_RUN, WORKER_VOLUME},
        pod::{Daemon, disk, empty_dir, field_variable, files, host_directory, in_memory, mount},
        user::User,
    },
    name::{CLUSTER, COMPONENT, GROUP, Labels, Names, WORKER_PORTS},
    object::{Kind, Object},
};
use forebay_config::WorkerConfig;
use forebay_crds::{CacheCluster, Medium, Tier, UpdateStrategyType, WorkerGroup};
use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, DaemonSetSpec, DaemonSetUpdateStrategy, RollingUpdateDaemonSet},
        core::v1::{
            ConfigMap, EmptyDirVolumeSource, EnvVar, EphemeralVolumeSource,
            PersistentVolumeClaimTemplate, PodAffinityTerm, PodAntiAffinity, Volume, VolumeMount,
        },
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, LabelSelectorRequirement},
        util::intstr::IntOrString,
    },
};

/// Component of workers in labels.
pub const WORKER: &str = "worker";
/// Bytes that a tier in memory takes in addition to its quota: names, and files that are being
/// written.
const MEMORY_OVERHEAD: u64 = 64 << 20;
/// A worker stops once the under stores have its dirty files, and may wait a month for that.
const GRACE_SECONDS: i64 = 30 * 24 * 3600;

/// Annotation that keeps the Cluster Autoscaler from evicting a worker together with the pods that write.
const AUTOSCALER_EVICTS: &str = "cluster-autoscaler.kubernetes.io/enable-ds-eviction";

/// Kinds and names of the objects of a group.
pub fn names((names, group): (Names, &WorkerGroup)) -> [(Kind, String); 2] {
    let name = names.worker(&group.name);
    [Kind::ConfigMap, Kind::DaemonSet].map(|kind| (kind, name.clone()))
}

/// ConfigMap and DaemonSet of a group, in the order in which they are applied.
pub fn objects(cluster: &CacheCluster, group: &WorkerGroup, setup: &Setup<'_>) -> [Object; 2] {
    let names = Names::of(cluster);
    let name = names.worker(&group.name);
    let of_group = |mut labels: Labels| {
        labels.insert(GROUP.to_owned(), group.name.clone());
        labels
    };
    let labels = of_group(names.labels(WORKER));
    let file = config::worker(&names, group, setup);
    let [grpc, _] = WORKER_PORTS;
    let host = if setup.is_ipv6 {
        "[$(POD_IP)]"
    } else {
        "$(POD_IP)"
    };
    let memory_tiers = group.tiers.iter().filter(|t| t.medium == Medium::Mem);
    let memory_volumes = memory_tiers.map(|tier| tier.quota.bytes() + MEMORY_OVERHEAD);
    let ephemeral = group.tiers.iter().filter(|t| t.empty_dir.is_some());
    let (volumes, mounts) = volumes(&names, group);
    let variable = |name: &str, value| EnvVar {
        name: name.to_owned(),
        value: Some(value),
        ..EnvVar::default()
    };
    let mut env = vec![
        field_variable("POD_IP", "status.podIP"),
        variable("FOREBAY_ADVERTISE", format!("{host}:{grpc}")),
    ];
    if !keeps_scratch_files(group) {
        env.push(variable(WorkerConfig::EPHEMERAL, true.to_string()));
    }
    let daemon = Daemon {
        name: "worker",
        setup,
        protocol: "grpc",
        ports: WORKER_PORTS,
        settings: &group.pods,
        user: User::NOBODY,
        memory_volumes: memory_volumes.sum(),
        ephemeral_storage: ephemeral.map(|tier| tier.quota.bytes()).sum(),
        env,
        mounts,
        volumes,
        certificates: config::certificates(&layout::worker_volume(group)),
        apart: one_per_node(&names, WORKER, group),
        config_map: name.clone(),
        optional_file: None,
        config_hash: file.hash,
        grace_seconds: Some(GRACE_SECONDS),
        lifecycle: None,
        has_seal_key: true,
        kerberos: cluster.spec.kerberos.as_ref(),
    };
    let config_map = ConfigMap {
        metadata: names.metadata(&name, &labels),
        data: Some(files("worker.toml", file.text, setup)),
        ..ConfigMap::default()
    };
    let mut template = claims::add(
        daemon.template(&names, &labels),
        &cluster.spec.claims,
        setup.operator_image,
    );
    let annotations = template
        .metadata
        .get_or_insert_default()
        .annotations
        .get_or_insert_default();
    annotations
        .entry(AUTOSCALER_EVICTS.to_owned())
        .or_insert_with(|| false.to_string());
    let set = DaemonSet {
        metadata: names.metadata(&name, &labels),
        spec: Some(DaemonSetSpec {
            selector: LabelSelector {
                match_labels: Some(of_group(names.selector(WORKER))),
                ..LabelSelector::default()
            },
            update_strategy: Some(update_strategy(group)),
            template,
            ..DaemonSetSpec::default()
        }),
        ..DaemonSet::default()
    };
    [config_map.into(), set.into()]
}

/// Whether the next pod of a node finds its scratch files. They are on a MEM tier only if there is no other.
fn keeps_scratch_files(group: &WorkerGroup) -> bool {
    let disks = group.tiers.iter().filter(|it| it.medium != Medium::Mem);
    disks.clone().next().is_some() && disks.clone().all(|disk| disk.host_path.is_some())
}

pub fn update_strategy(group: &WorkerGroup) -> DaemonSetUpdateStrategy {
    let given = group.update_strategy.clone().unwrap_or_default();
    if given.kind == Some(UpdateStrategyType::OnDelete) {
        return DaemonSetUpdateStrategy {
            type_: Some("OnDelete".to_owned()),
            ..DaemonSetUpdateStrategy::default()
        };
    }
    let most = given.rolling_update.and_then(|r| r.max_unavailable);
    // Kubernetes rounds up.
    let most = most.unwrap_or_else(|| IntOrString::String("10%".to_owned()));
    DaemonSetUpdateStrategy {
        type_: Some("RollingUpdate".to_owned()),
        rolling_update: Some(RollingUpdateDaemonSet {
            max_unavailable: Some(most),
            ..RollingUpdateDaemonSet::default()
        }),
    }
}

/// A node has one worker and one gateway of a cluster: two workers would share its socket.
pub fn one_per_node(names: &Names, component: &str, group: &WorkerGroup) -> PodAntiAffinity {
    let requirement = |key: &str, operator: &str, value: &str| LabelSelectorRequirement {
        key: key.to_owned(),
        operator: operator.to_owned(),
        values: Some(vec![value.to_owned()]),
    };
    let other_groups = LabelSelector {
        match_expressions: Some(vec![
            requirement(CLUSTER, "In", &names.uid),
            requirement(COMPONENT, "In", component),
            requirement(GROUP, "NotIn", &group.name),
        ]),
        ..LabelSelector::default()
    };
    let term = PodAffinityTerm {
        topology_key: "kubernetes.io/hostname".to_owned(),
        label_selector: Some(other_groups),
        ..PodAffinityTerm::default()
    };
    PodAntiAffinity {
        required_during_scheduling_ignored_during_execution: Some(vec![term]),
        ..PodAntiAffinity::default()
    }
}

/// The volumes of a worker and their mounts.
fn volumes(names: &Names, group: &WorkerGroup) -> (Vec<Volume>, Vec<VolumeMount>) {
    let tiers = group.tiers.iter().enumerate();
    let tiers = tiers.map(|(n, tier)| {
        let name = format!("tier-{n}");
        let mount = mount(&name, &layout::tier(n));
        (tier_volume(names, name, tier), mount)
    });
    let (mut volumes, mut mounts): (Vec<_>, Vec<_>) = tiers.unzip();
    if layout::worker_volume(group) == WORKER_VOLUME {
        volumes.push(empty_dir(
            "data".to_owned(),
            EmptyDirVolumeSource::default(),
        ));
        mounts.push(mount("data", WORKER_VOLUME));
    }
    let (socket, socket_mount) = socket_volume(names);
    volumes.push(socket);
    mounts.push(socket_mount);
    (volumes, mounts)
}

/// The directory of the node with the worker's socket.
pub fn socket_volume(names: &Names) -> (Volume, VolumeMount) {
    let run = format!("{NODE_RUN}/{}", names.uid);
    (host_directory("run", run), mount("run", WORKER_RUN))
}

fn tier_volume(names: &Names, name: String, tier: &Tier) -> Volume {
    if let Some(path) = &tier.host_path {
        let path = format!("{}/{}", path.trim_end_matches('/'), names.uid);
        return host_directory(&name, path);
    }
    if let Some(claim) = &tier.volume_claim {
        let template = PersistentVolumeClaimTemplate {
            spec: disk(&tier.quota.to_string(), claim.storage_class_name.as_ref()),
            ..PersistentVolumeClaimTemplate::default()
        };
        return Volume {
            name,
            ephemeral: Some(EphemeralVolumeSource {
                volume_claim_template: Some(template),
            }),
            ..Volume::default()
        };
    }
    if tier.medium == Medium::Mem {
        return in_memory(name, tier.quota.bytes() + MEMORY_OVERHEAD);
    }
    empty_dir(name, EmptyDirVolumeSource::default())
}
