//! Publishes and syncs files of scratch mounts. The worker of this node keeps the very file that was written, and the
//! masters detect conflicts.

use super::{
    disk::{failed, sync},
    file::Draft,
    guard::Turn,
    progress::{Event, Revision},
};
use crate::vfs::Vfs;
use forebay_client::{DraftRecord, Result, Upload};
use forebay_types::{AccessChange, Code, FileRef, Fingerprint, Ino, PAGE_SIZE};
use std::{
    fs::File,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::Arc,
};

impl Draft {
    /// The fingerprint of `written`, if an attempt without an answer or a predecessor of this process has published it.
    async fn published_before(
        &self,
        record: &DraftRecord,
        written: &Arc<File>,
    ) -> Result<Option<Fingerprint>> {
        let Some((dir, name)) = &record.place else {
            return Ok(None);
        };
        let ours = written
            .metadata()
            .map_err(|error| failed("publish", &error))?;
        let found = self.context.vfs.lookup(*dir, name).await?.value;
        let Some(found) =
            found.filter(|found| (found.serial, found.size) == (record.attr.serial, ours.len()))
        else {
            return Ok(None);
        };
        let found = self
            .context
            .vfs
            .namespace()
            .file_ref(found.ino, true)
            .await?;
        if found.size() > 0 {
            let worker = self.context.worker()?;
            let opened = match worker.open(&found).await {
                // A power cut has damaged it.
                Err(error) if matches!(error.code, Code::Corrupt | Code::Stale) => return Ok(None),
                opened => opened?,
            };
            worker.release(opened.lease);
            let theirs = opened.file.metadata();
            let is_same =
                theirs.is_ok_and(|theirs| (theirs.dev(), theirs.ino()) == (ours.dev(), ours.ino()));
            // A copy may have been published.
            if !(is_same
                || (opened.whole && has_same_bytes(opened.file, written.clone(), ours.len()).await))
            {
                return Ok(None);
            }
        }
        Ok(Some(found.fingerprint))
    }

    /// Makes what was published last of a scratch draft survive a power cut.
    pub(crate) async fn sync_published(&self) -> Result<()> {
        let vfs = &self.context.vfs;
        let file = vfs.namespace().file_ref(self.ino(), true).await?;
        vfs.sync_scratch(&file).await
    }
}

impl Turn<'_> {
    /// Publishes a revision, and returns its inode. After a conflict, `record` has another name.
    pub(super) async fn publish_scratch(
        &self,
        record: &mut DraftRecord,
        mut written: Arc<File>,
        revision: Revision,
    ) -> Result<Ino> {
        if self.is_safe() && self.state.lock().has(&written) {
            // A program that has outlived its mount may still write to a scratch file that was recovered as dirty.
            written = self.copy_of(&written).await?;
        }
        {
            let mut state = self.edit();
            if state.has(&written) {
                state.apply(Event::Froze);
            }
            state.record.maybe_stored = true;
        }
        let earlier = if record.maybe_stored {
            self.published_before(record, &written).await?
        } else {
            None
        };
        let replaces = earlier.clone().or_else(|| record.stored.clone());
        let content = if let Some(content) = earlier {
            content
        } else {
            let to = Upload {
                mount: record.mount,
                key: record.key.clone(),
                replaces: replaces.clone(),
                is_streamed: false,
                edits: None,
                access: AccessChange::default(),
            };
            self.context.worker()?.upload(written.clone(), to).await?
        };
        let mut published = self.publish(record, content.clone(), replaces, 0).await;
        if published
            .as_ref()
            .is_err_and(|error| error.code == Code::AlreadyExists)
            && let Some(beside) = record.beside(false)
        {
            published = self.publish(&beside, content.clone(), None, 0).await;
            if published.is_ok() {
                self.set_conflict(record, beside);
            }
        }
        let ino = published?;
        let mut state = self.edit();
        state.set_base(Some(content));
        state.record.maybe_stored = false;
        state.apply(Event::Uploaded(revision));
        Ok(ino)
    }
}

impl Vfs {
    /// Makes a scratch file survive a power cut, if this node holds it. Does nothing for other files.
    pub async fn sync_scratch(&self, file: &FileRef) -> Result<()> {
        let Some(worker) = file.scratch_content().and(self.local_worker()) else {
            return Ok(());
        };
        let opened = worker.open(file).await?;
        worker.release(opened.lease);
        sync(opened.file).await
    }
}

/// Whether the first `size` bytes of two files can be read, and are equal.
async fn has_same_bytes(one: Arc<File>, other: Arc<File>, size: u64) -> bool {
    let compare = move || {
        (0..size).step_by(PAGE_SIZE as usize).all(|offset| {
            let [one, other] = [&one, &other].map(|file| {
                let mut page = vec![0; PAGE_SIZE.min(size - offset) as usize];
                file.read_exact_at(&mut page, offset).ok().map(|()| page)
            });
            one.is_some() && one == other
        })
    };
    tokio::task::spawn_blocking(compare).await.unwrap_or(false)
}
