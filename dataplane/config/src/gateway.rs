//! Configuration of S3 gateways.

use crate::TlsConfig;
use forebay_types::{Addresses, ByteSize};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::PathBuf};

/// Configuration of an S3 gateway.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GatewayConfig {
    /// Address on which it serves S3 clients.
    pub listen: SocketAddr,
    /// The masters: one address, or several in a list.
    pub master: Addresses,
    /// Unix socket of the worker of this node. Absent: pages are streamed from other nodes, and
    /// nothing can be uploaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_socket: Option<PathBuf>,
    /// File with the lines `AWS_ACCESS_KEY_ID=…` and `AWS_SECRET_ACCESS_KEY=…`, which is created if
    /// it is missing. This key has all top-level directories as buckets. Absent: the operator sets
    /// keys and buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_file: Option<PathBuf>,
    /// Directory with `tls.crt` and `tls.key` in PEM, for clients. They are read again when they
    /// change. Absent: plain HTTP, and also HTTPS with the certificate in `tls` if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub https: Option<PathBuf>,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: not served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// Memory budget: half for the bodies of requests and responses, a quarter for metadata.
    #[serde(default = "memory")]
    pub memory: ByteSize,
    /// Certificates for connections to masters and workers. Absent: clear text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
}

fn memory() -> ByteSize {
    ByteSize(512 << 20)
}
