//! Follows a rename that the under store has made (decision 19). The inodes stay, and get their new keys.

use super::{
    attributes::shown_access,
    changed,
    namespace::{a_directory, movable, stored},
    object, pin,
    rename::{Checked, move_content, move_directory, move_inode, not_below_itself, source},
    txn::{Fault, Txn},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        edge,
        inode::{Body, InodeRow, Owner},
        rename::{Moved, ObjectCopy, StoreRename},
    },
};
use forebay_types::{FileKind, Fingerprint, Ino};
use std::collections::BTreeMap;

/// Names of a directory that are read at once.
const PORTION: usize = 4_096;

pub(super) fn apply(txn: &mut Txn, rename: &StoreRename) -> Result<Reply, Fault> {
    let inner = |ino| txn.state.counters.inner(ino);
    let from = (inner(rename.from.0), &rename.from.1);
    let to = (inner(rename.to.0), &rename.to.1);
    let ino = rename.ino;
    let is_file = rename.is_of_file();
    let found = txn.edge(from.0, from.1)?;
    if found.is_none_or(|edge| edge.ino != ino || (edge.kind == FileKind::File) != is_file) {
        // Another writer has taken the old name meanwhile. The inode is an orphan, and those never return.
        return match &rename.moved {
            Moved::File(content) => move_content(txn, ino, from, to, content),
            Moved::Directory(_) => move_directory(txn, from, to),
        };
    }
    let owner = stored(txn, to.0)?;
    let moved = source(txn, from, to)?;
    not_below_itself(txn, moved, from, to)?;
    // This may be the result of the rename, if a comparison has found it first.
    let replaced = txn.edge(to.0, to.1)?;
    if let Some(replaced) = replaced {
        if replaced.ino == ino {
            return Ok(Reply::Done);
        }
        movable(txn, to.1, replaced)?;
        if is_file && replaced.kind == FileKind::Directory {
            a_directory(to.1)?;
        }
        if !pin::is_pinned(txn.kv, ino)? {
            pin::carry_over(txn, replaced.ino, ino)?;
        }
        txn.invalidate_inode(replaced.ino);
    }
    move_inode(txn, Checked { moved, replaced }, from, to)?;
    for (dir, name) in [from, to] {
        changed::record(txn, dir, name);
    }
    match &rename.moved {
        Moved::File(content) => {
            adopt(txn, ino, content, object::uploaded)?;
            Ok(Reply::Attr(txn.known_inode(ino)?.attr(ino)))
        }
        Moved::Directory(copies) => {
            rekey(txn, ino, owner.child(to.1), copies)?;
            Ok(Reply::Done)
        }
    }
}

/// Gives a file the fingerprint that its content has in its new place. `how`: [`object::uploaded`] or [`object::moved`].
pub(super) fn adopt(
    txn: &mut Txn,
    ino: Ino,
    content: &Fingerprint,
    how: fn(&Txn, InodeRow) -> InodeRow,
) -> Result<()> {
    let mut row = InodeRow::clone(&*txn.known_inode(ino)?);
    // Otherwise the next comparison would show the time of the copy.
    row.access.set = Some(shown_access(txn, &row));
    if let Body::File(file) = &mut row.body {
        file.set_fingerprint(content);
    }
    txn.put_inode(ino, how(txn, row));
    Ok(())
}

/// Gives the directory `top` the prefix of `owner`, and everything below the keys that follow from it.
fn rekey(txn: &mut Txn, top: Ino, owner: Owner, copies: &[ObjectCopy]) -> Result<()> {
    let copies: BTreeMap<_, _> = copies.iter().map(|copy| (&copy.key[..], copy)).collect();
    let mut waiting = vec![(top, owner, Vec::new())];
    while let Some((dir, owner, path)) = waiting.pop() {
        let old = txn.known_inode(dir)?;
        let row = old.with_directory(|directory| {
            directory.owner = Some(owner.clone());
            // Its last listing may have run while the objects were moved.
            directory.synced_ns = None;
        });
        txn.replace_inode(dir, &old, row);
        changed::record_keys(txn, dir);
        let mut after = None;
        loop {
            let edges = edge::scan(txn.kv, dir, after.as_ref(), PORTION)?;
            for (name, edge) in &edges {
                txn.invalidate_inode(edge.ino);
                let key = [&path, name.as_bytes()].concat();
                if edge.kind == FileKind::Directory {
                    waiting.push((edge.ino, owner.child(name), [&key[..], b"/"].concat()));
                } else if let Some(copy) = copies.get(&key[..])
                    && let Some(file) = txn.known_inode(edge.ino)?.as_file()
                    // Otherwise the tree was outdated, and the copy has other bytes.
                    && file.matches(&copy.original)
                {
                    adopt(txn, edge.ino, &copy.copy, object::uploaded)?;
                }
            }
            if edges.len() < PORTION {
                break;
            }
            after = edges.last().map(|(name, _)| name.clone());
        }
    }
    Ok(())
}
