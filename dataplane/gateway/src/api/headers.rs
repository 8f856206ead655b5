//! The content headers, user metadata and encryption of objects. Pure.

use super::tags;
use crate::front::{Exchange, parameters};
use forebay_client::object::{self, Headers, METADATA};
use forebay_types::object::{CONTENT, TAGGING, is_content, is_encryption};
use http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_TYPE};
use s3s::{S3Request, S3Result, s3_error};

/// Most bytes of the names and values of user metadata.
const MAX_METADATA: usize = 2 << 10;

fn is_shown(name: &str) -> bool {
    is_content(name) || is_encryption(name)
}

/// Those that a request gives its object.
pub(super) fn of_request<T>(request: &S3Request<T>) -> S3Result<Headers> {
    let withheld = Exchange::of(&request.extensions)
        .verified
        .get()
        .map(|it| &it.withheld);
    among(request.headers.iter().chain(withheld.into_iter().flatten()))
}

fn among<'a>(
    request: impl Iterator<Item = (&'a HeaderName, &'a HeaderValue)>,
) -> S3Result<Headers> {
    let mut headers = Headers::new();
    for (name, value) in request.filter(|(name, _)| is_shown(name.as_str()) || *name == TAGGING) {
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
        } else if name == TAGGING {
            value = tags::encode(&tags::decode(&value))?;
        }
        if value.is_empty() && (name == "content-encoding" || name == TAGGING) {
            continue;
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
    object::require_room(&headers).map_err(|error| s3_error!(MetadataTooLarge, "{error}"))?;
    Ok(headers)
}

/// The headers of a response to a read. Its query may override each content header.
pub(super) fn of_response(headers: &Headers, query: &str) -> HeaderMap {
    let mut response = shown(headers);
    response
        .entry(CONTENT_TYPE)
        .or_insert(HeaderValue::from_static("application/octet-stream"));
    for [name, value] in query
        .split('&')
        .filter(|pair| pair.starts_with("response"))
        .flat_map(parameters)
    {
        let name = CONTENT
            .into_iter()
            .find(|known| name.strip_prefix("response-") == Some(known));
        if let (Some(name), Ok(value)) = (name, HeaderValue::from_bytes(value.as_bytes())) {
            response.insert(name, value);
        }
    }
    response
}

/// Those of an object that are headers at all: a program can set any extended attribute.
pub(super) fn shown(headers: &Headers) -> HeaderMap {
    let shown = headers.iter().filter(|(name, _)| is_shown(name));
    shown
        .filter_map(|(name, value)| {
            Some((
                HeaderName::try_from(name).ok()?,
                HeaderValue::from_bytes(value.as_bytes()).ok()?,
            ))
        })
        .collect()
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
        let mut headers = among(HeaderMap::from_iter(request).iter()).unwrap();
        assert_eq!(headers.values().collect::<Vec<_>>(), ["gzip", "1"]);
        headers.insert("content-length".to_owned(), "0".to_owned());
        let response = of_response(&headers, "response-content-encoding=br");
        assert_eq!(
            (response.len(), &response["content-encoding"]),
            (3, &HeaderValue::from_static("br"))
        );
    }
}
