//! Dirty files: those that workers hold until their under store has them (`docs/internals/writing.md`).
//!
//! The worker of the node that wrote a file, its *origin*, keeps a link and a record of it, and sends replicas to other
//! workers, the *holders* ([`crate::replica`]). The FUSE host *owns* the file until it publishes it. From then on, the
//! leader decides when it is uploaded and deleted ([`held`]). A file whose owner has ended before that is an *orphan*, and
//! any worker that has it uploads it ([`recovery`]). Uploads are conditional, so two may try at once.
//!
//! Version 0.2 also left records of files that programs had mapped, even of unchanged and of scratch files. They are
//! recovered like others, and stay while the files are open.

mod denials;
pub(crate) mod digest;
pub(crate) mod held;
mod keep;
mod power_cut;
mod queue;
pub(crate) mod recovery;

pub(crate) mod table;
pub(crate) mod unsent;

use crate::{
    draft::{Drafts, size, unreadable},
    metrics::Metrics,
    replica::{content, origin::Holders},
    source::Sources,
};
use bytes::Bytes;
use denials::Denials;
use forebay_cache::{DirtyFile, Store};
use forebay_client::{DraftRecord, Error, KeptDraft, Master, Result, disk::Disk};
use forebay_concurrency::Locks;
use forebay_proto::v1::PendingFile;
use forebay_types::{Code, ContentId, Fingerprint, MountId, MountSpec, error::chain};
use jiff::Timestamp;
use parking_lot::Mutex;
use prost::Message as _;
use std::{
    collections::BTreeMap,
    fs::File,
    sync::{Arc, OnceLock},
    time::Instant,
};
use table::{Entry, Table, random_id};
use tokio::sync::RwLock;

pub(crate) fn id_of(content: &File) -> Result<ContentId> {
    ContentId::of(content).map_err(|error| unreadable(&error))
}

/// Whether the lock of [`Dirty::keep_draft`] is still held. `content` must be opened anew.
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

/// The records of the dirty files of this node, and of the replicas that it holds.
pub(crate) struct Dirty {
    store: Arc<Store>,
    sources: Arc<Sources>,
    disk: Disk,
    drafts: Arc<Drafts>,
    pub(crate) holders: Arc<Holders>,
    pub(crate) table: Arc<Mutex<Table>>,
    /// Shared while a replica changes, exclusive while replicas become orphans.
    pub(crate) takeover: RwLock<()>,
    /// Held while the record of a file of this node changes or ends.
    changing: Locks<ContentId>,
    denials: Mutex<Denials>,
    pub(crate) master: OnceLock<Master>,
}

impl Dirty {
    pub(crate) fn new(drafts: Arc<Drafts>, metrics: Metrics) -> Dirty {
        Dirty {
            store: drafts.store.clone(),
            sources: drafts.sources.clone(),
            disk: drafts.disk.clone(),
            holders: Arc::new(Holders::new(drafts.clone(), metrics)),
            table: drafts.held.clone(),
            drafts,
            changing: Locks::default(),
            denials: Mutex::default(),
            master: OnceLock::new(),
            takeover: RwLock::default(),
        }
    }

    /// Reads the records that an earlier process has left.
    pub(crate) async fn load(&self) -> Result<()> {
        self.read_records().await?;
        self.set_torn_files_aside().await?;
        let entries = self
            .table
            .lock()
            .select(|it| !it.row.is_replica && it.row.content != 0);
        for entry in entries {
            if let Some(content) = self.open(&entry).await?.filter(|it| !is_owned(it)) {
                self.require_intact(&entry, &content).await?;
            }
        }
        Ok(())
    }

