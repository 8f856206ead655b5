//! Looks up, lists, creates and removes names.

use super::{attributes::Target, shared::Volume};
use crate::user::user;
use crate::{
    draft::{Answerer, Changing, Draft, DraftId, Durability, Place, Turn, in_turns, now_ns},
    namespace::{Leased, Listing},
};
use bytes::Bytes;
use forebay_client::{Error, Result, session::Author};
use forebay_proto::v1::Seen;
use forebay_types::{
    Access, Attr, Code, FileKind, Ino, MountId, Name, Op, SCRATCH_PREFIX, strict::Walker,
};
use futures::TryFutureExt as _;
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard};

/// What a name leads to.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub attr: Attr,
    /// Set while the volume writes the file, or it is dirty.
    pub draft: Option<DraftId>,
}

/// What has a name.
pub(super) struct Named {
    /// According to the masters.
    pub(super) attr: Option<Attr>,
    /// Its draft, which may have another name of the same file.
    pub(super) draft: Option<Arc<Draft>>,
}

impl Named {
    /// Whether it is a file with other names, which only scratch mounts have.
    pub(super) fn is_linked(&self) -> bool {
        let written = self.draft.as_ref().map(|draft| draft.attr());
        self.attr.iter().chain(&written).any(is_linked)
    }
}

/// Whether a removal has left no file. `NotFound`: somebody else has removed it, or a predecessor of this process.
fn is_gone(removed: &Result<()>) -> bool {
    removed
        .as_ref()
        .err()
        .is_none_or(|error| error.code == Code::NotFound)
}

pub(super) async fn drop_name(draft: &Arc<Draft>) {
    draft
        .in_turn(|it| async move { it.set_removed().await })
        .await;
}

fn is_linked(attr: &Attr) -> bool {
    attr.kind == FileKind::File && attr.links > 1
}

impl Volume {
    /// Catches up if other volumes may have changed a directory, and returns whether the kernel may have outdated names of
    /// it. `dir` gives `None` for one that is not known.
    pub async fn follow_writers(&self, dir: impl Fn() -> Option<Ino>) -> bool {
        let own = self.context.as_writer();
        self.namespace().follow_writers(own, dir).await
    }

    /// To be held while a name is renamed, replaced or removed. A draft that started meanwhile would miss the change, and end
    /// as a conflict copy.
    pub async fn take_name(&self, place: &Place) -> OwnedRwLockWriteGuard<()> {
        self.naming.take(place.clone()).await
    }

    /// To be held while the file with a name is opened for writing. It excludes [`Volume::take_name`].
    pub async fn keep_name(&self, place: Place) -> OwnedRwLockReadGuard<()> {
        self.naming.of(place).read_owned().await
    }

    /// Whether a kernel may still know a directory by a name that another volume has taken from it.
    pub fn has_directory_just_moved(&self) -> bool {
        let own = self.context.as_writer();
        self.namespace().has_directory_just_moved(own)
    }

    /// A name in a directory. Ready at the first poll when cached.
    pub async fn lookup(&self, dir: Ino, name: &Name) -> Result<Leased<Option<Entry>>> {
        self.look_up(dir, name, self.vfs().lookup(dir, name)).await
    }

    /// Looks up a name for a program that acts on the answer. In a table directory, the store is asked for a missing
    /// name or a marker.
    pub async fn lookup_strictly(&self, dir: Ino, name: &Name) -> Result<Leased<Option<Entry>>> {
        self.look_up(dir, name, self.vfs().lookup_strictly(dir, name))
            .await
    }

    /// `published` is awaited unless the volume is writing the file.
    async fn look_up(
        &self,
        dir: Ino,
        name: &Name,
        published: impl Future<Output = Result<Leased<Option<Attr>>>>,
    ) -> Result<Leased<Option<Entry>>> {
        let written = |draft: Arc<Draft>| Leased {
            value: Some(Entry {
                attr: draft.attr(),
                draft: Some(draft.id),
            }),
            valid: Duration::ZERO,
        };
        self.gather_strays(dir, Some(name)).await?;
        let shown = self.shown_at(dir, name);
        if let Some(draft) = self.unless_superseded(shown, (dir, name)).await {
            return Ok(written(draft));
        }
        let found = published.await?;
        let linked = || {
            self.drafts
                .with_serial(found.value.filter(is_linked)?.serial, false)
        };
        let shown = self.shown_at(dir, name).or_else(linked);
        if let Some(draft) = self.unless_superseded(shown, (dir, name)).await {
            return Ok(written(draft));
        }
        let value = found.value.map(|attr| Entry {
            attr: self.context.times.show(attr),
            draft: None,
        });
        let valid = found.valid;
        Ok(Leased { value, valid })
    }

