//! Gives a large directory its former name again while the under store cannot copy its objects (decision 28).

use super::{
    background_rename::{BATCH, PARALLEL, Renamer},
    through::{prefix_in, writer},
};
use crate::error::{Error, Result, blocking};
use forebay_meta::{BackgroundRename, Command, Meta, RenameStep, Reply};
use forebay_types::{Code, Ino, Level, Op, RequestId};
use forebay_ufs::{Depth, Object, UnderStore, delete_copy, delete_object};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};

/// The directory whose failing rename an operation takes back.
pub(super) fn undone_by(meta: &Meta, op: &Op) -> Result<Option<Ino>> {
    let Op::Rename {
        parent,
        name,
        new_parent,
        new_name,
        ..
    } = op
    else {
        return Ok(None);
    };
    let mut renames = meta.renames().into_iter();
    // By keys, because the root has two inode numbers.
    let Some(target) = meta.dir_state(*new_parent)?.filter(|_| renames.len() > 0) else {
        return Ok(None);
    };
    let stuck = renames.find(|(_, rename)| {
        rename.failure.is_some()
            && !rename.is_switched
            && target.mount == Some(rename.mount)
            && rename.from == prefix_in(&target, new_name)
    });
    let Some((dir, _)) = stuck else {
        return Ok(None);
    };
    Ok(meta
        .lookup(*parent, name)?
        .map(|attr| attr.ino)
        .filter(|ino| *ino == dir))
}

impl Renamer {
    /// Deletes the copies, and moves the directory back. After a failure, the rename goes on.
    pub(super) async fn undo(&self, dir: Ino, request: Option<RequestId>) -> Result<Reply> {
        // Programs such as `mv` would not understand the code.
        let raised = self.upgrade.raise(Level::V0_3).await;
        raised.map_err(|error| {
            Error::new(Code::Busy, format!("cannot undo the rename yet: {error}"))
        })?;
        let _turn = self.turns.of(dir).write_owned().await;
        let Some(rename) = self.rename_of(dir).filter(|rename| !rename.is_switched) else {
            return Err(Error::new(
                Code::Renaming,
                "the under store has all objects under the new name by now",
            ));
        };
        let store = self.mounts.store(rename.mount)?;
        self.delete_recorded(&*store, dir, &rename).await?;
        delete_unrecorded(&*store, &rename).await?;
        let step = RenameStep::Undo;
        let replies = self
            .proposer
            .propose_all([(request, Command::AdvanceRename { dir, step })]);
        Ok(replies.await?.pop().unwrap_or(Reply::Done))
    }

    async fn delete_recorded(
        &self,
        store: &dyn UnderStore,
        dir: Ino,
        rename: &BackgroundRename,
    ) -> Result<()> {
        let writer = writer(store)?;
        loop {
            let meta = self.meta.clone();
            let copies = blocking(move || meta.copies(dir, None, BATCH)).await??;
            if copies.is_empty() {
                return Ok(());
            }
            // First, or a rename that goes on would rely on copies that are gone.
            let keys = copies.iter().map(|copy| copy.key.clone()).collect();
            self.advance(dir, RenameStep::Uncopied(keys)).await?;
            if self.restored_until(rename).is_some() {
                // Their originals may be gone. As unrecorded copies, they are compared first.
                continue;
            }
            let deletions = stream::iter(copies).map(|copy| async move {
                let object = Object {
                    key: rename.new_key(&copy.key),
                    fingerprint: copy.copy,
                    mtime_ns: 0,
                };
                match delete_object(writer, &object).await {
                    Err(error) if error.code != Code::Stale => Err(error),
                    _ => Ok(()),
                }
            });
            deletions
                .buffer_unordered(PARALLEL)
                .try_collect::<()>()
                .boxed()
                .await?;
        }
    }
}

/// An attempt that fails leaves copies that the journal does not know.
async fn delete_unrecorded(store: &dyn UnderStore, rename: &BackgroundRename) -> Result<()> {
    let mut pages = store.list(&rename.to, Depth::Recursive);
    while let Some(page) = pages.try_next().await? {
        let deletions = stream::iter(page.objects).map(|object| async move {
            let original = [&rename.from, &object.key[rename.to.len()..]].concat();
            delete_copy(store, &object, &original).await
        });
        deletions
            .buffer_unordered(PARALLEL)
            .try_collect::<()>()
            .boxed()
            .await?;
    }
    Ok(writer(store)?.remove_directory(&rename.to).await?)
}
