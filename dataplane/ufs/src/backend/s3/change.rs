//! The requests of S3 that change objects. Google Cloud Storage has the same with other headers.

use super::protocol::S3;
use crate::{
    error::{Error, Result},
    http::endpoint::Endpoint,
    object::{
        change::{
            Change, Expected, MAX_KEY, NOT_TEXT, Purpose, TOO_LONG, Tagging, WriteProtocol,
            completion_patience,
        },
        properties::{Names, Properties, is_archive},
        request::Draft,
        xml,
        xml::tag_document,
    },
    writer::{Limits, Part, Precondition, Upload},
};
use bytes::Bytes;
use forebay_types::{Code, object::ENCRYPTION};
use http::{HeaderMap, HeaderName, Method, header::CONTENT_TYPE};
use std::fmt::Write as _;

const DIALECT: Dialect = Dialect {
    mark: HeaderName::from_static("x-amz-meta-forebay-upload"),
    copy_source: HeaderName::from_static("x-amz-copy-source"),
};

pub(super) static NAMES: Names = Names {
    content: ("", &[]),
    metadata: "x-amz-meta-",
    class: "x-amz-storage-class",
    is_default_class: None,
    encryption: &ENCRYPTION,
    acl: Some("x-amz-acl"),
    hold: Some(("x-amz-object-lock-legal-hold", "ON")),
    retention: Some([
        "x-amz-object-lock-mode",
        "x-amz-object-lock-retain-until-date",
    ]),
    max_metadata: 2 << 10,
    has_identifiers: false,
};
const COPY_RANGE: HeaderName = HeaderName::from_static("x-amz-copy-source-range");
const COPY_IF_MATCH: HeaderName = HeaderName::from_static("x-amz-copy-source-if-match");

impl WriteProtocol for S3 {
    fn mark(&self) -> HeaderName {
        DIALECT.mark
    }

