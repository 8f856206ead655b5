//! The contents of scratch files, which workers hold. The state records which contents files have, and which they had
//! until their workers have deleted them.
//!
//! These rows are only written here, never read: a small command cannot see the rows of others in its batch.

use super::txn::{Fault, Txn, refused};
use crate::{
    outcome::Reply,
    table::{
        inode::{File, InodeRow},
        schema,
    },
};
use forebay_types::{Code, Fingerprint, Ino, Name, ScratchContent};

/// Whether an inode belongs to a scratch mount.
pub(super) fn is_scratch(txn: &Txn, row: &InodeRow) -> bool {
    let mount = row.mount().and_then(|mount| txn.state.mounts.get(mount));
    mount.is_some_and(|mount| mount.spec.is_scratch())
}

fn content_of(txn: &Txn, row: &InodeRow) -> Option<ScratchContent> {
    let file = row.as_file().filter(|_| is_scratch(txn, row))?;
    ScratchContent::of(&file.fingerprint())
}

/// Checks that a new file has a content of its mount, and that its name has what the writer expects.
pub(super) fn admit(
    txn: &Txn,
    (dir, name): (Ino, &Name),
    row: &InodeRow,
    replaces: Option<&Fingerprint>,
) -> Result<(), Fault> {
    let content = row.as_file().map(File::fingerprint).unwrap_or_default();
    let mount = ScratchContent::of(&content).map(|content| content.mount);
    if content != Fingerprint::default() && mount != row.mount() {
        let reason = format!("no worker holds the content of '{name}' for this scratch mount");
        return refused(Code::InvalidArgument, reason);
    }
    let is_expected = match txn.edge(dir, name)? {
        None => replaces.is_none(),
        Some(edge) => {
            let present = txn.known_inode(edge.ino)?;
            // All empty files have the same fingerprint. `Ino(0)`: the writer does not say which file it is.
            let serials = [Ino(0), present.attr(edge.ino).serial];
            serials.contains(&row.attr(Ino(0)).serial)
                && present
                    .as_file()
                    .zip(replaces)
                    .is_some_and(|(file, replaces)| file.matches(replaces))
        }
    };
    if is_expected {
        return Ok(());
    }
    refused(
        Code::AlreadyExists,
        format!("another program has changed '{name}'"),
    )
}

/// For an inode that is added to the tree.
pub(super) fn added(txn: &mut Txn, row: &InodeRow) {
    if let Some(content) = content_of(txn, row) {
        txn.batch.put(schema::content(content), Vec::new());
    }
}

/// For an inode that becomes an orphan. Its content is deleted at once, unlike its row: the space is needed.
pub(super) fn removed(txn: &mut Txn, ino: Ino, row: &InodeRow) {
    if let Some(content) = content_of(txn, row) {
        txn.batch.delete(schema::content(content));
        txn.batch.put(schema::garbage(content), Vec::new());
        // FUSE hosts keep files open after their readers have closed them.
        txn.invalidate_inode(ino);
    }
}

/// For contents that their worker has deleted.
pub(super) fn forget(txn: &mut Txn, contents: &[ScratchContent]) -> Reply {
    for content in contents {
        // A removed mount leaves these rows.
        txn.batch.delete(schema::content(*content));
        txn.batch.delete(schema::garbage(*content));
    }
    Reply::Done
}
