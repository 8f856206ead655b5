//! Writes and removes files by path. All of it goes through to the under store, whatever the mode of the mount.

use super::Objects;
use crate::draft::Spool;
use bytes::Bytes;
use forebay_client::{
    Error, Result,
    commit::Uploads,
    object::{self, Headers, precondition},
};
use forebay_proto::v1::{
    self, KeyCondition, KeyEntry, LocalPut, PrepareRequest, PrepareResponse, UploadName,
    UploadedPart, list_uploads_response::Upload, local_put,
};
use forebay_types::{Code, Ino, MountId};
use std::hash::{BuildHasher as _, RandomState};

/// How a file is written.
#[derive(Clone, Debug, Default)]
pub struct NewObject {
    pub headers: Headers,
    pub condition: KeyCondition,
    /// The same in each attempt of the caller, so that the condition does not fail because of an earlier one.
    pub attempt: Option<u128>,
}

/// A file or part on its way to the under store. Nothing is stored if it is dropped before [`ObjectDraft::commit`].
pub struct ObjectDraft {
    objects: Objects,
    path: String,
    prepared: PrepareResponse,
    what: local_put::What,
    spool: Spool,
    size: u64,
}

fn bytes(path: &str) -> Bytes {
    Bytes::copy_from_slice(path.as_bytes())
}

impl Objects {
    /// Starts a file of `size` bytes. This needs a worker on the node. `QuotaExceeded`, `TooLarge`: it would not fit.
    /// `IsDirectory`, `NotDirectory`: something else is in the way. `Unsupported`: the store cannot check the condition.
    pub async fn put(&self, path: &str, size: u64, new: NewObject) -> Result<ObjectDraft> {
        object::xattrs(&new.headers)?;
        let prepared = self.prepare(path, new.condition.clone(), "").await?;
        let random = || {
            let half = || u128::from(RandomState::new().hash_one(0));
            half() << 64 | half()
        };
        let object = local_put::Object {
            is_new: new.condition.is_absent,
            replaces: precondition(&new.condition, prepared.present.clone().map(Into::into))?
                .map(Into::into),
            headers: new.headers,
            mark: format!("{:032x}", new.attempt.unwrap_or_else(random)),
        };
        self.charge(&prepared, size).await?;
        self.draft(path, prepared, local_put::What::Object(object), size)
            .await
    }

    /// Starts the part of an upload with this number, from 1.
    pub async fn put_part(
        &self,
        path: &str,
        (upload, number): (&str, u32),
        size: u64,
    ) -> Result<ObjectDraft> {
        if upload.is_empty() {
            return Err(Error::new(Code::NotFound, "no such upload"));
        }
        let prepared = self.prepare(path, KeyCondition::default(), upload).await?;
        let (at, growth) = growth(&prepared, size);
        self.volume.quotas.admit(at, size, growth).await?;
        let upload = prepared.upload.clone();
        let part = local_put::What::Part(local_put::Part { upload, number });
        self.draft(path, prepared, part, size).await
    }

    async fn prepare(
        &self,
        path: &str,
        condition: KeyCondition,
        upload: &str,
    ) -> Result<PrepareResponse> {
        let request = PrepareRequest {
            path: bytes(path),
            condition: Some(condition),
            upload: upload.to_owned(),
        };
        self.call("write", request, |mut keys, request| async move {
            keys.prepare(request).await
        })
        .await
    }

    /// A condition may have failed because of an object that the tree lacks. The caller will want to read that next.
    async fn after_condition<T>(&self, path: &str, outcome: Result<T>) -> Result<T> {
        if outcome
            .as_ref()
            .is_err_and(|error| error.code == Code::Stale)
        {
            let any = KeyCondition {
                is_absent: false,
                etag: "*".to_owned(),
            };
            self.prepare(path, any, "").await?;
        }
        outcome
    }

    async fn charge(&self, prepared: &PrepareResponse, size: u64) -> Result<()> {
        let (at, growth) = growth(prepared, size);
        self.volume.quotas.charge_key(at, size, growth).await
    }

    async fn draft(
        &self,
        path: &str,
        prepared: PrepareResponse,
        what: local_put::What,
        size: u64,
    ) -> Result<ObjectDraft> {
        Ok(ObjectDraft {
            spool: Spool::create(&self.volume.context, MountId(prepared.mount)).await?,
            objects: self.clone(),
            path: path.to_owned(),
            prepared,
            what,
            size,
        })
    }

    /// Creates a directory that stays although it is empty, and those above it.
    pub async fn create_directory(&self, path: &str) -> Result<()> {
        let request = v1::KeyPath { path: bytes(path) };
        let created = self.call("create", request, |mut keys, path| async move {
            keys.create_directory(path).await
        });
        created.await.map(drop)
    }

    /// Removes a file, or with a final `/` a directory as soon as it is empty. Directories below `top` that existed only for
    /// it end, too. Succeeds if there is no such thing.
    pub async fn remove(&self, path: &str, top: &str) -> Result<()> {
        let (path, top) = (bytes(path), bytes(top));
        let request = v1::RemoveKeyRequest { path, top };
        let removed = self.call("remove", request, |mut keys, request| async move {
            keys.remove(request).await
        });
        removed.await.map(drop)
    }

