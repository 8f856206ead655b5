//! Listings of Azure Blob Storage.

use crate::{
    http::encode::push_query,
    object::{
        properties::is_archive,
        request::ListQuery,
        xml::{BadAnswer, Listing, etag, nanoseconds, walk},
    },
    under_store::Object,
};
use bytes::Bytes;
use forebay_types::Fingerprint;
use jiff::fmt::rfc2822::DateTimeParser;

/// Maximum number of entries in a page: the service would send 5000.
const PAGE: u32 = 1000;

/// The query string of a list request.
pub(super) fn query(wanted: &ListQuery<'_>) -> String {
    let mut query = "comp=list".to_owned();
    if wanted.delimiter {
        push_query(&mut query, "delimiter", b"/");
    }
    // For `hdi_isfolder`.
    push_query(&mut query, "include", b"metadata");
    if let Some(token) = wanted.token {
        push_query(&mut query, "marker", token.as_bytes());
    }
    let max = wanted.max_keys.unwrap_or(PAGE).to_string();
    push_query(&mut query, "maxresults", max.as_bytes());
    // Signers and services disagree on how an empty value is signed.
    if !wanted.prefix.is_empty() {
        push_query(&mut query, "prefix", wanted.prefix);
    }
    push_query(&mut query, "restype", b"container");
    query
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tag {
    Results,
    Blobs,
    Blob,
    BlobPrefix,
    Name,
    Properties,
    LastModified,
    Etag,
    ContentLength,
    ResourceType,
    AccessTier,
    Metadata,
    IsFolder,
    NextMarker,
    Other,
}

impl Tag {
    fn of(name: &[u8]) -> Tag {
        match name {
            b"EnumerationResults" => Tag::Results,
            b"Blobs" => Tag::Blobs,
            b"Blob" => Tag::Blob,
            b"BlobPrefix" => Tag::BlobPrefix,
            b"Name" => Tag::Name,
            b"Properties" => Tag::Properties,
            b"Last-Modified" => Tag::LastModified,
            b"Etag" => Tag::Etag,
            b"Content-Length" => Tag::ContentLength,
            b"ResourceType" => Tag::ResourceType,
            b"AccessTier" => Tag::AccessTier,
            b"Metadata" => Tag::Metadata,
            _ if name.eq_ignore_ascii_case(b"hdi_isfolder") => Tag::IsFolder,
            b"NextMarker" => Tag::NextMarker,
            _ => Tag::Other,
        }
    }
}

/// Reads the response to a list request.
pub(super) fn read(document: &[u8]) -> Result<Listing, BadAnswer> {
    let mut listing = Listing::default();
    let page = &mut listing.page;
    let archived = &mut listing.archived;
    let blank = || Object {
        key: Bytes::new(),
        fingerprint: Fingerprint::default(),
        mtime_ns: 0,
        access: None,
    };
    let mut object = blank();
    let mut is_directory = false;
    let root = walk(document, Tag::of, |path, text| {
        let [Tag::Results, path @ ..] = path else {
            return Ok(());
        };
        match path {
            [Tag::Blobs, Tag::Blob, Tag::Name] => object.key = std::mem::take(text).into(),
            [Tag::Blobs, Tag::Blob, Tag::Properties, field] => match field {
                // Accounts with a hierarchical namespace list directories, too.
                Tag::ResourceType => is_directory |= text.trim() == "directory",
                Tag::AccessTier if is_archive(text.trim()) => archived.push(page.objects.len()),
                field => set(&mut object, *field, text)?,
            },
            [Tag::Blobs, Tag::Blob] => {
                let blob = std::mem::replace(&mut object, blank());
                if std::mem::take(&mut is_directory) && blob.fingerprint.size == 0 {
                    page.folders.insert(blob.key.clone());
                }
                page.objects.push(blob);
            }
            // As Hadoop and blobfuse mark directories in other accounts.
            [Tag::Blobs, Tag::Blob, Tag::Metadata, Tag::IsFolder] => {
                is_directory |= text.trim().eq_ignore_ascii_case("true");
            }
            [Tag::Blobs, Tag::BlobPrefix, Tag::Name] => {
                page.prefixes.push(std::mem::take(text).into());
            }
            [Tag::NextMarker] => page.next = Some(std::mem::take(text)),
            _ => {}
        }
        Ok(())
    })?;
    if root != Some(Tag::Results) {
        return Err(BadAnswer::NoListing);
    }
    listing.page.next = listing.page.next.filter(|marker| !marker.is_empty());
    Ok(listing)
}

fn set(object: &mut Object, field: Tag, text: &str) -> Result<(), BadAnswer> {
    let bad = |what| BadAnswer::Value(text.to_owned(), what);
    match field {
        Tag::ContentLength => {
            object.fingerprint.size = text.trim().parse().map_err(|_| bad("size"))?;
        }
        Tag::Etag => object.fingerprint.etag = etag(text),
        Tag::LastModified => {
            let time = DateTimeParser::new().parse_timestamp(text.trim());
            object.mtime_ns = nanoseconds(time.map_err(|_| bad("time"))?);
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = r#"<?xml version="1.0" encoding="utf-8"?>
<EnumerationResults ServiceEndpoint="https://a.blob.core.windows.net/" ContainerName="c"><Prefix>d/</Prefix><Blobs>
<Blob><Name>d//b &amp; c</Name><Properties><Last-Modified>Wed, 09 Sep 2009 09:20:02 GMT</Last-Modified><Etag>0x8CBFF45D8A29A19</Etag><Content-Length>17</Content-Length></Properties></Blob>
<Blob><Name>d/sub</Name><Properties><Etag>0x1</Etag><ResourceType>directory</ResourceType><Content-Length>0</Content-Length></Properties></Blob>
<BlobPrefix><Name>d/sub/</Name></BlobPrefix></Blobs><NextMarker>2!80!x-</NextMarker></EnumerationResults>"#;

    #[test]
    fn reads_blobs_and_prefixes() {
        let page = read(LISTING.as_bytes()).unwrap().page;
        let [blob, directory] = &page.objects[..] else {
            panic!("{page:?}");
        };
        assert!(page.folders.iter().eq([&directory.key]));
        assert_eq!(blob.key, "d//b & c");
        assert_eq!(blob.fingerprint.size, 17);
        assert_eq!(blob.fingerprint.etag, "\"0x8CBFF45D8A29A19\"");
        assert_eq!(blob.mtime_ns, 1_252_488_002_000_000_000);
        assert_eq!(page.prefixes, ["d/sub/"]);
        assert_eq!(page.next.as_deref(), Some("2!80!x-"));
        let last = LISTING.replace("<NextMarker>2!80!x-</NextMarker>", "<NextMarker />");
        assert_eq!(read(last.as_bytes()).unwrap().page.next, None);
        for other in ["<html>502</html>", "", &LISTING[..200]] {
            assert!(read(other.as_bytes()).is_err());
        }
    }

    #[test]
    fn a_query_names_the_container() {
        let wanted = ListQuery {
            prefix: b"a b",
            token: Some("t+"),
            delimiter: true,
            ..ListQuery::default()
        };
        assert_eq!(
            query(&wanted),
            "comp=list&delimiter=%2F&include=metadata&marker=t%2B&maxresults=1000&prefix=a%20b&restype=container"
        );
    }

    #[test]
    fn fuzz_azure_listings() {
        let listing = "<EnumerationResults><Blobs><Blob><Name Encoded=\"true\">a%01</Name><Properties>\
            <Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified><Etag>0x1</Etag><Content-Length>7</Content-Length>\
            </Properties></Blob><BlobPrefix><Name>d/</Name></BlobPrefix></Blobs><NextMarker>m</NextMarker></EnumerationResults>";
        forebay_fuzz::fuzz(&[listing], |document| {
            drop(read(document).map(Listing::finish));
        });
    }
}
