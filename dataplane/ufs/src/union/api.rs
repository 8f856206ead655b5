//! The [`ObjectApi`] of a union: that of its primary store, with conditions on what the union shows.

use super::Union;
use crate::{
    error::{Error, Result},
    object_api::{Content, Headers, ListedPart, ListedUpload, NewObject, ObjectApi, UploadId},
    writer::Precondition,
};
use async_trait::async_trait;
use forebay_types::{Code, Fingerprint, Side};

impl Union {
    fn api(&self) -> Result<&dyn ObjectApi> {
        let none = || {
            Error::new(
                Code::Unsupported,
                "the store takes no objects from a gateway",
            )
        };
        self.writer_of(Side::Primary)?.object_api().ok_or_else(none)
    }

    /// What a condition on the union means for the primary store.
    async fn narrowed(
        &self,
        key: &[u8],
        condition: Option<&Precondition>,
    ) -> Result<Option<Precondition>> {
        let Some(condition) = condition else {
            return Ok(None);
        };
        if self.secondary.version(key).await?.is_none() {
            return Ok(Some(condition.clone()));
        }
        Ok(Some(
            self.expect(key, condition).await?.condition(Side::Primary),
        ))
    }
}

#[async_trait]
impl ObjectApi for Union {
    async fn put_object(&self, object: NewObject<'_>) -> Result<Fingerprint> {
        let condition = self.narrowed(object.key, object.condition).await?;
        let condition = condition.as_ref();
        self.api()?
            .put_object(NewObject {
                condition,
                ..object
            })
            .await
    }

    async fn start_parts(&self, key: &[u8], headers: &Headers) -> Result<String> {
        self.api()?.start_parts(key, headers).await
    }

    async fn put_part(
        &self,
        upload: UploadId<'_>,
        number: u32,
        content: Content<'_>,
    ) -> Result<String> {
        self.api()?.put_part(upload, number, content).await
    }

    async fn join_parts(
        &self,
        upload: UploadId<'_>,
        parts: &[(u32, String)],
        condition: Option<&Precondition>,
    ) -> Result<(Fingerprint, Headers)> {
        let condition = self.narrowed(upload.key, condition).await?;
        self.api()?
            .join_parts(upload, parts, condition.as_ref())
            .await
    }

    async fn drop_parts(&self, upload: UploadId<'_>) -> Result<()> {
        self.api()?.drop_parts(upload).await
    }

    async fn list_parts(&self, upload: UploadId<'_>) -> Result<Vec<ListedPart>> {
        self.api()?.list_parts(upload).await
    }

    async fn list_uploads(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        self.api()?.list_uploads(prefix).await
    }

    async fn prune(&self, prefix: &[u8]) -> Result<()> {
        for side in self.sides_with(prefix).await? {
            let writer = self.writer_of(side)?;
            match writer.object_api() {
                Some(api) => api.prune(prefix).await?,
                None => writer.remove_directory(prefix).await?,
            }
        }
        Ok(())
    }
}
