//! Sends cached files with `sendfile(2)`, which hyper does not offer.
//!
//! A response has *placeholders* in place of the bytes of a file: slices of one region of zeros that nobody reads. hyper
//! passes them on to the connection without a copy, which recognizes them by their address and sends the file instead. If a
//! placeholder is dropped before it was sent, hyper has copied or discarded it, and the connection sends nothing more.

use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    fs::File,
    io,
    ops::Range,
    os::fd::AsFd,
    sync::{Arc, LazyLock},
};

/// Most bytes of a placeholder.
pub(crate) const MAX_PIECE: u64 = 8 << 20;

/// Never touched, so it takes no memory.
static ZEROS: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; MAX_PIECE as usize]);

/// The files of one connection.
#[derive(Default)]
pub(crate) struct Files(Mutex<State>);

#[derive(Default)]
struct State {
    /// In the order of their placeholders, with the bytes that are left.
    queue: VecDeque<(Arc<File>, Range<u64>)>,
    /// The number of the first.
    first: u64,
    /// The socket refers to its pages until the client has read them, and eviction leaves an open file alone.
    last_sent: Option<Arc<File>>,
    is_broken: bool,
}

struct Placeholder {
    files: Arc<Files>,
    number: u64,
    length: usize,
}

impl AsRef<[u8]> for Placeholder {
    fn as_ref(&self) -> &[u8] {
        &ZEROS[..self.length]
    }
}

impl Drop for Placeholder {
    fn drop(&mut self) {
        let mut state = self.files.0.lock();
        state.is_broken |= self.number >= state.first;
    }
}

pub(super) fn is_placeholder(bytes: &[u8]) -> bool {
    !bytes.is_empty() && ZEROS.as_ptr_range().contains(&bytes.as_ptr())
}

impl Files {
    /// Stands for the next bytes of a response: at least one, and at most [`MAX_PIECE`].
    pub(crate) fn placeholder(self: &Arc<Self>, file: Arc<File>, range: Range<u64>) -> Bytes {
        let (mut state, length) = (self.0.lock(), (range.end - range.start) as usize);
        let number = state.first + state.queue.len() as u64;
        state.queue.push_back((file, range));
        let files = self.clone();
        Bytes::from_owner(Placeholder {
            files,
            number,
            length,
        })
    }

    /// Fails if the next bytes may be zeros in place of a file.
    pub(super) fn check(&self) -> io::Result<()> {
        if self.0.lock().is_broken {
            return Err(io::Error::other("a part of the response was lost"));
        }
        Ok(())
    }

    /// Sends what the rest of a placeholder stands for, as far as the socket takes it.
    pub(super) fn send(&self, socket: impl AsFd, rest: &[u8]) -> io::Result<usize> {
        let state = &mut *self.0.lock();
        let next = state.queue.front_mut();
        let next = next.filter(|(_, left)| left.end - left.start == rest.len() as u64);
        let (file, left) = next.ok_or_else(|| io::Error::other("a placeholder is out of order"))?;
        let sent = rustix::fs::sendfile(socket, &**file, Some(&mut left.start), rest.len())?;
        if sent == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if left.is_empty() {
            state.last_sent = state.queue.pop_front().map(|(file, _)| file);
            state.first += 1;
        }
        Ok(sent)
    }

    /// To be called for each request: its client has read the previous response.
    pub(super) fn release(&self) {
        self.0.lock().last_sent = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::{Read as _, Write as _},
        os::unix::net::UnixStream,
    };

    #[test]
    fn a_placeholder_is_sent_as_its_file_or_ends_the_connection() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"0123456789").unwrap();
        let (file, files) = (Arc::new(file), Arc::<Files>::default());
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let [first, second] = [2..5, 7..9].map(|range| files.placeholder(file.clone(), range));
        assert!(is_placeholder(&first[1..]) && !is_placeholder(&Bytes::copy_from_slice(&first)));
        assert!(files.send(&ours, &second).is_err());
        assert_eq!(files.send(&ours, &first).unwrap(), 3);
        let mut received = [0; 3];
        theirs.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"234");
        drop(first);
        assert!(files.check().is_ok());
        drop(second);
        assert!(files.check().is_err());
    }
}
