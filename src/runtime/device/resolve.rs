//! Connects to the host of a URL. Names in `.local` are also looked up by multicast DNS, which the
//! C library of a static program does not do. Source: RFC 6762 §5.1, §6.7, §11.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpStream, ToSocketAddrs, UdpSocket, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use roundel_proto::mdns::PORT;
use roundel_wire::device::url::Url;
use roundel_wire::mdns::{Data, DnsQuestion, Kind, Message, PACKET_BYTES_MAX, is_same};

use super::{CACHED_CONNECT_TIME_MAX, Shared};
use crate::discovery::socket::{open_multicast, open_own, receive_any};
use crate::interface::{self, Interface};

const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
const GROUP_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb);

/// Head start of the system's resolver, so that `/etc/hosts` takes precedence.
const SYSTEM_LEAD_TIME: Duration = Duration::from_millis(200);
/// The wait after each query. Queries are repeated because Wi-Fi loses multicast.
const QUERY_WAITS: [Duration; 3] = [
    Duration::from_millis(400),
    Duration::from_millis(1_000),
    Duration::from_millis(1_400),
];
/// An address is cached for its TTL, but no longer than this.
const ADDRESS_TIME_MAX: Duration = Duration::from_secs(120);

/// Opens a TCP connection. Each attempt takes at most `time_max`.
pub(super) async fn connect(
    shared: &Arc<Shared>,
    url: &Url,
    time_max: Duration,
) -> io::Result<TcpStream> {
    let name = url.host.trim_end_matches('.').to_ascii_lowercase();
    let listed = (url.host.as_str(), url.port);
    if !name.ends_with(".local") {
        return open(listed, time_max).await;
    }
    let with_port = |mut address: SocketAddr| {
        address.set_port(url.port);
        address
    };
    if let Some(address) = shared.names.get(&name) {
        match open(with_port(address), CACHED_CONNECT_TIME_MAX).await {
            Ok(stream) => return Ok(stream),
            Err(_) => shared.names.remove(&name),
        }
    }
    let mut system = pin!(lookup_host(listed));
    let early = timeout(SYSTEM_LEAD_TIME, &mut system).await;
    let is_pending = early.is_err();
    let addresses: Vec<_> = match early {
        Ok(Ok(addresses)) => addresses.collect(),
        // Spawned, so that the next run finds the result in the cache if this run ends first.
        _ => tokio::select! {
            Ok(addresses) = &mut system, if is_pending => addresses.collect(),
            found = tokio::spawn(look_up(shared.clone(), name)) => vec![with_port(found??)],
        },
    };
    open(&addresses[..], time_max).await
}

async fn open(to: impl ToSocketAddrs, time_max: Duration) -> io::Result<TcpStream> {
    timeout(time_max, async {
        // Home Assistant silently drops a local webhook that arrives from a global address.
        let all = Vec::from_iter(lookup_host(to).await?);
        let local = Vec::from_iter(all.iter().copied().filter(is_local));
        if local.len() < all.len()
            && let Ok(Ok(stream)) = timeout(time_max / 4, open_first(local)).await
        {
            return Ok(stream);
        }
        open_first(all).await
    })
    .await?
}

fn is_local(address: &SocketAddr) -> bool {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => ip.is_private() || ip.is_link_local() || ip.is_loopback(),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local() || ip.is_loopback(),
    }
}

/// Starts overlapping attempts that alternate between IPv6 and IPv4, so that addresses which
/// drop packets cost little time. Source: RFC 8305 §4, §5.
async fn open_first(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut counts = [0, 0];
    let mut ranked = Vec::from_iter(addresses.into_iter().map(|address| {
        let count = &mut counts[usize::from(address.is_ipv6())];
        *count += 1;
        (*count, address)
    }));
    ranked.sort_by_key(|it| it.0);
    let (mut left, mut attempts) = (ranked.into_iter(), JoinSet::new());
    let mut error = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        if let Some((_, address)) = left.next() {
            attempts.spawn(TcpStream::connect(address));
        }
        match timeout(ATTEMPT_DELAY, attempts.join_next()).await {
            Ok(Some(Ok(Err(failed)))) => error = failed,
            Ok(Some(connected)) => return connected?,
            Ok(None) => return Err(error),
            Err(_) => {}
        }
    }
}

