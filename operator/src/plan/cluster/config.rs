//! The configuration files of masters, workers and gateways.

use crate::plan::{
    certificate,
    cluster::{
        Setup,
        layout::{self, AUTHORITY, GATEWAY_HTTPS, GATEWAY_VOLUME, MASTER_VOLUME, SEAL_KEY, TOKEN},
        pod::MEMORY_LIMIT,
    },
    name::{GATEWAY_PORTS, MASTER_PORTS, Names, WORKER_PORTS, hash},
};
use forebay_config::{
    Eviction, GatewayConfig, IssuerConfig, MasterConfig, Peer, ScrubConfig, TierSpec, TlsConfig,
    WorkerConfig,
};
use forebay_crds::{Gateway, PodSettings, Quantity, Scrub, Tier, WorkerGroup};
use forebay_types::{Address, ByteSize};
use serde::Serialize;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// Minimum memory budget of a process.
const BUDGET_LEAST: u64 = 32 << 20;

pub struct ConfigFile {
    /// TOML.
    pub text: String,
    /// Hash of the parts that require a restart when they change.
    pub hash: String,
}

/// `master.toml` of a cluster.
pub fn master(names: &Names, replicas: u32, pods: &PodSettings, setup: &Setup<'_>) -> ConfigFile {
    let [grpc, http] = MASTER_PORTS;
    let mut config = MasterConfig {
        data_dir: format!("{MASTER_VOLUME}/master").into(),
        listen: Address::Tcp(all_interfaces(grpc, setup).to_string()),
        // Each pod has its own in its environment.
        id: 1,
        peers: Vec::new(),
        join: Vec::new(),
        cluster: None,
        lock_timeout_seconds: None,
        http: Some(all_interfaces(http, setup)),
        mounts: Vec::new(),
        seal_key: Some(SEAL_KEY.into()),
        memory: budget(pods),
        insecure: false,
        tls: Some(tls(MASTER_VOLUME, setup.system)),
    };
    // Not part of the hash: only a new master reads the peers, others have them in their journal.
    let hash = hash(&toml(&config));
    let peers = (1..=u64::from(replicas)).map(|id| Peer {
        id,
        address: names.address(id),
    });
    config.peers = peers.collect();
    ConfigFile {
        text: toml(&config),
        hash,
    }
}

/// `worker.toml` of a group.
pub fn worker(names: &Names, group: &WorkerGroup, setup: &Setup<'_>) -> ConfigFile {
    let [grpc, http] = WORKER_PORTS;
    let tiers = group.tiers.iter().enumerate();
    let tiers = tiers.map(|(n, tier)| TierSpec {
        medium: tier.medium.into(),
        dir: format!("{}/cache", layout::tier(n)).into(),
        size: ByteSize(tier.quota.bytes()),
        min_free_percent: min_free_percent(tier),
        path_on_disk: tier
            .require_mount_point
            .then(|| format!("/{}/cache", names.uid).into()),
    });
    let mut config = WorkerConfig {
        data_dir: format!("{}/worker", layout::worker_volume(group)).into(),
        master: names.addresses(),
        listen: Address::Tcp(all_interfaces(grpc, setup).to_string()),
        // Each pod has its own in its environment.
        advertise: None,
        socket: Some(layout::worker_socket().into()),
        http: Some(all_interfaces(http, setup)),
        revision: None,
        takeover_seconds: None,
        tiers: tiers.collect(),
        eviction: match group.eviction {
            forebay_crds::Eviction::Lru => Eviction::Lru,
            forebay_crds::Eviction::Lfu => Eviction::Lfu,
            forebay_crds::Eviction::S3Fifo => Eviction::S3Fifo,
            forebay_crds::Eviction::Steady => Eviction::Steady,
        },
        scrub: scrub(&group.scrub.clone().unwrap_or_default()),
        high_watermark: f64::from(group.watermarks.high) / 100.0,
        low_watermark: f64::from(group.watermarks.low) / 100.0,
        seal_key: Some(SEAL_KEY.into()),
        memory: budget(&group.pods),
        insecure: false,
        tls: Some(tls(&layout::worker_volume(group), setup.system)),
    };
    // Workers apply new sizes by themselves. Those of other volumes change the pod, too.
    let mut fixed = config.clone();
    for (tier, given) in fixed.tiers.iter_mut().zip(&group.tiers) {
        if given.host_path.is_some() {
            (tier.size, tier.min_free_percent) = (ByteSize(0), 0);
        }
    }
    let paths: Vec<_> = group.tiers.iter().map(|tier| &tier.host_path).collect();
    let hash = hash(&format!("{}{paths:?}", toml(&fixed)));
    // The file reaches a pod before its successor does, and its directories may hold other disks then.
    config.revision = Some(hash.clone());
    ConfigFile {
        text: toml(&config),
        hash,
    }
}

