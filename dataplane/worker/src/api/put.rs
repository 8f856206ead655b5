//! Receives a file over the network and stores it in an under store.

use crate::engine::Engine;
use forebay_client::{Error, Result, Upload};
use forebay_proto::v1::PutRequest;
use forebay_types::{Code, Fingerprint};
use std::{io::Write, sync::Arc};
use tonic::Streaming;

/// The content waits in a draft until it is complete, so that failed parts can be sent again.
pub(super) async fn put(engine: &Engine, mut pieces: Streaming<PutRequest>) -> Result<Fingerprint> {
    let incomplete = || {
        Error::new(
            Code::InvalidArgument,
            "the file is incomplete, and was not stored",
        )
    };
    let mut piece = pieces
        .message()
        .await
        .ok()
        .flatten()
        .ok_or_else(incomplete)?;
    let to = Upload::from(piece.to.take().ok_or_else(incomplete)?);
    let content = Arc::new(engine.drafts.create_draft(to.mount).await?);
    loop {
        let mut draft = content.clone();
        let written = engine
            .disk
            .write(piece.data.len(), move || draft.write_all(&piece.data))
            .await;
        written.map_err(|error| {
            Error::new(
                Code::NoSpace,
                format!("the disk of the worker cannot take the file: {error}"),
            )
        })?;
        if piece.is_last {
            return engine.uploads.upload(content, to).await;
        }
        piece = pieces
            .message()
            .await
            .ok()
            .flatten()
            .ok_or_else(incomplete)?;
    }
}
