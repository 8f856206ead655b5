//! Files that are written on this node, and their way to the under stores.

pub(crate) mod buffer;
pub(crate) mod incomplete;
mod large_part;
pub(crate) mod lost_mounts;
pub(crate) mod moves;
pub(crate) mod object;
mod space;
pub(crate) mod streaming;

use crate::{
    engine::Engine,
    source::{from_ufs, mounted_store::MountedStore},
};
use bytes::Bytes;
use forebay_client::{Error, Result, Upload};
use forebay_types::{Code, FileRef, Fingerprint, MountId, ShownMount, error::chain};
use forebay_ufs::{PART_SIZE, Part, Precondition, StoreWriter, UnderStore};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use incomplete::Incomplete;
use large_part::FilePart;
use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc, time::Duration};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

/// How long writing waits for masters that are restarted together with this worker.
const MASTERS: Duration = Duration::from_mins(1);
/// Most parts of an upload that are under way at the same time.
pub(crate) const PARTS: usize = 4;

/// How often a file is uploaded if the store drops the upload, as it does after a conflict, or if a move gets in between.
const UPLOADS: usize = 3;
/// Bytes that a permit of [`room`] stands for.
const PERMIT: u64 = 4096;

/// What all uploads together may have in memory: a quarter of `memory`, and at least one part.
pub(crate) fn room(memory: u64) -> Semaphore {
    let bytes = (memory / 4).max(PART_SIZE);
    Semaphore::new((bytes / PERMIT) as usize)
}

/// A multipart upload, and its first parts.
struct Multipart {
    started: Incomplete,
    parts: Vec<Part>,
}

impl Engine {
    /// A mount that a client writes to. After a restart, this worker knows it as soon as a master answers.
    pub(crate) async fn written(&self, mount: MountId) -> Result<Arc<MountedStore>> {
        let known = async {
            loop {
                match self.sources.mounted(self.present(mount)).await {
                    Err(error) if error.code == Code::NotFound => {}
                    known => return known,
                }
            }
        };
        let unknown = |_| {
            if self.sources.view().topology.cluster.is_empty() {
                Error::new(
                    Code::Unavailable,
                    format!("mount {mount} is unknown, because no master answers"),
                )
            } else {
                Error::new(Code::NotFound, format!("mount {mount} was unmounted"))
            }
        };
        timeout(MASTERS, known).await.map_err(unknown)?
    }

    /// The present number of a mount. At another path, the same URI may be the bucket of another tenant.
    pub(crate) fn writable_mount(&self, uri: &str, path: &str) -> Option<MountId> {
        self.sources.view().mounts.iter().find_map(|(id, mounted)| {
            let spec = mounted.spec();
            (spec.has_store(uri) && spec.path == path && spec.is_writable()).then_some(*id)
        })
    }

    /// The mount itself, or the one that replaces it since the masters lost it.
    pub(crate) fn present(&self, mount: MountId) -> MountId {
        let lost = self.lost_mounts.get(mount);
        lost.and_then(|spec| self.writable_mount(&spec.uri, &spec.path))
            .unwrap_or(mount)
    }

    /// Creates a file without a name for content of a mount that clients can change.
    pub(crate) async fn create_draft(&self, mount: MountId) -> Result<File> {
        let (mounted, mount) = (self.written(mount).await?, self.present(mount));
        if !mounted.spec().is_writable() && !mounted.spec().is_scratch() {
            let path = &mounted.spec().path;
            let text = format!("{path} is mounted read-only: mount it with write=through");
            return Err(Error::new(Code::ReadOnly, text));
        }
        let store = self.store.clone();
        let created = self.disk.run(move || store.create_draft(mount)).await;
        if !mounted.spec().is_scratch() {
            self.prepare_draft(mount);
        }
        created.map_err(|error| Error::new(error.code(), chain(&error)))
    }

    fn prepare_draft(&self, mount: MountId) {
        let store = self.store.clone();
        self.disk.start(move || store.prepare_draft(mount));
    }

    /// Makes what was written a cached file.
    pub(crate) async fn adopt(&self, content: Arc<File>, file: &FileRef) -> Result<()> {
        let (store, file) = (self.store.clone(), file.clone());
        let adopted = self
            .disk
            .sized(file.size(), move || {
                store.adopt(&content, &file, crate::clock::now_s())
            })
            .await;
        adopted.map_err(|error| Error::new(error.code(), chain(&error)))
    }

