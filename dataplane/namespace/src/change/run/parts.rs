//! What only the clients of an S3 gateway ask of a store. None of it deletes an object.

use super::{Activity, Runner, writer};
use crate::error::{Error, Result};
use forebay_proto::v1::{CopyTask, LocalPut, local_put::Part};
use forebay_types::{Code, FileRef, Fingerprint, MountId, object::Receipt};
use forebay_ufs::{
    Description, Headers, ListedPart, ListedUpload, ObjectApi, Precondition, UnderStore, UploadId,
};
use futures::{TryFutureExt as _, TryStreamExt as _};
use std::ops::Range;
use tokio::sync::mpsc;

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

    pub(crate) fn leads_to(self, key: &[u8], object: &Description) -> bool {
        self.0.leads_to(key, object)
    }

    pub(crate) fn has_tags(self) -> bool {
        self.0.has_tags()
    }

    pub(crate) async fn set_tags(self, key: &[u8], tags: &str) -> Result<()> {
        Ok(self.0.set_tags(key, tags).await?)
    }
}

impl Runner {
    /// Has a store copy an object over whatever has the key. `Unsupported`: it cannot.
    pub(crate) async fn copy_over(
        &self,
        original: (&Description, &Fingerprint),
        (mount, key): (MountId, &[u8]),
        headers: &Headers,
    ) -> Result<Receipt> {
        self.enter(mount, Activity::Changing).await?;
        let store = &*self.mounts.store(mount)?;
        let (writer, api) = (writer(store)?, Parts::of(store)?.0);
        if !api.copies(original.0) {
            return Err(Error::new(
                Code::Unsupported,
                "the source is in another store",
            ));
        }
        let scope = self.fence.open(mount, key).recorded().await?;
        scope
            .send(
                || writer.unanswered(),
                api.copy_object(original, key, headers).err_into(),
            )
            .await
    }

    /// The same from a range to a part.
    pub(crate) async fn copy_to_part(
        &self,
        original: (&Description, &Fingerprint),
        range: Range<u64>,
        (mount, key): (MountId, &[u8]),
        part: &Part,
    ) -> Result<Receipt> {
        let (store, upload) = (
            &*self.mounts.store(mount)?,
            UploadId {
                key,
                id: &part.upload,
            },
        );
        Ok(Parts::of(store)?
            .0
            .copy_to_part(original, range, (upload, part.number))
            .await?)
    }

    /// Has a worker upload a range of a file, as it would the body of a request.
    pub(crate) async fn send_through_worker(
        &self,
        source: &FileRef,
        Range { start, end }: Range<u64>,
        to: LocalPut,
    ) -> Result<Receipt> {
        let task = CopyTask {
            source: Some(source.clone().into()),
            mount: to.mount,
            put: Some(to),
            start,
            end,
            // A worker of version 0.3 would ignore `put`. It reads these two, and declines.
            generations: vec![0, 0],
            ..CopyTask::default()
        };
        let (_permits, permitted) = mpsc::channel(1);
        let ended = self.start(task, permitted)?.try_next().await?;
        let copy = ended.and_then(|event| {
            Some(Receipt {
                content: event.copy?.into(),
                encryption: event.encryption,
            })
        });
        copy.ok_or_else(|| Error::new(Code::Unavailable, "the worker has ended the copy early"))
    }
}
