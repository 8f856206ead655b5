//! Applies what an under store has: changed and removed entries, and complete listings.

use super::{
    attributes::{inherited_access, report_access},
    freeze,
    outbox::has_name,
    pin, policy, relocation,
    txn::{Fault, Txn},
};
use crate::{
    command::{UfsEntry, UfsKind},
    error::Result,
    outcome::Reply,
    table::{
        edge::{self, Edge, Origin},
        inode::{self, InodeRow, Owner, Place},
        outbox,
    },
};
use forebay_types::{FileKind, Ino, Name};

/// Updates entries of a directory. Of entries with the same name the last one counts. New inodes are numbered
/// in the order of names, so that a listing finds their rows side by side.
pub(crate) fn upsert(txn: &mut Txn, dir: Ino, entries: &[UfsEntry]) -> Result<Reply, Fault> {
    let (row, owner) = txn.filled_directory(dir)?;
    if freeze::is_frozen(txn, &row) {
        return Ok(Reply::Done);
    }
    let listed = row.as_directory().is_some_and(|directory| directory.listed);
    let mut entries = followed(txn, &owner, entries, |entry| &entry.name)?;
    // Until a rename ends, files may have the fingerprints of their old keys.
    let prefix = owner.prefix.as_deref().unwrap_or_default();
    let is_switched = txn.state.renames.switched(owner.mount, prefix).is_some();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries.dedup_by(|later, earlier| {
        let same = later.name == earlier.name;
        if same {
            *earlier = *later;
        }
        same
    });
    let names: Vec<&Name> = entries.iter().map(|entry| &entry.name).collect();
    let edges = edge::find(txn.kv, dir, &names)?;
    if edges.iter().any(Option::is_none) {
        policy::admit_files(txn, &owner)?;
    }
    let rows = rows_to_compare(txn, &entries, &edges)?;

    let mut added = 0;
    let mut replaced = 0;
    let mut updated = 0;
    for ((entry, edge), row) in entries.into_iter().zip(edges).zip(rows) {
        // A directory that was created for a mount point is in the under store, too.
        if let (Some(edge), UfsKind::Directory { .. }) = (edge, &entry.kind)
            && edge.origin == Origin::Made
        {
            txn.put_edge(
                dir,
                &entry.name,
                Edge {
                    origin: Origin::Store,
                    ..edge
                },
            );
        }
        let step = step(entry, edge, row.as_ref(), txn);
        let stays = matches!(step, Step::Keep | Step::Update { .. });
        match step {
            Step::Keep => {}
            Step::Replace(_) if is_switched => {}
            Step::Replace(edge) if relocation::follow(txn, &owner, edge, entry)? => {}
            Step::Update { ino, row } => {
                txn.put_inode(ino, row);
                txn.invalidate_inode(ino);
                updated += 1;
            }
            Step::Add => {
                create(txn, dir, &owner, entry, None)?;
                added += 1;
                // No client can have cached that a name is absent from a directory that was never listed.
                if listed {
                    txn.invalidate_entry(dir, &entry.name);
                }
            }
            Step::Replace(edge) => {
                txn.orphan(edge.ino)?;
                txn.count_name(dir, edge.kind, -1)?;
                let new = create(txn, dir, &owner, entry, row.as_ref())?;
                pin::carry_over(txn, edge.ino, new)?;
                txn.invalidate_entry(dir, &entry.name);
                // Some clients know the file only by its number, and never look its name up again.
                txn.invalidate_inode(edge.ino);
                replaced += 1;
            }
        }
        if let (Some(edge), Some(row), Some(found)) = (edge, row, entry.kind.access())
            && stays
            && row.access.stored != Some(found)
        {
            updated += u64::from(report_access(txn, edge.ino, found)?);
        }
    }
    if replaced > 0 || (added > 0 && listed) {
        txn.touch(dir)?;
    }
    Ok(Reply::Entries {
        added,
        changed: replaced + updated,
        removed: 0,
    })
}

