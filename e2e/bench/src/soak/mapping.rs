//! A file that another process maps into its memory.
//!
//! A page fault that waits for a mount may hold the lock of the address space. In this process, that would stop the
//! stores and the start of the next FUSE host, for which the fault waits.

use rustix::{
    fs::{MemfdFlags, memfd_create},
    mm::{MapFlags, ProtFlags, mmap},
};
use std::{
    env,
    fs::File,
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::{fs::FileExt as _, net::UnixStream},
    },
    process::{Child, Command},
    ptr, slice,
};

/// Makes this program map that many bytes of its standard input. Its standard output is then a socket, on which it
/// answers an offset and a count with an errno, and after 0 with the bytes.
const LENGTH: &str = "FOREBAY_SOAK_MAP";

/// A mapping of a whole file; undone when this is dropped.
#[derive(Debug)]
pub(super) struct Mapping {
    process: Child,
    socket: UnixStream,
    len: u64,
}

impl Mapping {
    /// Maps the first `len` bytes of `file`.
    pub(super) fn new(file: File, len: u64) -> io::Result<Mapping> {
        let (socket, theirs) = UnixStream::pair()?;
        let process = Command::new("/proc/self/exe")
            .env(LENGTH, len.to_string())
            .stdin(file)
            .stdout(OwnedFd::from(theirs))
            .spawn()?;
        let mapping = Mapping {
            process,
            socket,
            len,
        };
        mapping.read_exact_at(&mut [], 0)?;
        Ok(mapping)
    }

    /// Fills `buffer` with what is mapped at `offset`.
    pub(super) fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let count = buffer.len() as u64;
        if offset + count > self.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        (&self.socket).write_all([offset, count].map(u64::to_ne_bytes).as_flattened())?;
        let mut errno = [0; 4];
        (&self.socket).read_exact(&mut errno)?;
        match i32::from_ne_bytes(errno) {
            0 => (&self.socket).read_exact(buffer),
            errno => Err(io::Error::from_raw_os_error(errno)),
        }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Serves a mapping if this process was started for that, and returns whether it was. `main` must call this first.
#[expect(unsafe_code, reason = "a mapping is what is tested")]
pub fn map_if_asked() -> anyhow::Result<bool> {
    let Ok(len) = env::var(LENGTH) else {
        return Ok(false);
    };
    let len = len.parse()?;
    // SAFETY: the kernel chooses an address that nothing else uses, it stays mapped, and only the kernel looks at the
    // bytes.
    let mapped = unsafe {
        let (read, shared) = (ProtFlags::READ, MapFlags::SHARED);
        let at = mmap(ptr::null_mut(), len, read, shared, io::stdin(), 0)?;
        slice::from_raw_parts(at.cast::<u8>(), len)
    };
    let mut socket = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    // The kernel copies pages there: where it cannot read one, that is an error and no SIGBUS.
    let copy = File::from(memfd_create("forebay-soak", MemfdFlags::CLOEXEC)?);
    let mut request = [[0; 8]; 2];
    while socket.read_exact(request.as_flattened_mut()).is_ok() {
        let [offset, count] = request.map(|number| u64::from_ne_bytes(number) as usize);
        let mut answer = vec![0; 4 + count];
        let copied = copy.write_all_at(&mapped[offset..offset + count], 0);
        match copied.and_then(|()| copy.read_exact_at(&mut answer[4..], 0)) {
            Ok(()) => socket.write_all(&answer)?,
            Err(error) => socket.write_all(&error.raw_os_error().ok_or(error)?.to_ne_bytes())?,
        }
    }
    Ok(true)
}
