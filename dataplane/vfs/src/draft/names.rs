//! Changes the name of a draft.

use super::{
    context::Place,
    disk::now_ns,
    file::{Content, Draft},
    guard::{Changing, Turn},
    progress::{Custody, Event},
};
use bytes::Bytes;
use forebay_client::{DraftRecord, Error, Result};
use forebay_types::{Attr, Code, FileKind, FileRef, Ino};
use std::sync::atomic::Ordering::Relaxed;

/// Whether a published file is the version that a draft continues.
fn is_base_of(draft: &DraftRecord, found: &Attr, file: &FileRef) -> bool {
    let own = match draft.attr.ino {
        // A predecessor may have published it for the rename. What others write to the file later has its serial, too.
        Ino(0) if draft.attr.serial == found.serial && draft.attr.mtime_ns == found.mtime_ns => {
            found.ino
        }
        ino => ino,
    };
    file.id.ino == own || draft.stored.as_ref() == Some(&file.fingerprint)
}

impl Draft {
    /// Whether its directory is known to have other keys by now. A stray goes by its key, not by its directory.
    pub(super) async fn has_moved(&self) -> bool {
        let vfs = &self.context.vfs;
        let record = self.record();
        let Some((dir, name)) = record.place.as_ref().filter(|_| !record.is_scratch()) else {
            return false;
        };
        let Ok((mount, prefix)) = vfs.keys_in(*dir).await else {
            return false;
        };
        let era = vfs.namespace().confirm_loss(|| true).await;
        (era == Ino(0) || !self.is_stray(era))
            && mount == record.mount
            && [&prefix, name.as_bytes()].concat() != record.key
    }

    /// Makes the next upload check the key, which the rename of a directory may have changed.
    pub(crate) fn suspect_move(&self) {
        self.suspected_moves
            .fetch_add((!self.is_scratch()).into(), Relaxed);
    }
}

impl Changing<'_> {
    /// Leaves its name to the published version, if there is one.
    pub(crate) async fn give_up(self) {
        if let Some(observer) = self.context.observer() {
            observer.abandoned(self.id);
        }
        self.turn().await.set_removed().await;
    }
}

