//! Records keys that a file system cannot show.

use super::txn::{Fault, Txn, refused};
use crate::{
    command::{Problem, ProblemReason},
    error::Result,
    outcome::Reply,
    table::{
        problem::{ProblemRow, Totals, beyond, in_directory},
        schema,
    },
};
use bytes::Bytes;
use forebay_types::{Code, FileKind, Ino, MountId, Name};
use std::{collections::BTreeMap, sync::Arc};

/// Most recorded problems of a mount; others are only counted.
const MOST_ROWS: u64 = 10_000;

/// Replaces the problems of the directory with the key prefix `prefix`.
pub(crate) fn record(
    txn: &mut Txn,
    mount: MountId,
    prefix: &Bytes,
    problems: &[Problem],
) -> Result<Reply, Fault> {
    if txn.state.renames.of(mount, prefix).is_some() {
        // The prefix may not be its path. A later listing records them.
        return Ok(Reply::Done);
    }
    let Some(dir) = directory(txn, mount, prefix)? else {
        let prefix = String::from_utf8_lossy(prefix);
        return refused(
            Code::NotFound,
            format!("mount {mount} has no directory '{prefix}'"),
        );
    };
    let wanted: BTreeMap<&Bytes, ProblemReason> = problems
        .iter()
        .map(|problem| (&problem.key, problem.reason))
        .collect();
    let there: BTreeMap<Bytes, ProblemReason> = in_directory(txn.kv, dir)?
        .into_iter()
        .map(|(key, row)| (key, row.reason))
        .collect();
    let beyond_before = beyond(txn.kv, dir)?;
    let mut totals = txn.state.problems.get(&mount).copied().unwrap_or_default();
    totals.recorded -= there.len() as u64;
    totals.beyond -= beyond_before;
    let room = MOST_ROWS.saturating_sub(totals.recorded) as usize;
    let recorded: BTreeMap<_, _> = wanted.iter().take(room).map(|(k, v)| (*k, *v)).collect();
    for key in there.keys().filter(|key| !recorded.contains_key(key)) {
        txn.batch.delete(schema::problem(dir, key));
    }
    for (key, reason) in &recorded {
        if there.get(*key) != Some(reason) {
            let row = ProblemRow {
                mount,
                reason: *reason,
            };
            txn.batch
                .put(schema::problem(dir, key), schema::encode(&row));
        }
    }
    let beyond_after = (wanted.len() - recorded.len()) as u64;
    if beyond_after != beyond_before {
        put_beyond(txn, dir, beyond_after);
    }
    totals.recorded += recorded.len() as u64;
    totals.beyond += beyond_after;
    put_totals(txn, mount, totals);
    Ok(Reply::Done)
}

/// Returns whether the problem is new, and the mount has room for it.
pub(super) fn add(
    txn: &mut Txn,
    mount: MountId,
    dir: Ino,
    key: &[u8],
    reason: ProblemReason,
) -> Result<bool> {
    let (row, mut totals) = (
        schema::problem(dir, key),
        txn.state.problems.get(&mount).copied().unwrap_or_default(),
    );
    if totals.recorded >= MOST_ROWS || txn.kv.get(&row)?.is_some() {
        return Ok(false);
    }
    txn.batch
        .put(row, schema::encode(&ProblemRow { mount, reason }));
    totals.recorded += 1;
    put_totals(txn, mount, totals);
    Ok(true)
}

/// For a frozen list that is given up. No listing reaches the directories that are gone.
pub(super) fn forget_changed(txn: &mut Txn, mount: MountId) -> Result<()> {
    let Some(mut totals) = txn.state.problems.get(&mount).copied() else {
        return Ok(());
    };
    let range = schema::problems();
    for row in txn.kv.scan(range.start.as_slice()..range.end.as_slice()) {
        let (key, value) = row?;
        let row: ProblemRow = schema::decode(&value, "problem")?;
        if (row.mount, row.reason) == (mount, ProblemReason::Changed) {
            txn.batch.delete(key);
            totals.recorded -= 1;
        }
    }
    put_totals(txn, mount, totals);
    Ok(())
}

/// For a directory that is deleted.
pub(crate) fn forget_directory(txn: &mut Txn, dir: Ino, mount: Option<MountId>) -> Result<()> {
    let rows = in_directory(txn.kv, dir)?;
    let beyond = beyond(txn.kv, dir)?;
    if rows.is_empty() && beyond == 0 {
        return Ok(());
    }
    for (key, _) in &rows {
        txn.batch.delete(schema::problem(dir, key));
    }
    put_beyond(txn, dir, 0);
    // The totals are removed with the mount, perhaps long before its directories.
    if let Some(mount) = mount.filter(|mount| txn.state.mounts.get(*mount).is_some()) {
        let mut totals = txn.state.problems.get(&mount).copied().unwrap_or_default();
        totals.recorded -= rows.len() as u64;
        totals.beyond -= beyond;
        put_totals(txn, mount, totals);
    }
    Ok(())
}

/// For a mount that is removed. Its rows are deleted when its directories are reaped.
pub(crate) fn forget_mount(txn: &mut Txn, mount: MountId) {
    put_totals(txn, mount, Totals::default());
}

fn put_beyond(txn: &mut Txn, dir: Ino, beyond: u64) {
    let key = schema::problems_beyond(dir);
    match beyond {
        0 => txn.batch.delete(key),
        _ => txn.batch.put(key, schema::encode(&beyond)),
    }
}

/// Without problems there is no row.
fn put_totals(txn: &mut Txn, mount: MountId, totals: Totals) {
    let key = schema::problem_totals(mount);
    let before = if totals == Totals::default() {
        Arc::make_mut(&mut txn.state.problems).remove(&mount)
    } else {
        Arc::make_mut(&mut txn.state.problems).insert(mount, totals)
    };
    match txn.state.problems.get(&mount) {
        Some(_) if before == Some(totals) => {}
        Some(_) => txn.batch.put(key, schema::encode(&totals)),
        None if before.is_some() => txn.batch.delete(key),
        None => {}
    }
}

/// The directory with a key prefix.
fn directory(txn: &Txn, mount: MountId, prefix: &Bytes) -> Result<Option<Ino>> {
    let Some(row) = txn.state.mounts.get(mount) else {
        return Ok(None);
    };
    let mut at = txn.state.counters.inner(row.dir);
    for segment in prefix.split_inclusive(|byte| *byte == b'/') {
        let segment = segment.strip_suffix(b"/").unwrap_or(segment);
        let Ok(name) = Name::new(prefix.slice_ref(segment)) else {
            return Ok(None);
        };
        match txn.edge(at, &name)? {
            Some(edge) if edge.kind == FileKind::Directory => at = edge.ino,
            _ => return Ok(None),
        }
    }
    Ok(Some(at))
}
