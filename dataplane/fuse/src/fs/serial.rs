//! Decides `st_ino` (`docs/internals/writing.md`).
//!
//! A writable mount shows the serial number of a file, which stays when it is written or renamed. There is one exception:
//! while a program reads an older version, a newer one of another size shows its node id. Otherwise `tail -F` would never
//! notice what other nodes append. A file that programs lock keeps its number, because SQLite stops writing if that changes.

use forebay_types::Ino;
use quick_cache::sync::Cache;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Files that are remembered.
const REMEMBERED: usize = 16_384;

pub(super) struct Serials {
    /// By serial number, the node that has shown it last.
    holders: Cache<Ino, Ino>,
    /// By serial number, the `st_ino` of files that were locked.
    kept: Cache<Ino, Ino>,
    keeps_any: AtomicBool,
}

impl Default for Serials {
    fn default() -> Serials {
        Serials {
            holders: Cache::new(REMEMBERED),
            kept: Cache::new(REMEMBERED),
            keeps_any: AtomicBool::new(false),
        }
    }
}

impl Serials {
    /// Records that a file was locked. The lock may have moved it on to a version with another serial number.
    pub(super) fn keep(&self, before: Ino, now: Ino) {
        if self.kept(now).is_none() {
            self.kept.insert(now, self.kept(before).unwrap_or(before));
            self.keeps_any.store(true, Relaxed);
        }
    }

    pub(super) fn keeps_any(&self) -> bool {
        self.keeps_any.load(Relaxed)
    }

    pub(super) fn kept(&self, serial: Ino) -> Option<Ino> {
        self.keeps_any().then(|| self.kept.get(&serial))?
    }

    /// Whether another node has shown a serial number since this one.
    pub(super) fn has_passed_on(&self, serial: Ino, node: Ino) -> bool {
        self.holders
            .get(&serial)
            .is_some_and(|holder| holder != node)
    }

    /// `st_ino` of a node with a serial number and a size. `size_read` is that of another node while programs only read it.
    pub(super) fn show(
        &self,
        (node, serial, size): (Ino, Ino, u64),
        size_read: impl FnOnce(Ino) -> Option<u64>,
    ) -> Ino {
        let holder = self.holders.get(&serial);
        if holder == Some(node) {
            return serial;
        }
        match holder.and_then(size_read) {
            Some(old) if old != size => return node,
            // A file that was only renamed is no new version.
            Some(_) => {}
            None => self.holders.insert(serial, node),
        }
        serial
    }
}
