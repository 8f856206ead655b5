//! Operations of clients. Every function checks everything before it changes anything.

use super::{
    attributes::{set_attr, set_xattr},
    changed, link, lock, object, pin,
    rename::{exchange, move_content, move_directory, rename},
    scratch,
    txn::{Fault, Txn, refused},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        access::InodeAccess,
        edge::{Edge, Origin},
        inode::{InodeRow, Owner, Place},
    },
};
use forebay_types::{Access, Code, Details, FileKind, Fingerprint, Ino, Level, Name, Op, SetAttr};
use std::iter::{once, repeat};

pub(crate) fn apply(txn: &mut Txn, op: &Op) -> Result<Reply, Fault> {
    let inner = |txn: &Txn, ino| txn.state.counters.inner(ino);
    lock::admit(txn, op)?;
    match op {
        Op::Create {
            parent,
            name,
            access,
        } => create(txn, inner(txn, *parent), name, *access),
        Op::Mkdir {
            parent,
            name,
            access,
        } => mkdir(txn, inner(txn, *parent), name, *access),
        Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            no_replace,
        } => {
            let from = (inner(txn, *parent), name);
            let to = (inner(txn, *new_parent), new_name);
            rename(txn, from, to, *no_replace)
        }
        Op::Exchange {
            parent,
            name,
            other_parent,
            other_name,
        } => {
            let one = (inner(txn, *parent), name);
            let other = (inner(txn, *other_parent), other_name);
            exchange(txn, one, other)
        }
        Op::Link { ino, parent, name } => {
            link::add(txn, inner(txn, *ino), (inner(txn, *parent), name))
        }
        Op::Remove { parent, name } => remove(txn, inner(txn, *parent), name),
        Op::RemoveDir { parent, name } => remove_dir(txn, inner(txn, *parent), name),
        Op::SetAttr { ino, set } => set_attr(txn, inner(txn, *ino), set),
        Op::SetXattr { ino, change } => set_xattr(txn, inner(txn, *ino), change),
        Op::FormerPublish(parent, name, access, content, mtime_ns) => {
            let publish = Op::Publish {
                parent: *parent,
                name: name.clone(),
                access: *access,
                content: content.clone(),
                mtime_ns: *mtime_ns,
                details: Details::default(),
                replaces: None,
                key: None,
            };
            apply(txn, &publish)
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
            let dir = inner(txn, *parent);
            let owner = writable(txn, dir)?;
            let row = InodeRow {
                access: InodeAccess::of_client(*access),
                ..InodeRow::file(place(dir, name), *mtime_ns, owner.mount, content)
            };
            let mut details = details.clone();
            if replaces.is_none() && content.size == 0 && txn.state.level >= Level::OUTBOX {
                // Nodes that create one name at the same time mean one file, which one of them may have locked by now.
                details.serial = serial_with(txn, (dir, name), content)?.or(details.serial);
            }
            let row = row.with_extension(|extension| extension.details = details);
            if owner.is_scratch() {
                scratch::admit(txn, (dir, name), &row, replaces.as_ref())?;
            }
            let before = txn.known_inode(dir)?;
            let is_late = txn.state.level >= Level::DESCRIBED
                && !owner.is_scratch()
                && before
                    .extension
                    .as_ref()
                    .is_some_and(|it| it.details.was_set_after(&row.attr(Ino(0))));
            let published = publish(txn, (dir, name), row)?;
            if is_late {
                txn.put_inode(dir, InodeRow::clone(&before));
            }
            Ok(published)
        }
    }
}

/// The serial number that a client has given to the file with this name and content.
fn serial_with(txn: &Txn, (dir, name): (Ino, &Name), content: &Fingerprint) -> Result<Option<Ino>> {
    let Some(edge) = txn.edge(dir, name)? else {
        return Ok(None);
    };
    let row = txn.known_inode(edge.ino)?;
    let has_content = row.as_file().is_some_and(|file| file.matches(content));
    let extension = row.extension.as_ref().filter(|_| has_content);
    Ok(extension.and_then(|it| it.details.serial))
}

