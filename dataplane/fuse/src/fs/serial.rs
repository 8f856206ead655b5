//! Decides `st_ino` (decision 27).
//!
//! The kernel knows each version of a file by a node id of its own. A mount that can be written shows the file's serial
//! number instead, which stays when the file is written or renamed. There is one exception: while a program reads an older
//! version, a newer one of another size shows its node id. Otherwise `tail -F` would never notice it.

use super::{Fs, drafts::is_draft};
use crate::inodes::{Backing, master_ino};
use forebay_types::{Attr, Ino, Special};
use quick_cache::sync::Cache;

/// Files that are remembered.
const REMEMBERED: usize = 16_384;

/// By serial number, the node id that has shown it last.
pub(super) struct Serials(Cache<Ino, Ino>);

impl Default for Serials {
    fn default() -> Serials {
        Serials(Cache::new(REMEMBERED))
    }
}

impl Serials {
    /// The first version of a file from an under store has its serial number as its node id.
    pub(super) fn holder(&self, serial: Ino) -> Ino {
        self.0.get(&serial).unwrap_or(serial)
    }
}

impl<B: Backing> Fs<B> {
    /// Whether `st_ino` may differ from the node id in `attr.ino`.
    pub fn is_renumbered(&self, attr: &Attr) -> bool {
        // The kernel finds the listener of a socket by that number, so it must not change with each answer.
        let is_socket = attr.special == Some(Special::Socket);
        // Records of earlier versions have no number for a new file.
        self.is_writable()
            && !is_socket
            && attr.ino != Ino::ROOT
            && ![attr.ino, Ino(0)].contains(&attr.serial)
    }

    /// `st_ino` of the node id in `attr.ino`.
    pub fn st_ino(&self, attr: &Attr) -> Ino {
        if !self.is_renumbered(attr) {
            return attr.ino;
        }
        let holder = self.serials.holder(attr.serial);
        if holder == attr.ino {
            return attr.serial;
        }
        if !self.is_read_beside(holder, attr.ino) {
            self.serials.0.insert(attr.serial, attr.ino);
            return attr.serial;
        }
        // A file that was only renamed is no new version.
        let old_size = match self.drafts.get(holder) {
            Some(draft) => Some(draft.attr().size),
            None => self.inodes.get(holder).map(|inode| inode.file().size()),
        };
        if old_size == Some(attr.size) {
            attr.serial
        } else {
            attr.ino
        }
    }

    /// Whether a program has the node `old` open, and does not get the content of `new` there.
    fn is_read_beside(&self, old: Ino, new: Ino) -> bool {
        if !is_draft(old) {
            return self.inodes.is_open(old);
        }
        let draft = self.drafts.open_draft(old);
        draft.is_some_and(|draft| draft.is_closed() && draft.ino() != master_ino(new))
    }
}