/// `gateway.toml` of a cluster.
pub fn gateway(
    names: &Names,
    gateway: &Gateway,
    pods: &PodSettings,
    setup: &Setup<'_>,
) -> ConfigFile {
    let [s3, http] = GATEWAY_PORTS;
    let text = toml(&GatewayConfig {
        listen: all_interfaces(s3, setup),
        master: names.addresses(),
        worker_socket: Some(layout::worker_socket().into()),
        key_file: None,
        https: gateway.tls.as_ref().map(|_| GATEWAY_HTTPS.into()),
        http: Some(all_interfaces(http, setup)),
        memory: budget(pods),
        tls: Some(tls(GATEWAY_VOLUME, setup.system)),
    });
    let hash = hash(&text);
    ConfigFile { text, hash }
}

fn scrub(scrub: &Scrub) -> ScrubConfig {
    let default = ScrubConfig::default();
    let interval = scrub
        .interval
        .as_ref()
        .map(|it| it.length().as_secs().max(1));
    let bandwidth = scrub.bandwidth.as_ref().map(|it| ByteSize(it.bytes()));
    ScrubConfig {
        interval_seconds: match scrub.enabled {
            Some(false) => 0,
            _ => interval.unwrap_or(default.interval_seconds),
        },
        bandwidth: bandwidth.unwrap_or(default.bandwidth),
    }
}

/// Where the certificate is kept, on the volume at `volume`. If that outlives the pod, it can start without an operator.
pub fn certificates(volume: &str) -> String {
    format!("{volume}/tls")
}

fn tls(volume: &str, system: &str) -> TlsConfig {
    TlsConfig {
        dir: certificates(volume).into(),
        issuer: Some(IssuerConfig {
            address: certificate::issuer(system),
            authority: AUTHORITY.into(),
            token: format!("{TOKEN}/token").into(),
        }),
    }
}

/// The kubelet deletes images when their disk is 85 % full, and evicts pods at 90 %. A volume of its own
/// and memory are for the cache alone.
fn min_free_percent(tier: &Tier) -> u8 {
    let shared = tier.medium != forebay_crds::Medium::Mem && tier.volume_claim.is_none();
    tier.min_free_percent.unwrap_or(if shared { 20 } else { 0 })
}

/// Not `[::]` everywhere: the image of a cluster may be one that fails with it on a kernel without IPv6.
fn all_interfaces(port: u16, setup: &Setup<'_>) -> SocketAddr {
    if setup.is_ipv6 {
        (Ipv6Addr::UNSPECIFIED, port).into()
    } else {
        (Ipv4Addr::UNSPECIFIED, port).into()
    }
}

/// Half of the memory limit. The rest is for threads, connections and kernel memory.
fn budget(pods: &PodSettings) -> ByteSize {
    let resources = pods.resources.as_ref();
    let limits = resources.and_then(|r| r.limits.as_ref());
    let limit = limits.and_then(|l| l.memory.as_ref());
    let limit = limit.map_or(MEMORY_LIMIT, Quantity::bytes);
    ByteSize((limit / 2).max(BUDGET_LEAST))
}

