//! Dirty files: those in mounts with `write=back` that their under store does not have yet (decision 25).
//!
//! The worker of the node that wrote a file, its *origin*, keeps a link and a record of it, sends replicas to other workers,
//! the *holders* ([`replicate`], [`holder`]), and decides when it is uploaded ([`queue`]). The FUSE host *owns* the file: it
//! may still change or rename it, so it commits it. A file whose owner is gone is an *orphan*, and any worker that has it
//! commits it ([`recovery`]). Uploads are conditional, so two may try at once.
//!
//! Version 0.2 also left records of files that programs had mapped, even of unchanged and of scratch files. They are
//! recovered like others, and stay while the files are open.

pub(crate) mod digest;
pub(crate) mod holder;
mod power_cut;
mod queue;
pub(crate) mod recovery;
mod replicate;
pub(crate) mod table;
mod turns;
pub(crate) mod unsent;

use crate::{
    engine::Engine,
    upload::{size, unreadable},
};
use bytes::Bytes;
use forebay_cache::Pending;
use forebay_client::{DraftRecord, Error, Keep, KeptDraft, Result};
use forebay_proto::v1::PendingFile;
use forebay_types::{Code, ContentId, Fingerprint, MountId, MountSpec, PAGE_SIZE, error::chain};
use jiff::Timestamp;
use prost::Message as _;
use std::{collections::BTreeMap, fs::File, sync::Arc};
use table::{Entry, random_id};

fn id_of(content: &File) -> Result<ContentId> {
    ContentId::of(content).map_err(|error| unreadable(&error))
}

/// Whether the lock of [`Engine::keep_draft`] is still held. `content` must be opened anew.
fn is_owned(content: &File) -> bool {
    content.try_lock().is_err() || content.unlock().is_err()
}

/// The path of a key in the cluster's tree.
fn path_of(mount_path: &str, key: &[u8]) -> Bytes {
    [mount_path.trim_end_matches('/').as_bytes(), b"/", key]
        .concat()
        .into()
}

fn from_cache(error: &forebay_cache::Error) -> Error {
    Error::new(error.code(), chain(error))
}

/// What holders have to know of a record. They recognize an upload of its content by the digest.
fn for_holders(row: &PendingFile) -> PendingFile {
    let mut row = row.clone();
    row.number = 0;
    if let Some(file) = &mut row.file {
        file.maybe_stored = false;
    }
    row
}

impl Engine {
    /// Reads the records that an earlier process has left.
    pub(crate) async fn load_pending(&self) -> Result<()> {
        self.read_records().await?;
        self.set_torn_files_aside().await
    }

    async fn read_records(&self) -> Result<()> {
        let store = self.store.clone();
        let found = self.disk.blocking(move || store.pending()).await;
        let mut table = self.pending.lock();
        // Beyond the numbers of records that only holders still have.
        table.next = Timestamp::now().as_nanosecond() as u64;
        for Pending { content, record } in found.map_err(|error| from_cache(&error))? {
            let row = PendingFile::decode(&record[..]).ok();
            let Some(row) =
                row.filter(|row| row.file.clone().and_then(DraftRecord::read).is_some())
            else {
                tracing::error!(
                    "the record of a file that the under store does not have is damaged: the content stays in the directory 'pending' of the cache"
                );
                continue;
            };
            if !row.is_replica {
                table.next = table.next.max(row.number + 1);
            }
            let entry = Entry::new(id_of(&content)?, row, size(&content)?);
            table.entries.insert(entry.content, entry);
        }
        Ok(())
    }

