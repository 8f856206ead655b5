//! The rows of the outbox. [`ahead`] has the operations that write them, and [`follow`] the steps that end them.

pub(super) mod ahead;
pub(crate) mod follow;
mod rename;

use super::{changed, txn::Txn};
use crate::{
    error::Result,
    table::{
        edge::Edge,
        inode::{File, InodeRow, Owner},
        outbox::{self, Moment, OutboxRow, Wanted},
    },
};
use bytes::Bytes;
use forebay_types::{
    FileKind, Fingerprint, Ino, MountId, Name,
    escape::{Unescaped, beside_directory, is_escaped, unescape},
};

/// A key of a store.
#[derive(Clone)]
struct Key(MountId, Bytes);

impl Key {
    fn of(dir: &Owner, name: &Name) -> Key {
        let prefix = dir.prefix.as_deref().unwrap_or_default();
        Key(dir.mount, [prefix, name.as_bytes()].concat().into())
    }

    fn marker(dir: &Owner) -> Key {
        Key(dir.mount, dir.prefix.clone().unwrap_or_default())
    }

    fn row(&self, txn: &Txn) -> Result<Option<OutboxRow>> {
        txn.outbox_row(self.0, &self.1)
    }
}

fn now(txn: &Txn) -> Moment {
    Moment {
        index: txn.state.counters.applied,
        ns: txn.now_ns(),
    }
}

/// What the store has for a name, unless its key has a row.
fn version_of(txn: &Txn, edge: Option<Edge>) -> Result<Option<Fingerprint>> {
    let row = edge.map(|edge| txn.known_inode(edge.ino)).transpose()?;
    Ok(row.map(|row| row.as_file().map_or_default(File::fingerprint)))
}

fn wanted_file(txn: &Txn, ino: Ino) -> Result<Wanted> {
    let row = txn.known_inode(ino)?;
    Ok(Wanted::File {
        ino,
        source: row.elsewhere().cloned().unwrap_or_default(),
        is_empty: row.as_file().is_some_and(|file| file.size == 0),
    })
}

fn set_elsewhere(txn: &mut Txn, ino: Ino, key: Option<Bytes>) -> Result<()> {
    let row = InodeRow::clone(&*txn.known_inode(ino)?);
    let row = row.with_extension(|extension| extension.object.elsewhere = key);
    txn.put_inode(ino, row);
    Ok(())
}

/// In a bucket, a directory without a marker ends with its last object.
fn keep_directory(txn: &mut Txn, dir: Ino, owner: &Owner) -> Result<()> {
    let marker = Key::marker(owner);
    if !marker.1.is_empty() && txn.is_empty(dir)? {
        want(
            txn,
            &marker,
            Wanted::Marker(dir),
            Some(Fingerprint::default()),
        )?;
    }
    Ok(())
}

/// `shown`: what the tree had under the key, which is what the store has if there is no row.
fn want(txn: &mut Txn, key: &Key, wanted: Wanted, shown: Option<Fingerprint>) -> Result<()> {
    want_since(txn, key, wanted, shown, now(txn))
}

/// `since`: when the store began to lack what is wanted, under any key.
fn want_since(
    txn: &mut Txn,
    key: &Key,
    wanted: Wanted,
    shown: Option<Fingerprint>,
    since: Moment,
) -> Result<()> {
    let changed = now(txn);
    let row = match key.row(txn)? {
        Some(row) => OutboxRow {
            wanted,
            revision: row.revision + 1,
            since: row.since.min(since),
            changed,
            failure: None,
            deletes_any: false,
            ..row
        },
        None => OutboxRow {
            wanted,
            // Above those of earlier rows of the key.
            revision: changed.index << 16,
            seen: shown,
            sent: None,
            since,
            changed,
            failure: None,
            deletes_any: false,
        },
    };
    put(txn, key, row)
}

/// A file that came and went leaves no row.
fn put(txn: &mut Txn, key: &Key, row: OutboxRow) -> Result<()> {
    if row.wanted == Wanted::Nothing && row.is_untouched() {
        return end(txn, key);
    }
    txn.set_outbox_row(key.0, &key.1, Some(row));
    Ok(())
}

fn end(txn: &mut Txn, key: &Key) -> Result<()> {
    txn.set_outbox_row(key.0, &key.1, None);
    record_change(txn, key)
}

/// Comparisons that began before must leave the key alone, and also the directories that exist because of it.
fn record_change(txn: &mut Txn, Key(mount, key): &Key) -> Result<()> {
    let top = txn.state.mounts.get(*mount).map(|mount| mount.dir);
    let mut dir = top.map(|top| txn.state.counters.inner(top));
    let mut names = key.split(|byte| *byte == b'/').peekable();
    while let Some(name) = names.next() {
        let (Some(parent), Ok(name)) = (dir, Name::new(name.to_vec())) else {
            break;
        };
        changed::record(txn, parent, &name);
        let edge = txn.edge(parent, &name)?;
        let was_directory = names.peek().is_some();
        if edge.is_some_and(|edge| was_directory != (edge.kind == FileKind::Directory)) {
            // The store may have had both, and a listing gives the file another name then.
            changed::record(txn, parent, &beside_directory(&name));
        }
        dir = edge.map(|edge| edge.ino);
    }
    Ok(())
}

/// Whether the key of a name has a row, or any key below it. Comparisons leave such a name alone.
pub(super) fn has_name(txn: &Txn, dir: &Owner, name: &Name) -> Result<bool> {
    let key = Key::of(dir, name);
    let mut below = outbox::below(txn.kv, key.0, &[&key.1[..], b"/"].concat());
    if key.row(txn)?.is_some() || below.next().is_some() {
        return Ok(true);
    }
    // While a file replaces a directory or the reverse, the store has both.
    if is_escaped(name.as_bytes())
        && let Unescaped::Plain(own) = unescape(name.as_bytes())
        && let Ok(own) = Name::new(own)
        && beside_directory(&own) == *name
    {
        return has_name(txn, dir, &own);
    }
    Ok(false)
}
