//! Who has connected over the loopback interface. Without certificates, that is all that tells the users of a machine apart.

use rustix::{
    net::{
        AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send,
        socket_with,
    },
    process::geteuid,
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
};
use tokio::net::TcpStream;

/// From `linux/sock_diag.h`, `linux/netlink.h`, `linux/in.h` and `net/tcp_states.h`.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const TCP_ESTABLISHED: u8 = 1;

/// Offsets in an answer: `nlmsg_type`, `idiag_state` and `idiag_uid`.
const TYPE: usize = 4;
const STATE: usize = 17;
const UID: usize = 80;

/// Fails unless the other end belongs to root or to the user of this process.
pub(crate) fn require_own_user(stream: &TcpStream) -> io::Result<()> {
    let why = match owner(stream.peer_addr()?, stream.local_addr()?) {
        Ok(Some(uid)) if uid == 0 || uid == geteuid().as_raw() => return Ok(()),
        Ok(None) => return Err(io::ErrorKind::NotConnected.into()),
        Ok(Some(uid)) => format!("it is of user {uid}"),
        Err(error) => format!("the kernel does not name its user ({error})"),
    };
    tracing::warn!(
        "refused a connection, because {why}: connect as the user of this process, give certificates (tls), or set insecure = true"
    );
    Err(io::ErrorKind::PermissionDenied.into())
}

/// The user of the TCP socket that is connected `from` one address `to` another (`sock_diag(7)`). `None`: it was closed,
/// after which the kernel would name root.
fn owner(from: SocketAddr, to: SocketAddr) -> io::Result<Option<u32>> {
    let family = if from.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let octets = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let request = [
        // `nlmsghdr`: length, type, flags, and no sequence number or port.
        &72_u32.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8],
        // `inet_diag_req_v2`: no extensions, and all states.
        &[family.as_raw() as u8, IPPROTO_TCP, 0, 0],
        &[0xff; 4],
        &from.port().to_be_bytes(),
        &to.port().to_be_bytes(),
        &octets(from),
        &octets(to),
        // Any interface, and no cookie.
        &[0; 4],
        &[0xff; 8],
    ];
    let kernel = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    send(&kernel, &request.concat(), SendFlags::empty())?;
    // The kernel has answered during the `send`.
    let mut answer = [0; UID + 4];
    recv(&kernel, &mut answer, RecvFlags::DONTWAIT)?;
    if answer[TYPE..TYPE + 2] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return Err(io::Error::other(
            "the socket is gone, or the module tcp_diag is missing",
        ));
    }
    let uid = answer.last_chunk().copied().map(u32::from_ne_bytes);
    Ok(uid.filter(|_| answer[STATE] == TCP_ESTABLISHED))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn only_an_open_connection_has_an_owner() {
        // A machine may have no IPv6.
        let second = TcpListener::bind("[::1]:0");
        for listener in [TcpListener::bind("127.0.0.1:0").unwrap()]
            .into_iter()
            .chain(second)
        {
            let to = listener.local_addr().unwrap();
            let client = TcpStream::connect(to).unwrap();
            let (_accepted, from) = listener.accept().unwrap();
            assert_eq!(owner(from, to).unwrap(), Some(geteuid().as_raw()));
            drop(client);
            assert_eq!(owner(from, to).unwrap_or_default(), None);
        }
    }
}
