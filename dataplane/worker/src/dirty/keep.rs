//! Makes a draft dirty: with a record here, and replicas on its holders.

use super::{
    Dirty, digest, id_of,
    table::{Sharing, random_id},
};
use crate::draft::{size, unreadable};
use forebay_client::{Changes, Hold, Keep, Result};
use forebay_proto::v1::PendingFile;
use forebay_types::{Code, Level, MountId, ScratchContent};
use futures::future::join;
use std::{fs::File, sync::Arc, time::Instant};

/// What becomes of the replicas of a file when it gets a record.
enum Copies {
    Untouched,
    /// With the changes of the content, if they are known.
    Updated(Option<Changes>),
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

impl Dirty {
    /// See [`forebay_client::LocalWriter::keep_draft`].
    pub(crate) async fn keep_draft(&self, content: Arc<File>, keep: Keep) -> Result<Option<Hold>> {
        let mounted = self.drafts.written(keep.record.mount).await?;
        let mount = self.drafts.present(keep.record.mount);
        let spec = mounted.spec();
        let id = id_of(&content)?;
        let _alone = self.changing.take(id).await;
        let before = self.table.lock().entries.get(&id).map(|it| it.row.clone());
        let base = keep.record.stored.as_ref();
        let base = base
            .filter(|it| ScratchContent::may_be_held(it, mount))
            .and_then(ScratchContent::of);
        let is_live = mounted.live.contains(&keep.record.key);
        // What is held stays so, whatever has become of the options of its mount.
        let is_held = base.is_some() || before.as_ref().is_some_and(|row| row.content != 0);
        let may_hold = *self.sources.level.lock() >= Level::OUTBOX
            && spec.is_writable()
            && !spec.is_isolated();
        if !(may_hold && (spec.writes_back() || is_live || is_held || keep.is_refused)) {
            return Ok(None);
        }
        // The FUSE host and the keeper share this open file, so the lock lasts as long as one of them has it.
        content
            .try_lock_shared()
            .map_err(|error| unreadable(&error.into()))?;

        let is_new = before.is_none();
        let mut row = before.clone().unwrap_or_else(|| PendingFile {
            id: random_id(),
            origin: self.sources.own.0,
            ..PendingFile::default()
        });
        // A frozen file has not changed, whatever the successor of its owner assumes.
        let is_modified = row.content == 0 || keep.is_modified && !keep.record.adopted;
        if is_modified {
            row.content = random_id().max(1);
        }
        if is_modified || row.holders.is_empty() {
            [row.earlier, row.attempted] = self.earlier_contents(id, &keep.record).await?;
            digest::remember(&mut row.earlier, row.digest.take().filter(|_| is_modified));
        }
        {
            // Only here, because it says which of two contents is the later one.
            let mut table = self.table.lock();
            row.number = table.next;
            table.next += 1;
        }
        row.since_ns = keep.since_ns;
        row.is_clean = false;
        row.uri.clone_from(&spec.uri);
        row.mount_path.clone_from(&spec.path);
        mounted.service_of(&spec.uri).clone_into(&mut row.service);
        row.file = Some(keep.record.into());
        // What replaces a content that survives a power cut has to survive it, too.
        let is_durable = |base: ScratchContent| {
            self.table
                .lock()
                .held(base.id)
                .is_some_and(|it| it.row.is_durable)
        };
        row.is_durable |= keep.is_durable || base.is_some_and(is_durable);

        // With `write=through`, an `fsync` waits for the store in any case.
        let may_wait = (spec.writes_back() || is_live && !keep.is_durable)
            && !self.table.lock().is_draining
            && !self.denials.lock().are_lasting(mount, Instant::now())
            && self.has_room(&content, &row)?
            && (spec.copies() == 1 || self.fits(&content));
        if may_wait && row.holders.is_empty() {
            row.holders = self
                .sources
                .holders(mount, spec.copies() - 1)
                .unwrap_or_default();
        }
        let name = ScratchContent {
            worker: self.sources.own,
            mount,
            id: row.content,
        };
        let has_holders = row.holders.len() + 1 >= spec.copies();
        let is_same = before.is_some_and(|it| for_holders(&it) == for_holders(&row));
        let is_replicated =
            may_wait && !row.holders.is_empty() && !(is_same && row.digest.is_some());
        let copies = if is_replicated {
            Copies::Updated(keep.changes)
        } else {
            Copies::Untouched
        };
        let written = self.write(&content, row, is_modified, copies);
        let Some(has_copies) = written.await? else {
            return Ok(None);
        };
        if let Some(entry) = self.table.lock().entries.get_mut(&id) {
            entry.edits = keep.edits;
            if is_modified && (is_new || entry.sharing == Sharing::Reclaimed) {
                entry.sharing = Sharing::Nobody;
            }
        }
        Ok(Some(Hold {
            content: name,
            is_safe: may_wait && has_holders && has_copies,
        }))
    }

