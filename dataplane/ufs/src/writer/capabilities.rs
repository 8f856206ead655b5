//! What a store that can be written promises.

use super::PART_SIZE;
use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_types::Code;

/// What a store can do. It has no default, so a new store states each point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    pub limits: Limits,
    /// Most bytes that it copies with one request.
    pub max_copy: u64,
    /// It fills parts from other objects.
    pub copies_parts: bool,
    /// It is known to enforce [`Precondition::Absent`](super::Precondition::Absent), without a probe.
    pub creates_exclusively: bool,
    /// A deletion is known to destroy no other version of its object, however late it arrives.
    pub has_safe_deletes: bool,
    /// A rename is known to destroy no other version of its object, however late it arrives.
    pub has_safe_renames: bool,
    /// Its objects have tags. Otherwise those of a new object are ignored.
    pub has_tags: bool,
    /// It takes what the clients of an S3 gateway send: objects without a condition, and parts of any size from any
    /// process. HDFS does not (`docs/internals/writing.md`).
    pub serves_gateways: bool,
}

/// What an object, which may be one of another mount, is to a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relation {
    /// The store may be able to copy it without its bytes being sent.
    pub can_copy: bool,
    /// The keys of the store that are known to lead to this very object.
    pub keys: Vec<Bytes>,
    /// The properties that its copy in the store would lack.
    pub drops: Vec<&'static str>,
}

impl Relation {
    /// Of an object whose bytes have to be sent.
    pub fn foreign(drops: Vec<&'static str>) -> Relation {
        Relation {
            can_copy: false,
            keys: Vec::new(),
            drops,
        }
    }
}

/// How large objects can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most parts of an upload.
    pub parts: u64,
    /// Most bytes of an object.
    pub size: u64,
}

impl Limits {
    /// Of a store without any.
    pub const NONE: Limits = Limits {
        parts: u64::MAX,
        size: u64::MAX,
    };

    /// Bytes of the parts of an object: [`PART_SIZE`], or the least multiple of 1 MiB with which they are not too many.
    pub fn part_size(self, size: u64) -> Result<u64> {
        if size > self.size {
            let text = format!(
                "the file has {size} bytes, and the store takes at most {}: split it",
                self.size
            );
            return Err(Error::new(Code::TooLarge, text));
        }
        Ok(size
            .div_ceil(self.parts)
            .next_multiple_of(1 << 20)
            .max(PART_SIZE))
    }
}
