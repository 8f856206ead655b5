//! Renames of clients. Every function checks everything before it changes anything.

use super::{
    attributes::shown_access,
    changed, link,
    namespace::{
        a_directory, empty, movable, not_a_directory, place, publish, stored, there, unhang,
        writable,
    },
    pin,
    txn::{Fault, Txn, refused},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        access::InodeAccess,
        edge::{Edge, Origin},
        inode::InodeRow,
    },
};
use forebay_types::{Code, Details, FileKind, Fingerprint, Ino, Name};

/// A directory and a name in it.
pub(super) type Entry<'a> = (Ino, &'a Name);

/// A rename that is allowed.
#[derive(Clone, Copy)]
pub(super) struct Checked {
    pub(super) moved: Edge,
    /// What has the new name so far.
    pub(super) replaced: Option<Edge>,
}

/// What had the new name before loses it.
pub(super) fn rename(
    txn: &mut Txn,
    from: Entry,
    to: Entry,
    no_replace: bool,
) -> Result<Reply, Fault> {
    let Some(checked) = check(txn, from, to, no_replace)? else {
        return Ok(Reply::Done);
    };
    if !writable(txn, from.0)?.is_scratch() {
        // Programs such as `mv` copy then.
        let reason = format!("the under store cannot rename '{}'", from.1);
        return refused(Code::CrossMount, reason);
    }
    move_inode(txn, checked, from, to)?;
    Ok(Reply::Done)
}

/// Checks a rename. `None`: both names lead to the same inode, so nothing happens.
pub(super) fn check(
    txn: &Txn,
    from: Entry,
    to: Entry,
    no_replace: bool,
) -> Result<Option<Checked>, Fault> {
    let moved = source(txn, from, to)?;
    let replaced = txn.edge(to.0, to.1)?;
    if no_replace && replaced.is_some() {
        return refused(Code::AlreadyExists, format!("'{}' already exists", to.1));
    }
    if replaced.is_some_and(|replaced| replaced.ino == moved.ino) {
        return Ok(None);
    }
    not_below_itself(txn, moved, from, to)?;
    if let Some(replaced) = replaced {
        movable(txn, to.1, replaced)?;
        match (moved.kind, replaced.kind) {
            (FileKind::File, FileKind::File) => {}
            (FileKind::Directory, FileKind::Directory) => empty(txn, to.1, replaced)?,
            (FileKind::Directory, FileKind::File) => not_a_directory(to.1)?,
            (FileKind::File, FileKind::Directory) => a_directory(to.1)?,
        }
    }
    Ok(Some(Checked { moved, replaced }))
}

/// What has the name `from`, if it may move to the directory of `to`.
pub(super) fn source(txn: &Txn, from: Entry, to: Entry) -> Result<Edge, Fault> {
    let source = writable(txn, from.0)?;
    let target = writable(txn, to.0)?;
    let moved = there(txn, from)?;
    movable(txn, from.1, moved)?;
    if source.mount != target.mount {
        let reason = format!("'{}' and '{}' are in different mounts", from.1, to.1);
        return refused(Code::CrossMount, reason);
    }
    Ok(moved)
}

pub(super) fn not_below_itself(
    txn: &Txn,
    moved: Edge,
    from: Entry,
    to: Entry,
) -> Result<(), Fault> {
    if moved.kind == FileKind::Directory && is_below(txn, to.0, moved.ino)? {
        let reason = format!("cannot move '{}' below itself", from.1);
        return refused(Code::InvalidArgument, reason);
    }
    Ok(())
}

/// Whether a directory of the tree is `top` or below it.
fn is_below(txn: &Txn, dir: Ino, top: Ino) -> Result<bool> {
    let mut at = dir;
    while at != top {
        let Some(place) = &txn.known_inode(at)?.place else {
            return Ok(false);
        };
        at = place.parent;
    }
    Ok(true)
}

/// Makes a rename. The inode stays.
pub(super) fn move_inode(txn: &mut Txn, checked: Checked, from: Entry, to: Entry) -> Result<()> {
    if let Some(replaced) = checked.replaced {
        link::remove(txn, to, replaced)?;
        txn.count_name(to.0, replaced.kind, -1)?;
    }
    txn.delete_edge(from.0, from.1);
    arrive(txn, checked.moved, from, to)
}

/// Lets the name `to` lead to an inode that `from` led to.
fn arrive(txn: &mut Txn, moved: Edge, from: Entry, to: Entry) -> Result<()> {
    txn.put_edge(to.0, to.1, moved);
    let mut row = InodeRow::clone(&*txn.known_inode(moved.ino)?);
    if moved.origin != Origin::Link {
        row.place = Some(place(to.0, to.1));
    }
    let row = row.with_extension(|extension| {
        extension.details.ctime_ns = Some(txn.now_ns());
        if let Some(link) = extension
            .links
            .iter_mut()
            .find(|link| (link.0, &link.1) == from)
        {
            *link = (to.0, to.1.clone());
        }
    });
    txn.put_inode(moved.ino, row);
    for ((dir, name), change) in [(from, -1), (to, 1)] {
        txn.count_name(dir, moved.kind, change)?;
        txn.invalidate_entry(dir, name);
        txn.touch(dir)?;
    }
    txn.invalidate_inode(moved.ino);
    Ok(())
}

