//! Keeps the inode of a file whose object moves to the other store of its mount (`docs/internals/writing.md`).

use super::{
    changed, object,
    store_rename::adopt,
    txn::{Fault, Txn, refused},
};
use crate::{
    command::{UfsEntry, UfsKind},
    error::Result,
    outcome::Reply,
    table::{
        edge::Edge,
        inode::{File, Owner},
        relocation::{self, Relocate, RelocationState},
        schema,
    },
};
use bytes::Bytes;
use forebay_types::{Code, MountId, Side, mount_option::MOVE_TO};

pub(super) fn apply(txn: &mut Txn, change: &Relocate) -> Result<Reply, Fault> {
    let Relocate {
        mount,
        key,
        place,
        row,
        shows_copy,
    } = change;
    if txn.state.mounts.get(*mount).is_none() {
        return refused(Code::NotFound, format!("mount {mount} does not exist"));
    }
    txn.batch
        .put(schema::relocation(*mount, key), schema::encode(row));
    let dir = txn.state.counters.inner(place.0);
    let name = &place.1;
    let Some(edge) = txn.edge(dir, name)? else {
        return Ok(Reply::Done);
    };
    let copy = row.twin(&row.source).filter(|_| *shows_copy);
    if txn
        .known_inode(edge.ino)?
        .as_file()
        .is_some_and(|file| file.matches(&row.source))
    {
        // Also without a copy, to fix the modification time: the copy may get the same ETag.
        adopt(txn, edge.ino, copy.unwrap_or(&row.source), object::moved)?;
        if copy.is_some_and(|copy| *copy != row.source) {
            txn.invalidate_inode(edge.ino);
        }
    }
    if copy.is_some() {
        // A listing that is under way may miss the file, or a directory above it, in both stores.
        let mut at = edge.ino;
        while let Some(place) = txn.inode(at)?.and_then(|row| row.place.clone()) {
            changed::record(txn, place.parent, &place.name);
            at = place.parent;
        }
    }
    Ok(Reply::Done)
}

pub(super) fn forget(txn: &mut Txn, mount: MountId, keys: &[Bytes]) -> Reply {
    for key in keys {
        txn.batch.delete(schema::relocation(mount, key));
    }
    Reply::Done
}

pub(super) fn deletion(txn: &mut Txn, mount: MountId, key: &[u8], is_pending: bool) -> Reply {
    let row = schema::deletion(mount, key);
    if is_pending {
        txn.batch.put(row, Vec::new());
    } else {
        txn.batch.delete(row);
    }
    Reply::Done
}

/// Handles another fingerprint that a comparison has found for a file, if a move explains it. Returns whether one does.
pub(super) fn follow(txn: &mut Txn, dir: &Owner, edge: Edge, entry: &UfsEntry) -> Result<bool> {
    let mount = txn
        .state
        .mounts
        .get(dir.mount)
        .filter(|mount| mount.spec.secondary().is_some());
    let (
        Some(mount),
        Some(prefix),
        UfsKind::File {
            fingerprint: found, ..
        },
    ) = (mount, &dir.prefix, &entry.kind)
    else {
        return Ok(false);
    };
    let is_moving = mount.spec.options.get(MOVE_TO) == Some(&Side::Primary.to_string());
    let row = relocation::get(txn.kv, dir.mount, &[prefix, entry.name.as_bytes()].concat())?;
    let Some((row, known)) = row.zip(txn.known_inode(edge.ino)?.as_file().map(File::fingerprint))
    else {
        return Ok(false);
    };
    if row.twin(&known) == Some(found) {
        adopt(txn, edge.ino, found, object::moved)?;
        txn.invalidate_inode(edge.ino);
        return Ok(true);
    }
    // It may be the copy. The move finds that out; until then, the source is read.
    Ok(is_moving
        && (row.to, &row.state) == (Side::Primary, &RelocationState::Copying)
        && row.source == known
        && found.size == known.size)
}

/// After a loss, what a primary store has under the key of an unfinished copy may be any later version, and has to show.
pub(crate) fn forget_unfinished(txn: &mut Txn) -> Result<()> {
    for mount in txn.state.mounts.rows().keys() {
        let range = schema::relocations(*mount, b"");
        for row in txn.kv.scan(range.start.as_slice()..range.end.as_slice()) {
            let (key, value) = row?;
            let row: relocation::Relocation = schema::decode(&value, "relocation")?;
            if row.to == Side::Primary && row.state == RelocationState::Copying {
                txn.batch.delete(key);
            }
        }
    }
    Ok(())
}
