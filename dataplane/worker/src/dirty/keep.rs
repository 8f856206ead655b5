//! Makes a draft dirty: with a record here, and replicas on its holders.

use super::{Dirty, digest, id_of, table::random_id, turns};
use crate::draft::{size, unreadable};
use forebay_client::{Changes, Keep, Result};
use forebay_proto::v1::PendingFile;
use forebay_types::{Code, MountId};
use futures::future::join;
use std::{fs::File, sync::Arc};

/// What holders have to know of a record. They recognize an upload of its content by the digest.
fn for_holders(row: &PendingFile) -> PendingFile {
    let mut row = row.clone();
    row.number = 0;
    if let Some(file) = &mut row.file {
        file.maybe_stored = false;
    }
    row
}

impl Dirty {
    /// Keeps a file until [`Dirty::forget_draft`]. `false`: its under store has to have it now.
    pub(crate) async fn keep_draft(&self, content: Arc<File>, keep: Keep) -> Result<bool> {
        let (mount, id) = (keep.record.mount, id_of(&content)?);
        let (mounted, mount) = (
            self.drafts.written(mount).await?,
            self.drafts.present(mount),
        );
        let spec = mounted.spec();
        let before = self
            .table
            .lock()
            .entries
            .get(&id)
            .map(|entry| entry.row.clone());
        // With `write=through`, an `fsync` waits for the store in any case.
        let may_be_dirty =
            spec.writes_back() || !keep.is_durable && mounted.live.contains(&keep.record.key);
        if !may_be_dirty || spec.is_isolated() || self.table.lock().is_draining {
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
        row.since_ns = keep.since_ns;
        row.is_clean = false;
        row.mount_path.clone_from(&spec.path);
        mounted.service_of(&spec.uri).clone_into(&mut row.service);
        (row.uri, row.file, row.is_durable) =
            (spec.uri.clone(), Some(keep.record.into()), keep.is_durable);
        {
            let mut table = self.table.lock();
            (row.number, row.incarnation) = (table.next, table.incarnation);
            table.next += 1;
        }
        self.note_extent(&content, &mut row).await?;
        let is_modified = keep.is_modified || before.is_none();
        if is_modified && !row.holders.is_empty() {
            digest::remember(&mut row.earlier, row.digest.take());
        }
        if row.holders.is_empty()
            || !is_modified
                && before
                    .as_ref()
                    .is_some_and(|it| for_holders(it) == for_holders(&row))
        {
            return self.put(&content, &row, is_modified).await;
        }
        if is_modified && !self.fits(&content) {
            return Ok(false);
        }
        let begun = turns::now();
        let replicated = self
            .replicate(&content, row.clone(), is_modified, keep.changes)
            .await;
        if before.is_none() {
            self.table.lock().replicated(id, begun, turns::now());
        }
        match replicated {
            Ok(false) if before.is_none() && row.is_durable => {
                self.holders.remove(&row, false).await;
                Ok(false)
            }
            Ok(is_kept) => Ok(is_kept),
            Err(error) => {
                tracing::info!(%error, "cannot replicate a dirty file; storing it now");
                match before {
                    Some(before) => drop(self.put(&content, &before, false).await?),
                    None => self.forget_draft(content).await?,
                }
                Ok(false)
            }
        }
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

    /// Writes a record here and on the holders, which also get the content unless it has a digest. `false`: this worker has no room.
    async fn replicate(
        &self,
        content: &Arc<File>,
        mut row: PendingFile,
        is_modified: bool,
        changes: Option<Changes>,
    ) -> Result<bool> {
        let mount = MountId(row.file.as_ref().map_or(0, |file| file.mount));
        let links = self.holders.links(&row.holders, mount).await?;
        // Holders drop what their origin does not know.
        let _announced = self.holders.announce(row.id);
        let mut shipment = match row.digest {
            None => Some(self.holders.shipment(changes).await),
            Some(_) => None,
        };

        loop {
            let mut delta = None;
            if let Some(shipment) = &mut shipment {
                (row.digest, delta) =
                    Some(shipment.finish(&self.holders, content, &links).await?).unzip();
            }
            let (here, there) = (
                self.put(content, &row, is_modified),
                links.seal(&row, delta),
            );
            // Both disks sync at the same time.
            let (is_kept, sealed) = if row.is_durable {
                join(here, there).await
            } else if here.await? {
                (Ok(true), there.await)
            } else {
                return Ok(false);
            };
            let (is_kept, is_refused) = (
                is_kept?,
                sealed
                    .as_ref()
                    .is_err_and(|error| error.code == Code::Stale),
            );
            if !(is_kept && is_refused && shipment.as_mut().is_some_and(|it| it.widen())) {
                return sealed.map(|()| is_kept);
            }
            // Another holder may have accepted it.
            digest::remember(&mut row.earlier, row.digest);
        }
    }

    /// See [`forebay_client::LocalWorker::send_ahead`].
    pub(crate) async fn send_ahead(
        &self,
        content: Arc<File>,
        mount: MountId,
        changes: Changes,
    ) -> bool {
        let start = async {
            let mounted = self.sources.view().mounts.get(&mount).cloned()?;
            let spec = Some(mounted.spec()).filter(|spec| {
                spec.writes_back()
                    && !spec.is_isolated()
                    && spec.copies() > 1
                    && self.fits(&content)
            })?;
            let known = self
                .table
                .lock()
                .entries
                .get(&id_of(&content).ok()?)
                .map(|entry| entry.row.holders.clone());
            let holders = known.or_else(|| self.sources.holders(mount, spec.copies() - 1))?;
            let links = self.holders.links(&holders, mount).await.ok()?;
            let (mut shipment, holders) = (
                self.holders.shipment(Some(changes)).await,
                self.holders.clone(),
            );
            // Each of its calls has a time limit.
            (!shipment.has_failed).then(|| {
                self.disk.spawn(async move {
                    if let Err(error) = shipment.stage(&holders, &content, &links).await {
                        tracing::debug!(%error, "cannot replicate a file while it is written");
                    }
                })
            })
        };
        start.await.is_some()
    }

    fn fits(&self, content: &File) -> bool {
        size(content).is_ok_and(|size| size <= self.store.dirty.largest_tier() / 2)
    }
}
