//! Space on the tiers for files that are being written.

use crate::{dirty::id_of, draft::Drafts};
use forebay_cache::Store;
use forebay_client::{Error, Reservation, Result, is_in_memory};
use forebay_types::{Code, ContentId, PAGE_SIZE, error::chain};
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};
use std::{fs::File, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a writer waits for eviction on a full disk, and how often the disk is checked meanwhile.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(10);
const EVICTION_POLL: Duration = Duration::from_millis(20);
/// A writer gets at most one part in this many of the spare space in advance, because there may be others.
const AHEAD_SHARE: u64 = 4;

impl Drafts {
    /// Waits until eviction has freed `bytes` on the disk of a draft.
    pub(crate) async fn make_room(&self, draft: Arc<File>, bytes: u64) -> Result<()> {
        self.bases.trim(0);
        let own = id_of(&draft)?;
        let attempt = move |store: &Store| Ok(request_room(store, &draft, bytes)?.then_some(()));
        self.while_evicting(own, bytes, attempt).await
    }

    /// See [`forebay_client::LocalWriter::reserve`].
    pub(crate) async fn reserve(&self, draft: Arc<File>, wanted: Reservation) -> Result<u64> {
        let bytes = wanted.range.end - wanted.range.start;
        // On a disk, this only asks for the free space.
        if !is_in_memory(&draft) {
            let store = self.store.clone();
            let draft = draft.clone();
            let wanted = wanted.clone();
            if let Some(ahead) = self
                .disk
                .run(move || try_reserve(&store, &draft, &wanted))
                .await?
            {
                return Ok(ahead);
            }
        }
        let own = id_of(&draft)?;
        self.while_evicting(own, bytes, move |store| try_reserve(store, &draft, &wanted))
            .await
    }

    /// Repeats an attempt to get `bytes` for the draft `own` until it has a result.
    async fn while_evicting<T: Send + 'static>(
        &self,
        own: ContentId,
        bytes: u64,
        attempt: impl Fn(&Store) -> Result<Option<T>> + Clone + Send + 'static,
    ) -> Result<T> {
        let deadline = Instant::now() + EVICTION_TIMEOUT;
        while Instant::now() < deadline {
            let store = self.store.clone();
            let attempt = attempt.clone();
            // A dirty file can be evicted after its upload.
            let may_get_more = self.held.lock().frees_space_beside(own);
            match self.disk.blocking(move || attempt(&store)).await {
                Ok(Some(result)) => return Ok(result),
                Err(error) if error.code != Code::NoSpace || !may_get_more => return Err(error),
                _ => {}
            }
            self.bases.trim(0);
            sleep(EVICTION_POLL).await;
        }
        Err(from_cache(&forebay_cache::Error::NoSpace(bytes)))
    }
}

/// `None`: cached files have to be evicted first.
fn try_reserve(store: &Store, draft: &File, wanted: &Reservation) -> Result<Option<u64>> {
    let bytes = wanted.range.end - wanted.range.start;
    let is_memory = is_in_memory(draft);
    let (free, min_free) = store.space_beside(draft).unwrap_or((u64::MAX, 0));
    let needed = bytes.saturating_add(min_free);
    if min_free == 0 && !is_memory {
        return Ok(Some(wanted.ahead));
    }
    if min_free > 0 && free < needed {
        let crowded = |_| {
            let text =
                format!("{min_free} bytes of the tier's disk must stay free (minFreePercent)");
            Error::new(Code::NoSpace, text)
        };
        return request_room(store, draft, needed)
            .map(|_| None)
            .map_err(crowded);
    }
    let ahead = wanted.ahead.min(free.saturating_sub(needed) / AHEAD_SHARE);
    if !is_memory {
        return Ok(Some(ahead));
    }
    let length = bytes.saturating_add(ahead);
    match fallocate(draft, FallocateFlags::KEEP_SIZE, wanted.range.start, length) {
        Ok(()) => Ok(Some(ahead)),
        Err(Errno::NOSPC | Errno::NOMEM | Errno::INTR) => {
            request_room(store, draft, bytes.saturating_add(PAGE_SIZE)).map(|_| None)
        }
        Err(errno) => {
            let text = format!("cannot allocate memory for a file that is being written: {errno}");
            Err(Error::new(Code::InvalidArgument, text))
        }
    }
}

fn request_room(store: &Store, draft: &File, bytes: u64) -> Result<bool> {
    let requested = store.request_room(draft, bytes);
    requested.map_err(|error| from_cache(&error))
}

fn from_cache(error: &forebay_cache::Error) -> Error {
    Error::new(error.code(), chain(error))
}
