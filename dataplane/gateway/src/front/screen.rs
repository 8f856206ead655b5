//! Refuses requests by their heads. Pure.

use super::MAX_DOCUMENT;
use forebay_types::object::is_encryption;
use http::{
    HeaderMap, Method,
    header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE},
    request::Parts,
};
use s3s::{S3Result, s3_error};
use std::borrow::Cow;

/// Seconds for which a presigned URL may be valid.
const MAX_EXPIRY: u64 = 7 * 24 * 3600;
/// What headers start with that ask for something that the gateway does not offer.
const UNSUPPORTED: [&str; 8] = [
    "x-amz-server-side-encryption",
    "x-amz-copy-source-server-side-encryption",
    "x-amz-grant-",
    "x-amz-object-lock-",
    "x-amz-website-redirect-location",
    "x-amz-write-offset-bytes",
    "x-amz-if-match-",
    "x-amz-mfa",
];
/// Headers, and their values that ask for nothing.
const HARMLESS: [(&str, &[&str]); 3] = [
    ("x-amz-acl", &["", "private", "bucket-owner-full-control"]),
    ("x-amz-storage-class", &["", "STANDARD"]),
    ("x-amz-bucket-object-lock-enabled", &["false"]),
];

/// The parameters without a value that select an operation which the gateway has.
const SELECTORS: [(&str, &str); 10] = [
    ("attributes", "GetObjectAttributes"),
    ("delete", "DeleteObjects"),
    ("location", "GetBucketLocation"),
    ("tagging", "DeleteObjectTagging"),
    ("tagging", "GetObjectTagging"),
    ("tagging", "PutObjectTagging"),
    ("uploads", "CreateMultipartUpload"),
    ("uploads", "ListMultipartUploads"),
    ("versioning", "GetBucketVersioning"),
    ("versions", "ListObjectVersions"),
];
/// What the arguments of those operations start with that clients leave empty.
const ARGUMENTS: &str = "bucket-region continuation-token delimiter encoding-type fetch-owner key-marker marker max- \
    part-number-marker prefix response- start-after upload-id-marker version-id-marker versionId X- x-";

/// Names and values, decoded as for the signature.
pub(crate) fn parameters(query: &str) -> impl Iterator<Item = [Cow<'_, str>; 2]> {
    url::form_urlencoded::parse(query.as_bytes()).map(Into::into)
}

/// Refuses an operation that `s3s` does not know, and has taken for the plain PUT, DELETE or GET. S3 selects all others by a word
/// without a value.
pub(super) fn require_known(query: &str, taken_for: &str) -> S3Result<()> {
    let selects_another = |[name, value]: &[Cow<'_, str>; 2]| {
        value.is_empty()
            && name.starts_with(char::is_alphabetic)
            && !SELECTORS.contains(&(name, taken_for))
            && !ARGUMENTS.split(' ').any(|start| name.starts_with(start))
    };
    match parameters(query).find(selects_another) {
        Some([name, _]) => Err(s3_error!(
            NotImplemented,
            "?{} is not supported: send this request to the store",
            name.escape_debug()
        )),
        None => Ok(()),
    }
}

/// A field of the header `Authorization`, which must have it once.
fn field<'a>(authorization: &'a str, name: &str) -> Option<&'a str> {
    let mut values = authorization
        .split([',', ' '])
        .filter_map(|field| field.strip_prefix(name));
    values.next().filter(|_| values.next().is_none())
}

/// Refuses what `s3s` would accept with a weak signature, or read before it has checked one. Returns the region for which
/// the request claims to be signed.
pub(super) fn require_safe(head: &Parts) -> S3Result<Option<String>> {
    let (query, headers) = (head.uri.query().unwrap_or_default(), &head.headers);
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    if head.method == Method::POST {
        let is_form = |kind: &str| {
            kind.trim_start()
                .to_ascii_lowercase()
                .starts_with("multipart/form-data")
        };
        if text(CONTENT_TYPE).is_some_and(is_form) {
            return Err(s3_error!(
                NotImplemented,
                "uploads from forms are not supported: use a presigned PUT"
            ));
        }
        let length = text(CONTENT_LENGTH).and_then(|length| length.parse::<u64>().ok());
        if length.is_some_and(|length| length > MAX_DOCUMENT as u64) {
            return Err(s3_error!(
                MaxMessageLengthExceeded,
                "the request may have {MAX_DOCUMENT} bytes"
            ));
        }
    }
    let authorization = text(AUTHORIZATION);
    let query: Vec<_> = parameters(query).collect();
    let parameter = |wanted: &str| {
        query
            .iter()
            .find(|[name, _]| name == wanted)
            .map(|[_, value]| &**value)
    };
    if parameter("Signature").is_some() || authorization.is_some_and(|it| !it.starts_with("AWS4-"))
    {
        return Err(s3_error!(
            InvalidRequest,
            "this kind of signature is not supported: use AWS4-HMAC-SHA256 (boto3: signature_version='s3v4')"
        ));
    }
    let (scope, signed) = if parameter("X-Amz-Signature").is_some() {
        let expiry = parameter("X-Amz-Expires").and_then(|it| it.parse::<u64>().ok());
        if expiry.is_some_and(|seconds| seconds > MAX_EXPIRY) {
            return Err(s3_error!(
                AuthorizationQueryParametersError,
                "X-Amz-Expires may be at most {MAX_EXPIRY} seconds"
            ));
        }
        (
            parameter("X-Amz-Credential"),
            parameter("X-Amz-SignedHeaders"),
        )
    } else if let Some(authorization) = authorization {
        (
            field(authorization, "Credential="),
            field(authorization, "SignedHeaders="),
        )
    } else {
        return Ok(None);
    };
    let (Some(scope), Some(signed)) = (
        scope.and_then(|it| it.strip_suffix("/s3/aws4_request")),
        signed,
    ) else {
        return Err(s3_error!(
            AuthorizationHeaderMalformed,
            "the request must be signed for the service s3"
        ));
    };
    // Otherwise the holder of a URL to upload one object could copy any other one into it.
    let must_be_signed =
        |name: &&str| name.starts_with("x-amz-") && *name != "x-amz-content-sha256";
    let mut names = headers
        .keys()
        .map(http::HeaderName::as_str)
        .filter(must_be_signed);
    match names.find(|name| !signed.split(';').any(|signed| signed == *name)) {
        Some(name) => Err(s3_error!(AccessDenied, "the header {name} is not signed")),
        None => Ok(scope.rsplit('/').next().map(str::to_owned)),
    }
}

