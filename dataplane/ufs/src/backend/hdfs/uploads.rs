//! Uploads in parts. A file of HDFS is written from its start to its end, so each part waits for its turn.
//!
//! A part whose predecessor does not arrive is parked in a file of its own and appended later: its caller
//! may hold the memory that the predecessor needs.

use super::{
    reading::Reading,
    staged::{Staged, dropped},
    tree::{Tree, fingerprint},
};
use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_types::Code;
use hdfs_native::client::FileStatus;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Mutex, MutexGuard, watch},
    time::timeout,
};

/// How long a part waits while no other one is written.
const PARK_AFTER: Duration = Duration::from_secs(2);
/// An upload is dropped if no part is written for this long.
const IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// The uploads of this process, by the names of their staged files.
#[derive(Default)]
pub(super) struct Uploads(Arc<parking_lot::Mutex<HashMap<String, Arc<OpenUpload>>>>);

pub(super) struct OpenUpload {
    tree: Arc<Tree>,
    target: String,
    /// Number of the part whose turn it is. Changes only while `files` is locked.
    next: watch::Sender<u32>,
    files: Mutex<Files>,
}

struct Files {
    /// `None` after a write has failed or was cancelled.
    whole: Option<Staged>,
    parked: BTreeMap<u32, Staged>,
}

impl Uploads {
    /// Returns the ID of a new upload.
    pub(super) async fn start(
        &self,
        tree: &Arc<Tree>,
        target: String,
        model: Option<Arc<FileStatus>>,
    ) -> Result<String> {
        let whole = Staged::create(tree, &target, model).await?;
        let id = whole.name().to_owned();
        let (next, mut progress) = watch::channel(1);
        let upload = OpenUpload {
            tree: tree.clone(),
            target,
            next,
            files: Mutex::new(Files {
                whole: Some(whole),
                parked: BTreeMap::new(),
            }),
        };
        self.0.lock().insert(id.clone(), Arc::new(upload));
        let (all, idle) = (Arc::downgrade(&self.0), id.clone());
        tokio::spawn(async move {
            while let Ok(Ok(())) = timeout(IDLE_TIMEOUT, progress.changed()).await {}
            if let Some(all) = all.upgrade() {
                all.lock().remove(&idle);
            }
        });
        Ok(id)
    }

    pub(super) fn get(&self, id: &str) -> Option<Arc<OpenUpload>> {
        self.0.lock().get(id).cloned()
    }

    pub(super) fn remove(&self, id: &str) -> Option<Arc<OpenUpload>> {
        self.0.lock().remove(id)
    }
}

impl OpenUpload {
    pub(super) async fn write(&self, number: u32, content: Bytes) -> Result<()> {
        let mut files = self.wait_for_turn(number).await;
        let mut next = *self.next.borrow();
        let mut whole = self.take(&mut files)?;
        if number < next {
            return Err(self.invalid(&format!("part {number} was sent twice")));
        }
        if number == next {
            whole = whole.write(content).await?;
            next += 1;
        } else {
            let part = Staged::create(&self.tree, &self.target, whole.model()).await?;
            let part = part.write(content).await?.close().await?;
            files.parked.insert(number, part);
        }
        while let Some(part) = files.parked.remove(&next) {
            whole = append(&self.tree, whole, &part.status().await?).await?;
            next += 1;
        }
        whole.touch().await?;
        files.whole = Some(whole);
        self.next.send_replace(next);
        Ok(())
    }

    /// Returns early if the upload has failed or makes no progress.
    async fn wait_for_turn(&self, number: u32) -> MutexGuard<'_, Files> {
        let mut progress = self.next.subscribe();
        let mut seen = None;
        loop {
            let files = self.files.lock().await;
            let next = *progress.borrow_and_update();
            if next >= number || files.whole.is_none() || seen.replace(next) == Some(next) {
                return files;
            }
            drop(files);
            let _ = timeout(PARK_AFTER, progress.changed()).await;
        }
    }

    /// Closes the file, which must have exactly this number of parts.
    pub(super) async fn finish(&self, parts: usize) -> Result<Staged> {
        let whole = self.take(&mut *self.files.lock().await)?;
        let written = *self.next.borrow() - 1;
        if written as usize != parts {
            return Err(self.invalid(&format!("{written} of {parts} parts were written")));
        }
        whole.close().await
    }

    fn take(&self, files: &mut Files) -> Result<Staged> {
        let whole = files.whole.take();
        whole.ok_or_else(|| dropped(&self.tree, &self.target))
    }

    fn invalid(&self, why: &str) -> Error {
        let text = format!("cannot write {}: {why}", self.tree.uri(&self.target));
        Error::new(Code::InvalidArgument, text)
    }
}

/// Appends this version of a file.
pub(super) async fn append(tree: &Arc<Tree>, mut to: Staged, from: &FileStatus) -> Result<Staged> {
    const PIECE: u64 = 4 << 20;
    let version = fingerprint(from);
    for start in (0..version.size).step_by(PIECE as usize) {
        let range = start..version.size.min(start + PIECE);
        let mut reading = Reading::new(tree.clone(), from.path.clone(), range, version.clone());
        let mut packets = Vec::new();
        while let Some(piece) = reading.piece().await? {
            packets.extend(piece);
        }
        // Writing may need its connection.
        drop(reading);
        to = to.write(packets.concat().into()).await?;
    }
    Ok(to)
}
