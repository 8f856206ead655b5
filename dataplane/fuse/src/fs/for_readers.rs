//! Decides which files can have passthrough in the mount for the pods that only read a writable volume.
//!
//! That mount behaves like one on another node: a reader keeps its version, until a lock moves it on to the latest one. The
//! kernel cannot move a reader in passthrough. So a file shows its inode only if no program seems to lock it. Lock files are
//! small, and SQLite locks its databases for each transaction.

use super::file_system::Fs;
use crate::inodes::{Backing, is_mutable, master_ino};
use forebay_types::{Attr, Ino, PAGE_SIZE};

/// The first bytes of an SQLite database.
const SQLITE_HEADER: &[u8] = b"SQLite format 3\0";
/// The size of such a database is a multiple of this many bytes.
const SQLITE_PAGE: u64 = 512;

impl<B: Backing> Fs<B> {
    /// Whether this is a mount for readers in which the kernel may read a file by itself.
    pub(super) fn shows_inode(&self, file: &Attr) -> bool {
        self.writing.as_ref().is_some_and(|writing| {
            writing.is_for_readers
                && file.size > PAGE_SIZE
                && writing.serials.kept(file.serial).is_none()
        })
    }

    /// Whether a node cannot follow a lock, although its file needs that. The next lookup finds a node that can.
    pub(super) async fn needs_other_node(&self, node: Ino) -> bool {
        let writing = self.writing.as_ref();
        let Some(writing) = writing.filter(|it| it.is_for_readers && !is_mutable(node)) else {
            return false;
        };
        // Boxed, because they would enlarge the future of every open. The open reports their errors.
        let Ok(file) = Box::pin(self.getattr(node)).await.map(|it| it.value) else {
            return false;
        };
        if self.shows_inode(&file) && file.size.is_multiple_of(SQLITE_PAGE) {
            let is_database = self.vfs.starts_with(master_ino(node), SQLITE_HEADER);
            if Box::pin(is_database).await.unwrap_or(false) {
                writing.serials.keep(file.serial, file.serial);
            }
        }
        !self.shows_inode(&file)
    }
}
