//! What only the clients of an S3 gateway ask of a store. None of it deletes an object.

use super::{Activity, Runner};
use crate::error::{Error, Result};
use forebay_proto::v1::{CopyTask, LocalPut};
use forebay_types::{
    Code, FileRef, MountId,
    object::{Headers, Receipt},
};
use forebay_ufs::{
    Completed, CopySource, Description, ListedPart, ListedUpload, Part, PartContent, Precondition,
    PropertiesFrom, Property, StoreWriter, UnderStore, Upload, writer_for_gateway, writer_of,
};
use futures::{TryFutureExt as _, TryStreamExt as _};
use std::ops::Range;
use tokio::sync::mpsc;

/// The uploads in parts of a gateway's clients, as far as they change no object.
pub(crate) struct ClientUploads<'a>(&'a dyn StoreWriter);

impl ClientUploads<'_> {
    /// `Unsupported`: the store takes no objects from a gateway.
    pub(crate) fn of(store: &dyn UnderStore) -> Result<ClientUploads<'_>> {
        Ok(ClientUploads(writer_for_gateway(store)?))
    }

    /// Returns the ID of the new upload.
    pub(crate) async fn create(self, key: &[u8], headers: &Headers) -> Result<String> {
        let properties = PropertiesFrom::Client {
            headers,
            original: None,
        };
        Ok(self.0.create_upload(key, properties).await?.id)
    }

    pub(crate) async fn abort(self, upload: &Upload) -> Result<()> {
        if self.0.abort_upload(upload).await? {
            return Ok(());
        }
        Err(Error::new(Code::NotFound, "no such upload"))
    }

    pub(crate) async fn parts(self, upload: &Upload) -> Result<Vec<ListedPart>> {
        Ok(self.0.list_parts(upload).await?)
    }

    pub(crate) async fn list(self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        Ok(self.0.list_uploads(prefix).await?)
    }
}

impl Runner {
    pub(in crate::change) async fn complete_upload(
        &self,
        mount: MountId,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        self.enter(mount, Activity::Changing).await?;
        let store = &*self.mounts.store(mount)?;
        Ok(writer_for_gateway(store)?
            .complete_upload(upload, parts, condition)
            .await?)
    }

    pub(in crate::change) async fn set_property(
        &self,
        (mount, key): (MountId, &[u8]),
        property: Property<'_>,
    ) -> Result<()> {
        if matches!(property, Property::Tags(_)) {
            self.enter(mount, Activity::Changing).await?;
        }
        let store = &*self.mounts.store(mount)?;
        Ok(writer_of(store)?.set_property(key, property).await?)
    }

    /// Has a store copy an object over whatever has the key. `Unsupported`: it cannot.
    pub(in crate::change) async fn copy_over(
        &self,
        (source, original): (&FileRef, &Description),
        (mount, key): (MountId, &[u8]),
        headers: &Headers,
    ) -> Result<Receipt> {
        self.enter(mount, Activity::Changing).await?;
        let store = &*self.mounts.store(mount)?;
        let writer = writer_for_gateway(store)?;
        if !writer.relation(original).can_copy {
            return Err(Error::new(
                Code::Unsupported,
                "the source is in another store",
            ));
        }
        let scope = self.fence.open(mount, key).recorded().await?;
        let copy = writer.copy(
            CopySource::Described(original, headers),
            &source.fingerprint,
            key,
        );
        scope.send(store, copy.err_into()).await
    }

    /// Has a store copy a range of an object to a part of an upload.
    pub(in crate::change) async fn copy_to_part(
        &self,
        (source, original): (&FileRef, &Description),
        range: Range<u64>,
        mount: MountId,
        upload: &Upload,
        number: u32,
    ) -> Result<Receipt> {
        let store = &*self.mounts.store(mount)?;
        let content = PartContent::Copied {
            original: Some(original),
            version: &source.fingerprint,
            range,
        };
        let copied = writer_for_gateway(store)?
            .upload_part(upload, number, content)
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
    pub(in crate::change) async fn send_through_worker(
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
