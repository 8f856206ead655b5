//! Stores objects and parts for an S3 gateway.
//!
//! The client owns these uploads: they have no record here, and nothing aborts them.

use super::large_part::{FilePart, MEMORY};
use crate::{draft::size, source::from_ufs, upload::Uploads};
use forebay_client::{Error, Result};
use forebay_proto::v1::{LocalPut, local_put::What};
use forebay_types::{AccessChange, Code, MountId, object::Receipt};
use forebay_ufs::{
    Content, Description, NewObject, PartContent, Precondition, PropertiesFrom, UnderStore, Upload,
    writer_for_gateway,
};
use std::{fs::File, sync::Arc};

impl Uploads {
    /// See [`forebay_client::LocalWriter::put`].
    pub(crate) async fn put(&self, content: Arc<File>, to: LocalPut) -> Result<Receipt> {
        if let Some(stored) = self.early.finish(&content, &to).await {
            return Ok(stored);
        }
        let store = self.writable_store(&to).await?;
        let size = size(&content)?;
        let _room = self.upload_room(size.min(MEMORY)).await;
        let large;
        let content = if size <= MEMORY {
            Content::Whole(self.drafts.part(&content, 0..size).await?)
        } else {
            large = FilePart {
                drafts: &self.drafts,
                content: &content,
                range: 0..size,
            };
            Content::Large(&large)
        };
        put(&*store, to, content, None).await
    }

    pub(super) async fn writable_store(&self, to: &LocalPut) -> Result<Arc<dyn UnderStore>> {
        let mut mounted = self.drafts.written(MountId(to.mount)).await?;
        if !mounted.spec().is_writable() {
            return Err(Error::new(Code::ReadOnly, "the mount can only be read"));
        }
        self.sources.open(&mut mounted).await
    }
}

/// `original`: the object that it is a copy of.
pub(crate) async fn put(
    store: &dyn UnderStore,
    to: LocalPut,
    content: Content<'_>,
    original: Option<&Description>,
) -> Result<Receipt> {
    let writer = writer_for_gateway(store).map_err(|error| from_ufs(&error))?;
    let key = &to.key[..];
    let stored = match to.what {
        Some(What::Object(object)) => {
            let version = object.replaces.map(|it| Precondition::Version(it.into()));
            let condition = version.or(object.is_new.then_some(Precondition::Absent));
            let object = NewObject {
                key,
                content,
                condition: condition.as_ref(),
                properties: PropertiesFrom::Client {
                    headers: &object.headers,
                    original,
                },
                mark: Some(&object.mark),
                access: AccessChange::default(),
            };
            writer.put(object).await
        }
        Some(What::Part(part)) => {
            let upload = Upload::with_id(key, &part.upload);
            let stored = writer.upload_part(&upload, part.number, PartContent::Sent(content));
            stored.await.map(Into::into)
        }
        None => {
            return Err(Error::new(
                Code::InvalidArgument,
                "neither an object nor a part",
            ));
        }
    };
    stored.map_err(|error| from_ufs(&error))
}
