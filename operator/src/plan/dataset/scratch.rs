//! The mounts of a Dataset whose files exist only on the workers (`docs/internals/writing.md`).

use super::mount::Standing;
use crate::plan::{name::Key, reason::Reason};
use forebay_crds::{CacheCluster, Dataset};
use kube::ResourceExt as _;

/// Fails if the scratch files of a Dataset could take more than its namespace may pin. Neither can be evicted, and all may be
/// written on one node.
pub(super) fn check(dataset: &Dataset, cluster: &CacheCluster) -> Result<(), Standing> {
    let namespace = dataset.namespace().unwrap_or_default();
    let entry = |name: &str| cluster.spec.limits.iter().find(|it| it.namespace == name);
    let limits = entry(&namespace).or_else(|| entry("*"));
    let Some(limit) = limits.and_then(|it| it.pinned.as_ref().or(it.cache.as_ref())) else {
        return Ok(());
    };
    let quota = dataset.spec.write.as_ref().and_then(|it| it.quota.as_ref());
    let mounts = dataset.spec.mounts.iter().filter(|it| it.is_scratch());
    let wanted = quota.map_or(u64::MAX, |it| {
        it.bytes().saturating_mul(mounts.count() as u64)
    });
    if wanted <= limit.bytes() {
        return Ok(());
    }
    Err(Standing::Failed {
        reason: Reason::LimitReached,
        message: format!(
            "scratch mounts may take {limit} in namespace {namespace}: lower spec.write.quota, or raise spec.limits[].pinned of CacheCluster {}",
            Key::of(cluster)
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn scratch_mounts_count_as_pinned() {
        let dataset = json!({
            "metadata": {"name": "d", "namespace": "team"},
            "spec": {
                "mounts": [{"uri": "scratch:", "path": "/a"}, {"uri": "scratch:", "path": "/b"}],
                "write": {"mode": "through", "quota": "1Gi"},
            },
        });
        let dataset = from_value(dataset).unwrap();
        let allows = |limits| {
            let cluster = json!({
                "metadata": {"name": "c", "namespace": "ops"},
                "spec": {"limits": [limits], "workers": [{"name": "a", "tiers": [{"medium": "MEM", "quota": "9Gi"}]}]},
            });
            check(&dataset, &from_value(cluster).unwrap()).is_ok()
        };
        assert!(allows(json!({"namespace": "other", "cache": "1Gi"})));
        assert!(allows(json!({"namespace": "*", "cache": "2Gi"})));
        assert!(!allows(
            json!({"namespace": "team", "cache": "9Gi", "pinned": "1Gi"})
        ));
    }
}
