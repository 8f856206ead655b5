//! Freezes mounts.

use super::{
    mount, problem,
    txn::{Fault, Txn, refused},
};
use crate::{
    command::ProblemReason,
    outcome::Reply,
    table::{
        freeze::{Freeze, FrozenList},
        inode::InodeRow,
        schema,
    },
};
use forebay_types::{Code, Ino, MountId, MountSpec, Name, policy::is_within};
use std::sync::Arc;

fn get(txn: &Txn, mount: MountId) -> Option<Freeze> {
    txn.state.mounts.freezes.get(&mount).copied()
}

fn put(txn: &mut Txn, mount: MountId, freeze: Freeze) {
    txn.batch
        .put(schema::freeze(mount), schema::encode(&freeze));
    Arc::make_mut(&mut txn.state.mounts)
        .freezes
        .insert(mount, freeze);
}

pub(super) fn forget(txn: &mut Txn, mount: MountId) {
    if Arc::make_mut(&mut txn.state.mounts)
        .freezes
        .remove(&mount)
        .is_some()
    {
        txn.batch.delete(schema::freeze(mount));
    }
}

/// After a loss: the lost masters may have finished them with other files.
pub(super) fn forget_unfinished(txn: &mut Txn) {
    for (mount, freeze) in txn.state.mounts.freezes.clone() {
        if freeze.list.is_none() {
            forget(txn, mount);
        }
    }
}

/// Whether a listing with this time freezes a directory.
pub(super) fn is_stamp(txn: &Txn, dir: &InodeRow, time_ns: i64) -> bool {
    dir.mount()
        .and_then(|mount| get(txn, mount))
        .is_some_and(|freeze| freeze.since_ns == time_ns)
}

pub(super) fn is_frozen(txn: &Txn, dir: &InodeRow) -> bool {
    dir.as_directory()
        .and_then(|it| it.synced_ns)
        .is_some_and(|time_ns| is_stamp(txn, dir, time_ns))
}

/// Whether a mount would keep directories of another commit, if it was changed and not replaced.
pub(super) fn mixes_commits(txn: &Txn, mount: MountId, old: &MountSpec, new: &MountSpec) -> bool {
    let is_renamed = old.frozen() != new.frozen();
    if new.commit().is_none() || is_renamed && new.frozen().is_some() {
        return false;
    }
    old.commit() != new.commit() || is_renamed && get(txn, mount).is_none_or(|it| it.list.is_none())
}

/// A mount takes away the names at its path, which only another listing could bring back.
pub(super) fn require_unnested(txn: &Txn, new: &MountSpec) -> Result<(), Fault> {
    for (outer, inner) in txn
        .state
        .mounts
        .rows()
        .values()
        .flat_map(|row| [(&*row.spec, new), (new, &*row.spec)])
    {
        if outer.frozen().is_some()
            && inner.path != outer.path
            && is_within(inner.path.as_bytes(), outer.path.as_bytes())
        {
            return refused(
                Code::InvalidArgument,
                format!(
                    "the frozen mount at {} cannot contain the mount at {}: mount them side by side",
                    outer.path, inner.path
                ),
            );
        }
    }
    Ok(())
}

pub(super) fn start(txn: &mut Txn, spec: &MountSpec, configured: bool) -> Result<Reply, Fault> {
    let old = txn
        .state
        .mounts
        .at(&spec.path)
        .map(|(id, row)| (id, row.spec.clone()));
    let before = old.as_ref().and_then(|(id, _)| get(txn, *id));
    let reply = match &old {
        Some((_, old)) if old.secondary().is_some() => mount::set_stores(txn, spec, configured)?,
        _ => mount::mount(txn, spec, configured)?,
    };
    // A request that is repeated finds its freeze.
    if let Reply::Mount(id) = reply
        && get(txn, id).is_none()
    {
        let since_ns = txn
            .now_ns()
            .max(before.map_or(i64::MIN, |it| it.since_ns + 1));
        put(
            txn,
            id,
            Freeze {
                index: txn.state.counters.applied,
                since_ns,
                list: None,
                changed: 0,
            },
        );
    }
    Ok(reply)
}

pub(super) fn finish(txn: &mut Txn, mount: MountId, index: u64, list: FrozenList) -> Reply {
    if let Some(freeze) = get(txn, mount).filter(|it| it.index == index) {
        put(
            txn,
            mount,
            Freeze {
                list: Some(list),
                ..freeze
            },
        );
    }
    Reply::Done
}

pub(super) fn report_changed(txn: &mut Txn, dir: Ino, name: &Name) -> Result<Reply, Fault> {
    let (row, owner) = txn.filled_directory(dir)?;
    let key = [owner.prefix.as_deref().unwrap_or_default(), name.as_bytes()].concat();
    if let Some(freeze) = get(txn, owner.mount).filter(|_| is_frozen(txn, &row))
        && problem::add(txn, owner.mount, dir, &key, ProblemReason::Changed)?
    {
        put(
            txn,
            owner.mount,
            Freeze {
                changed: freeze.changed + 1,
                ..freeze
            },
        );
    }
    Ok(Reply::Done)
}
