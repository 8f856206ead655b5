//! Listings of S3, in the second version of the protocol and in the first.

use crate::{
    http::encode::push_query,
    object::{
        properties::is_archive,
        request::ListQuery,
        xml::{BadAnswer, Listing, Page, etag, nanoseconds, walk},
    },
    under_store::Object,
};
use bytes::Bytes;
use forebay_types::Fingerprint;
use jiff::Timestamp;

/// The versions of the list request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// `ListObjects`, which some stores have only.
    First,
    /// `ListObjectsV2`.
    Second,
}

/// The query string of a list request, its names in order as signatures want them. The token of
/// the first version is an encoded key.
pub(crate) fn query(version: Version, wanted: &ListQuery<'_>) -> String {
    let mut query = String::with_capacity(200);
    let is_second = version == Version::Second;
    if let Some(token) = wanted.token.filter(|_| is_second) {
        push_query(&mut query, "continuation-token", token.as_bytes());
    }
    if wanted.delimiter {
        push_query(&mut query, "delimiter", b"/");
    }
    push_query(&mut query, "encoding-type", b"url");
    if is_second {
        push_query(&mut query, "list-type", b"2");
    } else if let Some(token) = wanted.token {
        // Encoded already: it is a key of any bytes.
        query.push_str("&marker=");
        query.push_str(token);
    } else if let Some(after) = wanted.start_after {
        push_query(&mut query, "marker", after);
    }
    if let Some(max) = wanted.max_keys {
        push_query(&mut query, "max-keys", max.to_string().as_bytes());
    }
    push_query(&mut query, "prefix", wanted.prefix);
    if let Some(after) = wanted.start_after.filter(|_| is_second) {
        push_query(&mut query, "start-after", after);
    }
    query
}

/// The elements that matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tag {
    Listing,
    Contents,
    Key,
    LastModified,
    Etag,
    Generation,
    Size,
    StorageClass,
    CommonPrefixes,
    Prefix,
    IsTruncated,
    NextContinuationToken,
    EncodingType,
    Marker,
    KeyCount,
    NextMarker,
    Other,
}

impl Tag {
    fn of(name: &[u8]) -> Tag {
        match name {
            b"ListBucketResult" => Tag::Listing,
            b"Contents" => Tag::Contents,
            b"Key" => Tag::Key,
            b"LastModified" => Tag::LastModified,
            b"ETag" => Tag::Etag,
            b"Generation" => Tag::Generation,
            b"Size" => Tag::Size,
            b"StorageClass" => Tag::StorageClass,
            b"CommonPrefixes" => Tag::CommonPrefixes,
            b"Prefix" => Tag::Prefix,
            b"IsTruncated" => Tag::IsTruncated,
            b"NextContinuationToken" => Tag::NextContinuationToken,
            b"EncodingType" => Tag::EncodingType,
            b"Marker" => Tag::Marker,
            b"KeyCount" => Tag::KeyCount,
            b"NextMarker" => Tag::NextMarker,
            _ => Tag::Other,
        }
    }
}

