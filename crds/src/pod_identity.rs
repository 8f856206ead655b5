//! Who may use the cloud identity of masters and workers.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Lets the Datasets of some namespaces use the EKS Pod Identity of masters and workers for some prefixes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodIdentityGrant {
    /// Names of the namespaces, such as `team-a`. The cluster's own needs an entry, too.
    #[schemars(
        length(min = 1, max = 256),
        inner(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))
    )]
    pub namespaces: Vec<String>,
    /// Buckets or prefixes, such as `s3://datasets/team-a`. A mount must be at or below one of them.
    #[schemars(
        length(min = 1, max = 64),
        inner(
            length(max = 1280),
            regex(pattern = "^s3://[A-Za-z0-9._-]+(/[^?*]*)?$")
        )
    )]
    pub uris: Vec<String>,
    /// Whether Datasets with `write` may change them. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writable: bool,
}

impl PodIdentityGrant {
    /// Whether it names a namespace, and a directory that contains `uri`.
    pub fn covers(&self, namespace: &str, uri: &str) -> bool {
        let contains = |granted: &String| {
            let rest = uri.strip_prefix(granted.strip_suffix('/').unwrap_or(granted));
            // A proxy might resolve `..`.
            rest.is_some_and(|rest| {
                (rest.is_empty() || rest.starts_with('/'))
                    && !rest.split('/').any(|name| name == "..")
            })
        };
        self.namespaces.iter().any(|name| name == namespace) && self.uris.iter().any(contains)
    }
}
