//! The content headers and user metadata of objects. Pure.

use forebay_client::object::{self, Headers, METADATA};
use http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_TYPE};
use s3s::{S3Result, s3_error};

const CONTENT: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// Most bytes of the names and values of user metadata.
const MAX_METADATA: usize = 2 << 10;

fn is_kept(name: &str) -> bool {
    CONTENT.contains(&name)
        || name
            .strip_prefix(METADATA)
            .is_some_and(|key| !key.is_empty())
}

/// Those that a request gives its object.
pub(super) fn of_request(request: &HeaderMap) -> S3Result<Headers> {
    let mut headers = Headers::new();
    for (name, value) in request.iter().filter(|(name, _)| is_kept(name.as_str())) {
        let value = str::from_utf8(value.as_bytes());
        let mut value = value
            .map_err(|_| s3_error!(InvalidArgument, "the header {name} is not UTF-8"))?
            .to_owned();
        if name == "content-encoding" {
            let codings = value
                .split(',')
                .filter(|coding| coding.trim() != "aws-chunked");
            let codings = codings.collect::<Vec<_>>().join(",");
            codings.trim().clone_into(&mut value);
            if value.is_empty() {
                continue;
            }
        }
        headers.insert(name.as_str().to_owned(), value);
    }
    let metadata = headers
        .iter()
        .filter_map(|(name, value)| Some(name.strip_prefix(METADATA)?.len() + value.len()));
    if metadata.sum::<usize>() > MAX_METADATA {
        return Err(s3_error!(
            MetadataTooLarge,
            "user metadata may have {MAX_METADATA} bytes"
        ));
    }
    object::xattrs(&headers).map_err(|error| s3_error!(MetadataTooLarge, "{error}"))?;
    Ok(headers)
}

/// Those of an object that are headers at all: a program can set any extended attribute.
pub(super) fn kept(headers: Option<&Headers>) -> impl Iterator<Item = (&String, &String)> {
    headers
        .into_iter()
        .flatten()
        .filter(|(name, _)| is_kept(name))
}

/// The headers of a response. `overrides`: what the request wants for each content header, in alphabetical order.
pub(super) fn of_response(headers: Option<&Headers>, overrides: [Option<&str>; 6]) -> HeaderMap {
    let kept = kept(headers).map(|(name, value)| (name.as_str(), value.as_str()));
    let overrides = CONTENT
        .into_iter()
        .zip(overrides)
        .filter_map(|(name, value)| Some((name, value?)));
    let mut response = HeaderMap::from_iter([(
        CONTENT_TYPE,
        HeaderValue::from_static("application/octet-stream"),
    )]);
    for (name, value) in kept.chain(overrides) {
        if let (Ok(name), Ok(value)) = (
            HeaderName::try_from(name),
            HeaderValue::from_bytes(value.as_bytes()),
        ) {
            response.insert(name, value);
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_content_headers_and_metadata_are_kept_and_shown() {
        let request = [
            ("content-encoding", "gzip, aws-chunked"),
            ("x-amz-meta-a", "1"),
            ("host", "h"),
        ];
        let request = request.map(|(name, value)| {
            (
                HeaderName::from_static(name),
                HeaderValue::from_static(value),
            )
        });
        let mut headers = of_request(&request.into_iter().collect()).unwrap();
        assert_eq!(headers.values().collect::<Vec<_>>(), ["gzip", "1"]);
        headers.insert("content-length".to_owned(), "0".to_owned());
        let response = of_response(Some(&headers), [None, None, Some("br"), None, None, None]);
        assert_eq!(
            (response.len(), &response["content-encoding"]),
            (3, &HeaderValue::from_static("br"))
        );
    }
}
