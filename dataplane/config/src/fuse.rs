//! Configuration of FUSE hosts.

use crate::TlsConfig;
use forebay_types::{Addresses, ByteSize};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::PathBuf};

/// Configuration of a FUSE host with one mount.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FuseConfig {
    /// Empty directory to mount on.
    pub mount_point: PathBuf,
    /// The masters: one address, or several in a list.
    pub master: Addresses,
    /// Send requests for names and attributes to all masters instead of only the leader: many mounts get
    /// more responses per second, each a little later.
    #[serde(default)]
    pub spread_reads: bool,
    /// Unix socket of the worker of this node. Absent: pages are streamed from other nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_socket: Option<PathBuf>,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: not served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// Allow other users to access the mount.
    #[serde(default)]
    pub allow_other: bool,
    /// Allow programs to write to mounts that have the option `write`.
    #[serde(default)]
    pub writable: bool,
    /// Use FUSE passthrough where the kernel supports it.
    #[serde(default = "yes")]
    pub passthrough: bool,
    /// In a virtual machine, keep idle cores from halting while many requests arrive. This halves their
    /// latency, and the idle cores of the node show as busy meanwhile. Needs root.
    #[serde(default)]
    pub keep_cores_awake: bool,
    /// Memory for metadata cache, listings and read-ahead.
    #[serde(default = "memory")]
    pub memory: ByteSize,
    /// Certificates for connections over the network. Absent: clear text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
}

/// Configuration of the FUSE host of a node, which mounts volumes on request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// Unix socket on which it accepts requests from the CSI driver.
    pub socket: PathBuf,
    /// Unix socket of the keeper, which holds mounts while this process restarts. Absent: mounts end
    /// with the process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keeper: Option<PathBuf>,
    /// Unix socket of `forebay mounter`. With it, this process gives up the right to mount and to
    /// start programs. Absent: it mounts volumes itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mounter: Option<PathBuf>,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: not served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// Use FUSE passthrough where the kernel supports it.
    #[serde(default = "yes")]
    pub passthrough: bool,
    /// As [`FuseConfig::keep_cores_awake`].
    #[serde(default)]
    pub keep_cores_awake: bool,
    /// Memory for metadata caches, listings and read-ahead of all volumes together.
    #[serde(default = "node_memory")]
    pub memory: ByteSize,
    /// Certificates for connections over the network. Absent: clear text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
}

fn yes() -> bool {
    true
}

fn memory() -> ByteSize {
    ByteSize(128 << 20)
}

fn node_memory() -> ByteSize {
    ByteSize(512 << 20)
}
