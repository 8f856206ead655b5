//! Carries attributes over to the inodes below a renamed directory, if those are new, as they are below
//! feature level 1.
//!
//! The under store does not have the attributes that clients have set,
//! but the old inodes remain for a while as orphans.

use crate::{
    error::{Result, blocking},
    ports::Journal,
    sync::Sync,
    tree::DIR_BATCH,
};
use forebay_meta::{Command, Meta};
use forebay_types::{Attr, FileKind, Ino, Name, Op, SetAttr};
use futures::future::try_join_all;
use std::sync::Arc;

/// Directories that are listed concurrently.
const PARALLEL: usize = 16;

/// The old and the new inode of a directory.
type Pair = (Ino, Ino);

/// Gives everything below the new directory the attributes that clients had set below the old one.
pub(super) async fn carry_over(
    meta: &Arc<Meta>,
    sync: &Sync,
    journal: &dyn Journal,
    top: Pair,
) -> Result<()> {
    let mut waiting = vec![top];
    while !waiting.is_empty() {
        let next = waiting.split_off(waiting.len().saturating_sub(PARALLEL));
        let visits = next
            .into_iter()
            .map(|pair| visit(meta, sync, journal, pair));
        waiting.extend(try_join_all(visits).await?.into_iter().flatten());
    }
    Ok(())
}

/// Handles the entries of one directory; returns its subdirectories.
async fn visit(
    meta: &Arc<Meta>,
    sync: &Sync,
    journal: &dyn Journal,
    (old, new): Pair,
) -> Result<Vec<Pair>> {
    let (mut below, mut after) = (Vec::new(), None);
    loop {
        let (reader, from) = (meta.clone(), after.clone());
        let entries = blocking(move || reader.read_dir(old, from.as_ref(), DIR_BATCH)).await??;
        let Some((last, _)) = entries.last() else {
            return Ok(below);
        };
        if after.replace(last.clone()).is_none() {
            sync.directory(new).await?;
        }
        let meta = meta.clone();
        let (changes, directories) = blocking(move || compare(&meta, entries, new)).await??;
        below.extend(directories);
        if !changes.is_empty() {
            journal
                .propose_all(changes.into_iter().map(|change| (None, change)).collect())
                .await?;
        }
    }
}

/// The changes for the successors of `entries` in the directory `dir`, and the directories among them.
fn compare(meta: &Meta, entries: Vec<(Name, Attr)>, dir: Ino) -> Result<(Vec<Command>, Vec<Pair>)> {
    let is_set_by_client = |ino| meta.stored_mtime_ns(ino).map(|stored| stored.is_none());
    let (mut changes, mut directories) = (Vec::new(), Vec::new());
    for (name, old) in entries {
        let is_same = |new: &Attr| (new.kind, new.size) == (old.kind, old.size);
        let Some(Attr { ino, .. }) = meta.lookup(dir, &name)?.filter(is_same) else {
            continue;
        };
        if old.kind == FileKind::Directory {
            directories.push((old.ino, ino));
        }
        if is_set_by_client(ino)? {
            continue;
        }
        if is_set_by_client(old.ino)? {
            let set = SetAttr::all_of(&old);
            changes.push(Command::Op(Op::SetAttr { ino, set }));
        }
        if let Some(details) = meta.details(old.ino)? {
            changes.push(Command::SetDetails { ino, details });
        }
    }
    Ok((changes, directories))
}
