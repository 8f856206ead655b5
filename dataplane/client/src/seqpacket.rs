//! Unix `SOCK_SEQPACKET` sockets for tokio: packets that may carry a file descriptor. Used between
//! the worker, the FUSE host and the keeper of a node.

use forebay_rpc::{accept, unix::bind_private};
use rustix::{
    fs::{CWD, Mode, OFlags, ResolveFlags, openat, openat2},
    io::Errno,
    net::{
        AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags,
        SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix, SocketFlags,
        SocketType, bind, connect, listen, recvmsg, sendmsg, socket_with,
        sockopt::{Timeout, set_socket_timeout},
    },
};
use std::{
    io::{self, IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
    path::Path,
    time::Duration,
};
use tokio::{
    io::Interest,
    net::{UnixListener, UnixStream},
};

/// Largest packet, in bytes: many times a file reference with a long key.
pub const MAX_PACKET: usize = 64 << 10;

const CONTROL: usize = rustix::cmsg_space!(ScmRights(1));
const FLAGS: SocketFlags = SocketFlags::CLOEXEC.union(SocketFlags::NONBLOCK);

/// A connected socket. Sending and receiving may happen concurrently.
#[derive(Debug)]
pub struct Socket {
    // tokio does not support packet sockets. Its stream only polls the descriptor; all calls are
    // made here.
    fd: UnixStream,
}

/// A received packet.
#[derive(Debug)]
pub struct Packet {
    /// The number of bytes written to the buffer.
    pub len: usize,
    pub fd: Option<OwnedFd>,
}

impl Socket {
    /// Connects to the socket at `path`, which must not be a symbolic link: anybody who may write
    /// to the directory, such as the worker of a node, could redirect the connection. Must be
    /// called within a tokio runtime, like everything in this type.
    pub fn connect(path: &Path) -> io::Result<Socket> {
        let name = path.file_name().ok_or(Errno::INVAL)?;
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
        let what = OFlags::PATH | OFlags::CLOEXEC;
        let dir = dir.unwrap_or(Path::new("."));
        let dir = openat(CWD, dir, what | OFlags::DIRECTORY, Mode::empty())?;
        let within = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        let found = openat2(dir, name, what, Mode::empty(), within)?;
        // Connects to the socket that was opened, even if the path has been replaced since.
        let found_at = format!("/proc/self/fd/{}", found.as_raw_fd());
        let fd = socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, FLAGS, None)?;
        connect(&fd, &SocketAddrUnix::new(found_at)?)?;
        Ok(Socket {
            fd: UnixStream::from_std(fd.into())?,
        })
    }

    /// Sends without waiting. Fails with `WouldBlock` if the peer does not keep up.
    pub fn try_send(&self, packet: &[u8], passed: Option<BorrowedFd<'_>>) -> io::Result<()> {
        send_now(self.fd.as_fd(), packet, passed)
    }

    /// Sends a packet, optionally with a descriptor.
    pub async fn send(&self, packet: &[u8], passed: Option<BorrowedFd<'_>>) -> io::Result<()> {
        match self.try_send(packet, passed) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            done => return done,
        }
        self.fd
            .async_io(Interest::WRITABLE, || {
                send_now(self.fd.as_fd(), packet, passed)
            })
            .await
    }

    /// Receives a packet; `None` when the peer has closed the connection. Fails if the packet is
    /// longer than `buffer`; use [`MAX_PACKET`].
    pub async fn recv(&self, buffer: &mut [u8]) -> io::Result<Option<Packet>> {
        self.fd
            .async_io(Interest::READABLE, || recv_now(self.fd.as_fd(), buffer))
            .await
    }

    /// Whether a packet waits to be received.
    pub fn has_packet(&self) -> bool {
        rustix::io::ioctl_fionread(&self.fd).is_ok_and(|bytes| bytes > 0)
    }
}

