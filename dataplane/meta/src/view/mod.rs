//! Reads.
//!
//! Every answer shows the state at one moment between the call and its return. Reads of several rows use a
//! snapshot, or the live store where each mixture of old and new rows was a valid state: the attributes of an
//! inode do not change with its edge, and numbers are never reused.

mod access;
pub(crate) mod insight;
pub(crate) mod listing;
pub(crate) mod locks;
mod objects;
mod outbox;
mod relocations;
mod renames;
mod warmups;

use crate::{
    apply::pin,
    command::Problem,
    error::{Error, Result},
    meta::Meta,
    table::{
        counters::Counters,
        edge::{self, Edge, Origin},
        freeze::Freeze,
        inode::{self, InodeRow},
        mount::MountRow,
        policy::StoredPolicy,
        problem, schema,
        session::SessionRow,
        usage::Usage,
    },
};
use bytes::Bytes;
use forebay_kv::Read;
use forebay_types::{
    Attr, Details, FileKind, FileRef, Ino, MountId, MountSpec, Name, RequestId, ScratchContent,
    SessionId, WorkerId,
};
use std::collections::BTreeMap;
use std::{ops::ControlFlow, sync::Arc, sync::atomic::Ordering};

/// Where a directory's entries come from, and how fresh they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirState {
    /// `None` for a directory that only leads to mount points.
    pub mount: Option<MountId>,
    /// The key prefix in the under store: empty, or ending in `/`.
    pub prefix: Bytes,
    /// When the last complete listing started, nanoseconds since the Unix epoch. `None`: never listed, or to be
    /// listed again.
    pub synced_ns: Option<i64>,
    /// When an entry was added or removed last.
    pub changed_ns: i64,
}

/// An inode's attributes and where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    pub attr: Attr,
    /// `None` for the root and for orphans.
    pub dir: Option<(Ino, DirState)>,
}

/// An entry of a directory, with its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    pub name: Name,
    pub attr: Attr,
    /// What a worker needs to fetch the file; `None` for directories.
    pub file: Option<FileRef>,
}

/// A row of the mount table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    pub spec: Arc<MountSpec>,
    /// Whether it comes from the configuration of the masters, or was requested.
    pub configured: bool,
}

impl Mount {
    fn of(row: &MountRow) -> Mount {
        Mount {
            spec: Arc::clone(&row.spec),
            configured: row.configured,
        }
    }
}

impl DirState {
    fn of(row: &InodeRow) -> Option<DirState> {
        let directory = row.as_directory()?;
        let owner = directory.owner.as_ref();
        Some(DirState {
            mount: owner.map(|owner| owner.mount),
            prefix: owner
                .and_then(|owner| owner.prefix.clone())
                .unwrap_or_default(),
            synced_ns: directory.synced_ns,
            changed_ns: row.mtime.0,
        })
    }
}

impl Meta {
    /// `None` before the first leader term.
    pub fn cluster(&self) -> Result<Option<String>> {
        let value = self.kv.get(&schema::cluster())?;
        let text = value.map(String::from_utf8).transpose();
        text.map_err(|_| Error::Damaged("the cluster's identity is not UTF-8".to_owned()))
    }

    /// An inode as clients see it, with the permissions that the options of its mount set.
    fn shown(&self, ino: Ino, row: &InodeRow) -> Attr {
        let mut attr = row.attr(ino);
        if row.access.set.is_none()
            && self.has_access.load(Ordering::Relaxed)
            && let Some(mount) = row.mount()
            && let Some(access) = self.access.read().get(&mount)
        {
            access.apply(&mut attr);
        }
        attr
    }

    /// Attributes of an inode (orphans included).
    pub fn attr(&self, ino: Ino) -> Result<Option<Attr>> {
        Ok(self.row(self.inner(ino))?.map(|row| self.shown(ino, &row)))
    }

    /// The details of an inode (orphans included), as an inode that continues it needs them.
    pub fn details(&self, ino: Ino) -> Result<Option<Details>> {
        Ok(self.row(self.inner(ino))?.map(|row| row.details(ino)))
    }

