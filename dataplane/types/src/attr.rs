//! The attributes of files and directories.

use crate::{Access, ContentVersion, Ino, Xattrs};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FileKind {
    File,
    Directory,
}

/// The type of a special file. Its under store has an empty file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Special {
    Fifo,
    Socket,
    /// With its device number, as FUSE encodes it.
    CharacterDevice(u32),
    /// With its device number, as FUSE encodes it.
    BlockDevice(u32),
}

/// What `stat` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attr {
    pub ino: Ino,
    pub kind: FileKind,
    /// 0 for a directory.
    pub size: u64,
    /// Nanoseconds since the Unix epoch.
    pub mtime_ns: i64,
    /// Permission bits (`0o7777`).
    pub mode: u16,
    pub uid: u32,
    pub gid: u32,
    /// Version of the content; together with the inode it names bytes that never change.
    pub version: ContentVersion,
    /// The file serial number of POSIX (`st_ino`). It stays when a client writes or renames the file, which gives it
    /// another inode.
    pub serial: Ino,
    /// The access time that a client has set, nanoseconds since the Unix epoch. Reads do not change it.
    pub atime_ns: i64,
    /// The last change of content or attributes, nanoseconds since the Unix epoch.
    pub ctime_ns: i64,
    /// `st_nlink`. Only files of scratch mounts can have several names. Subdirectories count only in directories that
    /// clients have created.
    pub links: u16,
    pub special: Option<Special>,
    pub has_xattrs: bool,
}

impl Attr {
    /// Whether this may be a later version of the file with a serial number. One that a comparison has found under its name
    /// has neither a number nor a change time of its own. A rename would have set the time.
    pub fn may_continue(&self, serial: Ino) -> bool {
        let is_found = self.serial == self.ino && self.ctime_ns == self.mtime_ns;
        is_found || [self.serial, self.ino].contains(&serial)
    }

    /// An empty inode of root, without permissions.
    pub fn new(ino: Ino, kind: FileKind, time_ns: i64) -> Attr {
        Attr {
            ino,
            kind,
            size: 0,
            mtime_ns: time_ns,
            mode: 0,
            uid: 0,
            gid: 0,
            version: ContentVersion(0),
            serial: ino,
            atime_ns: time_ns,
            ctime_ns: time_ns,
            links: if kind == FileKind::Directory { 2 } else { 1 },
            special: None,
            has_xattrs: false,
        }
    }

    pub fn access(&self) -> Access {
        Access {
            mode: self.mode,
            uid: self.uid,
            gid: self.gid,
        }
    }
}

/// What the masters keep of a file or directory beside its permissions and modification time. An under store has none
/// of it, so it is passed on from inode to inode. The default describes an inode that no client has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// `None`: the inode number.
    pub serial: Option<Ino>,
    /// `None`: the modification time.
    pub atime_ns: Option<i64>,
    /// `None`: the modification time.
    pub ctime_ns: Option<i64>,
    pub special: Option<Special>,
    pub xattrs: Xattrs,
}

impl Details {
    /// The details for the next inode of a file.
    pub fn of(attr: &Attr, xattrs: Xattrs) -> Details {
        let own = |time_ns| (time_ns != attr.mtime_ns).then_some(time_ns);
        Details {
            // Records of earlier versions have no number for a new file.
            serial: Some(attr.serial).filter(|serial| serial.0 != 0),
            atime_ns: own(attr.atime_ns),
            ctime_ns: own(attr.ctime_ns),
            special: attr.special,
            xattrs,
        }
    }

    /// Of a directory: whether a program has set its attributes since the last change of a file, which is published late.
    pub fn was_set_after(&self, file: &Attr) -> bool {
        self.ctime_ns.is_some_and(|set_ns| set_ns >= file.ctime_ns)
    }

    /// Without what identifies the file.
    #[must_use]
    pub fn of_copy(mut self, now_ns: i64) -> Details {
        (self.serial, self.ctime_ns) = (None, Some(now_ns));
        self.xattrs.set_live(None);
        self
    }

    /// Adds them to the attributes of their inode.
    pub fn apply(&self, attr: &mut Attr) {
        attr.serial = self.serial.unwrap_or(attr.ino);
        attr.atime_ns = self.atime_ns.unwrap_or(attr.mtime_ns);
        attr.ctime_ns = self.ctime_ns.unwrap_or(attr.mtime_ns);
        // No client can hide content or names behind a special file.
        let is_empty_file = attr.kind == FileKind::File && attr.size == 0;
        attr.special = self.special.filter(|_| is_empty_file);
        attr.has_xattrs = !self.xattrs.is_empty();
    }
}
