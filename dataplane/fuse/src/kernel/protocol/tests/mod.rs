//! Compares the protocol with the kernel's header, and feeds its parsers damaged messages.

mod fuzz;
pub(crate) mod header;
mod layouts;
mod messages;

use std::{
    fs::File,
    iter,
    os::{fd::OwnedFd, unix::net::UnixDatagram},
};

/// The messages that `send` writes to a device, as far as a socket buffers them.
fn written(send: impl FnOnce(File)) -> Vec<Vec<u8>> {
    let (device, kernel) = UnixDatagram::pair().unwrap();
    for socket in [&device, &kernel] {
        socket.set_nonblocking(true).unwrap();
    }
    send(File::from(OwnedFd::from(device)));
    let mut buffer = vec![0; 1 << 16];
    let receive = || {
        let length = kernel.recv(&mut buffer).ok()?;
        Some(buffer[..length].to_vec())
    };
    iter::from_fn(receive).collect()
}