    pub fn lookup(&self, parent: Ino, name: &Name) -> Result<Option<Attr>> {
        let dir = self.inner(parent);
        if let Some(ino) = self.hints.get(dir, name)
            && let Some(row) = self.row(ino)?
            && row.is_at(dir, name)
        {
            return Ok(Some(self.shown(ino, &row)));
        }
        match edge::get(&*self.kv, dir, name)? {
            None if parent != Ino::ROOT => return Ok(None),
            // The root may just have been replaced.
            None => {}
            Some(edge) => {
                if let Some(row) = self.row(edge.ino)? {
                    if row.is_at(dir, name) {
                        self.hints.put(dir, name, edge.ino);
                    }
                    return Ok(Some(self.shown(edge.ino, &row)));
                }
                // Between the two reads the name was changed, and its old inode reaped.
            }
        }
        let now = self.kv.snapshot();
        let dir = inner_at(&*now, parent)?;
        let Some(edge) = edge::get(&*now, dir, name)? else {
            return Ok(None);
        };
        Ok(inode::get(&*now, edge.ino)?.map(|row| self.shown(edge.ino, &row)))
    }

    /// The number of a directory in `parent`. Cheaper than [`Meta::lookup`] for a name that is asked for once.
    pub fn subdirectory(&self, parent: Ino, name: &Name) -> Result<Option<Ino>> {
        let edge = edge::get(&*self.kv, self.inner(parent), name)?;
        let edge = edge.filter(|edge| edge.kind == FileKind::Directory);
        Ok(edge.map(|edge| edge.ino))
    }

    /// The entries of a directory with at most `limit` names, each file with what a worker needs to fetch it. `None` if
    /// there are more, or if they are just being changed.
    pub fn small_dir(&self, dir: Ino, limit: usize) -> Result<Option<Vec<DirEntry>>> {
        let dir = self.inner(dir);
        let edges = edge::scan(&*self.kv, dir, None, limit + 1)?;
        if edges.len() > limit {
            return Ok(None);
        }
        self.with_files(dir, edges)
    }

    /// Up to `limit` such entries of any directory, after a name. `None` if they are just being changed.
    pub fn entries_after(
        &self,
        dir: Ino,
        after: Option<&Name>,
        limit: usize,
    ) -> Result<Option<Vec<DirEntry>>> {
        let dir = self.inner(dir);
        self.with_files(dir, edge::scan(&*self.kv, dir, after, limit)?)
    }

    fn with_files(&self, dir: Ino, edges: Vec<(Name, Edge)>) -> Result<Option<Vec<DirEntry>>> {
        let renames = self.renames_now();
        let Some(row) = self.row(dir)? else {
            return Ok(None);
        };
        let directory = row.as_directory();
        let mut entries = Vec::with_capacity(edges.len());
        for (name, edge) in edges {
            let Some(row) = self.row(edge.ino)?.filter(|row| row.is_at(dir, &name)) else {
                return Ok(None);
            };
            let file = directory.and_then(|dir| row.file_ref(edge.ino, dir));
            let file = self.located(renames.as_deref(), file)?;
            let attr = self.shown(edge.ino, &row);
            entries.push(DirEntry { name, attr, file });
        }
        Ok(Some(entries))
    }

    /// Whether a directory has at most `names` names.
    pub fn is_shorter(&self, dir: Ino, names: usize) -> Result<bool> {
        self.has_at_most(dir, None, names)
    }

    /// Whether a directory has no other name than this one, which it has.
    pub fn is_only_name(&self, dir: Ino, name: &Name) -> Result<bool> {
        self.has_few_others(dir, name, 0)
    }

    /// Whether a directory has at most `others` names beside this one, which it has.
    pub fn has_few_others(&self, dir: Ino, name: &Name, others: usize) -> Result<bool> {
        // Later names first: a program that empties a directory leaves deleted keys before its position.
        Ok(self.has_at_most(dir, Some(name), others)? && self.is_shorter(dir, others + 1)?)
    }

