//! Brings files to this node that a program has announced.

use super::homes::LOOKUPS;
use crate::vfs::Vfs;
use forebay_client::Result;
use forebay_types::{FileKind, FileRef, Ino};
use futures::{FutureExt as _, StreamExt as _, stream};

impl Vfs {
    /// Has files brought to this node, in their order. Paths that lead to no file below `dir` are left out. Returns when all
    /// have been looked up.
    pub async fn ahead(&self, dir: Ino, paths: Vec<Vec<u8>>) {
        let Some(hinted) = &self.sources.hinted else {
            return;
        };
        let find = async |path: Vec<u8>| {
            let found = self.reference(dir, &path).await;
            found
                .inspect_err(|error| tracing::debug!(%error, "cannot look up a file to read ahead"))
                .ok()?
        };
        let mut batches = stream::iter(paths)
            .map(|path| find(path).boxed())
            .buffered(LOOKUPS)
            .ready_chunks(LOOKUPS)
            .boxed();
        while let Some(batch) = batches.next().await {
            hinted.announce(batch.into_iter().flatten().collect()).await;
        }
    }

    async fn reference(&self, dir: Ino, path: &[u8]) -> Result<Option<FileRef>> {
        match self.find(dir, path).await? {
            Some(attr) if attr.kind == FileKind::File => {
                self.namespace().file_ref(attr.ino, false).await.map(Some)
            }
            _ => Ok(None),
        }
    }
}
