//! Sends a file to a worker, which uploads it.

use super::RemoteReader;
use crate::{Error, Result, call::error_of};
use forebay_proto::v1::PutRequest;
use forebay_types::{Code, FileId, Fingerprint};
use futures::Stream;

impl RemoteReader {
    /// Has the home worker of `near` upload the pieces. Returns what the under store has then.
    pub async fn put(
        &self,
        near: FileId,
        pieces: impl Stream<Item = PutRequest> + Send + 'static,
    ) -> Result<Fingerprint> {
        let topology = self.inner.topology.get().await?;
        let none = || Error::new(Code::Unavailable, "the cluster has no worker");
        let address = topology
            .homes(near, 0)
            .first()
            .ok_or_else(none)?
            .address
            .clone();
        let stored = self.inner.workers.get(&address).put(pieces).await;
        let stored = stored.map_err(|status| error_of(&address, "upload", &status))?;
        Ok(stored.into_inner().into())
    }
}
