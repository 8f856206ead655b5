//! Changes the attributes of inodes. Every function checks everything before it changes anything.

use super::{
    changed,
    namespace::changeable,
    object,
    txn::{Fault, Txn, refused},
};
use crate::{
    outcome::Reply,
    table::{
        inode::{Body, InodeRow},
        stamp::Stamp,
    },
};
use forebay_types::{
    Access, Code, Details, Fingerprint, Ino, Level, MountAccess, MountId, SetAttr, XattrChange,
};
use std::sync::Arc;

fn options(txn: &Txn, row: &InodeRow) -> MountAccess {
    let mount = row.mount().and_then(|mount| txn.state.mounts.get(mount));
    mount.map_or_default(|mount| mount.spec.access())
}

/// The permissions and the owner that `stat` shows.
pub(super) fn shown_access(txn: &Txn, row: &InodeRow) -> Access {
    row.access.shown(row.kind(), options(txn, row))
}

/// Records the mode and owner that the under store reports of an inode. Returns whether clients see a change.
pub(super) fn report_access(txn: &mut Txn, ino: Ino, found: Access) -> crate::error::Result<bool> {
    let mut row = InodeRow::clone(&*txn.known_inode(ino)?);
    let before = shown_access(txn, &row);
    row.access = row.access.reported(found, row.kind(), options(txn, &row));
    let is_changed = shown_access(txn, &row) != before;
    txn.put_inode(ino, row);
    if is_changed {
        txn.invalidate_inode(ino);
    }
    Ok(is_changed)
}

/// The mode and owner that an outside writer's version takes from the private file that it replaces, in a store without modes.
pub(super) fn inherited_access(txn: &Txn, old: &InodeRow, new: &InodeRow) -> Option<Access> {
    let set = old.access.set?;
    let would_open = shown_access(txn, new).mode & !set.mode & 0o044 != 0;
    let is_kept =
        would_open && new.access.stored.is_none() && txn.state.level >= Level::STORED_ACCESS;
    let mode = set.mode & 0o777;
    is_kept.then_some(Access { mode, ..set })
}

pub(super) fn set_top_access(txn: &mut Txn, mount: MountId, found: Access) -> Result<Reply, Fault> {
    if let Some(top) = txn.state.mounts.get(mount).map(|mount| mount.dir) {
        report_access(txn, txn.state.counters.inner(top), found)?;
    }
    Ok(Reply::Done)
}

/// See [`Command::ChangedAccess`](crate::Command::ChangedAccess).
pub(super) fn changed_access(
    txn: &mut Txn,
    ino: Ino,
    set: &SetAttr,
    stored: Option<Access>,
    content: Option<&Fingerprint>,
) -> Result<Reply, Fault> {
    let reply = set_attr(txn, ino, set)?;
    let mut row = InodeRow::clone(&*txn.known_inode(ino)?);
    row.access.stored = stored.or(row.access.stored);
    if let (Body::File(file), Some(content)) = (&mut row.body, content) {
        file.set_fingerprint(content);
    }
    if let Some(place) = &row.place {
        changed::record(txn, place.parent, &place.name);
    }
    txn.put_inode(ino, row);
    Ok(reply)
}

pub(super) fn set_attr(txn: &mut Txn, ino: Ino, set: &SetAttr) -> Result<Reply, Fault> {
    let mut row = changeable_row(txn, ino)?;
    let old = shown_access(txn, &row);
    row.access.set = Some(Access {
        mode: set.mode.map_or(old.mode, |mode| mode & 0o7777),
        uid: set.uid.unwrap_or(old.uid),
        gid: set.gid.unwrap_or(old.gid),
    });
    let atime_ns = set.atime_ns.unwrap_or(row.attr(ino).atime_ns);
    row.mtime = set.mtime_ns.map_or(row.mtime, Stamp);
    let atime_ns = Some(atime_ns).filter(|atime_ns| *atime_ns != row.mtime.0);
    let row = row.with_extension(|extension| {
        extension.details.atime_ns = atime_ns;
        extension.details.ctime_ns = Some(txn.now_ns());
    });
    let attr = row.attr(txn.state.counters.outer(ino));
    put(txn, ino, row);
    Ok(Reply::Attr(attr))
}

pub(super) fn set_xattr(txn: &mut Txn, ino: Ino, change: &XattrChange) -> Result<Reply, Fault> {
    let row = changeable_row(txn, ino)?;
    let mut xattrs = row.details(ino).xattrs;
    if let Err(error) = xattrs.change(change) {
        return refused(error.code(), error.to_string());
    }
    let row = row.with_extension(|extension| {
        extension.details.xattrs = xattrs;
        extension.details.ctime_ns = Some(txn.now_ns());
    });
    put(txn, ino, row);
    Ok(Reply::Done)
}

pub(super) fn set_details(txn: &mut Txn, ino: Ino, details: &Details) -> Result<Reply, Fault> {
    let row = changeable_row(txn, ino)?;
    let row = row.with_extension(|extension| extension.details = details.clone());
    put(txn, ino, row);
    Ok(Reply::Done)
}

/// The row of an inode, if clients may change it.
fn changeable_row(txn: &Txn, ino: Ino) -> Result<InodeRow, Fault> {
    let outer = txn.state.counters.outer(ino);
    let row = match txn.inode(ino)? {
        Some(row) if txn.is_attached(ino)? => row,
        _ => return refused(Code::NotFound, format!("inode {outer} is not in the tree")),
    };
    // A file belongs to the mount of its directory.
    let dir = match &row.place {
        Some(place) if row.as_directory().is_none() => txn.known_inode(place.parent)?,
        _ => Arc::clone(&row),
    };
    changeable(txn, &dir, outer)?;
    Ok(object::unchanged(txn, InodeRow::clone(&row)))
}

fn put(txn: &mut Txn, ino: Ino, row: InodeRow) {
    txn.put_inode(ino, row);
    txn.invalidate_inode(ino);
}
