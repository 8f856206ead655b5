//! Finds the files that a reader opens next if it goes through a directory or a tree in order, as `tar`, `cp -r`
//! and `grep -r` do.

use super::tree::{Namespace, SmallDir};
use crate::error::{Result, blocking};
use forebay_ahead::directories::{LISTINGS_FOR_FILES, names_ahead_of};
use forebay_meta::DirEntry;
use forebay_proto::v1::following_request::Scope;
use forebay_types::{Attr, FileKind, FileRef, Ino, MountId, Name};
use std::collections::{HashSet, VecDeque};

/// Most files of an answer.
const MAX_FILES: usize = 256;
/// Entries that are read at once. A directory with fewer is returned whole.
const PORTION: usize = 128;
/// A walk ends when it has read this many entries, so that a tree without files costs little.
const MAX_ENTRIES: usize = 4_096;

/// The next files, and the small directories on the way to them.
#[derive(Default)]
pub struct Following {
    pub files: Vec<FileRef>,
    pub directories: Vec<SmallDir>,
}

/// A depth-first walk over the metadata of one mount.
struct Cursor {
    namespace: Namespace,
    mount: MountId,
    /// The directories that the walk is in, the innermost last.
    levels: Vec<Level>,
    /// Entries read so far.
    read: usize,
    /// Directories whose listings it has asked for.
    started: HashSet<Ino>,
    scope: Scope,
    found: Following,
}

struct Level {
    dir: Ino,
    /// The next entries.
    entries: VecDeque<DirEntry>,
    /// More may follow this name.
    after: Option<Name>,
}

impl Namespace {
    /// Up to `count` files after a file. The walk climbs only to directories for which `may_read` holds.
    pub async fn following(
        &self,
        ino: Ino,
        count: usize,
        scope: Scope,
        may_read: impl Fn(Ino) -> bool,
    ) -> Result<Following> {
        let meta = self.meta();
        let count = count.min(MAX_FILES);
        let Some((file, ancestors)) = meta.file_ref(ino)?.zip(meta.ancestors(ino)?) else {
            return Ok(Following::default());
        };
        let mut cursor = Cursor {
            namespace: self.clone(),
            mount: file.mount,
            levels: Vec::new(),
            read: 0,
            started: HashSet::new(),
            scope,
            found: Following::default(),
        };
        for (dir, name) in ancestors {
            if scope == Scope::Directory {
                let entries = meta
                    .entries_after(dir, Some(&name), count)?
                    .into_iter()
                    .flatten();
                cursor
                    .found
                    .files
                    .extend(entries.filter_map(|entry| entry.file));
                return Ok(cursor.finish());
            }
            if cursor.is_listed(dir)?.is_none() || !may_read(dir) {
                break;
            }
            cursor.levels.push(Level {
                dir,
                entries: VecDeque::new(),
                after: Some(name),
            });
        }
        cursor.levels.reverse();
        let ahead = match scope {
            Scope::Tree => names_ahead_of(count),
            Scope::Directory | Scope::Listed => 0,
        };
        let mut listed = None;
        loop {
            let unlisted;
            (unlisted, cursor) = blocking(move || {
                let unlisted = cursor.advance(count);
                (cursor.list_ahead(ahead).and(unlisted), cursor)
            })
            .await?;
            match unlisted? {
                // Files that were found do not wait for the under store.
                Some(dir)
                    if cursor.started.contains(&dir)
                        && cursor.found.files.is_empty()
                        && listed != Some(dir) =>
                {
                    self.sync().list_ahead(dir).await?;
                    listed = Some(dir);
                }
                _ => return Ok(cursor.finish()),
            }
        }
    }
}