/// A socket on one interface.
struct Endpoint {
    interface: Interface,
    socket: UdpSocket,
    /// The destination of queries; `None` if the socket only listens.
    group: Option<SocketAddr>,
}

/// Resolves a name by multicast DNS and caches the address.
async fn look_up(shared: Arc<Shared>, name: String) -> io::Result<SocketAddr> {
    let endpoints = open_endpoints(&shared.interfaces)?;
    let labels: Vec<String> = name.split('.').map(str::to_owned).collect();
    let mut best: Option<(SocketAddr, Duration)> = None;
    for wait in QUERY_WAITS {
        send_queries(&endpoints, &labels).await;
        let deadline = Instant::now() + wait;
        // Many devices announce IPv6 but serve only IPv4, so IPv6 is used only after the wait.
        while !best.is_some_and(|(address, _)| address.is_ipv4())
            && Instant::now() < deadline
            && let datagram = receive_any(&endpoints, |it| &it.socket, PACKET_BYTES_MAX)
            && let Ok((endpoint, from, bytes)) = timeout_at(deadline, datagram).await
        {
            best = parse_answer(&endpoint.interface, from, &bytes, &labels).or(best);
        }
        if let Some((address, ttl)) = best {
            shared
                .names
                .insert(name, address, ttl.min(ADDRESS_TIME_MAX));
            return Ok(address);
        }
    }
    let reason = "no host on the LAN responded to an mDNS query for that name";
    Err(io::Error::new(io::ErrorKind::NotFound, reason))
}

fn open_endpoints(names: &[String]) -> io::Result<Vec<Endpoint>> {
    let mut endpoints = Vec::new();
    for interface in interface::list()?.iter().filter(|it| it.is_chosen(names)) {
        let mut links = interface.links(true, |_| None);
        links.dedup_by_key(|(_, address)| address.is_ipv4());
        for (key, address) in links {
            let group = match address {
                IpAddr::V4(_) => SocketAddr::from((GROUP_V4, PORT)),
                IpAddr::V6(_) => SocketAddrV6::new(GROUP_V6, PORT, 0, key.index).into(),
            };
            // A query from another port is answered by unicast, but small responders ignore that
            // rule and answer to the group.
            let own = (open_own(key, address, 0), Some(group));
            let listener = (open_multicast(key.index, group.ip(), PORT), None);
            for (socket, group) in [own, listener] {
                match socket {
                    Ok(socket) => endpoints.push(Endpoint {
                        interface: interface.clone(),
                        socket,
                        group,
                    }),
                    Err(error) => tracing::debug!(
                        %error,
                        %address,
                        "cannot open a socket for an mDNS query"
                    ),
                }
            }
        }
    }
    Ok(endpoints)
}

/// Sends one question in each packet, since small responders read only the first.
async fn send_queries(endpoints: &[Endpoint], name: &[String]) {
    for kind in [Kind::V4, Kind::V6] {
        let question = DnsQuestion {
            name: name.to_vec(),
            kind,
            unicast: false,
        };
        let query = Message {
            questions: vec![question],
            ..Message::default()
        };
        for endpoint in endpoints {
            if let Some(group) = endpoint.group
                && let Err(error) = endpoint.socket.send_to(&query.emit(), group).await
            {
                tracing::debug!(%error, %group, "cannot send an mDNS query");
            }
        }
    }
}

/// The address that a packet gives for `name`, IPv4 before IPv6, and its TTL.
fn parse_answer(
    interface: &Interface,
    from: SocketAddr,
    bytes: &[u8],
    name: &[String],
) -> Option<(SocketAddr, Duration)> {
    let is_on_link = match from.ip() {
        IpAddr::V6(v6) if v6.is_unicast_link_local() => true,
        source => interface.addresses.iter().any(|it| it.contains(source)),
    };
    if from.port() != PORT || !is_on_link {
        return None;
    }
    let message = Message::parse(bytes).ok().filter(|it| it.is_response)?;
    let records = message.answers.iter().chain(&message.others);
    let records = records.filter(|it| it.ttl > 0 && is_same(&it.name, name));
    let addresses = records.filter_map(|record| match record.data {
        Data::Address(address) if may_announce(from.ip(), address) => Some((address, record.ttl)),
        _ => None,
    });
    let (address, ttl) = addresses.min_by_key(|(it, _)| (it.is_ipv6(), *it != from.ip()))?;
    let address = match address {
        IpAddr::V6(v6) if v6.is_unicast_link_local() => {
            SocketAddrV6::new(v6, 0, 0, interface.index).into()
        }
        _ => SocketAddr::new(address, 0),
    };
    Some((address, Duration::from_secs(ttl.into())))
}

