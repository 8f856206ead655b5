//! Uploads a file that this worker holds.

use crate::engine::Engine;
use bytes::Bytes;
use forebay_client::{Error, Result};
use forebay_types::{Code, FileRef, Fingerprint};
use std::sync::Arc;

/// `Stale`: the key has another version than `replaces`. The cache keeps the content.
///
/// It goes on when the leader ends, and the next leader's request waits for it. A request that was given up could reach the
/// store after the file's deletion.
pub(super) async fn upload(
    engine: &Arc<Engine>,
    file: FileRef,
    key: Bytes,
    replaces: Option<Fingerprint>,
) -> Result<Fingerprint> {
    let invalid = || Error::new(Code::InvalidArgument, "the task names no held file");
    let name = file.scratch_content().ok_or_else(invalid)?;
    // Not in the task, so that repeated requests do not pile up.
    let alone = engine.uploads.held.take(name.id).await;
    let engine = engine.clone();
    let uploaded = tokio::spawn(async move {
        let _alone = alone;
        let (content, to) = engine.dirty.to_upload(name, key.clone(), replaces).await?;
        let version = engine.uploads.upload(content.clone(), to).await?;
        let stored = FileRef::new(file.id, file.mount, key, version.clone());
        if stored.size() > 0
            && let Err(error) = engine.drafts.adopt(content, &stored, Vec::new()).await
        {
            tracing::debug!(%error, "the cache does not keep what was written");
        }
        Ok(version)
    });
    let stopping = |_| Error::new(Code::Unavailable, "the worker is stopping");
    uploaded.await.map_err(stopping)?
}
