//! Short hashes that tie the bytes of a file to its object. They guard against mistakes, not against forgery.

use crate::{FileRef, Fingerprint, MountId};
use std::num::NonZeroU32;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Hashes of key and fingerprint. They are never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    pub key: NonZeroU32,
    pub version: u32,
}

/// Stands for a reference in listings: a worker that computes the same for its cached file needs none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag(pub NonZeroU32);

impl Proof {
    pub fn of(key: &[u8], fingerprint: &Fingerprint) -> Proof {
        let seed = xxh3_64_with_seed(&fingerprint.size.to_le_bytes(), fingerprint.mtime_ns as u64);
        Proof {
            key: NonZeroU32::MIN | xxh3_64(key) as u32,
            version: xxh3_64_with_seed(fingerprint.etag.as_bytes(), seed) as u32,
        }
    }

    pub fn tag(self, mount: MountId) -> Tag {
        let both = u64::from(self.key.get()) << 32 | u64::from(self.version);
        Tag::new(xxh3_64_with_seed(&both.to_le_bytes(), mount.0.into()) as u32)
            .unwrap_or(Tag(NonZeroU32::MIN))
    }
}

impl FileRef {
    pub fn tag(&self) -> Tag {
        Proof::of(&self.key, &self.fingerprint).tag(self.mount)
    }
}

impl Tag {
    /// Messages have 0 for none.
    pub fn new(number: u32) -> Option<Tag> {
        NonZeroU32::new(number).map(Tag)
    }

    pub fn number(tag: Option<Tag>) -> u32 {
        tag.map_or(0, |tag| tag.0.get())
    }
}
