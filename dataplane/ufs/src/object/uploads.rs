//! Listings of uploads and of their parts, as S3 and Google Cloud Storage send them. Pure.

use super::xml::{BadAnswer, nanoseconds, walk};
use crate::writer::{ListedPart, ListedUpload, Part};
use md5::{Digest as _, Md5};
use std::{mem::take, str::FromStr};

/// A page of either.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) parts: Vec<ListedPart>,
    /// Their keys are absolute.
    pub(super) uploads: Vec<ListedUpload>,
    pub(super) is_truncated: bool,
}

#[derive(Clone, Copy)]
enum Tag {
    Root,
    Part,
    Upload,
    PartNumber,
    Etag,
    Size,
    Time,
    Key,
    UploadId,
    IsTruncated,
    Other,
}

impl Tag {
    fn of(name: &[u8]) -> Tag {
        match name {
            b"ListPartsResult" | b"ListMultipartUploadsResult" => Tag::Root,
            b"Part" => Tag::Part,
            b"Upload" => Tag::Upload,
            b"PartNumber" => Tag::PartNumber,
            b"ETag" => Tag::Etag,
            b"Size" => Tag::Size,
            b"LastModified" | b"Initiated" => Tag::Time,
            b"Key" => Tag::Key,
            b"UploadId" => Tag::UploadId,
            b"IsTruncated" => Tag::IsTruncated,
            _ => Tag::Other,
        }
    }
}

fn parse<T: FromStr>(text: &str, kind: &'static str) -> Result<T, BadAnswer> {
    let invalid = |_| BadAnswer::Value(text.to_owned(), kind);
    text.trim().parse().map_err(invalid)
}

pub(super) fn page(document: &[u8]) -> Result<Page, BadAnswer> {
    let (mut page, mut part, mut upload) = <(Page, ListedPart, ListedUpload)>::default();
    let root = walk(document, Tag::of, |path, text| {
        match path {
            [_, Tag::IsTruncated] => page.is_truncated = text.trim() == "true",
            [_, Tag::Part] => page.parts.push(take(&mut part)),
            [_, Tag::Part, Tag::PartNumber] => part.number = parse(text, "number")?,
            [_, Tag::Part, Tag::Etag] => text.trim_matches('"').clone_into(&mut part.etag),
            [_, Tag::Part, Tag::Size] => part.size = parse(text, "size")?,
            [_, Tag::Part, Tag::Time] => part.mtime_ns = nanoseconds(parse(text, "time")?),
            [_, Tag::Upload] => page.uploads.push(take(&mut upload)),
            [_, Tag::Upload, Tag::Key] => upload.key = take(text).into(),
            [_, Tag::Upload, Tag::UploadId] => upload.id = take(text),
            [_, Tag::Upload, Tag::Time] => upload.started_ns = nanoseconds(parse(text, "time")?),
            _ => {}
        }
        Ok(())
    })?;
    match root {
        Some(Tag::Root) => Ok(page),
        _ => Err(BadAnswer::NoListing),
    }
}

/// The ETag that S3 gives an object of these parts, with quotes. `None`: theirs are no checksums.
pub(super) fn joined_etag(parts: &[Part]) -> Option<String> {
    let mut digest = Md5::new();
    for Part { etag, .. } in parts {
        digest.update(u128::from_str_radix(etag, 16).ok()?.to_be_bytes());
    }
    let digest = u128::from_be_bytes(digest.finalize().into());
    Some(format!("\"{digest:032x}-{}\"", parts.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: &str = "<ListPartsResult><Key>k</Key><IsTruncated>true</IsTruncated><Part>\
        <PartNumber>7</PartNumber><LastModified>1970-01-01T00:00:02.5Z</LastModified>\
        <ETag>&quot;e&quot;</ETag><Size>5</Size></Part></ListPartsResult>";
    const UPLOADS: &str = "<ListMultipartUploadsResult><Upload><Key>a&amp;b</Key>\
        <UploadId>u</UploadId><Owner><ID>o</ID></Owner></Upload></ListMultipartUploadsResult>";

    #[test]
    fn both_listings_are_read() {
        let parts = page(PARTS.as_bytes()).unwrap();
        let part = ListedPart {
            number: 7,
            etag: "e".to_owned(),
            size: 5,
            mtime_ns: 2_000_000_000,
        };
        assert_eq!((parts.parts, parts.is_truncated), (vec![part], true));
        let upload = &page(UPLOADS.as_bytes()).unwrap().uploads[0];
        assert_eq!((&upload.key[..], &*upload.id), (&b"a&b"[..], "u"));
        assert!(page(b"<ListBucketResult/>").is_err());
    }

    #[test]
    fn fuzz_listings_of_uploads() {
        forebay_fuzz::fuzz(&[PARTS.as_bytes(), UPLOADS.as_bytes()], |bytes| {
            if let Ok(page) = page(bytes) {
                assert!(page.parts.len() + page.uploads.len() < bytes.len());
            }
        });
    }
}
