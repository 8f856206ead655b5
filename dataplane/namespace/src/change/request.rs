//! Carries out the operation of a client once, although the client may repeat it, also to the next leader.

use super::{
    WriteThrough,
    attributes::carry_over,
    intent::Origin,
    op::{made_before, subject},
    operations::Change,
    undo_rename::undone_by,
};
use crate::{
    error::{Error, Result},
    live::continue_from,
    paths::prefix_in,
    single_flight::Join,
};
use forebay_meta::{Command, Reply};
use forebay_types::{Code, FileKind, MountId, Op, RequestId};
use futures::FutureExt as _;

impl WriteThrough {
    /// Joins the first attempt if that is still under way.
    pub(super) async fn serve(&self, request: RequestId, op: Op, origin: Origin) -> Result<Reply> {
        let key = (request.session, request.sequence);
        let work = self.clone();
        let running = self.running.join(key, Join::Any, move |_| {
            async move { work.run(request, op, origin).await }.boxed()
        });
        running.result().await
    }

    async fn run(&self, request: RequestId, mut op: Op, origin: Origin) -> Result<Reply> {
        if !self.meta.is_first(&request)? {
            self.await_removal(&op, &origin).await?;
            return self.commit(request, Command::Op(op)).await;
        }
        if let Op::Publish {
            parent,
            name,
            replaces: None,
            ..
        } = &op
        {
            self.outbox.conflicts.note(*parent, name);
        }
        if let (Some(mount), Op::SetAttr { ino, set }) = (self.mount_of_access(&op), &op) {
            return Box::pin(self.change_access(request, mount, *ino, *set)).await;
        }
        if let Op::Rename { parent, name, .. } = &op
            && origin.is_repeated
            && let Some((mount, key)) = self.key_of((*parent, name))
        {
            self.runner.await_earlier_rename(mount, &key).await?;
        }
        if let Some(reply) = self.try_ahead(Some(request), &op, &origin).await? {
            self.await_removal(&op, &origin).await?;
            return Ok(reply);
        }
        let _alone = self
            .clear_way(&op, &[], origin.holder, super::claim::Fenced::Written)
            .await?;
        self.flush_for(&op).await?;
        let may_be_unrecorded = matches!(op, Op::Remove { .. } | Op::Rename { .. });
        if let Some((mount, key)) = subject(&op)
            .filter(|_| origin.is_repeated && may_be_unrecorded)
            .and_then(|name| self.key_of(name))
        {
            self.runner.fence.inherit(mount, &key).await?;
        }
        let mount = self.mount_of(&op);
        let changing = self.start_changing(&op).await;
        self.journal.barrier().await?;
        // An operation that was answered before must not change the store again.
        let is_first = self.meta.is_first(&request)?;
        if is_first && let Some(dir) = undone_by(&self.meta, &op)? {
            return self.renamer.undo(dir, Some(request)).await;
        }
        let made = if is_first {
            self.check_published(&op)?;
            self.confirm(&op, origin.since).await?;
            self.change_store(Some(request), &op, &origin).await?
        } else {
            None
        };
        if let (Some(mount), Some(Change::Postponed)) = (mount, &made) {
            drop(changing);
            return self.begin_rename(mount, request, op).await;
        }
        if made.is_none()
            && is_first
            && origin.is_repeated
            && let Some(reply) = made_before(&self.meta, &op)?
        {
            return Ok(reply);
        }
        if let Some(ino) = origin.extends {
            continue_from(&self.meta, ino, &mut op)?;
        }
        let removed = match (&op, &made) {
            (Op::Remove { parent, name }, Some(_)) => Some((*parent, name.clone())),
            _ => None,
        };
        let command = Self::command(op, made.as_ref());
        let mut reply = self.commit(request, command).await;
        if let Some((parent, name)) = removed {
            reply = self.settle_removal((parent, &name), reply).await;
        }
        let reply = reply?;
        drop(changing);
        if let (Some(Change::Renamed(old, _renaming)), Reply::Attr(new)) = (&made, &reply)
            && new.kind == FileKind::Directory
            && let Err(error) =
                carry_over(&self.meta, &self.sync, &*self.journal, (old.ino, new.ino)).await
        {
            tracing::warn!(%error, inode = %new.ino, "files below a renamed directory have lost their attributes");
        }
        Ok(reply)
    }

    pub(super) async fn commit(&self, request: RequestId, command: Command) -> Result<Reply> {
        let reply = self.runner.fence.commit(Some((request, command)));
        let lost = || Error::new(Code::Internal, "an operation without an outcome");
        reply.await?.ok_or_else(lost)
    }

    /// Renames a large directory in the tree. An under store that can rename it with one request does so first.
    async fn begin_rename(&self, mount: MountId, request: RequestId, op: Op) -> Result<Reply> {
        let _alone = self.changing.take(mount).await;
        self.check_renamed(&op)?;
        let Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            no_replace,
        } = &op
        else {
            return Err(Error::new(Code::Internal, "only renames are postponed"));
        };
        let from = (*parent, name);
        let to = (*new_parent, new_name);
        // Other operations may have come first.
        let Some(dir) = self.movable_directory(from, to, *no_replace)? else {
            return self.commit(request, Command::Op(op)).await;
        };
        let state = self.directory(dir)?;
        let target = self.directory(to.0)?;
        let suspension = self.sync.suspend(mount);
        let is_switched = self
            .runner
            .rename_at_once(mount, &state.prefix, &prefix_in(&target, to.1))
            .await?;
        let _suspension = is_switched.then_some(suspension);
        let from = (from.0, from.1.clone());
        let to = (to.0, to.1.clone());
        let reply = self
            .commit(
                request,
                Command::BeginRename {
                    from,
                    to,
                    is_switched,
                },
            )
            .await;
        self.renamer.begun.notify_one();
        reply
    }
}