    fn has_at_most(&self, dir: Ino, after: Option<&Name>, names: usize) -> Result<bool> {
        let mut count = 0;
        let range = schema::edges(self.inner(dir), after);
        let visitor = &mut |_: &[u8], _: &[u8]| {
            count += 1;
            if count > names {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        self.kv
            .visit(range.start.as_slice()..range.end.as_slice(), visitor)?;
        Ok(count <= names)
    }

    /// `None` if there is no such directory.
    pub fn dir_state(&self, dir: Ino) -> Result<Option<DirState>> {
        let renames = self.renames_now();
        let mut state = self
            .row(self.inner(dir))?
            .and_then(|row| DirState::of(&row));
        if let (
            Some(renames),
            Some(DirState {
                mount: Some(mount),
                prefix,
                ..
            }),
        ) = (renames, &mut state)
            && let Some((_, rename, rest)) = renames.switched(*mount, prefix)
        {
            *prefix = rename.new_key(rest);
        }
        Ok(state)
    }

    /// Attributes of an inode (orphans included), and its directory.
    pub fn attr_within(&self, ino: Ino) -> Result<Option<Placed>> {
        let Some(row) = self.row(self.inner(ino))? else {
            return Ok(None);
        };
        let attr = self.shown(ino, &row);
        let Some(place) = row.place.as_ref().filter(|place| !place.gone) else {
            return Ok(Some(Placed { attr, dir: None }));
        };
        let root = self.root.load(Ordering::Acquire);
        let dir = if place.parent.0 == root {
            Ino::ROOT
        } else {
            place.parent
        };
        let dir = self.dir_state(dir)?.map(|state| (dir, state));
        Ok(Some(Placed { attr, dir }))
    }

    /// The file that has the name now of a file that was replaced in the under store.
    pub fn successor(&self, file: Ino) -> Result<Option<Ino>> {
        let now = self.kv.snapshot();
        let mut names = Vec::new();
        let mut at = file;
        loop {
            let Some(row) = inode::get(&*now, at)? else {
                return Ok(None);
            };
            // The root or a former root: the directories may have been replaced, too.
            let Some(place) = row.place else { break };
            names.push(place.name);
            at = place.parent;
        }
        let mut end = None;
        let mut dir = Counters::load(&*now)?.root;
        for name in names.iter().rev() {
            let Some(edge) = edge::get(&*now, dir, name)? else {
                return Ok(None);
            };
            dir = edge.ino;
            end = Some(edge);
        }
        let end = end.filter(|end| end.kind == FileKind::File && end.origin == Origin::Store);
        let Some(successor) = end.map(|end| end.ino).filter(|ino| *ino != file) else {
            return Ok(None);
        };
        // For the kernel, an inode never changes its type.
        let special =
            |ino| inode::get(&*now, ino).map(|row| row.and_then(|row| row.attr(ino).special));
        Ok((special(file)? == special(successor)?).then_some(successor))
    }

    /// Until when an inode is kept even as an orphan (`Keep`), nanoseconds since the Unix epoch.
    pub fn kept_until(&self, ino: Ino) -> Result<Option<i64>> {
        let value = self.kv.get(&schema::kept(ino))?;
        value
            .map(|bytes| schema::decode(&bytes, "time"))
            .transpose()
    }

    /// `None` if there is no such file. Includes orphans.
    pub fn file_ref(&self, ino: Ino) -> Result<Option<FileRef>> {
        let renames = self.renames_now();
        let Some(row) = self.row(ino)? else {
            return Ok(None);
        };
        let Some(place) = &row.place else {
            return Ok(None);
        };
        let Some(parent) = self.row(place.parent)? else {
            return Ok(None);
        };
        let file = parent
            .as_directory()
            .and_then(|directory| row.file_ref(ino, directory));
        self.located(renames.as_deref(), file)
    }

    /// Whether a file of a scratch mount has this content, or had it when the mount was removed.
    pub fn has_content(&self, content: ScratchContent) -> Result<bool> {
        Ok(self.kv.get(&schema::content(content))?.is_some())
    }

    /// For each scratch mount with contents on the chosen workers, their number.
    pub fn count_contents(
        &self,
        is_chosen: impl Fn(WorkerId) -> bool,
    ) -> Result<BTreeMap<MountId, u64>> {
        let mut counts = BTreeMap::new();
        let mut next = Some(0);
        while let Some(first) = next.take() {
            let range = schema::contents_from(WorkerId(first));
            for row in self.kv.scan(range.start.as_slice()..range.end.as_slice()) {
                let content = schema::content_of(&row?.0)?;
                if !is_chosen(content.worker) {
                    next = content.worker.0.checked_add(1);
                    break;
                }
                *counts.entry(content.mount).or_default() += 1;
            }
        }
        // A removed mount leaves its rows until the workers have deleted the contents.
        counts.retain(|mount, _| self.mount(*mount).is_some_and(|it| it.spec.is_scratch()));
        Ok(counts)
    }

    /// Up to `limit` contents of scratch files that a worker must delete.
    pub fn garbage(&self, worker: WorkerId, limit: usize) -> Result<Vec<ScratchContent>> {
        let range = schema::garbage_on(worker);
        let rows = self.kv.scan(range.start.as_slice()..range.end.as_slice());
        rows.take(limit)
            .map(|row| schema::content_of(&row?.0))
            .collect()
    }

    /// Parent and name; `None` for the root, orphans and unknown inodes.
    pub fn parent(&self, ino: Ino) -> Result<Option<(Ino, Name)>> {
        let way = self.ancestors(ino)?;
        Ok(way.and_then(|way| way.into_iter().next()))
    }

    /// As `parent`, but also for an orphan whose directory is still in the tree.
    pub fn last_parent(&self, ino: Ino) -> Result<Option<(Ino, Name)>> {
        let row = self.row(self.inner(ino))?;
        let Some(place) = row.as_ref().and_then(|row| row.place.as_ref()) else {
            return Ok(None);
        };
        let is_in_root = place.parent == self.inner(Ino::ROOT);
        let dir = if is_in_root { Ino::ROOT } else { place.parent };
        Ok(self.ancestors(dir)?.map(|_| (dir, place.name.clone())))
    }

    /// Absolute path of an inode in the tree; `None` for orphans and unknown inodes.
    pub fn path(&self, ino: Ino) -> Result<Option<Vec<u8>>> {
        let Some(way) = self.ancestors(ino)? else {
            return Ok(None);
        };
        let mut path = Vec::new();
        for (_, name) in way.iter().rev() {
            path.push(b'/');
            path.extend_from_slice(name.as_bytes());
        }
        if path.is_empty() {
            path.push(b'/');
        }
        Ok(Some(path))
    }

    /// The absolute path that an inode has, or had before it became an orphan; empty for the root. Reads cached
    /// rows, so it is cheap enough for every request. `None` for unknown inodes.
    pub fn last_path(&self, ino: Ino) -> Result<Option<Vec<u8>>> {
        // Collected backwards.
        let mut path = Vec::with_capacity(128);
        let mut at = self.inner(ino);
        let root = self.inner(Ino::ROOT);
        while at != root {
            let Some(row) = self.row(at)? else {
                return Ok(None);
            };
            let Some(place) = &row.place else { break };
            path.extend(place.name.as_bytes().iter().rev());
            path.push(b'/');
            at = place.parent;
        }
        path.reverse();
        Ok(Some(path))
    }

    /// `None` if no policy was ever set.
    pub fn policy(&self) -> Option<Arc<StoredPolicy>> {
        self.policy.read().clone()
    }

    /// The reason why the tenant of a path gets no more files, if it has `slack` more than its limit.
    pub fn file_limit(&self, path: &[u8], slack: u64) -> Option<String> {
        let policy = self.policy()?;
        let mounts = self.mounts.read().clone();
        policy.file_limit(policy.tenant_at(path), slack, &mounts, &self.usages)
    }

    /// The files and directories that count against a tenant.
    pub fn files_of(&self, tenant: &str) -> u64 {
        let mounts = self.mounts.read().clone();
        self.policy()
            .map_or(0, |policy| policy.files_of(tenant, &mounts, &self.usages))
    }

    /// The client that opened a session; `None` if the session is unknown.
    pub fn session_client(&self, session: SessionId) -> Result<Option<String>> {
        let row = self.kv.get(&schema::session(session))?;
        let row = row.map(|row| schema::decode::<SessionRow>(&row, "session"));
        Ok(row.transpose()?.map(|row| row.client))
    }

    /// Whether the inode or a directory above it is pinned.
    pub fn is_pinned(&self, ino: Ino) -> Result<bool> {
        if self.pins.load(Ordering::Acquire) == 0 {
            return Ok(false);
        }
        let mut at = self.inner(ino);
        loop {
            if pin::is_pinned(&*self.kv, at)? {
                return Ok(true);
            }
            let Some(row) = self.row(at)? else {
                return Ok(false);
            };
            let Some(place) = &row.place else {
                return Ok(false);
            };
            at = place.parent;
        }
    }

    pub fn mounts(&self) -> Vec<(MountId, Mount)> {
        let mounts = self.mounts.read().clone();
        let rows = mounts.rows().iter();
        rows.map(|(id, row)| (*id, Mount::of(row))).collect()
    }

    pub fn mount(&self, id: MountId) -> Option<Mount> {
        self.mounts.read().get(id).map(Mount::of)
    }

    pub fn freeze(&self, id: MountId) -> Option<Freeze> {
        self.mounts.read().freezes.get(&id).copied()
    }

    /// Whether a client has changed a name after an index of the journal at which a running comparison began.
    pub fn is_changed_after(&self, dir: Ino, name: &Name, index: u64) -> Result<bool> {
        let row = self
            .kv
            .get(&schema::changed(self.inner(dir), name.as_bytes()))?;
        let changed = row.map(|bytes| schema::decode::<u64>(&bytes, "change"));
        Ok(changed.transpose()?.is_some_and(|changed| changed > index))
    }

    /// Whether a request would take effect: its session is known, and it was not answered before.
    pub fn is_first(&self, request: &RequestId) -> Result<bool> {
        let now = self.kv.snapshot();
        let Some(session) = now.get(&schema::session(request.session))? else {
            return Ok(false);
        };
        let session: SessionRow = schema::decode(&session, "session")?;
        let outcome = schema::outcome(request.session, request.sequence);
        Ok(request.sequence >= session.floor && now.get(&outcome)?.is_none())
    }

    /// `None` until a listing has recorded it.
    pub fn file_system(&self, mount: MountId) -> Result<Option<String>> {
        let value = self.kv.get(&schema::file_system(mount))?;
        let text = value.map(String::from_utf8).transpose();
        text.map_err(|_| Error::Damaged(format!("the file system of mount {mount} is not UTF-8")))
    }

    /// `None` if there is no such mount.
    pub fn usage(&self, mount: MountId) -> Option<Usage> {
        self.usages.get(mount)
    }

    /// The keys that a directory cannot show, as far as they are recorded, and the number of further ones.
    pub fn problems_in(&self, dir: Ino) -> Result<(Vec<bytes::Bytes>, u64)> {
        let rows = problem::in_directory(&*self.kv, dir)?.into_iter();
        Ok((
            rows.filter(|(_, row)| row.reason != crate::ProblemReason::Changed)
                .map(|(key, _)| key)
                .collect(),
            problem::beyond(&*self.kv, dir)?,
        ))
    }

    /// Up to `limit` recorded problems, and their total number.
    pub fn problems(&self, limit: usize) -> Result<(Vec<(MountId, Problem)>, u64)> {
        problem::list(&*self.kv.snapshot(), limit)
    }

    /// That total alone, from memory.
    pub fn problem_count(&self) -> u64 {
        self.problems.load(Ordering::Acquire)
    }

    /// The number that the next new inode gets. A file with new content gets one, too.
    pub fn next_ino(&self) -> Result<Ino> {
        Ok(Ino(Counters::load(&*self.kv.snapshot())?.next_ino))
    }

    /// The number of inodes, including orphans.
    pub fn inode_count(&self) -> Result<u64> {
        Ok(self.inodes.load(Ordering::Acquire))
    }

    fn inner(&self, ino: Ino) -> Ino {
        if ino == Ino::ROOT {
            Ino(self.root.load(Ordering::Acquire))
        } else {
            ino
        }
    }

    fn row(&self, ino: Ino) -> Result<Option<Arc<InodeRow>>> {
        self.cache.load(&*self.kv, ino)
    }

    /// Parents and names from an inode up to the root; `None` if it is not in the tree.
    pub fn ancestors(&self, ino: Ino) -> Result<Option<Vec<(Ino, Name)>>> {
        // Cached rows show one state if no commit overlaps with reading them.
        let before = self.commits.load(Ordering::SeqCst);
        let is_quiet = || before.is_multiple_of(2) && self.commits.load(Ordering::SeqCst) == before;
        let cached = |at| if is_quiet() { self.row(at) } else { Ok(None) };
        let way = climb(ino, self.inner(Ino::ROOT), cached)?;
        if is_quiet() {
            return Ok(way);
        }
        let now = self.kv.snapshot();
        let stored = |at| Ok(inode::get(&*now, at)?.map(Arc::new));
        climb(ino, inner_at(&*now, Ino::ROOT)?, stored)
    }
}

/// [`Meta::ancestors`] in the state that `row` reads, whose tables keep the root as `root`.
fn climb(
    ino: Ino,
    root: Ino,
    row: impl Fn(Ino) -> Result<Option<Arc<InodeRow>>>,
) -> Result<Option<Vec<(Ino, Name)>>> {
    let mut way = Vec::new();
    let mut at = if ino == Ino::ROOT { root } else { ino };
    while let Some(row) = row(at)? {
        match &row.place {
            None if at == root => return Ok(Some(way)),
            Some(place) if !place.gone => {
                at = place.parent;
                way.push((if at == root { Ino::ROOT } else { at }, place.name.clone()));
            }
            _ => break,
        }
    }
    Ok(None)
}

/// The number under which the tables of `now` keep the inode that others call `ino`.
fn inner_at(now: &dyn Read, ino: Ino) -> Result<Ino> {
    Ok(if ino == Ino::ROOT {
        Counters::load(now)?.root
    } else {
        ino
    })
}
