//! Finds what names the bytes of a file, without the masters if the node has them.

use crate::Vfs;
use forebay_client::{LocalFile, Result};
use forebay_types::{FileId, FileRef, Ino};
use std::{future::pending, time::Duration};
use tokio::time::sleep;

/// How often the node's worker is asked for a file while no master answers.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A file about to be opened.
pub struct Located {
    /// What names its bytes.
    pub file: FileRef,
    /// The file as the worker has it, whole, if it was found without its reference.
    pub cached: Option<LocalFile>,
}

impl Located {
    fn whole(mut file: FileRef, cached: LocalFile) -> Located {
        file.mount = cached.mount;
        let cached = Some(cached);
        Located { file, cached }
    }
}

impl Vfs {
    /// Finds out what names the bytes of a file: from the node if it has the file whole, or else from the masters.
    pub async fn locate(&self, ino: Ino, already_open: bool) -> Result<Located> {
        if !already_open && let Some(located) = self.locate_by_tag(ino).await {
            return Ok(located);
        }
        tokio::select! {
            biased;
            file = self.namespace().file_ref(ino, already_open) => match file {
                Ok(file) => Ok(Located { file, cached: None }),
                Err(error) => Err(self.vanished(ino, error)),
            },
            located = self.locate_without_masters(ino) => Ok(located),
        }
    }

    /// A file of a leased listing that the node has whole.
    async fn locate_by_tag(&self, ino: Ino) -> Option<Located> {
        let local = self.local_worker()?;
        let (attr, tag) = self.namespace().tagged(ino)?;
        let file = FileRef::unlocated(
            FileId {
                ino,
                version: attr.version,
            },
            attr.size,
        );
        if attr.size == 0 {
            return Some(Located { file, cached: None });
        }
        let cached = local.open_tagged(file.id, tag).await.ok()?;
        if !cached.whole {
            local.release(cached.lease);
            return None;
        }
        Some(Located::whole(file, cached))
    }

    /// A file that the node has whole, while no master can be asked for it; never resolves otherwise.
    async fn locate_without_masters(&self, ino: Ino) -> Located {
        let attr = self.namespace().last_known(ino).await;
        let version = attr.version;
        let file = FileRef::unlocated(FileId { ino, version }, attr.size);
        if attr.size == 0 {
            return Located { file, cached: None };
        }
        let Some(local) = self.local_worker() else {
            return pending().await;
        };
        loop {
            match local.open(&file).await {
                Ok(cached) if cached.whole => return Located::whole(file, cached),
                Ok(cached) => local.release(cached.lease),
                // The worker may be starting again.
                Err(error) if error.code.is_transient() => {}
                Err(_) => return pending().await,
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
