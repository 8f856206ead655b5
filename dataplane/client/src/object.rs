//! What a file is to the clients of an S3 gateway: its ETag, and its headers. Pure.

use crate::{Error, Result};
use forebay_proto::v1::KeyCondition;
use forebay_types::{
    Code, Fingerprint, XattrChange, Xattrs,
    object::{OF_BYTES, TAGGING, is_content},
};
use xxhash_rust::xxh3::Xxh3;

pub use forebay_types::object::{Headers, METADATA};

/// Why a copy is refused.
pub const SAME_OBJECT: &str = "source and target are two names of one object: use another target";
/// The ETag of no bytes, which directories have.
pub const EMPTY_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

/// What the extended attributes for content headers and for user metadata start with.
const HEADER_XATTR: &str = "user.s3.";
const METADATA_XATTR: &str = "user.s3.meta.";

/// The ETag of a content, without quotes: that of the store if it has the form of S3. Otherwise it looks like that of an
/// upload in parts, so that nobody takes it for an MD5.
pub fn etag(content: &Fingerprint) -> String {
    let quoted = content.etag.strip_prefix('"');
    let given = quoted.and_then(|rest| rest.strip_suffix('"'));
    let is_of_s3 = |etag: &&str| {
        let (digest, parts) = etag.split_once('-').unwrap_or((etag, "1"));
        digest.len() == 32
            && digest.bytes().all(|b| b.is_ascii_hexdigit())
            && parts.parse::<u16>().is_ok()
    };
    if let Some(etag) = given.filter(is_of_s3) {
        return etag.to_owned();
    }
    let mut hash = Xxh3::new();
    hash.update(&content.size.to_le_bytes());
    hash.update(&content.mtime_ns.to_le_bytes());
    hash.update(content.etag.as_bytes());
    format!("{:032x}-1", hash.digest128())
}

/// The ETag of a file. Where only workers have it, that is the one of its inode.
pub fn etag_of(file: &forebay_types::FileRef) -> String {
    match file.scratch_content() {
        Some(_) => etag_of_inode(file.id.ino),
        None => etag(&file.fingerprint),
    }
}

/// The content of an inode never changes, so this satisfies `If-Match` after the upload, too.
pub fn etag_of_inode(ino: forebay_types::Ino) -> String {
    format!(
        "{:032x}-1",
        xxhash_rust::xxh3::xxh3_128(&ino.0.to_le_bytes())
    )
}

/// The version that the store has to find for the ETag of a condition, given what it has now. One that does not match is
/// still left to the store, which may recognize the object as that of an earlier attempt. `Stale`: it has nothing.
pub fn precondition(
    wanted: &KeyCondition,
    prepared: &forebay_proto::v1::PrepareResponse,
) -> Result<Option<Fingerprint>> {
    let is_of_inode = wanted.etag == etag_of_inode(forebay_types::Ino(prepared.ino));
    match prepared.present.clone().map(Fingerprint::from) {
        _ if wanted.etag.is_empty() => Ok(None),
        None => Err(Error::new(Code::Stale, "there is no such object")),
        Some(present) if is_of_inode || wanted.etag == "*" || wanted.etag == etag(&present) => {
            Ok(Some(present))
        }
        Some(present) => Ok(Some(Fingerprint {
            etag: format!("\"{}\"", wanted.etag),
            ..present
        })),
    }
}

/// The extended attributes that keep these headers, except for tags and encryption. `TooLarge`: no file can have so many.
pub fn xattrs(headers: &Headers) -> Result<Xattrs> {
    let mut xattrs = Xattrs::default();
    for (name, value) in headers
        .iter()
        .filter(|(name, _)| !name.starts_with("x-amz-") || is_content(name))
    {
        let name = match name.strip_prefix(METADATA) {
            Some(key) => format!("{METADATA_XATTR}{key}"),
            None => format!("{HEADER_XATTR}{name}"),
        };
        let change = XattrChange {
            name: name.into_bytes(),
            value: Some(value.clone().into_bytes()),
            must_exist: None,
        };
        let changed = xattrs.change(&change);
        changed
            .map_err(|error| Error::new(Code::TooLarge, format!("too much metadata: {error}")))?;
    }
    Ok(xattrs)
}

/// The reverse. Programs can set any attribute through a mount, so a name may be that of no header.
pub fn headers(xattrs: &Xattrs) -> Headers {
    let headers = xattrs.iter().filter_map(|(name, value)| {
        let name = str::from_utf8(name).ok()?;
        let name = match name.strip_prefix(METADATA_XATTR) {
            Some(key) => format!("{METADATA}{key}"),
            None => name.strip_prefix(HEADER_XATTR)?.to_owned(),
        };
        Some((name, str::from_utf8(value).ok()?.to_owned()))
    });
    headers.collect()
}

/// Sets the tags of a file whose store has none. [`headers`] shows them.
pub fn tagging(tags: &str) -> XattrChange {
    XattrChange {
        name: format!("{HEADER_XATTR}{TAGGING}").into_bytes(),
        value: (!tags.is_empty()).then(|| tags.into()),
        must_exist: None,
    }
}

/// `TooLarge`: no file can have these headers together with their tags.
pub fn require_room(headers: &Headers) -> Result<()> {
    let tagged = xattrs(headers)?.change(&tagging(headers.get(TAGGING).map_or("", String::as_str)));
    tagged.map_err(|error| {
        Error::new(
            Code::TooLarge,
            format!("too much metadata and tags: {error}"),
        )
    })
}

/// Removes the metadata that is true only of the bytes that a file had so far.
pub fn forget_bytes(xattrs: &mut Xattrs) {
    for key in OF_BYTES {
        let name = format!("{METADATA_XATTR}{key}").into_bytes();
        // A removal cannot fail.
        let _ = xattrs.change(&XattrChange {
            name,
            value: None,
            must_exist: None,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_etag_of_s3_is_shown_as_it_is() {
        let of = |etag: &str| {
            let etag = etag.to_owned();
            super::etag(&Fingerprint {
                etag,
                ..Fingerprint::default()
            })
        };
        assert_eq!(of(&format!("\"{EMPTY_ETAG}\"")), EMPTY_ETAG);
        assert_eq!(
            of(&format!("\"{EMPTY_ETAG}-12\"")),
            format!("{EMPTY_ETAG}-12")
        );
        for other in ["", "\"0x8DC\"", "1f-2-3", EMPTY_ETAG] {
            assert!(
                of(other).len() == 34 && of(other).ends_with("-1"),
                "{other}"
            );
        }
        assert_ne!(of("1f-2-3"), of("1f-2-4"));
    }

    #[test]
    fn headers_are_kept_as_extended_attributes() {
        let given = [("content-type", "text/csv"), ("x-amz-meta-by", "me")];
        let given = Headers::from(given.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let kept = xattrs(&given).unwrap();
        assert_eq!(kept.get(b"user.s3.meta.by"), Some(&b"me"[..]));
        assert_eq!(headers(&kept), given);
        let many = (0..200).map(|n| (format!("{METADATA}{n}"), String::new()));
        assert_eq!(xattrs(&many.collect()).unwrap_err().code, Code::TooLarge);
    }
}
