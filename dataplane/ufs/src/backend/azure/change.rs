//! The requests that change blobs.
//!
//! Azure has no uploads, only blocks of a blob. Those that are not used vanish with the next change to the
//! blob, or after a week.

use super::Azure;
use crate::{
    error::Result,
    http::{client::Client, endpoint::Endpoint},
    object::{
        change::{
            Change, CopyState, Expected, MAX_KEY, NOT_TEXT, Purpose, Tagging, WriteProtocol,
            completion_patience,
        },
        properties::{Names, Properties},
        request::Draft,
        xml::tag_document,
    },
    writer::{Limits, Part, Precondition, Upload},
};
use bytes::Bytes;
use forebay_types::Code;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header::CONTENT_TYPE};
use std::sync::Arc;

/// Names of metadata must be identifiers: letters and digits.
const MARK: HeaderName = HeaderName::from_static("x-ms-meta-forebayupload");
const BLOB_TYPE: HeaderName = HeaderName::from_static("x-ms-blob-type");
const COPY_SOURCE: HeaderName = HeaderName::from_static("x-ms-copy-source");
const SOURCE_IF_MATCH: HeaderName = HeaderName::from_static("x-ms-source-if-match");
const COPY_STATUS: HeaderName = HeaderName::from_static("x-ms-copy-status");
const RENAME_SOURCE: HeaderName = HeaderName::from_static("x-ms-rename-source");
/// Only accounts with a hierarchical namespace send it.
pub(super) const RESOURCE_TYPE: HeaderName = HeaderName::from_static("x-ms-resource-type");
const SCOPE: &str = "x-ms-encryption-scope";
const SCOPE_MARK: char = ':';
pub(super) static NAMES: Names = Names {
    content: ("x-ms-blob-", &["expires"]),
    metadata: "x-ms-meta-",
    class: "x-ms-access-tier",
    is_default_class: Some("x-ms-access-tier-inferred"),
    encryption: &[SCOPE],
    acl: None,
    hold: Some(("x-ms-legal-hold", "true")),
    retention: None,
    max_metadata: 8 << 10,
    has_identifiers: true,
};

impl WriteProtocol for Azure {
    fn mark(&self) -> HeaderName {
        MARK
    }

