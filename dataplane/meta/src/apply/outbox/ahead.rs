//! Operations that change the tree ahead of its store.

use super::{Key, keep_directory, put, rename::rename, version_of, want, wanted_file};
use crate::{
    apply::{
        lock,
        namespace::{self, place, publish, stored, there},
        rename::{Entry, check},
        txn::{Fault, Txn, refused},
    },
    outcome::Reply,
    table::{access::InodeAccess, inode::InodeRow, outbox::Wanted},
};
use forebay_types::{Code, FileKind, Fingerprint, Ino, Op, SCRATCH_PREFIX, ScratchContent};

/// See [`Command::Ahead`](crate::Command::Ahead).
pub(in crate::apply) fn apply(
    txn: &mut Txn,
    op: &Op,
    base: Ino,
    moves_directory: bool,
    is_unread: bool,
) -> Result<Reply, Fault> {
    let inner = |txn: &Txn, ino| txn.state.counters.inner(ino);
    match op {
        Op::Mkdir { parent, name, .. } => {
            let dir = inner(txn, *parent);
            let marker = Key::marker(&stored(txn, dir)?.child(name));
            let reply = namespace::apply(txn, op)?;
            let made = there(txn, (dir, name))?;
            want(txn, &marker, Wanted::Marker(made.ino), None)?;
            Ok(reply)
        }
        Op::Remove { parent, name } | Op::RemoveDir { parent, name } => {
            let dir = inner(txn, *parent);
            let owner = stored(txn, dir)?;
            let edge = there(txn, (dir, name))?;
            let shown = version_of(txn, Some(edge))?;
            let reply = namespace::apply(txn, op)?;
            let key = match edge.kind {
                FileKind::File => Key::of(&owner, name),
                FileKind::Directory => Key::marker(&owner.child(name)),
            };
            want(txn, &key, Wanted::Nothing, shown)?;
            if let Some(mut row) = key.row(txn)?.filter(|_| is_unread) {
                row.deletes_any = true;
                put(txn, &key, row)?;
            }
            keep_directory(txn, dir, &owner)?;
            Ok(reply)
        }
        Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            no_replace,
        } => {
            lock::admit(txn, op)?;
            let from = (inner(txn, *parent), name);
            let to = (inner(txn, *new_parent), new_name);
            match check(txn, from, to, *no_replace)? {
                None => Ok(Reply::Done),
                Some(it) if it.moved.kind == FileKind::Directory && !moves_directory => {
                    refused(Code::Renaming, "the name has become that of a directory")
                }
                Some(checked) => rename(txn, checked, from, to),
            }
        }
        Op::Publish {
            parent,
            name,
            access,
            content,
            mtime_ns,
            details,
            replaces,
            key: _,
        } => {
            lock::admit(txn, op)?;
            let dir = inner(txn, *parent);
            let owner = stored(txn, dir)?;
            if !ScratchContent::may_be_held(content, owner.mount) {
                let reason = format!("no worker holds the content of '{name}' for this mount");
                return refused(Code::InvalidArgument, reason);
            }
            require_base(txn, (dir, name), base, replaces.as_ref())?;
            let row = InodeRow {
                access: InodeAccess::of_client(*access),
                ..InodeRow::file(place(dir, name), *mtime_ns, owner.mount, content)
            };
            let row = row.with_extension(|extension| {
                extension.details = details.clone();
                extension.object.elsewhere = Some(SCRATCH_PREFIX.into());
            });
            let shown = version_of(txn, txn.edge(dir, name)?)?;
            let reply = publish(txn, (dir, name), row)?;
            let file = wanted_file(txn, there(txn, (dir, name))?.ino)?;
            want(txn, &Key::of(&owner, name), file, shown)?;
            Ok(reply)
        }
        _ => refused(Code::Unsupported, "the store has to make this change first"),
    }
}

/// Checks that a name has what its writer has started from. An upload gives an inode another fingerprint, and a restore
/// gives a version another inode, so either will do.
fn require_base(
    txn: &Txn,
    (dir, name): Entry,
    base: Ino,
    replaces: Option<&Fingerprint>,
) -> Result<(), Fault> {
    let present = txn.edge(dir, name)?;
    if present.is_some_and(|it| it.ino == base) || version_of(txn, present)?.as_ref() == replaces {
        return Ok(());
    }
    let reason = format!("another program has changed '{name}'");
    refused(Code::AlreadyExists, reason)
}
