//! Opens files for writing.

use super::{holder::Asking, new_directories::probe, shared::Volume, whole::Whole, writer::Writer};
use crate::draft::{Changing, Claim, Draft, DraftId, Place, Role, now_ns};
use forebay_client::{DraftRecord, Error, Result, call::after_renames};
use forebay_proto::v1::Seen;
use forebay_types::{
    Access, Attr, Code, FileKind, FileRef, Ino, Name, ScratchContent, Special, Xattrs,
};
use futures::future::{OptionFuture, maybe_done};
use std::{fs::File, pin::pin};

/// A file to create.
#[derive(Clone, Debug)]
pub struct NewFile {
    pub dir: Ino,
    /// `None`: it is saved nowhere until [`Volume::link`] gives it a name.
    pub name: Option<Name>,
    pub access: Access,
    pub special: Option<Special>,
    /// No other node may create the name meanwhile, which costs a commit of the masters.
    pub is_exclusive: bool,
}

/// What a writer starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Empty,
    /// The present content, which is fetched now …
    Fetched,
    /// … or by the first change. That fails with `Stale` if the content is neither in the cache nor in the store by then.
    Unfetched,
}

impl Volume {
    /// Creates a file as the draft `id`. The masters and the under store get it when it is committed.
    pub async fn create(&self, id: DraftId, new: NewFile) -> Result<Writer> {
        self.start_new(id, new, false).await
    }

    /// Creates a file even if another node has just taken the name. Then the file ends as a conflict copy.
    pub async fn create_anyway(&self, id: DraftId, new: NewFile) -> Result<Writer> {
        self.start_new(id, new, true).await
    }

    async fn start_new(&self, id: DraftId, new: NewFile, may_be_taken: bool) -> Result<Writer> {
        self.context.await_locks(new.dir).await?;
        self.require_descriptor().await?;
        let place = new.name.map(|name| (new.dir, name));
        let name = place.as_ref().map_or_else(probe, |(_, name)| name.clone());
        self.gather_strays(new.dir, Some(&name)).await?;
        if self.shown_at(new.dir, &name).is_some() {
            let text = format!("'{name}' already exists");
            return Err(Error::new(Code::AlreadyExists, text));
        }
        let exclusive = place.as_ref().filter(|_| new.is_exclusive);
        let directory = OptionFuture::from(exclusive.map(|_| self.claim_directory(new.dir)));
        let directory = directory.await.flatten();
        let claim_name = async |place: Option<&Place>| match place {
            Some(place) => self.context.claim(place).await,
            None => Ok(None),
        };
        let early = claim_name(exclusive.filter(|_| directory.is_none()));
        let (mut file, mut claim) = tokio::join!(self.key_and_content(new.dir, &name), early);
        // Held until the draft is in its directory.
        let mut confirmed = None;
        if let Some(directory) = directory.filter(|_| file.is_ok()) {
            confirmed = directory.confirm().await;
            claim = match confirmed {
                Some(_) => Ok(Some(Claim::OF_DIRECTORY)),
                None => claim_name(exclusive).await,
            };
        }
        if may_be_taken
            && file
                .as_ref()
                .is_err_and(|it| it.code == Code::AlreadyExists)
        {
            file = Box::pin(self.key_and_content(new.dir, &probe())).await;
            if let Ok((FileRef { key, .. }, ..)) = &mut file {
                let prefix = &key[..key.len() - Name::PROBE.len()];
                *key = [prefix, name.as_bytes()].concat().into();
            }
        }
        let ((file, content, asking), claim, is_named) = (file?, claim?, place.is_some());
        let kind = (new.access, new.special);
        let draft = Draft::create(&self.context, id, (file, place), content, kind, claim);
        if is_named {
            self.context.times.touch(new.dir, now_ns());
        }
        let draft = self.drafts.insert(draft, Some(Role::Writer));
        drop(confirmed);
        asking.end_in(new.dir);
        Ok(Writer::local(self, draft))
    }

    /// What a new file needs of the leader and of the worker. Both are asked at once if the mount can be guessed.
    async fn key_and_content(&self, dir: Ino, name: &Name) -> Result<(FileRef, File, Asking<'_>)> {
        let create = |mount| async move { self.context.worker()?.create_draft(mount).await };
        let guess = self
            .last_created
            .lock()
            .filter(|(last, _)| *last == dir)
            .map(|(_, mount)| mount);
        let mut early = pin!(maybe_done(OptionFuture::from(guess.map(create))));
        let mut key = pin!(self.leased_key(dir, name));
        let (file, asking) = tokio::select! {
            biased;
            key = &mut key => key,
            () = &mut early => key.await,
        }?;
        *self.last_created.lock() = Some((dir, file.mount));
        let mut content = None;
        if guess == Some(file.mount) {
            early.as_mut().await;
            content = early.take_output().flatten();
        }
        let content = match content {
            Some(content) => content,
            None => create(file.mount).await,
        }?;
        Ok((file, content, asking))
    }

