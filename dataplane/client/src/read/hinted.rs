//! Holds small files of other nodes that a program has announced, until it opens them (`docs/internals/reading.md`).

use super::{HomeReader, RemoteReader};
use crate::{Homes, LocalReader};
use forebay_types::{FileId, FileRef};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Semaphore, oneshot},
    time::timeout,
};

/// Files that are held or wait for their turn.
const MAX_FILES: usize = 8_192;
/// Files that are fetched at the same time.
const AT_ONCE: usize = 32;
/// A hint that is not used within this time is dropped.
const EXPIRY: Duration = Duration::from_mins(1);
/// A hint that comes this soon after an open of its file was meant for that open.
const LATE: Duration = Duration::from_secs(5);

/// The files that the worker of this node has left to its caller in [`LocalReader::load_or_refer`].
pub struct Hinted {
    remote: Arc<RemoteReader>,
    worker: Arc<dyn LocalReader>,
    files: Mutex<HashMap<FileRef, Hint>>,
    /// Bytes: half of the memory for read-ahead.
    room: Arc<Semaphore>,
    turns: Arc<Semaphore>,
    /// When files were opened that came from their homes without a hint.
    unhinted: Cache<FileId, Instant>,
}

struct Hint {
    reader: Arc<HomeReader>,
    /// Dropping it gives the room to the next file.
    _is_held: oneshot::Sender<()>,
}

impl Hinted {
    pub fn new(remote: Arc<RemoteReader>, worker: Arc<dyn LocalReader>) -> Arc<Hinted> {
        let room = usize::try_from(remote.inner.budget.bytes() / 2).unwrap_or(usize::MAX);
        Arc::new(Hinted {
            remote,
            worker,
            files: Mutex::default(),
            room: Arc::new(Semaphore::new(room.min(Semaphore::MAX_PERMITS))),
            turns: Arc::new(Semaphore::new(AT_ONCE)),
            unhinted: Cache::new(MAX_FILES),
        })
    }

    /// Has files brought to this node in their order: into its cache if that would keep them, and otherwise into memory.
    /// Must be called within a runtime.
    pub async fn announce(self: &Arc<Self>, mut files: Vec<FileRef>) {
        // The worker counts each file that it refers as used, and copies one that is used again.
        files.retain(|file| self.is_wanted(&self.files.lock(), file));
        for (file, homes) in self.worker.load_or_refer(files).await {
            self.hold(file, homes);
        }
    }

    /// The reader of a file that was announced, which has its bytes or is fetching them if it has had its turn.
    pub fn take(&self, file: &FileRef) -> Option<Arc<HomeReader>> {
        self.files.lock().remove(file).map(|hint| hint.reader)
    }

    /// The reader of a file that the worker has referred when it was opened.
    pub fn without_hint(&self, file: &FileRef, homes: Homes) -> Arc<HomeReader> {
        self.unhinted.insert(file.id, Instant::now());
        self.take(file).unwrap_or_else(|| self.reader(homes))
    }

    fn reader(&self, homes: Homes) -> Arc<HomeReader> {
        let remote = self.remote.clone();
        let worker = self.worker.clone();
        Arc::new(HomeReader::new(remote, worker, homes))
    }

    fn is_wanted(&self, files: &HashMap<FileRef, Hint>, file: &FileRef) -> bool {
        let opened = self.unhinted.remove(&file.id);
        files.len() < MAX_FILES
            && !files.contains_key(file)
            && opened.is_none_or(|(_, at)| at.elapsed() > LATE)
    }

    fn hold(self: &Arc<Self>, file: FileRef, homes: Homes) {
        let mut files = self.files.lock();
        if !self.is_wanted(&files, &file) {
            return;
        }
        let (reader, (is_held, taken)) = (self.reader(homes), oneshot::channel());
        let hint = Hint {
            reader: reader.clone(),
            _is_held: is_held,
        };
        files.insert(file.clone(), hint);
        let hinted = Arc::downgrade(self);
        let room = self.room.clone();
        let turns = self.turns.clone();
        tokio::spawn(async move {
            let held = fetch_and_hold(&file, reader, &room, &turns, taken);
            if timeout(EXPIRY, held).await.is_err()
                && let Some(hinted) = hinted.upgrade()
            {
                hinted.take(&file);
            }
        });
    }
}

/// Ends when the file was taken. A fetch that has begun goes on, because the open waits for it.
async fn fetch_and_hold(
    file: &FileRef,
    reader: Arc<HomeReader>,
    room: &Semaphore,
    turns: &Semaphore,
    mut taken: oneshot::Receiver<()>,
) {
    let wait = async {
        let room = room.acquire_many(file.size() as u32).await;
        (room, turns.acquire().await)
    };
    let (room, turn) = tokio::select! {
        biased;
        _ = &mut taken => return,
        permits = wait => permits,
    };
    // After a failure, the open asks the home again, and gets the error.
    let _ = reader.read(file, 0..file.size()).await;
    let _room = reader.is_whole().then_some(room);
    drop((turn, reader));
    let _ = taken.await;
}
