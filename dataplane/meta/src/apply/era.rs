//! Starts eras, and releases what earlier ones have left.

use super::{freeze, txn::Txn};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        era::{Era, Loss},
        schema,
    },
};
use std::sync::Arc;

/// The first era of a new cluster.
pub(crate) fn start(txn: &mut Txn, chance: u64) -> Reply {
    let era = advance(txn, txn.now_ns(), chance);
    txn.batch.put(schema::era(), schema::encode(&era));
    Reply::Done
}

pub(crate) fn start_after_loss(txn: &mut Txn, source: Option<String>, now_ns: i64, chance: u64) {
    let mut era = advance(txn, now_ns, chance);
    let counters = &mut txn.state.counters;
    // Clients compare the indexes of the journal, too.
    counters.applied = counters.applied.max(era.first_ino.0);
    era.loss = Some(Loss {
        at_ns: now_ns,
        kept_until_ns: counters.now_ns,
        source,
        first_ino: era.first_ino,
    });
    txn.batch.put(schema::era(), schema::encode(&era));
    // A session in a backup lacks the locks that its node has taken since. Without it, the node notices their loss.
    txn.batch.delete_range(schema::locks());
    txn.state.locks = Arc::default();
    freeze::forget_unfinished(txn);
    // Tickets may have been revoked since.
    txn.batch.delete_range(schema::node_policies());
    if let Some(policy) = &mut txn.state.policy {
        Arc::make_mut(policy).access.nodes.clear();
    }
}

/// Moves the counters to the ranges of the next era.
fn advance(txn: &mut Txn, now_ns: i64, chance: u64) -> Era {
    let mounts = txn.state.mounts.rows().keys().copied().collect();
    let counters = &mut txn.state.counters;
    let era = Era::after(counters, mounts, now_ns, chance);
    (counters.next_ino, counters.next_session) = (era.first_ino.0, era.first_ino.0);
    counters.next_mount = era.first_mount;
    era
}

pub(crate) fn release(txn: &mut Txn) -> Result<Reply> {
    if let Some(mut era) = Era::load(txn.kv)? {
        era.is_released = true;
        txn.batch.put(schema::era(), schema::encode(&era));
    }
    Ok(Reply::Done)
}