    /// Starts an upload in parts, and returns its ID. Any client of the cluster can continue it.
    pub async fn create_upload(&self, path: &str, headers: Headers) -> Result<String> {
        object::xattrs(&headers)?;
        let path = bytes(path);
        let request = v1::CreateUploadRequest { path, headers };
        let created = self.call("start an upload", request, |mut keys, it| async move {
            keys.create_upload(it).await
        });
        Ok(created.await?.upload)
    }

    /// Makes a file of the parts. Their sizes count towards quotas.
    pub async fn complete_upload(
        &self,
        (path, upload): (&str, &str),
        parts: Vec<UploadedPart>,
        condition: KeyCondition,
    ) -> Result<KeyEntry> {
        let prepared = self.prepare(path, KeyCondition::default(), upload).await?;
        self.charge(&prepared, parts.iter().map(|part| part.size).sum())
            .await?;
        let request = v1::CompleteUploadRequest {
            name: Some(name(path, upload)),
            parts,
            condition: Some(condition),
        };
        let completed = self.call("complete an upload", request, |mut keys, it| async move {
            keys.complete_upload(it).await
        });
        self.after_condition(path, completed.await).await
    }

    pub async fn abort_upload(&self, path: &str, upload: &str) -> Result<()> {
        let name = name(path, upload);
        let aborted = self.call("abort an upload", name, |mut keys, name| async move {
            keys.abort_upload(name).await
        });
        aborted.await.map(drop)
    }

    /// The parts of an upload, by number.
    pub async fn parts(&self, path: &str, upload: &str) -> Result<Vec<UploadedPart>> {
        let name = Some(name(path, upload));
        let request = v1::ListPartsRequest { name };
        let listed = self.call("list parts", request, |mut keys, it| async move {
            keys.list_parts(it).await
        });
        Ok(listed.await?.parts)
    }

    /// The incomplete uploads below a directory whose paths continue with `prefix`.
    pub async fn uploads(&self, dir: &str, prefix: &str) -> Result<Vec<Upload>> {
        let (path, prefix) = (bytes(dir), bytes(prefix));
        let request = v1::ListUploadsRequest { path, prefix };
        let listed = self.call("list uploads", request, |mut keys, it| async move {
            keys.list_uploads(it).await
        });
        Ok(listed.await?.uploads)
    }
}

fn name(path: &str, upload: &str) -> UploadName {
    let (path, upload) = (bytes(path), upload.to_owned());
    UploadName { path, upload }
}

/// The key of a file, and by how many bytes it grows.
fn growth(prepared: &PrepareResponse, size: u64) -> ((MountId, &Bytes), u64) {
    let before = prepared.present.as_ref().map_or(0, |present| present.size);
    (
        (MountId(prepared.mount), &prepared.key),
        size.saturating_sub(before),
    )
}

impl ObjectDraft {
    /// Appends bytes.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        if self.spool.size() + bytes.len() as u64 > self.size {
            return Err(self.wrong_size());
        }
        self.spool.append(&self.objects.volume.context, bytes).await
    }

    /// Uploads it. A file is then published, and cached on this node. It continues when the caller gives up. `Stale`: the
    /// condition does not hold.
    pub async fn commit(self) -> Result<KeyEntry> {
        if self.spool.size() != self.size {
            return Err(self.wrong_size());
        }
        let committed = tokio::spawn(self.store()).await;
        committed.map_err(|_| Error::new(Code::Unavailable, "this process is stopping"))?
    }

    fn wrong_size(&self) -> Error {
        let text = format!(
            "the content does not have the {} bytes that were announced",
            self.size
        );
        Error::new(Code::InvalidArgument, text)
    }

    async fn store(self) -> Result<KeyEntry> {
        let mut uploads = Uploads::default();
        loop {
            match self.try_store().await {
                Err(error) if uploads.repeats(error.code) => {}
                stored => return stored,
            }
        }
    }

    async fn try_store(&self) -> Result<KeyEntry> {
        let (volume, file) = (&self.objects.volume, self.spool.file.clone());
        let (
            worker,
            PrepareResponse {
                mount,
                key,
                ino,
                since,
                ..
            },
        ) = (volume.context.worker()?, self.prepared.clone());
        let to = LocalPut {
            mount,
            key: key.clone(),
            what: Some(self.what.clone()),
        };
        let content = worker.put(file.clone(), to).await;
        let content = self.objects.after_condition(&self.path, content).await?;
        let local_put::What::Object(object) = self.what.clone() else {
            return Ok(KeyEntry {
                size: content.size,
                mtime_ns: crate::now_ns(),
                etag: content.etag,
                ..KeyEntry::default()
            });
        };
        let request = v1::PublishKeyRequest {
            path: bytes(&self.path),
            since,
            key,
            ino,
            content: Some(content.into()),
            headers: object.headers,
        };
        let publish = self
            .objects
            .call("publish", request, |mut keys, it| async move {
                keys.publish(it).await
            });
        let published = publish.await?;
        if published.ino != 0 && published.size > 0 {
            let adopted = async {
                let reference = volume
                    .namespace()
                    .file_ref(Ino(published.ino), true)
                    .await?;
                worker.adopt(file, &reference).await
            };
            if let Err(error) = adopted.await {
                tracing::debug!(%error, "the cache does not keep what was written");
            }
        }
        Ok(published)
    }
}