/// Reads the response to a request of that version. A store that knows only the first answers the
/// second with [`BadAnswer::OtherVersion`].
pub(crate) fn read(version: Version, document: &[u8]) -> Result<Listing, BadAnswer> {
    let mut page = Page::default();
    let mut prefix = String::new();
    let mut truncated = false;
    let mut encoded = false;
    let mut has_marker = false;
    let mut has_count = false;
    let mut next_marker = None;
    let blank = || Object {
        key: Bytes::new(),
        fingerprint: Fingerprint::default(),
        mtime_ns: 0,
        access: None,
    };
    let mut object = blank();
    let mut archived = Vec::new();
    let mut generations = Vec::new();
    let root = walk(document, Tag::of, |path, text| {
        match path {
            [Tag::Listing, Tag::Contents] => {
                page.objects.push(std::mem::replace(&mut object, blank()));
            }
            [Tag::Listing, Tag::Contents, Tag::StorageClass] if is_archive(text.trim()) => {
                archived.push(page.objects.len());
            }
            [Tag::Listing, Tag::Contents, Tag::Generation] => {
                let generation = text.trim().parse().ok();
                generations.extend(generation.map(|number| (page.objects.len(), number)));
            }
            [Tag::Listing, Tag::Contents, field] => set(&mut object, *field, text)?,
            [Tag::Listing, Tag::CommonPrefixes, Tag::Prefix] => {
                page.prefixes.push(std::mem::take(text).into());
            }
            [Tag::Listing, Tag::IsTruncated] => truncated = text.trim() == "true",
            [Tag::Listing, Tag::NextContinuationToken] => page.next = Some(std::mem::take(text)),
            [Tag::Listing, Tag::EncodingType] => encoded = text.trim() == "url",
            [Tag::Listing, Tag::Prefix] => prefix = std::mem::take(text),
            [Tag::Listing, Tag::Marker] => has_marker = true,
            [Tag::Listing, Tag::KeyCount] => has_count = true,
            [Tag::Listing, Tag::NextMarker] => next_marker = Some(std::mem::take(text).into()),
            _ => {}
        }
        Ok(())
    })?;
    if root != Some(Tag::Listing) {
        return Err(BadAnswer::NoListing);
    }
    let is_first = has_marker && page.next.is_none() && (truncated || !has_count);
    if version == Version::Second && is_first {
        return Err(BadAnswer::OtherVersion);
    }
    let continues = match version {
        Version::First => page.keys().next().is_some(),
        Version::Second => page.next.is_some(),
    };
    if truncated && !continues {
        return Err(BadAnswer::NoToken);
    }
    if !truncated {
        page.next = None;
    }
    let mut listing = Listing {
        page,
        prefix,
        continues_by_key: truncated && version == Version::First,
        marker: next_marker,
        may_be_encoded: false,
        archived,
        generations,
    };
    if encoded {
        listing.decode_keys();
    } else {
        listing.may_be_encoded = listing.page.keys().any(|key| key.contains(&b'%'));
    }
    for object in &mut listing.page.objects {
        if object.fingerprint.etag.is_empty() {
            object.fingerprint.mtime_ns = object.mtime_ns;
        }
    }
    Ok(listing)
}

