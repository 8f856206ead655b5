//! What a copy of an object keeps besides its bytes (`docs/internals/writing.md`). Pure.

use forebay_types::{
    Fingerprint,
    object::{Headers, METADATA, is_of_bytes},
};
use http::{HeaderMap, HeaderValue};

/// How much of a [`Description`] a caller needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Only [`Description::shown`], which takes one request at most.
    Shown,
    /// All that a copy keeps.
    All,
}

/// The properties of an object, on their way from one store to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Within one service, everything can be kept.
    pub(crate) service: String,
    /// The bucket, or the path in HDFS.
    pub(crate) place: String,
    /// The absolute key in a bucket.
    pub(crate) key: bytes::Bytes,
    /// That key has another version by now.
    pub(crate) is_earlier: bool,
    pub(crate) headers: Headers,
    pub(crate) shown: Option<(Fingerprint, Headers)>,
    /// All that the service has sent of it.
    pub(crate) head: HeaderMap,
    /// These two are headers of the service.
    pub(crate) encryption: HeaderMap,
    pub(crate) holds: HeaderMap,
    pub(crate) tags: Option<HeaderValue>,
    pub(crate) class: Option<HeaderValue>,
    /// The permission bits in a file system.
    pub(crate) mode: Option<u32>,
    pub(crate) owner: Option<(u32, u32)>,
    pub(crate) modified: Option<std::time::SystemTime>,
}

impl Description {
    /// Content headers and user metadata.
    pub fn headers(&self) -> &Headers {
        &self.headers
    }

    /// With [`Detail::Shown`]: the version of the object, with its content headers, metadata and encryption. `None`: the
    /// store has no such things.
    pub fn shown(self) -> Option<(Fingerprint, Headers)> {
        self.shown
    }

    /// Whether it is a file of a file system.
    pub fn has_mode(&self) -> bool {
        self.mode.is_some()
    }

    /// In the form of a query string.
    pub fn tags(&self) -> Option<&str> {
        self.tags.as_ref()?.to_str().ok()
    }

    /// What an object with other bytes keeps.
    pub(crate) fn edited(mut self) -> Description {
        self.headers.retain(|name, _| !is_of_bytes(name));
        Description {
            modified: None,
            ..self
        }
    }

    /// What a store of `service` cannot keep. `has_headers`: it is an object store.
    pub(crate) fn dropped_by(&self, service: &str, has_headers: bool) -> Vec<&'static str> {
        if self.service == service {
            return Vec::new();
        }
        // Stores give that type to every object without one.
        let is_content = |(name, value): (&String, &String)| {
            !name.starts_with(METADATA) && !value.ends_with("/octet-stream")
        };
        let kinds = [
            ("encryption", !self.encryption.is_empty()),
            ("holds", !self.holds.is_empty()),
            ("tags", self.tags.is_some()),
            ("mode", self.mode.is_some_and(|mode| mode | 0o022 != 0o666)),
            (
                "metadata",
                !has_headers && self.headers.keys().any(|name| name.starts_with(METADATA)),
            ),
            (
                "content headers",
                !has_headers && self.headers.iter().any(is_content),
            ),
        ];
        kinds
            .into_iter()
            .filter_map(|(kind, is_dropped)| is_dropped.then_some(kind))
            .collect()
    }
}
