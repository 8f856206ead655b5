//! Copies one file to another path, and deletes its source if that is asked for.

use super::{
    crew::{Crew, stored},
    destination::{Destination, is_copy},
    guards::Guards,
    items::Item,
};
use crate::{
    change::{Claim, Intent, Remove},
    error::{Error, Result},
    jobs::Context,
    stores::check_copied_key,
};
use forebay_proto::v1::CopyTask;
use forebay_types::{Code, FileKind, FileRef, Fingerprint, Op};
use forebay_ufs::PART_SIZE;
use futures::FutureExt as _;

pub(super) struct FileCopier<'a> {
    pub(super) context: &'a Context,
    pub(super) crew: Crew<'a>,
    pub(super) deletes_source: bool,
    pub(super) guards: &'a Guards,
}

impl FileCopier<'_> {
    pub(super) async fn attempt(&self, item: &Item, is_first: bool) -> Result<()> {
        let context = self.context;
        let namespace = &self.context.namespace;
        let to = Destination::new(context, item.above(context).await?)?;
        let name = &item.to.1;
        for (dir, name) in [(item.from.0, &item.from.1), (to.dir, name)] {
            if !is_first
                && context
                    .mounts
                    .policy(context.through.directory(dir)?.mount)
                    .is_some()
            {
                namespace.sync().compare_name(dir, name).await?;
            }
        }
        let Some(attr) = namespace.meta().lookup(item.from.0, &item.from.1)? else {
            return Ok(());
        };
        let present = namespace.meta().lookup(to.dir, name)?;
        if present.is_some_and(|present| present.kind == FileKind::Directory) {
            return Err(Error::new(
                Code::IsDirectory,
                "the target has a directory of this name",
            ));
        }
        let source = namespace.file(attr.ino, false)?;
        let key = to.key(name)?;
        let replaces = context
            .through
            .file(to.dir, name)?
            .map(|file| file.fingerprint);
        if !to.spec.is_scratch() {
            check_copied_key(&*context.mounts.store(to.mount)?, &key)?;
        }
        if let Some((mount, anchor)) = &self.guards.anchor {
            anchor
                .require_mounted(&*context.mounts.store(*mount)?)
                .await?;
        }
        let task = CopyTask {
            source: Some(source.clone().into()),
            mount: to.mount.0,
            key: key.clone(),
            replaces: replaces.clone().map(Into::into),
            ..CopyTask::default()
        };
        // Size and time are not enough to delete the source. Only its holder could read a scratch file back.
        let is_there = present.is_some_and(|present| is_copy(&present, &attr))
            && !to.spec.is_scratch()
            && self.crew.compare(task.clone()).await?;
        let copy = if let Some(copy) = replaces.clone().filter(|_| is_there) {
            copy
        } else {
            // All stores compare in one step only when they create a small object.
            let may_hit = !to.spec.is_scratch() && (replaces.is_some() || attr.size > PART_SIZE);
            let gate = context
                .through
                .permit_copy((to.mount, &key), replaces.as_ref())
                .boxed();
            let content = stored(self.crew.run(task, may_hit.then_some(gate)).await?.0)?;
            to.publish((name, key), attr, content.clone(), replaces)
                .await?;
            content
        };
        if self.deletes_source {
            self.delete(item, &source, &to, &copy).await?;
        }
        Ok(())
    }

    /// Deletes exactly the version that was copied, while the directory `to` has the copy.
    async fn delete(
        &self,
        item: &Item,
        source: &FileRef,
        to: &Destination<'_>,
        copy: &Fingerprint,
    ) -> Result<()> {
        let (context, (parent, name)) = (self.context, item.from.clone());
        let op = Op::Remove {
            parent,
            name: name.clone(),
        };
        let target = Some((to.dir, item.to.1.clone()));
        let held = context
            .through
            .hold(Claim::Op(Box::new(op), target))
            .await?;
        let mut has_copy = context.through.file(to.dir, &item.to.1)?.is_some();
        if !to.spec.is_scratch() {
            let store = &*context.mounts.store(to.mount)?;
            let key = to.key(&item.to.1)?;
            has_copy &= store.version(&key).await?.as_ref() == Some(copy);
            if let Some((_, anchor)) = self
                .guards
                .anchor
                .as_ref()
                .filter(|(mount, _)| *mount == to.mount)
            {
                anchor
                    .require_own((store, &key), copy, &source.fingerprint)
                    .await?;
            }
        }
        if !has_copy
            || context
                .through
                .file(parent, &name)?
                .is_none_or(|file| (file.id, &file.key) != (source.id, &source.key))
        {
            return Err(Error::new(
                Code::Stale,
                "it has changed while it was copied",
            ));
        }
        let source = Remove::Copied((parent, &name), source);
        held.submit(Intent::Remove(source)).await.map(drop)
    }
}
