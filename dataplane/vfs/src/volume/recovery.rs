//! Carries drafts from one process to the next.

use super::{shared::Volume, writer::Writer};
use crate::draft::{Changing, DirtySnapshot, Draft, DraftId, Durability, Place, Role, Snapshot};
use forebay_client::{DraftRecord, Error, KeptDraft, Result};
use forebay_proto::v1::DirtyFiles;
use forebay_types::{Code, Ino};
use futures::future::join_all;
use std::{io, sync::Arc};

impl Volume {
    /// The state of a draft; `None` once it has ended.
    pub fn snapshot(&self, id: DraftId) -> Option<Snapshot> {
        Some(self.drafts.get(id)?.snapshot())
    }

    /// Continues with the draft of a predecessor, and with so many of its writers. Without any, the caller has to open it.
    pub fn resume(&self, id: DraftId, snapshot: Snapshot, writers: u64) -> io::Result<Vec<Writer>> {
        let draft = Draft::resume(&self.context, id, snapshot)?;
        // The predecessor may have ended before it could follow a rename.
        draft.suspect_move();
        self.drafts.insert(draft, None);
        self.holder.asked.notify_one();
        let joined = (0..writers).filter_map(|_| self.drafts.join(id, Role::Writer));
        Ok(joined.map(|draft| Writer::local(self, draft)).collect())
    }

    /// Continues with the dirty files that a worker in this process has had since its last start; `next_id` names them.
    /// After a failure the volume must not be used, because it would show older contents than were acknowledged.
    pub async fn resume_dirty(&self, mut next_id: impl FnMut() -> DraftId) -> Result<usize> {
        let Some(worker) = self.vfs().local_worker() else {
            return Ok(0);
        };
        let left = worker.kept_drafts().await?;
        let count = left.len();
        for left in left {
            let place = self.find_place(&left).await?;
            let is_lost = place.is_none() && left.record.place.is_some();
            let mut record = left.record;
            let content = Arc::new(left.content);
            record.place = place.or(record.place);
            // The record of a scratch file does not show whether it was published.
            record.maybe_stored |= record.is_scratch();
            let snapshot = Snapshot {
                record,
                content: Some(content.clone()),
                dirty: Some(DirtySnapshot {
                    content,
                    is_durable: left.is_durable,
                    since_ns: left.since_ns,
                }),
                is_changed: true,
                is_claimed: false,
                is_superseded: false,
                author: None,
            };
            let draft = Draft::resume(&self.context, next_id(), snapshot);
            let draft = draft.map_err(|error| Error::new(Code::Internal, error.to_string()))?;
            if is_lost {
                let draft = Arc::new(draft);
                let failure = Error::new(Code::NotFound, "its directory is gone");
                if draft.set_aside(&failure).await {
                    draft.change(Changing::give_up).await;
                }
            } else if draft.is_scratch() {
                Arc::new(draft).change(recover_scratch).await?;
            } else {
                self.drafts.insert(draft, None);
            }
        }
        self.holder.asked.notify_one();
        Ok(count)
    }

    /// The directory and name of a dirty file: where they were, or by its path.
    async fn find_place(&self, left: &KeptDraft) -> Result<Option<Place>> {
        let record = &left.record;
        let path = &left.path;
        let Some((former, name)) = &record.place else {
            return Ok(None);
        };
        if self.is_home(*former, record).await? {
            return Ok(record.place.clone());
        }
        let end = path.iter().rposition(|byte| *byte == b'/').unwrap_or(0);
        match self.namespace().resolve(&path.slice(..end.max(1))).await {
            Ok(found) if self.is_home(found.attr.ino, record).await? => {
                Ok(Some((found.attr.ino, name.clone())))
            }
            Err(error) if error.code.is_transient() => Err(error),
            _ => Ok(None),
        }
    }

    /// Whether the under store has the files of a directory where the key of this one is.
    async fn is_home(&self, dir: Ino, record: &DraftRecord) -> Result<bool> {
        let name = record
            .place
            .as_ref()
            .map_or(&[][..], |(_, name)| name.as_bytes());
        match self.vfs().keys_in(dir).await {
            Ok((mount, prefix)) => {
                let has_key = record.is_scratch() || [&prefix, name].concat() == record.key;
                Ok(mount == record.mount && has_key)
            }
            Err(error) if error.code.is_transient() => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Saves all drafts before this process ends. What cannot be saved is left to the outbox, or becomes an unsent file.
    pub async fn save_all(&self) {
        // All at once, because each may wait for the under store.
        let saves = self.drafts.all().into_iter().map(|draft| async move {
            let Err(failure) = self.save(&draft, Durability::Crash).await else {
                return;
            };
            // Its last writer may be setting it aside.
            let _alone = self.openings.take(draft.id).await;
            if draft.is_changed()
                && !draft.change(|it| self.leave_to_outbox(it)).await
                && !draft.is_safe()
                && draft.set_aside(&failure).await
            {
                draft.change(Changing::give_up).await;
            }
        });
        join_all(saves).await;
    }

    /// The files that the masters lack, and that have been dirty since `before_ns` or longer.
    pub fn dirty(&self, before_ns: i64) -> Option<DirtyFiles> {
        DirtyFiles::total(self.drafts.all().into_iter().filter_map(|draft| {
            let oldest_ns = draft.dirty_since_ns()?;
            (oldest_ns <= before_ns).then(|| DirtyFiles {
                files: 1,
                bytes: draft.attr().size,
                oldest_ns,
                ..DirtyFiles::default()
            })
        }))
    }

    /// How many files are dirty and not published.
    pub fn dirty_files(&self) -> usize {
        let all = self.drafts.all().into_iter();
        all.filter(|draft| draft.is_dirty() && draft.is_changed())
            .count()
    }
}

/// Publishes a scratch file that version 0.2 has left dirty. The worker keeps it until that is on the disk.
async fn recover_scratch(draft: Changing<'_>) -> Result<()> {
    if let Err(failure) = draft.persist_dirty().await
        // After a conflict, it is published under another name.
        && draft.is_changed()
    {
        if failure.code.is_transient() || !draft.set_aside(&failure).await {
            return Err(failure);
        }
        draft.turn().await.set_removed().await;
        return Ok(());
    }
    draft.sync_published().await?;
    draft.hand_over().await;
    Ok(())
}