    /// Stores the content of a file in an under store. What the store has already is no conflict: this or another process
    /// may have ended before it heard of its upload.
    pub(crate) async fn upload(&self, content: Arc<File>, to: Upload) -> Result<Fingerprint> {
        let stored = self.try_upload(&content, to).await;
        self.note_upload(&content, &stored);
        stored
    }

    async fn try_upload(&self, content: &Arc<File>, mut to: Upload) -> Result<Fingerprint> {
        let mounted = self.written(to.mount).await;
        self.refuse_stranded(content, to.mount)?;
        let mut mounted = mounted?;
        if mounted.spec().is_scratch() {
            let kept = self.keep_scratch(content, &to).await;
            // Now, because the writer is about to wait for a commit and needs no core.
            self.prepare_draft(to.mount);
            return kept;
        }
        if size(content)? == 0 {
            self.await_data(content, &to).await?;
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let (store, spec) = (self.sources.open(&mut mounted).await?, mounted.spec());
            let stored = self
                .store_content(spec, &*store, content, to.clone())
                .await?;

            let now = self.sources.view().mounts.get(&to.mount).cloned();
            // If its store has become the secondary one, a copy of the old version may hide the new one.
            let switched = now.filter(|now| now.spec().uri != spec.uri);
            match switched.filter(|_| attempts < UPLOADS) {
                Some(switched) => (mounted, to.is_streamed) = (switched, false),
                None => return Ok(stored),
            }
        }
    }

