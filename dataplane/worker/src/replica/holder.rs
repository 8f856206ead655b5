//! Keeps replicas of the dirty files of other workers.

use super::{
    content::{self, Base, Change},
    refused,
    stages::Staged,
    sums::Sums,
};
use crate::{
    dirty::{Dirty, id_of, table::Entry},
    draft::{Drafts, size},
};
use bytes::Bytes;
use forebay_client::{Changes, DraftRecord, Error, Result};
use forebay_concurrency::Locks;
use forebay_proto::v1::{Delta, PendingFile, RemoveReplicaRequest};
use forebay_types::{Code, MountId};
use std::{fs::File, sync::Arc};
use tokio::sync::{OwnedRwLockWriteGuard, RwLockReadGuard};

pub(crate) struct Replicas {
    pub(crate) drafts: Arc<Drafts>,
    pub(super) dirty: Arc<Dirty>,
    /// By the ids of the replicas that are changing. A call that its origin has given up may still run.
    changing: Locks<u64>,
}

pub(super) fn differs() -> Error {
    Error::new(
        Code::Stale,
        "the changes do not fit the replica: send all of it",
    )
}

impl Replicas {
    pub(super) fn new(drafts: Arc<Drafts>, dirty: Arc<Dirty>) -> Replicas {
        Replicas {
            drafts,
            dirty,
            changing: Locks::default(),
        }
    }

    /// The replica of a file. There are two while it is being replaced, and after a crash at that moment.
    fn replicas(&self, id: u64) -> Vec<Entry> {
        let mut found = self.dirty.table.lock().with_id(id);
        found.retain(|entry| entry.row.is_replica);
        found
    }

    /// Keeps other calls and a takeover away from a replica.
    async fn lock(&self, id: u64) -> (OwnedRwLockWriteGuard<()>, RwLockReadGuard<'_, ()>) {
        let lock = self.changing.take(id).await;
        (lock, self.dirty.takeover.read().await)
    }

    /// A certificate is not enough to have objects stored: a worker that the masters admit must know the random id.
    pub(crate) async fn confirm(&self, origin: u64, id: u64) -> Result<()> {
        if self
            .dirty
            .holders
            .check(origin, vec![id])
            .await
            .is_none_or(|origin| origin.kept.is_empty())
        {
            self.drafts.sources.suspect();
            return Err(refused("its origin does not confirm it"));
        }
        Ok(())
    }

    /// The record as this worker keeps it, and its mount.
    pub(crate) async fn admit(&self, row: PendingFile) -> Result<(PendingFile, MountId)> {
        let record = row.file.clone().and_then(DraftRecord::read);
        let sources = &self.drafts.sources;
        let mount = self.drafts.present(
            record
                .ok_or_else(|| refused("its record is invalid"))?
                .mount,
        );
        let mounted = sources.mounted(mount).await?;
        if !mounted.spec().has_dirty_files()
            || mounted.spec().is_isolated()
            || row.origin == sources.own.0
        {
            return Err(refused("its mount has no replicas here"));
        }
        // The origin must not choose where an unsent file is retried.
        Ok((
            PendingFile {
                is_replica: true,
                holders: Vec::new(),
                patches: Vec::new(),
                mount_path: mounted.spec().path.clone(),
                service: mounted.service_of(&row.uri).to_owned(),
                ..row
            },
            mount,
        ))
    }

    /// The replicas that a record would replace. Fails if it must not.
    pub(crate) fn replaceable(&self, row: &PendingFile) -> Result<Vec<Entry>> {
        let before = self.replicas(row.id);
        let table = self.dirty.table.lock();
        if table.is_draining {
            Err(refused("this worker is stopping"))
        } else if table.with_id(row.id).iter().any(|it| !it.row.is_replica)
            || table.recovered.contains(&row.id)
            || before.iter().any(|entry| entry.is_orphan)
        {
            Err(refused("this worker has taken the file over"))
        } else if before.iter().any(|entry| entry.row.number > row.number) {
            Err(refused("it is outdated"))
        } else {
            Ok(before)
        }
    }

    /// Gives a replica a record, and a content unless that stays.
    pub(crate) async fn replace(
        &self,
        row: &PendingFile,
        mut content: Option<Arc<File>>,
    ) -> Result<()> {
        let _alone = self.lock(row.id).await;
        let before = self.replaceable(row)?;
        if content.is_none()
            && let Some(same) = before.last().filter(|entry| entry.row.digest == row.digest)
        {
            content = self.dirty.open(same).await?;
        }
        self.record(
            row,
            &content.ok_or_else(|| refused("its content is missing"))?,
            &before,
        )
        .await
    }

    async fn record(&self, row: &PendingFile, content: &Arc<File>, before: &[Entry]) -> Result<()> {
        if !(self.dirty.has_room(content, row)? && self.dirty.put(content, row, true).await?) {
            return Err(refused("too many dirty files"));
        }
        let id = id_of(content)?;
        for entry in before.iter().filter(|entry| entry.content != id) {
            self.dirty.forget_entry(entry).await?;
        }
        Ok(())
    }

