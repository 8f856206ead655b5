//! Configuration of FUSE hosts.

use crate::TlsConfig;
use forebay_types::{Addresses, ByteSize};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::PathBuf};

/// Configuration of a FUSE host with one mount.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FuseConfig {
    /// An empty directory.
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
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: they are not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// Let other users read.
    #[serde(default)]
    pub allow_other: bool,
    /// Let programs write to mounts with the option `write=through`. Needs a worker in the same process.
    #[serde(default)]
    pub writable: bool,
    /// FUSE passthrough where the kernel supports it; off for comparison.
    #[serde(default = "yes")]
    pub passthrough: bool,
    /// In a virtual machine, keep idle cores from halting while many requests arrive. This halves their
    /// latency, and the idle cores of the node show as busy meanwhile. Needs root.
    #[serde(default = "yes")]
    pub keep_cores_awake: bool,
    /// Memory for metadata cache, listings and read-ahead.
    #[serde(default = "memory")]
    pub memory: ByteSize,
    /// Certificates for connections over the network. Absent: they are in clear text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
}

/// Configuration of the FUSE host of a node, which mounts volumes on request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// Unix socket on which it accepts requests.
    pub socket: PathBuf,
    /// Unix socket of the keeper, with which mounts outlive this process. Absent: they end with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keeper: Option<PathBuf>,
    /// Unix socket of `forebay mounter`. With it, this process forbids itself to mount and to start programs.
    /// Absent: it mounts by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mounter: Option<PathBuf>,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: they are not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// FUSE passthrough where the kernel supports it; off for comparison.
    #[serde(default = "yes")]
    pub passthrough: bool,
    /// As [`FuseConfig::keep_cores_awake`].
    #[serde(default = "yes")]
    pub keep_cores_awake: bool,
    /// Memory for metadata caches, listings and read-ahead of all volumes together.
    #[serde(default = "node_memory")]
    pub memory: ByteSize,
    /// Certificates for connections over the network. Absent: they are in clear text.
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
