//! Parses requests.

use super::abi::{
    FallocateIn, FlushIn, InHeader, IoIn, IoctlIn, LockIn, OPEN_KILL_SUIDGID, ReleaseIn, SetAttrIn,
};
use crate::fs::RequestId;
use forebay_types::Ino;
use rustix::fs::{OFlags, RenameFlags, XattrFlags};
use zerocopy::FromBytes;

/// Bytes of a write request before its data.
pub(crate) const WRITE_HEAD: usize = size_of::<InHeader>() + size_of::<IoIn>();
/// Bytes of the data of the largest write.
pub(crate) const LARGEST_WRITE: u32 = 1 << 20;
/// The opcode of a write.
pub(crate) const WRITE: u32 = 16;

/// What all requests have in common.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) id: RequestId,
    /// The file, or the directory of a name.
    pub(crate) ino: Ino,
    /// Valid only for requests that create something.
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// The caller; 0 if this process cannot see it.
    pub(crate) thread: u32,
}

/// What a request asks for.
#[derive(Debug)]
pub(crate) enum Operation {
    Lookup(Vec<u8>),
    /// Of one or many inodes. It gets no reply.
    Forget,
    GetAttr,
    SetAttr(SetAttrIn),
    ReadLink,
    Symlink {
        name: Vec<u8>,
        target: Vec<u8>,
    },
    Mknod {
        name: Vec<u8>,
        mode: u32,
        device: u32,
    },
    Mkdir {
        name: Vec<u8>,
        mode: u32,
    },
    Unlink(Vec<u8>),
    Rmdir(Vec<u8>),
    Rename {
        name: Vec<u8>,
        to: (Ino, Vec<u8>),
        flags: RenameFlags,
    },
    Link {
        name: Vec<u8>,
        file: Ino,
    },
    /// Without a name, a temporary file.
    Create {
        name: Option<Vec<u8>>,
        mode: u32,
        flags: OFlags,
    },
    Open {
        flags: OFlags,
        clears_set_ids: bool,
    },
    Read(IoIn),
    /// Without its data.
    Write(IoIn),
    Fallocate(FallocateIn),
    Flush(FlushIn),
    Fsync,
    Release(ReleaseIn),
    TestLock(LockIn),
    Lock {
        lock: LockIn,
        waits: bool,
    },
    OpenDir(OFlags),
    ReadDir(IoIn),
    ReadDirPlus(IoIn),
    FsyncDir,
    ReleaseDir {
        handle: u64,
    },
    Statfs,
    SetXattr {
        name: Vec<u8>,
        value: Vec<u8>,
        flags: XattrFlags,
    },
    /// `size`: of the program's buffer; 0 asks for the size of the answer.
    GetXattr {
        name: Vec<u8>,
        size: u32,
    },
    ListXattr {
        size: u32,
    },
    RemoveXattr(Vec<u8>),
    Ioctl(IoctlIn, Vec<u8>),
    /// The kernel does without it, or emulates it.
    Unsupported,
}

/// The rest of a message.
pub(super) struct Arguments<'a>(pub(super) &'a [u8]);

