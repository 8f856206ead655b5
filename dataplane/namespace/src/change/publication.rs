//! Checks an upload before the tree shows it.

use super::{WriteThrough, intent::Publish};
use crate::conflicts::winners_of;
use crate::{
    error::{Error, Result},
    paths::{join, segments},
    reserved::require_renamed,
};
use forebay_meta::{Command, Reply};
use forebay_types::{
    Access, Attr, Code, Details, Fingerprint, Ino, MountId, Name, Op, Xattrs, object::Packed,
};

impl WriteThrough {
    /// Refuses a content that was uploaded to where its directory was before a rename.
    pub(super) fn check_published(&self, op: &Op) -> Result<()> {
        if let Op::Publish {
            parent,
            name,
            key: Some(key),
            ..
        } = op
            && let Ok(Some(dir)) = self.meta.dir_state(*parent)
            && self.mounts.is_writable(dir.mount)
            && (key.strip_prefix(&dir.prefix[..]) != Some(name.as_bytes())
                || require_renamed(&self.meta, dir.mount, &[key, b"/".as_slice()].concat())
                    .is_err())
        {
            let text = format!("the directory of '{name}' was renamed while the file was written");
            return Err(Error::new(Code::NotFound, text));
        }
        Ok(())
    }

    /// Fails with `Unconfirmed` if the operation publishes an upload that a request has hit.
    pub(super) async fn confirm(&self, op: &Op, since: u64) -> Result<()> {
        let Op::Publish {
            parent,
            name,
            content,
            replaces,
            ..
        } = op
        else {
            return Ok(());
        };
        let Some((mount, key)) = self.key_of((*parent, name)) else {
            return Ok(());
        };
        if self.require_in_tree(*parent).is_err() {
            // The journal refuses the operation, but the upload has brought its directory back.
            if let Some(dir) = self.directory_of(mount, &key).await? {
                self.sync.compare_name(dir, name).await?;
            }
            return Ok(());
        }
        for winner in winners_of(name) {
            if let Err(error) = self.sync.compare_surprising(*parent, &winner).await {
                tracing::debug!(%error, "the other version of a conflict shows after the sync interval");
            }
        }
        let replaced = replaces
            .clone()
            .or(self.file(*parent, name)?.map(|file| file.fingerprint));
        self.runner
            .confirm((mount, &key), content, replaced.as_ref(), since)
            .await
    }

    pub(super) async fn publish(&self, upload: Publish<'_>) -> Result<Reply> {
        match upload {
            Publish::Object {
                op,
                mount,
                before,
                since,
                headers,
            } => {
                self.publish_object(op, mount, (before, since), headers)
                    .await
            }
            Publish::Orphan {
                place,
                key,
                content,
            } => {
                self.outbox.conflicts.note(place.0, place.1);
                let replaced = self.file(place.0, place.1)?.map(|file| file.fingerprint);
                self.runner
                    .confirm(key, content, replaced.as_ref(), 0)
                    .await?;
                Ok(Reply::Done)
            }
            Publish::IfStored {
                place,
                attr,
                content,
            } => self.publish_if_stored(place, attr, content).await,
        }
    }

    /// The last upload wins in the under store, and uploads may be published in another order. So if the name has another
    /// file than `before`, the store is asked which one it has.
    async fn publish_object(
        &self,
        op: Op,
        mount: MountId,
        (before, since): (Ino, u64),
        headers: Option<Packed>,
    ) -> Result<Reply> {
        let Op::Publish {
            parent,
            name,
            content,
            mtime_ns,
            key: Some(key),
            ..
        } = &op
        else {
            return Err(Error::new(Code::Internal, "a publication without a key"));
        };
        let replaced = self.meta.file_ref(before)?.map(|file| file.fingerprint);
        self.runner
            .confirm((mount, key), content, replaced.as_ref(), since)
            .await?;
        let present = self.meta.lookup(*parent, name)?;
        if present.map_or(Ino(0), |attr| attr.ino) != before
            && self.mounts.store(mount)?.version(key).await?.as_ref() != Some(content)
        {
            self.sync.compare_name(*parent, name).await?;
            return Ok(Reply::Done);
        }
        let describe = headers.map(|headers| Command::Describe {
            place: (*parent, name.clone()),
            version: Box::new((content.clone(), *mtime_ns)),
            headers,
        });
        let commands = [Command::Op(op)].into_iter().chain(describe);
        let commands = commands.map(|command| (None, command)).collect();
        match self.journal.propose_all(commands).await?.into_iter().next() {
            Some(Reply::Refused { code, reason }) => Err(Error::new(code, reason)),
            Some(reply @ Reply::Attr(_)) => Ok(reply),
            _ => Err(Error::new(
                Code::Internal,
                "the journal answered without attributes",
            )),
        }
    }

    async fn publish_if_stored(
        &self,
        (parent, name): (Ino, &Name),
        attr: &Attr,
        content: &Fingerprint,
    ) -> Result<Reply> {
        if let Some((mount, key)) = self.key_of((parent, name))
            && self.mounts.store(mount)?.version(&key).await?.as_ref() == Some(content)
        {
            let Attr {
                mode,
                uid,
                gid,
                mtime_ns,
                ..
            } = *attr;
            let publish = Op::Publish {
                parent,
                name: name.clone(),
                access: Access { mode, uid, gid },
                content: content.clone(),
                mtime_ns,
                details: Details::of(attr, Xattrs::default()),
                replaces: None,
                key: Some(key.into()),
            };
            return self.journal.propose(Command::Op(publish)).await;
        }
        Ok(Reply::Done)
    }

    /// The directory of an object, which the tree gets from the store if necessary.
    pub async fn directory_of(&self, mount: MountId, key: &[u8]) -> Result<Option<Ino>> {
        let Some(path) = self.mounts.path(mount) else {
            return Ok(None);
        };
        let mut names = segments(&join(path.into(), key))?;
        let mut dir = Ino::ROOT;
        names.pop();
        for name in names {
            if self.meta.lookup(dir, &name)?.is_none() {
                self.sync.compare_name(dir, &name).await?;
            }
            let Some(found) = self.meta.lookup(dir, &name)? else {
                return Ok(None);
            };
            dir = found.ino;
        }
        Ok(Some(dir))
    }
}
