//! Gives a large directory its former name again while the under store cannot copy its objects.

use super::background_rename::{BATCH, Renamer, redundant};
use crate::{
    error::{Error, Result, blocking},
    paths::prefix_in,
};
use forebay_meta::{BackgroundRename, Command, Meta, RenameStep, Reply};
use forebay_types::{Code, Ino, Op, RequestId};
use forebay_ufs::{Depth, Object};
use futures::TryStreamExt as _;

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
    pub(crate) async fn undo(&self, dir: Ino, request: Option<RequestId>) -> Result<Reply> {
        let _turn = self.turns.take(dir).await;
        let Some(rename) = self.rename_of(dir).filter(|rename| !rename.is_switched) else {
            return Err(Error::new(
                Code::Renaming,
                "the under store has all objects under the new name by now",
            ));
        };
        let store = self.mounts.store(rename.mount)?;
        self.delete_recorded(dir, &rename).await?;
        // An attempt that fails leaves copies that the journal does not know.
        let mut pages = store.list(&rename.to, Depth::Recursive);
        while let Some(page) = pages.try_next().await? {
            let copies =
                redundant(&*store, page.objects, [&rename.to, &rename.from], i64::MAX).await?;
            self.runner
                .remove_copied(rename.mount, &rename.to, copies)
                .await?;
        }
        self.runner
            .remove_directory(rename.mount, &rename.to)
            .await?;
        let step = RenameStep::Undo;
        let replies = self
            .journal
            .propose_all(vec![(request, Command::AdvanceRename { dir, step })]);
        Ok(replies.await?.pop().unwrap_or(Reply::Done))
    }

    async fn delete_recorded(&self, dir: Ino, rename: &BackgroundRename) -> Result<()> {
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
            let copies = copies.into_iter().map(|copy| Object {
                key: rename.new_key(&copy.key),
                fingerprint: copy.copy,
                mtime_ns: 0,
                access: None,
            });
            self.runner
                .remove_copied(rename.mount, &rename.to, copies.collect())
                .await?;
        }
    }
}
