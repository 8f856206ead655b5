//! What an object has besides its bytes: the headers that a new one gets, and those that an edit or a copy keeps. Pure.

use crate::{
    description::Description,
    error::{Error, Result},
    options::Options,
    writer::unable,
};
use forebay_types::{
    Code,
    object::{CONTENT, ENCRYPTION, Headers, METADATA, OF_BYTES, is_encryption},
};
use http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_TYPE};

/// Storage classes whose objects cannot be read until they are restored.
const ARCHIVES: [&str; 3] = ["GLACIER", "DEEP_ARCHIVE", "Archive"];

/// Where the properties of an object come from.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// There was none with this key.
    New(&'a [u8]),
    /// It has other bytes than the object with these headers.
    Edit(&'a HeaderMap),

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
    /// The header of a legal hold, and its value while that is in force.
    pub(crate) hold: Option<(&'static str, &'static str)>,
    /// The mode of a retention, and its end.
    pub(crate) retention: Option<[&'static str; 2]>,
    /// Most bytes of the names and values of all metadata.
    pub(crate) max_metadata: usize,
    /// Names of metadata consist of letters, digits and `_`, and start with no digit.
    pub(crate) has_identifiers: bool,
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
            let value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| {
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
            Origin::Edit(old) | Origin::Copy(old) => old,
        };
        headers.remove(self.names.class);
        // Otherwise the file could not be read any more.
        if self.class(old).is_some_and(|class| !is_archive(class)) {
            headers.insert(self.names.class, old[self.names.class].clone());
        }
        if !self.encrypts() {
            headers.extend(self.encryption(old));
        }
        // A new version gets the retention of its bucket, which is longer than what is left of the old one.
        headers.extend(self.holds(old, matches!(origin, Origin::Copy(_))));
        if matches!(origin, Origin::Copy(_)) {
            return headers;
        }
        for (name, value) in old {
            let metadata = name.as_str().strip_prefix(self.names.metadata);
            if metadata.is_some_and(|key| !OF_BYTES.contains(&key)) {
                headers.insert(name, value.clone());
            } else if CONTENT.contains(&name.as_str()) {
                self.set_content(&mut headers, name.as_str(), value.clone());
            }
        }
        headers
    }

    /// Whether the options of the mount choose the encryption.
    pub(crate) fn encrypts(&self) -> bool {
        !self.encryption(&self.given).is_empty()
    }

    pub(crate) fn encryption(&self, head: &HeaderMap) -> HeaderMap {
        let found = self.names.encryption.iter().filter_map(|name| {
            Some((
                HeaderName::from_static(name),
                without_key_version(head.get(*name)?),
            ))
        });
        found.collect()
    }

    /// Gives an object the encryption that is among the headers of its client. That of the mount stays, and must satisfy it.
    pub(crate) fn encrypt_as(&self, headers: &mut HeaderMap, asked: &Headers) -> Result<()> {
        if !asked.keys().any(|name| is_encryption(name)) {
            return Ok(());
        }
        if self.names.encryption != ENCRYPTION {
            return Err(unable(
                "encrypt as S3 does: leave that to the options of the mount",
            ));
        }
        if !self.encrypts() {
            for name in ENCRYPTION {
                headers.remove(name);
                if let Some(value) = asked.get(name) {
                    let invalid =
                        |_| Error::new(Code::InvalidArgument, format!("invalid header '{name}'"));
                    headers.insert(
                        name,
                        HeaderValue::from_bytes(value.as_bytes()).map_err(invalid)?,
                    );
                }
            }
            return Ok(());
        }
        let [kind, key, _] = ENCRYPTION.map(|name| {
            Some((
                asked.get(name)?,
                self.given
                    .get(name)
                    .and_then(|it| it.to_str().ok())
                    .unwrap_or_default(),
            ))
        });
        if kind.is_none_or(|(asked, own)| asked == own || asked == "AES256")
            && key.is_none_or(|(asked, own)| may_be_same_key(asked, own))
        {
            return Ok(());
        }
        Err(Error::new(
            Code::Unsupported,
            "the mount sets another encryption: ask for that of its options sse and sse_kms_key_id, or for none",
        ))
    }

    /// The holds of an object that are in force.
    fn holds(&self, head: &HeaderMap, with_retention: bool) -> HeaderMap {
        let text = |name: &str| head.get(name)?.to_str().ok();
        let hold = self
            .names
            .hold
            .filter(|(name, on)| text(name) == Some(on))
            .map(|(name, _)| name);
        let retention = self.names.retention.filter(|[_, end]| {
            with_retention
                && text(end).and_then(|end| end.parse().ok()) > Some(jiff::Timestamp::now())
        });
        let names = hold.into_iter().chain(retention.into_iter().flatten());
        names
            .filter_map(|name| Some((HeaderName::from_static(name), head.get(name)?.clone())))
            .collect()
    }

    /// What the head of an object shows.
    pub(crate) fn describe(&self, head: &HeaderMap) -> Description {
        let class = self.class(head).filter(|class| !is_archive(class));
        Description {
            headers: self.shown(head),
            encryption: self.encryption(head),
            holds: self.holds(head, true),
            class: class.map(|_| head[self.names.class].clone()),
            ..Description::default()
        }
    }

    /// Gives a copy the class of its original, unless the mount has one.
    pub(crate) fn keep_class(&self, headers: &mut HeaderMap, original: &Description) {
        if let Some(class) = &original.class {
            headers
                .entry(self.names.class)
                .or_insert_with(|| class.clone());
        }
    }

    /// The name of metadata as the service takes it.
    fn spelled(&self, key: &str) -> String {
        if !self.names.has_identifiers {
            return key.to_owned();
        }
        let start = if key.starts_with(|c: char| c.is_ascii_digit()) {
            "_"
        } else {
            ""
        };
        format!(
            "{start}{}",
            key.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
        )
    }

    /// What the service cannot take of these headers as they are.
    pub(crate) fn drops(&self, headers: &Headers) -> impl Iterator<Item = &'static str> {
        let is_renamed = headers
            .keys()
            .filter_map(|name| name.strip_prefix(METADATA))
            .any(|key| self.spelled(key) != key);
        let is_unknown = self
            .names
            .content
            .1
            .iter()
            .any(|name| headers.contains_key(*name));
        [
            is_renamed.then_some("names of metadata"),
            is_unknown.then_some("content headers"),
        ]
        .into_iter()
        .flatten()
    }

    /// Whether the metadata among these headers leaves room for the mark of an upload.
    pub(crate) fn has_room_for(&self, mark: &HeaderName, headers: &HeaderMap) -> bool {
        const MARK_LENGTH: usize = 32;
        let metadata = headers
            .iter()
            .filter(|(name, _)| *name != mark && name.as_str().starts_with(self.names.metadata));
        let used: usize = metadata
            .map(|(name, value)| name.as_str().len() + value.len())
            .sum();
        used + mark.as_str().len() + MARK_LENGTH <= self.names.max_metadata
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
                let name =
                    HeaderName::try_from(format!("{}{}", self.names.metadata, self.spelled(key)));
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

/// Clients repeat the ARN that a response has shown, also for the ID, an alias or the default key of a mount.
fn may_be_same_key(asked: &str, own: &str) -> bool {
    let [id, own_id] = [asked, own].map(|key| key.rsplit(['/', ':']).next());
    id == own_id || (asked.starts_with("arn:") && (own.is_empty() || own.contains("alias/")))
}

/// The encryption that a response of S3 names.
pub(super) fn named_encryption(response: &HeaderMap) -> Headers {
    let named = |name: &str| {
        Some((
            name.to_owned(),
            response.get(name)?.to_str().ok()?.to_owned(),
        ))
    };
    ENCRYPTION.into_iter().filter_map(named).collect()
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
