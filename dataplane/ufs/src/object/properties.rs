//! What an object has besides its bytes: the headers that a new one gets, and those that an edit or a copy keeps. Pure.

use crate::{
    error::{Error, Result},
    object_api::Headers,
    options::Options,
};
use forebay_types::Code;
use http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_TYPE};

/// Headers that the store sends to readers as they were given.
const CONTENT: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// What the names of user metadata start with in S3.
const METADATA: &str = "x-amz-meta-";
/// Metadata in which rclone, s3fs, s3cmd and gsutil record the time or checksum of the bytes. It would be wrong for others.
const OF_BYTES: [&str; 4] = [
    "mtime",
    "md5chksum",
    "s3cmd-attrs",
    "goog-reserved-file-mtime",
];
/// Storage classes whose objects cannot be read until they are restored.
const ARCHIVES: [&str; 3] = ["GLACIER", "DEEP_ARCHIVE", "Archive"];

/// Where the properties of an object come from.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// There was none with this key.
    New(&'a [u8]),
    /// It has other bytes than the object with these headers.
    Edit(&'a HeaderMap),
    /// It has the same bytes, and is uploaded.
    Transfer(&'a HeaderMap),
    /// The store copies it, with content headers and metadata.
    Copy(&'a HeaderMap),
}

/// How a service names properties.
pub(crate) struct Names {
    /// What requests put before the name of a content header, and the headers that they cannot set.
    pub(crate) content: (&'static str, &'static [&'static str]),
    /// What the names of user metadata begin with.
    pub(crate) metadata: &'static str,
    pub(crate) class: &'static str,
    /// Is present if the class is only the default of the account.
    pub(crate) is_default_class: Option<&'static str>,
    /// They belong together: all are kept, or none.
    pub(crate) encryption: &'static [&'static str],
    pub(crate) acl: Option<&'static str>,
}

/// The properties that a mount gives to objects.
#[derive(Clone)]
pub(crate) struct Properties {
    names: &'static Names,
    /// From its options.
    given: HeaderMap,
}

pub(crate) fn is_archive(class: &str) -> bool {
    ARCHIVES.contains(&class)
}

impl Properties {
    /// `encryption`: values for the headers of [`Names::encryption`]. `spell` gives a class the case that the service wants.
    pub(crate) fn new(
        names: &'static Names,
        options: &Options,
        encryption: impl IntoIterator<Item = Option<String>>,
        spell: fn(&str) -> String,
    ) -> Result<Properties> {
        let class = (
            names.class,
            options.text("storage_class").map(|class| spell(&class)),
        );
        let acl = names.acl.map(|name| (name, options.text("acl")));
        let all = names
            .encryption
            .iter()
            .copied()
            .zip(encryption)
            .chain([class])
            .chain(acl);
        let mut given = HeaderMap::new();
        for (name, text) in all.filter_map(|(name, text)| Some((name, text?))) {
            let value = HeaderValue::try_from(&text).map_err(|_| {
                let text = format!(
                    "invalid value '{}' of an option: remove the control characters",
                    text.escape_debug()
                );
                Error::new(Code::InvalidArgument, text)
            })?;
            given.insert(name, value);
        }
        Ok(Properties { names, given })
    }

    /// Those of a mount without options.
    #[cfg(test)]
    pub(crate) fn plain(names: &'static Names) -> Properties {
        Properties {
            names,
            given: HeaderMap::new(),
        }
    }

    /// The storage class that the head of an object shows, unless it is that of the account.
    pub(crate) fn class<'a>(&self, head: &'a HeaderMap) -> Option<&'a str> {
        let is_default = self.names.is_default_class.and_then(|name| head.get(name));
        let class = head
            .get(self.names.class)
            .filter(|_| is_default.is_none_or(|it| it != "true"));
        class?.to_str().ok()
    }

    /// The headers that give an object its properties. Encryption and ACL of the mount come first, because a policy may
    /// demand them; its storage class is only for new objects.
    pub(crate) fn headers(&self, origin: Origin<'_>) -> HeaderMap {
        let mut headers = self.given.clone();
        let old = match origin {
            Origin::New(key) => {
                if let Some(kind) = content_type(key) {
                    self.set_content(&mut headers, CONTENT_TYPE.as_str(), kind);
                }
                return headers;
            }
            Origin::Edit(old) | Origin::Transfer(old) | Origin::Copy(old) => old,
        };
        headers.remove(self.names.class);
        // Otherwise the file could not be read any more.
        if self.class(old).is_some_and(|class| !is_archive(class)) {
            headers.insert(self.names.class, old[self.names.class].clone());
        }
        if !self
            .names
            .encryption
            .iter()
            .any(|name| headers.contains_key(*name))
        {
            for name in self.names.encryption {
                if let Some(value) = old.get(*name) {
                    headers.insert(*name, without_key_version(value));
                }
            }
        }
        if matches!(origin, Origin::Copy(_)) {
            return headers;
        }
        for (name, value) in old {
            let metadata = name.as_str().strip_prefix(self.names.metadata);
            let is_outdated = |key| matches!(origin, Origin::Edit(_)) && OF_BYTES.contains(&key);
            if metadata.is_some_and(|key| !is_outdated(key)) {
                headers.insert(name, value.clone());
            } else if CONTENT.contains(&name.as_str()) {
                self.set_content(&mut headers, name.as_str(), value.clone());
            }
        }
        headers
    }

    /// The headers for an object whose client has chosen its content headers and metadata.
    pub(crate) fn chosen(&self, chosen: &Headers) -> Result<HeaderMap> {
        let mut headers = self.given.clone();
        for (name, value) in chosen {
            let invalid = || {
                let text = format!("invalid header '{}'", name.escape_debug());
                Error::new(Code::InvalidArgument, text)
            };
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
            if let Some(key) = name.strip_prefix(METADATA) {
                let name = HeaderName::try_from(format!("{}{key}", self.names.metadata));
                headers.insert(name.map_err(|_| invalid())?, value);
            } else if CONTENT.contains(&name.as_str()) {
                self.set_content(&mut headers, name, value);
            } else {
                return Err(invalid());
            }
        }
        Ok(headers)
    }

    /// The reverse, from the head of an object.
    pub(crate) fn shown(&self, head: &HeaderMap) -> Headers {
        let shown = head.iter().filter_map(|(name, value)| {
            let name = match name.as_str().strip_prefix(self.names.metadata) {
                Some(key) => format!("{METADATA}{key}"),
                None => CONTENT.into_iter().find(|it| name == it)?.to_owned(),
            };
            Some((name, str::from_utf8(value.as_bytes()).ok()?.to_owned()))
        });
        shown.collect()
    }

    fn set_content(&self, headers: &mut HeaderMap, name: &str, value: HeaderValue) {
        let (prefix, unknown) = self.names.content;
        if let Ok(spelled) = HeaderName::try_from(format!("{prefix}{name}"))
            && !unknown.contains(&name)
        {
            headers.insert(spelled, value);
        }
    }
}

fn content_type(key: &[u8]) -> Option<HeaderValue> {
    let name = key.rsplit(|byte| *byte == b'/').next()?;
    let (_, suffix) = std::str::from_utf8(name).ok()?.rsplit_once('.')?;
    mime_guess::from_ext(suffix)
        .first_raw()
        .map(HeaderValue::from_static)
}

/// Google shows the version of a key, and takes only the key.
fn without_key_version(value: &HeaderValue) -> HeaderValue {
    let key = value
        .to_str()
        .ok()
        .and_then(|text| text.split_once("/cryptoKeyVersions/"));
    key.and_then(|(key, _)| HeaderValue::try_from(key).ok())
        .unwrap_or_else(|| value.clone())
}
