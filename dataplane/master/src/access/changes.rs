//! Replaces the access policy. Only the nodes that have changed go into the journal.

use crate::raft::proposer::Proposer;
use forebay_meta::{Command, Meta};
use forebay_namespace::{
    error::{Error, Result},
    ports::Journal as _,
};
use forebay_proto::{policy::limits_to_wire, v1};
use forebay_seal::reference::Signer;
use forebay_service::audit::Entry;
use forebay_types::{AccessPolicy, Code, NodePolicy, SigningKey};
use std::{collections::BTreeSet, sync::Arc};

/// Makes `wanted` the policy, and records in the audit log what `who` has changed. One call at a time.
pub(crate) async fn replace(
    meta: &Meta,
    proposer: &Proposer,
    wanted: AccessPolicy,
    who: &str,
) -> Result<()> {
    let stored = meta.policy();
    let none = AccessPolicy::default();
    let (before, signing_key) = match &stored {
        Some(stored) if stored.access == wanted => return Ok(()),
        Some(stored) => (&stored.access, stored.signing_key),
        None => {
            let key = forebay_seal::generate();
            let key = key.map_err(|error| Error::new(Code::Internal, error.to_string()))?;
            (&none, SigningKey(key))
        }
    };
    let changes = changes(before, wanted);
    let mut entries = Vec::new();
    if changes.limits != before.limits {
        entries.push(Entry::new(
            who,
            "set limits",
            format!("{:?}", changes.limits.0),
        ));
    }
    for (name, node) in &changes.nodes {
        let had = before.nodes.get(name).map(|node| rights(name, node));
        let (had, has) = (had.unwrap_or_default(), rights(name, node));
        entries.extend(
            has.difference(&had)
                .map(|right| Entry::new(who, "grant", right)),
        );
        entries.extend(
            had.difference(&has)
                .map(|right| Entry::new(who, "revoke", right)),
        );
    }
    let updated = proposer
        .propose(Command::UpdatePolicy {
            changes,
            signing_key,
        })
        .await;
    for entry in entries {
        entry.close(&updated);
    }
    updated.map(drop)
}

/// The part of the policy that workers get with the topology.
pub(crate) fn for_workers(meta: &Meta) -> Option<v1::WorkerPolicy> {
    let policy = meta.policy()?;
    Some(v1::WorkerPolicy {
        public_key: Signer::new(&policy.signing_key)
            .public_key()
            .to_vec()
            .into(),
        limits: limits_to_wire(&policy.access.limits),
    })
}

fn changes(before: &AccessPolicy, mut wanted: AccessPolicy) -> AccessPolicy {
    for name in before.nodes.keys() {
        if !wanted.nodes.contains_key(name) {
            wanted.nodes.insert(name.clone(), Arc::default());
        }
    }
    wanted
        .nodes
        .retain(|name, node| before.nodes.get(name) != Some(node));
    wanted
}

/// What a node may do, in words.
fn rights(name: &str, node: &NodePolicy) -> BTreeSet<String> {
    let tickets = node.tickets.iter().map(|ticket| {
        let verb = if ticket.writable { "write" } else { "read" };
        format!("{verb} {} on node {name}", ticket.path)
    });
    let worker = node.has_worker.then(|| format!("worker on node {name}"));
    tickets.chain(worker).collect()
}