    /// A directory, with the files that the masters do not know yet. `number` gives those their inode numbers.
    pub async fn read_dir(
        &self,
        dir: Ino,
        number: impl Fn(DraftId) -> Ino,
    ) -> Result<Arc<Listing>> {
        self.with_drafts(dir, number, self.vfs().read_dir(dir))
            .await
    }

    /// Lists a directory for a program that acts on the listing. A strict directory is listed in the store.
    pub async fn read_dir_strictly(
        &self,
        dir: Ino,
        number: impl Fn(DraftId) -> Ino,
        walker: impl Fn() -> Walker,
    ) -> Result<Arc<Listing>> {
        let published = self.namespace().read_dir_strictly(dir, walker);
        let published = published.map_err(|error| self.vfs().vanished(dir, error));
        self.with_drafts(dir, number, published).await
    }

    async fn with_drafts(
        &self,
        dir: Ino,
        number: impl Fn(DraftId) -> Ino,
        published: impl Future<Output = Result<Leased<Arc<Listing>>>>,
    ) -> Result<Arc<Listing>> {
        self.gather_strays(dir, None).await?;
        // First, because a draft may be published and end while the masters answer.
        let written = self.drafts.written_in(dir);
        let listing = published.await?.value;
        let mut new = Vec::new();
        for (name, draft) in written {
            if let Some(draft) = self.unless_superseded(Some(draft), (dir, &name)).await
                && draft.has_name()
                && draft.is_at(dir, &name)
            {
                let ino = number(draft.id);
                new.push((
                    name,
                    Attr {
                        ino,
                        ..draft.attr()
                    },
                ));
            }
        }
        listing.with(new)
    }

    /// The mount of a directory, and whether that has no under store.
    pub async fn mount_of(&self, dir: Ino) -> Result<(MountId, bool)> {
        let (mount, prefix) = self.vfs().keys_in(dir).await?;
        Ok((mount, prefix == SCRATCH_PREFIX))
    }

    pub(super) async fn named(&self, dir: Ino, name: &Name) -> Result<Named> {
        self.gather_strays(dir, Some(name)).await?;
        let shown = self.shown_at(dir, name);
        self.unless_superseded(shown, (dir, name)).await;
        let attr = self.vfs().lookup(dir, name).await?.value;
        // One that is only read may be of a version that another node has replaced.
        let is_present = |draft: &Arc<Draft>| {
            draft.is_written() || attr.is_some_and(|attr| attr.ino == draft.ino())
        };
        let elsewhere = || self.of_serial(attr.filter(is_linked)?.serial);
        let draft = self
            .drafts
            .at(dir, name)
            .filter(is_present)
            .or_else(elsewhere);
        Ok(Named { attr, draft })
    }

    fn of_serial(&self, serial: Ino) -> Option<Arc<Draft>> {
        self.drafts.with_serial(serial, true)
    }

    /// Applies an operation that a program has asked for, which changes the times of `dirs`.
    pub(super) async fn apply_in(&self, dirs: &[Ino], op: Op) -> Result<Option<Attr>> {
        self.apply_sparing(dirs, op, None, None).await
    }

    /// As [`Volume::apply_in`], but a newer version than was `seen` keeps the name that the operation would take from it.
    pub(super) async fn apply_sparing(
        &self,
        dirs: &[Ino],
        op: Op,
        seen: Option<Seen>,
        seen_source: Option<Seen>,
    ) -> Result<Option<Attr>> {
        let started_ns = now_ns();
        let applied = self
            .context
            .apply(
                dirs,
                op,
                Author {
                    holder: self.holder.id,
                    seen,
                    seen_source,
                    user: user(),
                    ..Author::default()
                },
                // A lock can expire while the operation waits.
                &|| {
                    dirs.iter()
                        .try_for_each(|dir| self.context.check_locks(*dir))
                },
            )
            .await?;
        for dir in dirs {
            self.context.times.touch(*dir, started_ns);
        }
        Ok(applied)
    }

