//! Gets the space for changes of drafts from the worker.

use super::{
    context::Context,
    disk::{failed, write_at},
    room::{Room, dense_size},
};
use forebay_client::{Reservation, Result};
use forebay_types::Code;
use parking_lot::Mutex;
use std::{fs::File, ops::Range, sync::Arc};

/// How often a change waits for eviction: other writers may take the space first.
const EVICTIONS: usize = 16;
/// Bytes that the file system may need for itself.
const OVERHEAD: u64 = 1 << 20;

impl Context {
    /// Waits until a range of a content may be written.
    pub(super) async fn reserve(
        &self,
        content: &Arc<File>,
        room: &Mutex<Room>,
        range: Range<u64>,
    ) -> Result<()> {
        if room.lock().take(&range) {
            return Ok(());
        }
        let ahead = room.lock().ahead_of(&range);
        let wanted = Reservation {
            range: range.clone(),
            ahead,
        };
        let granted = self.worker()?.reserve(content.clone(), wanted).await;
        let ahead = match granted {
            // To overwrite takes no space.
            Err(error) if error.code == Code::NoSpace && range.end <= dense_size(content) => 0,
            granted => granted?,
        };
        room.lock().grant(&range, ahead);
        Ok(())
    }

    /// As [`Context::reserve`] for the first `size` bytes of a new content.
    pub(super) async fn reserve_copy(&self, content: &Arc<File>, size: u64) -> Result<()> {
        self.reserve(content, &Mutex::new(Room::of(content)), 0..size)
            .await
    }

    /// Writes to a content that no program has yet, in pieces of `folio` bytes.
    pub(super) async fn write_into(
        &self,
        content: &Arc<File>,
        offset: u64,
        bytes: &[u8],
        folio: usize,
    ) -> Result<()> {
        let disk = self.vfs.disk();
        let write = || async move {
            let inline = disk
                .try_seat()
                .map(|_seat| write_at(content, offset, bytes, folio));
            let written = if let Some(written) = inline {
                written
            } else {
                let content = content.clone();
                let bytes = bytes.to_vec();
                disk.write(bytes.len(), move || {
                    write_at(&content, offset, &bytes, folio)
                })
                .await
            };
            written.map_err(|error| failed("write", &error))
        };
        self.with_room(content, bytes.len() as u64, write).await
    }

    /// Makes a change that needs up to `bytes` of the disk. If that is full, cached files have to give way.
    pub(super) async fn with_room<F: Future<Output = Result<()>>>(
        &self,
        content: &Arc<File>,
        bytes: u64,
        change: impl Fn() -> F,
    ) -> Result<()> {
        for _ in 0..EVICTIONS {
            match change().await {
                Err(error) if error.code == Code::NoSpace => {}
                done => return done,
            }
            let wanted = bytes.saturating_add(OVERHEAD);
            let made = self.worker()?.make_room(content.clone(), wanted).await;
            if made.is_err() {
                break;
            }
        }
        change().await
    }
}
