//! XML documents of object stores.

use crate::{
    http::encode::{encode, push_query},
    under_store::Object,
};
use bytes::Bytes;
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use quick_xml::{Reader, events::Event};

/// One page of a listing. Keys are absolute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Page {
    /// In the store's order.
    pub(crate) objects: Vec<Object>,
    /// In the store's order.
    pub(crate) prefixes: Vec<Bytes>,
    /// The continuation token, if there is more.
    pub(crate) next: Option<String>,
    /// The keys of the objects that the service calls directories.
    pub(crate) folders: std::collections::BTreeSet<Bytes>,
}

impl Page {
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let objects = self.objects.iter().map(|object| &object.key);
        objects.chain(&self.prefixes)
    }
}

/// The response to a list request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listing {
    pub(crate) page: Page,
    /// There is more, and the service has no continuation tokens: the next page starts after a key.
    pub(crate) continues_by_key: bool,
    /// That key. `None`: the last one of the page.
    pub(crate) marker: Option<Bytes>,
    /// Keys contain percent signs, and the store does not say whether they are URL-encoded.
    pub(crate) may_be_encoded: bool,
    /// The prefix of the request, as the store repeats it.
    pub(crate) prefix: String,
    /// The positions of archived objects.
    pub(crate) archived: Vec<usize>,
    /// The positions of objects with their generations, which Google lists.
    pub(crate) generations: Vec<(usize, u64)>,
}

impl Listing {
    /// Decodes URL-encoded keys.
    pub(crate) fn decode_keys(&mut self) {
        let objects = self.page.objects.iter_mut().map(|object| &mut object.key);
        objects
            .chain(&mut self.page.prefixes)
            .chain(&mut self.marker)
            .for_each(decode);
    }

    /// The page, with a key as token if the service has no tokens. Keys must be decoded before: encoded
    /// ones have another order.
    pub(crate) fn finish(mut self) -> Page {
        if self.continues_by_key {
            let last = self.marker.or_else(|| self.page.keys().max().cloned());
            self.page.next = last.map(|key| encode(&key));
        }
        self.page
    }
}

/// Undoes `encoding-type=url`: as in forms, a `+` is a space.
pub(super) fn decode(key: &mut Bytes) {
    if !key.iter().any(|b| matches!(b, b'%' | b'+')) {
        return;
    }
    // Percent-encoded text is ASCII. If a store sends more, it violates the protocol.
    let text = String::from_utf8_lossy(key).replace('+', " ");
    *key = percent_decode_str(&text).collect::<Vec<u8>>().into();
}

/// An error document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ErrorDocument {
    pub(crate) code: String,
    pub(crate) message: String,
    /// Why Azure could not authenticate the request.
    pub(crate) detail: String,
    /// The region that would be right.
    pub(crate) region: Option<String>,
}

