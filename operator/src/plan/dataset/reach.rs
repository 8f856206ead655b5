//! What the stores of a Dataset may reach: networks, and the claims and the identity of its cluster.

use crate::plan::{cluster::layout, dataset::mount::Standing, name::Key, reason::Reason};
use forebay_crds::{CacheCluster, Dataset, Mount, Store, option_name};
use forebay_types::mount_option::SECONDARY_PREFIX;
use forebay_ufs_spec::{NETWORKS, claim};
use kube::ResourceExt;

/// With these options, a tenant would send the cluster's credentials elsewhere, bill its account, or use more than a prefix.
const NOT_WITH_IDENTITY: [&str; 4] = ["endpoint", "requester_pays", "acl", "sse_kms_key_id"];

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

/// Fails unless the cluster grants the claims and the identity that a mount uses.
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
        if store.has_pod_identity() {
            check_identity(cluster, &namespace, store, writes).map_err(|message| {
                Standing::Failed {
                    reason: Reason::NotGranted,
                    message,
                }
            })?;
        }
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

fn check_identity(
    cluster: &CacheCluster,
    namespace: &str,
    store: Store<'_>,
    writes: bool,
) -> Result<(), String> {
    let options = store.options();
    if let Some(key) = NOT_WITH_IDENTITY
        .iter()
        .find(|key| options.contains_key(**key))
    {
        return Err(format!(
            "the option podIdentity excludes the option {}: remove one of them",
            option_name(key)
        ));
    }
    let key = Key::of(cluster);
    let uri = store.uri;
    let grants = cluster.spec.pod_identity.iter();
    let grants: Vec<_> = grants.filter(|it| it.covers(namespace, uri)).collect();
    if grants.is_empty() {
        return Err(format!(
            "CacheCluster {key} does not grant its identity for {uri} to namespace {namespace}: add both to spec.podIdentity"
        ));
    }
    if writes && !grants.iter().any(|it| it.writable) {
        return Err(format!(
            "{uri} is granted read-only: set writable in spec.podIdentity of CacheCluster {key}, or remove spec.write"
        ));
    }
    Ok(())
}
