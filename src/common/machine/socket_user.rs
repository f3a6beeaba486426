//! Asks Linux which user has opened a TCP socket of this machine. sock_diag(7) has the messages.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener},
    sync::LazyLock,
};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const REQUEST_BYTES: u32 = 72;
const IS_REQUEST: u16 = 1;
const LOOPBACK_INTERFACE: u32 = 1;
/// The offsets of the answer's fields.
const KIND: usize = 4;
const REMOTE_PORT: usize = 22;
const USER: usize = 80;
const INODE: usize = 84;

type Answer = [u8; INODE + 4];

/// Whether this system names the users of sockets. Only Linux does, and not in an emulator or in a
/// sandbox that forbids `AF_NETLINK`.
pub fn is_supported() -> bool {
    static IS_SUPPORTED: LazyLock<bool> = LazyLock::new(|| {
        let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)) else { return false };
        listener.local_addr().is_ok_and(|address| describe(address, address).is_some())
    });
    *IS_SUPPORTED
}

/// Whether this process's user has the socket at `caller` that is connected to `port`. Returns
/// `None` if no process has that socket any more, or if the lookup fails.
pub fn is_own(caller: SocketAddr, port: SocketAddr) -> Option<bool> {
    let answer = describe(caller, port)?;
    let number = |at: usize| u32::from_ne_bytes([answer[at], answer[at + 1], answer[at + 2], answer[at + 3]]);
    // Without such a connection, the kernel describes a listener at the caller's address. A closed
    // socket has no inode, and may report root.
    let is_open = answer[REMOTE_PORT..REMOTE_PORT + 2] == port.port().to_be_bytes() && number(INODE) != 0;
    is_open.then(|| number(USER) == rustix::process::geteuid().as_raw())
}

fn describe(local: SocketAddr, remote: SocketAddr) -> Option<Answer> {
    let family = if local.ip().to_canonical().is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let (all_states, no_cookie) = ([0xff; 4], [0xff; 8]);
    let request: [&[u8]; 12] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &IS_REQUEST.to_ne_bytes(),
        &[0; 8],
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
        &all_states,
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &octets(local),
        &octets(remote),
        &LOOPBACK_INTERFACE.to_ne_bytes(),
        &no_cookie,
    ];
    ask(&request.concat()).filter(|answer| answer[KIND..KIND + 2] == SOCK_DIAG_BY_FAMILY.to_ne_bytes())
}

/// The kernel answers within `send`, so this doesn't block.
#[cfg(target_os = "linux")]
fn ask(request: &[u8]) -> Option<Answer> {
    use std::{os::fd::OwnedFd, sync::Mutex};

    use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with};

    /// Opening this socket costs more than a lookup, so it stays open.
    static KERNEL: Mutex<Option<OwnedFd>> = Mutex::new(None);
    let open =
        || socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG));
    let mut kept = KERNEL.lock().ok()?;
    // An error drops the socket, so that no request gets an earlier one's answer.
    let kernel = kept.take().or_else(|| open().ok())?;
    let mut answer = [0; _];
    send(&kernel, request, SendFlags::empty()).ok()?;
    recv(&kernel, &mut answer, RecvFlags::DONTWAIT).ok()?;
    *kept = Some(kernel);
    Some(answer)
}

#[cfg(not(target_os = "linux"))]
fn ask(_request: &[u8]) -> Option<Answer> {
    None
}

fn octets(address: SocketAddr) -> [u8; 16] {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn only_an_open_connection_has_a_user() {
        assert!(is_supported());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap();
        let client = TcpStream::connect(port).unwrap();
        let (_accepted, caller) = listener.accept().unwrap();
        assert_eq!(is_own(caller, port), Some(true));
        drop(client);
        assert_eq!(is_own(caller, port), None);

        let bystander = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(is_own(bystander.local_addr().unwrap(), port), None);
    }
}
