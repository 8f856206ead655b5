//! The contents of scratch files, which workers hold. The state records which contents files have, and which they had
//! until their workers have deleted them.
//!
//! These rows are only written here, never read: a small command cannot see the rows of others in its batch.

use super::txn::{Fault, Txn, refused};
use crate::{
    outcome::Reply,
    table::{
        inode::{Body, File, InodeRow},
        schema,
    },
};
use forebay_types::{Code, Fingerprint, Ino, Name, SCRATCH_PREFIX, ScratchContent};

/// Whether an inode belongs to a scratch mount.
pub(super) fn is_scratch(txn: &Txn, row: &InodeRow) -> bool {
    let mount = row.mount().and_then(|mount| txn.state.mounts.get(mount));
    mount.is_some_and(|mount| mount.spec.is_scratch())
}

pub(super) fn content_of(txn: &Txn, row: &InodeRow) -> Option<ScratchContent> {
    let is_held = row.elsewhere().is_some_and(|key| key == SCRATCH_PREFIX);
    let file = row.as_file().filter(|_| is_held || is_scratch(txn, row))?;
    ScratchContent::of(&file.fingerprint())
}

/// Checks that a new file has a content of its mount, and that its name has what the writer expects.
pub(super) fn admit(
    txn: &Txn,
    (dir, name): (Ino, &Name),
    row: &InodeRow,
    replaces: Option<&Fingerprint>,
) -> Result<(), Fault> {
    let content = row.as_file().map_or_default(File::fingerprint);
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
                    .is_some_and(|(file, replaces)| is_same(file, replaces))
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

/// Whether a file has a content, or a copy that a drain has made of it.
fn is_same(file: &File, content: &Fingerprint) -> bool {
    let own = file.fingerprint();
    file.matches(content)
        || own.mtime_ns != 0 && ScratchContent::lineage(content) == Some(own.mtime_ns)
}

/// See [`Command::MoveContent`](crate::Command::MoveContent).
pub(super) fn relocate(
    txn: &mut Txn,
    ino: Ino,
    original: ScratchContent,
    copy: ScratchContent,
) -> Result<Reply, Fault> {
    let old = txn.inode(ino)?;
    let content = old.as_ref().and_then(|row| content_of(txn, row));
    if content == Some(copy) {
        return Ok(Reply::Done);
    }
    let is_wanted = content == Some(original) && txn.is_attached(ino)?;
    let Some(old) = old.filter(|_| is_wanted) else {
        txn.batch.put(schema::garbage(copy), Vec::new());
        return Ok(Reply::Done);
    };
    let mut row = InodeRow::clone(&old);
    if let Body::File(file) = &mut row.body {
        file.set_fingerprint(&Fingerprint {
            mtime_ns: ScratchContent::lineage(&file.fingerprint()).unwrap_or(0),
            ..copy.fingerprint(file.size)
        });
    }
    removed(txn, ino, &old);
    added(txn, ino, &row);
    super::outbox::follow::give_up_on(txn, &row, original.worker)?;
    for (dir, name) in old.names() {
        txn.invalidate_entry(dir, name);
    }
    txn.put_inode(ino, row);
    Ok(Reply::Done)
}

/// For an inode that is added to the tree. Workers ask for the names of held files, so their rows have the inode.
pub(super) fn added(txn: &mut Txn, ino: Ino, row: &InodeRow) {
    if let Some(content) = content_of(txn, row) {
        let held_by = row.elsewhere().map(|_| schema::encode(&ino));
        txn.batch
            .put(schema::content(content), held_by.unwrap_or_default());
    }
}

/// For an inode that becomes an orphan, or gets a copy. Its content is deleted at once, unlike its row: the space is needed.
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
