//! Keeps the headers of files in under stores, and the times of their uploads.

use super::{
    scratch::is_scratch,
    txn::{Fault, Txn},
};
use crate::{
    outcome::Reply,
    table::{extension::Object, inode::InodeRow},
};
use forebay_types::{Fingerprint, Ino, Level, Name, object::Packed};

fn with_object(txn: &Txn, row: InodeRow, change: impl FnOnce(&mut Object)) -> InodeRow {
    if txn.state.level < Level::DESCRIBED || row.as_file().is_none() || is_scratch(txn, &row) {
        return row;
    }
    row.with_extension(|extension| change(&mut extension.object))
}

/// The row of a file that the store has just got, by an upload or a rename.
pub(super) fn uploaded(txn: &Txn, row: InodeRow) -> InodeRow {
    let uploaded_ns = Some(txn.now_ns());
    with_object(txn, row, |object| {
        (object.uploaded_ns, object.headers) = (uploaded_ns, None);
    })
}

/// The row of a file that is in the other store of its mount now. For sync tools, nothing has happened.
pub(super) fn moved(txn: &Txn, row: InodeRow) -> InodeRow {
    with_object(txn, row, |object| object.headers = None)
}

/// The row of a file before a change of its attributes, of which the store learns nothing.
pub(super) fn unchanged(txn: &Txn, row: InodeRow) -> InodeRow {
    let uploaded_ns = Some(row.uploaded_ns());
    with_object(txn, row, |object| object.uploaded_ns = uploaded_ns)
}

pub(super) fn describe(
    txn: &mut Txn,
    (dir, name): &(Ino, Name),
    (content, mtime_ns): &(Fingerprint, i64),
    headers: &Packed,
) -> Result<Reply, Fault> {
    if let Some(edge) = txn.edge(txn.state.counters.inner(*dir), name)? {
        let row = txn.known_inode(edge.ino)?;
        if row.mtime.0 == *mtime_ns && row.as_file().is_some_and(|file| file.matches(content)) {
            let row = with_object(txn, InodeRow::clone(&row), |object| {
                object.headers = Some(headers.clone());
            });
            txn.put_inode(edge.ino, row);
        }
    }
    Ok(Reply::Done)
}