    /// Keeps a file until [`Engine::forget_draft`]. `false`: its under store has to have it now.
    pub(crate) async fn keep_draft(&self, content: Arc<File>, keep: Keep) -> Result<bool> {
        let (mount, id) = (keep.record.mount, id_of(&content)?);
        let (mounted, mount) = (self.written(mount).await?, self.present(mount));
        let spec = mounted.spec();
        let before = self
            .pending
            .lock()
            .entries
            .get(&id)
            .map(|entry| entry.row.clone());
        // With `write=through`, an `fsync` waits for the store in any case.
        let may_be_dirty =
            spec.writes_back() || !keep.is_durable && mounted.live.contains(&keep.record.key);
        if !may_be_dirty || spec.is_isolated() || self.pending.lock().is_draining {
            return Ok(false);
        }
        // Gets its credentials while the masters are reachable.
        self.sources.store_of(mount).await?;
        // The FUSE host and the keeper share this open file, so the lock lasts as long as one of them has it.
        content
            .try_lock_shared()
            .map_err(|error| unreadable(&error.into()))?;
        let Some(mut row) = before
            .clone()
            .or_else(|| self.new_row(mount, spec.copies()))
        else {
            return Ok(false);
        };
        [row.earlier, row.attempted] = self.earlier_contents(id, &keep.record).await?;
        (row.since_ns, row.is_clean) = (keep.since_ns, keep.is_clean);
        row.mount_path.clone_from(&spec.path);
        (row.uri, row.file, row.is_durable) =
            (spec.uri.clone(), Some(keep.record.into()), keep.is_durable);
        {
            let mut table = self.pending.lock();
            (row.number, row.incarnation) = (table.next, table.incarnation);
            table.next += 1;
        }
        self.note_extent(&content, &mut row).await?;
        let is_modified = keep.is_modified || before.is_none();
        if is_modified && !row.holders.is_empty() {
            digest::remember(&mut row.earlier, row.digest.take());
        }
        let mut own = row.clone();
        // To read a small file twice is cheaper than to write its record twice.
        if own.digest.is_none() && !own.holders.is_empty() && size(&content)? <= PAGE_SIZE {
            own.digest = Some(self.digest(&content).await?);
        }
        // First here, because holders drop what their origin does not know.
        if !self.put_pending(&content, &own, is_modified).await? {
            return Ok(false);
        }
        if !is_modified && (before.as_ref()).is_some_and(|it| for_holders(it) == for_holders(&row))
        {
            return Ok(true);
        }
        let begun = turns::now();
        let replicated = self.replicate(&content, &row).await;
        if before.is_none() {
            self.pending.lock().replicated(id, begun, turns::now());
        }
        match replicated {
            Ok(digest) if digest == own.digest => Ok(true),
            Ok(digest) => {
                self.put_pending(&content, &PendingFile { digest, ..row }, false)
                    .await
            }
            Err(error) => {
                tracing::info!(%error, "cannot replicate a dirty file; storing it now");
                match before {
                    Some(before) => drop(self.put_pending(&content, &before, false).await?),
                    None => self.forget_draft(content).await?,
                }
                Ok(false)
            }
        }
    }

    /// Fails unless `present` replaces a mount that the masters have lost. After a restart, only its dirty files describe that.
    pub(crate) async fn check_successor(&self, lost: MountId, present: MountId) -> Result<()> {
        self.sources.mounted(present).await?;
        let described = || {
            let table = self.pending.lock();
            let row = &table
                .entries
                .values()
                .find(|entry| entry.mount() == lost)?
                .row;
            self.writable_mount(&row.uri, &row.mount_path)
        };
        if self.present(lost) == present || described() == Some(present) {
            return Ok(());
        }
        Err(Error::new(
            Code::CrossMount,
            format!("mount {present} does not replace mount {lost}"),
        ))
    }

    /// `None`: there are too few workers.
    fn new_row(&self, mount: MountId, copies: usize) -> Option<PendingFile> {
        Some(PendingFile {
            id: random_id(),
            origin: self.sources.own.0,
            holders: self.sources.holders(mount, copies.saturating_sub(1))?,
            ..PendingFile::default()
        })
    }

    /// Writes a record, on this worker only. `false`: the tier cannot take the file.
    async fn put_pending(
        &self,
        content: &Arc<File>,
        row: &PendingFile,
        is_modified: bool,
    ) -> Result<bool> {
        let new = Entry::new(id_of(content)?, row.clone(), size(content)?);
        let (store, table, content) = (self.store.clone(), self.pending.clone(), content.clone());
        // One step, which is completed even if the caller gives up.
        let keep = move || {
            let is_kept =
                store.keep_pending(&content, &new.row.encode_to_vec(), new.row.is_durable)?;
            if is_kept {
                let mut table = table.lock();
                let entry = table.entries.entry(new.content).or_insert(new.clone());
                (entry.row, entry.size) = (new.row, new.size);
                entry.uploaded.take_if(|_| is_modified);
            }
            Ok(is_kept)
        };
        let kept = if row.is_durable {
            self.disk.blocking(keep).await
        } else {
            self.disk.run(keep).await
        };
        kept.map_err(|error| from_cache(&error))
    }