/// An operation that the under store has made. A comparison may have found some of its result first. `moved`: for a rename.
pub(crate) fn made(
    txn: &mut Txn,
    op: &Op,
    moved: Option<&(Ino, Fingerprint)>,
) -> Result<Reply, Fault> {
    let inner = |txn: &Txn, ino| txn.state.counters.inner(ino);
    match op {
        Op::Mkdir {
            parent,
            name,
            access,
        } => {
            let dir = inner(txn, *parent);
            let found = txn.edge(dir, name)?;
            let Some(edge) = found.filter(|edge| edge.kind == FileKind::Directory) else {
                return mkdir(txn, dir, name, *access);
            };
            let set = SetAttr {
                mode: Some(access.mode),
                uid: Some(access.uid),
                gid: Some(access.gid),
                ..SetAttr::default()
            };
            set_attr(txn, edge.ino, &set)?;
            let mut row = InodeRow::clone(&*txn.known_inode(edge.ino)?);
            if txn.is_empty(edge.ino)? {
                row = row.with_extension(|extension| extension.subdirectories = Some(0));
                txn.put_inode(edge.ino, row.clone());
            }
            Ok(Reply::Attr(row.attr(edge.ino)))
        }
        Op::Remove { parent, name } | Op::RemoveDir { parent, name }
            if txn.edge(inner(txn, *parent), name)?.is_none() =>
        {
            // An older comparison may still find the name.
            changed::record(txn, inner(txn, *parent), name);
            Ok(Reply::Done)
        }
        Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            ..
        } => {
            let from = (inner(txn, *parent), name);
            let to = (inner(txn, *new_parent), new_name);
            match moved {
                Some((ino, content)) => move_content(txn, *ino, from, to, content),
                None => move_directory(txn, from, to),
            }
        }
        _ => apply(txn, op),
    }
}

fn create(txn: &mut Txn, dir: Ino, name: &Name, access: Access) -> Result<Reply, Fault> {
    let owner = vacant(txn, dir, name)?;
    if !owner.is_scratch() {
        let reason = format!("'{name}' needs its content first, which the under store keeps");
        return refused(Code::Unsupported, reason);
    }
    let content = Fingerprint::default();
    let row = InodeRow::file(place(dir, name), txn.now_ns(), owner.mount, &content);
    hang(txn, (dir, name), row, access, Origin::Own)
}

fn mkdir(txn: &mut Txn, dir: Ino, name: &Name, access: Access) -> Result<Reply, Fault> {
    let owner = vacant(txn, dir, name)?;
    let now_ns = txn.now_ns();
    let row = InodeRow::directory(Some(place(dir, name)), now_ns, Some(owner.child(name)));
    let row = row.with_extension(|extension| extension.subdirectories = Some(0));
    if owner.is_scratch() {
        return hang(txn, (dir, name), row, access, Origin::Own);
    }
    // The under store has just created it: there is nothing to list.
    let row = row.with_directory(|directory| {
        directory.synced_ns = Some(now_ns);
        directory.listed = true;
    });
    changed::record(txn, dir, name);
    hang(txn, (dir, name), row, access, Origin::Store)
}