fn toml(config: &impl Serialize) -> String {
    toml::to_string(config).expect("a configuration is valid TOML")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETUP: Setup<'static> = Setup {
        priority_class: None,
        master_user: crate::plan::cluster::user::User::NOBODY,
        image: "",
        operator_image: "",
        seal: "",
        authority: "",
        system: "system",
        is_ipv6: false,
    };
    use crate::plan::name::Key;
    use forebay_service::config::load;
    use serde_json::json;

    /// What a daemon reads in the file.
    fn loaded<T: serde::de::DeserializeOwned>(file: &ConfigFile) -> T {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("daemon.toml");
        std::fs::write(&path, &file.text).unwrap();
        load(Some(&path)).unwrap()
    }

    #[test]
    fn daemons_read_what_the_operator_writes() {
        let names = Names {
            key: Key::new("ns", "demo"),
            uid: "U".to_owned(),
        };
        let file = master(&names, 3, &PodSettings::default(), &SETUP);
        let config: MasterConfig = loaded(&file);
        assert_eq!(config.peers.len(), 3);
        assert_eq!(config.peers[2].address, names.address(3));
        assert_eq!(config.memory, ByteSize(512 << 20));
        assert_eq!(toml(&config), file.text);
        let group = json!({
            "name": "gpu", "eviction": "LFU", "watermarks": {"high": 80, "low": 70},
            "tiers": [
                {"medium": "MEM", "quota": "1Gi"}, {"medium": "SSD", "quota": "2Gi", "emptyDir": {}},
            ],
        });
        let file = worker(&names, &serde_json::from_value(group).unwrap(), &SETUP);
        let config: WorkerConfig = loaded(&file);
        assert_eq!(config.master, names.addresses());
        assert_eq!(config.eviction, Eviction::Lfu);
        assert_eq!((config.high_watermark, config.low_watermark), (0.8, 0.7));
        let media: Vec<_> = config.tiers.iter().map(|tier| tier.medium).collect();
        assert_eq!(
            media,
            [forebay_types::Medium::Mem, forebay_types::Medium::Ssd]
        );
        let free: Vec<u8> = config.tiers.iter().map(|t| t.min_free_percent).collect();
        assert_eq!(free, [0, 20], "the kubelet needs space on a shared disk");
        assert_eq!(toml(&config), file.text);
    }

    #[test]
    fn only_changes_that_a_worker_cannot_follow_restart_it() {
        let names = Names {
            key: Key::new("ns", "demo"),
            uid: "U".to_owned(),
        };
        let file = |tier: serde_json::Value| {
            let group = json!({"name": "gpu", "tiers": [tier]});
            worker(&names, &serde_json::from_value(group).unwrap(), &SETUP)
        };
        let disk = |quota: &str| json!({"medium": "SSD", "quota": quota, "hostPath": "/disk"});
        let small = file(disk("1Gi"));
        let large = file(disk("2Gi"));
        assert_ne!(small.text, large.text);
        assert_eq!(small.hash, large.hash);
        let mut mounted = disk("1Gi");
        mounted["requireMountPoint"] = true.into();
        let mounted = file(mounted);
        assert_ne!(small.hash, mounted.hash);
        let tier = &loaded::<WorkerConfig>(&mounted).tiers[0];
        assert_eq!(tier.path_on_disk, Some("/U/cache".into()));
        let mut other = disk("1Gi");
        other["hostPath"] = "/other".into();
        assert_ne!(
            small.hash,
            file(other).hash,
            "the directory has the same name"
        );
        let memory = |quota: &str| json!({"medium": "MEM", "quota": quota});
        assert_ne!(file(memory("1Gi")).hash, file(memory("2Gi")).hash);
    }
}
