//! Compares a part of the tree with its under stores, on request.

use super::walk::{Filter, Found, Unlisted, walk};
use crate::{
    error::Result,
    pipeline::EntryChanges,
    tree::{Namespace, Resolved},
};
use forebay_proto::v1;
use forebay_types::{Code, FileKind, Ino};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::sync::mpsc;

/// Concurrent comparisons.
const PARALLEL: usize = 16;

/// Compares the file or directory at `start`. With `recursive`, also every directory below that was listed
/// before; others are listed when they are first used.
pub async fn refresh(
    namespace: &Namespace,
    start: Resolved,
    recursive: bool,
) -> Result<v1::SyncResponse> {
    let mut total = EntryChanges::default();
    let mut directories = 0;
    let ino = start.attr.ino;
    if start.attr.kind == FileKind::File {
        total += namespace.sync().compare_file(ino).await?;
    } else {
        total += namespace.sync().compare_directory(ino).await?;
        directories += 1;
    }
    if recursive && start.attr.kind == FileKind::Directory {
        let (out, mut found) = mpsc::channel(4);
        let walking = walk(
            namespace.clone(),
            start,
            Filter::default(),
            Unlisted::Skip,
            out,
        );
        let comparing = async {
            let mut running = FuturesUnordered::new();
            let mut open = true;
            while open || !running.is_empty() {
                tokio::select! {
                    biased;
                    next = found.recv(), if open && running.len() < PARALLEL => match next {
                        Some(Found::Directory(dir)) if dir != ino && was_listed(namespace, dir)? => {
                            running.push(namespace.sync().compare_directory(dir));
                        }
                        Some(Found::Failed(_, error)) => return Err(error),
                        Some(_) => {}
                        None => open = false,
                    },
                    Some(compared) = running.next() => match compared {
                        Ok(changes) => {
                            total += changes;
                            directories += 1;
                        }
                        // The comparison of its parent has removed it.
                        Err(error) if error.code == Code::NotFound => {}
                        Err(error) => return Err(error),
                    },
                }
            }
            Ok(())
        };
        let walking = async {
            walking.await;
            Ok(())
        };
        futures::future::try_join(walking, comparing).await?;
    }
    let EntryChanges {
        added,
        changed,
        removed,
    } = total;
    Ok(v1::SyncResponse {
        directories,
        added,
        changed,
        removed,
    })
}

/// Compares a directory and all below it, also those that were never listed. Returns the empty ones.
pub(crate) async fn list_all(namespace: &Namespace, start: Resolved) -> Result<Vec<Ino>> {
    refresh(namespace, start.clone(), true).await?;
    let (out, mut found) = mpsc::channel(4);
    let walking = walk(
        namespace.clone(),
        start,
        Filter::default(),
        Unlisted::LoadOnce,
        out,
    );
    let collecting = async move {
        let mut empty = Vec::new();
        while let Some(found) = found.recv().await {
            match found {
                Found::Directory(dir) if namespace.meta().is_shorter(dir, 0)? => empty.push(dir),
                Found::Failed(_, error) if error.code != Code::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(empty)
    };
    tokio::join!(walking, collecting).1
}

fn was_listed(namespace: &Namespace, dir: Ino) -> Result<bool> {
    let state = namespace.meta().dir_state(dir)?;
    Ok(state.is_some_and(|s| s.mount.is_some() && s.synced_ns.is_some()))
}
