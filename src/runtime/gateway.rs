//! Finds this machine's router, and tests whether it answers.
//!
//! Any sign counts: a ping, a DNS reply, a TCP connection, the refusal of either, or an ARP reply.
//! No router can drop ARP, but that needs root, so only a card's script `router-probe` sends it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::sleep;

use roundel_base::pair::{RouterQuery, RouterReply};

/// A router serves DNS or its own page, and otherwise resets the connection. It may drop one port.
const PORTS: [u16; 2] = [53, 80];
const ANSWER_TIME_MAX: Duration = Duration::from_millis(900);
/// The delay of the costlier probes, and the interval at which the script's reply is looked for.
const PAUSE: Duration = Duration::from_millis(50);
/// An ICMP echo request. The kernel fills in the id and the checksum.
const ECHO_REQUEST: &[u8] = &[8, 0, 0, 0, 0, 0, 0, 1];
/// A DNS query for `localhost`, without recursion.
const DNS_QUERY: &[u8] = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x09localhost\0\0\x01\0\x01";

/// Returns the address from which this machine reaches another. Connecting sends nothing.
fn source_for(to: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((to, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Lists the default routes: the interface, the gateway, and this machine's address towards it.
pub fn default_routes() -> Vec<(String, IpAddr, IpAddr)> {
    let table = fs::read_to_string("/proc/net/route").unwrap_or_default();
    let route = |line: &str| {
        let [interface, "00000000", gateway, ..] = line.split('\t').collect::<Vec<_>>()[..] else {
            return None;
        };
        let gateway = u32::from_str_radix(gateway, 16)
            .ok()
            .filter(|it| *it != 0)?;
        let gateway = IpAddr::from(gateway.to_ne_bytes());
        Some((interface.to_owned(), gateway, source_for(gateway)?))
    };
    table.lines().filter_map(route).collect()
}

/// Answers the query of a board. Two boards on one machine have no router between them.
pub(crate) async fn answer(query: RouterQuery, shared_file: Option<&Path>) -> RouterReply {
    let own = source_for(query.peer).filter(|it| *it != query.peer);
    let route = default_routes().into_iter().find(|it| Some(it.2) == own);
    let gateway = route.map(|it| it.1);
    let has_answered = match gateway {
        Some(gateway) if query.is_probe => answers(gateway, shared_file).await,
        _ => false,
    };
    RouterReply {
        gateway,
        has_answered,
    }
}

async fn answers(gateway: IpAddr, shared_file: Option<&Path>) -> bool {
    let is_answer =
        |error: Option<io::Error>| error.is_none_or(|it| it.kind() == ErrorKind::ConnectionRefused);
    let send = async |protocol, packet| is_answer(exchange(gateway, protocol, packet).await.err());
    let connect = async |port| {
        sleep(PAUSE).await;
        is_answer(TcpStream::connect((gateway, port)).await.err())
    };
    tokio::select! {
        true = send(Protocol::ICMPV4, ECHO_REQUEST) => true,
        true = send(Protocol::UDP, DNS_QUERY) => true,
        true = connect(PORTS[0]) => true,
        true = connect(PORTS[1]) => true,
        Some(()) = ask_script(gateway, shared_file) => true,
        () = sleep(ANSWER_TIME_MAX) => false,
    }
}

/// Sends a datagram, and waits for any reply.
async fn exchange(gateway: IpAddr, protocol: Protocol, packet: &[u8]) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM.nonblocking(), Some(protocol))?;
    let socket = tokio::net::UdpSocket::from_std(socket.into())?;
    socket.connect((gateway, PORTS[0])).await?;
    socket.send(packet).await?;
    socket.ready(Interest::READABLE | Interest::ERROR).await?;
    match socket.take_error()? {
        Some(error) => Err(error),
        None => socket.recv(&mut [0]).await.map(drop),
    }
}

/// Waits until the script has copied a new line, which shows that the router has answered.
async fn ask_script(gateway: IpAddr, shared_file: Option<&Path>) -> Option<()> {
    let line = format!("{} {gateway}\n", UNIX_EPOCH.elapsed().ok()?.as_micros());
    let (pipe, reply) = (
        shared_file?.with_file_name("router-probe.fifo"),
        shared_file?.with_file_name("router-reply"),
    );
    sleep(PAUSE).await;
    let pipe = File::options()
        .write(true)
        .custom_flags(nix::libc::O_NONBLOCK)
        .open(pipe);
    pipe.ok()?.write_all(line.as_bytes()).ok()?;
    while !fs::read_to_string(&reply).is_ok_and(|it| it == line) {
        sleep(PAUSE).await;
    }
    Some(())
}