/// A client has stored the content of a file. The content of an inode never changes, so the name gets a new
/// inode.
pub(super) fn publish(
    txn: &mut Txn,
    (dir, name): (Ino, &Name),
    mut row: InodeRow,
) -> Result<Reply, Fault> {
    row = object::uploaded(txn, row);
    let is_scratch = scratch::is_scratch(txn, &row);
    let present = txn.edge(dir, name)?;
    let mut ino = None;
    let mut is_same_file = false;
    if let Some(edge) = present {
        if edge.kind == FileKind::Directory {
            a_directory(name)?;
        }
        // A comparison may have found the content first.
        let known = txn.known_inode(edge.ino)?;
        let file = known.as_file().zip(row.as_file());
        let same = file.is_some_and(|(known, new)| known.matches(&new.fingerprint()));
        let old = known.attr(edge.ino);
        let new = row.attr(Ino(0));
        // For the kernel, an inode never changes its type.
        ino = (same && old.special == new.special).then_some(edge.ino);
        is_same_file = old.serial == new.serial;
        row.place.clone_from(&known.place);
        row = row.with_extension(|extension| extension.links = known.links().to_vec());
    }
    let ino = if let Some(ino) = ino {
        txn.put_inode(ino, row);
        txn.invalidate_inode(ino);
        ino
    } else {
        put_content(txn, present, row)?
    };
    lock::end_claim(txn, dir, name);
    if !is_same_file {
        txn.touch(dir)?;
    }
    if !is_scratch {
        changed::record(txn, dir, name);
    }
    Ok(Reply::Attr(txn.known_inode(ino)?.attr(ino)))
}

/// Creates an inode for new content, in place of the file that had its names.
fn put_content(txn: &mut Txn, replaced: Option<Edge>, row: InodeRow) -> Result<Ino> {
    let ino = txn.state.counters.new_ino();
    if let Some(replaced) = replaced {
        txn.orphan(replaced.ino)?;
        pin::carry_over(txn, replaced.ino, ino)?;
        // Some clients know the file only by its number, and never look its name up again.
        txn.invalidate_inode(replaced.ino);
    }
    scratch::added(txn, ino, &row);
    let origin = if scratch::is_scratch(txn, &row) {
        Origin::Own
    } else {
        Origin::Store
    };
    let kind = FileKind::File;
    let origins = once(origin).chain(repeat(Origin::Link));
    for ((dir, name), origin) in row.names().zip(origins) {
        txn.put_edge(dir, name, Edge { ino, kind, origin });
        txn.invalidate_entry(dir, name);
    }
    txn.add_inode(ino, row);
    Ok(ino)
}

fn remove(txn: &mut Txn, dir: Ino, name: &Name) -> Result<Reply, Fault> {
    let owner = writable(txn, dir)?;
    let edge = there(txn, (dir, name))?;
    if edge.kind == FileKind::Directory {
        a_directory(name)?;
    }
    unhang(txn, &owner, (dir, name), edge)
}

fn remove_dir(txn: &mut Txn, dir: Ino, name: &Name) -> Result<Reply, Fault> {
    let owner = writable(txn, dir)?;
    let edge = there(txn, (dir, name))?;
    if edge.kind == FileKind::File {
        not_a_directory(name)?;
    }
    if txn.state.mounts.is_mount_point(edge.ino) {
        return movable(txn, name, edge).map(|()| Reply::Done);
    }
    empty(txn, name, edge)?;
    unhang(txn, &owner, (dir, name), edge)
}

/// Checks that clients may change the directory.
pub(super) fn writable(txn: &Txn, dir: Ino) -> Result<Owner, Fault> {
    let outer = txn.state.counters.outer(dir);
    let Some(row) = txn.inode(dir)? else {
        return refused(Code::NotFound, format!("inode {outer} does not exist"));
    };
    if row.as_directory().is_none() {
        let reason = format!("inode {outer} is not a directory");
        return refused(Code::NotDirectory, reason);
    }
    if !txn.is_attached(dir)? {
        let reason = format!("directory {outer} is no longer in the tree");
        return refused(Code::NotFound, reason);
    }
    changeable(txn, &row, outer)
}

