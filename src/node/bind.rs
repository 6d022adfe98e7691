//! Which port and which addresses the node listens on.
//!
//! TCP and UDP share one number. Without a port in the configuration it is 38400 or the next
//! that is free for both. With only loopback interfaces named nothing but loopback is bound.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use super::RunError;
use roundel_base::problem::Problem;
use roundel_config::Config;
use roundel_config::valid::PORT_DEFAULT;
use roundel_runtime::door;
use roundel_runtime::udp::Sockets;

/// Whoever has the port says within this whether it is a board.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);
const ANSWER_BYTES_MAX: u64 = 4_096;
/// Where browsers look for a page.
const PORT_OF_PAGES: u16 = 80;
/// Ports tried after the first.
const PORTS_TRIED_MAX: u16 = 200;
/// Connections the system queues before they are accepted (as far as it allows): one that finds no
/// place in the queue waits a second.
const BACKLOG: i32 = 4_096;

/// Linux remembers an ended connection for a minute.
const LEFT_OVER_TIME: Duration = Duration::from_secs(65);
const LOOK_TIME: Duration = Duration::from_millis(250);
/// The state of such a connection in the kernel's tables.
const TIME_WAIT: &str = "06";

/// The sockets of a node.
pub struct Bound {
    /// IPv4, and IPv6 where there is any.
    pub listeners: Vec<TcpListener>,
    /// Port 80, which leads to the page; none where it is not this board's to have.
    pub page: Vec<TcpListener>,
    /// The same port.
    pub datagrams: Sockets,
    /// A first address of this board; loopback until discovery knows better.
    pub endpoint: SocketAddr,
}

/// Where the configuration has the node listen.
fn address(config: &Config) -> IpAddr {
    let loopback =
        !config.interfaces.is_empty() && config.interfaces.iter().all(|name| name == "lo");
    match config.bind_addr {
        Some(address) => address,
        None if loopback => IpAddr::V4(Ipv4Addr::LOCALHOST),
        None => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    }
}

/// Waits while the port that the owner chose is held by connections that have ended. Linux lends
/// such ports to clients, and refuses them to listeners for a minute after.
pub fn wait_for_port(config: &Config) {
    let Some(port) = config.port else { return };
    let at = SocketAddr::new(address(config), port);
    let is_refused = || listen(at).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
    let start = Instant::now();
    let mut is_told = false;
    while is_refused() && is_left_over(port) && start.elapsed() < LEFT_OVER_TIME {
        if !std::mem::replace(&mut is_told, true) {
            tracing::warn!(
                port,
                "a connection that has ended holds the port for a minute: waits"
            );
        }
        std::thread::sleep(LOOK_TIME);
    }
}

/// Nothing holds the port but what waits for late packets.
fn is_left_over(port: u16) -> bool {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(std::fs::read_to_string);
    let tables = tables.map(Result::unwrap_or_default);
    let states = tables.iter().flat_map(|table| states_at(port, table));
    let states: Vec<&str> = states.collect();
    !states.is_empty() && states.iter().all(|state| *state == TIME_WAIT)
}

/// The states of the connections at a port, as the kernel's table has them.
fn states_at(port: u16, table: &str) -> impl Iterator<Item = &str> {
    let port = format!(":{port:04X}");
    table.lines().skip(1).filter_map(move |line| {
        let mut fields = line.split_whitespace().skip(1);
        let is_there = fields.next()?.ends_with(&port);
        fields.nth(1).filter(|_| is_there)
    })
}

/// Binds the configured port, or the first free one.
pub fn bind(config: &Config) -> Result<Bound, RunError> {
    let address = address(config);
    let first = config.port.unwrap_or(PORT_DEFAULT);
    let tries = if config.port.is_some() {
        1
    } else {
        PORTS_TRIED_MAX
    };
    let mut port = first;
    loop {
        match try_port(SocketAddr::new(address, port)) {
            Ok(bound) if config.mdns => {
                let page = page_listeners(bound.endpoint.ip(), config.bind_addr.is_none());
                return Ok(Bound { page, ..bound });
            }
            Ok(bound) => return Ok(bound),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && port < first + tries - 1 => {
                port += 1;
            }
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
                return Err(RunError::Address(address));
            }
            Err(source) => {
                return Err(RunError::Port {
                    port: first,
                    source,
                });
            }
        }
    }
}

fn try_port(address: SocketAddr) -> io::Result<Bound> {
    // Datagram sockets of two boards may share a port; listeners tell that it is taken.
    let mut listeners = vec![listen(address)?];
    let datagrams = Sockets::bind(address)?;
    if address.ip() == IpAddr::V4(Ipv4Addr::UNSPECIFIED) {
        listeners.extend(listen((Ipv6Addr::UNSPECIFIED, address.port()).into()).ok());
    }
    let ip = match address.ip().is_unspecified() {
        true => IpAddr::V4(Ipv4Addr::LOCALHOST),
        false => address.ip(),
    };
    Ok(Bound {
        listeners,
        page: Vec::new(),
        datagrams,
        endpoint: SocketAddr::new(ip, address.port()),
    })
}

/// Why the board is not where its clients look first. None: it is, or its owner chose another port,
/// or another board of this machine is there.
pub fn moved(config: &Config, bound: SocketAddr) -> Option<Problem> {
    if config.port.is_some() || bound.port() == PORT_DEFAULT {
        return None;
    }
    let first = SocketAddr::new(bound.ip(), PORT_DEFAULT);
    if is_board(first) {
        return None;
    }
    let reason = format!(
        "another program holds port {PORT_DEFAULT}, so this board serves on {}",
        bound.port()
    );
    let remedy = "name the port to clients (--node HOST:PORT), or end that program (`ss -anp` \
                  shows it) and restart the board";
    Some(Problem {
        file: None,
        line: None,
        reason,
        remedy: remedy.to_owned(),
    })
}

/// A board answers there; it has a moment for that.
fn is_board(at: SocketAddr) -> bool {
    let ask = || -> io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&at, ANSWER_TIME_MAX)?;
        stream.set_read_timeout(Some(ANSWER_TIME_MAX))?;
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
        Ok(answer)
    };
    ask().is_ok_and(|answer| answer.contains("\"live\":"))
}

/// Who types a name into a phone's browser types no port.
fn page_listeners(address: IpAddr, everywhere: bool) -> Vec<TcpListener> {
    let any = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let addresses: &[IpAddr] = if everywhere { &any } else { &[address] };
    let listeners = addresses
        .iter()
        .map(|ip| listen((*ip, PORT_OF_PAGES).into()));
    listeners
        .filter_map(|listener| {
            let refused = |error| tracing::info!(%error, "port 80 leads nowhere");
            listener.map_err(refused).ok()
        })
        .collect()
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    door::listen(address, BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_those_of_the_port_itself() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n   \
                     0: 0100007F:9B15 0100007F:1388 06 00000000:00000000\n   \
                     1: 0100007F:1388 0100007F:9B15 01 00000000:00000000\n   \
                     2: 00000000:9B15 00000000:0000 0A 00000000:00000000\n";
        assert!(states_at(39_701, table).eq(["06", "0A"]));
        assert!(states_at(5_000, table).eq(["01"]));
        assert_eq!(states_at(80, table).count(), 0);
    }
}
