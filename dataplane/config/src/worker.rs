//! Configuration of a worker.

use crate::{TlsConfig, is_false};
use forebay_types::{Address, Addresses, ByteSize, Medium};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::PathBuf};

/// Configuration of a worker.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkerConfig {
    /// Directory of identity and page index, on a local disk.
    pub data_dir: PathBuf,
    /// The masters: one address, or several in a list.
    pub master: Addresses,
    /// Address on which gRPC is served to other nodes.
    pub listen: Address,
    /// Address at which other nodes reach this worker. Required if `listen` stands for all
    /// interfaces (`0.0.0.0`). Absent: `listen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise: Option<Address>,
    /// Unix socket for the FUSE host of this node. Absent: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub socket: Option<PathBuf>,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: not served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// A running worker applies changed tier sizes only while this value stays the same. The
    /// operator changes it whenever a change needs a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Cache tiers; at least one.
    pub tiers: Vec<TierSpec>,
    /// Eviction policy.
    #[serde(default, skip_serializing_if = "is_default")]
    pub eviction: Eviction,
    /// Eviction starts above this fraction of a tier's size.
    #[serde(default = "high")]
    pub high_watermark: f64,
    /// Eviction stops below this fraction of a tier's size.
    #[serde(default = "low")]
    pub low_watermark: f64,
    /// Regular check of all cached pages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scrub: ScrubConfig,
    /// Seconds for which another worker may be unreachable before this one persists its replicas of
    /// that worker's dirty files, from 1 to 3600. It should exceed a restart. Absent: 20.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover_seconds: Option<u64>,
    /// File with the key that encrypts the credentials of mounts, the same on all masters and workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal_key: Option<PathBuf>,
    /// Memory for fills in flight and the index. Cached files may take as much again, at about 100 bytes each.
    #[serde(default = "memory")]
    pub memory: ByteSize,
    /// Serve on a network address without TLS. Every client that can connect has full access.
    #[serde(default, skip_serializing_if = "is_false")]
    pub insecure: bool,
    /// Certificates for connections over the network. Absent: clear text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
}

impl WorkerConfig {
    /// The variable that is set if the tiers end with the pod. It is no key, because the previous release refuses unknown ones.
    pub const EPHEMERAL: &str = "POD_HAS_EPHEMERAL_TIERS";
}

/// Configuration of a tier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TierSpec {
    /// Kind of storage.
    pub medium: Medium,
    /// A directory on that medium. On overlayfs, FUSE passthrough is not possible.
    pub dir: PathBuf,
    /// Maximum size of the cached data. Changes apply without a restart.
    pub size: ByteSize,
    /// Minimum free space of the file system, in percent. Changes apply without a restart.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub min_free_percent: u8,
    /// Expected path of `dir` within its file system, such as `/cache` for `/mnt/disk/cache`. If it
    /// differs, the disk is not mounted, and the worker does not start. Absent: not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_on_disk: Option<PathBuf>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_zero(percent: &u8) -> bool {
    *percent == 0
}

/// The eviction policies by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Eviction {
    /// Least recently used.
    Lru,
    /// Least frequently used, with aging.
    Lfu,
    /// S3-FIFO.
    S3Fifo,
    /// Keeps its files until another one proves to be used more. Suits shuffled epochs.
    #[default]
    Steady,
}

/// Regular check of all cached pages against their checksums.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScrubConfig {
    /// Seconds from the start of one pass to that of the next; 0: never.
    #[serde(default = "week")]
    pub interval_seconds: u64,
    /// Maximum bytes read per second.
    #[serde(default = "scrub_bandwidth")]
    pub bandwidth: ByteSize,
}

impl Default for ScrubConfig {
    fn default() -> ScrubConfig {
        ScrubConfig {
            interval_seconds: week(),
            bandwidth: scrub_bandwidth(),
        }
    }
}

fn week() -> u64 {
    604_800
}

fn scrub_bandwidth() -> ByteSize {
    ByteSize(20 << 20)
}

/// Such values are left out, so that a worker of the previous release can read the file.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn high() -> f64 {
    0.95
}

fn low() -> f64 {
    0.90
}

fn memory() -> ByteSize {
    ByteSize(256 << 20)
}