/// Refuses a request that asks for a key of its own, permissions or the like, which would be ignored.
pub(super) fn require_supported(headers: &HeaderMap) -> S3Result<()> {
    for (name, value) in headers
        .iter()
        .filter(|(name, _)| name.as_str().starts_with("x-amz-") && !is_encryption(name.as_str()))
    {
        let is_harmful = |(known, values): (&str, &[&str])| {
            name == known && !values.iter().any(|it| value == it)
        };
        if UNSUPPORTED
            .iter()
            .any(|start| name.as_str().starts_with(start))
            || HARMLESS.into_iter().any(is_harmful)
        {
            return Err(s3_error!(
                NotImplemented,
                "the header {name} is not supported: the options of the mount set encryption, ACL and storage class"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=k/1/r/s3/aws4_request, SignedHeaders=host;x-amz-date, Signature=0";
    const PRESIGNED: &str = "/b/k?X-Amz-Credential=k%2F1%2Fr%2Fs3%2Faws4_request&X-Amz-SignedHeaders=host&X-Amz-Signature=0";

    fn verdict(uri: &str, headers: &[(&str, &str)]) -> Option<String> {
        let request = headers
            .iter()
            .fold(http::Request::post(uri), |request, (name, value)| {
                request.header(*name, *value)
            });
        let head = request.body(()).ok()?.into_parts().0;
        let checked = require_safe(&head).and_then(|_| require_supported(&head.headers));
        Some(checked.map_or_else(|error| error.code().as_str().to_owned(), |()| String::new()))
    }

    #[test]
    fn heads_are_refused_with_the_errors_of_s3() {
        let for_sts = SIGNED.replace("/s3/", "/sts/");
        let too_long = format!("{PRESIGNED}&X-Amz-Expires=604801");
        let cases: [(&str, &[_], &str); 12] = [
            (
                "/b/k",
                &[("authorization", SIGNED), ("x-amz-date", "1")],
                "",
            ),
            (PRESIGNED, &[("x-amz-content-sha256", "0")], ""),
            (
                PRESIGNED,
                &[("x-amz-copy-source", "b/other")],
                "AccessDenied",
            ),
            (&too_long, &[], "AuthorizationQueryParametersError"),
            (
                "/b/k",
                &[("authorization", SIGNED), ("x-amz-meta-a", "1")],
                "AccessDenied",
            ),
            (
                "/b/k",
                &[("authorization", &for_sts)],
                "AuthorizationHeaderMalformed",
            ),
            ("/b/k", &[("authorization", "AWS k:0")], "InvalidRequest"),
            ("/b/k?%53ignature=0", &[], "InvalidRequest"),
            (
                "/b",
                &[("content-type", "Multipart/Form-Data; boundary=a")],
                "NotImplemented",
            ),
            (
                "/b",
                &[("content-length", "2097153")],
                "MaxMessageLengthExceeded",
            ),
            (
                "/b/k",
                &[("x-amz-acl", "private"), ("x-amz-tagging", "")],
                "",
            ),
            (
                "/b/k",
                &[("x-amz-server-side-encryption-customer-algorithm", "AES256")],
                "NotImplemented",
            ),
        ];
        for (uri, headers, expected) in cases {
            assert_eq!(
                verdict(uri, headers).unwrap(),
                expected,
                "{uri} {headers:?}"
            );
        }
    }

    #[test]
    fn only_words_that_select_another_operation_are_refused() {
        for query in [
            "encryption",
            "renameObject=",
            "a=1&%61nnotation",
            "uploads",
            "uploadId=",
        ] {
            assert!(require_known(query, "PutObject").is_err(), "{query}");
        }
        for query in ["", "uploads&prefix=&", "x-id=List&trace=1", "1700000000"] {
            assert!(
                require_known(query, "ListMultipartUploads").is_ok(),
                "{query}"
            );
        }
    }

    #[test]
    fn fuzz_signatures() {
        forebay_fuzz::fuzz(&[SIGNED.as_bytes(), PRESIGNED.as_bytes()], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let copy = ("x-amz-copy-source", "b/k");
            for verdict in [
                verdict("/b/k", &[("authorization", &text), copy]),
                verdict(PRESIGNED, &[copy]),
                verdict(&text, &[("authorization", SIGNED), copy]),
            ] {
                assert!(
                    verdict.is_none_or(|code| !code.is_empty())
                        || !text.is_ascii()
                        || text.contains(copy.0)
                );
            }
        });
    }
}
