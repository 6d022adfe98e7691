//! Finds this machine's router, and tests whether it answers.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::Duration;

use tokio::net::TcpStream;

use roundel_base::pair::{RouterQuery, RouterReply};

/// A router serves DNS or its own page, and otherwise resets the connection. It may drop one port.
const PORTS: [u16; 2] = [53, 80];
const ANSWER_TIME_MAX: Duration = Duration::from_millis(900);

/// Returns the address from which this machine reaches another. Connecting sends nothing.
fn source_for(to: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((to, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Lists the default routes: the interface, the gateway, and this machine's address towards it.
pub(crate) fn default_routes() -> Vec<(String, IpAddr, IpAddr)> {
    let table = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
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
pub(crate) async fn answer(query: RouterQuery) -> RouterReply {
    let own = source_for(query.peer).filter(|it| *it != query.peer);
    let route = default_routes().into_iter().find(|it| Some(it.2) == own);
    let gateway = route.map(|it| it.1);
    let has_answered = match gateway {
        Some(gateway) if query.is_probe => answers(gateway).await,
        _ => false,
    };
    RouterReply {
        gateway,
        has_answered,
    }
}

/// Connects over TCP, which needs no privilege. A reset is an answer too.
async fn answers(gateway: IpAddr) -> bool {
    let probe = async |port| {
        let error = TcpStream::connect((gateway, port)).await.err();
        error.is_none_or(|it| it.kind() == ErrorKind::ConnectionRefused)
    };
    tokio::select! {
        true = probe(PORTS[0]) => true,
        true = probe(PORTS[1]) => true,
        () = tokio::time::sleep(ANSWER_TIME_MAX) => false,
    }
}
