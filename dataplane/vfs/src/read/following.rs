//! Moves the readers of a live file on to versions that only appends have made of theirs (`docs/internals/writing.md`).

use super::{Data, ReadHandle};
use crate::vfs::Vfs;
use forebay_client::Result;
use forebay_types::Code;
use std::{ops::Range, sync::Arc, time::Duration};
use tokio::time::sleep;

/// The store has a version before the masters know what it continues. A read waits for that in so many steps.
const ATTEMPTS: usize = 50;
const PAUSE: Duration = Duration::from_millis(100);

impl Vfs {
    /// Returns whether the handle has got a later version. Failures leave it with the one that it has.
    pub async fn follow(self: &Arc<Vfs>, handle: &ReadHandle) -> bool {
        let later = async {
            let first = handle.file().live?;
            let own = handle
                .later()
                .map_or(handle.file().id.ino, |file| file.handle().file().id.ino);
            let present = self.attr(own).await.ok()?.value.ino;
            if present == own
                || self.namespace().file_ref(present, true).await.ok()?.live != Some(first)
            {
                return None;
            }
            self.open_file(present, true).await.ok()
        };
        handle.file().live.is_some()
            && Box::pin(later)
                .await
                .is_some_and(|file| handle.continue_with(file))
    }

    /// Reads from the latest version that a handle of a live file may follow.
    pub async fn read_following(
        self: &Arc<Vfs>,
        handle: &ReadHandle,
        range: Range<u64>,
    ) -> Result<Data> {
        if range.end > handle.size() {
            self.follow(handle).await;
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let later = handle.later();
            match self
                .read_patiently(
                    later.as_ref().map_or(handle, |file| file.handle()),
                    range.clone(),
                )
                .await
            {
                Err(error) if error.code == Code::Stale && attempts < ATTEMPTS => {
                    if !self.follow(handle).await {
                        sleep(PAUSE).await;
                    }
                }
                read => return read,
            }
        }
    }
}