    fn permissions(&self) -> &'static str {
        "the role Storage Blob Data Contributor"
    }

    fn max_copy(&self) -> u64 {
        u64::MAX
    }

    fn compares(&self, _purpose: Purpose, _condition: &Precondition) -> bool {
        true
    }

    fn limits(&self) -> Limits {
        let parts = 50_000;
        Limits {
            parts,
            size: parts * (4000 << 20),
        }
    }

    fn refuses_key(&self, key: &[u8]) -> Option<(Code, &'static str)> {
        let Ok(text) = std::str::from_utf8(key) else {
            return Some(NOT_TEXT);
        };
        if text.encode_utf16().count() > MAX_KEY || text.split('/').count() > 254 {
            let why =
                "the store takes paths of at most 1024 characters and 254 names: use a shorter one";
            return Some((Code::NameTooLong, why));
        }
        let is_rewritten = text.split('/').any(|name| name.ends_with('.'))
            || text.contains(|c: char| c == '\\' || c.is_ascii_control());
        let why = "the store changes or refuses names with a final dot, a backslash or a control character: use another name";
        is_rewritten.then_some((Code::InvalidArgument, why))
    }

    fn properties(&self) -> &Properties {
        &self.properties
    }

    fn tagging(&self) -> Option<Tagging> {
        Some(Tagging {
            headers: ["x-ms-tag-count", "x-ms-tags"],
            query: ("comp", b"tags"),
            is_copied: false,
        })
    }

    /// Each block needs the encryption scope of its blob, so the ID of the upload has it.
    fn upload_id(&self, mark: &str, properties: &HeaderMap) -> String {
        match properties.get(SCOPE).and_then(|scope| scope.to_str().ok()) {
            Some(scope) => format!("{mark}{SCOPE_MARK}{scope}"),
            None => mark.to_owned(),
        }
    }

    fn mark_of<'a>(&self, upload: &'a str) -> Option<&'a str> {
        Some(mark_in(upload))
    }

    fn has_uploads(&self) -> bool {
        false
    }

    fn client_for(&self, change: &Change<'_>) -> Option<&Arc<Client>> {
        self.files
            .as_ref()
            .filter(|_| matches!(change, Change::Move { .. }))
    }

    fn is_hierarchical(&self, headers: &HeaderMap) -> bool {
        headers.contains_key(RESOURCE_TYPE)
    }

    fn request(
        &self,
        endpoint: &Endpoint,
        key: &[u8],
        change: &Change<'_>,
    ) -> Result<Option<Draft>> {
        let put = || Draft::object(Method::PUT, endpoint, key);
        let block = |upload: &Upload, number| {
            let draft = put().with_query("blockid", block_id(upload, number).as_bytes());
            let mut draft = draft.with_query("comp", b"block");
            if let Some(scope) = upload
                .id
                .split_once(SCOPE_MARK)
                .and_then(|(_, it)| HeaderValue::try_from(it).ok())
            {
                draft.headers.insert(SCOPE, scope);
            }
            draft
        };
        let draft = match *change {
            Change::Put { content, mark, .. } => put()
                .with_body(content.clone())
                .with_header(BLOB_TYPE, "BlockBlob")?
                .with_header(MARK, mark)?,
            Change::PutLarge { mark, .. } => put()
                .with_header(BLOB_TYPE, "BlockBlob")?
                .with_header(MARK, mark)?,
            Change::CreateUpload { .. } | Change::CopyPart { .. } | Change::AbortUpload { .. } => {
                return Ok(None);
            }
            Change::UploadPart {
                upload,
                number,
                content,
                ..
            } => block(upload, number).with_body(content.clone()),
            Change::UploadLargePart { upload, number, .. } => block(upload, number),
            Change::Move { from, version, .. } => put()
                .with_query("mode", b"legacy")
                .with_header(RENAME_SOURCE, &Draft::path(&endpoint.base, from))?
                .with_header(SOURCE_IF_MATCH, &version.etag)?,
            Change::CompleteUpload { upload, parts, .. } => put()
                .with_query("comp", b"blocklist")
                .with_body(list(upload, parts))
                .with_patience(completion_patience(parts))
                .with_header(MARK, mark_in(&upload.id))?,
            Change::Copy { from, version, .. } => {
                let source = format!("{endpoint}{}", Draft::path(&endpoint.base, from));
                put()
                    .with_header(COPY_SOURCE, &source)?
                    .with_header(SOURCE_IF_MATCH, &version.etag)?
            }
            Change::Tag { tags } => put()
                .with_query("comp", b"tags")
                .with_body(tag_document("Tags", tags))
                .with_header(CONTENT_TYPE, "application/xml")?,
            Change::Delete { .. } => Draft::object(Method::DELETE, endpoint, key),
        };
        Ok(Some(match change.expected() {
            Some(Expected::Unchecked(condition)) => draft.with_precondition(condition)?,
            _ => draft,
        }))
    }

    fn etag_of_part(&self, upload: &Upload, number: u32, _: &HeaderMap) -> Option<String> {
        Some(block_id(upload, number))
    }

    fn copy_state(&self, headers: &HeaderMap) -> CopyState {
        match headers.get(COPY_STATUS).map(HeaderValue::as_bytes) {
            // It was replaced since, or is no copy.
            Some(b"success") | None => CopyState::Done,
            Some(b"pending") => CopyState::Pending,
            Some(_) => CopyState::Failed,
        }
    }
}

/// Lets a signed request read what it copies: a shared access signature is a query, and only valid for its own URL.
pub(super) fn authorize_source(request: &mut Draft) {
    let signature = request
        .query
        .trim_start_matches("mode=legacy")
        .trim_start_matches('&');
    let name = [COPY_SOURCE, RENAME_SOURCE]
        .into_iter()
        .find(|name| request.headers.contains_key(name));
    if let Some(source) = name.and_then(|name| request.headers.get_mut(name))
        && !signature.is_empty()
        && let Ok(url) = source.to_str()
        && let Ok(mut signed) = HeaderValue::try_from(format!("{url}?{signature}"))
    {
        signed.set_sensitive(true);
        *source = signed;
    }
}

fn mark_in(upload: &str) -> &str {
    upload
        .split_once(SCOPE_MARK)
        .map_or(upload, |(mark, _)| mark)
}

/// Valid Base64, as the service demands, of the same length for all blocks. Released versions count them from 0.
fn block_id(upload: &Upload, number: u32) -> String {
    format!("{}{:08x}", mark_in(&upload.id), number.saturating_sub(1))
}

fn list(upload: &Upload, parts: &[Part]) -> Bytes {
    let blocks = parts
        .iter()
        .map(|part| format!("<Latest>{}</Latest>", block_id(upload, part.number)));
    let blocks: String = blocks.collect();
    format!("<BlockList>{blocks}</BlockList>").into()
}
