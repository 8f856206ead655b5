//! Copies files by their paths: within a bucket by the store, and otherwise by a worker (decision 68).

use super::{
    change::{KeyChanges, Stored},
    headers::no_such_file,
    spot::known_file,
    uploads::Uploads,
};
use crate::error::{Error, Result};
use forebay_client::object::{etag, precondition};
use forebay_proto::v1::{
    ComparedKey, CopyKeyRequest, KeyCondition, KeyEntry, LocalPut,
    copy_key_request::{Object, Part, What},
    local_put,
};
use forebay_types::{
    Code, FileRef, Ino, MountId,
    object::{Receipt, TAGGING, is_content, is_encryption},
};
use forebay_ufs::Description;
use std::ops::Range;

fn source_changed() -> Error {
    Error::new(
        Code::Unconfirmed,
        "the source has changed while it was copied",
    )
}

impl KeyChanges {
    /// The file that the under store has under a path now.
    pub async fn compare(&self, path: &[u8]) -> Result<ComparedKey> {
        let meta = self.namespace.meta();
        let before = known_file(meta, path)?;
        self.refresh(path).await?;
        let file = known_file(meta, path)?.ok_or_else(no_such_file)?;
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
        let source = known_file(self.namespace.meta(), &asked.source)?;
        let source = &source
            .filter(|file| etag(&file.fingerprint) == asked.etag)
            .ok_or_else(source_changed)?;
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
        if copied
            .as_ref()
            .is_err_and(|error| matches!(error.code, Code::Stale | Code::NotFound))
        {
            self.refresh(&asked.source).await?;
            if known_file(self.namespace.meta(), &asked.source)?
                .is_none_or(|now| now.key != source.key || now.fingerprint != source.fingerprint)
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
        let condition = asked.condition.unwrap_or_default();
        let before = self.prepare(path, &condition).await?;
        let replaces = precondition(&condition, before.present.map(Into::into))
            .map_err(|error| Error::new(error.code, error.message))?;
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
        let copy = self
            .store_copy((source, &original), 0..source.size(), to)
            .await?;
        headers.retain(|name, _| !is_encryption(name));
        headers.extend(copy.encryption);
        let stored = Stored {
            key: &before.key,
            content: copy.content,
            headers: &headers,
            is_described: true,
            before: Ino(before.ino),
            since: before.since,
        };
        self.publish(path, stored).await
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
        let (target, original) = (
            self.prepare(path, &KeyCondition::default()).await?,
            self.properties(source).await?.0,
        );
        let to = LocalPut {
            mount: target.mount,
            key: target.key,
            what: Some(local_put::What::Part(local_put::Part { upload, number })),
        };
        let copy = self.store_copy((source, &original), start..end, to).await?;
        Ok(KeyEntry {
            size: end - start,
            mtime_ns: self.journal.now_ns(),
            etag: copy.content.etag,
            encryption: copy.encryption,
            ..KeyEntry::default()
        })
    }

    async fn store_copy(
        &self,
        (source, original): (&FileRef, &Description),
        range: Range<u64>,
        to: LocalPut,
    ) -> Result<Receipt> {
        let (runner, mount, from) = (
            &self.through.runner,
            MountId(to.mount),
            (original, &source.fingerprint),
        );
        let inside = match &to.what {
            Some(local_put::What::Part(part)) => Some(
                runner
                    .copy_to_part(from, range.clone(), (mount, &to.key), part)
                    .await,
            ),
            // Many stores ignore the conditions of a copy, but not those of an upload.
            Some(local_put::What::Object(object))
                if !object.is_new && object.replaces.is_none() =>
            {
                let _alone = self.through.lock_key(mount, &to.key).await;
                Some(
                    runner
                        .copy_over(from, (mount, &to.key), &object.headers)
                        .await,
                )
            }
            _ => None,
        };
        match inside {
            Some(Err(error))
                if matches!(error.code, Code::Unsupported | Code::PermissionDenied) =>
            {
                tracing::debug!(%error, "a worker copies");
            }
            Some(copied) => return copied,
            None => {}
        }
        runner.send_through_worker(source, range, to).await
    }
}
