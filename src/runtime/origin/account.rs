//! The account of a client on this machine, as the kernel reports it.
//!
//! Only a TCP connection proves its account. The source of a datagram does not: any account can
//! send from a port that root has opened with `SO_REUSEADDR`, such as SSDP's, and with `IP_PKTINFO`
//! from any address of the machine.
//!
//! Source: sock_diag(7); user_namespaces(7), "Unmapped user and group IDs".

use std::fs;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::LazyLock;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{
    AF_INET, AF_INET6, IPPROTO_TCP, TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2,
};
use netlink_packet_sock_diag::inet::{
    ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags,
};
use nix::libc::{AF_NETLINK, NETLINK_SOCK_DIAG};
use nix::unistd::geteuid;
use socket2::{Socket, Type};
use tokio::net::TcpStream;

use super::canonical;

/// The kernel describes a socket in about 130 bytes.
const REPLY_BYTES_MAX: usize = 1_024;
/// `INET_DIAG_NOCOOKIE`: the socket is selected by its addresses alone.
const ANY_COOKIE: [u8; 8] = [0xff; 8];
/// Linux's default for `kernel.overflowuid`.
const OVERFLOW_UID: u32 = 65_534;

/// The user id that stands for every account outside this process's user namespace, if there are
/// such accounts, as under systemd's `PrivateUsers`. It identifies no account.
static UNMAPPED_UID: LazyLock<Option<u32>> = LazyLock::new(|| {
    let map = match fs::read_to_string("/proc/self/uid_map") {
        // The kernel has no user namespaces.
        Err(_) if fs::exists("/proc/self").is_ok_and(|it| it) => return None,
        map => map.unwrap_or_default(),
    };
    let overflow = fs::read_to_string("/proc/sys/kernel/overflowuid").unwrap_or_default();
    let maps_all = map.split_whitespace().eq(["0", "0", "4294967295"]);
    (!maps_all).then(|| overflow.trim().parse().unwrap_or(OVERFLOW_UID))
});

/// Returns whether the client of an accepted connection runs on this machine as root or as the
/// board's own user. It returns false if the kernel cannot tell.
pub(super) fn is_privileged(stream: &TcpStream) -> bool {
    match client_uid(stream) {
        Ok(uid) => Some(uid) != *UNMAPPED_UID && (uid == 0 || uid == geteuid().as_raw()),
        Err(error) => {
            tracing::debug!(%error, "cannot find the account of a local client");
            false
        }
    }
}

fn client_uid(stream: &TcpStream) -> io::Result<u32> {
    let socket = find_socket(stream.peer_addr()?, stream.local_addr()?)?;
    // A socket that its process has closed has no inode, and may report the user id 0. If there is
    // no such connection at all, the kernel reports a listener on the client's port.
    let is_connected = matches!(
        socket.state,
        TCP_ESTABLISHED | TCP_FIN_WAIT1 | TCP_FIN_WAIT2
    );
    if socket.inode == 0 || !is_connected {
        return Err(io::ErrorKind::NotConnected.into());
    }
    // This fails after a reset, when the addresses may already belong to another connection.
    stream.peer_addr()?;
    Ok(socket.uid)
}

/// Looks up the TCP socket that is bound to `source` and connected to `destination`.
fn find_socket(source: SocketAddr, destination: SocketAddr) -> io::Result<InetResponseHeader> {
    let (source, destination) = (canonical(source), canonical(destination));
    let (family, interface_id) = match source {
        SocketAddr::V4(_) => (AF_INET, 0),
        SocketAddr::V6(source) => (AF_INET6, source.scope_id()),
    };
    let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
        family,
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_port: source.port(),
            destination_port: destination.port(),
            source_address: source.ip(),
            destination_address: destination.ip(),
            interface_id,
            cookie: ANY_COOKIE,
        },
    }));
    request.header.flags = NLM_F_REQUEST;
    request.finalize();
    let mut buffer = [0; REPLY_BYTES_MAX];
    let bytes = &mut buffer[..request.buffer_len()];
    request.serialize(bytes);
    // The kernel queues its reply before `send` returns, so nothing waits here.
    let kind = Type::DGRAM.nonblocking();
    let mut kernel = Socket::new(AF_NETLINK.into(), kind, Some(NETLINK_SOCK_DIAG.into()))?;
    kernel.send(bytes)?;
    let length = kernel.read(&mut buffer)?;
    let reply = NetlinkMessage::deserialize(&buffer[..length]).map_err(io::Error::other)?;
    match reply.payload {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) => Ok(found.header),
        NetlinkPayload::Error(error) => Err(error.into()),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
