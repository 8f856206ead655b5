//! What drafts need for version 0.2: for its renames, and for what its FUSE hosts leave behind.
//!
//! Such a host leaves files that the kernel writes by itself, and large writes that it has acknowledged but only queued.
//!
//! The queue is a memory file: slots of 1 MiB, followed by a header for each. A header has five numbers of 64 bits: the
//! place of the write in the order, the device and inode of its content, its offset, and its length. That is 0 in a free slot.

use super::{
    disk::{FOLIO, failed},
    file::Draft,
    guard::{Changing, Turn},
    now_ns,
    progress::{Custody, Event},
};
use forebay_client::{Error, Keep, Result};
use forebay_types::{Code, ContentId, Ino, Name};
use std::{fs::File, io, os::unix::fs::FileExt as _, sync::Arc};

const SLOT: u64 = 1 << 20;
const HEADER: u64 = 5 * size_of::<u64>() as u64;

struct Write {
    number: u64,
    content: ContentId,
    offset: u64,
    bytes: Vec<u8>,
}

/// Oldest first.
fn read(queue: &File) -> io::Result<Vec<Write>> {
    let (slots, mut writes) = (queue.metadata()?.len() / (SLOT + HEADER), Vec::new());
    for slot in 0..slots {
        let mut header = [[0; 8]; 5];
        queue.read_exact_at(header.as_flattened_mut(), slots * SLOT + slot * HEADER)?;
        let [number, device, inode, offset, length] = header.map(u64::from_ne_bytes);
        let mut bytes = vec![0; length.min(SLOT) as usize];
        queue.read_exact_at(&mut bytes, slot * SLOT)?;
        writes.push(Write {
            number,
            content: ContentId { device, inode },
            offset,
            bytes,
        });
    }
    writes.retain(|write| !write.bytes.is_empty());
    writes.sort_by_key(|write| write.number);
    Ok(writes)
}

/// Empties the queue, unless a write fails. Then it can be repeated.
pub(crate) async fn apply_queued(queue: &File, drafts: &[Arc<Draft>]) -> Result<()> {
    for write in read(queue).map_err(|error| failed("read", &error))? {
        let is_meant = |draft: &&Arc<Draft>| {
            ContentId::of(&draft.content()).is_ok_and(|id| id == write.content)
        };
        let Some(draft) = drafts.iter().find(is_meant) else {
            continue;
        };
        let context = &draft.context;
        let content = draft.content();
        context
            .write_into(&content, write.offset, &write.bytes, FOLIO)
            .await?;
    }
    queue.set_len(0).map_err(|error| failed("resize", &error))
}

/// Publishes a scratch file that a program of version 0.2 had mapped. The worker keeps it until that is on the disk.
pub(crate) async fn recover_scratch(draft: Changing<'_>) -> Result<()> {
    if let Err(failure) = draft.persist_dirty().await
        // After a conflict, it is published under another name.
        && draft.is_changed()
    {
        if failure.code.is_transient() || !draft.set_aside(&failure).await {
            return Err(failure);
        }
        draft.turn().await.set_removed().await;
        return Ok(());
    }
    draft.sync_published().await?;
    draft.hand_over().await;
    Ok(())
}

impl Draft {
    /// Whether the kernel may have changed it by itself.
    pub(crate) fn may_have_unseen_writes(&self) -> bool {
        self.state.lock().progress.custody == Custody::Shared
    }
}

impl Changing<'_> {
    /// The worker keeps its link to a content that the kernel writes until that is closed, because `msync` reaches only the
    /// disk. Tells it what the under store has now; `false` for all other drafts.
    pub(super) async fn renew_shared(self) -> bool {
        let (file, keep) = {
            let state = &mut *self.edit();
            let is_open = self.writers() > 0 && state.record.place.is_some() && state.is_safe();
            let is_shared = is_open && state.progress.custody == Custody::Shared;
            let Some(dirty) = state.dirty.as_mut().filter(|_| is_shared) else {
                return false;
            };
            dirty.since_ns = now_ns();
            let keep = Keep {
                record: state.record.clone(),
                is_durable: dirty.is_durable,
                is_modified: true,
                changes: None,
                is_clean: !state.progress.is_changed(),
                since_ns: dirty.since_ns,
            };
            (dirty.file.clone(), keep)
        };
        if let Err(error) = self.send_to_worker(&file, keep).await {
            tracing::warn!(%error, "the worker has an old record of a mapped file: after a crash it becomes a conflict copy");
        }
        true
    }

    /// Counts what the kernel may have written by itself as a change.
    pub(crate) fn expect_unseen_writes(self) {
        let mut state = self.edit();
        if state.progress.custody == Custody::Shared {
            state.change(Event::Wrote);
        }
    }
}

impl Turn<'_> {
    /// Takes its new key after a rename that gave the directory the new inode `dir`, as clusters at the level of version 0.2 do.
    /// `start`: the length of the old key prefix.
    pub(crate) async fn follow_into(&self, dir: Ino, start: usize) -> Result<()> {
        let (vfs, record) = (&self.context.vfs, self.record());
        let Some((_, name)) = record.place else {
            return Ok(());
        };
        let gone = || Error::new(Code::Stale, format!("'{name}' was removed"));
        let mut parent = dir;
        let directories = record.key[start..].split(|byte| *byte == b'/');
        let depth = directories.clone().count() - 1;
        for directory in directories.take(depth) {
            let directory = Name::new(directory.to_vec()).map_err(|_| gone())?;
            let found = vfs.lookup(parent, &directory).await?.value;
            parent = found.ok_or_else(gone)?.ino;
        }
        let attr = vfs.lookup(parent, &name).await?.value.ok_or_else(gone)?;
        self.settle((parent, name), attr).await
    }
}
