//! Copies one file to another path, and deletes its source if that is asked for.

use super::{
    crew::Crew,
    destination::{Destination, is_copy},
    items::Item,
};
use crate::{
    error::{Error, Result},
    leader::term::LeaderTerm,
    namespace::through::writer,
};
use forebay_meta::Command;
use forebay_proto::v1::CopyTask;
use forebay_types::{Code, FileKind, FileRef, Ino, MountId, Op, Side};
use forebay_ufs::require_distinct;
use std::collections::BTreeSet;
use tokio::sync::Mutex;

pub(super) struct FileCopier<'a> {
    pub(super) term: &'a LeaderTerm,
    pub(super) crew: Crew<'a>,
    pub(super) deletes_source: bool,
    /// Mounts of the target that were found to be other stores than the source.
    pub(super) distinct: Mutex<BTreeSet<MountId>>,
}

impl FileCopier<'_> {
    pub(super) async fn attempt(&self, item: &Item, is_first: bool) -> Result<()> {
        let (term, namespace) = (self.term, &self.term.namespace);
        let (to, name) = (Destination::new(term, item.above(term).await?)?, &item.to.1);
        for (dir, name) in [(item.from.0, &item.from.1), (to.dir, name)] {
            if !is_first
                && term
                    .mounts
                    .policy(term.through.directory(dir)?.mount)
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
        let (source, key) = (namespace.file(attr.ino, false)?, to.key(name)?);
        let replaces = term
            .through
            .file(to.dir, name)?
            .map(|file| file.fingerprint);
        if !to.spec.is_scratch() {
            writer(&*term.mounts.store(to.mount)?)?.check_key(&key)?;
            if self.deletes_source && replaces.is_some() {
                self.require_distinct(&source, to.mount, &key).await?;
            }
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
        if !is_there {
            let content = self.crew.copy(task).await?;
            to.publish((name, key), attr, content, replaces).await?;
        }
        if self.deletes_source {
            self.delete(item, &source, to.dir).await?;
        }
        Ok(())
    }

    async fn require_distinct(&self, source: &FileRef, mount: MountId, key: &[u8]) -> Result<()> {
        let (mounts, mut distinct) = (&self.term.mounts, self.distinct.lock().await);
        if !distinct.contains(&mount) && mounts.policy(Some(source.mount)).is_some() {
            let (from, to) = (mounts.store(source.mount)?, mounts.store(mount)?);
            // The target must show nothing of a store from which the source is deleted.
            let spec = self
                .term
                .namespace
                .meta()
                .mount(source.mount)
                .map(|it| it.spec);
            let secondary = from
                .side(Side::Secondary)
                .filter(|_| spec.is_some_and(|it| it.is_secondary_writable()));
            require_distinct((&*to, key), (&*from, &source.key)).await?;
            if let Some(secondary) = secondary {
                require_distinct((&*to, key), (&**secondary, &source.key)).await?;
            }
            distinct.insert(mount);
        }
        Ok(())
    }

    /// Deletes exactly the version that was copied, while the directory `to` has the copy.
    async fn delete(&self, item: &Item, source: &FileRef, to: Ino) -> Result<()> {
        let (term, (parent, name)) = (self.term, item.from.clone());
        let op = Op::Remove {
            parent,
            name: name.clone(),
        };
        let _turn = term.through.turn_with(&op, &[(to, &item.to.1)]).await?;
        if term.through.file(to, &item.to.1)?.is_none()
            || term
                .through
                .file(parent, &name)?
                .is_none_or(|file| (file.id, &file.key) != (source.id, &source.key))
        {
            return Err(Error::new(
                Code::Stale,
                "it has changed while it was copied",
            ));
        }
        if term.mounts.is_writable(Some(source.mount)) {
            term.through.keep_directory((parent, &name)).await?;
            let store = term.mounts.store(source.mount)?;
            writer(&*store)?
                .delete(&source.key, &source.fingerprint)
                .await?;
        }
        term.context
            .proposer
            .propose(Command::Made { op, moved: None })
            .await
            .map(drop)
    }
}
