//! Changes the lock table, and keeps operations from taking claimed names.

use super::{
    namespace::writable,
    txn::{Fault, Txn, refused},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::lock::{HolderState, LockChange, LockCommand, LockHolder, LockPlan, Tree},
};
use forebay_types::{Code, Ino, Level, LockKind, LockSessionId, MountId, Name, Op};
use std::sync::Arc;

pub(super) fn apply(txn: &mut Txn, command: &LockCommand) -> Result<Reply, Fault> {
    match command {
        LockCommand::Change {
            session,
            node,
            change: wanted,
        } => change(txn, *session, node.as_deref(), wanted)?,
        LockCommand::Close { session } => {
            if let Some((incarnation, _)) = txn.state.locks.session(*session) {
                put(txn, incarnation, None);
            }
        }
        LockCommand::Expire { incarnation } => {
            let since_ns = txn.now_ns();
            edit(txn, *incarnation, |holder| {
                if let HolderState::Live(_) = holder.state {
                    holder.state = HolderState::Expired { since_ns };
                    let locks = &mut holder.rows.locks.0;
                    locks.retain(|lock| lock.kind == LockKind::Exclusive);
                }
            });
        }
        LockCommand::Release { incarnation, dirs } => edit(txn, *incarnation, |holder| {
            if let HolderState::Expired { .. } = holder.state {
                let rows = &mut holder.rows;
                rows.locks.0.retain(|lock| !dirs.contains(&lock.file.dir));
                rows.claims.retain(|(dir, _)| !dirs.contains(dir));
            }
        }),
    }
    Ok(Reply::Done)
}

fn change(
    txn: &mut Txn,
    session: LockSessionId,
    node: Option<&str>,
    change: &LockChange,
) -> Result<(), Fault> {
    if let LockChange::Claim(dir, _) = change {
        writable(txn, txn.state.counters.inner(*dir))?;
    }
    let table = &txn.state.locks;
    let rows = match table.plan(txn, (session, node), change)? {
        LockPlan::Unchanged => return Ok(()),
        LockPlan::Changed(rows) => rows,
        LockPlan::Conflict(_) => return refused(Code::Busy, "another owner holds the lock"),
        LockPlan::Refused(code, reason) => return refused(code, reason),
    };
    // The command is alone in its entry, so no other session is opened at this index.
    let (incarnation, node) = match table.session(session) {
        Some((incarnation, holder)) => (incarnation, holder.node.clone()),
        None => (txn.state.counters.applied, node.map(str::to_owned)),
    };
    let state = HolderState::Live(session);
    put(txn, incarnation, Some(LockHolder { state, node, rows }));
    Ok(())
}

/// Refuses an operation that needs a free name, if that is claimed.
pub(super) fn admit(txn: &Txn, op: &Op) -> Result<(), Fault> {
    if let Op::Create { parent, name, .. }
    | Op::Mkdir { parent, name, .. }
    | Op::Link { parent, name, .. }
    | Op::Rename {
        new_parent: parent,
        new_name: name,
        no_replace: true,
        ..
    } = op
        && let Some((code, reason)) = txn.state.locks.refuse_name(txn, None, *parent, name)?
    {
        return refused(code, reason);
    }
    Ok(())
}

/// Ends the claim of a name that has a file now.
pub(super) fn end_claim(txn: &mut Txn, dir: Ino, name: &Name) {
    let dir = txn.state.counters.outer(dir);
    if let Some((incarnation, _)) = txn.state.locks.claimant(dir, name) {
        edit(txn, incarnation, |holder| {
            holder.rows.claims.remove(&(dir, name.clone()));
        });
    }
}

/// An expired holder is removed with its last row.
fn edit(txn: &mut Txn, incarnation: u64, change: impl FnOnce(&mut LockHolder)) {
    let Some(mut holder) = txn.state.locks.get(incarnation).cloned() else {
        return;
    };
    change(&mut holder);
    let stays = matches!(holder.state, HolderState::Live(_)) || holder.rows.count() > 0;
    put(txn, incarnation, stays.then_some(holder));
}

fn put(txn: &mut Txn, incarnation: u64, holder: Option<LockHolder>) {
    Arc::make_mut(&mut txn.state.locks).put(&mut txn.batch, incarnation, holder);
}

impl Tree for Txn<'_> {
    fn level(&self) -> Level {
        self.state.level
    }

    fn has(&self, dir: Ino, name: &Name) -> Result<bool> {
        Ok(self.edge(self.state.counters.inner(dir), name)?.is_some())
    }

    fn mount_of(&self, dir: Ino) -> Result<Option<MountId>> {
        let row = self.inode(self.state.counters.inner(dir))?;
        Ok(row.and_then(|row| row.mount()))
    }
}