/// Returns whether `sender` may announce `address`. A reflector answers for hosts on other subnets,
/// but no other host may direct requests to this board's loopback, where they would have the
/// owner's rights.
fn may_announce(sender: IpAddr, address: IpAddr) -> bool {
    let is_special = match address.to_canonical() {
        IpAddr::V4(v4) => v4.is_loopback() || v4.is_link_local() || v4.octets()[0] == 0,
        IpAddr::V6(v6) => v6.is_loopback() || v6.is_unspecified(),
    };
    !is_special || address == sender || sender.is_loopback()
}

#[cfg(test)]
mod tests {
    use roundel_proto::ssdp::link::Prefix;
    use roundel_wire::mdns::Record;

    use super::*;

    #[tokio::test]
    async fn local_address_is_tried_before_any_other() {
        let listeners = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let mut both = listeners.each_ref().map(|it| it.local_addr().unwrap());
        // This reaches loopback too, but does not count as local.
        both[0].set_ip(Ipv4Addr::UNSPECIFIED.into());
        let stream = open(&both[..], Duration::from_secs(20)).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), both[1]);
    }

    #[tokio::test]
    async fn address_that_drops_packets_does_not_use_up_the_time() {
        // A listener with a full backlog drops connection requests.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let (dead, live) = (
            socket.listen(0).unwrap(),
            std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
        );
        let both = [dead.local_addr().unwrap(), live.local_addr().unwrap()];
        let _queued = TcpStream::connect(both[0]).await.unwrap();
        let stream = open(&both[..], Duration::from_secs(20)).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), both[1]);
    }

    fn answered(from: &str, records: &[(&str, &str, u32)]) -> Option<String> {
        let labels = |name: &str| name.split('.').map(str::to_owned).collect::<Vec<_>>();
        let records = records.iter().map(|&(name, address, ttl)| Record {
            name: labels(name),
            ttl,
            unique: true,
            data: Data::Address(address.parse().unwrap()),
        });
        let message = Message {
            is_response: true,
            answers: records.collect(),
            ..Message::default()
        };
        let address = "192.0.2.1".parse().unwrap();
        let interface = Interface {
            index: 3,
            name: "eth0".into(),
            up: true,
            running: true,
            multicast: true,
            loopback: false,
            addresses: vec![Prefix { address, bits: 24 }],
        };
        let (from, name) = (from.parse().unwrap(), labels("lamp.local"));
        parse_answer(&interface, from, &message.emit(), &name).map(|it| it.0.to_string())
    }

    #[test]
    fn ipv4_is_preferred_and_link_local_ipv6_gets_its_zone() {
        let both = [("Lamp.local", "fe80::7", 9), ("lamp.LOCAL", "192.0.2.7", 9)];
        assert_eq!(answered("192.0.2.7:5353", &both).unwrap(), "192.0.2.7:0");
        let v6 = answered("[fe80::7]:5353", &both[..1]);
        assert_eq!(v6.unwrap(), "[fe80::7%3]:0");
    }

    #[test]
    fn answers_that_are_not_for_the_name_or_not_from_the_link_are_ignored() {
        for (from, record) in [
            ("192.0.2.7:5353", ("other.local", "192.0.2.7", 9)),
            ("192.0.2.7:5353", ("lamp.local", "192.0.2.7", 0)),
            ("192.0.2.7:5354", ("lamp.local", "192.0.2.7", 9)),
            ("198.51.100.7:5353", ("lamp.local", "192.0.2.7", 9)),
            ("192.0.2.7:5353", ("lamp.local", "127.0.0.1", 9)),
            ("192.0.2.7:5353", ("lamp.local", "0.0.0.0", 9)),
            ("192.0.2.7:5353", ("lamp.local", "::ffff:127.0.0.1", 9)),
        ] {
            assert_eq!(answered(from, &[record]), None, "{from} {record:?}");
        }
    }
}
