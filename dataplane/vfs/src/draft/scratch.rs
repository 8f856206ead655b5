//! Publishes and syncs files of scratch mounts. The worker of this node keeps the very file that was written, and the
//! masters detect conflicts.

use super::{Draft, attributes::changed_between, failed, sync};
use crate::vfs::Vfs;
use forebay_client::{DraftRecord, Result, Upload};
use forebay_types::{Code, FileRef, Fingerprint, Ino, PAGE_SIZE};
use std::{
    fs::File,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::Arc,
};

impl Vfs {
    /// Publishes content that has the first `changes`, and returns its inode. After a conflict, `record` has another name.
    /// To be called in the draft's turn, while nobody writes.
    pub(super) async fn publish_scratch(
        &self,
        draft: &Draft,
        record: &mut DraftRecord,
        mut written: Arc<File>,
        changes: u64,
    ) -> Result<Ino> {
        if equals_snapshot(draft, record, &written).await {
            let mut state = draft.state.lock();
            (state.uploaded_changes, state.record.maybe_stored) = (changes, false);
            return Ok(record.attr.ino);
        }
        if draft
            .kept()
            .is_some_and(|(kept, ..)| Arc::ptr_eq(&kept, &written))
        {
            // It was a guard, so a program that has outlived its mount may still write to it.
            written = Arc::new(self.copy_of(draft, &written).await?);
        }
        let is_snapshot = {
            let mut state = draft.state.lock();
            let is_snapshot = !Arc::ptr_eq(&state.content, &written);
            state.record.adopted |= !is_snapshot;
            (state.record.maybe_stored, state.snapshot) = (true, None);
            is_snapshot
        };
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
            };
            self.writer()?.upload(written.clone(), to).await?
        };
        let mut published = self.publish(record, content.clone(), replaces).await;
        if published
            .as_ref()
            .is_err_and(|error| error.code == Code::AlreadyExists)
            && let Some(beside) = record.beside()
        {
            published = self.publish(&beside, content.clone(), None).await;
            if published.is_ok() {
                draft.set_conflict(record, beside);
            }
        }
        let ino = published?;
        let mut state = draft.state.lock();
        (state.record.stored, state.record.maybe_stored) = (Some(content), false);
        state.uploaded_changes = changes;
        state.snapshot = is_snapshot.then(|| (written, Arc::new(record.clone())));
        Ok(ino)
    }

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
        let found = self.lookup(*dir, name).await?.value;
        let Some(found) =
            found.filter(|found| (found.serial, found.size) == (record.attr.serial, ours.len()))
        else {
            return Ok(None);
        };
        let found = self.namespace().file_ref(found.ino, true).await?;
        if found.size() > 0 {
            let worker = self.writer()?;
            let opened = match worker.open(&found).await {
                // A power cut has damaged it.
                Err(error) if matches!(error.code, Code::Corrupt | Code::Stale) => return Ok(None),
                opened => opened?,
            };
            worker.release(opened.lease);
            let theirs = opened.file.metadata();
            let is_same =
                theirs.is_ok_and(|theirs| (theirs.dev(), theirs.ino()) == (ours.dev(), ours.ino()));
            // Of a file in passthrough, another snapshot was published.
            if !(is_same
                || (opened.whole && has_same_bytes(opened.file, written.clone(), ours.len()).await))
            {
                return Ok(None);
            }
        }
        Ok(Some(found.fingerprint))
    }

    /// Makes what was published last of a scratch draft survive a power cut.
    pub async fn sync_published(&self, draft: &Draft) -> Result<()> {
        let file = self.namespace().file_ref(draft.ino(), true).await?;
        self.sync_scratch(&file).await
    }

    /// Makes a scratch file survive a power cut, if this node holds it. Does nothing for other files.
    pub async fn sync_scratch(&self, file: &FileRef) -> Result<()> {
        if file.scratch_content().is_none() {
            return Ok(());
        }
        let worker = self.writer()?;
        let opened = worker.open(file).await?;
        worker.release(opened.lease);
        sync(opened.file).await
    }
}

/// Whether the last snapshot has the same bytes and attributes. The end of passthrough counts as a change, and to publish
/// that would be a conflict with whatever others have done to the file since `close` returned.
async fn equals_snapshot(draft: &Draft, record: &DraftRecord, written: &Arc<File>) -> bool {
    let Some((snapshot, then)) = draft.state.lock().snapshot.clone() else {
        return false;
    };
    let (Ok(old), Ok(new)) = (snapshot.metadata(), written.metadata()) else {
        return false;
    };
    old.len() == new.len()
        && changed_between(record.attr.ino, &then, record).is_empty()
        && has_same_bytes(snapshot, written.clone(), new.len()).await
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
