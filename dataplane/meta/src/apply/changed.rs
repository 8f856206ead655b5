//! Names of under stores that clients have changed. A comparison with an under store describes the past, so it
//! must not undo a change that was made while it was under way.

use super::txn::{Fault, Txn, refused};
use crate::{command::Command, error::Result, outcome::Reply, table::schema};
use forebay_types::{Code, Ino, Name};

/// Most rows that a command deletes.
const FORGOTTEN_AT_ONCE: u64 = 16_384;

/// Records that a client has changed a name. The under store was changed before.
pub(crate) fn record(txn: &mut Txn, dir: Ino, name: &Name) {
    let index = schema::encode(&txn.state.counters.applied);
    txn.batch.put(schema::changed(dir, name.as_bytes()), index);
}

/// Records that a rename has changed all keys of a directory. The row has the empty name, which no entry can have.
pub(crate) fn record_keys(txn: &mut Txn, dir: Ino) {
    let index = schema::encode(&txn.state.counters.applied);
    txn.batch.put(schema::changed(dir, b""), index);
}

/// What counts of the result of a comparison that began when the commands up to `index` were applied. Refused with
/// `Renaming` if the directory had other keys then.
pub(crate) fn without_changed(txn: &Txn, index: u64, command: &Command) -> Result<Command, Fault> {
    let inner = |ino| txn.state.counters.inner(ino);
    if let Command::UpsertEntries { parent: dir, .. }
    | Command::RemoveEntries { parent: dir, .. }
    | Command::FinishSync { dir, .. } = command
        && let Some(row) = txn.kv.get(&schema::changed(inner(*dir), b""))?
        && schema::decode::<u64>(&row, "change")? > index
    {
        let reason = "the directory was renamed during the comparison";
        return refused(Code::Renaming, reason);
    }
    Ok(match command.clone() {
        Command::UpsertEntries { parent, entries } => {
            let entries = unchanged(txn, index, inner(parent), entries, |entry| &entry.name)?;
            Command::UpsertEntries { parent, entries }
        }
        Command::RemoveEntries { parent, names } => {
            let names = unchanged(txn, index, inner(parent), names, |name| name)?;
            Command::RemoveEntries { parent, names }
        }
        Command::FinishSync {
            dir,
            started_ns,
            entries,
        } => Command::FinishSync {
            dir,
            started_ns,
            entries: unchanged(txn, index, inner(dir), entries, |entry| &entry.name)?,
        },
        other => other,
    })
}

/// The entries whose names no client has changed after `index`.
fn unchanged<T>(
    txn: &Txn,
    index: u64,
    dir: Ino,
    entries: Vec<T>,
    name: impl Fn(&T) -> &Name,
) -> Result<Vec<T>> {
    let keys = entries.iter().map(|entry| name(entry).as_bytes());
    let keys: Vec<_> = keys.map(|name| schema::changed(dir, name)).collect();
    let mut left = Vec::with_capacity(entries.len());
    for (entry, row) in entries.into_iter().zip(txn.kv.multi_get(&keys)?) {
        let changed: Option<u64> = row
            .map(|bytes| schema::decode(&bytes, "change"))
            .transpose()?;
        if changed.is_none_or(|changed| changed <= index) {
            left.push(entry);
        }
    }
    Ok(left)
}

/// Forgets some of the changes up to `index`.
pub(crate) fn forget(txn: &mut Txn, index: u64) -> Result<Reply, Fault> {
    let (kv, range) = (txn.kv, schema::all_changed());
    let mut forgotten = 0;
    for row in kv.scan(range.start.as_slice()..range.end.as_slice()) {
        let (key, value) = row?;
        if schema::decode::<u64>(&value, "change")? <= index {
            txn.batch.delete(key);
            forgotten += 1;
        }
        if forgotten == FORGOTTEN_AT_ONCE {
            break;
        }
    }
    Ok(Reply::Reaped(forgotten))
}