    /// Opens the draft `id` for writing. If there is none, the published file that `find` returns becomes that draft; `None`
    /// and `Stale` mean that it was replaced or removed. `is_meant` is asked whether the file has the name that the caller
    /// has in mind. `seen`: what a caller that empties the file has read of it.
    pub async fn edit(
        &self,
        id: DraftId,
        find: impl FnOnce() -> Option<Ino>,
        start: Start,
        seen: Option<Seen>,
        is_meant: impl FnOnce(&DraftRecord) -> bool,
    ) -> Result<Writer> {
        let gone = || Error::new(Code::Stale, "the file was replaced, renamed or removed");
        let alone = self.openings.take(id).await;
        let (draft, writer) = if let Some(draft) = self.drafts.join(id, Role::Writer) {
            let writer = Writer::local(self, draft.clone());
            let is_idle = draft.writers() == 1 && !draft.is_changed() && !draft.is_dirty();
            if is_idle && draft.place().is_some() {
                let (record, asking) = self.locate_with(draft.ino(), true).await?;
                drop(asking);
                if record.attr.ino != draft.ino() || !is_meant(&record) {
                    self.namespace().distrust(draft.ino());
                    return Err(gone());
                }
                draft
                    .in_turn(|it| async move { it.refresh(record, false).await })
                    .await;
            }
            (draft, writer)
        } else {
            self.require_descriptor().await?;
            // A draft that is abandoned keeps its id while it is read.
            let ino = find().filter(|_| self.drafts.get(id).is_none());
            let (record, asking) = self.locate_with(ino.ok_or_else(gone)?, true).await?;
            let attr = record.attr;
            let place = record.place.clone().ok_or_else(gone)?;
            let ino = attr.ino;
            self.gather_strays(place.0, Some(&place.1)).await?;
            if self.shown_at(place.0, &place.1).is_some() || !is_meant(&record) {
                self.namespace().distrust(ino);
                return Err(gone());
            }
            let draft = Draft::of_published(&self.context, id, record).await?;
            let draft = self.drafts.insert(draft, Some(Role::Writer));
            if let Some(asking) = asking {
                asking.end_in(place.0);
            }
            let writer = Writer::local(self, draft.clone());
            // A rename or removal in this volume may have missed the draft.
            let found = self.vfs().lookup(place.0, &place.1).await?.value;
            let is_another = |found: Attr| found.ino != ino && found.serial != attr.serial;
            if draft.is_at(place.0, &place.1) && found.is_none_or(is_another) {
                self.namespace().distrust(ino);
                writer.abort().await;
                return Err(gone());
            }
            draft.announce(ino);
            (draft, writer)
        };
        if start == Start::Empty {
            draft.await_locks().await?;
            writer.require_seen(seen).await?;
            draft.change(|it| it.resize(0)).await?;
        }
        drop(alone);
        if start == Start::Fetched {
            draft.change(Changing::fetch).await?;
        }
        Ok(writer)
    }

    /// The present state of a published file, or of the one that has replaced it. What was changed in the under store
    /// before this moment is no conflict.
    pub(super) async fn locate(&self, ino: Ino) -> Result<DraftRecord> {
        Ok(self.locate_with(ino, false).await?.0)
    }

    /// Locates a published file as `locate` does. With `is_leased`, it also gets a lease on the file's directory.
    async fn locate_with(
        &self,
        ino: Ino,
        is_leased: bool,
    ) -> Result<(DraftRecord, Option<Asking<'_>>)> {
        /// For a file that others replace at the same time.
        const ATTEMPTS: usize = 4;
        let mut attempts = 0;
        loop {
            attempts += 1;
            match after_renames(|| self.try_locate(ino, is_leased)).await {
                Err(error) if error.code == Code::Stale && attempts < ATTEMPTS => {
                    self.namespace().distrust(ino);
                }
                located => return located,
            }
        }
    }

    async fn try_locate(
        &self,
        ino: Ino,
        is_leased: bool,
    ) -> Result<(DraftRecord, Option<Asking<'_>>)> {
        let asking = is_leased.then(|| self.holder.ask());
        let vfs = self.vfs();
        let namespace = self.namespace();
        let ino = vfs.attr(ino).await?.value.ino;
        let found = tokio::try_join!(
            namespace.try_file_to_write(ino, asking.as_ref().map(Asking::request), None),
            namespace.resolve_inode(ino)
        );
        let (file, found) = found.map_err(|error| vfs.vanished(ino, error))?;
        // No store has a say in what a worker holds.
        let is_held = ScratchContent::may_be_held(&file.fingerprint, file.mount);
        if !is_held && !namespace.is_current(&file).await? {
            return Err(vfs.stale(file.id.ino));
        }
        let place = found.name.map(|name| (found.parent, name));
        let xattrs = vfs.xattrs(&found.attr).await?;
        Ok((DraftRecord::new(file, found.attr, xattrs, place), asking))
    }

    /// Creates or replaces a file where this node has no worker. It has to be written from start to end, and only
    /// [`Writer::commit`] saves it, whatever the mode of the mount.
    pub async fn put(&self, (dir, name): Place, access: Access) -> Result<Writer> {
        let namespace = self.namespace();
        namespace.flush(dir, Some(&name)).await?;
        let file = match namespace.lookup(dir, &name).await?.value {
            Some(found) => match self.locate(found.ino).await {
                // It was deleted in the under store.
                Err(error) if error.code == Code::Stale => namespace.new_file(dir, &name).await?,
                located => namespace.file_to_write(located?.attr.ino, None).await?,
            },
            None => namespace.new_file(dir, &name).await?,
        };
        let attr = Attr {
            mode: access.mode,
            uid: access.uid,
            gid: access.gid,
            ..Attr::new(Ino(0), FileKind::File, now_ns())
        };
        let near = file.id;
        let record = DraftRecord::new(file, attr, Xattrs::default(), Some((dir, name)));
        Ok(Writer::whole(
            self,
            Whole::by_name(self, record, near).await?,
        ))
    }
}