fn set(object: &mut Object, field: Tag, text: &mut String) -> Result<(), BadAnswer> {
    let bad = |what| BadAnswer::Value(text.clone(), what);
    match field {
        Tag::Key => object.key = std::mem::take(text).into(),
        Tag::Size => object.fingerprint.size = text.trim().parse().map_err(|_| bad("size"))?,
        Tag::Etag => object.fingerprint.etag = etag(text),
        Tag::LastModified => {
            let time: Timestamp = text.trim().parse().map_err(|_| bad("time"))?;
            object.mtime_ns = nanoseconds(time);
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>b</Name><Prefix></Prefix>
<NextContinuationToken>1ueGcxLPRx1Tr/XYExHnhbYLgveDs2J/wm36Hy4vbOwM=</NextContinuationToken>
<KeyCount>2</KeyCount><MaxKeys>1000</MaxKeys><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>
<Contents><Key>a+b%2Bc//%C3%A9%01</Key><LastModified>2009-10-12T17:50:30.123Z</LastModified>
<ETag>&quot;fba9dede5f27731c9771645a39863328&quot;</ETag><Size>434234</Size><StorageClass>STANDARD</StorageClass></Contents>
<Contents><Size>7</Size><Key> </Key><ETag>x-1</ETag><Owner><ID>i</ID></Owner><LastModified>1970-01-01T00:00:01Z</LastModified></Contents>
<CommonPrefixes><Prefix>%25/</Prefix></CommonPrefixes></ListBucketResult>"#;

    #[test]
    fn reads_a_listing_with_encoded_keys() {
        let page = read(Version::Second, LISTING.as_bytes()).unwrap().page;
        assert_eq!(page.objects.len(), 2);
        let first = &page.objects[0];
        assert_eq!(first.key, "a b+c//é\u{1}".as_bytes());
        assert_eq!(
            first.fingerprint.etag,
            "\"fba9dede5f27731c9771645a39863328\""
        );
        assert_eq!(
            (first.fingerprint.size, first.fingerprint.mtime_ns),
            (434_234, 0)
        );
        assert_eq!(first.mtime_ns, 1_255_369_830_000_000_000);
        let second = &page.objects[1];
        assert_eq!(
            (second.key.as_ref(), second.fingerprint.size),
            (&b" "[..], 7)
        );
        assert_eq!(second.fingerprint.etag, "\"x-1\"");
        assert_eq!(page.prefixes, ["%/"]);
        assert!(page.next.unwrap().starts_with("1ueG"));
    }

    #[test]
    fn a_listing_that_ends_early_is_no_listing() {
        let whole = LISTING.len();
        for end in 0..whole {
            assert!(
                read(Version::Second, &LISTING.as_bytes()[..end]).is_err(),
                "{end}"
            );
        }
        assert!(read(Version::Second, LISTING.as_bytes()).is_ok());
    }

    #[test]
    fn keys_are_raw_unless_the_store_says_otherwise() {
        let document = LISTING.replace("<EncodingType>url</EncodingType>", "");
        let mut listing = read(Version::Second, document.as_bytes()).unwrap();
        assert_eq!(listing.page.objects[0].key, "a+b%2Bc//%C3%A9%01");
        assert!(listing.may_be_encoded);
        listing.decode_keys();
        assert_eq!(listing.page.objects[0].key, "a b+c//é\u{1}".as_bytes());
    }

    #[test]
    fn the_first_version_continues_after_the_last_key() {
        let document = "<ListBucketResult><Prefix/><Marker/><IsTruncated>true</IsTruncated>\
            <Contents><Key>a</Key></Contents><Contents><Key>b c</Key></Contents></ListBucketResult>";
        let second = read(Version::Second, document.as_bytes());
        assert!(matches!(second, Err(BadAnswer::OtherVersion)));
        let page = read(Version::First, document.as_bytes()).unwrap().finish();
        assert_eq!(page.next.as_deref(), Some("b%20c"));
        let next = ListQuery {
            prefix: b"p",
            token: page.next.as_deref(),
            ..ListQuery::default()
        };
        let wanted = "encoding-type=url&marker=b%20c&prefix=p";
        assert_eq!(query(Version::First, &next), wanted);
    }

    #[test]
    fn the_last_key_is_the_last_one_without_its_encoding() {
        let document = "<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>\
            <Contents><Key>a</Key></Contents><Contents><Key>%C3%A9</Key></Contents></ListBucketResult>";
        let page = read(Version::First, document.as_bytes()).unwrap().finish();
        assert_eq!(page.next.as_deref(), Some("%C3%A9"));
    }

    #[test]
    fn other_documents_are_refused() {
        let read = |document: &str| read(Version::Second, document.as_bytes()).unwrap_err();
        let error = "<Error><Code>SlowDown</Code></Error>";
        assert!(matches!(read(error), BadAnswer::NoListing));
        assert!(matches!(read(""), BadAnswer::NoListing));
        let cut = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
        assert!(matches!(read(cut), BadAnswer::NoToken));
        let size =
            "<ListBucketResult><Contents><Key>a</Key><Size>x</Size></Contents></ListBucketResult>";
        assert!(matches!(read(size), BadAnswer::Value(..)));
    }

    #[test]
    fn the_names_of_a_query_are_in_order() {
        let wanted = ListQuery {
            prefix: b"a/",
            delimiter: true,
            token: Some("t="),
            start_after: Some(b"a/b"),
            max_keys: Some(1),
        };
        assert_eq!(
            query(Version::Second, &wanted),
            "continuation-token=t%3D&delimiter=%2F&encoding-type=url&list-type=2&max-keys=1&prefix=a%2F&start-after=a%2Fb"
        );
        assert_eq!(
            query(Version::Second, &ListQuery::default()),
            "encoding-type=url&list-type=2&prefix="
        );
    }

    #[test]
    fn fuzz_s3_responses() {
        let corpus = [
            "<ListBucketResult><EncodingType>url</EncodingType><KeyCount>2</KeyCount><IsTruncated>true</IsTruncated>\
             <NextContinuationToken>t&amp;</NextContinuationToken><NextMarker>m</NextMarker><Contents><Key>a%20b</Key>\
             <LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>&quot;e&quot;</ETag><Size>7</Size></Contents>\
             <CommonPrefixes><Prefix>d/</Prefix></CommonPrefixes></ListBucketResult>",
            "<Error><Code>AccessDenied</Code><Message>no</Message><Region>eu</Region></Error>",
            "<InitiateMultipartUploadResult><UploadId>1</UploadId><ETag>e</ETag></InitiateMultipartUploadResult>",
        ];
        forebay_fuzz::fuzz(&corpus, |document| {
            for version in [Version::First, Version::Second] {
                drop(read(version, document).map(Listing::finish));
            }
            drop(crate::object::xml::error_document(document));
            drop(crate::object::xml::change_document(document));
        });
    }
}
