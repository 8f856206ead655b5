//! Google's generations as the versions of frozen files (`docs/internals/metadata.md`). Pure.
//!
//! The ETag of an object without an MD5, such as a composite one, changes with its metadata. Its generation does not.

use super::headers::{fingerprint, text};
use forebay_types::Fingerprint;
use http::{HeaderMap, HeaderName};

pub(crate) const GENERATION: HeaderName = HeaderName::from_static("x-goog-generation");

fn etag_of(generation: &str) -> String {
    format!("\"generation-{generation}\"")
}

/// The generation that a version names in place of an ETag.
pub(super) fn of(version: &Fingerprint) -> Option<&str> {
    version
        .etag
        .strip_prefix("\"generation-")?
        .strip_suffix('"')
}

/// Replaces the ETag of a listed object by its generation, unless the ETag depends on its bytes alone.
pub(super) fn freeze(version: &mut Fingerprint, generation: u64) {
    let etag = version.etag.trim_matches('"');
    let is_md5 = etag.len() == 32 && etag.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_md5 && !etag.is_empty() {
        version.etag = etag_of(&generation.to_string());
    }
}

/// The version of an object by the headers of a response, in the form that `expected` has.
pub(super) fn version_like(expected: &Fingerprint, headers: &HeaderMap, size: u64) -> Fingerprint {
    let mut version = fingerprint(headers, size);
    if let Some(generation) = of(expected).and(text(headers, GENERATION)) {
        version.etag = etag_of(generation);
    }
    version
}
