//! Files that a program names because it will read them.

use super::{failure::Result, file_system::Fs};
use crate::inodes::Backing;
use forebay_types::Ino;
use forebay_vfs::FileHomes;

impl<B: Backing> Fs<B> {
    /// Has files cached in their order. `paths` are relative to the directory; those that lead to no file are left out.
    /// Returns when all have been looked up.
    pub async fn ahead(&self, dir: Ino, paths: Vec<Vec<u8>>) -> Result<()> {
        let dir = self.root.cluster_ino(self.namespace(), dir).await?;
        self.vfs.ahead(dir, paths).await;
        Ok(())
    }

    /// The worker of this node, and those that cache each of these files.
    pub(crate) async fn homes(&self, dir: Ino, paths: Vec<Vec<u8>>) -> Result<FileHomes> {
        let dir = self.root.cluster_ino(self.namespace(), dir).await?;
        Ok(self.vfs.homes(dir, paths).await?)
    }
}
