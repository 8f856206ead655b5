//! `forebay fs rm`.

use super::{
    editing::Editing,
    editor::{Editor, Entry},
    mv::is_link,
};
use crate::{
    args::{ClusterArgs, RmArgs},
    cluster::join,
    failure::Failure,
};
use forebay_rpc::Dialer;
use forebay_types::{Name, Op};
use futures::{StreamExt, TryStreamExt, stream};
use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _, path::Path};

/// Files that are deleted at the same time.
const AT_ONCE: usize = 64;

pub(super) async fn run(
    dialer: &Dialer,
    cluster: &ClusterArgs,
    args: &RmArgs,
) -> Result<(), Failure> {
    let mut typed = args.path.clone();
    // A symbolic link is removed itself, never what it points to.
    if cluster.master.is_none() && is_link(&typed) {
        typed = Path::new(&typed).components().as_path().into();
        typed.push(OsStr::from_bytes(Name::LINK_SUFFIX));
    }
    let editing = Editing::open(dialer, cluster, &typed).await?;
    let editor = &editing.editor;
    let entry = editor.entry(Path::new(&editing.path)).await?;
    editor.check_movable(&entry).await?;
    let removed = async {
        if args.recursive && entry.is_directory() {
            empty(editor, &entry, AT_ONCE).await?;
        }
        remove(editor, entry).await
    };
    editing.change(Path::new(&args.path), removed).await
}

async fn remove(editor: &Editor, entry: Entry) -> Result<(), Failure> {
    entry.existing()?;
    let (parent, name) = (entry.parent.ino, entry.name.clone());
    let op = if entry.is_directory() {
        Op::RemoveDir { parent, name }
    } else {
        Op::Remove { parent, name }
    };
    editor.apply(&entry, op).await
}

/// Removes everything below a directory, with up to `at_once` calls at a time.
async fn empty(editor: &Editor, directory: &Entry, at_once: usize) -> Result<(), Failure> {
    let parent = directory.existing()?;
    let mut entries = editor.namespace.entries(parent.ino);
    while let Some(batch) = entries.next().await? {
        let batch = batch.into_iter().map(|(name, attr)| Entry {
            path: join(&directory.path, name.as_bytes()),
            parent,
            name,
            found: Some(attr),
        });
        let mut batch: Vec<_> = batch.collect();
        let directories = || batch.iter().filter(|it| it.is_directory());
        let width = directories().count().clamp(1, at_once);
        stream::iter(directories())
            .map(Ok)
            .try_for_each_concurrent(width, |it| Box::pin(empty(editor, it, at_once / width)))
            .await?;
        // The master must see that an entry is the last one, or the directory of a bucket would vanish with it.
        let last = batch.pop();
        for entries in [batch, Vec::from_iter(last)] {
            stream::iter(entries)
                .map(Ok)
                .try_for_each_concurrent(at_once, |entry| remove(editor, entry))
                .await?;
        }
    }
    Ok(())
}
