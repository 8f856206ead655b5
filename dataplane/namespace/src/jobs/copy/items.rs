//! The files and directories of a copy, each with its place in the target.

use super::{
    destination::{Destination, make_directory},
    guards::stored,
};
use crate::{
    change::Intent,
    error::{Result, blocking},
    jobs::Context,
    paths::join,
    tree::DIR_BATCH,
};
use bytes::Bytes;
use forebay_meta::Meta;
use forebay_types::{Attr, FileKind, Ino, Name};
use forebay_ufs::{Detail, Property};
use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use std::sync::Arc;
use tokio::sync::OnceCell;

pub(super) struct Item {
    pub(super) attr: Attr,
    /// Of the source.
    pub(super) path: Bytes,
    pub(super) from: (Ino, Name),
    pub(super) to: (Above, Name),
    /// What had the target's name when the item was found.
    pub(super) present: Option<Attr>,
    /// The target, if it is a directory.
    pub(super) made: OnceCell<Ino>,
}

/// The directory that gets the copy of an item.
pub(super) enum Above {
    Existing(Ino),
    CopyOf(Arc<Item>),
}

impl Item {
    /// The directory that gets the copy, which is created if necessary.
    pub(super) async fn above(&self, context: &Context) -> Result<Ino> {
        match &self.to.0 {
            Above::Existing(dir) => Ok(*dir),
            Above::CopyOf(parent) => parent.directory(context).await,
        }
    }

    /// The copy of a directory, likewise.
    pub(super) fn directory<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<Ino>> {
        let made = self.made.get_or_try_init(move || async move {
            if let Some(present) = self.present.filter(|it| it.kind == FileKind::Directory) {
                return Ok(present.ino);
            }
            let above = self.above(context).await?;
            let access = Destination::new(context, above)?.access(self.attr)?;
            let made = make_directory(context, above, self.to.1.clone(), access).await?;
            if let [Some(from), Some(to)] = [
                stored(context, self.from.0, &self.from.1)?,
                stored(context, above, &self.to.1)?,
            ] {
                match from.store.describe(&from.key, None, Detail::All).await {
                    // The directories of a bucket have no properties.
                    Err(error) if !error.code.is_transient() => {}
                    original => {
                        let original = original?;
                        let mode =
                            Intent::SetProperty((to.mount, &to.key), Property::Mode(&original));
                        context.through.submit(mode).await?;
                    }
                }
            }
            Ok(made)
        });
        async { made.await.copied() }.boxed()
    }

    /// The item and all below it, as far as the metadata has them. A directory comes before its entries.
    pub(super) fn all(self: &Arc<Item>, meta: &Arc<Meta>) -> BoxStream<'static, Result<Arc<Item>>> {
        let start = (meta.clone(), vec![(self.clone(), None)]);
        let batches = stream::try_unfold(start, |(meta, mut waiting)| async move {
            let Some((dir, after)) = waiting.pop() else {
                return Result::Ok(None);
            };
            let (of, parent) = (meta.clone(), dir.clone());
            let batch = blocking(move || parent.entries(&of, Option::as_ref(&after))).await??;
            if batch.len() == DIR_BATCH {
                waiting.push((dir, batch.last().map(|item| item.from.1.clone())));
            }
            let directories = batch
                .iter()
                .filter(|item| item.attr.kind == FileKind::Directory);
            waiting.extend(directories.map(|item| (item.clone(), None)));
            Ok(Some((stream::iter(batch).map(Ok), (meta, waiting))))
        });
        stream::iter([Ok(self.clone())])
            .chain(batches.try_flatten())
            .boxed()
    }

    fn entries(self: &Arc<Item>, meta: &Meta, after: Option<&Name>) -> Result<Vec<Arc<Item>>> {
        let entries = meta.read_dir(self.attr.ino, after, DIR_BATCH)?.into_iter();
        let items = entries.map(|(name, attr)| {
            let present = self.present.map(|dir| meta.lookup(dir.ino, &name));
            Ok(Arc::new(Item {
                attr,
                path: join(self.path.to_vec(), name.as_bytes()).into(),
                present: present.transpose()?.flatten(),
                from: (self.attr.ino, name.clone()),
                to: (Above::CopyOf(self.clone()), name),
                made: OnceCell::new(),
            }))
        });
        items.collect()
    }
}
