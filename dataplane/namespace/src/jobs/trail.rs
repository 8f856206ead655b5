//! What walks remember so that later ones do less (`docs/internals/reading.md`).

use super::walk::Directories;
use forebay_meta::{Meta, WarmupPosition};
use forebay_types::{Attr, Ino};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

/// Shorter directories are read again.
const MIN_NAMES: usize = 16;
/// Directories and their subdirectories that are remembered, at about 200 bytes each.
const MAX_DIRECTORIES: usize = 100_000;
/// With more new inodes in the cluster, all directories count as changed.
const MAX_NEW: u64 = 1 << 20;

/// How far a walk has come.
#[derive(Debug, Default)]
pub struct Trail {
    /// Files up to here are only counted.
    start: WarmupPosition,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Directories that were found and not finished, each with the last name that was sent.
    open: BTreeMap<Vec<u8>, Vec<u8>>,
    sent: u64,
    skipped: (u64, u64),
    /// Up to here, the receiver has done its work.
    done: Option<WarmupPosition>,
}

impl Trail {
    pub fn after(start: WarmupPosition) -> Trail {
        Trail {
            start,
            state: Mutex::default(),
        }
    }

    /// Counts a file instead of sending it, if it is before the start.
    pub(super) fn skips(&self, dir: &[u8], name: &[u8], size: u64) -> bool {
        let is_done = (dir, name) <= (&self.start.dir, &self.start.name);
        if is_done {
            let skipped = &mut self.state.lock().skipped;
            *skipped = (skipped.0 + 1, skipped.1.saturating_add(size));
        }
        is_done
    }

    /// The number and the bytes of such files since the last call.
    pub fn take_skipped(&self) -> (u64, u64) {
        std::mem::take(&mut self.state.lock().skipped)
    }

    pub(super) fn sending(&self, files: usize) {
        self.state.lock().sent += files as u64;
    }

    /// A directory was sent up to a name, or whole, and has shown further ones.
    pub(super) fn sent(&self, dir: &[u8], last: Option<&[u8]>, below: &Directories) {
        let open = &mut self.state.lock().open;
        open.extend(below.iter().map(|(_, path)| (path.clone(), Vec::new())));
        match last {
            Some(last) => open.insert(dir.to_vec(), last.to_vec()),
            None => open.remove(dir),
        };
    }

    /// A position after the start, and a number of files: who has received as many has all up to there.
    pub fn reached(&self) -> Option<(WarmupPosition, u64)> {
        let state = self.state.lock();
        let (dir, name) = state
            .open
            .first_key_value()
            .filter(|first| *first > (&self.start.dir, &self.start.name))?;
        Some((
            WarmupPosition {
                dir: dir.clone(),
                name: name.clone(),
            },
            state.sent,
        ))
    }

    pub fn set_done(&self, position: WarmupPosition) {
        self.state.lock().done = Some(position);
    }

    pub fn take_done(&self) -> Option<WarmupPosition> {
        self.state.lock().done.take()
    }
}

/// Directories that walks have read, and need not read again until they change.
#[derive(Debug, Default)]
pub struct Visited(Mutex<Visits>);

#[derive(Debug, Default)]
struct Visits {
    directories: HashMap<Ino, Visit>,
    /// Of them and their subdirectories.
    count: usize,
}

#[derive(Debug)]
struct Visit {
    attr: Attr,
    path: Vec<u8>,
    below: Directories,
}

impl Visits {
    fn remove(&mut self, dir: Ino) {
        self.count -= self
            .directories
            .remove(&dir)
            .map_or(0, |visit| 1 + visit.below.len());
    }
}

impl Visited {
    /// The subdirectories of one that has not changed.
    pub(super) fn unchanged(&self, dir: &Attr, path: &[u8]) -> Option<Directories> {
        self.0
            .lock()
            .directories
            .get(&dir.ino)
            .filter(|visit| visit.attr == *dir && visit.path == path)
            .map(|visit| visit.below.clone())
    }

    /// `attr` must be from before the directory was read.
    pub(super) fn put(&self, attr: Attr, path: Vec<u8>, names: usize, below: &Directories) {
        let mut visits = self.0.lock();
        visits.remove(attr.ino);
        if names >= MIN_NAMES && visits.count + below.len() < MAX_DIRECTORIES {
            visits.count += 1 + below.len();
            visits.directories.insert(
                attr.ino,
                Visit {
                    attr,
                    path,
                    below: below.clone(),
                },
            );
        }
    }

    /// Forgets the directories of new inodes: a file that is published late leaves the times of its directory alone. Blocks
    /// on disks.
    pub fn forget(&self, meta: &Meta, new: Range<Ino>) -> forebay_meta::Result<()> {
        let mut visits = self.0.lock();
        if visits.count == 0 || new.end.0.saturating_sub(new.start.0) > MAX_NEW {
            *visits = Visits::default();
            return Ok(());
        }
        meta.parents_of(new, |dir| visits.remove(dir))
    }
}
