//! What some services and bucket policies do to requests that are correct. Pure.

use http::{HeaderMap, Method, StatusCode, header};
use std::{collections::BTreeMap, time::Duration};

/// The parameters of a request.
pub(super) type Parameters = BTreeMap<String, String>;

/// All are off at first.
#[derive(Clone, Debug, Default)]
pub(super) struct Quirks {
    /// Only these access keys are valid.
    keys: Option<Vec<String>>,
    /// Requests that are signed for another one are redirected.
    pub(super) region: Option<String>,
    /// Requester Pays.
    payer: bool,
    /// Only this prefix may be listed. As at Amazon, a missing object elsewhere is denied.
    allow_list: Option<String>,
    /// The time of each page of a listing.
    pub(super) slowlist: Duration,
    /// Only the first version of `ListObjects` is known.
    v1: bool,
    /// Keys are encoded, and listings do not say so.
    silent_encoding: bool,
    /// Each download with `If-Match` is refused.
    nomatch: bool,
    /// Objects below this prefix have the class GLACIER.
    archived: Option<String>,
}

/// A request as far as quirks depend on it.
pub(super) struct Asked<'a> {
    pub(super) method: &'a Method,
    pub(super) headers: &'a HeaderMap,
    /// Of a listing: its prefix.
    pub(super) key: &'a str,
    pub(super) is_listing: bool,
}

/// The status and the code of an error.
pub(super) type Refusal = (StatusCode, &'static str);

const DENIED: Refusal = (StatusCode::FORBIDDEN, "AccessDenied");

impl Quirks {
    /// Returns `None` for an unknown name or a bad value.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Option<()> {
        match name {
            "keys" => self.keys = Some(value.split(',').map(str::to_owned).collect()),
            "region" => self.region = Some(value.to_owned()),
            "payer" => self.payer = true,
            "allow_list" => self.allow_list = Some(value.to_owned()),
            "slowlist" => self.slowlist = Duration::from_millis(value.parse().ok()?),
            "v1" => self.v1 = true,
            "silent_encoding" => self.silent_encoding = true,
            "nomatch" => self.nomatch = true,
            "archived" => self.archived = Some(value.to_owned()),
            _ => return None,
        }
        Some(())
    }

    pub(super) fn refusal(&self, asked: &Asked<'_>) -> Option<Refusal> {
        let header = |name: &str| asked.headers.get(name).and_then(|it| it.to_str().ok());
        let credential = header("authorization").and_then(|it| it.split_once("Credential="));
        // KEY/DATE/REGION/…
        let scope = |at| credential?.1.split('/').nth(at);
        let has_key = |keys: &[String]| keys.iter().any(|key| Some(&**key) == scope(0));
        let is_download = asked.method == Method::GET && !asked.is_listing;
        if self.keys.as_deref().is_some_and(|keys| !has_key(keys)) {
            Some((StatusCode::BAD_REQUEST, "ExpiredToken"))
        } else if self.region.is_some() && self.region.as_deref() != scope(2) {
            Some((StatusCode::MOVED_PERMANENTLY, "PermanentRedirect"))
        } else if self.payer && header("x-amz-request-payer") != Some("requester")
            || asked.is_listing && !self.may_list(asked.key)
        {
            Some(DENIED)
        } else if is_download && self.is_archived(asked.key) {
            Some((StatusCode::FORBIDDEN, "InvalidObjectState"))
        } else if is_download && self.nomatch && asked.headers.contains_key(header::IF_MATCH) {
            Some((StatusCode::PRECONDITION_FAILED, "PreconditionFailed"))
        } else {
            None
        }
    }

    /// What takes the place of the answer that an object is missing.
    pub(super) fn instead_of_missing(&self, key: &str) -> Option<Refusal> {
        (!self.may_list(key)).then_some(DENIED)
    }

    fn may_list(&self, prefix: &str) -> bool {
        self.allow_list
            .as_ref()
            .is_none_or(|allowed| prefix.starts_with(allowed))
    }

    fn is_archived(&self, key: &str) -> bool {
        self.archived
            .as_ref()
            .is_some_and(|prefix| key.starts_with(prefix))
    }

    /// Turns the parameters of a listing into those of `ListObjectsV2`. Returns whether the answer is one of the first version.
    pub(super) fn translate(&self, parameters: &mut Parameters) -> bool {
        let is_first_version = self.v1 || !parameters.contains_key("list-type");
        if is_first_version {
            parameters.retain(|name, _| name != "continuation-token" && name != "start-after");
            let marker = parameters.remove("marker");
            parameters.extend(marker.map(|marker| ("start-after".to_owned(), marker)));
            parameters.insert("list-type".to_owned(), "2".to_owned());
        }
        is_first_version
    }

    /// Changes the document of a listing.
    pub(super) fn listing(&self, mut document: String, is_first_version: bool) -> String {
        if let Some(prefix) = &self.archived {
            let key = format!("<Key>{prefix}");
            document =
                document.replace(&key, &format!("<StorageClass>GLACIER</StorageClass>{key}"));
        }
        if self.silent_encoding {
            document = document
                .replace("<EncodingType>url</EncodingType>", "")
                .replace('+', "%20");
        }
        if is_first_version {
            as_first_version(&document)
        } else {
            document
        }
    }
}

/// Such a listing always has a `Marker`, and neither a count nor a token.
fn as_first_version(listing: &str) -> String {
    let element = |name| {
        let text = texts(listing, name).next()?;
        Some(format!("<{name}>{text}</{name}>"))
    };
    let after = texts(listing, "StartAfter").next().unwrap_or_default();
    let mut markers = format!("<Marker>{after}</Marker>");
    if element("NextContinuationToken").is_some() {
        let last = texts(listing, "Key").chain(texts(listing, "Prefix")).max();
        markers.extend(last.map(|last| format!("<NextMarker>{last}</NextMarker>")));
    }
    let end = "</ListBucketResult>";
    let newer = ["StartAfter", "KeyCount", "NextContinuationToken"].map(element);
    let document = listing.replace(end, &(markers + end));
    let remove = |document: String, element: String| document.replace(&element, "");
    newer.into_iter().flatten().fold(document, remove)
}

/// The texts of the elements with a name.
fn texts<'a>(document: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let tags = document.split('<');
    tags.filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('>'))
}