/// A response that violates the protocol.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadAnswer {
    #[error("it is no XML")]
    Xml(#[from] quick_xml::Error),
    #[error("it ends early")]
    Short,
    #[error("it is no listing")]
    NoListing,
    #[error("'{0}' is no {1}")]
    Value(String, &'static str),
    #[error("it is cut short, but has no continuation token")]
    NoToken,
    /// The service has been recognized by this answer, and the next request will be another one.
    #[error("it is of another version of the protocol")]
    OtherVersion,
}

/// Walks `document`: at the end of each element calls `visit` with its path, root first, and the
/// text since its start or its last child. `tag_of` turns the names of elements into tags. Returns
/// the root.
pub(crate) fn walk<Tag: Copy>(
    document: &[u8],
    tag_of: fn(&[u8]) -> Tag,
    mut visit: impl FnMut(&[Tag], &mut String) -> Result<(), BadAnswer>,
) -> Result<Option<Tag>, BadAnswer> {
    let mut reader = Reader::from_reader(document);
    let mut root = None;
    let mut path = Vec::with_capacity(4);
    let mut text = String::new();
    loop {
        match reader.read_event()? {
            Event::Start(start) => {
                let tag = tag_of(start.local_name().into_inner().as_bytes());
                root.get_or_insert(tag);
                path.push(tag);
                text.clear();
            }
            Event::Empty(element) => {
                let tag = tag_of(element.local_name().into_inner().as_bytes());
                root.get_or_insert(tag);
                path.push(tag);
                text.clear();
                visit(&path, &mut text)?;
                path.pop();
            }
            Event::End(_) => {
                visit(&path, &mut text)?;
                text.clear();
                path.pop();
            }
            Event::Text(piece) => text.push_str(&piece),
            Event::CData(piece) => text.push_str(&piece),
            Event::GeneralRef(reference) => match reference.resolve_char_ref()? {
                Some(character) => text.push(character),
                None => match quick_xml::escape::resolve_predefined_entity(&reference) {
                    Some(entity) => text.push_str(entity),
                    None => return Err(BadAnswer::Value(reference.to_string(), "entity")),
                },
            },
            Event::Eof if path.is_empty() => return Ok(root),
            Event::Eof => return Err(BadAnswer::Short),
            _ => {}
        }
    }
}

/// In whole seconds: headers do not have more, and a version has the same time wherever it comes from.
pub(crate) fn nanoseconds(time: Timestamp) -> i64 {
    time.as_second().saturating_mul(1_000_000_000)
}

/// An entity tag as headers carry it. Some stores leave the quotes out in listings. An absurdly long one
/// counts as none.
pub(crate) fn etag(text: &str) -> String {
    let text = text.trim();
    if text.len() > forebay_types::Fingerprint::MAX_ETAG {
        String::new()
    } else if text.is_empty() || text.starts_with('"') || text.starts_with("W/") {
        text.to_owned()
    } else {
        format!("\"{text}\"")
    }
}

#[derive(Clone, Copy)]
enum ErrorTag {
    Error,
    Code,
    Message,
    Detail,
    Region,
    Other,
}

impl ErrorTag {
    fn of(name: &[u8]) -> ErrorTag {
        match name {
            b"Error" => ErrorTag::Error,
            b"Code" => ErrorTag::Code,
            b"Message" => ErrorTag::Message,
            b"AuthenticationErrorDetail" => ErrorTag::Detail,
            b"Region" => ErrorTag::Region,
            _ => ErrorTag::Other,
        }
    }
}

/// Reads an error document. Another document has an empty code.
pub(crate) fn error_document(document: &[u8]) -> ErrorDocument {
    let mut error = ErrorDocument::default();
    let read = walk(document, ErrorTag::of, |path, text| {
        match path {
            [ErrorTag::Error, ErrorTag::Code] => error.code = std::mem::take(text),
            [ErrorTag::Error, ErrorTag::Message] => error.message = std::mem::take(text),
            [ErrorTag::Error, ErrorTag::Detail] => error.detail = std::mem::take(text),
            [ErrorTag::Error, ErrorTag::Region] => error.region = Some(std::mem::take(text)),
            _ => {}
        }
        Ok(())
    });
    match read {
        Ok(Some(ErrorTag::Error)) => error,
        _ => ErrorDocument::default(),
    }
}

/// Reads the tags of an object, and returns them in the form of a query.
pub(crate) fn tags(document: &[u8]) -> Result<String, BadAnswer> {
    let mut query = String::new();
    let mut tag = [String::new(), String::new()];
    let field = |name: &[u8]| {
        [&b"Key"[..], b"Value", b"Tag"]
            .iter()
            .position(|it| *it == name)
    };
    walk(document, field, |path, text| {
        match path.last() {
            Some(Some(2)) => {
                let [key, value] = std::mem::take(&mut tag);
                push_query(&mut query, &encode(key.as_bytes()), value.as_bytes());
            }
            Some(Some(field)) => tag[*field] = std::mem::take(text),
            _ => {}
        }
        Ok(())
    })?;
    Ok(query)
}

/// The reverse: a document with the element `root`.
pub(crate) fn tag_document(root: &str, query: &str) -> bytes::Bytes {
    let text = |encoded| {
        quick_xml::escape::escape(percent_encoding::percent_decode_str(encoded).decode_utf8_lossy())
    };
    let tags = query
        .split_terminator('&')
        .map(|tag| tag.split_once('=').unwrap_or((tag, "")));
    let tags: Vec<_> = tags
        .map(|(key, value)| {
            format!(
                "<Tag><Key>{}</Key><Value>{}</Value></Tag>",
                text(key),
                text(value)
            )
        })
        .collect();
    format!("<{root}><TagSet>{}</TagSet></{root}>", tags.concat()).into()
}

/// What responses to changes say, if they do.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ChangeDocument {
    pub(crate) upload: Option<String>,
    pub(crate) etag: Option<String>,
}

#[derive(Clone, Copy)]
enum ChangeTag {
    UploadId,
    Etag,
    Other,
}

impl ChangeTag {
    fn of(name: &[u8]) -> ChangeTag {
        match name {
            b"UploadId" => ChangeTag::UploadId,
            b"ETag" => ChangeTag::Etag,
            _ => ChangeTag::Other,
        }
    }
}

/// Reads the response to a change.
pub(crate) fn change_document(document: &[u8]) -> Result<ChangeDocument, BadAnswer> {
    let mut change = ChangeDocument::default();
    walk(document, ChangeTag::of, |path, text| {
        match path {
            [_, ChangeTag::UploadId] => change.upload = Some(std::mem::take(text)),
            [_, ChangeTag::Etag] => change.etag = Some(etag(text)),
            _ => {}
        }
        Ok(())
    })?;
    Ok(change)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_responses_to_changes() {
        let read = |text: &str| change_document(text.as_bytes()).unwrap();
        let started = read(
            "<InitiateMultipartUploadResult><Bucket>b</Bucket><UploadId>u+1</UploadId></InitiateMultipartUploadResult>",
        );
        assert_eq!(started.upload.as_deref(), Some("u+1"));
        let copied = read("<CopyObjectResult><ETag>&quot;e&quot;</ETag></CopyObjectResult>");
        assert_eq!(copied.etag.as_deref(), Some("\"e\""));
    }

    #[test]
    fn reads_error_documents_only() {
        let text = "<Error><Code>PermanentRedirect</Code><Message>use &lt;it&gt;</Message><Region>eu-west-1</Region></Error>";
        let error = error_document(text.as_bytes());
        assert_eq!(
            (error.code.as_str(), error.message.as_str()),
            ("PermanentRedirect", "use <it>")
        );
        assert_eq!(error.region.as_deref(), Some("eu-west-1"));
        for other in ["<html>502</html>", "no xml <", ""] {
            assert_eq!(error_document(other.as_bytes()), ErrorDocument::default());
        }
    }
}
