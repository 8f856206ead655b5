//! The requests that change objects: those of S3, except for the conditions.
//!
//! The service ignores `If-Match` in changes, and compares the generation of the object instead. Only
//! responses about single objects have it, so an object that is replaced is looked up before. The completion
//! of an upload in parts takes no condition: another change right before it is lost.

use super::Gcs;
use crate::{
    backend::s3::change::Dialect,
    error::Result,
    http::endpoint::Endpoint,
    object::{
        change::{Change, Expected, MAX_KEY, NOT_TEXT, Purpose, TOO_LONG, WriteProtocol},
        generation::GENERATION,
        properties::{Names, Properties},
        request::Draft,
    },
    writer::{Limits, Precondition},
};
use forebay_types::Code;
use http::{HeaderMap, HeaderName};

const DIALECT: Dialect = Dialect {
    mark: HeaderName::from_static("x-goog-meta-forebay-upload"),
    copy_source: HeaderName::from_static("x-goog-copy-source"),
};

pub(super) static NAMES: Names = Names {
    content: ("", &["expires"]),
    metadata: "x-goog-meta-",
    class: "x-goog-storage-class",
    is_default_class: None,
    encryption: &["x-goog-encryption-kms-key-name"],
    acl: Some("x-goog-acl"),
    hold: None,
    retention: Some([
        "x-goog-object-lock-mode",
        "x-goog-object-lock-retain-until-date",
    ]),
    max_metadata: 8 << 10,
    has_identifiers: false,
};
const IF_GENERATION: HeaderName = HeaderName::from_static("x-goog-if-generation-match");
const SOURCE_IF_GENERATION: HeaderName =
    HeaderName::from_static("x-goog-copy-source-if-generation-match");

impl WriteProtocol for Gcs {
    fn mark(&self) -> HeaderName {
        DIALECT.mark
    }

    fn permissions(&self) -> &'static str {
        "the role Storage Object User, and on a virtual machine the access scope devstorage.read_write"
    }

    fn max_copy(&self) -> u64 {
        u64::MAX
    }

    fn compares(&self, purpose: Purpose, condition: &Precondition) -> bool {
        purpose == Purpose::Replace && *condition == Precondition::Absent
    }

    fn limits(&self) -> Limits {
        Limits {
            parts: 10_000,
            size: 5 << 40,
        }
    }

    fn refuses_key(&self, key: &[u8]) -> Option<(Code, &'static str)> {
        let invalid = |why| Some((Code::InvalidArgument, why));
        match std::str::from_utf8(key) {
            _ if key.len() > MAX_KEY => Some(TOO_LONG),
            Err(_) => Some(NOT_TEXT),
            Ok(text) if text.contains(['\r', '\n']) => {
                invalid("the store takes no line breaks in names: use another name")
            }
            Ok(text) if text.starts_with(".well-known/acme-challenge/") => {
                invalid("the store reserves this directory: use another one")
            }
            Ok(_) => None,
        }
    }

    fn properties(&self) -> &Properties {
        &self.properties
    }

    fn directives(&self) -> [Option<&'static str>; 2] {
        [Some("x-goog-metadata-directive"), None]
    }

    fn request(
        &self,
        endpoint: &Endpoint,
        key: &[u8],
        change: &Change<'_>,
    ) -> Result<Option<Draft>> {
        let mut draft = DIALECT.request(&self.bucket, endpoint, key, change)?;
        if let Change::Copy { source, .. } = change
            && let Some(generation) = generation_of(source)
        {
            draft = draft.with_header(SOURCE_IF_GENERATION, generation)?;
        }
        let expected = match change {
            Change::CompleteUpload { .. } => None,
            _ => change.expected(),
        };
        if let Some(generation) = expected.and_then(generation) {
            draft = draft.with_header(IF_GENERATION, generation)?;
        }
        Ok(Some(draft))
    }
}

/// The generation that an object must have; `0` if there must be none.
fn generation<'a>(expected: &'a Expected<'_>) -> Option<&'a str> {
    match expected {
        Expected::Unchecked(_) => Some("0"),
        Expected::Checked(found) => generation_of(found.as_ref()?),
    }
}

fn generation_of(head: &HeaderMap) -> Option<&str> {
    head.get(GENERATION)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::{
        protocol::failure,
        refusal::{Operation, Refusal},
        xml::ErrorDocument,
    };
    use http::{HeaderMap, StatusCode};

    #[test]
    fn a_refused_change_names_the_role() {
        let gcs = Gcs {
            remedy: "",
            bucket: "b".to_owned(),
            signer: None,
            properties: Properties::plain(&NAMES),
        };
        let refusal = Refusal {
            had_condition: true,
            operation: Operation::Write,
            uri: "gs://b/k",
            status: StatusCode::FORBIDDEN,
            headers: &HeaderMap::new(),
            document: ErrorDocument::default(),
        };
        let text = failure(&gcs, &refusal).error.message;
        assert!(
            text.contains("the credentials need the role Storage Object User"),
            "{text}"
        );
    }
}
