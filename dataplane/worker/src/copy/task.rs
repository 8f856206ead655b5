//! Stores one copy, reads it back, and compares the CRC32C of each part with that of the source.

use super::{
    leader::Leader,
    object::{Object, Slice, steps},
};
use crate::{
    engine::Engine,
    source::{REQUEST_MEMORY, from_ufs},
    upload::{incomplete::Incomplete, writer_of},
};
use forebay_client::{Error, Result, Upload};
use forebay_proto::v1::{CopyEvent, CopyTask, copy_event::Kind, copy_task::Store};
use forebay_types::{
    AccessChange, Code, FileRef, Fingerprint, MountId, SCRATCH_PREFIX, ShownMount, Side,
};
use forebay_ufs::{
    Content, Deletion, Description, NewObject, PART_SIZE, Part, PartContent, PropertiesFrom,
    StoreWriter, UnderStore,
};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::try_join, stream};
use std::{io::Write as _, ops::Range, sync::Arc};
use tokio::sync::OnceCell;

/// Bytes of the parts that a store copies by itself, and how many it gets at a time.
const COPIED_PART: u64 = 128 << 20;
const COPIED_PARTS: usize = 8;

/// Ranges of the source with their CRC32C.
type Sums = Vec<(Range<u64>, u32)>;

/// Returns the last event.
pub(super) async fn run(
    engine: &Arc<Engine>,
    task: CopyTask,
    leader: &Leader,
) -> Result<CopyEvent> {
    let from = side_of(task.source_store());
    let side = side_of(task.store());
    let invalid = || Error::new(Code::InvalidArgument, "the task is incomplete");
    let file = FileRef::try_from(task.source.ok_or_else(invalid)?).map_err(|_| invalid())?;
    if task.is_held {
        let stored = super::held::upload(engine, file, task.key, task.replaces.map(Into::into));
        return Ok(CopyEvent {
            copy: Some(stored.await?.into()),
            ..CopyEvent::default()
        });
    }
    let generation = |at: usize| task.generations.last_chunk::<2>().map(|both| both[at]);
    let mount = MountId(task.mount);
    let store = open(engine, file.mount, from, generation(0)).await?;
    let mounted = engine.sources.mounted(mount).await?;
    let copy = Task {
        engine,
        leader,
        source: Object {
            engine,
            store,
            file,
        },
        store: open(engine, mount, side, generation(1)).await?,
        spec: mounted.spec(),
        original: OnceCell::new(),
        side,
        to: Upload {
            mount,
            key: task.key,
            replaces: task.replaces.map(Into::into),
            is_streamed: false,
            is_exclusive: false,
            edits: None,
            access: AccessChange {
                mode: task.mode.map(|mode| (mode & 0o777) as u16),
                ..AccessChange::default()
            },
        },
    };
    if let Some(to) = task.put {
        let target = copy.store.as_deref().ok_or_else(invalid)?;
        let stored = copy
            .source
            .put(task.start..task.end, target, to)
            .boxed()
            .await?;
        return Ok(CopyEvent {
            copy: Some(stored.content.into()),
            encryption: stored.encryption,
            ..CopyEvent::default()
        });
    }
    let version = if task.only_compare {
        copy.compare(copy.to.replaces.clone().ok_or_else(invalid)?)
            .await?
    } else {
        Some(copy.store().await?)
    };
    let writer = copy.store.as_ref().and_then(|store| store.writer());
    let dropped = writer
        .zip(copy.original.get())
        .into_iter()
        .flat_map(|(writer, original)| writer.relation(original).drops);
    Ok(CopyEvent {
        copy: version.map(Into::into),
        dropped: dropped.map(str::to_owned).collect(),
        ..CopyEvent::default()
    })
}

fn side_of(store: Store) -> Option<Side> {
    match store {
        Store::Both => None,
        Store::Primary => Some(Side::Primary),
        Store::Secondary => Some(Side::Secondary),
    }
}

