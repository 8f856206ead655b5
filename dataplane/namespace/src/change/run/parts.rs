//! What only the clients of an S3 gateway ask of a store. None of it deletes an object.

use super::writer;
use crate::error::{Error, Result};
use forebay_types::{Code, Fingerprint};
use forebay_ufs::{
    Headers, ListedPart, ListedUpload, ObjectApi, Precondition, UnderStore, UploadId,
};

pub(crate) struct Parts<'a>(&'a dyn ObjectApi);

impl Parts<'_> {
    pub(crate) fn of(store: &dyn UnderStore) -> Result<Parts<'_>> {
        let none = || {
            Error::new(
                Code::Unsupported,
                "the store takes no objects from a gateway",
            )
        };
        writer(store)?.object_api().map(Parts).ok_or_else(none)
    }

    pub(crate) async fn start_parts(self, key: &[u8], headers: &Headers) -> Result<String> {
        Ok(self.0.start_parts(key, headers).await?)
    }

    pub(crate) async fn join_parts(
        self,
        upload: UploadId<'_>,
        parts: &[(u32, String)],
        condition: Option<&Precondition>,
    ) -> Result<(Fingerprint, Headers)> {
        Ok(self.0.join_parts(upload, parts, condition).await?)
    }

    pub(crate) async fn drop_parts(self, upload: UploadId<'_>) -> Result<()> {
        Ok(self.0.drop_parts(upload).await?)
    }

    pub(crate) async fn list_parts(self, upload: UploadId<'_>) -> Result<Vec<ListedPart>> {
        Ok(self.0.list_parts(upload).await?)
    }

    pub(crate) async fn list_uploads(self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        Ok(self.0.list_uploads(prefix).await?)
    }

    pub(crate) async fn prune(self, prefix: &[u8]) -> Result<()> {
        Ok(self.0.prune(prefix).await?)
    }
}
