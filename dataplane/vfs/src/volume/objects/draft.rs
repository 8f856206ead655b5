//! An object or part that is being written.

use super::{Objects, change::bytes};
use crate::volume::{whole::Whole, writer::Writer};
use forebay_client::{Error, Result};
use forebay_proto::v1::{
    KeyEntry, LocalPut, LocalPutAhead, PrepareResponse, PublishKeyRequest, local_put::What,
};
use forebay_types::{
    Code, MountId, PAGE_SIZE,
    object::{Receipt, is_encryption},
};
use std::{fs::File, sync::Arc};

/// A [`Writer`] for a file or part of a known size. Nothing is stored if it is dropped before [`ObjectDraft::commit`].
pub struct ObjectDraft {
    writer: Writer,
    written: u64,
    size: u64,
}

/// Where it goes.
pub(in crate::volume) struct Key {
    objects: Objects,
    path: String,
    prepared: PrepareResponse,
    what: What,
    size: u64,
    /// The pages that the worker knows to be written; `None`: it does not upload them yet.
    announced: Option<u64>,
}

impl Objects {
    pub(super) async fn draft(
        &self,
        path: &str,
        prepared: PrepareResponse,
        what: What,
        size: u64,
    ) -> Result<ObjectDraft> {
        let key = Key {
            objects: self.clone(),
            path: path.to_owned(),
            prepared,
            what,
            size,
            announced: Some(0),
        };
        let writer = Writer::whole(&self.volume, Whole::by_key(&self.volume, key).await?);
        Ok(ObjectDraft {
            writer,
            written: 0,
            size,
        })
    }
}

impl ObjectDraft {
    /// Appends bytes.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let end = self.written + bytes.len() as u64;
        if end > self.size {
            return Err(self.wrong_size());
        }
        self.writer.write(self.written, bytes).await?;
        self.written = end;
        Ok(())
    }

    /// Uploads it. A file is then published, and cached on this node. It continues when the caller gives up. `Stale`: the
    /// condition does not hold.
    pub async fn commit(self) -> Result<KeyEntry> {
        if self.written != self.size {
            return Err(self.wrong_size());
        }
        Ok(self.writer.publish().await?.unwrap_or_default())
    }

    fn wrong_size(&self) -> Error {
        Error::new(
            Code::InvalidArgument,
            format!(
                "the content does not have the {} bytes that were announced",
                self.size
            ),
        )
    }
}

impl Key {
    pub(in crate::volume) fn mount(&self) -> MountId {
        MountId(self.prepared.mount)
    }

    fn target(&self) -> LocalPut {
        LocalPut {
            mount: self.prepared.mount,
            key: self.prepared.key.clone(),
            what: Some(self.what.clone()),
        }
    }

    /// Lets the worker upload what is written so far.
    pub(in crate::volume) async fn announce(&mut self, content: &Arc<File>, written: u64) {
        if let Some(before) = self.announced.filter(|pages| *pages < written / PAGE_SIZE)
            && let Ok(worker) = self.objects.volume.context.worker()
        {
            let progress = LocalPutAhead {
                to: (before == 0).then(|| self.target()),
                size: self.size,
                written,
            };
            self.announced = worker
                .put_ahead(content.clone(), progress)
                .await
                .then_some(written / PAGE_SIZE);
        }
    }

    pub(in crate::volume) async fn upload(&self, content: Arc<File>) -> Result<Receipt> {
        let to = self.target();
        let stored = self.objects.volume.context.worker()?.put(content, to).await;
        self.objects.after_condition(&self.path, stored).await
    }

    /// The masters learn nothing of a part.
    pub(in crate::volume) async fn publish(
        &self,
        Receipt {
            content,
            encryption,
        }: Receipt,
    ) -> Result<KeyEntry> {
        let What::Object(object) = &self.what else {
            return Ok(KeyEntry {
                mtime_ns: crate::now_ns(),
                etag: content.etag,
                encryption,
                ..KeyEntry::default()
            });
        };
        let (
            PrepareResponse {
                key, ino, since, ..
            },
            mut headers,
        ) = (self.prepared.clone(), object.headers.clone());
        headers.retain(|name, _| !is_encryption(name));
        headers.extend(encryption);
        let request = PublishKeyRequest {
            path: bytes(&self.path),
            since,
            key,
            ino,
            content: Some(content.into()),
            headers,
            is_described: true,
        };
        self.objects
            .call("publish", request, |mut keys, it| async move {
                keys.publish(it).await
            })
            .await
    }
}