impl Turn<'_> {
    /// Takes its name away. It stays until it is closed, and is not persisted again.
    pub(crate) async fn set_removed(&self) {
        let place = self.place();
        {
            let mut state = self.edit();
            state.content.streaming.discarded(0);
            state.set_place(None);
        }
        if let Some(place) = place.filter(|_| self.end_claim()) {
            self.context.unclaim(&place).await;
        }
        self.stream().await;
        self.end_dirty().await;
    }

    /// Gives a draft without a name its first one.
    pub(crate) async fn set_name(&self, place: Place) -> Result<()> {
        let namespace = self.context.vfs.namespace();
        let file = namespace.new_file(place.0, &place.1).await?;
        if file.mount != self.record().mount {
            let text = format!("'{}' is in another mount", place.1);
            return Err(Error::new(Code::CrossMount, text));
        }
        let claim = self.context.claim(&place).await?;
        let mut state = self.edit();
        state.set_place(Some(place));
        state.record.key = file.key;
        state.record.is_live = file.live.is_some();
        state.record.attr.ctime_ns = now_ns();
        if let Some(claim) = claim {
            claim.keep();
            state.is_claimed = true;
        }
        Ok(())
    }

    /// Records the new name of a scratch file, whose inode and content stay.
    pub(crate) fn set_place(&self, place: Place) {
        let mut state = self.edit();
        state.set_place(Some(place));
        state.record.attr.ctime_ns = now_ns();
    }

    /// Records the name and the key that it has after a rename. `found`: what the masters have there. If that is the version
    /// of another program, the draft keeps its own base, so that its next upload is a conflict.
    pub(crate) async fn settle(&self, place: Place, found: Attr) -> Result<()> {
        let namespace = self.context.vfs.namespace();
        let ino = found.ino;
        namespace.distrust(ino);
        let file = namespace.file_at_its_key(ino).await?;
        if !is_base_of(&self.record(), &found, &file) {
            self.set_key(place, file.key).await;
            return Ok(());
        }
        {
            let mut state = self.edit();
            if state.progress.custody == Custody::Unfetched && state.record.attr.ino != ino {
                state.content = Content::new(state.content.file.clone());
            }
            state.set_base(Some(file.fingerprint));
            state.set_place(Some(place));
            let record = &mut state.record;
            (record.attr.ino, record.attr.ctime_ns) = (ino, now_ns());
            record.key = file.key;
            record.is_live = file.live.is_some();
        }
        self.announce(ino);
        if self.is_dirty() {
            // It was written again meanwhile.
            self.report_record().await;
        }
        Ok(())
    }

    /// Continues with another inode that has its name, if that is the same object. The masters find such inodes in the under
    /// store when they have lost their state.
    pub(crate) async fn adopt_twin(&self, place: Place, found: Attr) -> Result<bool> {
        if found.kind != FileKind::File || self.is_scratch() {
            return Ok(false);
        }
        let namespace = self.context.vfs.namespace();
        let file = namespace.file_ref(found.ino, true).await?;
        let is_twin = is_base_of(&self.record(), &found, &file);
        if is_twin {
            self.settle(place, found).await?;
        }
        Ok(is_twin)
    }

    /// Leaves its name to what another writer has put there, unless it has changed meanwhile.
    pub(crate) fn supersede(&self) {
        self.edit().apply(Event::Superseded);
    }

    /// Shows that another node has removed its file. Programs ask for the links to find out whether a lock file still counts.
    pub(crate) fn note_removed(&self) {
        self.edit().record.attr.links = 0;
    }

    /// Gives it another name and key, but leaves its base.
    pub(crate) async fn set_key(&self, place: Place, key: Bytes) {
        {
            let record = &mut self.edit().record;
            (record.place, record.key) = (Some(place), key);
        }
        if self.is_dirty() {
            self.report_record().await;
        }
    }

    /// Takes the key that it has when the under store has followed such a rename.
    pub(crate) async fn follow_move(&self) -> Result<()> {
        let suspicions = self.suspected_moves.load(Relaxed);
        if suspicions == 0 {
            return Ok(());
        }
        let vfs = &self.context.vfs;
        let record = self.record();
        let era = vfs.namespace().confirm_loss(|| true).await;
        // The number of a stray's directory says nothing about its key.
        let is_placed = era == Ino(0) || !self.is_stray(era);
        if let Some((dir, name)) = record.place.filter(|_| is_placed) {
            vfs.namespace().await_renames(dir).await?;
            let key = [&vfs.keys_in(dir).await?.1, name.as_bytes()].concat();
            if key != record.key {
                match vfs.lookup(dir, &name).await?.value {
                    Some(found) if self.has_name() && found.kind == FileKind::File => {
                        self.settle((dir, name), found).await?;
                    }
                    _ => self.set_key((dir, name), key.into()).await,
                }
            }
        }
        // Those that have come meanwhile stay.
        self.suspected_moves.fetch_sub(suspicions, Relaxed);
        Ok(())
    }

    /// Takes a name that its scratch inode has now; `false` if there is none.
    pub(crate) async fn find_name(&self) -> Result<bool> {
        let namespace = self.context.vfs.namespace();
        let ino = self.ino();
        if ino == Ino(0) {
            return Ok(false);
        }
        namespace.distrust(ino);
        let found = match namespace.resolve_inode(ino).await {
            Err(error) if error.code == Code::NotFound => return Ok(false),
            found => found?,
        };
        let mut state = self.edit();
        state.set_place(found.name.map(|name| (found.parent, name)));
        let record = &mut state.record;
        record.attr.links = found.attr.links;
        record.attr.ctime_ns = record.attr.ctime_ns.max(found.attr.ctime_ns);
        Ok(true)
    }
}
