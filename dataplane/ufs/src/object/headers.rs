//! What the headers of a response say about an object. Pure.

use super::xml;
use forebay_types::Fingerprint;
use http::{
    HeaderMap,
    header::{ETAG, HeaderName, LAST_MODIFIED},
};
use std::ops::Range;

pub(super) fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// The fingerprint of an object, from the headers of a response.
pub(crate) fn fingerprint(headers: &HeaderMap, size: u64) -> Fingerprint {
    let etag = xml::etag(text(headers, ETAG).unwrap_or_default());
    let mtime_ns = if etag.is_empty() {
        modified_ns(headers)
    } else {
        0
    };
    Fingerprint {
        size,
        mtime_ns,
        etag,
    }
}

/// Whether the ETag is weak, as when Cloudflare R2 has unpacked an object with `Content-Encoding: gzip`.
pub(super) fn is_weak(headers: &HeaderMap) -> bool {
    text(headers, ETAG).is_some_and(|etag| etag.starts_with("W/"))
}

/// Its modification time in nanoseconds since the Unix epoch; 0 if there is none.
pub(super) fn modified_ns(headers: &HeaderMap) -> i64 {
    let parser = jiff::fmt::rfc2822::DateTimeParser::new();
    let time = text(headers, LAST_MODIFIED).and_then(|time| parser.parse_timestamp(time).ok());
    time.map_or(0, xml::nanoseconds)
}

/// `bytes 0-9/100` as the range and, unless it is `*`, the size.
pub(crate) fn content_range(text: &str) -> Option<(Range<u64>, Option<u64>)> {
    let (range, total) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let range = first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
    let total = if total == "*" {
        None
    } else {
        Some(total.parse().ok()?)
    };
    Some((range, total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_ranges_are_read_whole_or_not_at_all() {
        assert_eq!(content_range("bytes 0-9/100"), Some((0..10, Some(100))));
        assert_eq!(content_range("bytes 5-5/*"), Some((5..6, None)));
        for bad in [
            "",
            "bytes */100",
            "bytes 0-/1",
            "bytes 0-18446744073709551615/1",
            "0-9/100",
        ] {
            assert_eq!(content_range(bad), None, "{bad}");
        }
    }

    #[test]
    fn an_etag_makes_the_time_irrelevant() {
        let mut headers = HeaderMap::new();
        headers.insert(
            LAST_MODIFIED,
            "Wed, 21 Oct 2015 07:28:00 GMT".parse().unwrap(),
        );
        let print = fingerprint(&headers, 5);
        let time = modified_ns(&headers);
        assert_eq!(
            (print.mtime_ns, time),
            (1_445_412_480_000_000_000, 1_445_412_480_000_000_000)
        );
        headers.insert(ETAG, "\"e\"".parse().unwrap());
        let print = fingerprint(&headers, 5);
        let time = modified_ns(&headers);
        assert_eq!((print.mtime_ns, print.etag.as_str()), (0, "\"e\""));
        assert!(time > 0);
    }

    #[test]
    fn fuzz_headers_of_objects() {
        let corpus = ["Wed, 21 Oct 2015 07:28:00 GMT", "bytes 0-9/100", "W/\"e\""];
        forebay_fuzz::fuzz(&corpus, |bytes| {
            let Ok(value) = http::HeaderValue::from_bytes(bytes) else {
                return;
            };
            let _ = value.to_str().map(content_range);
            let mut headers = HeaderMap::new();
            headers.insert(LAST_MODIFIED, value.clone());
            headers.insert(ETAG, value);
            drop((fingerprint(&headers, 5), modified_ns(&headers)));
        });
    }
}