pub(super) fn changeable(txn: &Txn, dir: &InodeRow, outer: Ino) -> Result<Owner, Fault> {
    let owner = dir.as_directory().and_then(|dir| dir.owner.as_ref());
    let is_writable = |mount| {
        let mount = txn.state.mounts.get(mount);
        mount.is_some_and(|mount| mount.spec.is_writable())
    };
    match owner {
        Some(owner) if owner.is_scratch() || is_writable(owner.mount) => Ok(owner.clone()),
        Some(_) => refused(
            Code::ReadOnly,
            format!(
                "inode {outer} belongs to an under store: change it there, or mount it with write=through"
            ),
        ),
        None => refused(
            Code::ReadOnly,
            format!("directory {outer} only leads to mounts"),
        ),
    }
}

/// Checks that clients may change the directory, and that it belongs to an under store.
pub(super) fn stored(txn: &Txn, dir: Ino) -> Result<Owner, Fault> {
    let owner = writable(txn, dir)?;
    if !owner.is_scratch() {
        return Ok(owner);
    }
    let reason = "a scratch mount has no under store";
    refused(Code::Unsupported, reason)
}

/// Checks that clients may change the directory, and that the name is free.
pub(super) fn vacant(txn: &Txn, dir: Ino, name: &Name) -> Result<Owner, Fault> {
    let owner = writable(txn, dir)?;
    match txn.edge(dir, name)? {
        Some(_) => refused(Code::AlreadyExists, format!("'{name}' already exists")),
        None => Ok(owner),
    }
}

pub(super) fn there(txn: &Txn, (dir, name): (Ino, &Name)) -> Result<Edge, Fault> {
    match txn.edge(dir, name)? {
        Some(edge) => Ok(edge),
        None => refused(Code::NotFound, format!("'{name}' does not exist")),
    }
}

/// Refuses to move or remove mount points.
pub(super) fn movable(txn: &Txn, name: &Name, edge: Edge) -> Result<(), Fault> {
    let mounts = &txn.state.mounts;
    if mounts.is_mount_point(edge.ino) || mounts.leads_to_one(edge.ino) {
        let reason = format!("'{name}' is a mount point or leads to one: unmount it first");
        return refused(Code::ReadOnly, reason);
    }
    Ok(())
}

pub(super) fn empty(txn: &Txn, name: &Name, edge: Edge) -> Result<(), Fault> {
    if txn.is_empty(edge.ino)? {
        return Ok(());
    }
    refused(Code::NotEmpty, format!("directory '{name}' is not empty"))
}

pub(super) fn a_directory(name: &Name) -> Result<(), Fault> {
    refused(Code::IsDirectory, format!("'{name}' is a directory"))
}

pub(super) fn not_a_directory(name: &Name) -> Result<(), Fault> {
    refused(Code::NotDirectory, format!("'{name}' is not a directory"))
}

pub(super) fn place(dir: Ino, name: &Name) -> Place {
    Place {
        parent: dir,
        name: name.clone(),
        gone: false,
    }
}

fn hang(
    txn: &mut Txn,
    (dir, name): (Ino, &Name),
    row: InodeRow,
    access: Access,
    origin: Origin,
) -> Result<Reply, Fault> {
    let ino = txn.state.counters.new_ino();
    let access = Access {
        mode: access.mode & 0o7777,
        ..access
    };
    let row = InodeRow {
        access: InodeAccess::of_client(access),
        ..row
    };
    let attr = row.attr(ino);
    let kind = attr.kind;
    txn.add_inode(ino, row);
    txn.put_edge(dir, name, Edge { ino, kind, origin });
    txn.count_name(dir, kind, 1)?;
    txn.invalidate_entry(dir, name);
    txn.touch(dir)?;
    Ok(Reply::Attr(attr))
}

pub(super) fn unhang(
    txn: &mut Txn,
    owner: &Owner,
    (dir, name): (Ino, &Name),
    edge: Edge,
) -> Result<Reply, Fault> {
    link::remove(txn, (dir, name), edge)?;
    txn.count_name(dir, edge.kind, -1)?;
    if !owner.is_scratch() {
        changed::record(txn, dir, name);
    }
    txn.invalidate_entry(dir, name);
    txn.touch(dir)?;
    Ok(Reply::Done)
}
