//! The way of written files to the under stores.

mod early;
pub(crate) mod incomplete;
mod large_part;

pub(crate) mod moves;
pub(crate) mod object;

pub(crate) mod streaming;

use crate::{
    dirty::Dirty,
    draft::{Drafts, size},
    source::{Sources, from_ufs},
};
use bytes::Bytes;
use early::EarlyPuts;
use forebay_cache::Store;
use forebay_client::{DraftRecord, Error, Master, Result, Upload, disk::Disk};
use forebay_concurrency::Locks;
use forebay_proto::v1::BehaviorRequest;
use forebay_service::Shutdown;
use forebay_types::{
    AccessChange, Code, Fingerprint, MountId, Ranges, SCRATCH_PREFIX, ShownMount,
    strict::is_columnar,
};
use forebay_ufs::{
    Content, Limits, NewObject, PART_SIZE, Part, PartContent, Precondition, StoreWriter, UnderStore,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use incomplete::Incomplete;
use large_part::FilePart;
use moves::Moves;
use std::{
    fs::File,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use streaming::Streams;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The bounds of [`Uploads::parts`].
const PARTS: [u64; 2] = [4, 32];

/// How often a file is uploaded if the store drops the upload, as it does after a conflict, or if a move gets in between.
const UPLOADS: usize = 3;
/// Bytes that a permit of [`Uploads::room`] stands for.
const PERMIT: u64 = 4096;

/// Stores what was written on this node.
pub(crate) struct Uploads {
    store: Arc<Store>,
    sources: Arc<Sources>,
    disk: Disk,
    drafts: Arc<Drafts>,
    dirty: Arc<Dirty>,
    shutdown: Shutdown,
    streams: Streams,
    early: EarlyPuts,
    pub(crate) moves: Moves,
    /// The keys that are being uploaded.
    keys: Locks<(MountId, Bytes)>,
    /// The directory with a record of each multipart upload.
    records: PathBuf,
    /// What all uploads together may have in memory: a quarter of the budget, and at least one part.
    room: Semaphore,
    /// Parts of one upload that may be in memory at the same time.
    pub(crate) parts: usize,
}

/// A multipart upload, and its first parts.
struct Multipart {
    started: Incomplete,
    parts: Vec<Part>,
}

/// Whether a file is in a table directory. If the masters do not say, as to a node without a volume there, its name decides.
async fn is_in_table(master: &Master, record: &DraftRecord) -> bool {
    let Some((dir, name)) = &record.place else {
        return false;
    };
    let ask = || {
        let mut metadata = master.metadata();
        async move { metadata.behavior(BehaviorRequest { ino: dir.0 }).await }
    };
    match master.retrying("options", ask).await {
        Ok(answer) => answer.get_ref().table_prefix.is_some(),
        Err(_) => is_columnar(name.as_bytes()),
    }
}

impl Uploads {
    pub(crate) fn new(
        drafts: Arc<Drafts>,
        dirty: Arc<Dirty>,
        records: PathBuf,
        shutdown: Shutdown,
    ) -> Uploads {
        let room = (drafts.sources.memory / 4).max(PART_SIZE);
        Uploads {
            store: drafts.store.clone(),
            sources: drafts.sources.clone(),
            disk: drafts.disk.clone(),
            drafts,
            dirty,
            shutdown,
            streams: Streams::default(),
            early: EarlyPuts::default(),
            moves: Moves::default(),
            keys: Locks::default(),
            records,
            room: Semaphore::new((room / PERMIT) as usize),
            parts: (room / PART_SIZE / 2).clamp(PARTS[0], PARTS[1]) as usize,
        }
    }

    /// Stores the content of a file in an under store. What the store has already is no conflict: this or another process
    /// may have ended before it heard of its upload.
    pub(crate) async fn upload(
        self: &Arc<Self>,
        content: Arc<File>,
        to: Upload,
    ) -> Result<Fingerprint> {
        if to.key.starts_with(SCRATCH_PREFIX) {
            return self.try_upload(&content, to).await;
        }
        // Parts are read one by one, and the next FUSE host may let programs change the file.
        let outlives_caller = size(&content)? <= PART_SIZE;
        self.upload_once(content, to, outlives_caller).await
    }

    /// As [`Uploads::upload`], for a content that never changes.
    pub(crate) async fn upload_held(
        self: &Arc<Self>,
        content: Arc<File>,
        to: Upload,
    ) -> Result<Fingerprint> {
        self.upload_once(content, to, true).await
    }

    /// `outlives_caller`: it goes on when its FUSE host or leader ends, and the request of their successor waits for it. A
    /// request that was given up could reach the store after the file's deletion.
    async fn upload_once(
        self: &Arc<Self>,
        content: Arc<File>,
        to: Upload,
        outlives_caller: bool,
    ) -> Result<Fingerprint> {
        // Not in the task, so that repeated requests do not pile up.
        let alone = self.keys.take((to.mount, to.key.clone())).await;
        let uploads = self.clone();
        let upload = async move {
            let _alone = alone;
            let stored = uploads.try_upload(&content, to).await;
            uploads.dirty.note_upload(&content, &stored);
            stored
        };
        if !outlives_caller {
            return upload.await;
        }
        let stopping = |_| Error::new(Code::Unavailable, "the worker is stopping");
        tokio::spawn(upload).await.map_err(stopping)?
    }

    async fn try_upload(&self, content: &Arc<File>, mut to: Upload) -> Result<Fingerprint> {
        let mounted = self.drafts.written(to.mount).await;
        self.dirty.refuse_stranded(content, to.mount)?;
        let mut mounted = mounted?;
        if mounted.spec().is_scratch() {
            let kept = self.drafts.keep_scratch(content, &to).await;
            // Now, because the writer is about to wait for a commit and needs no core.
            self.drafts.prepare_draft(to.mount);
            return kept;
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let store = self.sources.open(&mut mounted).await?;
            let spec = mounted.spec();
            let stored = self
                .store_content(spec, &*store, content, to.clone())
                .await?;

            let now = self.sources.view().mounts.get(&to.mount).cloned();
            // If its store has become the secondary one, a copy of the old version may hide the new one.
            let switched = now.filter(|now| now.spec().uri != spec.uri);
            match switched.filter(|_| attempts < UPLOADS) {
                Some(switched) => (mounted, to.is_streamed, to.edits) = (switched, false, None),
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
                Err(error)
                    if error.code == Code::Stale && attempts < UPLOADS && !to.is_exclusive =>
                {
                    error
                }
                stored => return stored,
            };
            if let Some(found) = self.find(store, content, &to.key).await? {
                return Ok(found);
            }
            to.edits = None;
            to.replaces = match self.dirty.find_earlier(store, content, &to).await? {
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

    /// Uploads a file. Returns the record with what the under store has now.
    pub(crate) async fn upload_record(
        self: &Arc<Self>,
        content: &Arc<File>,
        record: DraftRecord,
    ) -> Result<DraftRecord> {
        let to = Upload {
            mount: record.mount,
            key: record.key.clone(),
            replaces: record.stored.clone(),
            is_streamed: false,
            is_exclusive: false,
            edits: None,
            access: record.access_change(record.stored.is_none()),
        };
        let stored = Some(self.upload(content.clone(), to).await?);
        Ok(DraftRecord { stored, ..record })
    }

    /// Uploads a file under another name, after a `conflict`.
    pub(crate) async fn upload_beside(
        self: &Arc<Self>,
        content: &Arc<File>,
        record: &DraftRecord,
        (conflict, master): (Error, &Master),
    ) -> Result<DraftRecord> {
        let beside = record.beside(is_in_table(master, record).await);
        let beside = beside.ok_or(conflict)?;
        tracing::warn!(kept = %beside.key.escape_ascii(), "another program has changed a file in the under store: both are kept");
        self.upload_record(content, beside).await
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
            let written = self.drafts.part(content, range.clone()).await?;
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
            .capabilities()
            .limits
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
                .complete(
                    writer,
                    started,
                    content,
                    (size, part_size),
                    (&condition, None),
                    to.access,
                )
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
            let bytes = self.drafts.part(content, 0..size).await?;
            let object = NewObject {
                access: to.access,
                ..NewObject::new(&to.key, bytes, &condition)
            };
            let stored = writer.put(object).await;
            return Ok(stored.map_err(|error| from_ufs(&error))?.content);
        }
        let mut attempts = 0;
        let mut edits = to.edits.as_ref();
        loop {
            attempts += 1;
            let started = self.start_upload(writer, to.mount, &to.key).await?;
            let empty = Multipart {
                started,
                parts: Vec::new(),
            };
            match self
                .complete(
                    writer,
                    empty,
                    content,
                    (size, part_size),
                    (&condition, edits),
                    to.access,
                )
                .await
            {
                Err(error)
                    if !error.code.is_transient()
                        && error.code != Code::Stale
                        && edits.take().is_some() =>
                {
                    tracing::debug!(%error, "cannot reuse parts of an object; uploading all");
                }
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
        Multipart {
            mut started,
            mut parts,
        }: Multipart,
        content: &Arc<File>,
        (size, part_size): (u64, u64),
        (condition, edits): (&Precondition, Option<&Ranges>),
        access: AccessChange,
    ) -> Result<Fingerprint> {
        started.upload.access = access;
        let (upload, [has_reused, is_refused]) =
            (&started.upload, &[false; 2].map(AtomicBool::new));
        let starts = (0..size).step_by(part_size as usize).skip(parts.len());
        let rest = stream::iter(starts).map(|start| {
            let number = (start / part_size) as u32 + 1;
            let range = start..size.min(start + part_size);
            async move {
                if let (Precondition::Version(old), Some(edits)) = (condition, edits)
                    && range.end <= old.size
                    && edits.bytes(range.clone()) == 0
                    && !is_refused.load(Relaxed)
                {
                    let unchanged = PartContent::Copied {
                        original: None,
                        version: old,
                        range: range.clone(),
                    };
                    match writer.upload_part(upload, number, unchanged).await {
                        Ok(part) => {
                            has_reused.store(true, Relaxed);
                            return Ok(part);
                        }
                        Err(_) => is_refused.store(true, Relaxed),
                    }
                }
                self.upload_part(writer, upload, content, (number, range))
                    .await
            }
        });
        let stored = async {
            parts.append(&mut rest.buffered(self.parts_for(writer)).try_collect().await?);
            if has_reused.load(Relaxed) && listed_bytes(writer, upload).await != Some(size) {
                return Err(Error::new(
                    Code::Unsupported,
                    "the store does not confirm the sizes of the parts that it has copied",
                ));
            }
            let completed = writer
                .complete_upload(&started.upload, &parts, Some(condition))
                .await;
            Ok(completed.map_err(|error| from_ufs(&error))?.version)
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
        let part = if length <= large_part::MEMORY || !takes_streams(writer) {
            let _room = self.upload_room(length).await;
            let bytes = self.drafts.part(content, range).await?;
            writer.upload_part(upload, number, bytes.into()).await
        } else {
            let _room = self.upload_room(large_part::MEMORY).await;
            let part = FilePart {
                drafts: &self.drafts,
                content,
                range,
            };
            let large = PartContent::Sent(Content::Large(&part));
            writer.upload_part(upload, number, large).await
        };
        part.map_err(|error| from_ufs(&error))
    }

    /// Parts of one file that are under way at the same time.
    fn parts_for(&self, writer: &dyn StoreWriter) -> usize {
        let times = if takes_streams(writer) {
            PART_SIZE / large_part::MEMORY
        } else {
            1
        };
        (self.parts * times as usize).min(PARTS[1] as usize)
    }

    /// Waits until so many bytes, at most [`PART_SIZE`], may be in memory.
    pub(crate) async fn upload_room(&self, bytes: u64) -> Option<SemaphorePermit<'_>> {
        let permits = bytes.div_ceil(PERMIT) as u32;
        self.room.acquire_many(permits).await.ok()
    }
}

/// The size of all parts. A store that ignores the range of a copy would make a wrong object of them.
async fn listed_bytes(writer: &dyn StoreWriter, upload: &forebay_ufs::Upload) -> Option<u64> {
    let parts = writer.list_parts(upload).await.ok()?;
    Some(parts.iter().map(|part| part.size).sum())
}

/// Whether a part can be read while it is sent. Stores that limit the number of parts need that for large ones.
fn takes_streams(writer: &dyn StoreWriter) -> bool {
    writer.capabilities().limits != Limits::NONE
}

pub(crate) fn writer_of(store: &dyn UnderStore) -> Result<&dyn StoreWriter> {
    forebay_ufs::writer_of(store).map_err(|error| from_ufs(&error))
}
