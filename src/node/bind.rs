//! Chooses and binds the port and the addresses on which the node listens.
//!
//! TCP and UDP use the same port number. Unless the configuration sets a port, it is 38400 or the
//! next one that is free for both. If only loopback interfaces are configured, only loopback is
//! bound.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use super::RunError;
use roundel_base::problem::StartupProblem;
use roundel_config::Config;
use roundel_config::valid::PORT_DEFAULT;
use roundel_runtime::udp::Sockets;
use roundel_runtime::{door, interface};

/// The timeout of the probe that checks whether a port is held by a board.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const PROBE_BYTES_MAX: u64 = 4_096;
/// The port that browsers use when a URL names none.
const HTTP_PORT_DEFAULT: u16 = 80;
/// The number of ports to try, starting at the default.
const PORTS_TRIED_MAX: u16 = 200;
/// The listen backlog, as far as the system allows it. A connection that finds it full waits a
/// second.
const BACKLOG: i32 = 4_096;

/// The longest wait for closed connections to release a port. Linux keeps them for a minute.
const TIME_WAIT_MAX: Duration = Duration::from_secs(65);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The TIME_WAIT state in the kernel's connection tables.
const TIME_WAIT: &str = "06";

/// The sockets of a node.
pub struct Bound {
    /// The TCP listeners: IPv4, and IPv6 where available.
    pub listeners: Vec<TcpListener>,
    /// Listeners on port 80, which redirect to the web page. Empty if the board cannot or should
    /// not bind it.
    pub page: Vec<TcpListener>,
    /// The UDP sockets, on the same port as `listeners`.
    pub datagrams: Sockets,
    /// The board's initial address; loopback until discovery finds a better one.
    pub endpoint: SocketAddr,
}

/// Returns the address on which the node listens, according to the configuration.
pub(super) fn address(config: &Config) -> IpAddr {
    let loopback =
        !config.interfaces.is_empty() && config.interfaces.iter().all(|name| name == "lo");
    match config.bind_addr {
        Some(address) => address,
        None if loopback => IpAddr::V4(Ipv4Addr::LOCALHOST),
        None => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    }
}

/// Replaces an address or a port that no later start could bind either, and reports that.
///
/// Only an address in the same subnet stands in, as after a new DHCP lease. Another network may
/// just not be up yet, and any other address would expose the board where its owner has hidden it.
pub(super) fn replace_unusable(config: &mut Config) {
    let error = |ip, port| listen(SocketAddr::new(ip, port)).err().map(|it| it.kind());
    let mut reasons = Vec::new();
    if let Some(wanted @ IpAddr::V4(_)) = config.bind_addr
        && error(wanted, 0) == Some(io::ErrorKind::AddrNotAvailable)
    {
        let interfaces = interface::list().unwrap_or_default();
        let mut own = interfaces.iter().flat_map(|it| &it.addresses);
        if let Some(near) = own.find(|it| it.contains(wanted)).map(|it| it.address) {
            config.bind_addr = Some(near);
            reasons.push(format!(
                "bind_addr is {wanted}, but this board has {near} and uses that"
            ));
        }
    }
    let ip = address(config);
    let is_forbidden = |port: &mut u16| error(ip, *port) == Some(io::ErrorKind::PermissionDenied);
    if let Some(port) = config.port.take_if(is_forbidden) {
        reasons.push(format!(
            "port {port} is only for root, so this board uses the default"
        ));
    }
    for reason in reasons {
        let line = format!("{reason}; correct or remove the setting, and restart the board");
        config.problems.extend(StartupProblem::from_line(&line));
    }
}

/// Waits while the configured port is held by closed connections. Linux assigns such ports to
/// clients as ephemeral ports, and refuses them to listeners for a minute afterwards.
pub fn wait_for_port(config: &Config) {
    let Some(port) = config.port else { return };
    let at = SocketAddr::new(address(config), port);
    let is_refused = || listen(at).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
    let start = Instant::now();
    let mut has_warned = false;
    while is_refused() && is_in_time_wait(port) && start.elapsed() < TIME_WAIT_MAX {
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                port,
                "the port is held by a recently closed connection; waiting up to a minute"
            );
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns whether the port is held only by connections in TIME_WAIT.
fn is_in_time_wait(port: u16) -> bool {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(std::fs::read_to_string);
    let tables = tables.map(Result::unwrap_or_default);
    let states = tables.iter().flat_map(|table| states_at(port, table));
    let states: Vec<&str> = states.collect();
    !states.is_empty() && states.iter().all(|state| *state == TIME_WAIT)
}

/// Returns the states of the connections on a local port, from the kernel's table.
fn states_at(port: u16, table: &str) -> impl Iterator<Item = &str> {
    let port = format!(":{port:04X}");
    table.lines().skip(1).filter_map(move |line| {
        let mut fields = line.split_whitespace().skip(1);
        let is_match = fields.next()?.ends_with(&port);
        fields.nth(1).filter(|_| is_match)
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
    // Two boards' UDP sockets can share a port, so the TCP listener detects that it is taken.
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

/// Returns a problem if the board is not on the default port, where clients look first. Returns
/// `None` if it is, if the owner chose another port, or if another board on this machine has the
/// default port.
pub fn port_problem(config: &Config, bound: SocketAddr) -> Option<StartupProblem> {
    if config.port.is_some() || bound.port() == PORT_DEFAULT {
        return None;
    }
    let first = SocketAddr::new(bound.ip(), PORT_DEFAULT);
    if is_board(first) {
        return None;
    }
    let reason = format!(
        "port {PORT_DEFAULT} is in use by another program, so this board listens on {}",
        bound.port()
    );
    let remedy = "give clients the port (--node HOST:PORT), or stop the other program (`ss -anp` \
        shows it) and restart the board";
    Some(StartupProblem {
        file: None,
        line: None,
        reason,
        remedy: remedy.to_owned(),
    })
}

/// Returns whether a board responds at this address within a short timeout.
fn is_board(at: SocketAddr) -> bool {
    let probe = || -> io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&at, PROBE_TIMEOUT)?;
        stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.take(PROBE_BYTES_MAX).read_to_string(&mut answer)?;
        Ok(answer)
    };
    probe().is_ok_and(|answer| answer.contains("\"live\":"))
}

/// Binds port 80, since users who type a name into a phone's browser add no port.
fn page_listeners(address: IpAddr, everywhere: bool) -> Vec<TcpListener> {
    let any = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let addresses: &[IpAddr] = if everywhere { &any } else { &[address] };
    let listeners = addresses
        .iter()
        .map(|ip| listen((*ip, HTTP_PORT_DEFAULT).into()));
    listeners
        .filter_map(|listener| {
            let refused = |error| {
                tracing::info!(
                    %error,
                    "cannot listen on port 80; no redirect to the web page"
                )
            };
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
    fn states_are_selected_by_local_port() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n   \
                     0: 0100007F:9B15 0100007F:1388 06 00000000:00000000\n   \
                     1: 0100007F:1388 0100007F:9B15 01 00000000:00000000\n   \
                     2: 00000000:9B15 00000000:0000 0A 00000000:00000000\n";
        assert!(states_at(39_701, table).eq(["06", "0A"]));
        assert!(states_at(5_000, table).eq(["01"]));
        assert_eq!(states_at(80, table).count(), 0);
    }
}