    async fn read_records(&self) -> Result<()> {
        let store = self.store.clone();
        let found = self.disk.blocking(move || store.dirty.recover()).await;
        let mut table = self.table.lock();
        // Beyond the numbers of records that only holders still have.
        table.next = Timestamp::now().as_nanosecond() as u64;
        for DirtyFile { content, record } in found.map_err(|error| from_cache(&error))? {
            let row = PendingFile::decode(&record[..]).ok();
            let Some(mut row) =
                row.filter(|row| row.file.clone().and_then(DraftRecord::read).is_some())
            else {
                tracing::error!(
                    "the record of a file that the under store does not have is damaged: the content stays in the directory 'pending' of the cache"
                );
                continue;
            };
            if let Some(digest) = row.digest.filter(|_| row.is_replica) {
                content::apply(&content, &std::mem::take(&mut row.patches), digest.size)
                    .map_err(|error| unreadable(&error))?;
            }
            if !row.is_replica {
                table.next = table.next.max(row.number + 1);
            }
            let entry = Entry::new(id_of(&content)?, row, size(&content)?);
            table.put(entry);
        }
        Ok(())
    }

    /// Fails unless `present` replaces a mount that the masters have lost. After a restart, only its dirty files describe that.
    pub(crate) async fn check_successor(&self, lost: MountId, present: MountId) -> Result<()> {
        self.sources.mounted(present).await?;
        let described = || {
            let table = self.table.lock();
            let row = &table
                .entries
                .values()
                .find(|entry| entry.mount() == lost)?
                .row;
            self.drafts
                .writable_mount(&row.uri, &row.service, &row.mount_path)
        };
        if self.drafts.present(lost) == present || described() == Some(present) {
            return Ok(());
        }
        Err(Error::new(
            Code::CrossMount,
            format!("mount {present} does not replace mount {lost}"),
        ))
    }

    /// Whether a file may wait on this worker.
    pub(crate) fn has_room(&self, content: &File, row: &PendingFile) -> Result<bool> {
        let is_admitted = self
            .table
            .lock()
            .has_room_for(id_of(content)?, row.is_replica);
        Ok(is_admitted && self.store.dirty.has_room(content, row.is_durable))
    }

