//! The access policy of a cluster: what each node may reach, and what each tenant may use. The
//! operator derives it from pods and claims, and the masters keep it in their journal (decision 23).

use serde::{Deserialize, Serialize, Serializer};
use std::{collections::BTreeMap, fmt, sync::Arc};

/// The entry of [`AccessPolicy::nodes`] that has the tickets of all S3 gateways. No node can have this name.
pub const GATEWAYS: &str = "gateway:";

/// The annotation of a PersistentVolume that no new pod may use, with the reason.
pub const ACCESS_ENDED: &str = "forebay.io/access-ended";
/// The annotation of a PersistentVolume whose Dataset is not ready, with the reason.
pub const NOT_READY: &str = "forebay.io/not-ready";
/// Follows the id of a writable volume in that of its second mount on a node, for the pods that only read.
pub const READERS: &str = ".readers";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessPolicy {
    /// By node name. Nodes that are not listed may do nothing.
    pub nodes: BTreeMap<String, Arc<NodePolicy>>,
    pub limits: TenantLimits,
}

/// What the processes of one node may do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePolicy {
    /// Whether a worker of the node may register.
    pub has_worker: bool,
    pub tickets: Vec<Ticket>,
}

/// Permits a node to serve a volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ticket {
    /// The handle of the volume.
    pub volume: String,
    /// The directory that the volume shows: absolute and normalized, such as `/team-a/imagenet`.
    pub path: String,
    pub writable: bool,
}

impl Ticket {
    /// Whether `path` is the directory of the volume, or below it.
    pub fn covers(&self, path: &[u8]) -> bool {
        is_within(path, self.path.as_bytes())
    }

    /// Whether `path` is the directory of the volume, or above it.
    pub fn is_below(&self, path: &[u8]) -> bool {
        is_within(self.path.as_bytes(), path)
    }
}

/// Whether the absolute `path` is `directory` or below it.
pub fn is_within(path: &[u8], directory: &[u8]) -> bool {
    let rest = path.strip_prefix(directory.strip_suffix(b"/").unwrap_or(directory));
    rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'/')))
}

/// The tenant that owns an absolute path: its first name, which is a namespace on Kubernetes.
pub fn tenant_of(path: &[u8]) -> &str {
    let name = path.split(|byte| *byte == b'/').nth(1).unwrap_or_default();
    str::from_utf8(name).unwrap_or_default()
}

/// Limits by tenant. The entry `*` applies to each tenant without an entry of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantLimits(pub BTreeMap<String, Limits>);

impl TenantLimits {
    pub fn of(&self, tenant: &str) -> Limits {
        let limits = self.0.get(tenant).or_else(|| self.0.get("*"));
        limits.copied().unwrap_or_default()
    }
}

/// What all mounts of one tenant may use together. `None`: no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Cached bytes on each worker.
    pub cache: Option<u64>,
    /// Bytes of pinned files on each worker.
    pub pinned: Option<u64>,
    /// Files and directories in the metadata.
    pub files: Option<u64>,
    pub mounts: Option<u64>,
    /// Metadata requests per second, of all nodes together.
    pub requests: Option<u64>,
}

/// The seed of the Ed25519 key with which masters sign file references.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct SigningKey(pub [u8; 32]);

/// A dump of the journal as JSON does not show it.
impl Serialize for SigningKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_none()
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_compared_by_whole_names() {
        for (path, directory, expected) in [
            ("/a/b", "/a/b", true),
            ("/a/b/c", "/a/b", true),
            ("/a/b", "/", true),
            ("/a/bc", "/a/b", false),
            ("/a", "/a/b", false),
        ] {
            let found = is_within(path.as_bytes(), directory.as_bytes());
            assert_eq!(found, expected, "{path} in {directory}");
        }
    }
}