impl Arguments<'_> {
    pub(super) fn take<T: FromBytes>(&mut self) -> Option<T> {
        let (value, rest) = T::read_from_prefix(self.0).ok()?;
        self.0 = rest;
        Some(value)
    }

    /// Bytes up to a zero.
    fn name(&mut self) -> Option<Vec<u8>> {
        let (name, rest) = self.0.split_at(self.0.iter().position(|byte| *byte == 0)?);
        self.0 = &rest[1..];
        Some(name.to_vec())
    }

    fn rename(&mut self, has_flags: bool) -> Option<Operation> {
        let parent = Ino(self.take()?);
        let [flags, _] = if has_flags { self.take()? } else { [0; 2] };
        Some(Operation::Rename {
            name: self.name()?,
            to: (parent, self.name()?),
            flags: RenameFlags::from_bits_retain(flags),
        })
    }

    fn operation(&mut self, opcode: u32) -> Option<Operation> {
        Some(match opcode {
            1 => Operation::Lookup(self.name()?),
            2 | 42 => Operation::Forget,
            3 => Operation::GetAttr,
            4 => Operation::SetAttr(self.take()?),
            5 => Operation::ReadLink,
            6 => Operation::Symlink {
                name: self.name()?,
                target: self.name()?,
            },
            8 => {
                let ([mode, device, _umask, _], name) = (self.take()?, self.name()?);
                Operation::Mknod { name, mode, device }
            }
            9 => {
                let ([mode, _umask], name) = (self.take()?, self.name()?);
                Operation::Mkdir { name, mode }
            }
            10 => Operation::Unlink(self.name()?),
            11 => Operation::Rmdir(self.name()?),
            12 | 45 => self.rename(opcode == 45)?,
            13 => Operation::Link {
                file: Ino(self.take()?),
                name: self.name()?,
            },
            14 => {
                let [flags, open_flags] = self.take()?;
                Operation::Open {
                    flags: OFlags::from_bits_retain(flags),
                    clears_set_ids: open_flags & OPEN_KILL_SUIDGID != 0,
                }
            }
            15 => Operation::Read(self.take()?),
            WRITE => Operation::Write(self.take()?),
            17 => Operation::Statfs,
            18 => Operation::Release(self.take()?),
            20 => Operation::Fsync,
            21 => {
                let ([_size, flags], name) = (self.take()?, self.name()?);
                let value = self.0.to_vec();
                let flags = XattrFlags::from_bits_retain(flags);
                Operation::SetXattr { name, value, flags }
            }
            22 => {
                let ([size, _], name) = (self.take()?, self.name()?);
                Operation::GetXattr { name, size }
            }
            23 => Operation::ListXattr { size: self.take()? },
            24 => Operation::RemoveXattr(self.name()?),
            25 => Operation::Flush(self.take()?),
            27 => Operation::OpenDir(OFlags::from_bits_retain(self.take()?)),
            28 => Operation::ReadDir(self.take()?),
            29 => Operation::ReleaseDir {
                handle: self.take()?,
            },
            30 => Operation::FsyncDir,
            31 => Operation::TestLock(self.take()?),
            32 | 33 => Operation::Lock {
                lock: self.take()?,
                waits: opcode == 33,
            },
            35 | 51 => {
                let ([flags, mode, _umask, _], name) = (self.take()?, self.name()?);
                let name = (opcode == 35).then_some(name);
                let flags = OFlags::from_bits_retain(flags);
                Operation::Create { name, mode, flags }
            }
            39 => Operation::Ioctl(self.take()?, self.0.to_vec()),
            43 => Operation::Fallocate(self.take()?),
            44 => Operation::ReadDirPlus(self.take()?),
            _ => Operation::Unsupported,
        })
    }
}

/// `None`: the message is too short for a request, or the inner one for its operation.
pub(crate) fn parse(message: &[u8]) -> Option<(Request, Option<Operation>)> {
    let mut arguments = Arguments(message);
    let header: InHeader = arguments.take()?;
    let request = Request {
        id: RequestId(header.unique),
        ino: Ino(header.nodeid),
        uid: header.uid,
        gid: header.gid,
        thread: header.pid,
    };
    Some((request, arguments.operation(header.opcode)))
}

/// The number and the length of the request that starts with `head`, if that is one.
pub(crate) fn outline(head: &[u8]) -> Option<(u64, usize)> {
    let header: InHeader = Arguments(head).take()?;
    let length = header.len as usize;
    let possible = size_of::<InHeader>()..=WRITE_HEAD + LARGEST_WRITE as usize;
    possible
        .contains(&length)
        .then_some((header.unique, length))
}

/// Whether a message starts a write request.
pub(crate) fn is_write(message: &[u8]) -> bool {
    let header = Arguments(message).take::<InHeader>();
    header.is_some_and(|header| header.opcode == WRITE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(opcode: u32, arguments: &[u8]) -> Vec<u8> {
        [&[0; 4], &opcode.to_ne_bytes()[..], &[0; 32], arguments].concat()
    }

    #[test]
    fn no_part_of_a_rename_passes_for_a_whole_one() {
        let fixed = [&7_u64.to_ne_bytes()[..], &1_u32.to_ne_bytes(), &[0; 4]].concat();
        let whole = message(45, &[&fixed[..], b"old\0new\0"].concat());
        let Some((_, Some(Operation::Rename { name, to, flags }))) = parse(&whole) else {
            panic!("not a rename");
        };
        assert_eq!((name, to), (b"old".to_vec(), (Ino(7), b"new".to_vec())));
        assert_eq!(flags, RenameFlags::NOREPLACE);
        for length in 0..whole.len() {
            assert!(matches!(parse(&whole[..length]), None | Some((_, None))));
        }
    }
}