    /// Writes a record, on this worker only. `false`: the tier cannot name the file.
    pub(crate) async fn put(
        &self,
        content: &Arc<File>,
        row: &PendingFile,
        is_modified: bool,
    ) -> Result<bool> {
        let mut new = Entry::new(id_of(content)?, row.clone(), size(content)?);
        let store = self.store.clone();
        let table = self.table.clone();
        let content = content.clone();
        // One step, which is completed even if the caller gives up.
        let keep = move || {
            let is_kept =
                store
                    .dirty
                    .keep(&content, &new.row.encode_to_vec(), new.row.is_durable)?;
            if is_kept {
                let mut table = table.lock();
                new.row.patches.clear();
                let entry = match table.remove(new.content) {
                    Some(old) => Entry {
                        row: new.row,
                        size: new.size,
                        uploaded: old.uploaded.filter(|_| !is_modified),
                        ..old
                    },
                    None => new,
                };
                table.put(entry);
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
            && let Some(entry) = self.table.lock().entries.get_mut(&id)
        {
            entry.uploaded = result.as_ref().ok().cloned();
            entry.error = result.as_ref().err().map(ToString::to_string);
            let upload = result.as_ref().map(drop).map_err(|error| error.code);
            let mut denials = self.denials.lock();
            denials.note(entry.mount(), upload, Instant::now());
        }
    }

    /// Removes a dirty file and its replicas: the under store has it, or nobody wants it.
    pub(crate) async fn forget_draft(&self, content: Arc<File>) -> Result<()> {
        let id = id_of(&content)?;
        let _alone = self.changing.take(id).await;
        let entry = self.table.lock().entries.get(&id).cloned();
        if let Some(entry) = entry
            && !self
                .holders
                .remove(&entry.row, entry.uploaded.is_some())
                .await
            && entry.row.incarnation != self.table.lock().incarnation
        {
            self.holders.remove_later(&entry.row);
        }
        self.remove(content).await
    }

    /// Removes the dirty file of a table entry, and its replicas.
    pub(crate) async fn forget_entry(&self, entry: &Entry) -> Result<()> {
        match self.open(entry).await? {
            Some(content) => self.forget_draft(content).await,
            None => Ok(()),
        }
    }

    /// Removes a dirty file from this worker only.
    pub(crate) async fn remove(&self, content: Arc<File>) -> Result<()> {
        let store = self.store.clone();
        let table = self.table.clone();
        let id = id_of(&content)?;
        let removed = self.disk.run(move || {
            table.lock().end(id);
            store.dirty.remove(&content)
        });
        removed.await.map_err(|error| from_cache(&error))
    }

    /// Opens the content of an entry. `None`: it was removed meanwhile, or is lost.
    pub(crate) async fn open(&self, entry: &Entry) -> Result<Option<Arc<File>>> {
        let store = self.store.clone();
        let id = entry.content;
        let opened = self.disk.run(move || store.dirty.open(id)).await;
        let content = opened.map_err(|error| unreadable(&error))?;
        let mut table = self.table.lock();
        if table
            .current(entry)
            .is_none_or(|now| content.is_none() && now.row.number != entry.row.number)
        {
            return Ok(None);
        }
        if content.is_none() {
            tracing::error!(key = %entry.key().escape_ascii(), "the cache tier has lost a dirty file; relying on its other copies");
            table.remove(id);
            table.incarnation = random_id();
        }
        Ok(content.map(Arc::new))
    }

    /// What a former process has kept and not published for the under stores that are mounted, in the order in which it was written.
    pub(crate) async fn kept_drafts(&self) -> Result<Vec<KeptDraft>> {
        let own = self.table.lock().select(|entry| !entry.row.is_replica);
        let entries = self.unpublished(own.clone()).await?;
        let mut drafts = Vec::new();
        let mut elsewhere = BTreeMap::<&str, usize>::new();
        for entry in &entries {
            let uri = &entry.row.uri;
            let Some((mount, path)) = self.mounted_again(&entry.row, entry.mount()) else {
                if uri == MountSpec::SCRATCH {
                    self.set_aside(entry, "its scratch mount was removed", false)
                        .await?;
                } else if self.is_written(uri) {
                    let why = format!("it may have been written for {uri} on another service");
                    self.set_aside(entry, &why, false).await?;
                } else {
                    *elsewhere.entry(uri).or_default() += 1;
                }
                continue;
            };
            if !entry.has_name() || own.iter().any(|other| other.supersedes(entry)) {
                self.forget_entry(entry).await?;
            } else if let Some(content) = self.open(entry).await?.and_then(Arc::into_inner)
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
            tracing::warn!(%uri, files, "files wait in the cache until this under store is mounted again with the option write");
        }
        Ok(drafts)
    }

    /// Whether a writable mount has this URI, on any service.
    fn is_written(&self, uri: &str) -> bool {
        let view = self.sources.view();
        let mut specs = view.mounts.values().map(|mounted| mounted.spec());
        specs.any(|spec| spec.has_store(uri) && spec.is_writable())
    }

    /// The mount that clients can change, and its path. That of an under store may have got another number since `before`.
    fn mounted_again(&self, row: &PendingFile, before: MountId) -> Option<(MountId, String)> {
        let PendingFile { uri, service, .. } = row;
        let view = self.sources.view();
        let mounts = view.mounts.iter();
        let mut mounts = mounts.filter(|(id, mounted)| {
            let spec = mounted.spec();
            // The records of version 0.5 name no service, so only their own mount is known to have it.
            let is_known =
                **id == before || !service.is_empty() || mounted.service_of(uri).is_empty();
            is_known
                && mounted.has_store(uri, service)
                && (spec.is_writable() || (spec.is_scratch() && **id == before))
        });
        let first = mounts.clone().next();
        let found = mounts.find(|(id, _)| **id == before).or(first)?;
        Some((*found.0, found.1.spec().path.clone()))
    }
}
