//! Copies files by path. No byte passes this process.

use super::{NewObject, Objects, change::bytes};
use forebay_client::Result;
use forebay_proto::v1::{
    CompareKeyRequest, ComparedKey, CopyKeyRequest, KeyCondition, KeyEntry, Seen,
    copy_key_request::{Object, Part, What},
};
use std::ops::Range;

/// What a copy has of its source, in place of what its [`NewObject`] says.
#[derive(Clone, Copy, Debug)]
pub struct Kept {
    /// Content headers and user metadata.
    pub headers: bool,
    pub tags: bool,
}

impl Objects {
    /// Asks the under store which file it has under a path. `NotFound`: none.
    pub async fn compare(&self, path: &str, seen: Option<Seen>) -> Result<ComparedKey> {
        self.call(
            "compare",
            CompareKeyRequest {
                path: bytes(path),
                seen,
            },
            |mut keys, it| async move { keys.compare(it).await },
        )
        .await
    }

    /// Copies the version of a path that [`Objects::compare`] has found. `Unconfirmed`: start again from there. `Stale`: the
    /// condition does not hold.
    pub async fn copy(
        &self,
        source: (&str, &KeyEntry),
        path: &str,
        new: NewObject,
        kept: Kept,
    ) -> Result<KeyEntry> {
        let prepared = self.prepare(path, KeyCondition::default(), "").await?;
        self.charge(&prepared, source.1.size).await?;
        let object = Object {
            mark: new.mark(),
            condition: Some(new.condition),
            headers: new.headers,
            keeps_headers: kept.headers,
            keeps_tags: kept.tags,
        };
        let copied = self.send_copy(source, path, What::Object(object)).await;
        self.after_condition(path, copied).await
    }

    /// Copies a range of a version to the part of an upload with this number, from 1. See `copy` for the errors.
    pub async fn copy_part(
        &self,
        source: (&str, &KeyEntry),
        Range { start, end }: Range<u64>,
        path: &str,
        (upload, number): (&str, u32),
    ) -> Result<KeyEntry> {
        self.prepare_part(path, upload, end.saturating_sub(start))
            .await?;
        self.send_copy(
            source,
            path,
            What::Part(Part {
                upload: upload.to_owned(),
                number,
                start,
                end,
            }),
        )
        .await
    }

    async fn send_copy(
        &self,
        (source, version): (&str, &KeyEntry),
        path: &str,
        what: What,
    ) -> Result<KeyEntry> {
        let request = CopyKeyRequest {
            source: bytes(source),
            etag: version.etag.clone(),
            path: bytes(path),
            what: Some(what),
        };
        self.call("copy", request, |mut keys, it| async move {
            keys.copy(it).await
        })
        .await
    }
}
