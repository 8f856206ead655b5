//! The [`ObjectApi`] of a union: that of its primary store, with conditions on what the union shows.

use super::Union;
use crate::{
    description::Description,
    error::{Error, Result},
    object_api::{
        Content, Headers, ListedPart, ListedUpload, NewObject, ObjectApi, UploadId, unable,
    },
    writer::Precondition,
};
use async_trait::async_trait;
use forebay_types::{Code, Fingerprint, Side, object::Receipt};
use std::ops::Range;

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
    async fn put_object(&self, object: NewObject<'_>) -> Result<Receipt> {
        let condition = self.narrowed(object.key, object.condition).await?;
        let condition = condition.as_ref();
        self.api()?
            .put_object(NewObject {
                condition,
                ..object
            })
            .await
    }

    fn copies(&self, original: &Description) -> bool {
        self.api().is_ok_and(|api| api.copies(original))
    }

    fn leads_to(&self, key: &[u8], object: &Description) -> bool {
        [&self.primary, &self.secondary]
            .into_iter()
            .filter_map(|store| store.writer()?.object_api())
            .any(|api| api.leads_to(key, object))
    }

    async fn copy_object(
        &self,
        original: (&Description, &Fingerprint),
        key: &[u8],
        headers: &Headers,
    ) -> Result<Receipt> {
        self.api()?.copy_object(original, key, headers).await
    }

    async fn copy_to_part(
        &self,
        original: (&Description, &Fingerprint),
        range: Range<u64>,
        part: (UploadId<'_>, u32),
    ) -> Result<Receipt> {
        self.api()?.copy_to_part(original, range, part).await
    }

    fn has_tags(&self) -> bool {
        self.api().is_ok_and(ObjectApi::has_tags)
    }

    async fn set_tags(&self, key: &[u8], tags: &str) -> Result<()> {
        let side = if self.primary.version(key).await?.is_some() {
            Side::Primary
        } else {
            Side::Secondary
        };
        self.writer_of(side)?
            .object_api()
            .ok_or_else(|| unable("keep tags"))?
            .set_tags(key, tags)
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
    ) -> Result<Receipt> {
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
