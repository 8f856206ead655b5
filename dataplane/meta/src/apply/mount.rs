//! Mounts and unmounts.

use super::{
    freeze, policy, problem,
    txn::{Fault, Txn, refused},
};
use crate::{
    error::Result,
    outcome::Reply,
    table::{
        self,
        access::InodeAccess,
        edge::{self, Edge, Origin},
        inode::{InodeRow, Owner, Place, SCRATCH_ACCESS},
        mount::{MountRow, Mounts, rows},
        schema,
    },
};
use forebay_types::{Code, FileKind, Ino, MountId, MountSpec, Name};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Loads the table from its rows.
pub(crate) fn load(txn: &mut Txn) -> Result<()> {
    txn.state.mounts = Arc::new(Mounts {
        rows: rows(txn.kv)?,
        freezes: table::freeze::rows(txn.kv)?,
        ..Mounts::default()
    });
    find_ways(txn)
}

/// Updates the directories that lead to mount points, after a change of the tree or the table.
pub(crate) fn find_ways(txn: &mut Txn) -> Result<()> {
    let dirs = txn.state.mounts.rows.values().map(|row| row.dir);
    let points: BTreeSet<Ino> = dirs.filter(|dir| *dir != Ino::ROOT).collect();
    let mut ways = BTreeMap::<Ino, BTreeSet<Ino>>::new();
    for point in &points {
        let mut at = *point;
        while let Some(place) = &txn.known_inode(at)?.place {
            ways.entry(place.parent).or_default().insert(at);
            at = place.parent;
        }
    }
    let mounts = Arc::make_mut(&mut txn.state.mounts);
    mounts.points = points;
    mounts.ways = ways;
    Ok(())
}

/// Mounts an under store, or creates a scratch mount. Another under store at the path is replaced.
pub(crate) fn mount(txn: &mut Txn, spec: &MountSpec, configured: bool) -> Result<Reply, Fault> {
    let Some(names) = names_of(&spec.path) else {
        let reason = format!(
            "mount path '{}' is not an absolute path without empty, '.' or '..' segments",
            spec.path
        );
        return refused(Code::InvalidArgument, reason);
    };
    freeze::require_unnested(txn, spec)?;
    let before = txn.state.mounts.at(&spec.path);
    let before = before.map(|(id, row)| (id, row.clone()));
    let replaces = before.is_some();
    match before {
        Some((id, row))
            if row.spec.uri == spec.uri && !freeze::mixes_commits(txn, id, &row.spec, spec) =>
        {
            return update(txn, id, &row, spec, configured);
        }
        Some((_, row)) if row.spec.is_scratch() || spec.is_scratch() => {
            let reason = format!(
                "'{}' is mounted from {}: unmount it first",
                spec.path, row.spec.uri
            );
            return refused(Code::AlreadyExists, reason);
        }
        Some((id, _)) => {
            forget(txn, id);
            find_ways(txn)?;
        }
        None => policy::admit_mount(txn, spec.tenant())?,
    }
    let counters = &mut txn.state.counters;
    let id = MountId(counters.next_mount);
    counters.next_mount += 1;
    txn.usage.begin(id);
    let owner = Owner::top(id, spec);
    let dir = match names.split_last() {
        None => {
            replace_root(txn, Some(&owner))?;
            Ino::ROOT
        }
        Some((name, way)) => {
            let mut at = txn.state.counters.root;
            for name in way {
                at = enter(txn, at, name)?;
            }
            if !replaces {
                spare(txn, at, name)?;
            }
            let dir = match txn.edge(at, name)? {
                Some(edge) if replaces || txn.state.mounts.leads_to_one(edge.ino) => {
                    let place = Place {
                        parent: at,
                        name: name.clone(),
                        gone: false,
                    };
                    let new = txn.replant(edge.ino, Some(place), Some(&owner))?;
                    txn.orphan(edge.ino)?;
                    let kind = FileKind::Directory;
                    txn.put_edge(
                        at,
                        name,
                        Edge {
                            ino: new,
                            kind,
                            origin: Origin::Mount,
                        },
                    );
                    new
                }
                hidden => {
                    if let Some(edge) = hidden {
                        txn.detach(at, name, edge)?;
                    }
                    txn.add_directory(at, name, Some(owner), Origin::Mount)
                }
            };
            txn.invalidate_entry(at, name);
            txn.touch(at)?;
            dir
        }
    };
    if spec.is_scratch() {
        let top = txn.state.counters.inner(dir);
        let row = InodeRow::clone(&*txn.known_inode(top)?);
        let access = InodeAccess::of_client(SCRATCH_ACCESS);
        txn.put_inode(top, InodeRow { access, ..row });
    }
    put(
        txn,
        id,
        MountRow {
            spec: Arc::new(spec.clone()),
            dir,
            configured,
        },
    );
    find_ways(txn)?;
    Ok(Reply::Mount(id))
}

