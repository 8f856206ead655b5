//! Directories of one store of a union. A file system may lack some that the union shows, and keeps those that a move has
//! emptied.

use super::parent;
use crate::{
    error::Result,
    under_store::{Depth, UnderStore},
    writer::{Leftovers, writer_of},
};
use bytes::Bytes;
use forebay_types::Code;
use futures::TryStreamExt as _;

/// Creates the directory that a key or prefix is in, unless the store has it.
pub async fn create_parent(store: &dyn UnderStore, key: &[u8]) -> Result<()> {
    let parent = parent(key);
    if parent.is_empty() || store.has_directory(parent).await? {
        return Ok(());
    }
    writer_of(store)?.create_directory(parent).await
}

/// Removes a directory with the empty ones below. As in a bucket, it is no error that files keep it in place.
pub(super) async fn remove(store: &dyn UnderStore, prefix: &[u8]) -> Result<()> {
    let mut waiting = vec![(Bytes::copy_from_slice(prefix), false)];
    while let Some((prefix, is_listed)) = waiting.pop() {
        match writer_of(store)?
            .remove_directory(&prefix, Leftovers::Delete)
            .await
        {
            Err(error) if error.code == Code::NotEmpty && !is_listed => {
                let mut pages = store.list(&prefix, Depth::Directory);
                waiting.push((prefix, true));
                while let Some(page) = pages.try_next().await? {
                    waiting.extend(page.prefixes.into_iter().map(|below| (below, false)));
                }
            }
            Err(error) if !matches!(error.code, Code::NotEmpty | Code::NotFound) => {
                return Err(error);
            }
            _ => {}
        }
    }
    Ok(())
}