/// Swaps two names of a scratch mount.
pub(super) fn exchange(txn: &mut Txn, one: Entry, other: Entry) -> Result<Reply, Fault> {
    let first = source(txn, one, other)?;
    let second = source(txn, other, one)?;
    if !writable(txn, one.0)?.is_scratch() {
        let reason = format!(
            "the under store cannot exchange '{}' and '{}'",
            one.1, other.1
        );
        return refused(Code::Unsupported, reason);
    }
    if first.ino != second.ino {
        not_below_itself(txn, first, one, other)?;
        not_below_itself(txn, second, other, one)?;
        arrive(txn, first, one, other)?;
        arrive(txn, second, other, one)?;
    }
    Ok(Reply::Done)
}

/// Moves a file of an under store to a new inode, as clusters below feature level 1 do.
pub(super) fn move_content(
    txn: &mut Txn,
    ino: Ino,
    from: Entry,
    to: Entry,
    content: &Fingerprint,
) -> Result<Reply, Fault> {
    let owner = stored(txn, to.0)?;
    writable(txn, from.0)?;
    // A comparison may have removed it while the under store was renaming it, and orphans are reaped.
    let Some(old) = txn.inode(ino)? else {
        let reason = format!("'{}' was removed while it was renamed", from.1);
        return refused(Code::NotFound, reason);
    };
    let new = InodeRow {
        access: InodeAccess {
            set: Some(shown_access(txn, &old)),
            ..old.access
        },
        ..InodeRow::file(place(to.0, to.1), old.mtime.0, owner.mount, content)
    };
    let new = new.with_extension(|extension| extension.details = renamed(txn, &old, ino));
    let reply = publish(txn, to, new)?;
    if let Reply::Attr(attr) = &reply {
        pin::carry_over(txn, ino, attr.ino)?;
    }
    if let Some(edge) = txn.edge(from.0, from.1)?
        && edge.ino == ino
    {
        unhang(txn, &owner, from, edge)?;
        txn.invalidate_inode(ino);
    }
    Ok(reply)
}

/// The details of the inode that a rename creates in place of `old`.
fn renamed(txn: &Txn, old: &InodeRow, ino: Ino) -> Details {
    Details {
        ctime_ns: Some(txn.now_ns()),
        ..old.details(ino)
    }
}

/// Moves a directory of an under store, as `move_content` does a file. What is below is found again when it is listed.
pub(super) fn move_directory(txn: &mut Txn, from: Entry, to: Entry) -> Result<Reply, Fault> {
    let source = writable(txn, from.0)?;
    let target = stored(txn, to.0)?;
    let moved = txn.edge(from.0, from.1)?;
    if let Some(replaced) = txn.edge(to.0, to.1)? {
        movable(txn, to.1, replaced)?;
        txn.detach(to.0, to.1, replaced)?;
        txn.count_name(to.0, replaced.kind, -1)?;
    }
    let old = match moved {
        Some(edge) => {
            movable(txn, from.1, edge)?;
            Some(txn.known_inode(edge.ino)?)
        }
        None => None,
    };
    let mtime_ns = old.as_ref().map_or(txn.now_ns(), |old| old.mtime.0);
    let owner = Some(target.child(to.1));
    let mut row = InodeRow::directory(Some(place(to.0, to.1)), mtime_ns, owner);
    if let Some((old, edge)) = old.zip(moved) {
        let counted = old.extension.as_ref().and_then(|old| old.subdirectories);
        row.access = old.access;
        row = row.with_extension(|extension| {
            extension.details = renamed(txn, &old, edge.ino);
            // They are counted again when they are found.
            extension.subdirectories = counted.map(|_| 0);
        });
    }
    let ino = txn.state.counters.new_ino();
    let kind = FileKind::Directory;
    let origin = Origin::Store;
    let attr = row.attr(ino);
    txn.add_inode(ino, row);
    txn.put_edge(to.0, to.1, Edge { ino, kind, origin });
    txn.count_name(to.0, kind, 1)?;
    txn.invalidate_entry(to.0, to.1);
    txn.touch(to.0)?;
    for (dir, name) in [from, to] {
        changed::record(txn, dir, name);
    }
    if let Some(edge) = moved {
        pin::carry_over(txn, edge.ino, ino)?;
        unhang(txn, &source, from, edge)?;
        txn.invalidate_inode(edge.ino);
    }
    Ok(Reply::Attr(attr))
}
