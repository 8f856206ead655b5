//! Changes the access policy, and enforces the limits on mounts and files.

use super::txn::{Fault, Txn, refused};
use crate::{
    outcome::Reply,
    table::{
        policy::{StoredPolicy, limit_reached},
        schema,
    },
};
use forebay_types::{AccessPolicy, Code, MountId, NodePolicy, SigningKey};
use std::sync::Arc;

pub(crate) fn update(txn: &mut Txn, changes: &AccessPolicy, signing_key: SigningKey) -> Reply {
    // Clients have cached file references without a signature.
    txn.invalidated.all = txn.state.policy.is_none();
    let first = || {
        Arc::new(StoredPolicy {
            access: AccessPolicy::default(),
            signing_key,
        })
    };
    let stored = Arc::make_mut(txn.state.policy.get_or_insert_with(first));
    stored.access.limits = changes.limits.clone();
    let row = schema::encode(&(stored.signing_key, &changes.limits));
    txn.batch.put(schema::policy(), row);
    for (name, node) in &changes.nodes {
        if **node == NodePolicy::default() {
            txn.batch.delete(schema::node_policy(name));
            stored.access.nodes.remove(name);
        } else {
            txn.batch
                .put(schema::node_policy(name), schema::encode(&(name, node)));
            stored.access.nodes.insert(name.clone(), node.clone());
        }
    }
    Reply::Done
}

/// Refuses another mount of a tenant that has reached its limit.
pub(crate) fn admit_mount(txn: &Txn, tenant: &str) -> Result<(), Fault> {
    if let Some(policy) = &txn.state.policy
        && let Some(limit) = policy.access.limits.of(tenant).mounts
        && txn.state.mounts.of_tenant(tenant).count() as u64 >= limit
    {
        return refused(Code::QuotaExceeded, limit_reached(tenant, limit, "mounts"));
    }
    Ok(())
}

/// Refuses new names from an under store if the tenant had reached its limit before this command.
pub(crate) fn admit_files(txn: &Txn, mount: MountId) -> Result<(), Fault> {
    let mounts = &txn.state.mounts;
    if let (Some(policy), Some(row)) = (&txn.state.policy, mounts.get(mount))
        && let Some(reason) = policy.file_limit(row.spec.tenant(), 0, mounts, txn.usages)
    {
        return refused(Code::QuotaExceeded, reason);
    }
    Ok(())
}
