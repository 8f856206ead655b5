//! Operations on the namespace. They are declared here once: clients send them, the journal records them, and
//! `forebay-meta` applies them.

use crate::{Attr, Details, Fingerprint, Ino, Level, Name, SessionId, XattrChange};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// An operation on the namespace. The journal stores it, so variants are only ever appended, and keep their encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Creates an empty file in a scratch mount.
    Create {
        parent: Ino,
        name: Name,
        access: Access,
    },
    /// Creates an empty directory.
    Mkdir {
        parent: Ino,
        name: Name,
        access: Access,
    },
    /// Moves an inode to another name in the same mount, at a cost that does not depend on what is below. A file or an
    /// empty directory with the new name is replaced.
    Rename {
        parent: Ino,
        name: Name,
        new_parent: Ino,
        new_name: Name,
        /// Fail with `AlreadyExists` instead of replacing anything.
        no_replace: bool,
    },
    /// Removes a file.
    Remove { parent: Ino, name: Name },
    /// Removes an empty directory.
    RemoveDir { parent: Ino, name: Name },
    /// Changes the attributes of an inode.
    SetAttr { ino: Ino, set: SetAttr },
    /// [`Op::Publish`] without details, as journals of earlier versions have it.
    FormerPublish(Ino, Name, Access, Fingerprint, i64),
    /// Creates or replaces a file. The under store has its content already; in a scratch mount, a worker.
    Publish {
        parent: Ino,
        name: Name,
        access: Access,
        /// As the under store reports it.
        content: Fingerprint,
        /// When it was written, nanoseconds since the Unix epoch.
        mtime_ns: i64,
        details: Details,
        /// What must have the name in a scratch mount, or the operation fails with `AlreadyExists`. An under store has
        /// compared that itself.
        replaces: Option<Fingerprint>,
        /// Where the under store has the content. The leader refuses a key that a rename has made obsolete; the journal
        /// does not have it.
        #[serde(skip)]
        key: Option<Bytes>,
    },
    /// Sets or removes an extended attribute of an inode.
    SetXattr { ino: Ino, change: XattrChange },
    /// Gives a file of a scratch mount another name (a hard link).
    Link { ino: Ino, parent: Ino, name: Name },
    /// Swaps what two names of a scratch mount lead to.
    Exchange {
        parent: Ino,
        name: Name,
        other_parent: Ino,
        other_name: Name,
    },
}

impl Op {
    /// The feature level that a cluster needs for it.
    pub fn level(&self) -> Level {
        // No wildcard: a new operation must name a level that no release has.
        match self {
            Op::Create { .. }
            | Op::Mkdir { .. }
            | Op::Rename { .. }
            | Op::Remove { .. }
            | Op::RemoveDir { .. }
            | Op::SetAttr { .. }
            | Op::FormerPublish(..)
            | Op::Publish { .. }
            | Op::SetXattr { .. }
            | Op::Link { .. }
            | Op::Exchange { .. } => Level::FLOOR,
        }
    }

    /// The kind of operation, for metrics and error messages.
    pub fn kind(&self) -> &'static str {
        match self {
            Op::Create { .. } => "Create",
            Op::Mkdir { .. } => "Mkdir",
            Op::Rename { .. } => "Rename",
            Op::Remove { .. } => "Remove",
            Op::RemoveDir { .. } => "RemoveDir",
            Op::SetAttr { .. } => "SetAttr",
            Op::FormerPublish(..) | Op::Publish { .. } => "Publish",
            Op::SetXattr { .. } => "SetXattr",
            Op::Link { .. } => "Link",
            Op::Exchange { .. } => "Exchange",
        }
    }
}

/// Permissions and owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// Permission bits (`0o7777`).
    pub mode: u16,
    pub uid: u32,
    pub gid: u32,
}

/// The mode and owner to write to an under store that has them. What is `None` stays as the store has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessChange {
    pub mode: Option<u16>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// No program has chosen `gid`, so a directory that passes on its own group takes precedence.
    pub is_default_group: bool,
}

impl AccessChange {
    /// For a new file or directory.
    pub fn of_new(access: Access) -> AccessChange {
        AccessChange {
            mode: Some(access.mode),
            uid: Some(access.uid),
            gid: Some(access.gid),
            is_default_group: true,
        }
    }
}

impl From<SetAttr> for AccessChange {
    fn from(set: SetAttr) -> AccessChange {
        AccessChange {
            mode: set.mode,
            uid: set.uid,
            gid: set.gid,
            is_default_group: false,
        }
    }
}

/// Attributes to set; those that are `None` stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredSetAttr", into = "StoredSetAttr")]
pub struct SetAttr {
    /// Permission bits (`0o7777`).
    pub mode: Option<u16>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// Nanoseconds since the Unix epoch.
    pub mtime_ns: Option<i64>,
    /// Nanoseconds since the Unix epoch.
    pub atime_ns: Option<i64>,
}

impl SetAttr {
    /// Gives another inode the same attributes.
    pub fn all_of(attr: &Attr) -> SetAttr {
        SetAttr {
            mode: Some(attr.mode),
            uid: Some(attr.uid),
            gid: Some(attr.gid),
            mtime_ns: Some(attr.mtime_ns),
            atime_ns: Some(attr.atime_ns),
        }
    }
}

/// Mode, user, group and times in the journal.
#[derive(Serialize, Deserialize)]
struct StoredSetAttr(Option<u16>, Option<u32>, Option<u32>, StoredTimes);

/// The first two variants are encoded like the optional modification time of earlier versions.
#[derive(Serialize, Deserialize)]
enum StoredTimes {
    None,
    Modification(i64),
    Access {
        atime_ns: i64,
        mtime_ns: Option<i64>,
    },
}

impl From<SetAttr> for StoredSetAttr {
    fn from(set: SetAttr) -> StoredSetAttr {
        let times = match (set.atime_ns, set.mtime_ns) {
            (None, None) => StoredTimes::None,
            (None, Some(mtime_ns)) => StoredTimes::Modification(mtime_ns),
            (Some(atime_ns), mtime_ns) => StoredTimes::Access { atime_ns, mtime_ns },
        };
        StoredSetAttr(set.mode, set.uid, set.gid, times)
    }
}

impl From<StoredSetAttr> for SetAttr {
    fn from(StoredSetAttr(mode, uid, gid, times): StoredSetAttr) -> SetAttr {
        let (atime_ns, mtime_ns) = match times {
            StoredTimes::None => (None, None),
            StoredTimes::Modification(mtime_ns) => (None, Some(mtime_ns)),
            StoredTimes::Access { atime_ns, mtime_ns } => (Some(atime_ns), mtime_ns),
        };
        SetAttr {
            mode,
            uid,
            gid,
            mtime_ns,
            atime_ns,
        }
    }
}

/// Identifies a client's operation, so that it takes effect exactly once: the same id again returns the first outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestId {
    pub session: SessionId,
    /// Counts up within the session.
    pub sequence: u64,
    /// Every request below this one was answered: its outcome may be forgotten.
    pub acknowledged: u64,
}
