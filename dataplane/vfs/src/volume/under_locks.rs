//! What a lock does to files: its holder sees the latest version, and the next holder what was written under it.

use super::{
    locks::{Lockable, Outdated},
    shared::Volume,
};
use crate::draft::{Changing, Draft, DraftId, HeldFile};
use forebay_client::Result;
use forebay_types::{Code, Ino};
use std::{collections::BTreeSet, sync::Arc};

impl Volume {
    /// There are several if programs have opened different versions.
    pub(super) fn drafts_of(&self, file: &HeldFile) -> Vec<Arc<Draft>> {
        let mut drafts = self.drafts.all();
        drafts.retain(|draft| {
            let serial = draft.serial();
            file.state().is_of(draft.id, serial)
        });
        drafts
    }

    /// The drafts of a locked file, and before them those of its directory that some processes write, such as a journal.
    fn written_under(&self, file: &HeldFile, processes: BTreeSet<u32>) -> Vec<Arc<Draft>> {
        let own = self.drafts_of(file);
        let dir = file.state().file.dir;
        let ids = processes
            .into_iter()
            .flat_map(|it| self.context.written_by(it));
        let ids: BTreeSet<DraftId> = ids.collect();
        let related = self.drafts.written_in(dir).into_iter().map(|(_, it)| it);
        let related =
            related.filter(|it| ids.contains(&it.id) && own.iter().all(|own| own.id != it.id));
        // A new file without content may be waiting for a lock of its own.
        let related = related.filter(|it| it.ino() != Ino(0) || it.attr().size > 0);
        related.chain(own.clone()).collect()
    }

    /// Publishes these, and the dirty files of the directory.
    pub(super) async fn publish_locked(
        &self,
        file: &HeldFile,
        processes: BTreeSet<u32>,
    ) -> Result<()> {
        let dir = file.state().file.dir;
        self.context.await_locks(dir).await?;
        if let Some(observer) = self.context.observer() {
            for draft in self.written_under(file, processes.clone()) {
                observer.collect_writes(draft.id).await;
            }
        }
        let written = self.written_under(file, processes);
        for (_, other) in self.drafts.written_in(dir) {
            if other.is_dirty() && written.iter().all(|it| it.id != other.id) {
                let persisted = other.change(Changing::persist_dirty).await;
                // After a conflict, both versions are published.
                if other.is_changed() {
                    persisted?;
                }
            }
        }
        for draft in &written {
            self.publish_whole(draft).await?;
        }
        Ok(())
    }

    async fn publish_whole(&self, draft: &Arc<Draft>) -> Result<()> {
        let committed = self.commit_now(draft).await;
        if draft.is_changed() {
            committed
        } else {
            Ok(())
        }
    }

    /// Drops what a process has written under a lost lock and never saved.
    pub(super) async fn discard_locked(&self, file: &HeldFile, process: u32) -> Result<()> {
        self.namespace().catch_up().await?;
        for draft in self.written_under(file, [process].into()) {
            self.revalidate(&draft, true, true).await?;
        }
        Ok(())
    }

    /// Shows the holder of a new lock what other nodes have published: of the file, and of those that its process writes.
    pub(super) async fn follow_others(
        &self,
        file: &HeldFile,
        on: Lockable,
        process: u32,
    ) -> Result<Outdated> {
        self.namespace().catch_up().await?;
        let written = self.context.written_by(process).into_iter();
        for other in written.filter_map(|id| self.drafts.get(id)) {
            if other.id != on.id && other.is_idle() {
                self.revalidate(&other, false, false).await?;
            }
        }
        let is_first = !file.state().is_locked();
        let newer = self.move_on(file, on, is_first).await?;
        // The draft may have moved on while the front end kept what it had read.
        let own = self
            .drafts
            .get(on.id)
            .filter(|_| is_first)
            .map(|it| it.ino());
        Ok(newer.or(own).map_or(Outdated::Names, Outdated::Content))
    }

    /// Shows it what this node has written. Without masters, it keeps its version.
    pub(super) async fn follow_own(&self, file: &HeldFile, on: Lockable) -> Result<Outdated> {
        let newer = tokio::select! {
            biased;
            newer = self.move_on(file, on, false) => newer?,
            () = self.namespace().cut_off() => None,
        };
        Ok(newer.map_or(Outdated::Nothing, Outdated::Content))
    }

    /// Returns the latest version of an open file, if it has shown another one.
    async fn move_on(
        &self,
        file: &HeldFile,
        on: Lockable,
        asks_store: bool,
    ) -> Result<Option<Ino>> {
        let draft = self.drafts.get(on.id);
        let known = file.state().file.clone();
        let place = draft
            .as_ref()
            .map_or(Some((known.dir, known.name)), |it| it.place());
        let Some(place) = place else {
            return Ok(None);
        };
        for other in self.drafts.all_at(&place) {
            if other.id != on.id && other.serial() == on.serial {
                Box::pin(self.publish_whole(&other)).await?;
            }
        }
        let Some(draft) = draft else {
            let found = match self.vfs().lookup(place.0, &place.1).await {
                Err(error) if error.code.is_transient() => return Err(error),
                found => found.ok().and_then(|it| it.value),
            };
            let newer = found.filter(|it| it.ino != on.ino && it.may_continue(on.serial));
            return Ok(newer.map(|it| it.ino));
        };
        if !self.revalidate(&draft, asks_store, false).await? {
            return Ok(None);
        }
        let serial = draft.serial();
        file.state().last.1 = serial;
        Ok(Some(draft.ino()))
    }

    /// Moves an unchanged draft on to the latest version; returns whether that is another one.
    pub async fn revalidate_draft(&self, id: DraftId) -> Result<bool> {
        self.revalidate(&self.draft(id)?, true, false).await
    }

    /// Moves a draft on to the version that has its name; returns whether that is another one. `asks_store`: a lost node may
    /// have uploaded one that the masters do not know. `discards`: changes that are not dirty do not stand in the way.
    async fn revalidate(
        &self,
        draft: &Arc<Draft>,
        asks_store: bool,
        discards: bool,
    ) -> Result<bool> {
        let own = draft.attr();
        let has_content = draft.is_changed() && own.size > 0;
        let Some((dir, name)) = draft.place().filter(|_| discards || !has_content) else {
            return Ok(false);
        };
        let found = match self.vfs().lookup(dir, &name).await {
            Err(error) if error.code.is_transient() => return Err(error),
            found => found.ok().and_then(|it| it.value),
        };
        // Of two files that were created under one name, that of the first holder counts.
        let found = found.filter(|it| own.ino == Ino(0) || it.may_continue(own.serial));
        let ino = found.map_or(own.ino, |found| found.ino);
        if ino == Ino(0) || (ino == own.ino && !asks_store) {
            return Ok(false);
        }
        let refreshed = Box::pin(async {
            let record = match self.locate(ino).await {
                Err(error) if error.code == Code::Stale => {
                    if found.is_none() {
                        draft.in_turn(|it| async move { it.note_removed() }).await;
                    }
                    return Ok(false);
                }
                located => located?,
            };
            if own.ino != Ino(0) && !record.attr.may_continue(own.serial) {
                // For a removed file, the masters answer with the one that has its name now. That has other locks.
                draft.in_turn(|it| async move { it.note_removed() }).await;
                return Ok(false);
            }
            let refresh = draft.in_turn(|it| async move {
                // Otherwise it has just been published.
                it.ino() == own.ino && it.refresh(record, discards).await
            });
            Ok(refresh.await)
        });
        refreshed.await
    }
}
