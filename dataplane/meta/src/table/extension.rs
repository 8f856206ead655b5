//! The part of an inode's row that only clients cause. Most inodes come from an under store, and have none.

use bytes::Bytes;
use forebay_types::{Attr, Details, Ino, Name, object::Packed};
use serde::{Deserialize, Serialize};

/// Memory for an extended attribute in addition to its bytes: two allocations and a share of a tree node.
const XATTR_OVERHEAD: usize = 128;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extension {
    pub(crate) details: Details,
    /// Counted only in a directory that a client has created, because the count must start when it is empty. Mount points
    /// and the directories that lead to them may be left out.
    pub(crate) subdirectories: Option<u32>,
    /// The names of a file beside its first one. Encoded only if there are some, and read by [`super::inode::decode`].
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub(crate) links: Vec<(Ino, Name)>,
    /// From feature level 2 on. Encoded and read in the same way.
    #[serde(skip_deserializing, skip_serializing_if = "Object::is_empty")]
    pub(crate) object: Object,
}

/// What the clients of a gateway see of a file in an under store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Object {
    /// 0, in the place of their number: only scratch files have links, and they are no objects.
    links: u8,
    /// `None`: at the last change of the inode.
    pub(crate) uploaded_ns: Option<i64>,
    /// `None`: the store was not asked yet.
    pub(crate) headers: Option<Packed>,
    /// The key that has the content while the outbox has the file: the one before a rename, or `SCRATCH_PREFIX`. Encoded and
    /// read like the links.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) elsewhere: Option<Bytes>,
}

impl Object {
    fn is_empty(&self) -> bool {
        *self == Object::default()
    }
}

impl Extension {
    /// Adds it to the attributes of its inode.
    pub(crate) fn apply(&self, attr: &mut Attr) {
        self.details.apply(attr);
        if let Some(subdirectories) = self.subdirectories {
            // As in ext4, one link stands for too many.
            attr.links = u16::try_from(subdirectories.saturating_add(2)).unwrap_or(1);
        }
        attr.links += self.links.len() as u16;
    }

    /// Bytes in memory.
    pub(crate) fn weight(&self) -> usize {
        let xattrs = &self.details.xattrs;
        let links = self
            .links
            .iter()
            .map(|link| size_of_val(link) + link.1.as_bytes().len());
        size_of::<Extension>()
            + self.object.headers.as_ref().map_or(0, Packed::bytes)
            + links.sum::<usize>()
            + xattrs.bytes()
            + xattrs.iter().count() * XATTR_OVERHEAD
    }
}
