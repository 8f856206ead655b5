//! Starts eras, and releases what earlier ones have left.

use super::txn::Txn;
use crate::{
    error::Result,
    outcome::Reply,
    table::{era::Era, schema},
};
use std::sync::Arc;

pub(crate) fn start(txn: &mut Txn, now_ns: i64, chance: u64) -> Result<Reply> {
    let mounts = txn.state.mounts.rows().keys().copied().collect();
    let counters = &mut txn.state.counters;
    let era = Era::after(counters, mounts, now_ns, chance);
    (counters.next_ino, counters.next_session) = (era.first_ino.0, era.first_ino.0);
    counters.next_mount = era.first_mount;
    txn.batch.put(schema::era(), schema::encode(&era));
    // A session in a backup lacks the locks that its node has taken since. Without it, the node notices their loss.
    let (kv, locks) = (txn.kv, schema::locks());
    for row in kv.scan(locks.start.as_slice()..locks.end.as_slice()) {
        txn.batch.delete(row?.0);
    }
    txn.state.locks = Arc::default();
    Ok(Reply::Done)
}

pub(crate) fn release(txn: &mut Txn) -> Result<Reply> {
    if let Some(mut era) = Era::load(txn.kv)? {
        era.is_released = true;
        txn.batch.put(schema::era(), schema::encode(&era));
    }
    Ok(Reply::Done)
}
