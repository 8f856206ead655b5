//! Files that a program names because it will read them soon.

use super::{failure::Result, file_system::Fs};
use crate::inodes::Backing;
use forebay_client::{LocalWorker, Result as ClientResult};
use forebay_types::{FileKind, FileRef, Ino, Name};
use forebay_vfs::Vfs;
use futures::{StreamExt as _, stream};
use std::sync::Arc;

/// Names that are looked up at once.
const AT_ONCE: usize = 32;

impl<B: Backing> Fs<B> {
    /// Has files cached in their order. `paths` are relative to the directory, each followed by a NUL byte;
    /// those that lead to no file are left out. Returns when all have been looked up.
    pub async fn ahead(&self, dir: Ino, paths: &[u8]) -> Result<()> {
        let Some(worker) = self.local_worker() else {
            return Ok(());
        };
        let dir = self.root.cluster_ino(self.namespace(), dir).await?.value;
        let paths = paths.split(|b| *b == 0).filter(|path| !path.is_empty());
        let paths: Vec<Vec<u8>> = paths.map(<[u8]>::to_vec).collect();
        let files = stream::iter(paths).map(|path| find(&self.vfs, dir, path));
        let files = files.buffered(AT_ONCE);
        files
            .for_each(|found| {
                load(worker, found);
                std::future::ready(())
            })
            .await;
        Ok(())
    }
}

fn load(worker: &Arc<dyn LocalWorker>, found: ClientResult<Option<FileRef>>) {
    match found {
        Ok(Some(file)) => worker.load_ahead(vec![file]),
        Ok(None) => {}
        Err(error) => tracing::debug!(%error, "cannot look up a file to read ahead"),
    }
}

async fn find(vfs: &Vfs, dir: Ino, path: Vec<u8>) -> ClientResult<Option<FileRef>> {
    let mut found = (dir, FileKind::Directory);
    let names = path.split(|b| *b == b'/');
    for name in names.filter(|name| !matches!(*name, b"" | b".")) {
        let Ok(name) = Name::new(name.to_vec()) else {
            return Ok(None);
        };
        match vfs.lookup(found.0, &name).await?.value {
            Some(attr) => found = (attr.ino, attr.kind),
            None => return Ok(None),
        }
    }
    match found {
        (_, FileKind::Directory) => Ok(None),
        (file, FileKind::File) => vfs.namespace().file_ref(file, false).await.map(Some),
    }
}
