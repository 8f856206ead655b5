//! Stores objects and parts for an S3 gateway.
//!
//! The client owns these uploads: they have no record here, and nothing aborts them.

use super::{large_part::FilePart, size, writer_of};
use crate::{engine::Engine, source::from_ufs};
use forebay_client::{Error, Result};
use forebay_proto::v1::{LocalPut, local_put::What};
use forebay_types::{Code, Fingerprint, MountId};
use forebay_ufs::{Content, NewObject, PART_SIZE, Precondition, UploadId};
use std::{fs::File, sync::Arc};

impl Engine {
    /// See [`forebay_client::LocalWorker::put`].
    pub(crate) async fn put(&self, content: Arc<File>, to: LocalPut) -> Result<Fingerprint> {
        let mut mounted = self.written(MountId(to.mount)).await?;
        if !mounted.spec().is_writable() {
            return Err(Error::new(Code::ReadOnly, "the mount can only be read"));
        }
        let store = self.sources.open(&mut mounted).await?;
        let none = || {
            Error::new(
                Code::Unsupported,
                "the store takes no objects from a gateway",
            )
        };
        let api = writer_of(&*store)?.object_api().ok_or_else(none)?;
        let (size, key) = (size(&content)?, &to.key[..]);
        let _room = self.upload_room(size.min(PART_SIZE)).await;
        let (whole, large);
        let content = if size <= PART_SIZE {
            whole = self.part(&content, 0..size).await?;
            Content::Whole(&whole)
        } else {
            large = FilePart {
                engine: self,
                content: &content,
                range: 0..size,
            };
            Content::Large(&large)
        };
        let stored = match to.what {
            Some(What::Object(object)) => {
                let version = object.replaces.map(|it| Precondition::Version(it.into()));
                let condition = version.or(object.is_new.then_some(Precondition::Absent));
                let object = NewObject {
                    key,
                    content,
                    headers: &object.headers,
                    condition: condition.as_ref(),
                    mark: &object.mark,
                };
                api.put_object(object).await
            }
            Some(What::Part(part)) => {
                let id = &part.upload;
                let etag = api
                    .put_part(UploadId { key, id }, part.number, content)
                    .await;
                etag.map(|etag| Fingerprint {
                    size,
                    mtime_ns: 0,
                    etag,
                })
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
}
