//! Tells the attributes that an under store has reported from the attributes that clients have set.

use crate::{
    error::Result,
    meta::Meta,
    table::{access::InodeAccess, inode, schema},
};
use forebay_types::{Access, Ino, MountId};

/// The permissions of the group and of others to read a file, and to list a directory.
const READ: u16 = 0o044;

impl Meta {
    /// The mode and owner that the under store has last reported of an inode.
    pub fn stored_access(&self, ino: Ino) -> Result<Option<Access>> {
        Ok(self.row(self.inner(ino))?.and_then(|row| row.access.stored))
    }

    /// The modification time that the under store has reported of an inode; `None` if a client has set its
    /// attributes.
    pub fn stored_mtime_ns(&self, ino: Ino) -> Result<Option<i64>> {
        Ok(self.row(ino)?.and_then(|row| row.stored_mtime_ns()))
    }

    /// When an outside writer has stored a file; `None` if the cluster has written it.
    pub fn outside_mtime_ns(&self, ino: Ino) -> Result<Option<i64>> {
        Ok(self.row(ino)?.and_then(|row| row.outside_mtime_ns()))
    }

    /// The mode of a file, if a client has set one with which not everybody may read it.
    pub fn private_mode(&self, ino: Ino) -> Result<Option<u16>> {
        let set = self.row(ino)?.and_then(|row| row.access.set);
        Ok(set.map(|set| set.mode).filter(|mode| mode & READ != READ))
    }

    /// [`Meta::stored_access`] of the top directory of a mount.
    pub fn top_access(&self, mount: MountId) -> Result<Option<Access>> {
        let top = self.mounts.read().get(mount).map(|mount| mount.dir);
        top.map_or(Ok(None), |top| self.stored_access(top))
    }

    /// The path of a file or directory that more users could read if it were found in its under store again. Reads all
    /// inodes.
    pub fn find_private(&self) -> Result<Option<Vec<u8>>> {
        let all = schema::inodes(Ino(0), Ino(u64::MAX));
        for row in self.kv.scan(all.start.as_slice()..all.end.as_slice()) {
            let (key, value) = row?;
            let row = inode::decode(&value)?;
            let (Some(set), Some(id)) = (row.access.set, row.mount()) else {
                continue;
            };
            let spec = self.mount(id).map(|mount| mount.spec);
            let Some(spec) = spec.filter(|spec| !spec.is_scratch()) else {
                continue;
            };
            // A store that reports modes has got that of a new file with its content.
            let written = self.top_access(id)?.map(|_| set);
            let found = InodeAccess {
                set: None,
                stored: row.access.stored.or(written),
            };
            if found.shown(row.kind(), spec.access()).mode & !set.mode & READ != 0
                && let Some(path) = self.path(schema::inode_of(&key)?)?
            {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }
}
