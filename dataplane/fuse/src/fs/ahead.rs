//! Files that a program names because it will read them soon.

use super::{failure::Result, file_system::Fs};
use crate::inodes::Backing;
use forebay_types::Ino;

impl<B: Backing> Fs<B> {
    /// Has files cached in their order. `paths` are relative to the directory, each followed by a NUL byte;
    /// those that lead to no file are left out. Returns when all have been looked up.
    pub async fn ahead(&self, dir: Ino, paths: &[u8]) -> Result<()> {
        let dir = self.root.cluster_ino(self.namespace(), dir).await?;
        let paths = paths.split(|b| *b == 0).filter(|path| !path.is_empty());
        self.vfs
            .ahead(dir, paths.map(<[u8]>::to_vec).collect())
            .await;
        Ok(())
    }
}
