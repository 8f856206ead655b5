//! Uploads a file that this worker holds.

use crate::engine::Engine;
use bytes::Bytes;
use forebay_client::{Error, Result};
use forebay_types::{Code, FileRef, Fingerprint};

/// `Stale`: the key has another version than `replaces`. The cache keeps the content.
pub(super) async fn upload(
    engine: &Engine,
    file: FileRef,
    key: Bytes,
    replaces: Option<Fingerprint>,
) -> Result<Fingerprint> {
    let invalid = || Error::new(Code::InvalidArgument, "the task names no held file");
    let name = file.scratch_content().ok_or_else(invalid)?;
    let (content, to) = engine.dirty.to_upload(name, key.clone(), replaces).await?;
    let version = engine.uploads.upload_held(content.clone(), to).await?;
    let stored = FileRef::new(file.id, file.mount, key, version.clone());
    if stored.size() > 0
        && let Err(error) = engine.drafts.adopt(content, &stored, Vec::new()).await
    {
        tracing::debug!(%error, "the cache does not keep what was written");
    }
    Ok(version)
}
