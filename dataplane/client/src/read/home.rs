//! Reads a file from its homes, because the worker of this node would not keep it (`docs/internals/reading.md`).

use super::{Kept, RemoteReader, Wanted, budget::Reservation};
use crate::{Error, Homes, LocalFile, LocalReader, Result};
use bytes::Bytes;
use forebay_types::{Code, FileRef, page::PAGE_SIZE};
use parking_lot::Mutex;
use std::{collections::HashSet, fmt, ops::Range, sync::Arc};
use tokio::sync::OnceCell;

/// Reads whose offsets are remembered.
const REMEMBERED: usize = 512;

/// An open file. It asks each home once; everything else is left to the worker, with [`HomeReader::start_copy`].
pub struct HomeReader {
    remote: Arc<RemoteReader>,
    worker: Arc<dyn LocalReader>,
    homes: Arc<Homes>,
    /// All of a file of one page.
    small: OnceCell<(Bytes, Reservation)>,
    reads: Mutex<Reads>,
    /// `None` inside: the worker cannot take the file.
    copy: OnceCell<Option<LocalFile>>,
}

#[derive(Default)]
struct Reads {
    bytes: u64,
    offsets: HashSet<u64>,
}

impl Reads {
    /// Records a read of a file of `size` bytes. Returns whether bytes were certainly read twice.
    fn repeats(&mut self, range: &Range<u64>, size: u64) -> bool {
        if self.offsets.len() >= REMEMBERED {
            self.offsets.clear();
        }
        self.bytes += range.end - range.start;
        !self.offsets.insert(range.start) || self.bytes > size
    }
}

impl HomeReader {
    pub fn new(
        remote: Arc<RemoteReader>,
        worker: Arc<dyn LocalReader>,
        homes: Homes,
    ) -> HomeReader {
        HomeReader {
            remote,
            worker,
            homes: Arc::new(homes),
            small: OnceCell::new(),
            reads: Mutex::default(),
            copy: OnceCell::new(),
        }
    }

    /// A range within the file. `None`: the worker has to get it, because it is read again or its home does not deliver. The
    /// only error is `Stale`.
    pub async fn read(&self, file: &FileRef, range: Range<u64>) -> Result<Option<Bytes>> {
        let read = if self.copy.initialized() && !self.is_whole() {
            return Ok(None);
        } else if file.size() <= PAGE_SIZE {
            let small = self
                .small
                .get_or_try_init(|| Box::pin(self.fetch_small(file)))
                .await;
            small.map(|(all, _)| all.slice(range.start as usize..range.end as usize))
        } else if self.reads.lock().repeats(&range, file.size()) {
            return Ok(None);
        } else {
            self.remote
                .read_from(file, Some(&self.homes), range)
                .await
                .inspect(|bytes| self.worker.count_streamed(file, bytes.len() as u64))
        };
        match read {
            Err(error) if error.code != Code::Stale => {
                tracing::debug!(%error, file = %file.id, "cannot read from the home; using the worker");
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    async fn fetch_small(&self, file: &FileRef) -> Result<(Bytes, Reservation)> {
        let inner = &self.remote.inner;
        let usage = inner.files.lock().usage(file.mount);
        let memory = inner
            .budget
            .reserve(&usage, file.size())
            .ok_or_else(|| Error::new(Code::NoSpace, "no memory for another open file"))?;
        // A copy, because a piece would keep the whole buffer of its connection alive.
        let mut all = Vec::with_capacity(file.size() as usize);
        inner
            .fetch(
                Wanted {
                    file,
                    homes: Some(&self.homes),
                    is_continued: false,
                },
                0..file.size(),
                |piece| all.extend_from_slice(&piece),
            )
            .await?;
        self.worker.count_streamed(file, file.size());
        Ok((all.into(), memory))
    }

    /// Whether all bytes are in memory.
    pub fn is_whole(&self) -> bool {
        self.small.initialized()
    }

    /// As [`RemoteReader::keep`].
    pub async fn keep(&self, file: &FileRef) -> Option<Kept> {
        self.remote.keep_at(file, &self.homes.addresses).await
    }

    /// Has the worker open the file after all. `None`: it cannot.
    pub async fn start_copy(&self, file: &FileRef) -> Option<&LocalFile> {
        let open = || async {
            self.remote.forget(file);
            self.worker.open(file).await.ok()
        };
        self.copy.get_or_init(open).await.as_ref()
    }
}

impl Drop for HomeReader {
    fn drop(&mut self) {
        if let Some(Some(copy)) = self.copy.get() {
            self.worker.release(copy.lease);
        }
    }
}

impl fmt::Debug for HomeReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.homes.fmt(f)
    }
}
