//! Configuration of a master.

use crate::{TlsConfig, is_false};
use forebay_types::{Address, ByteSize, MountSpec};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::PathBuf};

/// Configuration of a master.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MasterConfig {
    /// Directory of journal and metadata, on a local disk.
    pub data_dir: PathBuf,
    /// Address on which gRPC is served.
    pub listen: Address,
    /// ID of this master among `peers`. It must not change for a `data_dir`.
    #[serde(default = "first", skip_serializing_if = "is_first")]
    pub id: u64,
    /// All masters of the cluster including this one: 1, 3 or 5, the same on each. Absent: this is
    /// the only master.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<Peer>,
    /// Addresses of masters of an existing group that this master joins. Excludes `peers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub join: Vec<Address>,
    /// The cluster that this master belongs to. With it, empty masters wait for the operator instead of founding another one.
    /// It is read from a file beside the configuration, whose change restarts no master.
    #[serde(skip)]
    pub cluster: Option<String>,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: not served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// Mounts, the same on all masters. The leader unmounts those that were listed at an earlier start
    /// and no longer are.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "crate::mounts"
    )]
    pub mounts: Vec<MountSpec>,
    /// File with the key that encrypts the credentials of mounts, the same on all masters and workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal_key: Option<PathBuf>,
    /// Memory for inode cache, block cache and write buffers.
    #[serde(default = "memory")]
    pub memory: ByteSize,
    /// Seconds after which a silent node loses its locks and claimed names, from 1 to 3600, the same on
    /// all masters. The node stops counting on them after two thirds of that time. Absent: 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_timeout_seconds: Option<u64>,
    /// Serve on a network address without TLS. Every client that can connect has full access.
    #[serde(default, skip_serializing_if = "is_false")]
    pub insecure: bool,
    /// Certificates for connections over the network. Absent: clear text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
}

impl MasterConfig {
    /// Replaces the extension of the configuration in the name of the file with [`MasterConfig::cluster`].
    pub const CLUSTER_EXTENSION: &str = "cluster";
}

/// A master as the others and the clients reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    /// ID of the master, from 1.
    pub id: u64,
    /// Address on which it serves gRPC.
    pub address: Address,
}

fn first() -> u64 {
    1
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_first(id: &u64) -> bool {
    *id == first()
}

fn memory() -> ByteSize {
    ByteSize(256 << 20)
}
