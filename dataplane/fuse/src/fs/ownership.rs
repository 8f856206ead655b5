//! The owners and modes that a mount shows, and the `fsGroup` of pods.
//!
//! For other volumes, the kubelet gives all files to that group with a recursive `chown` and `chmod`. Here files of other
//! groups are shown as if that had happened. Files that have the group are shown as they are, so `chmod 600` works.

use forebay_types::{Access, Attr, FileKind, SetAttr};
use rustix::process::{getegid, geteuid};

const SETGID: u16 = 0o2000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Ownership {
    /// The user and group of inodes that have none of their own.
    process: (u32, u32),
    pub(super) fs_group: Option<u32>,
}

impl Default for Ownership {
    fn default() -> Ownership {
        Ownership {
            process: (geteuid().as_raw(), getegid().as_raw()),
            fs_group: None,
        }
    }
}

impl Ownership {
    /// What `stat` shows.
    pub(crate) fn show(self, attr: &Attr) -> Access {
        let uid = if attr.uid == 0 {
            self.process.0
        } else {
            attr.uid
        };
        let gid = if attr.gid == 0 {
            self.process.1
        } else {
            attr.gid
        };
        let Some(gid) = self.fs_group.filter(|group| *group != gid) else {
            return Access {
                mode: attr.mode,
                uid,
                gid,
            };
        };
        let more = if attr.kind == FileKind::Directory {
            0o770 | SETGID
        } else {
            0o660
        };
        Access {
            mode: attr.mode | more,
            uid,
            gid,
        }
    }

    /// What a new inode gets. No later pod changes its mode, so the group may write unless it is private.
    pub(crate) fn create(self, asked: Access, kind: FileKind) -> Access {
        let Some(gid) = self.fs_group else {
            return asked;
        };
        let write = if asked.mode & 0o240 == 0o240 {
            0o020
        } else {
            0
        };
        let inherit = if kind == FileKind::Directory {
            SETGID
        } else {
            0
        };
        Access {
            mode: asked.mode | write | inherit,
            gid,
            ..asked
        }
    }

    /// What `chmod` sets, so that the mode is shown as it was given.
    pub(crate) fn change(self, set: SetAttr) -> SetAttr {
        SetAttr {
            gid: set.gid.or(set.mode.and(self.fs_group)),
            ..set
        }
    }
}
