//! What a command did.

use forebay_types::{Attr, Code, ContentVersion, FileKind, Ino, MountId, Name, SessionId};
use serde::{Deserialize, Serialize};

/// The result of a command, which is equal on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub reply: Reply,
    /// What clients must drop from their caches.
    pub invalidated: Invalidated,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    #[default]
    Done,
    Session(SessionId),
    Mount(MountId),
    Entries {
        added: u64,
        /// Names with a new inode, or with other attributes.
        changed: u64,
        removed: u64,
    },
    /// Rows deleted by `Reap` or `ExpireSessions`; 0: nothing is left to do.
    Reaped(u64),
    /// The identity of the cluster.
    Cluster(String),
    /// Refused; nothing changed.
    Refused {
        code: Code,
        reason: String,
    },
    /// [`Reply::Attr`] as earlier versions have stored it. Never returned.
    FormerAttr(Ino, FileKind, u64, i64, u16, u32, u32, ContentVersion),
    /// The attributes of the inode that an operation has created or changed.
    Attr(Attr),
}

/// Cached metadata that a command has invalidated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invalidated {
    /// Names that have another inode now, or none.
    pub entries: Vec<(Ino, Name)>,
    /// Inodes with other attributes, and directories with other names.
    pub inodes: Vec<Ino>,
    /// Everything is invalid: the root was replaced by another directory, and any name may have been cached in
    /// the old one.
    pub all: bool,
}

impl Outcome {
    /// This outcome without variants of earlier versions.
    pub(crate) fn upgraded(mut self) -> Outcome {
        if let Reply::FormerAttr(ino, kind, size, mtime_ns, mode, uid, gid, version) = self.reply {
            self.reply = Reply::Attr(Attr {
                size,
                mode,
                uid,
                gid,
                version,
                ..Attr::new(ino, kind, mtime_ns)
            });
        }
        self
    }

    pub fn refused(code: Code, reason: impl Into<String>) -> Outcome {
        let reply = Reply::Refused {
            code,
            reason: reason.into(),
        };
        Outcome {
            reply,
            invalidated: Invalidated::default(),
        }
    }
}
