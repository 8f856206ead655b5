//! Checks an upload before the tree shows it.

use super::WriteThrough;
use crate::{
    error::{Error, Result},
    paths::{join, segments},
    reserved::require_renamed,
};
use forebay_meta::Command;
use forebay_types::{Access, Attr, Code, Details, Fingerprint, Ino, MountId, Name, Op, Xattrs};

/// The names that a conflict copy may have lost. In a table directory, it has got a `_` in front.
pub(super) fn winners_of(name: &Name) -> impl Iterator<Item = Name> {
    let name = name.as_bytes();
    let parts = name
        .iter()
        .rposition(|byte| *byte == b'.')
        .map(|at| name.split_at(at));
    let plain = parts.and_then(|(plain, rest)| rest.starts_with(b".conflict-").then_some(plain));
    let both = [plain, plain.and_then(|plain| plain.strip_prefix(b"_"))];
    both.into_iter()
        .filter_map(|name| Name::new(name?.to_vec()).ok())
}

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

    /// Fails with `Unconfirmed` if the operation publishes an upload that a request has hit. To be called in its turn.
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

    /// The same for a file that a worker has uploaded in place of its FUSE host.
    pub async fn confirm_orphan(
        &self,
        name: (Ino, &Name),
        key: &[u8],
        content: &Fingerprint,
    ) -> Result<()> {
        let mount = Self::mount(&self.directory(name.0)?)?;
        let _turn = self.lock_key(mount, key).await;
        let replaced = self.file(name.0, name.1)?.map(|file| file.fingerprint);
        self.runner
            .confirm((mount, key), content, replaced.as_ref(), 0)
            .await
    }

    /// Publishes a file with these attributes, if the store has that content under its name.
    pub async fn publish_if_stored(
        &self,
        (parent, name): (Ino, &Name),
        attr: &Attr,
        content: &Fingerprint,
    ) -> Result<()> {
        let _turn = self.lock(&[(parent, name)], &[]).await;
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
            self.journal.propose(Command::Op(publish)).await?;
        }
        Ok(())
    }

    /// The directory of an object, which the tree gets from the store if necessary.
    pub async fn directory_of(&self, mount: MountId, key: &[u8]) -> Result<Option<Ino>> {
        let Some(path) = self.mounts.path(mount) else {
            return Ok(None);
        };
        let (mut names, mut dir) = (segments(&join(path.into(), key))?, Ino::ROOT);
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
