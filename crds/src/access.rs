//! Who may use an object from another namespace.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Namespaces that may use an object in addition to its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Access {
    /// Names of the namespaces, such as `team-a`; `*` alone allows all namespaces. Removing a name
    /// stops new uses and new pods, but no running ones. Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 63)))]
    #[x_kube(
        merge_strategy = ListMerge::Set,
        validation = Rule::new("self.all(n, n == '*' || n.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'))")
            .message("must be names of namespaces such as team-a, or * for all namespaces"),
        validation = Rule::new("!('*' in self) || self.size() == 1")
            .message("* allows all namespaces and must be the only item"),
    )]
    pub namespaces: Vec<String>,
}

impl Access {
    /// Whether `namespace`, which is not the object's own, may use the object.
    pub fn grants(&self, namespace: &str) -> bool {
        self.namespaces.iter().any(|n| n == "*" || n == namespace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_is_named_is_granted() {
        let access = |names: &[&str]| Access {
            namespaces: names.iter().map(|&name| name.to_owned()).collect(),
        };
        assert!(!access(&[]).grants("a"));
        assert!(access(&["a", "b"]).grants("b"));
        assert!(!access(&["a"]).grants("ab"));
        assert!(access(&["*"]).grants("ab"));
    }
}
