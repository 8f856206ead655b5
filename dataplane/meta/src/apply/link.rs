//! Hard links, which only files of scratch mounts have. The row of a file lists its names, because each new content
//! is a new inode that all of them must lead to.

use super::{
    namespace::{place, vacant},
    rename::Entry,
    txn::{Fault, Txn, refused},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        edge::{Edge, Origin},
        inode::InodeRow,
    },
};
use forebay_types::{Code, FileKind, Ino};

/// Most names of a file: what `pathconf(_PC_LINK_MAX)` of glibc reports for FUSE.
const LINK_MAX: usize = 127;

/// Gives a file another name.
pub(super) fn add(txn: &mut Txn, ino: Ino, (dir, name): Entry) -> Result<Reply, Fault> {
    let owner = vacant(txn, dir, name)?;
    let row = match txn.inode(ino)? {
        Some(row) if txn.is_attached(ino)? => row,
        _ => return refused(Code::NotFound, format!("inode {ino} is not in the tree")),
    };
    if row.mount() != Some(owner.mount) {
        return refused(
            Code::CrossMount,
            format!("'{name}' and inode {ino} are in different mounts"),
        );
    }
    if !owner.is_scratch() || row.as_file().is_none() {
        let reason =
            format!("cannot link '{name}': only files of scratch mounts can have several names");
        return refused(Code::Unsupported, reason);
    }
    if row.names().count() >= LINK_MAX {
        let reason = format!("cannot link '{name}': a file has at most {LINK_MAX} names");
        return refused(Code::TooManyLinks, reason);
    }
    let row = InodeRow::clone(&row).with_extension(|extension| {
        extension.links.push((dir, name.clone()));
        extension.details.ctime_ns = Some(txn.now_ns());
    });
    let attr = row.attr(ino);
    txn.put_inode(ino, row);
    let (kind, origin) = (FileKind::File, Origin::Link);
    txn.put_edge(dir, name, Edge { ino, kind, origin });
    txn.invalidate_inode(ino);
    txn.invalidate_entry(dir, name);
    txn.touch(dir)?;
    Ok(Reply::Attr(attr))
}

/// Removes a name. With its last one, an inode becomes an orphan.
pub(super) fn remove(txn: &mut Txn, (dir, name): Entry, edge: Edge) -> Result<()> {
    let old = txn.known_inode(edge.ino)?;
    let mut names = old.names().filter(|own| *own != (dir, name));
    let Some(first) = names.next() else {
        return txn.detach(dir, name, edge);
    };
    txn.delete_edge(dir, name);
    let origin = Origin::Own;
    txn.put_edge(first.0, first.1, Edge { origin, ..edge });
    let mut row = InodeRow::clone(&old).with_extension(|extension| {
        extension.links = names.map(|(dir, name)| (dir, name.clone())).collect();
        extension.details.ctime_ns = Some(txn.now_ns());
    });
    row.place = Some(place(first.0, first.1));
    txn.put_inode(edge.ino, row);
    txn.invalidate_inode(edge.ino);
    Ok(())
}
