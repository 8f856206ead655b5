//! What only the clients of an S3 gateway ask of a store. None of it deletes an object.

use super::{Activity, Runner};
use crate::error::{Error, Result};
use forebay_proto::v1::{CopyTask, LocalPut, local_put::Part};
use forebay_types::{
    Code, FileRef, Fingerprint, MountId,
    object::{Headers, Receipt},
};
use forebay_ufs::{
    Completed, CopySource, Description, Leftovers, ListedPart, ListedUpload, PartContent,
    Precondition, PropertiesFrom, Property, StoreWriter, UnderStore, Upload, writer_for_gateway,
};
use futures::{TryFutureExt as _, TryStreamExt as _};
use std::ops::Range;
use tokio::sync::mpsc;

pub(crate) struct Parts<'a>(&'a dyn StoreWriter);

impl Parts<'_> {
    pub(crate) fn of(store: &dyn UnderStore) -> Result<Parts<'_>> {
        Ok(Parts(writer_for_gateway(store)?))
    }

    pub(crate) async fn start_parts(self, key: &[u8], headers: &Headers) -> Result<String> {
        let properties = PropertiesFrom::Client {
            headers,
            original: None,
        };
        Ok(self.0.create_upload(key, properties).await?.id)
    }

    pub(crate) async fn join_parts(
        self,
        upload: &Upload,
        parts: &[forebay_ufs::Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        Ok(self.0.complete_upload(upload, parts, condition).await?)
    }

    pub(crate) async fn drop_parts(self, upload: &Upload) -> Result<()> {
        if self.0.abort_upload(upload).await? {
            return Ok(());
        }
        Err(Error::new(Code::NotFound, "no such upload"))
    }

    pub(crate) async fn list_parts(self, upload: &Upload) -> Result<Vec<ListedPart>> {
        Ok(self.0.list_parts(upload).await?)
    }

    pub(crate) async fn list_uploads(self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        Ok(self.0.list_uploads(prefix).await?)
    }

    pub(crate) async fn prune(self, prefix: &[u8]) -> Result<()> {
        Ok(self.0.remove_directory(prefix, Leftovers::Keep).await?)
    }

    pub(crate) fn leads_to(self, key: &[u8], object: &Description) -> bool {
        self.0.relation(object).keys.iter().any(|own| own == key)
    }

    pub(crate) fn has_tags(self) -> bool {
        self.0.capabilities().has_tags
    }

    pub(crate) async fn set_tags(self, key: &[u8], tags: &str) -> Result<()> {
        Ok(self.0.set_property(key, Property::Tags(tags)).await?)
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
        let writer = writer_for_gateway(store)?;
        if !writer.relation(original.0).can_copy {
            return Err(Error::new(
                Code::Unsupported,
                "the source is in another store",
            ));
        }
        let scope = self.fence.open(mount, key).recorded().await?;
        let copy = writer.copy(CopySource::Described(original.0, headers), original.1, key);
        scope.send(store, copy.err_into()).await
    }

    /// The same from a range to a part.
    pub(crate) async fn copy_to_part(
        &self,
        (source, original): (&FileRef, &Description),
        range: Range<u64>,
        (mount, key): (MountId, &[u8]),
        part: &Part,
    ) -> Result<Receipt> {
        let store = &*self.mounts.store(mount)?;
        let upload = &Upload::with_id(key, &part.upload);
        let content = PartContent::Copied {
            original: Some(original),
            version: &source.fingerprint,
            range,
        };
        let copied = writer_for_gateway(store)?
            .upload_part(upload, part.number, content)
            .await?;
        // Some stores ignore the conditions of parts.
        let now = self
            .mounts
            .store(source.mount)?
            .version(&source.key)
            .await?;
        if now.as_ref() != Some(&source.fingerprint) {
            return Err(Error::new(
                Code::Stale,
                "the source has changed while it was copied",
            ));
        }
        Ok(copied.into())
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