/// The entries of a directory in which its store has followed the tree.
fn followed<'a, T>(
    txn: &Txn,
    dir: &Owner,
    entries: &'a [T],
    name: impl Fn(&T) -> &Name,
) -> Result<Vec<&'a T>> {
    let prefix = dir.prefix.as_deref().unwrap_or_default();
    let has_rows = outbox::below(txn.kv, dir.mount, prefix).next().is_some();
    let mut followed = Vec::with_capacity(entries.len());
    for entry in entries {
        let is_renamed = txn.state.renames.has_name(dir.mount, prefix, name(entry));
        if !(is_renamed || has_rows && has_name(txn, dir, name(entry))?) {
            followed.push(entry);
        }
    }
    Ok(followed)
}

enum Step {
    Keep,
    Add,
    Replace(Edge),
    Update { ino: Ino, row: InodeRow },
}

fn step(entry: &UfsEntry, edge: Option<Edge>, row: Option<&InodeRow>, txn: &Txn) -> Step {
    let Some(edge) = edge else { return Step::Add };
    match (&entry.kind, edge.kind) {
        _ if edge.origin == Origin::Mount => Step::Keep,
        (UfsKind::Directory { mtime_ns, .. }, FileKind::Directory) => match row {
            // Attributes that a client has set stay.
            Some(row) if row.mtime.0 < *mtime_ns && row.access.set.is_none() => {
                let row = row.modified_at(*mtime_ns);
                Step::Update { ino: edge.ino, row }
            }
            _ => Step::Keep,
        },
        (UfsKind::File { .. }, FileKind::Directory) if txn.state.mounts.leads_to_one(edge.ino) => {
            Step::Keep
        }
        (
            UfsKind::File {
                fingerprint,
                mtime_ns,
                ..
            },
            FileKind::File,
        ) => match row {
            Some(row) if row.as_file().is_some_and(|file| file.matches(fingerprint)) => {
                // Attributes that a client has set stay.
                if row.mtime.0 == *mtime_ns || row.access.set.is_some() {
                    return Step::Keep;
                }
                let row = row.modified_at(*mtime_ns);
                Step::Update { ino: edge.ino, row }
            }
            _ => Step::Replace(edge),
        },
        _ => Step::Replace(edge),
    }
}

/// The rows that decide whether an entry has changed; `None` where the kinds decide already.
fn rows_to_compare(
    txn: &Txn,
    entries: &[&UfsEntry],
    edges: &[Option<Edge>],
) -> Result<Vec<Option<InodeRow>>> {
    let mut at = Vec::new();
    let mut inos = Vec::new();
    for (index, (entry, edge)) in entries.iter().zip(edges).enumerate() {
        let wanted = match (&entry.kind, edge) {
            (
                _,
                None
                | Some(Edge {
                    origin: Origin::Mount,
                    ..
                }),
            ) => None,
            (UfsKind::File { .. }, Some(edge)) => (edge.kind == FileKind::File).then_some(edge),
            (UfsKind::Directory { mtime_ns, access }, Some(edge)) => {
                let has_attributes = *mtime_ns != 0 || access.is_some();
                (edge.kind == FileKind::Directory && has_attributes).then_some(edge)
            }
        };
        if let Some(edge) = wanted {
            at.push(index);
            inos.push(edge.ino);
        }
    }
    let mut rows = vec![None; entries.len()];
    for (index, row) in at.into_iter().zip(inode::get_many(txn.kv, &inos)?) {
        rows[index] = row;
    }
    Ok(rows)
}

