//! Copies files by their paths: within a bucket by the store, and otherwise by a worker (`docs/internals/writing.md`).

use super::{
    change::{KeyChanges, Stored},
    headers::no_such_file,
    spot::{Target, known_file},
    uploads::Uploads,
};
use crate::{
    change::{CopyTo, Intent},
    error::{Error, Result},
    seen::require_seen,
    stores::{has_tags, leads_to},
};
use forebay_client::object::{SAME_OBJECT, etag, etag_of_inode, precondition, require_room};
use forebay_proto::v1::{
    ComparedKey, CopyKeyRequest, KeyEntry, LocalPut, Seen,
    copy_key_request::{Object, Part, What},
    local_put,
};
use forebay_types::{
    Code, FileRef, Ino, Side,
    object::{TAGGING, is_content, is_encryption},
};
use forebay_ufs::{Completed, Depth, Description, Upload, on_disk};

fn source_changed() -> Error {
    Error::new(
        Code::Unconfirmed,
        "the source has changed while it was copied",
    )
}

/// `None`: a worker has to make the copy.
fn if_able<T>(copied: Result<T>) -> Result<Option<T>> {
    match copied {
        Err(error) if matches!(error.code, Code::Unsupported | Code::PermissionDenied) => {
            tracing::debug!(%error, "the store does not copy");
            Ok(None)
        }
        copied => copied.map(Some),
    }
}

impl KeyChanges {
    /// The file that the under store has under a path now.
    pub async fn compare(&self, path: &[u8], seen: Option<Seen>) -> Result<ComparedKey> {
        let meta = self.namespace.meta();
        let before = known_file(meta, path)?;
        self.refresh(path).await?;
        let file = known_file(meta, path)?.ok_or_else(no_such_file)?;
        require_seen(meta, &file, seen)?;
        let ino = file.id.ino;
        let entry = KeyEntry {
            size: file.size(),
            mtime_ns: meta.uploaded_ns(ino)?.unwrap_or_default(),
            etag: etag(&file.fingerprint),
            ino: ino.0,
            ..KeyEntry::default()
        };
        Ok(ComparedKey {
            entry: Some(entry),
            was_outdated: before.is_some_and(|it| it.id != file.id),
            is_foreign: meta.stored_mtime_ns(ino)?.is_some(),
        })
    }

    /// `Unconfirmed`: the source has changed, or the copy has to be repeated.
    pub async fn copy(&self, asked: CopyKeyRequest, uploads: &Uploads<'_>) -> Result<KeyEntry> {
        let meta = self.namespace.meta();
        if let Some(file) = known_file(meta, &asked.source)?
            && meta.is_elsewhere(file.id.ino)?
        {
            self.refresh(&asked.source).await?;
        }
        let source = known_file(meta, &asked.source)?;
        let source = &source
            .filter(|file| {
                [etag(&file.fingerprint), etag_of_inode(file.id.ino)].contains(&asked.etag)
            })
            .ok_or_else(source_changed)?;
        let of_target = match &asked.what {
            Some(What::Object(object)) => object
                .condition
                .as_ref()
                .filter(|it| it.is_absent || !it.etag.is_empty())
                .map(|_| Code::Stale),
            _ => Some(Code::NotFound),
        };
        let copied = match asked.what {
            Some(What::Object(object)) => self.copy_object(source, &asked.path, object).await,
            Some(What::Part(part)) if part.start <= part.end && part.end <= source.size() => {
                let upload = uploads.open(&asked.path, &part.upload)?;
                self.copy_part(source, &asked.path, Part { upload, ..part })
                    .await
            }
            _ => Err(Error::new(
                Code::InvalidArgument,
                "neither an object nor a part of its source",
            )),
        };
        // Otherwise these errors are about the condition or the upload.
        if let Err(error) = &copied
            && matches!(error.code, Code::Stale | Code::NotFound)
        {
            self.refresh(&asked.source).await?;
            if of_target != Some(error.code)
                || known_file(self.namespace.meta(), &asked.source)?.is_none_or(|now| {
                    now.key != source.key || now.fingerprint != source.fingerprint
                })
            {
                return Err(source_changed());
            }
        }
        copied
    }

