//! Renames files and directories while drafts are open.

use super::{
    names::{Named, drop_name},
    publishing::PARALLEL,
    shared::Volume,
};
use crate::{
    draft::{DraftId, Place, Turn, Turns, in_turns, stopping},
    user::{as_user, user},
};
use forebay_client::Result;
use forebay_proto::v1::Seen;
use forebay_types::{Attr, FileKind, Ino, Op};
use futures::{StreamExt as _, TryStreamExt as _, future::OptionFuture, stream};
use std::slice;
use tokio::sync::oneshot;

/// Gives a draft the name that the masters have given its file. They return no attributes in a scratch mount.
async fn arrive(draft: &Turn<'_>, to: &Place, renamed: Option<Attr>) -> Result<()> {
    match renamed {
        Some(attr) => draft.settle(to.clone(), attr).await?,
        None => draft.set_place(to.clone()),
    }
    Ok(())
}

impl Volume {
    /// The draft with a name, even if it is only read.
    pub fn draft_at(&self, (dir, name): &Place) -> Option<DraftId> {
        Some(self.drafts.at(*dir, name)?.id)
    }

    /// Renames a file or a directory. With `no_replace`, at most one of several nodes gets the new name. `seen`: what
    /// the caller has read under that name, and `seen_source` under the old one.
    pub async fn rename(
        &self,
        from: &Place,
        to: &Place,
        no_replace: bool,
        seen: Option<Seen>,
        seen_source: Option<Seen>,
    ) -> Result<()> {
        self.move_name(from, to, no_replace, seen, seen_source)
            .await?;
        self.carry_superseded(&[(from, to)]).await;
        Ok(())
    }

    async fn move_name(
        &self,
        from: &Place,
        to: &Place,
        no_replace: bool,
        seen: Option<Seen>,
        seen_source: Option<Seen>,
    ) -> Result<()> {
        self.context.await_locks(from.0).await?;
        self.context.await_locks(to.0).await?;
        if no_replace {
            self.share_directory(to.0).await?;
        }
        let moved = self.named(from.0, &from.1).await?;
        let replaced = self.named(to.0, &to.1).await?;
        let rename = Op::Rename {
            parent: from.0,
            name: from.1.clone(),
            new_parent: to.0,
            new_name: to.1.clone(),
            no_replace,
        };
        let dirs = [from.0, to.0];
        if moved.is_linked() || replaced.is_linked() {
            self.change_links(&dirs, || rename, slice::from_ref(&moved), Some(&replaced))
                .await?;
            self.follow_name(&moved, from, to).await;
            return Ok(());
        }
        if let Some(dir) = moved.attr.filter(|attr| attr.kind == FileKind::Directory) {
            self.check_unwritten(to.0, &to.1).await?;
            self.rename_directory(&dirs, rename, dir.ino).await?;
            // It has a new ctime, and the master's message may be slower than the next `stat`.
            self.namespace().distrust(dir.ino);
            self.report_new_name(to);
            return Ok(());
        }
        self.retain(&replaced).await?;
        self.publish_closed(None).await;
        let changes_directory = from.0 != to.0
            && moved
                .draft
                .as_ref()
                .is_some_and(|draft| !draft.is_scratch());
        let _asking = OptionFuture::from(changes_directory.then(|| self.lease(to.0)))
            .await
            .transpose()?;
        if let Some(draft) = &moved.draft {
            // The masters can rename only what they have.
            self.commit_now(draft).await?;
        }
        let old = replaced.draft.as_ref();
        let new = moved.draft.as_ref();
        let renamed = in_turns(old.into_iter().chain(new).collect(), |turns| async move {
            let renamed = self.apply_sparing(&dirs, rename, seen, seen_source).await?;
            self.report_new_name(to);
            if let Some(attr) = moved.attr.filter(|_| renamed.is_none()) {
                // A scratch file has a new ctime, and the master's message may be slower than the next `stat`.
                self.namespace().distrust(attr.ino);
            }
            if let Some(replaced) = turns.of(old) {
                replaced.set_removed().await;
            }
            if let Some(draft) = turns.of(new) {
                arrive(draft, to, renamed).await?;
            }
            Result::Ok(renamed)
        });
        let renamed = renamed.await?;
        if let Some(late) = self.opened_meanwhile(&replaced, (to.0, &to.1)) {
            drop_name(&late).await;
        }
        if let Some(late) = self.opened_meanwhile(&moved, (from.0, &from.1)) {
            late.in_turn(|it| async move { arrive(&it, to, renamed).await })
                .await?;
        }
        Ok(())
    }

    /// The kernel moves what it remembers of the old name, where the report of another writer's change misses it.
    fn report_new_name(&self, (dir, name): &Place) {
        self.namespace().report_change(*dir, name.clone());
    }

    /// Completes [`Volume::change_links`] for a file that another node may have replaced. Then the inode of its draft has
    /// no name to find.
    async fn follow_name(&self, file: &Named, from: &Place, to: &Place) {
        if let Some(draft) = &file.draft {
            let follow = draft.in_turn(|it| async move {
                if it.is_at(from.0, &from.1) {
                    it.set_place(to.clone());
                }
            });
            follow.await;
        }
        if file.attr.is_none_or(|attr| attr.kind == FileKind::File) {
            self.report_new_name(to);
        }
    }

