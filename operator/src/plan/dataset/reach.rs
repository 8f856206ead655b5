//! What the stores of a Dataset may reach: networks, and claims of its cluster.

use crate::plan::{cluster::layout, dataset::mount::Standing, name::Key, reason::Reason};
use forebay_crds::{CacheCluster, Dataset, Mount};
use forebay_types::mount_option::SECONDARY_PREFIX;
use forebay_ufs_spec::{NETWORKS, claim};
use kube::ResourceExt;

pub(super) fn options(
    dataset: &Dataset,
    cluster: &CacheCluster,
    mount: &Mount,
) -> impl Iterator<Item = (String, String)> {
    let mut networks = vec!["public"];
    // Its own namespace reaches the same addresses with any pod.
    if cluster.namespace() == dataset.namespace() {
        networks.push("private");
    }
    networks.extend(cluster.spec.allowed_endpoints.iter().map(String::as_str));
    mount
        .stores()
        .zip(["", SECONDARY_PREFIX])
        .map(move |(store, prefix)| match claim::name_in(store.uri) {
            Some(name) => (format!("{prefix}{}", claim::PATH.key), layout::claim(name)),
            None => (format!("{prefix}{}", NETWORKS.key), networks.join(",")),
        })
}

/// Fails unless the cluster grants the claims of a mount.
pub(super) fn check(
    dataset: &Dataset,
    cluster: &CacheCluster,
    mount: &Mount,
) -> Result<(), Standing> {
    let (key, namespace, writes) = (
        Key::of(cluster),
        dataset.namespace().unwrap_or_default(),
        dataset.spec.write.is_some(),
    );
    let writes_secondary = writes
        && mount
            .secondary
            .as_ref()
            .is_some_and(|it| it.read_only != Some(true));
    for (store, writes) in mount.stores().zip([writes, writes_secondary]) {
        let Some(name) = claim::name_in(store.uri) else {
            continue;
        };
        let granted = cluster
            .spec
            .claims
            .iter()
            .find(|it| it.name == name)
            .filter(|it| {
                key.namespace == namespace
                    || it
                        .access
                        .as_ref()
                        .is_some_and(|access| access.grants(&namespace))
            });
        let message = match granted {
            None => format!(
                "CacheCluster {key} has no claim {name} for namespace {namespace}: add it to spec.claims, with the namespace in its access.namespaces"
            ),
            Some(claim) if writes && !claim.writable => format!(
                "claim {name} is read-only: set writable in spec.claims of CacheCluster {key}, or remove spec.write"
            ),
            Some(_) => continue,
        };
        return Err(Standing::Failed {
            reason: Reason::NotGranted,
            message,
        });
    }
    Ok(())
}
