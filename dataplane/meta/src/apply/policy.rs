//! Changes the access policy, and enforces the limits on mounts and files.

use super::txn::{Fault, Txn, refused};
use crate::{
    outcome::Reply,
    table::{
        inode::Owner,
        policy::{Share, StoredPolicy, limit_reached},
        schema,
    },
};
use forebay_types::{AccessPolicy, Code, NodePolicy, SigningKey};
use std::sync::Arc;

pub(crate) fn update(txn: &mut Txn, changes: &AccessPolicy, signing_key: SigningKey) -> Reply {
    // Clients have cached file references without a signature.
    txn.invalidated.all = txn.state.policy.is_none();
    let first = || {
        Arc::new(StoredPolicy {
            access: AccessPolicy::default(),
            signing_key,
            shares: Arc::default(),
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

pub(crate) fn count_shares(txn: &mut Txn, changes: &[(String, Option<Share>)]) -> Reply {
    let Some(policy) = &mut txn.state.policy else {
        return Reply::Done;
    };
    let shares = Arc::make_mut(&mut Arc::make_mut(policy).shares);
    for (path, share) in changes {
        if let Some(share) = share {
            txn.batch
                .put(schema::share(path), schema::encode(&(path, share)));
            shares.insert(path.clone(), share.clone());
        } else {
            txn.batch.delete(schema::share(path));
            shares.remove(path);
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
pub(crate) fn admit_files(txn: &Txn, directory: &Owner) -> Result<(), Fault> {
    let mounts = &txn.state.mounts;
    let (Some(policy), Some(row)) = (&txn.state.policy, mounts.get(directory.mount)) else {
        return Ok(());
    };
    let prefix = directory.prefix.as_deref().unwrap_or_default();
    let path = [row.spec.path.as_bytes(), b"/", prefix].concat();
    match policy.file_limit(policy.tenant_at(&path), 0, mounts, txn.usages) {
        Some(reason) => refused(Code::QuotaExceeded, reason),
        None => Ok(()),
    }
}
