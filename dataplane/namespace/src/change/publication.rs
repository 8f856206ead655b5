//! Checks an upload before the tree shows it.

use super::{WriteThrough, background_rename::require_renamed};
use crate::{
    error::{Error, Result},
    tree::{join, segments},
};
use forebay_types::{Code, FileKind, Fingerprint, Ino, MountId, Name, Op};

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
            // The journal refuses the operation.
            return self.reveal(mount, &key).await;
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

    /// Shows an upload whose directory has left the tree, and is back in the store because of it.
    async fn reveal(&self, mount: MountId, key: &[u8]) -> Result<()> {
        let (path, mut dir) = (self.mounts.path(mount).unwrap_or_default(), Ino::ROOT);
        for name in segments(&join(path.into(), key))? {
            let directory = || {
                Result::Ok(
                    self.meta
                        .lookup(dir, &name)?
                        .filter(|found| found.kind == FileKind::Directory),
                )
            };
            if directory()?.is_none() {
                self.sync.compare_name(dir, &name).await?;
            }
            let Some(found) = directory()? else { break };
            dir = found.ino;
        }
        Ok(())
    }
}