/// The store of a mount, or one of its two; `None` for a scratch mount.
async fn open(
    engine: &Engine,
    mount: MountId,
    side: Option<Side>,
    generation: Option<u64>,
) -> Result<Option<Arc<dyn UnderStore>>> {
    let mut mounted = engine.sources.mounted(mount).await?;
    if mounted.spec().is_scratch() {
        return Ok(None);
    }
    let store = engine.sources.open(&mut mounted).await?;
    let chosen = side
        .map_or(Some(&store), |side| store.side(side))
        .filter(|_| generation.is_none_or(|wanted| wanted == mounted.generation))
        .ok_or_else(|| {
            engine.sources.suspect();
            Error::new(
                Code::Unavailable,
                "the worker does not know the present stores of the mount yet",
            )
        })?;
    Ok(Some(chosen.clone()))
}

struct Task<'a> {
    engine: &'a Arc<Engine>,
    leader: &'a Leader,
    source: Object<'a>,
    original: OnceCell<Description>,
    to: Upload,
    /// These three are about the target.
    store: Option<Arc<dyn UnderStore>>,
    spec: &'a ShownMount,
    side: Option<Side>,
}

impl Task<'_> {
    async fn original(&self) -> Result<&Description> {
        self.original
            .get_or_try_init(|| self.source.describe())
            .await
    }

    /// The mode that the store of the source has goes before that of the masters.
    fn access(&self, original: &Description) -> AccessChange {
        if original.has_mode() {
            AccessChange::default()
        } else {
            self.to.access
        }
    }

    fn all(&self) -> Range<u64> {
        0..self.source.file.size()
    }

    /// Whether the copy takes the place of a good version before it is read back. Then the store has to check it, too.
    fn hides_a_version(&self) -> bool {
        self.to.replaces.is_some() || self.side == Some(Side::Primary)
    }

    /// The leader has permitted all steps of a small object in advance.
    async fn ask(&self, kind: Kind, range: &Range<u64>) -> Result<()> {
        if self.all().end <= PART_SIZE {
            return Ok(());
        }
        self.leader.ask(kind, range.end - range.start).await
    }

    async fn compare(&self, version: Fingerprint) -> Result<Option<Fingerprint>> {
        let mut sums = Sums::new();
        for range in steps(self.all(), PART_SIZE) {
            self.ask(Kind::Part, &range).await?;
            sums.push((range.clone(), self.checksum(&self.source, range).await?));
        }
        Ok(self.matches(&version, sums).await?.then_some(version))
    }

    async fn checksum(&self, object: &Object<'_>, range: Range<u64>) -> Result<u32> {
        let in_memory = if object.store.is_some() {
            REQUEST_MEMORY
        } else {
            PART_SIZE
        };
        let _room = self
            .engine
            .uploads
            .upload_room(in_memory.min(range.end - range.start))
            .await;
        object.checksum(range).await
    }

    /// Reads a version of the target back.
    async fn matches(&self, version: &Fingerprint, sums: Sums) -> Result<bool> {
        if version.size != self.all().end {
            return Ok(false);
        }
        let key = if self.store.is_some() {
            self.to.key.clone()
        } else {
            SCRATCH_PREFIX.into()
        };
        let copy = &Object {
            engine: self.engine,
            store: self.store.clone(),
            file: FileRef::new(self.source.file.id, self.to.mount, key, version.clone()),
        };
        let parts = stream::iter(sums)
            .map(|(range, sum)| async move { Ok(self.checksum(copy, range).await? == sum) });
        parts
            .buffer_unordered(self.engine.uploads.parts)
            .try_all(std::future::ready)
            .boxed()
            .await
    }

    async fn store(&self) -> Result<Fingerprint> {
        let writer = self.store.as_deref().map(writer_of).transpose()?;
        if let Some(writer) = writer
            && self.all().end > PART_SIZE
            && writer.capabilities().copies_parts
            && writer.relation(self.original().await?).can_copy
        {
            match self.store_inside(writer).boxed().await {
                Err(error)
                    if matches!(
                        error.code,
                        Code::Unsupported | Code::PermissionDenied | Code::InvalidArgument
                    ) =>
                {
                    tracing::debug!(%error, "a copy passes through this worker");
                }
                stored => return stored,
            }
        }
        let (stored, sums) = match writer {
            None => self.store_scratch().await?,
            Some(writer) if self.all().end <= PART_SIZE => self.store_whole(writer).await?,
            Some(writer) => self.store_parts(writer).await?,
        };
        self.ask(Kind::Stored, &self.all()).await?;

        if self.matches(&stored, sums).await? {
            return Ok(stored);
        }
        self.discard(writer, &stored).await
    }

    /// Deletes a wrong copy, and fails.
    async fn discard(
        &self,
        writer: Option<&dyn StoreWriter>,
        stored: &Fingerprint,
    ) -> Result<Fingerprint> {
        if let Some(writer) = writer {
            writer
                .delete(&self.to.key, Deletion::Only(stored))
                .await
                .map_err(|error| from_ufs(&error))?;
        }
        let text = "the copy differs from its source, and was deleted: check the target store and the network";
        Err(Error::new(Code::Corrupt, text))
    }

    async fn store_whole(&self, writer: &dyn StoreWriter) -> Result<(Fingerprint, Sums)> {
        let _room = self.engine.uploads.upload_room(self.all().end).await;
        let ((bytes, sum), original) =
            try_join(self.source.read(self.all()), self.original()).await?;
        let condition = self.to.replaces.clone().into();
        let copy = NewObject {
            access: self.access(original),
            ..NewObject::new(&self.to.key, bytes, &condition).copy_of(original)
        };
        let stored = writer.put(copy).await;
        Ok((
            stored.map_err(|error| from_ufs(&error))?.content,
            vec![(self.all(), sum)],
        ))
    }

    fn part_size(&self, writer: &dyn StoreWriter) -> Result<u64> {
        writer
            .capabilities()
            .limits
            .part_size(self.all().end)
            .map_err(|error| from_ufs(&error))
    }

    /// No byte leaves the store, so none is read back.
    async fn store_inside(&self, writer: &dyn StoreWriter) -> Result<Fingerprint> {
        let FileRef {
            key, fingerprint, ..
        } = &self.source.file;
        let ranges = steps(self.all(), self.part_size(writer)?.max(COPIED_PART));
        let started = self.start_upload(writer).await?;
        let upload = &started.upload;
        let parts = async {
            let copy = |(range, number)| async move {
                self.ask(Kind::Part, &range).await?;
                let content = PartContent::Copied {
                    original: upload.original.as_deref(),
                    version: fingerprint,
                    range,
                };
                writer
                    .upload_part(upload, number, content)
                    .await
                    .map_err(|error| from_ufs(&error))
            };
            let parts = stream::iter(ranges.zip(1..))
                .map(copy)
                .buffered(COPIED_PARTS)
                .try_collect()
                .boxed()
                .await?;
            // Some stores ignore the conditions of parts.
            if let Some(store) = &self.source.store
                && store
                    .version(key)
                    .await
                    .map_err(|error| from_ufs(&error))?
                    .as_ref()
                    != Some(fingerprint)
            {
                return Err(Error::new(
                    Code::Stale,
                    "it has changed while it was copied",
                ));
            }
            Ok(parts)
        };
        let parts = parts.await;
        let stored = self.end_upload(writer, started, parts).await?;
        self.ask(Kind::Stored, &self.all()).await?;
        if stored.size == fingerprint.size {
            Ok(stored)
        } else {
            self.discard(Some(writer), &stored).await
        }
    }

    async fn store_parts(&self, writer: &dyn StoreWriter) -> Result<(Fingerprint, Sums)> {
        let ranges = steps(self.all(), self.part_size(writer)?);
        let started = self.start_upload(writer).await?;
        let mut sums = Sums::new();
        let parts = stream::iter(ranges.zip(1..))
            .map(|(range, number)| self.store_part(writer, &started.upload, number, range));
        let parts = parts
            .buffered(self.engine.uploads.parts)
            .map_ok(|(part, sum)| {
                sums.push(sum);
                part
            })
            .try_collect()
            .boxed()
            .await;
        Ok((self.end_upload(writer, started, parts).await?, sums))
    }

    async fn start_upload(&self, writer: &dyn StoreWriter) -> Result<Incomplete> {
        let original = self.original().await?;
        let created = writer.create_upload(&self.to.key, PropertiesFrom::Original(original));
        let mut created = created.await.map_err(|error| from_ufs(&error))?;
        created.access = self.access(original);
        let side = self.side.unwrap_or(Side::Primary);
        Ok(self
            .engine
            .uploads
            .record_upload((self.to.mount, self.spec), side, created)
            .await)
    }

    /// Completes an upload, or aborts it after an error.
    async fn end_upload(
        &self,
        writer: &dyn StoreWriter,
        started: Incomplete,
        parts: Result<Vec<Part>>,
    ) -> Result<Fingerprint> {
        let stored = async {
            let parts = parts?;
            self.ask(Kind::Ready, &self.all()).await?;
            let condition = self.to.replaces.clone().into();
            let completed = writer.complete_upload(&started.upload, &parts, Some(&condition));
            Ok(completed.await.map_err(|error| from_ufs(&error))?.version)
        };
        let stored = stored.await;
        match stored {
            Ok(_) => self.engine.uploads.end_upload(started).await,
            Err(_) => self.engine.uploads.abort_upload(writer, started).await,
        }
        stored
    }

    async fn store_part(
        &self,
        writer: &dyn StoreWriter,
        upload: &forebay_ufs::Upload,
        number: u32,
        range: Range<u64>,
    ) -> Result<(Part, (Range<u64>, u32))> {
        self.ask(Kind::Part, &range).await?;
        let length = range.end - range.start;
        let _room = self.engine.uploads.upload_room(length.min(PART_SIZE)).await;
        let slice = Slice(&self.source, range.clone());
        let (content, sum) = if length > PART_SIZE {
            let sum = self.source.checksum(range.clone()).await?;
            (PartContent::Sent(Content::Large(&slice)), sum)
        } else {
            match self.source.read(range.clone()).await? {
                (bytes, sum) if self.hides_a_version() => (bytes.into(), sum),
                (bytes, sum) => (PartContent::Unchecked(bytes), sum),
            }
        };
        let part = writer.upload_part(upload, number, content).await;
        Ok((part.map_err(|error| from_ufs(&error))?, (range, sum)))
    }

    async fn store_scratch(&self) -> Result<(Fingerprint, Sums)> {
        let content = Arc::new(self.engine.drafts.create_draft(self.to.mount).await?);
        let mut sums = Sums::new();
        for range in steps(self.all(), PART_SIZE) {
            self.ask(Kind::Part, &range).await?;
            let _room = self
                .engine
                .uploads
                .upload_room(range.end - range.start)
                .await;
            let ((bytes, sum), mut draft) =
                (self.source.read(range.clone()).await?, content.clone());
            // Synced, because the source may be deleted next.
            let write = move || draft.write_all(&bytes).and_then(|()| draft.sync_data());
            self.engine.disk.blocking(write).await.map_err(|error| {
                Error::new(
                    Code::NoSpace,
                    format!("the disk of the worker cannot take the file: {error}"),
                )
            })?;
            sums.push((range, sum));
        }
        Ok((
            self.engine.drafts.keep_scratch(&content, &self.to).await?,
            sums,
        ))
    }
}
