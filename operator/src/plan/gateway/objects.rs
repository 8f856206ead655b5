//! The objects of the gateway: a DaemonSet and a ConfigMap for each group of workers, and one Service.

use crate::plan::{
    cluster::{
        Setup, config,
        layout::{GATEWAY_HTTPS, GATEWAY_VOLUME},
        pod::{Daemon, files, in_memory, mount, secret_files},
        user::User,
        worker::{one_per_node, socket_volume, update_strategy},
    },
    gateway::GATEWAY,
    name::{GATEWAY_PORTS, GROUP, Labels, Names},
    object::{Kind, Object},
};
use forebay_crds::{CacheCluster, Gateway, PodSettings, WorkerGroup};
use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, DaemonSetSpec},
        core::v1::{
            ConfigMap, Lifecycle, LifecycleHandler, Service, ServicePort, ServiceSpec, SleepAction,
            VolumeMount,
        },
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};

/// The field of the Service that API servers before Kubernetes 1.34 may refuse.
pub const TRAFFIC_DISTRIBUTION: &str = "trafficDistribution";
/// Seconds for which a deleted gateway accepts connections, until the nodes have removed it from the
/// Service. With the 20 s for running requests, it fits the default grace period.
const LAST_CONNECTIONS: i64 = 5;
/// Bytes of the volume for the gateway's own certificate.
const CERTIFICATES: u64 = 1 << 20;

/// Schemes and ports of the Service. The Secrets name the first, because no variable can make a client trust our authority.
fn schemes(gateway: &Gateway) -> &'static [(&'static str, i32)] {
    match gateway.tls {
        Some(_) => &[("https", 443)],
        None => &[("http", 80), ("https", 443)],
    }
}

/// The URL for S3 clients.
pub fn endpoint(names: &Names, gateway: &Gateway) -> String {
    let (scheme, _) = schemes(gateway)[0];
    format!("{scheme}://{}", names.s3_host())
}

/// Kinds and names of the objects of a group.
pub fn names((names, group): (Names, &WorkerGroup)) -> [(Kind, String); 2] {
    let name = names.gateway(&group.name);
    [Kind::ConfigMap, Kind::DaemonSet].map(|kind| (kind, name.clone()))
}

pub fn service(names: &Names, gateway: &Gateway, lacks_same_node: bool) -> Service {
    let [s3, _] = GATEWAY_PORTS;
    let ports = schemes(gateway).iter().map(|&(scheme, port)| ServicePort {
        name: Some(scheme.to_owned()),
        port,
        target_port: Some(IntOrString::Int(s3.into())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    });
    Service {
        metadata: names.metadata(&names.s3(), &names.labels(GATEWAY)),
        spec: Some(ServiceSpec {
            selector: Some(names.selector(GATEWAY)),
            ports: Some(ports.collect()),
            traffic_distribution: (!lacks_same_node).then(|| "PreferSameNode".to_owned()),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// ConfigMap and DaemonSet of the gateways on the nodes of a group, in the order in which they are applied.
pub fn of_group(
    cluster: &CacheCluster,
    gateway: &Gateway,
    group: &WorkerGroup,
    setup: &Setup<'_>,
) -> [Object; 2] {
    let names = Names::of(cluster);
    let name = names.gateway(&group.name);
    let of_group = |mut labels: Labels| {
        labels.insert(GROUP.to_owned(), group.name.clone());
        labels
    };
    let labels = of_group(names.labels(GATEWAY));
    let settings = PodSettings {
        resources: gateway.resources.clone(),
        // They may override keys of a worker's configuration, which a gateway would refuse.
        env: Vec::new(),
        ..group.pods.clone()
    };
    let file = config::gateway(&names, gateway, &settings, setup);
    let read_only = |mount| VolumeMount {
        read_only: Some(true),
        ..mount
    };
    let (socket, socket_mount) = socket_volume(&names);
    let mut volumes = vec![socket, in_memory("data".to_owned(), CERTIFICATES)];
    // A gateway can connect to the socket, but cannot replace it and so pose as the worker.
    let mut mounts = vec![read_only(socket_mount), mount("data", GATEWAY_VOLUME)];
    if let Some(tls) = &gateway.tls {
        let keys = ["tls.crt", "tls.key"];
        volumes.push(secret_files("https", &tls.secret_name, keys));
        mounts.push(read_only(mount("https", GATEWAY_HTTPS)));
    }
    let daemon = Daemon {
        name: GATEWAY,
        setup,
        protocol: "s3",
        ports: GATEWAY_PORTS,
        settings: &settings,
        user: User::NOBODY,
        memory_volumes: 0,
        ephemeral_storage: 0,
        env: Vec::new(),
        mounts,
        volumes,
        certificates: config::certificates(GATEWAY_VOLUME),
        apart: one_per_node(&names, GATEWAY, group),
        config_map: name.clone(),
        optional_file: None,
        config_hash: file.hash,
        grace_seconds: None,
        lifecycle: Some(Lifecycle {
            pre_stop: Some(LifecycleHandler {
                sleep: Some(SleepAction {
                    seconds: LAST_CONNECTIONS,
                }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        has_seal_key: false,
        kerberos: None,
    };
    let config_map = ConfigMap {
        metadata: names.metadata(&name, &labels),
        data: Some(files("gateway.toml", file.text, setup)),
        ..ConfigMap::default()
    };
    let set = DaemonSet {
        metadata: names.metadata(&name, &labels),
        spec: Some(DaemonSetSpec {
            selector: LabelSelector {
                match_labels: Some(of_group(names.selector(GATEWAY))),
                ..LabelSelector::default()
            },
            update_strategy: Some(update_strategy(group)),
            template: daemon.template(&names, &labels),
            ..DaemonSetSpec::default()
        }),
        ..DaemonSet::default()
    };
    [config_map.into(), set.into()]
}