/// Creates an inode for the entry, in place of the old one.
fn create(
    txn: &mut Txn,
    dir: Ino,
    owner: &Owner,
    entry: &UfsEntry,
    old: Option<&InodeRow>,
) -> Result<Ino> {
    let ino = txn.state.counters.new_ino();
    let place = Place {
        parent: dir,
        name: entry.name.clone(),
        gone: false,
    };
    let (kind, mut row) = match &entry.kind {
        UfsKind::File {
            fingerprint,
            mtime_ns,
            ..
        } => (
            FileKind::File,
            InodeRow::file(place, *mtime_ns, owner.mount, fingerprint),
        ),
        UfsKind::Directory { mtime_ns, .. } => {
            // Object stores have no time for directories; 1970 is too old for programs such as zip.
            let mtime_ns = if *mtime_ns == 0 {
                txn.now_ns()
            } else {
                *mtime_ns
            };
            let owner = owner.child(&entry.name);
            let row = InodeRow::directory(Some(place), mtime_ns, Some(owner));
            (FileKind::Directory, row)
        }
    };
    row.access.stored = entry.kind.access();
    row.access.set = old.and_then(|old| inherited_access(txn, old, &row));
    txn.put_new(
        dir,
        &entry.name,
        Edge {
            ino,
            kind,
            origin: Origin::Store,
        },
        &row,
    );
    txn.count_name(dir, kind, 1)?;
    Ok(ino)
}

/// Removes names of a directory. Mount points stay, and so do the directories that lead to them, without their
/// other entries.
pub(crate) fn remove(txn: &mut Txn, dir: Ino, names: &[Name]) -> Result<Reply, Fault> {
    let (row, owner) = txn.filled_directory(dir)?;
    if freeze::is_frozen(txn, &row) {
        return Ok(Reply::Done);
    }
    let mut names = followed(txn, &owner, names, |name| name)?;
    names.sort_unstable();
    names.dedup();
    let edges = edge::find(txn.kv, dir, &names)?;
    let inos: Vec<Ino> = edges.iter().flatten().map(|edge| edge.ino).collect();
    txn.preload(&inos)?;
    let mut removed = 0;
    for (name, edge) in names.into_iter().zip(edges) {
        let Some(edge) = edge else { continue };
        let stays = txn.state.mounts.leads_to_one(edge.ino);
        match edge.origin {
            Origin::Mount => continue,
            Origin::Made if stays => continue,
            Origin::Store if stays => {
                let place = Place {
                    parent: dir,
                    name: name.clone(),
                    gone: false,
                };
                let new = txn.replant(edge.ino, Some(place), Some(&owner.child(name)))?;
                txn.orphan(edge.ino)?;
                txn.put_edge(
                    dir,
                    name,
                    Edge {
                        ino: new,
                        origin: Origin::Made,
                        ..edge
                    },
                );
                super::mount::find_ways(txn)?;
            }
            Origin::Store | Origin::Made | Origin::Own | Origin::Link => {
                txn.detach(dir, name, edge)?;
                txn.count_name(dir, edge.kind, -1)?;
            }
        }
        if edge.kind == FileKind::File {
            // As for a replaced file.
            txn.invalidate_inode(edge.ino);
        }
        txn.invalidate_entry(dir, name);
        removed += 1;
    }
    if removed > 0 {
        txn.touch(dir)?;
    }
    Ok(Reply::Entries {
        added: 0,
        changed: 0,
        removed,
    })
}

/// Records a complete listing that started at `started_ns`.
pub(crate) fn finish_sync(txn: &mut Txn, dir: Ino, started_ns: i64) -> Result<(), Fault> {
    let (row, _) = txn.filled_directory(dir)?;
    if freeze::is_frozen(txn, &row) {
        return Ok(());
    }
    let counters = &txn.state.counters;
    let freezes = freeze::is_stamp(txn, &row, started_ns);
    let synced = row.with_directory(|directory| {
        let before = directory.synced_ns.and_then(|at| counters.past(at));
        directory.synced_ns = before.filter(|_| !freezes).max(Some(started_ns));
        directory.listed = true;
    });
    txn.replace_inode(dir, &row, synced);
    Ok(())
}