/// Gives a mount other stores, and keeps its inodes.
pub(crate) fn set_stores(
    txn: &mut Txn,
    spec: &MountSpec,
    configured: bool,
) -> Result<Reply, Fault> {
    let before = txn.state.mounts.at(&spec.path);
    let before = before.filter(|(_, row)| spec.has_store(&row.spec.uri));
    let Some((id, row)) = before.map(|(id, row)| (id, row.clone())) else {
        return mount(txn, spec, configured);
    };
    freeze::require_unnested(txn, spec)?;
    txn.batch.delete(schema::file_system(id));
    update(txn, id, &row, spec, configured)
}

fn update(
    txn: &mut Txn,
    id: MountId,
    old: &MountRow,
    spec: &MountSpec,
    configured: bool,
) -> Result<Reply, Fault> {
    if old.spec.frozen() != spec.frozen() {
        freeze::forget(txn, id);
        problem::forget_changed(txn, id)?;
        txn.invalidated.all = true;
    }
    if old.spec.access() != spec.access() {
        txn.invalidated.all = true;
    }
    let spec = Arc::new(spec.clone());
    let dir = old.dir;
    put(
        txn,
        id,
        MountRow {
            spec,
            dir,
            configured,
        },
    );
    Ok(Reply::Mount(id))
}

/// Returns a directory on the path of a mount point, and creates it if it is missing. It belongs to the
/// surrounding mount, if there is one, and is listed as part of that. A file with its name is hidden.
fn enter(txn: &mut Txn, dir: Ino, name: &Name) -> Result<Ino, Fault> {
    match txn.edge(dir, name)? {
        Some(edge) if edge.kind == FileKind::Directory => return Ok(edge.ino),
        Some(file) => {
            spare(txn, dir, name)?;
            txn.detach(dir, name, file)?;
        }
        None => {}
    }
    let parent = txn.known_inode(dir)?;
    let owner = parent
        .as_directory()
        .and_then(|directory| directory.owner.as_ref());
    let owner = owner.map(|owner| owner.child(name));
    let ino = txn.add_directory(dir, name, owner, Origin::Made);
    txn.invalidate_entry(dir, name);
    txn.touch(dir)?;
    Ok(ino)
}

/// Refuses to hide a name of a scratch mount, because no under store could show it again.
fn spare(txn: &Txn, dir: Ino, name: &Name) -> Result<(), Fault> {
    let row = txn.known_inode(dir)?;
    let owner = row.as_directory().and_then(|dir| dir.owner.as_ref());
    if owner.is_some_and(Owner::is_scratch) && txn.edge(dir, name)?.is_some() {
        let reason = format!("'{name}' already exists in a scratch mount: rename or remove it");
        return refused(Code::AlreadyExists, reason);
    }
    Ok(())
}

/// Removes a mount. The mounts below it stay, and the directories that lead to them.
pub(crate) fn unmount(txn: &mut Txn, id: MountId) -> Result<Reply, Fault> {
    let Some(row) = forget(txn, id) else {
        return refused(Code::NotFound, format!("mount {id} does not exist"));
    };
    if row.dir == Ino::ROOT {
        replace_root(txn, None)?;
        find_ways(txn)?;
        return Ok(Reply::Done);
    }
    find_ways(txn)?;
    let Some(place) = txn.known_inode(row.dir)?.place.clone() else {
        return Ok(Reply::Done);
    };
    let parent = place.parent;
    let name = place.name.clone();
    let kind = FileKind::Directory;
    let edge = Edge {
        ino: row.dir,
        kind,
        origin: Origin::Mount,
    };
    let parent_row = txn.known_inode(parent)?;
    if txn.state.mounts.leads_to_one(row.dir) {
        let owner = parent_row
            .as_directory()
            .and_then(|directory| directory.owner.as_ref());
        let owner = owner.map(|owner| owner.child(&name));
        let new = txn.replant(row.dir, Some(place), owner.as_ref())?;
        txn.orphan(row.dir)?;
        txn.put_edge(
            parent,
            &name,
            Edge {
                ino: new,
                kind,
                origin: Origin::Made,
            },
        );
        find_ways(txn)?;
    } else {
        txn.detach(parent, &name, edge)?;
    }
    txn.invalidate_entry(parent, &name);
    txn.touch(parent)?;
    let survivor = prune(txn, parent, &name)?;
    // The mount point may have hidden an entry of the surrounding under store: list it again.
    let row = txn.known_inode(survivor)?;
    if row
        .as_directory()
        .is_some_and(|directory| directory.synced_ns.is_some())
    {
        let again = row.with_directory(|directory| directory.synced_ns = None);
        txn.replace_inode(survivor, &row, again);
    }
    Ok(Reply::Done)
}

