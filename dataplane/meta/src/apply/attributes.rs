//! Changes the attributes of inodes. Every function checks everything before it changes anything.

use super::{
    namespace::changeable,
    object,
    txn::{Fault, Txn, refused},
};
use crate::{
    outcome::Reply,
    table::{inode::InodeRow, stamp::Stamp},
};
use forebay_types::{Access, Attr, Code, Details, Ino, SetAttr, XattrChange};
use std::sync::Arc;

/// The permissions and the owner that `stat` shows.
pub(super) fn shown_access(txn: &Txn, row: &InodeRow) -> Access {
    let mut attr = row.attr(Ino(0));
    let mount = row.mount().and_then(|mount| txn.state.mounts.get(mount));
    if let (None, Some(mount)) = (row.access, mount) {
        mount.spec.access().apply(&mut attr);
    }
    let Attr { mode, uid, gid, .. } = attr;
    Access { mode, uid, gid }
}

pub(super) fn set_attr(txn: &mut Txn, ino: Ino, set: &SetAttr) -> Result<Reply, Fault> {
    let mut row = changeable_row(txn, ino)?;
    let old = shown_access(txn, &row);
    row.access = Some(Access {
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