    /// Writes the next record of a file. Returns whether the holders that were to get it have confirmed it, or
    /// `None` if the tier cannot name the file.
    async fn write(
        &self,
        content: &Arc<File>,
        mut row: PendingFile,
        is_modified: bool,
        copies: Copies,
    ) -> Result<Option<bool>> {
        row.incarnation = self.table.lock().incarnation;
        self.note_extent(content, &mut row).await?;
        let mut has_copies = true;
        if let Copies::Updated(changes) = copies {
            match self
                .replicate(content, row.clone(), is_modified, changes)
                .await
            {
                Ok(is_kept) => return Ok(is_kept.then_some(true)),
                Err(error) => {
                    tracing::info!(%error, "cannot replicate a dirty file; storing it now");
                }
            }
            has_copies = false;
        }
        Ok(self
            .put(content, &row, is_modified)
            .await?
            .then_some(has_copies))
    }

    /// Changes the record of a file, unless it has ended. Returns whether it is as safe as before.
    pub(super) async fn amend(
        &self,
        content: &Arc<File>,
        change: impl FnOnce(&mut PendingFile),
    ) -> Result<bool> {
        let id = id_of(content)?;
        let _alone = self.changing.take(id).await;
        let Some(before) = self.table.lock().entries.get(&id).map(|it| it.row.clone()) else {
            return Ok(true);
        };
        let mut row = before.clone();
        change(&mut row);
        if row == before {
            return Ok(true);
        }
        let has_room = self.has_room(content, &row)?;
        let copies = if row.holders.is_empty() {
            Copies::Untouched
        } else {
            Copies::Updated(None)
        };
        Ok(self.write(content, row, false, copies).await? == Some(true) && has_room)
    }

    /// See [`forebay_client::LocalWriter::sync_draft`].
    pub(crate) async fn sync(&self, content: Arc<File>) -> Result<bool> {
        self.amend(&content, |row| row.is_durable = true).await
    }

    /// Writes a record here and on the holders, which also get the content unless it has a digest. `false`: the tier
    /// cannot name the file.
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
            let here = self.put(content, &row, is_modified);
            let there = links.seal(&row, delta);
            // Both disks sync at the same time.
            let (is_kept, sealed) = if row.is_durable {
                join(here, there).await
            } else if here.await? {
                (Ok(true), there.await)
            } else {
                return Ok(false);
            };
            let is_kept = is_kept?;
            let is_refused = sealed
                .as_ref()
                .is_err_and(|error| error.code == Code::Stale);
            if !(is_kept && is_refused && shipment.as_mut().is_some_and(|it| it.widen())) {
                return sealed.map(|()| is_kept);
            }
            // Another holder may have accepted it.
            digest::remember(&mut row.earlier, row.digest);
        }
    }

    /// See [`forebay_client::LocalWriter::send_ahead`].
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
            let mut shipment = self.holders.shipment(Some(changes)).await;
            let holders = self.holders.clone();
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