    pub async fn create_dir(&self, (parent, name): Place, access: Access) -> Result<Attr> {
        self.share_directory(parent).await?;
        let mkdir = Op::Mkdir {
            parent,
            name,
            access,
        };
        let none = || Error::new(Code::Internal, "a new directory has no attributes");
        let made = self.apply_in(&[parent], mkdir).await?.ok_or_else(none)?;
        self.new_directories.add(made.ino);
        Ok(made)
    }

    /// Removes an empty directory.
    pub async fn remove_dir(&self, (parent, name): Place) -> Result<()> {
        self.check_unwritten(parent, &name).await?;
        let remove = Op::RemoveDir { parent, name };
        self.apply_in(&[parent], remove).await.map(drop)
    }

    /// Fails if a name leads to a directory with files that the masters may not know yet.
    pub(super) async fn check_unwritten(&self, parent: Ino, name: &Name) -> Result<()> {
        let Some(dir) = self.vfs().lookup(parent, name).await?.value else {
            return Ok(());
        };
        self.gather_strays(dir.ino, None).await?;
        if !self.drafts.written_in(dir.ino).is_empty() {
            let text = format!("a file is written in directory '{name}'");
            return Err(Error::new(Code::NotEmpty, text));
        }
        Ok(())
    }

    /// Sees to it that those who have a file open keep its content when the under store loses it. Fails if an outage lasts.
    pub(super) async fn retain(&self, file: &Named) -> Result<()> {
        if let Some(Attr { ino, .. }) = file.attr {
            let retain = || self.context.before_replacing(ino);
            self.vfs().outlast(ino, retain).await?;
        }
        match &file.draft {
            Some(draft) => draft.change(Changing::retain).await,
            None => Ok(()),
        }
    }

    /// Removes a file. Those who have it open keep it. `seen`: what the caller has read under the name.
    pub async fn remove(&self, (parent, name): Place, seen: Option<Seen>) -> Result<()> {
        self.context.await_locks(parent).await?;
        let file = self.named(parent, &name).await?;
        let remove = Op::Remove {
            parent,
            name: name.clone(),
        };
        if file.is_linked() {
            return self
                .change_links(&[parent], || remove, &[], Some(&file))
                .await;
        }
        if file.attr.is_some() {
            self.publish_closed(file.draft.as_deref()).await;
        }
        self.retain(&file).await?;
        let removed = match &file.draft {
            Some(draft) => {
                draft
                    .in_turn(|it| self.remove_draft(it, parent, remove, seen))
                    .await
            }
            None => self
                .apply_sparing(&[parent], remove, seen, None)
                .await
                .map(drop),
        };
        if is_gone(&removed)
            && let Some(late) = self.opened_meanwhile(&file, (parent, &name))
        {
            drop_name(&late).await;
        }
        removed
    }

    async fn remove_draft(
        &self,
        draft: Turn<'_>,
        dir: Ino,
        remove: Op,
        seen: Option<Seen>,
    ) -> Result<()> {
        let record = draft.record();
        let is_known = draft.rules().moves == Answerer::Masters;
        let mut removed = Ok(());
        if is_known || (record.is_scratch() && record.maybe_stored) || draft.may_be_published() {
            removed = self
                .apply_sparing(&[dir], remove, seen, None)
                .await
                .map(drop);
        } else {
            self.context.times.touch(dir, now_ns());
        }
        if !is_gone(&removed) {
            return removed;
        }
        if !is_known || draft.is_changed() || draft.writers() > 0 {
            // The mount has shown this file, and discards it.
            removed = Ok(());
        }
        draft.set_removed().await;
        removed
    }

    /// The draft that a file has got while an operation on its name was under way.
    pub(super) fn opened_meanwhile(&self, file: &Named, at: (Ino, &Name)) -> Option<Arc<Draft>> {
        let ino = file.attr.filter(|_| file.draft.is_none())?.ino;
        let is_it = |draft: &Draft| draft.ino() == ino && draft.is_at(at.0, at.1);
        self.drafts.find(at.1, true, is_it)
    }

    /// Gives a file another name, which is a copy unless it is in a scratch mount; or a draft without a name its first one.
    /// `Stale`: the file was replaced or removed.
    pub async fn link(&self, target: Target, place: Place) -> Result<()> {
        let ino = match target {
            Target::Draft(id) => self.draft(id)?.ino(),
            Target::Inode(ino) => ino,
        };
        let linked = self.try_link(target, place).await;
        linked.map_err(|error| self.vfs().vanished(ino, error))
    }

