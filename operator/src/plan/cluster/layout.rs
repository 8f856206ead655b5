//! Files and directories in the containers of masters, workers and gateways.

use forebay_crds::{Medium, WorkerGroup};

/// The file with the key of credentials, from Secret `NAME-seal`.
pub const SEAL_KEY: &str = "/etc/forebay/seal/key";
/// The certificate of the authority.
pub const AUTHORITY: &str = "/etc/forebay/ca.crt";
/// Directory of the token with which a pod asks for its certificate.
pub const TOKEN: &str = "/var/run/secrets/forebay";
/// Mount path of the volume of a master.
pub const MASTER_VOLUME: &str = "/var/lib/forebay";
/// Directory of the worker's socket, which it shares with the FUSE host and the gateway of its node.
pub const WORKER_RUN: &str = "/run/forebay";
/// Directory of a node that has [`WORKER_RUN`] of each cluster.
pub const NODE_RUN: &str = "/run/forebay";
/// Mount path of the volume for identity and index of a worker all of whose tiers are memory.
pub const WORKER_VOLUME: &str = "/var/lib/forebay/data";
/// Mount path of the volume for the certificate that a gateway gets from the operator.
pub const GATEWAY_VOLUME: &str = "/var/lib/forebay";
/// Directory of the certificate that a gateway shows to S3 clients.
pub const GATEWAY_HTTPS: &str = "/etc/forebay-https";

/// The worker's socket.
pub fn worker_socket() -> String {
    format!("{WORKER_RUN}/worker.sock")
}

/// Mount path of a worker's tier.
pub fn tier(index: usize) -> String {
    format!("/var/lib/forebay/tiers/{index}")
}

/// Mount path of the volume with a worker's own files: a disk that outlives the pod, if it has one.
pub fn worker_volume(group: &WorkerGroup) -> String {
    let mut tiers = group.tiers.iter();
    let first = tiers.position(|tier| tier.medium != Medium::Mem);
    first.map_or(WORKER_VOLUME.to_owned(), tier)
}

/// Mount path of a claim that is an under store.
pub fn claim(name: &str) -> String {
    format!("/mnt/claims/{name}")
}