/// Removes a mount from the table with everything known about it, but not from the tree.
fn forget(txn: &mut Txn, id: MountId) -> Option<MountRow> {
    let row = Arc::make_mut(&mut txn.state.mounts).rows.remove(&id)?;
    txn.batch.delete(schema::mount(id));
    txn.batch.delete(schema::file_system(id));
    txn.batch.delete_range(schema::relocations(id, b""));
    txn.batch.delete_range(schema::outbox_below(id, b""));
    txn.usage.end(id);
    problem::forget_mount(txn, id);
    freeze::forget(txn, id);
    Some(row)
}

pub(crate) fn set_file_system(txn: &mut Txn, id: MountId, name: &str) -> Result<Reply, Fault> {
    if txn.state.mounts.get(id).is_none() {
        return refused(Code::NotFound, format!("mount {id} does not exist"));
    }
    txn.batch.put(schema::file_system(id), name);
    Ok(Reply::Done)
}

/// Removes directories that were created on the path of a mount point and are no longer needed now that `gone`
/// was removed from `dir`. Returns the directory that remains.
fn prune(txn: &mut Txn, dir: Ino, gone: &Name) -> Result<Ino> {
    let mut dir = dir;
    let mut gone = gone.clone();
    loop {
        let Some(place) = txn.known_inode(dir)?.place.clone() else {
            return Ok(dir);
        };
        let Some(edge) = txn.edge(place.parent, &place.name)? else {
            return Ok(dir);
        };
        if edge.origin != Origin::Made || txn.state.mounts.leads_to_one(dir) {
            return Ok(dir);
        }
        // The scan shows the store before this command, so `gone` may still be in it.
        if edge::scan(txn.kv, dir, None, 2)?
            .iter()
            .any(|(name, _)| *name != gone)
        {
            return Ok(dir);
        }
        txn.detach(place.parent, &place.name, edge)?;
        txn.invalidate_entry(place.parent, &place.name);
        txn.touch(place.parent)?;
        (dir, gone) = (place.parent, place.name);
    }
}

/// Replaces the root. Any name may have been cached in the old one, so everything is invalidated.
fn replace_root(txn: &mut Txn, owner: Option<&Owner>) -> Result<()> {
    let old = txn.state.counters.root;
    let new = txn.replant(old, None, owner)?;
    txn.orphan(old)?;
    txn.state.counters.root = new;
    txn.invalidated.all = true;
    Ok(())
}

fn put(txn: &mut Txn, id: MountId, row: MountRow) {
    txn.batch.put(schema::mount(id), schema::encode(&row));
    Arc::make_mut(&mut txn.state.mounts).rows.insert(id, row);
}

/// The segments of a normalized absolute path.
fn names_of(path: &str) -> Option<Vec<Name>> {
    let rest = path.strip_prefix('/')?;
    if rest.is_empty() {
        return Some(Vec::new());
    }
    rest.split('/')
        .map(|segment| Name::new(segment.to_owned()).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_normalized_paths_are_taken() {
        let name = |text: &str| Name::new(text.to_owned()).unwrap();
        assert_eq!(names_of("/"), Some(vec![]));
        assert_eq!(names_of("/a/b"), Some(vec![name("a"), name("b")]));
        for path in ["", "a", "//", "/a/", "/a//b", "/./a", "/a/..", "/a\0"] {
            assert_eq!(names_of(path), None, "{path:?}");
        }
    }
}