    fn permissions(&self) -> &'static str {
        "permission to put and delete objects, and to abort uploads; if they have it, a policy of the bucket may demand the option sse, sse_kms_key_id or acl"
    }

    fn max_copy(&self) -> u64 {
        5 << 30
    }

    fn compares(&self, _purpose: Purpose, _condition: &Precondition) -> bool {
        // Of other services, many ignore conditions of changes, and nothing says which.
        self.service.url.is_none()
    }

    fn may_compare(&self) -> bool {
        true
    }

    fn may_verify_crc(&self) -> bool {
        true
    }

    fn limits(&self) -> Limits {
        let parts = 10_000;
        Limits {
            parts,
            size: parts * (5 << 30),
        }
    }

    fn refuses_key(&self, key: &[u8]) -> Option<(Code, &'static str)> {
        if key.len() > MAX_KEY {
            return Some(TOO_LONG);
        }
        // Other services may take any bytes.
        (self.service.url.is_none() && std::str::from_utf8(key).is_err()).then_some(NOT_TEXT)
    }

    fn properties(&self) -> &Properties {
        &self.service.properties
    }

    fn tagging(&self) -> Option<Tagging> {
        Some(Tagging {
            headers: ["x-amz-tagging-count", "x-amz-tagging"],
            query: ("tagging", b""),
            is_copied: true,
        })
    }

    fn directives(&self) -> [Option<&'static str>; 2] {
        [
            Some("x-amz-metadata-directive"),
            Some("x-amz-tagging-directive"),
        ]
    }

    fn is_archived(&self, headers: &HeaderMap) -> bool {
        let restore = headers.get("x-amz-restore").and_then(|it| it.to_str().ok());
        let is_restored = restore.is_some_and(|text| text.contains(r#"ongoing-request="false""#));
        // Intelligent-Tiering keeps its class in its archives.
        headers.contains_key("x-amz-archive-status")
            || self.properties().class(headers).is_some_and(is_archive) && !is_restored
    }

    fn request(
        &self,
        endpoint: &Endpoint,
        key: &[u8],
        change: &Change<'_>,
    ) -> Result<Option<Draft>> {
        let mut draft = DIALECT.request(&self.service.bucket, endpoint, key, change)?;
        if let Change::Copy { version, .. } | Change::CopyPart { version, .. } = change {
            draft = draft.with_header(COPY_IF_MATCH, &version.etag)?;
        }
        if let Some(Expected::Unchecked(condition)) = change.expected() {
            draft = draft.with_precondition(condition)?;
        }
        Ok(Some(draft))
    }
}

/// The headers in which the services differ.
pub(in crate::backend) struct Dialect {
    pub(in crate::backend) mark: HeaderName,
    pub(in crate::backend) copy_source: HeaderName,
}

impl Dialect {
    /// The request for a change to an object in `bucket`, without conditions.
    pub(in crate::backend) fn request(
        &self,
        bucket: &str,
        endpoint: &Endpoint,
        key: &[u8],
        change: &Change<'_>,
    ) -> Result<Draft> {
        let object = |method| Draft::object(method, endpoint, key);
        // In alphabetical order, as signatures want them.
        let part = |upload, number: u32| {
            let number = number.to_string();
            of_upload(
                object(Method::PUT).with_query("partNumber", number.as_bytes()),
                upload,
            )
        };
        // The store answers when it has copied everything.
        let copy = |draft: Draft, from, bytes: u64| {
            draft.with_patience(1 + (bytes >> 26) as u32).with_header(
                self.copy_source.clone(),
                &Draft::path(&format!("/{bucket}/"), from),
            )
        };
        match *change {
            Change::Put { content, mark, .. } => object(Method::PUT)
                .with_body(content.clone())
                .with_header(self.mark.clone(), mark),
            Change::PutLarge { mark, .. } => {
                object(Method::PUT).with_header(self.mark.clone(), mark)
            }
            Change::CreateUpload { mark, .. } => object(Method::POST)
                .with_query("uploads", b"")
                .with_header(self.mark.clone(), mark),
            Change::UploadPart {
                upload,
                number,
                content,
                ..
            } => Ok(part(upload, number).with_body(content.clone())),
            Change::UploadLargePart { upload, number, .. } => Ok(part(upload, number)),
            Change::CompleteUpload { upload, parts, .. } => of_upload(object(Method::POST), upload)
                .with_body(list(parts))
                .with_patience(completion_patience(parts))
                .with_header(CONTENT_TYPE, "application/xml"),
            Change::Move { .. } => Err(Error::new(Code::Unsupported, "the store cannot rename")),
            Change::AbortUpload { upload } => Ok(of_upload(object(Method::DELETE), upload)),
            Change::Copy { from, version, .. } => copy(object(Method::PUT), from, version.size),
            Change::CopyPart {
                upload,
                number,
                from,
                range,
                ..
            } => copy(part(upload, number), from, range.end - range.start)?.with_header(
                COPY_RANGE,
                &format!("bytes={}-{}", range.start, range.end - 1),
            ),
            Change::Tag { tags } => object(Method::PUT)
                .with_query("tagging", b"")
                .with_body(tag_document("Tagging", tags))
                .with_header(CONTENT_TYPE, "application/xml"),
            Change::Delete { .. } => Ok(object(Method::DELETE)),
        }
    }
}

fn of_upload(draft: Draft, upload: &Upload) -> Draft {
    draft.with_query("uploadId", upload.id.as_bytes())
}

fn list(parts: &[Part]) -> Bytes {
    let mut document = "<CompleteMultipartUpload>".to_owned();
    for part in parts {
        let number = part.number;
        let etag = quick_xml::escape::escape(xml::etag(&part.etag));
        let _ = write!(
            document,
            "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>"
        );
        if let Some(crc) = part.crc.as_deref().map(quick_xml::escape::escape) {
            let _ = write!(document, "<ChecksumCRC32C>{crc}</ChecksumCRC32C>");
        }
        document.push_str("</Part>");
    }
    document.push_str("</CompleteMultipartUpload>");
    document.into()
}

#[cfg(test)]
mod tests {
    use super::{super::protocol::protocol_of, *};
    use forebay_types::Fingerprint;
    use http::header::{IF_MATCH, IF_NONE_MATCH};

    #[test]
    fn only_amazon_is_trusted_to_compare_versions() {
        let (amazon, other) = (protocol_of(""), protocol_of("http://h"));
        let compares = |s3: &S3, purpose| s3.compares(purpose, &Precondition::Absent);
        assert!(compares(&amazon, Purpose::Replace) && compares(&amazon, Purpose::Delete));
        assert!(!compares(&other, Purpose::Delete) && !compares(&other, Purpose::Replace));
    }

    #[test]
    fn the_largest_object_fits_in_the_parts_that_the_store_takes() {
        let limits = protocol_of("").limits();
        let part = |size| limits.part_size(size).map_err(|error| error.code);
        assert_eq!(part(156 << 30), Ok(16 << 20));
        assert_eq!(part(200 << 30), Ok(21 << 20));
        assert_eq!(part(limits.size), Ok(5 << 30));
        assert_eq!(part(limits.size + 1), Err(Code::TooLarge));
    }

    #[test]
    fn each_partition_has_its_domain() {
        let service = protocol_of("").service;
        for (region, domain) in [
            ("us-gov-west-1", "amazonaws.com"),
            ("eusc-de-east-1", "amazonaws.eu"),
            ("us-iso-east-1", "c2s.ic.gov"),
            ("us-isob-east-1", "sc2s.sgov.gov"),
        ] {
            assert_eq!(
                service.endpoint(region).unwrap().host,
                format!("b.s3.{region}.{domain}")
            );
        }
    }

    #[test]
    fn a_copy_names_its_source_and_both_versions() {
        let s3 = protocol_of("");
        let endpoint = s3.service.endpoint("us-east-1").unwrap();
        let version = Fingerprint {
            size: 5,
            etag: "\"e\"".to_owned(),
            ..Fingerprint::default()
        };
        let copy = |replaces| {
            let copy = Change::Copy {
                from: "a/ü".as_bytes(),
                version: &version,
                source: &HeaderMap::new(),
                properties: &HeaderMap::new(),
                replaces,
            };
            s3.request(&endpoint, b"k", &copy).unwrap().unwrap().headers
        };
        let headers = copy(&Expected::Unchecked(&Precondition::Absent));
        assert_eq!(headers[DIALECT.copy_source], "/b/a/%C3%BC");
        assert_eq!(headers[COPY_IF_MATCH], "\"e\"");
        assert_eq!(headers[IF_NONE_MATCH], "*");
        let headers = copy(&Expected::Checked(None));
        assert!(!headers.contains_key(IF_NONE_MATCH) && !headers.contains_key(IF_MATCH));
    }
}
