//! The mode and owner of an inode: what a client has set, and what the under store reports.

use forebay_types::{Access, FileKind, MountAccess};
use serde::{Deserialize, Serialize};

const SETGID: u16 = 0o2000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredAccess", into = "StoredAccess")]
pub(crate) struct InodeAccess {
    /// What clients see once one of them has changed the inode. The options of the mount do not apply to it.
    pub(crate) set: Option<Access>,
    /// What the under store has last reported. It differs from `set` where Forebay may not write that.
    pub(crate) stored: Option<Access>,
}

impl InodeAccess {
    pub(crate) fn of_client(set: Access) -> InodeAccess {
        InodeAccess {
            set: Some(set),
            stored: None,
        }
    }

    /// Without the options of the mount.
    pub(crate) fn own(self, kind: FileKind) -> Access {
        let mode = match kind {
            FileKind::File => 0o644,
            FileKind::Directory => 0o755,
        };
        let default = Access {
            mode,
            uid: 0,
            gid: 0,
        };
        self.set.or(self.stored).unwrap_or(default)
    }

    pub(crate) fn shown(self, kind: FileKind, options: MountAccess) -> Access {
        self.set
            .unwrap_or_else(|| options.over(self.own(kind), kind))
    }

    /// Takes a report of the under store. What has changed there replaces what a client has set.
    pub(crate) fn reported(
        self,
        found: Access,
        kind: FileKind,
        options: MountAccess,
    ) -> InodeAccess {
        let now = options.over(found, kind);
        let before = self.stored.map(|stored| options.over(stored, kind));
        let set = self.set.map(|set| {
            if let Some(before) = before {
                return Access {
                    mode: newer(set.mode, before.mode, now.mode),
                    uid: newer(set.uid, before.uid, now.uid),
                    gid: newer(set.gid, before.gid, now.gid),
                };
            }
            // It is unknown which of the two is newer, so the more private mode stays.
            let limited = if kind == FileKind::File { 0o066 } else { 0o077 };
            let has_option = now.mode != found.mode;
            Access {
                mode: if has_option {
                    set.mode
                } else {
                    set.mode & (found.mode | !limited) | found.mode & SETGID
                },
                uid: if set.uid == 0 { now.uid } else { set.uid },
                gid: options.gid.map_or(found.gid, |_| set.gid),
            }
        });
        InodeAccess {
            set,
            stored: Some(found),
        }
    }
}

/// What a client has `set`, unless the report of the store has changed since.
fn newer<T: PartialEq + Copy>(set: T, before: T, now: T) -> T {
    if now == before { set } else { now }
}

/// The first two variants are encoded like the `Option<Access>` of earlier versions. The others need
/// [`Level::STORED_ACCESS`](forebay_types::Level::STORED_ACCESS).
#[derive(Serialize, Deserialize)]
enum StoredAccess {
    Default,
    Set(Access),
    Stored(Access),
    Both { set: Access, stored: Access },
}

impl From<InodeAccess> for StoredAccess {
    fn from(access: InodeAccess) -> StoredAccess {
        match (access.set, access.stored) {
            (None, None) => StoredAccess::Default,
            (Some(set), None) => StoredAccess::Set(set),
            (None, Some(stored)) => StoredAccess::Stored(stored),
            (Some(set), Some(stored)) => StoredAccess::Both { set, stored },
        }
    }
}

impl From<StoredAccess> for InodeAccess {
    fn from(access: StoredAccess) -> InodeAccess {
        let (set, stored) = match access {
            StoredAccess::Default => (None, None),
            StoredAccess::Set(set) => (Some(set), None),
            StoredAccess::Stored(stored) => (None, Some(stored)),
            StoredAccess::Both { set, stored } => (Some(set), Some(stored)),
        };
        InodeAccess { set, stored }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(mode: u16, uid: u32) -> Access {
        Access { mode, uid, gid: 5 }
    }

    #[test]
    fn rows_of_earlier_versions_keep_their_encoding() {
        for set in [None, Some(access(0o600, 7))] {
            let bytes = postcard::to_vec(&set).unwrap();
            let access = InodeAccess { set, stored: None };
            assert_eq!(postcard::from_bytes(&bytes), Ok(access));
            assert_eq!(postcard::to_vec(&access).unwrap(), bytes);
        }
    }

    #[test]
    fn only_a_change_in_the_store_opens_up_what_a_client_has_set() {
        let shown = |set, reports: &[Access]| {
            let report = |it: InodeAccess, found: &Access| {
                it.reported(*found, FileKind::File, MountAccess::default())
            };
            reports
                .iter()
                .fold(InodeAccess::of_client(set), report)
                .own(FileKind::File)
        };
        let private = access(0o600, 7);
        let public = access(0o644, 9);
        assert_eq!(shown(private, &[public, public]), private);
        assert_eq!(
            shown(private, &[public, access(0o640, 9)]),
            access(0o640, 7)
        );
        assert_eq!(
            shown(private, &[public, access(0o644, 8)]),
            access(0o600, 8)
        );
        // Version 0.5 recorded the defaults as set when it renamed a file.
        assert_eq!(shown(access(0o644, 0), &[private]), private);
    }
}
