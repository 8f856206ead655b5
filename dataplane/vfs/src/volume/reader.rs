//! A file that is open for reading.

use super::shared::Volume;
use crate::{
    draft::{Changing, Draft, DraftId, Durability, Place, Role, Save, Snapshot},
    read::Data,
    vfs::OpenFile,
};
use forebay_client::{DraftRecord, Error, Result};
use forebay_types::{Attr, Code, Ino};
use std::{ops::Range, sync::Arc};

/// Reads one published version of a file, or a draft as it changes.
pub struct Reader(Source);

enum Source {
    Published(OpenFile),
    Draft(Volume, Arc<Draft>),
}

impl Volume {
    /// Opens a published version. `Stale`: it was replaced, so look its name up again.
    pub async fn open(&self, ino: Ino) -> Result<Reader> {
        let file = self.vfs().open_file(ino, false).await?;
        Ok(Reader(Source::Published(file)))
    }

    /// The serial number of a draft.
    pub fn draft_serial(&self, id: DraftId) -> Option<Ino> {
        Some(self.drafts.get(id)?.serial())
    }

    /// Opens a draft, which lasts at least as long as the result.
    pub fn open_draft(&self, id: DraftId) -> Option<Reader> {
        let draft = self.drafts.join(id, Role::Reader)?;
        Some(Reader(Source::Draft(self.clone(), draft)))
    }

    /// Opens a draft. If there is none, the published file `ino` becomes that draft without being fetched.
    pub async fn follow(&self, id: DraftId, ino: Ino) -> Result<Reader> {
        self.open_or_start(id, self.locate(ino)).await
    }

    /// Opens a draft as `follow` does, for the file with a name, as far as it is known here: the store is not asked.
    pub async fn follow_at(&self, id: DraftId, place: &Place, attr: Attr) -> Result<Reader> {
        let record = async {
            let file = self.namespace().file_ref(attr.ino, true).await?;
            let xattrs = self.vfs().xattrs(&attr).await?;
            Ok(DraftRecord::new(file, attr, xattrs, Some(place.clone())))
        };
        self.open_or_start(id, record).await
    }

    async fn open_or_start(
        &self,
        id: DraftId,
        record: impl Future<Output = Result<DraftRecord>>,
    ) -> Result<Reader> {
        let _alone = self.openings.take(id).await;
        if let Some(reader) = self.open_draft(id) {
            return Ok(reader);
        }
        let record = record.await?;
        let ino = record.attr.ino;
        let draft = Draft::resume(&self.context, id, Snapshot::unfetched(record));
        let draft = draft.map_err(|error| Error::new(Code::Internal, error.to_string()))?;
        let draft = self.drafts.insert(draft, Some(Role::Reader));
        draft.announce(ino);
        Ok(Reader(Source::Draft(self.clone(), draft)))
    }

    /// Leaves an open draft with the worker, if its mount allows that.
    pub(super) async fn make_dirty(&self, draft: &Arc<Draft>) {
        if draft.check_locks().is_ok() {
            draft.change(|it| it.make_dirty(Durability::Crash)).await;
        }
    }

    /// [Saves](Volume::save) a draft for a `close` or `fsync`, which returns the result.
    pub(super) async fn sync(&self, draft: &Arc<Draft>, durability: Durability) -> Result<()> {
        let saved = self.save(draft, durability).await;
        if saved.is_err() {
            draft.update(Changing::tell).await;
        }
        saved
    }

    /// Makes a draft as safe as its mount promises: dirty with `write=back`, else published. An error stays in the draft.
    pub(super) async fn save(&self, draft: &Arc<Draft>, durability: Durability) -> Result<()> {
        let save = draft.change(|it| async move {
            let saved = self.try_save(it, durability).await;
            saved.inspect_err(|error| it.refuse(&error.message))
        });
        save.await
    }

    async fn try_save(&self, draft: Changing<'_>, durability: Durability) -> Result<()> {
        if draft.is_changed() {
            draft.await_locks().await?;
        }
        if draft.save_dirty(durability).await {
            if durability == Durability::Crash || draft.rules().save == Save::AtOnce {
                self.publish_closed(Some(&draft)).await;
                // It is safe, so what fails is repeated later.
                self.try_publish(&draft).await;
            }
            return draft.check();
        }
        self.commit_now(&draft).await?;
        draft.await_store().await?;
        let is_on_worker = draft.is_scratch() || draft.may_be_held();
        if durability == Durability::PowerCut && is_on_worker && draft.place().is_some() {
            draft.sync_published().await?;
        }
        Ok(())
    }
}

impl Reader {
    pub fn size(&self) -> u64 {
        match &self.0 {
            Source::Published(file) => file.size(),
            Source::Draft(_, draft) => draft.attr().size,
        }
    }

    /// Reads; cut at the end of the file.
    pub async fn read(&self, range: Range<u64>) -> Result<Data> {
        match &self.0 {
            Source::Published(file) => file.read(range).await,
            Source::Draft(_, draft) => draft.read(range).await,
        }
    }

    /// Saves what the writers of a draft have written, like [`Writer::sync`](super::Writer::sync).
    pub async fn sync(&self, durability: Durability) -> Result<()> {
        match &self.0 {
            Source::Published(_) => Ok(()),
            Source::Draft(volume, draft) => volume.sync(draft, durability).await,
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if let Source::Draft(volume, draft) = &self.0 {
            volume.drafts.leave(draft, Role::Reader, true);
        }
    }
}
