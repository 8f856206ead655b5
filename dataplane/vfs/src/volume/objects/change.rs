//! Writes and removes files by path. All of it goes through to the under store, whatever the mode of the mount.

use super::{Objects, draft::ObjectDraft};
use bytes::Bytes;
use forebay_client::{
    Error, Result,
    object::{self, Headers, precondition},
};
use forebay_proto::v1::{
    self, KeyCondition, KeyEntry, PrepareRequest, PrepareResponse, UploadName, UploadedPart,
    list_uploads_response::Upload, local_put,
};
use forebay_types::{Code, MountId};
use std::hash::{BuildHasher as _, RandomState};

/// How a file is written.
#[derive(Clone, Debug, Default)]
pub struct NewObject {
    pub headers: Headers,
    pub condition: KeyCondition,
    /// An id that all attempts of the caller share, so that the condition does not fail because of an earlier attempt.
    pub attempt: Option<u128>,
}

impl NewObject {
    pub(super) fn mark(&self) -> String {
        let half = || u128::from(RandomState::new().hash_one(0));
        format!(
            "{:032x}",
            self.attempt.unwrap_or_else(|| half() << 64 | half())
        )
    }
}

pub(super) fn bytes(path: &str) -> Bytes {
    Bytes::copy_from_slice(path.as_bytes())
}

impl Objects {
    /// Starts a file of `size` bytes. This needs a worker on the node. `QuotaExceeded`, `TooLarge`: it would not fit.
    /// `IsDirectory`, `NotDirectory`: something else is in the way. `Unsupported`: the store cannot check the condition.
    pub async fn put(&self, path: &str, size: u64, new: NewObject) -> Result<ObjectDraft> {
        object::xattrs(&new.headers)?;
        let prepared = self.prepare(path, new.condition.clone(), "").await?;

        let object = local_put::Object {
            is_new: new.condition.is_absent,
            replaces: precondition(&new.condition, &prepared)?.map(Into::into),
            mark: new.mark(),
            headers: new.headers,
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
        let prepared = self.prepare_part(path, upload, size).await?;
        let upload = prepared.upload.clone();
        let part = local_put::What::Part(local_put::Part { upload, number });
        self.draft(path, prepared, part, size).await
    }

    pub(super) async fn prepare(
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

    pub(super) async fn prepare_part(
        &self,
        path: &str,
        upload: &str,
        size: u64,
    ) -> Result<PrepareResponse> {
        if upload.is_empty() {
            return Err(Error::new(Code::NotFound, "no such upload"));
        }
        let prepared = self.prepare(path, KeyCondition::default(), upload).await?;
        let (at, growth) = growth(&prepared, size);
        self.volume.quotas.admit(at, size, growth).await?;
        Ok(prepared)
    }

    /// A condition may have failed because of an object that the tree lacks. The caller will want to read that next.
    pub(super) async fn after_condition<T>(&self, path: &str, outcome: Result<T>) -> Result<T> {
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

    pub(super) async fn charge(&self, prepared: &PrepareResponse, size: u64) -> Result<()> {
        let (at, growth) = growth(prepared, size);
        self.volume.quotas.charge_key(at, size, growth).await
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
        let path = bytes(path);
        let top = bytes(top);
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
        let path = bytes(dir);
        let prefix = bytes(prefix);
        let request = v1::ListUploadsRequest { path, prefix };
        let listed = self.call("list uploads", request, |mut keys, it| async move {
            keys.list_uploads(it).await
        });
        Ok(listed.await?.uploads)
    }
}

fn name(path: &str, upload: &str) -> UploadName {
    let path = bytes(path);
    let upload = upload.to_owned();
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
