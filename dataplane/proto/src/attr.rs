//! Converts attributes to messages and back. Those that no client has changed take no bytes.

use crate::{convert::status, v1};
use bytes::Bytes;
use forebay_types::{
    Attr, ContentVersion, FileKind, Ino, Special, XattrChange, Xattrs,
    strict::{Scope, Walker},
};
use tonic::Status;

impl From<Attr> for v1::Attr {
    fn from(a: Attr) -> v1::Attr {
        let plain = Attr::new(a.ino, a.kind, a.mtime_ns);
        let (special, device) = special_to_wire(a.special);
        v1::Attr {
            ino: a.ino.0,
            directory: a.kind == FileKind::Directory,
            size: a.size,
            mtime_ns: a.mtime_ns,
            mode: u32::from(a.mode),
            uid: a.uid,
            gid: a.gid,
            version: a.version.0,
            serial: if a.serial == plain.serial {
                0
            } else {
                a.serial.0
            },
            atime_offset_ns: a.atime_ns.wrapping_sub(a.mtime_ns),
            ctime_offset_ns: a.ctime_ns.wrapping_sub(a.mtime_ns),
            links: if a.links == plain.links {
                0
            } else {
                a.links.into()
            },
            special: special.into(),
            device,
            has_xattrs: a.has_xattrs,
        }
    }
}

impl From<v1::Attr> for Attr {
    fn from(a: v1::Attr) -> Attr {
        let kind = if a.directory {
            FileKind::Directory
        } else {
            FileKind::File
        };
        let plain = Attr::new(Ino(a.ino), kind, a.mtime_ns);
        Attr {
            size: a.size,
            mode: (a.mode & 0o7777) as u16,
            uid: a.uid,
            gid: a.gid,
            version: ContentVersion(a.version),
            serial: if a.serial == 0 {
                plain.serial
            } else {
                Ino(a.serial)
            },
            atime_ns: a.mtime_ns.wrapping_add(a.atime_offset_ns),
            ctime_ns: a.mtime_ns.wrapping_add(a.ctime_offset_ns),
            links: if a.links == 0 {
                plain.links
            } else {
                a.links as u16
            },
            special: special_from_wire(a.special(), a.device),
            has_xattrs: a.has_xattrs,
            ..plain
        }
    }
}

/// The type and the device number.
pub(crate) fn special_to_wire(special: Option<Special>) -> (v1::Special, u32) {
    match special {
        None => (v1::Special::NotSpecial, 0),
        Some(Special::Fifo) => (v1::Special::Fifo, 0),
        Some(Special::Socket) => (v1::Special::Socket, 0),
        Some(Special::CharacterDevice(device)) => (v1::Special::CharacterDevice, device),
        Some(Special::BlockDevice(device)) => (v1::Special::BlockDevice, device),
    }
}

pub(crate) fn special_from_wire(special: v1::Special, device: u32) -> Option<Special> {
    match special {
        v1::Special::NotSpecial => None,
        v1::Special::Fifo => Some(Special::Fifo),
        v1::Special::Socket => Some(Special::Socket),
        v1::Special::CharacterDevice => Some(Special::CharacterDevice(device)),
        v1::Special::BlockDevice => Some(Special::BlockDevice(device)),
    }
}

/// Extended attributes, in the order of their names.
pub fn xattrs_to_wire(xattrs: &Xattrs) -> Vec<v1::Xattr> {
    let message = |(name, value)| v1::Xattr {
        name: Bytes::copy_from_slice(name),
        value: Bytes::copy_from_slice(value),
    };
    xattrs.iter().map(message).collect()
}

/// Back from [`xattrs_to_wire`]. Fails for attributes that no inode can have.
pub fn xattrs_from_wire(messages: Vec<v1::Xattr>) -> Result<Xattrs, Status> {
    let mut xattrs = Xattrs::default();
    for v1::Xattr { name, value } in messages {
        let change = XattrChange {
            name: name.into(),
            value: Some(value.into()),
            must_exist: Some(false),
        };
        let added = xattrs.change(&change);
        added.map_err(|error| status(error.code(), error.to_string()))?;
    }
    Ok(xattrs)
}

impl From<Scope> for v1::StrictScope {
    fn from(scope: Scope) -> v1::StrictScope {
        match scope {
            Scope::Nothing => v1::StrictScope::Nothing,
            Scope::Listings => v1::StrictScope::Listings,
            Scope::Absences => v1::StrictScope::Absences,
            Scope::Everything => v1::StrictScope::Everything,
        }
    }
}

impl From<v1::StrictScope> for Scope {
    fn from(scope: v1::StrictScope) -> Scope {
        match scope {
            v1::StrictScope::Nothing => Scope::Nothing,
            v1::StrictScope::Listings => Scope::Listings,
            v1::StrictScope::Absences => Scope::Absences,
            v1::StrictScope::Everything => Scope::Everything,
        }
    }
}

impl v1::ReadDirRequest {
    /// A request of a program that acts on the listing.
    pub fn strict(dir: Ino, walker: Walker) -> v1::ReadDirRequest {
        v1::ReadDirRequest {
            ino: dir.0,
            strictly: true,
            walker: walker.process,
            has_opened: walker.has_opened,
            is_traversing: walker.is_traversing,
            ..v1::ReadDirRequest::default()
        }
    }

    /// The process of such a request.
    pub fn strict_walker(&self) -> Option<Walker> {
        self.strictly.then_some(Walker {
            process: self.walker,
            has_opened: self.has_opened,
            is_traversing: self.is_traversing,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_survive_the_wire() {
        let plain = Attr::new(Ino(7), FileKind::Directory, i64::MAX);
        let of_earlier_version = v1::Attr {
            ino: 7,
            directory: true,
            mtime_ns: i64::MAX,
            ..v1::Attr::default()
        };
        assert_eq!(v1::Attr::from(plain), of_earlier_version);
        let changed = Attr {
            serial: Ino(3),
            atime_ns: i64::MIN,
            ctime_ns: -1,
            links: 5,
            special: Some(Special::BlockDevice(0x801)),
            has_xattrs: true,
            ..plain
        };
        for attr in [plain, changed] {
            assert_eq!(Attr::from(v1::Attr::from(attr)), attr);
        }
    }
}