    /// Drafts below the directory continue under their new keys.
    async fn rename_directory(&self, dirs: &[Ino], rename: Op, dir: Ino) -> Result<()> {
        self.gather_strays(dir, None).await?;
        let (mount, prefix) = self.vfs().keys_in(dir).await?;
        let volume = self.clone();
        let all_below = move || {
            let mut below = volume.drafts.all();
            // The keys of scratch files do not depend on their directories.
            below.retain(|draft| {
                let key = draft.key().filter(|_| !draft.is_scratch());
                key.is_some_and(|(of, key)| of == mount && key.starts_with(&prefix))
            });
            below
        };
        let below = all_below();
        // The under store can rename only what it has.
        let committed = stream::iter(below.clone())
            .map(|draft| async move { self.commit_now(&draft).await })
            .buffer_unordered(PARALLEL);
        committed.try_collect::<()>().await?;
        let volume = self.clone();
        let dirs = dirs.to_vec();
        let (answer, answered) = oneshot::channel();
        // It outlasts the call: an upload that got a turn before the next rename has ended would use the old key.
        tokio::spawn(as_user(user(), async move {
            let below = &below;
            let rename = in_turns(below.iter().collect(), |turns| async move {
                let rename = async {
                    volume.apply_in(&dirs, rename).await?;
                    // The recall has paused the writers that came meanwhile, but not the readers.
                    for draft in all_below() {
                        draft.suspect_move();
                    }
                    volume.follow_moves(&turns).await;
                    Result::Ok(())
                };
                let (renamed, recalls) = volume.holder.parking(below, rename).await;
                // The caller may have been killed.
                let _ = answer.send(renamed);
                for recall in recalls {
                    recall.cancelled().await;
                }
                volume.follow_moves(&turns).await;
            });
            rename.await;
        }));
        answered.await.map_err(|_| stopping())?
    }

    /// Gives drafts the keys that they have when the under store has followed a rename. If that fails, their next uploads do.
    pub(super) async fn follow_moves(&self, turns: &Turns<'_>) {
        for draft in turns.all() {
            draft.suspect_move();
        }
        for draft in turns.all() {
            if self.drafts.get(draft.id).is_some()
                && let Err(error) = draft.follow_move().await
            {
                return tracing::warn!(%error, "files of a renamed directory cannot be uploaded before the under store has followed");
            }
        }
    }

    /// Completes a rename if a predecessor of this process has made it; returns whether it has. `moved`: the draft that
    /// had the old name when that began.
    pub async fn finish_rename(
        &self,
        from: &Place,
        to: &Place,
        moved: Option<DraftId>,
    ) -> Result<bool> {
        let mut replaced = self.drafts.all();
        replaced.retain(|draft| draft.is_at(to.0, &to.1));
        let arrived = replaced.extract_if(.., |draft| Some(draft.id) == moved);
        if arrived.count() == 0 {
            let source = self.drafts.at(from.0, &from.1);
            // The masters may never have known the file, so it is committed and renamed again.
            if source.as_ref().is_some_and(|draft| draft.ino() == Ino(0))
                || self.vfs().lookup(from.0, &from.1).await?.value.is_some()
            {
                return Ok(false);
            }
            let Some(attr) = self.vfs().lookup(to.0, &to.1).await?.value else {
                return Ok(false);
            };
            if attr.kind == FileKind::Directory {
                let all = self.drafts.all();
                in_turns(all.iter().collect(), |turns| async move {
                    self.follow_moves(&turns).await;
                })
                .await;
            }
            if let Some(draft) = &source {
                draft
                    .in_turn(|it| async move { arrive(&it, to, Some(attr)).await })
                    .await?;
            }
        }
        for draft in &replaced {
            let replace = draft.in_turn(|it| async move {
                // It may have another name.
                if it.attr().links < 2 || !it.find_name().await? {
                    it.set_removed().await;
                }
                Result::Ok(())
            });
            replace.await?;
        }
        Ok(true)
    }

    /// Swaps two names of a scratch mount. `is_due` gets the serial number of what has the first name, and returns whether
    /// the swap is still to be made; otherwise a predecessor of this process has made it.
    pub async fn exchange(
        &self,
        one: Place,
        other: Place,
        is_due: impl FnOnce(Option<Ino>) -> bool,
    ) -> Result<()> {
        let both = [
            self.named(one.0, &one.1).await?,
            self.named(other.0, &other.1).await?,
        ];
        let written = both[0].draft.as_ref().map(|draft| draft.attr());
        if !is_due(both[0].attr.or(written).map(|attr| attr.serial)) {
            for draft in both.iter().filter_map(|file| file.draft.as_ref()) {
                draft
                    .in_turn(|it| async move { it.find_name().await })
                    .await?;
            }
            return Ok(());
        }
        let dirs = [one.0, other.0];
        let swap = Op::Exchange {
            parent: one.0,
            name: one.1.clone(),
            other_parent: other.0,
            other_name: other.1.clone(),
        };
        self.change_links(&dirs, || swap, &both, None).await?;
        self.follow_name(&both[0], &one, &other).await;
        self.follow_name(&both[1], &other, &one).await;
        self.carry_superseded(&[(&one, &other), (&other, &one)])
            .await;
        Ok(())
    }
}
