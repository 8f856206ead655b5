//! Keeps a power cut from reaching the under store.
//!
//! The record of a file that was closed but not synced may reach the disk before its content. What is left of that
//! must not replace an intact object. Files with replicas have a digest; for the others, one would slow `close` down.
//! They are checked for what ext4 and XFS leave of unwritten data: a shorter file, or a hole.

use super::{queue::is_marked_by, table::Entry};
use crate::{dirty::Dirty, draft::unreadable};
use forebay_client::Result;
use forebay_proto::v1::PendingFile;
use rustix::{
    fs::{SeekFrom, seek},
    io::Errno,
};
use std::{
    fs::{self, File},
    io,
    os::fd::AsRawFd as _,
    sync::{Arc, LazyLock},
};

static BOOT_ID: LazyLock<String> =
    LazyLock::new(|| fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default());

/// The offset of the first hole, else the size.
fn dense_bytes(content: &File) -> io::Result<u64> {
    // The FUSE host shares the position of `content`.
    let own = File::open(format!("/proc/self/fd/{}", content.as_raw_fd()))?;
    match seek(own, SeekFrom::Hole(0)) {
        // It is empty.
        Err(Errno::NXIO) => Ok(0),
        found => Ok(found?),
    }
}

fn is_volatile(row: &PendingFile) -> bool {
    !row.is_durable && !row.is_replica && row.holders.is_empty()
}

impl Dirty {
    async fn dense_bytes(&self, content: Arc<File>) -> Result<u64> {
        self.disk
            .run(move || dense_bytes(&content))
            .await
            .map_err(|error| unreadable(&error))
    }

    /// Adds what [`Dirty::set_torn_files_aside`] needs to a record.
    pub(super) async fn note_extent(
        &self,
        content: &Arc<File>,
        row: &mut PendingFile,
    ) -> Result<()> {
        if is_volatile(row) {
            row.dense_bytes = self.dense_bytes(content.clone()).await?;
            row.boot_id.clone_from(&BOOT_ID);
        }
        Ok(())
    }

    /// Makes unsent files of those that a power cut has damaged, and of the markers that would call them complete.
    pub(super) async fn set_torn_files_aside(&self) -> Result<()> {
        let (mut torn, mut withheld) = (Vec::<&Entry>::new(), Vec::new());
        let entries = self.table.lock().select(|entry| !entry.row.is_replica);
        for entry in &entries {
            if is_volatile(&entry.row)
                && entry.row.boot_id != *BOOT_ID
                && let Some(content) = self.open(entry).await?
                && self.dense_bytes(content).await? < entry.row.dense_bytes
            {
                withheld.push((
                    entry,
                    "a power cut has damaged it, because it was not synced",
                ));
                if !entries.iter().any(|other| other.supersedes(entry)) {
                    torn.push(entry);
                }
            } else if !entry.row.is_durable
                && entry.size == 0
                && torn
                    .iter()
                    .any(|data| is_marked_by(data, entry.mount(), entry.key()))
            {
                withheld.push((entry, "it may stand for files that a power cut has damaged"));
            }
        }
        // Markers first, so that the next start comes to the same result for what is left.
        for (entry, why) in withheld.iter().rev() {
            if let Err(error) = self.set_aside(entry, why, true).await {
                tracing::error!(%error, "files that a power cut has damaged stay in the directory 'pending' of the cache");
                break;
            }
        }
        for (entry, _) in withheld {
            self.table.lock().remove(entry.content);
        }
        Ok(())
    }
}