    /// Replaces the version that `to` names, a copy of it, or an earlier content of the same file.
    async fn store_content(
        &self,
        spec: &ShownMount,
        store: &dyn UnderStore,
        content: &Arc<File>,
        mut to: Upload,
    ) -> Result<Fingerprint> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let conflict = match self.replace(store, content, &to).await {
                Err(error) if error.code == Code::Stale && attempts < UPLOADS => error,
                stored => return stored,
            };
            if let Some(found) = self.find(store, content, &to.key).await? {
                return Ok(found);
            }
            to.replaces = match self.find_earlier(store, content, &to).await? {
                None => Some(
                    self.moves
                        .successor(spec, store, &to)
                        .await?
                        .ok_or(conflict)?,
                ),
                earlier => earlier,
            };
        }
    }

    /// Deletes an object if it has this content.
    pub(crate) async fn retract(&self, content: Arc<File>, from: &Upload) -> Result<()> {
        let mut mounted = self.written(from.mount).await?;
        let store = &*self.sources.open(&mut mounted).await?;
        if let Some(found) = self.find(store, &content, &from.key).await?
            && let Some(writer) = store.writer()
        {
            let deleted = writer.delete(&from.key, &found).await;
            deleted.map_err(|error| from_ufs(&error))?;
        }
        Ok(())
    }

    /// The version of an object, if that has this content.
    async fn find(
        &self,
        store: &dyn UnderStore,
        content: &Arc<File>,
        key: &[u8],
    ) -> Result<Option<Fingerprint>> {
        let found = match store.stat(key).await {
            Ok(object) => object.fingerprint,
            Err(error) if error.code == Code::NotFound => return Ok(None),
            Err(error) => return Err(from_ufs(&error)),
        };
        if found.size != size(content)? {
            return Ok(None);
        }
        for start in (0..found.size).step_by(PART_SIZE as usize) {
            let range = start..(start + PART_SIZE).min(found.size);
            let _room = self.upload_room(range.end - range.start).await;
            let written = self.part(content, range.clone()).await?;
            let theirs = async {
                let body = store.read(key, range, &found).await?;
                let pieces: Vec<Bytes> = body.bytes.try_collect().await?;
                Ok::<_, forebay_ufs::Error>(pieces.concat())
            };
            match theirs.await {
                Ok(theirs) if theirs == written => {}
                Err(error) if error.code != Code::Stale => return Err(from_ufs(&error)),
                _ => return Ok(None),
            }
        }
        Ok(Some(found))
    }

    /// Up to [`PART_SIZE`] bytes are stored with one request, more in parts.
    async fn replace(
        &self,
        store: &dyn UnderStore,
        content: &Arc<File>,
        to: &Upload,
    ) -> Result<Fingerprint> {
        let writer = writer_of(store)?;
        let size = size(content)?;
        let condition = to.replaces.clone();
        let condition = condition.map_or(Precondition::Absent, Precondition::Version);
        let part_size = writer
            .limits()
            .part_size(size)
            .map_err(|error| from_ufs(&error));
        // Streamed parts have the usual size.
        let is_streamed = to.is_streamed && matches!(part_size, Ok(PART_SIZE));
        let streamed = self
            .streams
            .finish(
                content,
                &Upload {
                    is_streamed,
                    ..to.clone()
                },
            )
            .await;
        let part_size = part_size?;
        if let Some(started) = streamed {
            match self
                .complete(writer, started, content, (size, part_size), &condition)
                .await
            {
                // The store may have dropped the parts.
                Err(error) if !error.code.is_transient() => {
                    tracing::debug!(%error, "cannot complete a streaming upload; starting over");
                }
                stored => return stored,
            }
        }
        if size <= PART_SIZE {
            let _room = self.upload_room(size).await;
            let bytes = self.part(content, 0..size).await?;
            let stored = writer.put(&to.key, bytes, &condition).await;
            return stored.map_err(|error| from_ufs(&error));
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let started = self.start_upload(writer, to.mount, &to.key).await?;
            let empty = Multipart {
                started,
                parts: Vec::new(),
            };
            match self
                .complete(writer, empty, content, (size, part_size), &condition)
                .await
            {
                Err(error) if error.code == Code::NotFound && attempts < UPLOADS => {
                    tracing::info!(%error, "the store has dropped an upload; starting over");
                }
                stored => return stored,
            }
        }
    }

    /// Uploads the remaining parts and completes the upload; aborts it after a failure.
    async fn complete(
        &self,
        writer: &dyn StoreWriter,
        Multipart { started, mut parts }: Multipart,
        content: &Arc<File>,
        (size, part_size): (u64, u64),
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let starts = (0..size).step_by(part_size as usize).skip(parts.len());
        let rest = stream::iter(starts).map(|start| {
            let (number, range) = (
                (start / part_size) as u32,
                start..size.min(start + part_size),
            );
            self.upload_part(writer, &started.upload, content, (number, range))
        });
        let stored = async {
            parts.append(&mut rest.buffered(PARTS).try_collect().await?);
            let completed = writer
                .complete_upload(&started.upload, &parts, condition)
                .await;
            completed.map_err(|error| from_ufs(&error))
        };
        let stored = stored.await;
        match stored {
            Ok(_) => self.end_upload(started).await,
            Err(_) => self.abort_upload(writer, started).await,
        }
        stored
    }

    async fn upload_part(
        &self,
        writer: &dyn StoreWriter,
        upload: &forebay_ufs::Upload,
        content: &Arc<File>,
        (number, range): (u32, Range<u64>),
    ) -> Result<Part> {
        let length = range.end - range.start;
        let _room = self.upload_room(length.min(PART_SIZE)).await;
        let part = if length <= PART_SIZE {
            writer
                .upload_part(upload, number, self.part(content, range).await?)
                .await
        } else {
            let part = FilePart {
                engine: self,
                content,
                range,
            };
            writer.upload_large_part(upload, number, &part).await
        };
        part.map_err(|error| from_ufs(&error))
    }

    /// Waits until so many bytes, at most [`PART_SIZE`], may be in memory.
    pub(crate) async fn upload_room(&self, bytes: u64) -> Option<SemaphorePermit<'_>> {
        let permits = bytes.div_ceil(PERMIT) as u32;
        self.sources.upload_room.acquire_many(permits).await.ok()
    }

    pub(crate) async fn part(&self, content: &Arc<File>, range: Range<u64>) -> Result<Bytes> {
        let (content, mut buffer) = (content.clone(), self.buffers.take(range.end - range.start));
        let read = self.disk.sized(range.end - range.start, move || {
            content.read_exact_at(&mut buffer.bytes, range.start)?;
            Ok(Bytes::from_owner(buffer))
        });
        read.await.map_err(|error| unreadable(&error))
    }
}

pub(crate) fn writer_of(store: &dyn UnderStore) -> Result<&dyn StoreWriter> {
    let read_only = || Error::new(Code::ReadOnly, "the under store can only be read");
    store.writer().ok_or_else(read_only)
}

pub(crate) fn size(content: &File) -> Result<u64> {
    let metadata = content.metadata().map_err(|error| unreadable(&error))?;
    Ok(metadata.len())
}

pub(crate) fn unreadable(error: &io::Error) -> Error {
    let text = format!("cannot read what was written on this node: {error}");
    Error::new(Code::Internal, text)
}
