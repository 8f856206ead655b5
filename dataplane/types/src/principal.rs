//! Who a process is to the others.

use std::{fmt, str::FromStr};

/// What all names begin with.
const TRUST_DOMAIN: &str = "spiffe://forebay/";

/// A process of Forebay as its certificate names it. As text it is a SPIFFE ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Principal {
    /// `spiffe://forebay/CLUSTER/master/NUMBER`.
    Master {
        /// Uid of the CacheCluster.
        cluster: String,
        /// Its number, from 1.
        id: u64,
    },
    /// `spiffe://forebay/CLUSTER/worker/NODE`.
    Worker {
        /// Uid of the CacheCluster.
        cluster: String,
        /// Name of its node.
        node: String,
    },
    /// An S3 gateway: `spiffe://forebay/CLUSTER/gateway/NODE`.
    Gateway {
        /// Uid of the CacheCluster.
        cluster: String,
        /// Name of its node.
        node: String,
    },
    /// The FUSE host of a node, which serves volumes of all clusters: `spiffe://forebay/node/NODE`.
    Node(String),
    /// `spiffe://forebay/operator`.
    Operator,
}

impl Principal {
    /// The cluster that it belongs to, if it is one.
    pub fn cluster(&self) -> Option<&str> {
        match self {
            Principal::Master { cluster, .. }
            | Principal::Worker { cluster, .. }
            | Principal::Gateway { cluster, .. } => Some(cluster),
            Principal::Node(_) | Principal::Operator => None,
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(TRUST_DOMAIN)?;
        match self {
            Principal::Master { cluster, id } => write!(f, "{cluster}/master/{id}"),
            Principal::Worker { cluster, node } => write!(f, "{cluster}/worker/{node}"),
            Principal::Gateway { cluster, node } => write!(f, "{cluster}/gateway/{node}"),
            Principal::Node(node) => write!(f, "node/{node}"),
            Principal::Operator => f.write_str("operator"),
        }
    }
}

impl FromStr for Principal {
    type Err = String;

    fn from_str(text: &str) -> Result<Principal, String> {
        let unknown = || format!("'{text}' names no process of Forebay");
        let path = text.strip_prefix(TRUST_DOMAIN).ok_or_else(unknown)?;
        let segments: Vec<&str> = path.split('/').collect();
        // The characters that SPIFFE allows.
        let valid = |segment: &&str| {
            let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
            !segment.is_empty() && segment.chars().all(allowed)
        };
        if !segments.iter().all(valid) {
            return Err(unknown());
        }
        match segments[..] {
            [cluster, "master", id] => Ok(Principal::Master {
                cluster: cluster.to_owned(),
                id: id.parse().map_err(|_| unknown())?,
            }),
            [cluster, "worker", node] => Ok(Principal::Worker {
                cluster: cluster.to_owned(),
                node: node.to_owned(),
            }),
            [cluster, "gateway", node] => Ok(Principal::Gateway {
                cluster: cluster.to_owned(),
                node: node.to_owned(),
            }),
            ["node", node] => Ok(Principal::Node(node.to_owned())),
            ["operator"] => Ok(Principal::Operator),
            _ => Err(unknown()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_spiffe_ids() {
        for text in [
            "spiffe://forebay/0b5a3c52-2d1c/master/3",
            "spiffe://forebay/0b5a3c52-2d1c/worker/gpu-1.example.com",
            "spiffe://forebay/0b5a3c52-2d1c/gateway/gpu-1",
            "spiffe://forebay/node/gpu-1",
            "spiffe://forebay/operator",
        ] {
            let principal: Principal = text.parse().unwrap();
            assert_eq!(principal.to_string(), text);
        }
        for text in [
            "",
            "operator",
            "spiffe://elsewhere/operator",
            "spiffe://forebay/",
            "spiffe://forebay/operator/",
            "spiffe://forebay/c/master/x",
            "spiffe://forebay/c//worker",
            "spiffe://forebay/c/worker/a%2Fb",
            "spiffe://forebay/c/worker/a/b",
        ] {
            assert!(text.parse::<Principal>().is_err(), "{text}");
        }
    }
}
