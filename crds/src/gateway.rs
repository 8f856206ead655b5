//! The S3 gateway of a CacheCluster.

use crate::Resources;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings of the S3 gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Gateway {
    /// CPU and memory of each pod. Half of the memory limit is used for buffers and metadata.
    /// Defaults to requests of 100m CPU and 512Mi memory, and a limit of 1Gi memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Serves only HTTPS, with a certificate of your own. Defaults to HTTP, and HTTPS with a certificate of Forebay's
    /// authority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<GatewayTls>,
}

/// The certificate that gateways show to S3 clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct GatewayTls {
    /// Secret in the namespace of the CacheCluster with `tls.crt` and `tls.key` for the host
    /// `NAME-s3.NAMESPACE.svc`. A renewed certificate needs no restart.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// State of the S3 gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct GatewayStatus {
    /// URL for S3 clients in the Kubernetes cluster.
    pub endpoint: String,
    /// Desired number of gateways: one for each worker.
    pub replicas: u32,
    /// Number of ready gateways.
    pub ready: u32,
    /// Namespaces in which the operator manages the Secrets `NAME-s3` and `NAME-s3-read`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub namespaces: Vec<String>,
}
