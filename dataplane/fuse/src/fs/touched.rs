//! The times of directories whose names this node has changed before the masters know it: they learn of a new file
//! when it is stored. Programs such as Python's import system cache a listing as long as that time stays the same.

use super::writing::time_ns;
use forebay_types::{Attr, FileKind, Ino};
use quick_cache::sync::Cache;
use std::time::SystemTime;

/// Directories that are remembered.
const REMEMBERED: usize = 4096;

/// By the masters' number of a directory, its last change in nanoseconds since the Unix epoch.
pub(super) struct Touched(Cache<Ino, i64>);

impl Default for Touched {
    fn default() -> Touched {
        Touched(Cache::new(REMEMBERED))
    }
}

impl Touched {
    /// Notes that the names of a directory have changed just now.
    pub(super) fn note(&self, dir: Ino) {
        self.0.insert(dir, time_ns(SystemTime::now()));
    }

    /// For a directory whose time a program sets.
    pub(super) fn forget(&self, dir: Ino) {
        self.0.remove(&dir);
    }

    /// The masters' attributes with that time, unless they know of a later change.
    pub(super) fn show(&self, mut attr: Attr) -> Attr {
        if attr.kind == FileKind::Directory
            && let Some(touched_ns) = self.0.get(&attr.ino)
            && touched_ns > attr.ctime_ns
        {
            (attr.mtime_ns, attr.ctime_ns) = (touched_ns, touched_ns);
        }
        attr
    }
}