impl Cursor {
    /// Walks until it has `count` files. Returns the directory that stops it because it was never listed.
    fn advance(&mut self, count: usize) -> Result<Option<Ino>> {
        while self.found.files.len() < count
            && self.read < MAX_ENTRIES
            && let Some(top) = self.levels.len().checked_sub(1)
        {
            self.refill(top, PORTION.min(count))?;
            let Some(entry) = self.levels[top].entries.pop_front() else {
                self.levels.pop();
                continue;
            };
            let attr = entry.attr;
            if attr.kind == FileKind::File {
                self.found.files.extend(entry.file);
                continue;
            }
            match self.is_listed(attr.ino)? {
                Some(true) => self.enter(attr, self.levels[top].dir)?,
                Some(false) => {
                    self.levels[top].entries.push_front(entry);
                    return Ok(Some(attr.ino));
                }
                None => {}
            }
        }
        Ok(None)
    }

    /// Whether a directory was ever listed; `None` if it is not part of the mount.
    fn is_listed(&self, dir: Ino) -> Result<Option<bool>> {
        let state = self.namespace.meta().dir_state(dir)?;
        Ok(state
            .filter(|state| state.mount == Some(self.mount))
            .map(|state| state.synced_ns.is_some()))
    }

    /// Reads up to `limit` further entries of a level that has none left.
    fn refill(&mut self, level: usize, limit: usize) -> Result<()> {
        let level = &mut self.levels[level];
        if level.entries.is_empty()
            && let Some(after) = level.after.take()
        {
            let entries = self
                .namespace
                .meta()
                .entries_after(level.dir, Some(&after), limit)?;
            *level = Level::new(level.dir, entries.unwrap_or_default(), limit);
            self.read += level.entries.len();
        }
        Ok(())
    }

    fn enter(&mut self, attr: Attr, parent: Ino) -> Result<()> {
        // The lease must not be newer than the entries.
        let lease = self.namespace.sync().directory_now(attr.ino)?;
        let meta = self.namespace.meta();
        let (Some(entries), Some(attr)) = (
            meta.entries_after(attr.ino, None, PORTION)?,
            meta.attr(attr.ino)?,
        ) else {
            return Ok(());
        };
        self.read += entries.len();
        if let Some(lease) = lease.filter(|_| self.scope == Scope::Tree && entries.len() < PORTION)
            && !self
                .namespace
                .has_named_marker(attr.ino, entries.iter().map(|entry| &entry.name))?
        {
            let without_file = |entry: &DirEntry| DirEntry {
                name: entry.name.clone(),
                attr: entry.attr,
                file: None,
            };
            let (tags, settings) = self.namespace.tags(attr.ino, &entries)?;
            let entries = entries.iter().map(without_file).collect();
            self.found.directories.push(SmallDir {
                attr,
                parent,
                entries,
                tags,
                lease,
                settings,
                scope: self.namespace.scope(attr.ino)?,
            });
        }
        self.levels.push(Level::new(attr.ino, entries, PORTION));
        Ok(())
    }

    /// Starts the first listings of directories among the next `names` names of each level, so that the walk need not wait
    /// for one after the other. They start only once one of them is in the nearer half: listings that run together share
    /// their commits.
    fn list_ahead(&mut self, names: usize) -> Result<()> {
        if names == 0 {
            return Ok(());
        }
        for level in (0..self.levels.len()).rev() {
            self.refill(level, names)?;
            let mut is_due = false;
            let entries = self.levels[level].entries.iter().take(names);
            for (distance, DirEntry { attr, .. }) in entries.enumerate() {
                if !is_due && distance > names / 2 {
                    break;
                }
                if attr.kind == FileKind::Directory && self.is_listed(attr.ino)? == Some(false) {
                    is_due = true;
                    if self.started.len() < LISTINGS_FOR_FILES && self.started.insert(attr.ino) {
                        drop(self.namespace.sync().list_ahead(attr.ino));
                    }
                }
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Following {
        self.namespace.sign(&mut self.found.files);
        self.found
    }
}

impl Level {
    /// `limit`: how many entries were asked for.
    fn new(dir: Ino, entries: Vec<DirEntry>, limit: usize) -> Level {
        let last = entries.last().filter(|_| entries.len() == limit);
        Level {
            dir,
            after: last.map(|entry| entry.name.clone()),
            entries: entries.into(),
        }
    }
}
