//! `forebay fs rm`.

use super::editor::{Editor, Entry};
use crate::{args::RmArgs, cluster::join, failure::Failure};
use forebay_types::Op;
use futures::{StreamExt, TryStreamExt, stream};
use std::path::Path;

/// Files that are deleted at the same time.
const AT_ONCE: usize = 64;

pub(super) async fn run(editor: &Editor, args: &RmArgs) -> Result<(), Failure> {
    let entry = editor.entry(Path::new(&args.path)).await?;
    editor.check_movable(&entry).await?;
    if args.recursive && entry.is_directory() {
        empty(editor, &entry, AT_ONCE).await?;
    }
    remove(editor, entry).await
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
        let (directories, files): (Vec<_>, Vec<_>) = batch.partition(Entry::is_directory);
        for mut entries in [files, directories] {
            // The master must see that an entry is the last one, or the directory of a bucket would vanish with it.
            let last = entries.pop();
            for entries in [entries, Vec::from_iter(last)] {
                let width = entries.len().clamp(1, at_once);
                stream::iter(entries)
                    .map(Ok)
                    .try_for_each_concurrent(width, async |entry| {
                        if entry.is_directory() {
                            Box::pin(empty(editor, &entry, at_once / width)).await?;
                        }
                        remove(editor, entry).await
                    })
                    .await?;
            }
        }
    }
    Ok(())
}
