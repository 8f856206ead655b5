//! Renames a directory in the tree before its under store has followed (`docs/internals/writing.md`).

use super::{
    changed,
    namespace::{not_a_directory, stored},
    object,
    rename::{Entry, check, move_inode},
    txn::{Fault, Txn, refused},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        inode::{Body, InodeRow},
        rename::{self, BackgroundRename, ObjectCopy, RenameStep},
        schema,
    },
};
use forebay_types::{Code, FileKind, Ino, Name};
use std::sync::Arc;

pub(super) fn begin(
    txn: &mut Txn,
    from: Entry,
    to: Entry,
    is_switched: bool,
) -> Result<Reply, Fault> {
    let source = stored(txn, from.0)?;
    let target = stored(txn, to.0)?;
    let Some(checked) = check(txn, from, to, false)? else {
        return Ok(Reply::Done);
    };
    if checked.moved.kind != FileKind::Directory {
        not_a_directory(from.1)?;
    }
    let rename = BackgroundRename {
        mount: source.mount,
        from: source.child(from.1).prefix.unwrap_or_default(),
        to: target.child(to.1).prefix.unwrap_or_default(),
        former: (from.0, from.1.clone()),
        since_ns: txn.now_ns(),
        is_switched,
        copied: 0,
        deleted: 0,
        failure: None,
    };
    let overlaps = |other: &BackgroundRename| {
        other.overlaps(rename.mount, &rename.from) || other.overlaps(rename.mount, &rename.to)
    };
    if txn.state.renames.0.values().any(overlaps) {
        return refused(
            Code::Renaming,
            format!("an earlier rename at '{}' has not ended", from.1),
        );
    }
    move_inode(txn, checked, from, to)?;
    put(txn, checked.moved.ino, rename);
    Ok(Reply::Done)
}

pub(super) fn advance(txn: &mut Txn, dir: Ino, step: &RenameStep) -> Result<Reply, Fault> {
    let Some(mut rename) = txn.state.renames.0.get(&dir).cloned() else {
        return refused(
            Code::NotFound,
            format!("directory {dir} is not being renamed"),
        );
    };
    let failure = rename.failure.take();
    match step {
        RenameStep::Copied(copies) => {
            for copy in copies {
                txn.batch
                    .put(schema::copy(dir, &copy.key), schema::encode(copy));
            }
            rename.copied += copies.len() as u64;
        }
        RenameStep::Switch => rename.is_switched = true,
        RenameStep::Deleted(keys) => {
            for key in keys {
                if let Some(copy) = rename::copy(txn.kv, dir, key)? {
                    adopt(txn, dir, &copy)?;
                    txn.batch.delete(schema::copy(dir, key));
                    rename.deleted += 1;
                }
            }
        }
        RenameStep::Rekey(directories) => {
            for directory in directories {
                rekey(txn, &rename, *directory)?;
            }
        }
        RenameStep::Failed(reason) => rename.failure = Some(reason.clone()),
        RenameStep::Uncopied(_) | RenameStep::Undo if rename.is_switched => {
            return refused(
                Code::Renaming,
                format!("all objects of directory {dir} were copied"),
            );
        }
        RenameStep::Uncopied(keys) => {
            for key in keys {
                txn.batch.delete(schema::copy(dir, key));
            }
            rename.copied = rename.copied.saturating_sub(keys.len() as u64);
            rename.failure = failure;
        }
        RenameStep::Undo => return undo(txn, dir, &rename),
        RenameStep::End => return end(txn, dir, &rename),
    }
    put(txn, dir, rename);
    Ok(Reply::Done)
}

/// Gives the file that was copied the fingerprint of the copy. Its bytes are the same, so it keeps its inode.
fn adopt(txn: &mut Txn, dir: Ino, copy: &ObjectCopy) -> Result<()> {
    if copy.original == copy.copy {
        return Ok(());
    }
    let mut at = dir;
    for segment in copy.key.split(|byte| *byte == b'/') {
        let Ok(name) = Name::new(segment.to_vec()) else {
            return Ok(());
        };
        let Some(edge) = txn.edge(at, &name)? else {
            return Ok(());
        };
        at = edge.ino;
    }
    let mut row = InodeRow::clone(&*txn.known_inode(at)?);
    if let Body::File(file) = &mut row.body
        && file.matches(&copy.original)
    {
        file.set_fingerprint(&copy.copy);
        txn.put_inode(at, object::uploaded(txn, row));
    }
    Ok(())
}

fn rekey(txn: &mut Txn, rename: &BackgroundRename, dir: Ino) -> Result<()> {
    let Some(row) = txn.inode(dir)? else {
        return Ok(());
    };
    let row = row.with_directory(|directory| {
        if let Some(owner) = &mut directory.owner
            && owner.mount == rename.mount
            && let Some(prefix) = &mut owner.prefix
            && let Some(rest) = prefix.strip_prefix(&rename.from[..])
        {
            *prefix = rename.new_key(rest);
        }
    });
    txn.put_inode(dir, row);
    Ok(())
}

fn undo(txn: &mut Txn, dir: Ino, rename: &BackgroundRename) -> Result<Reply, Fault> {
    let Some(place) = txn.inode(dir)?.and_then(|row| row.place.clone()) else {
        return refused(Code::NotFound, format!("directory {dir} was removed"));
    };
    let from = (place.parent, &place.name);
    let to = (rename.former.0, &rename.former.1);
    if let Some(checked) = check(txn, from, to, true)? {
        move_inode(txn, checked, from, to)?;
    }
    changed::record(txn, from.0, from.1);
    end(txn, dir, rename)
}

fn end(txn: &mut Txn, dir: Ino, rename: &BackgroundRename) -> Result<Reply, Fault> {
    // A comparison that is under way may have seen the old name, or missed the new one.
    changed::record(txn, rename.former.0, &rename.former.1);
    if let Some(place) = txn.inode(dir)?.and_then(|row| row.place.clone()) {
        changed::record(txn, place.parent, &place.name);
    }
    txn.batch.delete(schema::rename(dir));
    Arc::make_mut(&mut txn.state.renames).0.remove(&dir);
    Ok(Reply::Done)
}

fn put(txn: &mut Txn, dir: Ino, rename: BackgroundRename) {
    txn.batch.put(schema::rename(dir), schema::encode(&rename));
    Arc::make_mut(&mut txn.state.renames).0.insert(dir, rename);
}