    async fn try_link(&self, target: Target, (parent, name): Place) -> Result<()> {
        let draft = match target {
            Target::Draft(id) => Some(self.draft(id)?),
            Target::Inode(ino) => self.of_serial(self.vfs().attr(ino).await?.value.serial),
        };
        if let Some(draft) = draft.as_ref().filter(|draft| draft.place().is_none()) {
            return self.name_draft(draft, (parent, name)).await;
        }
        let (mount, prefix) = self.vfs().keys_in(parent).await?;
        if prefix != SCRATCH_PREFIX {
            let key = [&prefix, name.as_bytes()].concat().into();
            return self
                .link_by_copy(target, (parent, name), (mount, &key))
                .await;
        }
        let attr = self.attr(target).await?.value;
        let file = [Named {
            attr: Some(attr).filter(|attr| attr.ino != Ino(0)),
            draft,
        }];
        self.share_directory(parent).await?;
        let link = || Op::Link {
            ino: file[0].draft.as_ref().map_or(attr.ino, |draft| draft.ino()),
            parent,
            name,
        };
        self.change_links(&[parent], link, &file, None).await
    }

    async fn link_by_copy(
        &self,
        target: Target,
        (parent, name): Place,
        at: (MountId, &Bytes),
    ) -> Result<()> {
        if !self
            .namespace()
            .present_behavior(parent)
            .await?
            .copies_links
        {
            let text = format!(
                "cannot link '{name}': stores have no hard links, but the mount option links=copy makes copies instead"
            );
            return Err(Error::new(Code::Unsupported, text));
        }
        self.context.await_locks(parent).await?;
        self.share_directory(parent).await?;
        let mut attr = self.attr(target).await?.value;
        self.quotas.charge_key(at, attr.size, attr.size).await?;
        // First, because it ends when it is uploaded.
        let draft = match target {
            Target::Draft(id) => Some(self.draft(id)?),
            Target::Inode(_) => None,
        };
        self.publish_closed(None).await;
        if let Some(draft) = draft {
            self.commit_now(&draft).await?;
            attr.ino = draft.ino();
        }
        self.apply_in(
            &[parent],
            Op::Link {
                ino: attr.ino,
                parent,
                name,
            },
        )
        .await
        .map(drop)
    }

    async fn name_draft(&self, draft: &Arc<Draft>, place: Place) -> Result<()> {
        let dir = place.0;
        let size = draft.attr().size;
        let (mount, prefix) = self.vfs().keys_in(dir).await?;
        let key = [&prefix, place.1.as_bytes()].concat().into();
        self.quotas.admit((mount, &key), size, size).await?;
        {
            let _asking = self.lease(dir).await?;
            draft
                .in_turn(|it| async move { it.set_name(place).await })
                .await?;
        }
        let saved = self.save(draft, Durability::Crash).await;
        if saved.is_err() && draft.is_changed() {
            drop_name(draft).await;
        }
        self.context.times.touch(dir, now_ns());
        saved
    }

    /// Applies an operation in a scratch mount that adds or moves names of some files, and removes one of `victim`. The
    /// masters keep the inodes, so drafts ask where theirs are afterwards. `op` is called when the inodes cannot change.
    pub(super) async fn change_links(
        &self,
        dirs: &[Ino],
        op: impl FnOnce() -> Op,
        moved: &[Named],
        victim: Option<&Named>,
    ) -> Result<()> {
        let drafts: Vec<_> = moved
            .iter()
            .filter_map(|file| file.draft.as_ref())
            .collect();
        for draft in &drafts {
            if draft.ino() == Ino(0) {
                draft.change(Changing::persist).await?;
            }
        }
        let victim_draft = victim.and_then(|file| file.draft.as_ref());
        let all = drafts.iter().copied().chain(victim_draft).collect();
        let change = in_turns(all, |turns| async move {
            let applied = self.apply_in(dirs, op()).await;
            for attr in moved.iter().chain(victim).filter_map(|file| file.attr) {
                self.namespace().distrust(attr.ino);
            }
            // Also after an error, because a predecessor of this process may have made the change.
            for file in moved {
                if let Some(draft) = turns.of(file.draft.as_ref()) {
                    draft.find_name().await?;
                }
            }
            if let Some(victim) = turns.of(victim_draft)
                && !victim.find_name().await?
                && applied.is_ok()
            {
                victim.set_removed().await;
            }
            applied.map(drop)
        });
        change.await
    }
}