    /// Records the result of an upload, if the content is a dirty file.
    pub(crate) fn note_upload(&self, content: &File, result: &Result<Fingerprint>) {
        if let Ok(id) = id_of(content)
            && let Some(entry) = self.pending.lock().entries.get_mut(&id)
        {
            entry.uploaded = result.as_ref().ok().cloned();
            entry.error = result.as_ref().err().map(ToString::to_string);
        }
    }

    /// Removes a dirty file and its replicas: the under store has it, or nobody wants it.
    pub(crate) async fn forget_draft(&self, content: Arc<File>) -> Result<()> {
        let entry = self.pending.lock().entries.get(&id_of(&content)?).cloned();
        if let Some(entry) = entry {
            self.remove_replicas(&entry).await;
        }
        self.remove_pending(content).await
    }

    /// The same for an entry of the table.
    async fn forget_entry(&self, entry: &Entry) -> Result<()> {
        match self.open_pending(entry).await? {
            Some(content) => self.forget_draft(content).await,
            None => Ok(()),
        }
    }

    /// Removes a dirty file from this worker only.
    async fn remove_pending(&self, content: Arc<File>) -> Result<()> {
        let (store, table, id) = (self.store.clone(), self.pending.clone(), id_of(&content)?);
        let removed = self.disk.run(move || {
            table.lock().entries.remove(&id);
            store.remove_pending(&content)
        });
        removed.await.map_err(|error| from_cache(&error))
    }

    /// Opens the content of an entry. `None`: it was removed meanwhile, or is lost.
    async fn open_pending(&self, entry: &Entry) -> Result<Option<Arc<File>>> {
        let (store, id) = (self.store.clone(), entry.content);
        let opened = self.disk.run(move || store.open_pending(id)).await;
        let content = opened.map_err(|error| unreadable(&error))?;
        let mut table = self.pending.lock();
        if table
            .current(entry)
            .is_none_or(|now| content.is_none() && now.row.number != entry.row.number)
        {
            return Ok(None);
        }
        if content.is_none() {
            tracing::error!(key = %entry.key().escape_ascii(), "the cache tier has lost a dirty file; relying on its other copies");
            table.entries.remove(&id);
            table.incarnation = random_id();
        }
        Ok(content.map(Arc::new))
    }

    /// What a former process has kept for the under stores that are mounted, in the order in which it was written.
    pub(crate) async fn kept_drafts(&self) -> Result<Vec<KeptDraft>> {
        let entries = self.pending.lock().select(|entry| !entry.row.is_replica);
        let mut drafts = Vec::new();
        let mut elsewhere = BTreeMap::<&str, usize>::new();
        for entry in &entries {
            let Some((mount, path)) = self.mounted_again(&entry.row.uri, entry.mount()) else {
                if entry.row.uri == MountSpec::SCRATCH {
                    self.set_aside(entry, "its scratch mount was removed", false)
                        .await?;
                } else {
                    *elsewhere.entry(&entry.row.uri).or_default() += 1;
                }
                continue;
            };
            if entries.iter().any(|other| other.supersedes(entry)) {
                self.forget_entry(entry).await?;
            } else if let Some(content) = self.open_pending(entry).await?.and_then(Arc::into_inner)
                && let Some(record) = entry.row.file.clone().and_then(DraftRecord::read)
            {
                let path = path_of(&path, entry.key());
                // A program that has outlived its mount can still write in passthrough: the cache must not take that file.
                let adopted = record.adopted || is_owned(&content);
                drafts.push(KeptDraft {
                    since_ns: entry.row.since_ns,
                    is_durable: entry.row.is_durable,
                    record: DraftRecord {
                        mount,
                        adopted,
                        ..record
                    },
                    content,
                    path,
                });
            }
        }
        for (uri, files) in elsewhere {
            tracing::warn!(%uri, files, "files wait in the cache until this under store is mounted again, so that it can be written");
        }
        Ok(drafts)
    }

    /// The mount that clients can change, and its path. That of an under store may have got another number since `before`.
    fn mounted_again(&self, uri: &str, before: MountId) -> Option<(MountId, String)> {
        let view = self.sources.view();
        let mounts = view.mounts.iter();
        let mut mounts = mounts.filter(|(id, mounted)| {
            let spec = mounted.spec();
            spec.has_store(uri) && (spec.is_writable() || (spec.is_scratch() && **id == before))
        });
        let first = mounts.clone().next();
        let found = mounts.find(|(id, _)| **id == before).or(first)?;
        Some((*found.0, found.1.spec().path.clone()))
    }
}