/// Sends one packet on a new connection, and blocks up to `limit` for the response. Needs no runtime.
pub fn call(
    path: &Path,
    request: &[u8],
    response: &mut [u8],
    limit: Duration,
) -> io::Result<Packet> {
    let fd = socket_with(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )?;
    set_socket_timeout(&fd, Timeout::Send, Some(limit))?;
    set_socket_timeout(&fd, Timeout::Recv, Some(limit))?;
    connect(&fd, &SocketAddrUnix::new(path)?)?;
    send_now(fd.as_fd(), request, None)?;
    recv_now(fd.as_fd(), response)?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

fn send_now(fd: BorrowedFd<'_>, packet: &[u8], passed: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); CONTROL];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let passed: Vec<BorrowedFd<'_>> = passed.into_iter().collect();
    if !passed.is_empty() {
        control.push(SendAncillaryMessage::ScmRights(&passed));
    }
    loop {
        match sendmsg(
            fd,
            &[IoSlice::new(packet)],
            &mut control,
            SendFlags::NOSIGNAL,
        ) {
            Ok(_) => return Ok(()),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

fn recv_now(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<Option<Packet>> {
    let mut space = [MaybeUninit::uninit(); CONTROL];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let message = loop {
        let mut slices = [IoSliceMut::new(buffer)];
        match recvmsg(fd, &mut slices, &mut control, RecvFlags::CMSG_CLOEXEC) {
            Ok(message) => break message,
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    };
    let fd = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut fds) => fds.next(),
        _ => None,
    });
    if message.bytes == 0 {
        return Ok(None);
    }
    if message
        .flags
        .intersects(ReturnFlags::TRUNC | ReturnFlags::CTRUNC)
    {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "packet is too long",
        ));
    }
    Ok(Some(Packet {
        len: message.bytes,
        fd,
    }))
}

#[derive(Debug)]
pub struct Listener {
    fd: UnixListener,
}

impl Listener {
    /// Listens at `path`, where only the owner may connect. Replaces the socket of a predecessor.
    pub fn bind(path: &Path) -> io::Result<Listener> {
        let fd = bind_private(path, |path| {
            let fd = socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, FLAGS, None)?;
            bind(&fd, &SocketAddrUnix::new(path)?)?;
            listen(&fd, 128)?;
            Ok(fd)
        })?;
        Ok(Listener {
            fd: UnixListener::from_std(fd.into())?,
        })
    }

    pub async fn accept(&self) -> Socket {
        let (fd, _) = accept::next(|| self.fd.accept()).await;
        Socket { fd }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs::File, io::Read, io::Seek, io::Write};

    #[tokio::test]
    async fn packets_keep_their_bounds_and_carry_a_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        let listener = Listener::bind(&path).unwrap();
        let client = Socket::connect(&path).unwrap();
        let server = listener.accept().await;
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"content").unwrap();
        server.send(b"one", None).await.unwrap();
        server.send(b"second", Some(file.as_fd())).await.unwrap();
        drop(server);
        let mut buffer = vec![0; MAX_PACKET];
        let first = client.recv(&mut buffer).await.unwrap().unwrap();
        assert_eq!(
            (&buffer[..first.len], first.fd.is_none()),
            (&b"one"[..], true)
        );
        let second = client.recv(&mut buffer).await.unwrap().unwrap();
        assert_eq!(&buffer[..second.len], b"second");
        let mut passed = File::from(second.fd.unwrap());
        let mut text = String::new();
        passed.rewind().unwrap();
        passed.read_to_string(&mut text).unwrap();
        assert_eq!(text, "content");
        assert!(client.recv(&mut buffer).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn a_link_leads_to_nobody() {
        let dir = tempfile::tempdir().unwrap();
        let [theirs, link] = ["theirs", "link"].map(|name| dir.path().join(name));
        let _listener = Listener::bind(&theirs).unwrap();
        std::os::unix::fs::symlink(&theirs, &link).unwrap();
        let refused = Socket::connect(&link).unwrap_err();
        assert_eq!(Errno::from_io_error(&refused), Some(Errno::LOOP));
        Socket::connect(&theirs).unwrap();
    }
}
