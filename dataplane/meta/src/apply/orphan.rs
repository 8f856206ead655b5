//! Orphans: inodes that were removed from the tree. They are deleted in the order of their removal.

use super::{
    pin, problem,
    txn::{Fault, Txn},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        edge::{self, Edge, Origin},
        inode::{self, Body, InodeRow},
        schema,
    },
};
use forebay_types::{FileKind, Ino, MountId};
use std::collections::BTreeMap;

/// Most rows that a command deletes, whatever its limit.
const MOST_ROWS: usize = 16_384;

/// Keeps an inode until `until_ns` even if it becomes an orphan.
pub(crate) fn keep(txn: &mut Txn, ino: Ino, until_ns: i64) -> Result<Reply, Fault> {
    if txn.inode(ino)?.is_some() {
        txn.batch.put(schema::kept(ino), schema::encode(&until_ns));
    }
    Ok(Reply::Done)
}

/// The few inodes that are kept longer than other orphans, and until when.
fn kept(txn: &mut Txn) -> Result<BTreeMap<Ino, i64>> {
    let range = schema::all_kept();
    let mut kept = BTreeMap::new();
    for row in txn.kv.scan(range.start.as_slice()..range.end.as_slice()) {
        let (key, value) = row?;
        let until_ns = schema::decode(&value, "time")?;
        if until_ns > txn.now_ns() {
            kept.insert(schema::inode_of(&key)?, until_ns);
        } else {
            txn.batch.delete(key);
        }
    }
    Ok(kept)
}

/// Deletes up to `limit` rows of inodes that became orphans before `before_ns`. The entries of a directory are
/// deleted first, some with each command, and its subdirectories become orphans of the same time. Orphans with
/// a time in the future, from a clock that was wrong, get the current time.
pub(crate) fn reap(txn: &mut Txn, before_ns: i64, limit: u32) -> Result<Reply, Fault> {
    let from_ns = txn.state.counters.reap_from_ns;
    // More inodes may still become orphans at this moment.
    let before_ns = before_ns.min(txn.now_ns());
    let range = schema::orphans(from_ns, before_ns);
    let limit = (limit as usize).min(MOST_ROWS);
    let mut left = limit - restamp(txn, limit)?;
    let mut oldest_left = None;
    // One more than can be deleted, to know whether any are left.
    let orphans = txn
        .kv
        .scan(range.start.as_slice()..range.end.as_slice())
        .take(left + 1)
        .map(|row| schema::orphan_of(&row?.0))
        .collect::<Result<Vec<_>>>()?;
    let inos: Vec<Ino> = orphans.iter().map(|(_, ino)| *ino).collect();
    txn.preload(&inos)?;
    let kept = kept(txn)?;
    for (since_ns, ino) in orphans {
        let key = schema::orphan(since_ns, ino);
        if left == 0 {
            oldest_left.get_or_insert(since_ns);
            break;
        }
        if let Some(until_ns) = kept.get(&ino) {
            txn.batch.delete(key);
            txn.batch.put(schema::orphan(*until_ns, ino), Vec::new());
            left -= 1;
            continue;
        }
        let Some(row) = txn.inode(ino)? else {
            txn.batch.delete(key);
            left -= 1;
            continue;
        };
        if let Body::Directory(directory) = &row.body {
            let mount = directory.owner.as_ref().map(|owner| owner.mount);
            let emptied = empty(txn, ino, mount, since_ns, &mut left)?;
            let finished = emptied.all && left > 0;
            if emptied.directories || !finished {
                oldest_left.get_or_insert(since_ns);
            }
            if !finished {
                break;
            }
            problem::forget_directory(txn, ino, mount)?;
        }
        delete(txn, ino, Some(&row))?;
        txn.batch.delete(key);
        left -= 1;
    }
    // Skip the tombstones next time.
    txn.state.counters.reap_from_ns = oldest_left.unwrap_or(from_ns.max(before_ns));
    Ok(Reply::Reaped((limit - left) as u64))
}

/// Corrects up to `limit` orphans with a time in the future; returns their number.
fn restamp(txn: &mut Txn, limit: usize) -> Result<usize> {
    let now_ns = txn.now_ns();
    let ahead = schema::orphans(now_ns.saturating_add(1), i64::MAX);
    let ahead = txn
        .kv
        .scan(ahead.start.as_slice()..ahead.end.as_slice())
        .take(limit)
        .map(|row| Ok(row?.0))
        .collect::<Result<Vec<_>>>()?;
    let count = ahead.len();
    for key in ahead {
        let (_, ino) = schema::orphan_of(&key)?;
        txn.batch.delete(key);
        txn.batch.put(schema::orphan(now_ns, ino), Vec::new());
    }
    Ok(count)
}

struct Emptied {
    all: bool,
    /// It had subdirectories, which are orphans now.
    directories: bool,
}

/// Deletes up to `left` entries of a directory of `mount`.
fn empty(
    txn: &mut Txn,
    dir: Ino,
    mount: Option<MountId>,
    since_ns: i64,
    left: &mut usize,
) -> Result<Emptied> {
    let entries = edge::scan(txn.kv, dir, None, *left + 1)?;
    let mut emptied = Emptied {
        all: entries.len() <= *left,
        directories: false,
    };
    let now = &entries[..entries.len().min(*left)];
    // The files still count for their mount, unless that was removed.
    let mut counted = Vec::new();
    if mount.is_some_and(|mount| txn.counts(mount)) {
        let files = now
            .iter()
            .filter(|(_, edge)| edge.kind == FileKind::File && edge.origin != Origin::Link);
        let files: Vec<Ino> = files.map(|(_, edge)| edge.ino).collect();
        counted = inode::get_many(txn.kv, &files)?;
    }
    let mut counted = counted.into_iter();
    for (name, Edge { ino, kind, origin }) in now {
        txn.batch.delete(schema::edge(dir, name.as_bytes()));
        match kind {
            // Only an unmount leaves such a name here, and the first one is in the same mount.
            FileKind::File if *origin == Origin::Link => {}
            FileKind::File => delete(txn, *ino, counted.next().flatten().as_ref())?,
            FileKind::Directory => {
                txn.batch.put(schema::orphan(since_ns, *ino), Vec::new());
                emptied.directories = true;
            }
        }
        *left -= 1;
    }
    Ok(emptied)
}

fn delete(txn: &mut Txn, ino: Ino, row: Option<&InodeRow>) -> Result<()> {
    pin::forget(txn, ino)?;
    txn.delete_inode(ino, row);
    Ok(())
}
