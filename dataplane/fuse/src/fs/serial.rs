//! Decides `st_ino` (`docs/internals/writing.md`).
//!
//! A writable mount shows the serial number of a file, which stays when it is written or renamed. There is one exception:
//! while a program reads an older version, a newer one of another size shows its node id. Otherwise `tail -F` would never
//! notice what other nodes append.

use forebay_types::Ino;
use quick_cache::sync::Cache;

/// Files that are remembered.
const REMEMBERED: usize = 16_384;

/// By serial number, the node that has shown it last.
pub(super) struct Serials(Cache<Ino, Ino>);

impl Default for Serials {
    fn default() -> Serials {
        Serials(Cache::new(REMEMBERED))
    }
}

impl Serials {
    /// Whether another node has shown a serial number since this one.
    pub(super) fn has_passed_on(&self, serial: Ino, node: Ino) -> bool {
        self.0.get(&serial).is_some_and(|holder| holder != node)
    }

    /// `st_ino` of a node with a serial number and a size. `size_read` is that of another node while programs only read it.
    pub(super) fn show(
        &self,
        (node, serial, size): (Ino, Ino, u64),
        size_read: impl FnOnce(Ino) -> Option<u64>,
    ) -> Ino {
        let holder = self.0.get(&serial);
        if holder == Some(node) {
            return serial;
        }
        match holder.and_then(size_read) {
            Some(old) if old != size => return node,
            // A file that was only renamed is no new version.
            Some(_) => {}
            None => self.0.insert(serial, node),
        }
        serial
    }
}