    async fn copy_object(&self, source: &FileRef, path: &[u8], asked: Object) -> Result<KeyEntry> {
        let is_kept = |name: &str| {
            if name == TAGGING {
                asked.keeps_tags
            } else {
                asked.keeps_headers && is_content(name)
            }
        };
        let (original, mut headers) = self.properties(source).await?;
        headers.retain(|name, _| is_kept(name));
        headers.extend(asked.headers.into_iter().filter(|(name, _)| !is_kept(name)));
        let target = self.target_of_file(path).await?;
        self.require_apart(source, &original, &target).await?;
        if !has_tags(&*target.store)? {
            require_room(&headers).map_err(|error| Error::new(error.code, error.message))?;
        }
        let condition = asked.condition.unwrap_or_default();
        let before = self.prepare(path, &condition).await?;
        let replaces = precondition(&condition, &before)
            .map_err(|error| Error::new(error.code, error.message))?;
        let mut inside = None;
        // Many stores ignore the conditions of a copy, but not those of an upload.
        if !condition.is_absent && replaces.is_none() {
            let over = CopyTo::Over {
                source: (source, &original),
                to: (target.mount, &before.key),
                headers: &headers,
            };
            inside = if_able(self.store_copy(over).await)?;
        }
        let is_upload = inside.is_none();
        let object = local_put::Object {
            is_new: condition.is_absent,
            replaces: replaces.map(Into::into),
            headers: headers.clone(),
            mark: asked.mark,
        };
        let to = LocalPut {
            mount: before.mount,
            key: before.key.clone(),
            what: Some(local_put::What::Object(object)),
        };
        let range = 0..source.size();
        let copy = match inside {
            Some(copy) => copy,
            None => {
                self.store_copy(CopyTo::ByWorker { source, range, to })
                    .await?
            }
        };
        headers.retain(|name, _| !is_encryption(name));
        headers.extend(copy.headers);
        let stored = Stored {
            key: &before.key,
            content: copy.version,
            headers: &headers,

            // Some stores name no encryption when they copy.
            is_described: is_upload,
            before: Ino(before.ino),
            since: before.since,
        };
        if is_upload {
            self.publish(path, stored).await
        } else {
            self.publish_once(path, stored).await
        }
    }

    async fn copy_part(
        &self,
        source: &FileRef,
        path: &[u8],
        Part {
            upload,
            number,
            start,
            end,
        }: Part,
    ) -> Result<KeyEntry> {
        let target = self.target_of_file(path).await?;
        let original = self.properties(source).await?.0;
        self.require_apart(source, &original, &target).await?;
        let range = start..end;
        let inside = CopyTo::ToPart {
            source: (source, &original),
            range: range.clone(),
            mount: target.mount,
            upload: &Upload::with_id(&target.key, &upload),
            number,
        };
        let inside = self.store_copy(inside).await;
        let part = local_put::Part { upload, number };
        let to = LocalPut {
            mount: target.mount.0,
            key: target.key,
            what: Some(local_put::What::Part(part)),
        };
        let copy = match if_able(inside)? {
            Some(copy) => copy,
            None => {
                self.store_copy(CopyTo::ByWorker { source, range, to })
                    .await?
            }
        };
        Ok(KeyEntry {
            size: end - start,
            mtime_ns: self.journal.now_ns(),
            etag: copy.version.etag,
            encryption: copy.headers,
            ..KeyEntry::default()
        })
    }

    async fn store_copy(&self, copy: CopyTo<'_>) -> Result<Completed> {
        self.through.submit(Intent::Copy(copy)).await?.stored()
    }

    /// Refuses a copy to another name of its source, after which a move would delete both.
    async fn require_apart(
        &self,
        source: &FileRef,
        original: &Description,
        target: &Target,
    ) -> Result<()> {
        if (source.mount, &source.key) == (target.mount, &target.key)
            || self.mounts.policy(Some(source.mount)).is_none()
        {
            return Ok(());
        }
        let store = self.mounts.store(source.mount)?;
        let same = || Error::new(Code::InvalidArgument, SAME_OBJECT);
        let identity = on_disk::identity(&*store, &source.key).await?;
        if leads_to(&*target.store, &target.key, original)?
            || (identity.is_some()
                && identity == on_disk::identity(&*target.store, &target.key).await?)
        {
            return Err(same());
        }
        // Two addresses may lead to one server. Then the target has the name of the source, and exists.
        let [(from, name), (to, new_name)] = [&source.key, &target.key].map(|key| {
            key.split_at(
                key.iter()
                    .rposition(|byte| *byte == b'/')
                    .map_or(0, |slash| slash + 1),
            )
        });
        let is_one_store = source.mount == target.mount && store.side(Side::Secondary).is_none();
        if is_one_store || name != new_name || target.store.version(&target.key).await?.is_none() {
            return Ok(());
        }
        let proof = self
            .through
            .require_apart((&target.store, to), (&store, from), Depth::Directory)
            .await;
        proof.map_err(|error| {
            if error.code == Code::InvalidArgument {
                same()
            } else {
                error
            }
        })
    }
}
