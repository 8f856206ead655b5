//! Removals and directories as an object store has them, for S3 gateways.

use super::{
    WriteThrough,
    intent::{Key, Place, removal_of_directory},
    op::subject,
    operations::contended,
    run::Removal,
};
use crate::{
    error::{Error, Result},
    paths::prefix_in,
};
use forebay_meta::{Command, Reply};
use forebay_types::{Code, FileKind, Ino, Op};

/// Attempts to delete an object that others replace at the same time.
const ATTEMPTS: usize = 8;

impl WriteThrough {
    pub(super) async fn remove_name(&self, (parent, name): Place<'_>) -> Result<()> {
        if self.file(parent, name)?.is_none() {
            // An earlier removal may have missed the version that this one has found.
            self.sync.compare_name(parent, name).await?;
        }
        let Some(mut file) = self.file(parent, name)? else {
            return Ok(());
        };
        // Only `prune` may end a directory in which a file can become dirty.
        if self.leases.may_have_files(parent) {
            self.keep_directory((parent, name)).await?;
        }
        for _ in 0..ATTEMPTS {
            match self.runner.remove(&file, Removal::Unrepeated).await {
                Err(error) if error.code == Code::Stale => {
                    let store = self.mounts.store(file.mount)?;
                    if let Some(version) = store.version(&file.key).await? {
                        file.fingerprint = version;
                        continue;
                    }
                }
                deleted => deleted?,
            }
            let made = self.follow_removal((parent, name)).await;
            return self.settle_removal((parent, name), made).await.map(drop);
        }
        Err(contended(name))
    }

    /// Removes a file from the tree that the store no longer has.
    pub(super) async fn follow_removal(&self, (parent, name): Place<'_>) -> Result<Reply> {
        let name = name.clone();
        self.follow(Op::Remove { parent, name }).await
    }

    /// Applies an operation to the tree that the store has already.
    async fn follow(&self, op: Op) -> Result<Reply> {
        self.journal
            .propose(Command::Made { op, moved: None })
            .await
    }

    pub(super) async fn make_directory(&self, op: Op, has_marker: bool) -> Result<Reply> {
        let unnamed = || Error::new(Code::Internal, "a directory without a name");
        let (parent, name) = subject(&op).ok_or_else(unnamed)?;
        if has_marker {
            self.require_in_tree(parent)?;
            let above = self.directory(parent)?;
            self.runner
                .create_directory(Self::mount(&above)?, &prefix_in(&above, name))
                .await?;
        }
        match self.meta.lookup(parent, name)? {
            Some(attr) if attr.kind == FileKind::Directory => Ok(Reply::Attr(attr)),
            Some(_) => Err(Error::new(
                Code::NotDirectory,
                format!("'{name}' is a file"),
            )),
            None => self.follow(op).await,
        }
    }

    /// `NotFound`: another request has just removed the directory.
    pub(super) async fn keep_in_store(&self, dir: Ino) -> Result<()> {
        self.require_in_tree(dir)?;
        self.mark_directory(dir).await
    }

    pub(super) async fn prune(&self, place: Place<'_>, prefix: Key<'_>) -> Result<Reply> {
        self.runner.prune(prefix).await?;
        self.follow(removal_of_directory(place)).await
    }
}
