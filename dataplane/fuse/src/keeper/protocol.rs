//! The protocol between keeper and FUSE host, over a packet socket.
//!
//! Requests are `P`NAME with a descriptor (keep it, in place of one of that name), `D`NAME (drop it) and `L` (list all).
//! The answer is `.`; before that, to `L`, each descriptor with its name.
//! `N`NOTIFICATIONS with a FUSE device makes the keeper write them to it.
//!
//! The greeting `V`VERSION is answered in the same form. Keepers are upgraded last, so a FUSE host must not use a request
//! that the version of its keeper lacks. Those before version 1 hang up instead of answering.
//!
//! Keeper and FUSE host may be stopped at the same moment, and the descriptors must outlive both. So neither ends
//! before the other has promised to hold them until a successor has them: `H` promises that to the keeper for as long as
//! the connection lasts, `E` asks the keeper to promise it. A keeper that is ending itself does not answer.

use forebay_client::seqpacket::{MAX_PACKET, Socket};
use std::{
    collections::BTreeMap,
    io,
    os::fd::{BorrowedFd, OwnedFd},
    path::Path,
    time::Duration,
};
use tokio::time::timeout;

pub(super) const KEEP: u8 = b'P';
pub(super) const DROP: u8 = b'D';
pub(super) const LIST: u8 = b'L';
pub(super) const HOLD: u8 = b'H';
pub(super) const END: u8 = b'E';
pub(super) const NOTIFY: u8 = b'N';
pub(super) const GREET: u8 = b'V';
/// The end of an answer.
pub(super) const DONE: u8 = b'.';

/// The version of this protocol.
pub(super) const VERSION: u32 = 1;

/// A keeper that does not answer for this long is gone.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// The greeting of this process.
pub(super) fn greeting() -> Vec<u8> {
    [&[GREET], VERSION.to_string().as_bytes()].concat()
}

/// The version of the keeper at `path`, asked on a connection of its own.
pub(super) async fn greet(path: &Path) -> io::Result<u32> {
    let keeper = Socket::connect(path)?;
    keeper.send(&greeting(), None).await?;
    let mut buffer = [0; 64];
    let Some(packet) = timeout(TIMEOUT, keeper.recv(&mut buffer)).await?? else {
        return Ok(0);
    };
    let digits = buffer[..packet.len].strip_prefix(&[GREET]);
    let version = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    version.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Sends a request and waits for the end of its answer.
pub(super) async fn request(
    keeper: &Socket,
    what: u8,
    name: &str,
    fd: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    timeout(TIMEOUT, exchange(keeper, what, name.as_bytes(), fd)).await?
}

/// Sends a request and waits for the end of its answer, without a timeout.
pub(super) async fn exchange(
    keeper: &Socket,
    what: u8,
    body: &[u8],
    fd: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    keeper.send(&[&[what], body].concat(), fd).await?;
    let mut buffer = [0; 64];
    match keeper.recv(&mut buffer).await? {
        Some(packet) if buffer[..packet.len] == [DONE] => Ok(()),
        Some(_) => Err(io::ErrorKind::InvalidData.into()),
        None => Err(io::ErrorKind::ConnectionReset.into()),
    }
}

/// All descriptors that a keeper has.
pub(super) async fn list(keeper: &Socket) -> io::Result<BTreeMap<Vec<u8>, OwnedFd>> {
    keeper.send(&[LIST], None).await?;
    let mut found = BTreeMap::new();
    let mut buffer = vec![0; MAX_PACKET];
    loop {
        let packet = keeper.recv(&mut buffer).await?;
        let packet = packet.ok_or(io::ErrorKind::UnexpectedEof)?;
        let name = &buffer[..packet.len];
        match packet.fd {
            Some(fd) => drop(found.insert(name.to_vec(), fd)),
            None if name == [DONE] => return Ok(found),
            None => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}