    /// Gives a replica the content that a delta describes. It must not be cancelled.
    pub(super) async fn seal(
        &self,
        (mut row, mount): (PendingFile, MountId),
        delta: Delta,
        staged: Option<Staged>,
    ) -> Result<()> {
        let digest = row
            .digest
            .filter(|it| it.size <= self.drafts.store.dirty.largest_tier() / 2)
            .ok_or_else(|| refused("it is too large"))?;
        let size = digest.size;
        let disk = &self.drafts.disk;
        let change = Some(Change {
            staged,
            patches: delta.patches,
            size,
        })
        .filter(Change::is_valid)
        .ok_or_else(|| refused("its changes are invalid"))?;
        let verified = |sums: std::io::Result<Sums>| {
            Some(sums.map_err(refused)?)
                .filter(|sums| sums.total() == (digest, delta.hash))
                .ok_or_else(differs)
        };
        let _alone = self.lock(row.id).await;
        let before = self.replaceable(&row)?;
        let mut base = if delta.has_base {
            self.base(&row, before.last()).await?
        } else {
            None
        };

        let sums =
            if let Some(base) = base.take_if(|base| !before.is_empty() && change.fits_into(base)) {
                let content = base.content.clone();
                let sealed = base.size;
                row.patches.clone_from(&change.patches);
                let recorded = async {
                    let sums = verified(disk.blocking(move || change.prepare_in(base)).await)?;
                    self.record(&row, &content, &before).await.map(|()| sums)
                }
                .await;
                let is_recorded = self
                    .replicas(row.id)
                    .iter()
                    .any(|entry| entry.row.number == row.number && entry.row.digest == row.digest);
                let (target, (patches, size)) = (
                    content.clone(),
                    if is_recorded {
                        (std::mem::take(&mut row.patches), size)
                    } else {
                        (Vec::new(), sealed)
                    },
                );
                if let Err(error) = disk
                    .blocking(move || content::apply(&target, &patches, size))
                    .await
                {
                    self.dirty.remove(content).await?;
                    return Err(refused(error));
                }
                self.note(row.id, size, None);
                recorded?
            } else {
                let content = match &change.staged {
                    Some(staged) => staged.content.clone(),
                    None => Arc::new(self.drafts.create_draft(mount).await?),
                };
                let target = content.clone();
                let sums = verified(disk.sized(size, move || change.build(&target, base)).await)?;
                self.record(&row, &content, &before).await?;
                sums
            };
        self.note(row.id, size, Some(Arc::new(sums)));
        Ok(())
    }

    fn note(&self, id: u64, size: u64, sums: Option<Arc<Sums>>) {
        if let Some(latest) = self.replicas(id).pop()
            && let Some(entry) = self.dirty.table.lock().current(&latest)
        {
            (entry.size, entry.sums) = (size, sums);
        }
    }

    /// The file's own replica, or else the last content that its origin had under its key.
    async fn base(&self, row: &PendingFile, own: Option<&Entry>) -> Result<Option<Base>> {
        if let Some(own) = own {
            return Ok(self.dirty.open(own).await?.map(|content| Base {
                content,
                size: own.size,
                sums: own.sums.as_deref().cloned().unwrap_or_default(),
            }));
        }
        let name = name_of(row);
        let other = self
            .dirty
            .table
            .lock()
            .with_key(&name.2)
            .into_iter()
            .rfind(|entry| name_of(&entry.row) == name);
        let content = match other {
            Some(other) => self.dirty.open(&other).await?,
            None => None,
        };
        let base = |content: Arc<File>| {
            Ok(Base {
                size: size(&content)?,
                content,
                sums: Sums::default(),
            })
        };
        content
            .or_else(|| self.drafts.bases.take(&name))
            .map(base)
            .transpose()
    }

    pub(super) async fn remove(
        &self,
        RemoveReplicaRequest {
            id,
            number,
            is_stored,
        }: RemoveReplicaRequest,
    ) -> Result<()> {
        let _alone = self.lock(id).await;
        for entry in self
            .replicas(id)
            .into_iter()
            .filter(|entry| entry.row.number <= number)
        {
            let Some(content) = self.dirty.open(&entry).await? else {
                continue;
            };
            if is_stored && entry.size > Changes::SMALL_FILE {
                let drafts = self.drafts.clone();
                let content = content.clone();
                self.drafts
                    .disk
                    .blocking(move || {
                        drafts.bases.add(
                            name_of(&entry.row),
                            content,
                            entry.size,
                            drafts.store.dirty.largest_tier(),
                        );
                    })
                    .await;
            }
            self.dirty.remove(content).await?;
        }
        Ok(())
    }
}

fn name_of(row: &PendingFile) -> crate::draft::bases::Name {
    row.file
        .as_ref()
        .map_or((row.origin, MountId(0), Bytes::new()), |file| {
            (row.origin, MountId(file.mount), file.key.clone())
        })
}
