//! One-shot SSDP searches, for the command line and for discovery's active search.
//!
//! No state is kept between searches, and nothing is announced. Named interfaces are each searched
//! with our own socket. Otherwise the `ssdp-client` crate searches on the primary route, under an
//! outer deadline because its own timeout restarts with each datagram. Source: UDA 2.0 §1.3.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket as StdUdpSocket};
use std::num::NonZeroU32;
use std::ops::ControlFlow;
use std::task::Poll;
use std::time::Duration;

use futures_core::Stream;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

use super::scope;
use super::socket::{open_own, receive_any};
use crate::interface;
use roundel_base::limit;
use roundel_proto::ssdp::link::{Group, Link, LinkKey, PORT};
use roundel_wire::ssdp::{Answer, DeviceAnswer, Location, Message, Search, Target, Usn, Vendor};

/// Delay between the repeated searches of one round.
const REPEAT_DELAY: Duration = Duration::from_millis(300);

/// A device that answered a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The URL of the description. Its host is the address that the response came from.
    pub location: Location,
    /// The unique service name in the response.
    pub usn: Usn,
    /// The search target that the device responded to.
    pub st: Target,
    /// The fields that only a board sends.
    pub vendor: Vendor,
}

impl From<Answer> for Found {
    fn from(answer: Answer) -> Self {
        Found {
            location: answer.location,
            usn: answer.usn,
            st: answer.st,
            vendor: answer.vendor,
        }
    }
}

/// Searches for `target` and collects answers for `wait`.
///
/// If no interface is named and there is no multicast route, every interface that discovery would
/// choose is searched. Each combination of device, service and address is listed once, sorted by
/// USN.
///
/// # Errors
/// When the interfaces cannot be read, or a named one does not exist, is down or has no address.
pub async fn search(
    interfaces: &[String],
    target: &Target,
    wait: Duration,
) -> io::Result<Vec<Found>> {
    let deadline = Instant::now() + wait;
    let mut found = Collected::default();
    if interfaces.is_empty() && primary_address().is_some() {
        search_primary(target, wait, &mut |item| found.add(item, 0)).await;
    } else {
        found
            .search(open_links(interfaces)?, target, deadline)
            .await;
    }
    Ok(found.0.into_values().map(|it| it.0).collect())
}

/// Like [`search`], and also returns the address of each device with its scope, which a LOCATION
/// cannot carry.
///
/// If the primary route leads to no device, the result has those with link-local IPv6 addresses on
/// any interface. For example, a laptop has Wi-Fi, and a cable to a switch without a router.
///
/// # Errors
/// As for [`search`].
pub async fn search_with_scopes(
    interfaces: &[String],
    target: &Target,
    wait: Duration,
) -> io::Result<Vec<(Found, SocketAddr)>> {
    let deadline = Instant::now() + wait;
    let (mut routed, mut on_links) = (Collected::default(), Collected::default());
    if interfaces.is_empty() && primary_address().is_some() {
        let mut sockets = open_links(interfaces).unwrap_or_default();
        sockets.retain(|it| Group::of(it.1.address) == Group::V6Link);
        let mut on_response = |found: Found| routed.add(found, 0);
        tokio::join!(
            search_primary(target, wait, &mut on_response),
            on_links.search(sockets, target, deadline)
        );
    } else {
        let sockets = open_links(interfaces)?;
        on_links.search(sockets, target, deadline).await;
    }
    let found = if routed.0.is_empty() {
        on_links
    } else {
        routed
    };
    Ok(found.0.into_values().collect())
}

/// Searches on each interface, and passes the answers to `is_done` until that returns true or
/// `wait` elapses. A device may answer several times.
///
/// # Errors
/// As for [`search`].
pub async fn search_until(
    interfaces: &[String],
    target: &Target,
    wait: Duration,
    mut is_done: impl FnMut(Found) -> bool + Send,
) -> io::Result<()> {
    let mut on_response = |from, bytes: &[u8]| match parse_answer(from, bytes).map(&mut is_done) {
        Some(true) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    let (sockets, deadline) = (open_links(interfaces)?, Instant::now() + wait);
    search_links(sockets, target, deadline, &mut on_response).await;
    Ok(())
}

/// Returns the answer in a datagram, unless its LOCATION names another host than its sender.
fn parse_answer(from: SocketAddr, bytes: &[u8]) -> Option<Found> {
    match Message::parse(bytes) {
        Ok(Message::Answer(it)) if it.location.address().ip() == from.ip() => Some(it.into()),
        _ => None,
    }
}

/// A root device of any kind that answered a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundDevice {
    /// The device's UDN, without `uuid:`.
    pub udn: String,
    /// The LOCATION header: the claimed URL of the description.
    pub location: String,
    /// The SERVER header: the device's software.
    pub server: Option<String>,
    /// Address and path of the description, or the reason why it must not be fetched.
    pub description: Result<(SocketAddr, String), NotFetched>,
}

/// The reason why a device's description is not fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum NotFetched {
    /// LOCATION names a host other than the responder, which could otherwise direct requests to
    /// third parties.
    #[error(
        "its description was not fetched: LOCATION points to a different address from the one that \
         responded"
    )]
    Elsewhere,
    /// LOCATION uses https, has a host name, or is not a URL.
    #[error("its description was not fetched: LOCATION is not an http:// URL with an IP address")]
    Foreign,
}

/// Searches for root devices of any kind on each interface and collects answers for `wait`.
///
/// Every interface is searched with our own socket, because the sender of a response determines
/// what may be fetched. Each device is listed once, sorted by UDN, preferring an address that can
/// be fetched from, and IPv4 over IPv6.
///
/// # Errors
/// As for [`search`].
pub async fn search_devices(interfaces: &[String], wait: Duration) -> io::Result<Vec<FoundDevice>> {
    let mut found: BTreeMap<String, FoundDevice> = BTreeMap::new();
    let mut on_response = |from: SocketAddr, bytes: &[u8]| {
        let Ok(response) = DeviceAnswer::parse(bytes) else {
            return ControlFlow::Continue(());
        };
        let device = found_device(from, response);
        let rank = |device: &FoundDevice| match &device.description {
            Ok((address, _)) => (None, Some(*address)),
            Err(why) => (Some(*why), None),
        };
        let full = found.len() >= limit::SSDP_FOUND_MAX;
        match found.get_mut(&device.udn) {
            Some(known) if rank(&device) < rank(known) => *known = device,
            Some(_) => {}
            None if full => {}
            None => drop(found.insert(device.udn.clone(), device)),
        }
        ControlFlow::Continue(())
    };
    let deadline = Instant::now() + wait;
    let sockets = open_links(interfaces)?;
    search_links(sockets, &Target::ROOT_DEVICE, deadline, &mut on_response).await;
    Ok(found.into_values().collect())
}

/// The condition that ends a search for announcers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// At the first wanted answer whose description can be fetched, or else at the deadline.
    FirstMatch,
    /// At the deadline, so that every host can answer.
    Deadline,
}

/// Searches as [`search_devices`] does, and lists a device once for each host that announces it.
///
/// Only answers that `is_wanted` accepts by UDN and host are kept, so others cannot displace them.
///
/// # Errors
/// As for [`search`].
pub(crate) async fn search_announcers(
    interfaces: &[String],
    wait: Duration,
    until: Until,
    is_wanted: impl Fn(&str, IpAddr) -> bool + Sync,
) -> io::Result<Vec<FoundDevice>> {
    let mut found = BTreeMap::new();
    let mut on_response = |from: SocketAddr, bytes: &[u8]| {
        if let Ok(response) = DeviceAnswer::parse(bytes)
            && is_wanted(&response.udn, from.ip())
            && found.len() < limit::SSDP_FOUND_MAX
        {
            let device = found_device(from, response);
            let is_usable = device.description.is_ok();
            let key = (!is_usable, from.ip(), device.udn.clone());
            found.entry(key).or_insert(device);
            if is_usable && until == Until::FirstMatch {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    };
    let deadline = Instant::now() + wait;
    let sockets = open_links(interfaces)?;
    search_links(sockets, &Target::ROOT_DEVICE, deadline, &mut on_response).await;
    Ok(found.into_values().collect())
}

fn found_device(from: SocketAddr, response: DeviceAnswer) -> FoundDevice {
    let description = match response.location.parse::<Location>() {
        Ok(location) if location.address().ip() == from.ip() => {
            // The sender's address has the zone that a URL cannot carry.
            let mut at = from;
            at.set_port(location.address().port());
            Ok((at, location.path().to_owned()))
        }
        Ok(_) => Err(NotFetched::Elsewhere),
        Err(_) => Err(NotFetched::Foreign),
    };
    FoundDevice {
        udn: response.udn,
        location: response.location,
        server: response.server.map(|server| server.to_string()),
        description,
    }
}

/// Search results without duplicates.
#[derive(Default)]
struct Collected(BTreeMap<(String, String, SocketAddr), (Found, SocketAddr)>);

impl Collected {
    fn add(&mut self, found: Found, interface_index: u32) {
        if self.0.len() < limit::SSDP_FOUND_MAX {
            let address = found.location.address();
            let key = (found.usn.to_string(), found.st.to_string(), address);
            let scoped = scope::with(address, interface_index);
            self.0.entry(key).or_insert((found, scoped));
        }
    }

    /// Adds the devices that answer on these sockets.
    async fn search(&mut self, sockets: Vec<SearchSocket>, target: &Target, deadline: Instant) {
        let mut on_response = |from: SocketAddr, bytes: &[u8]| {
            if let Some(found) = parse_answer(from, bytes) {
                self.add(found, scope::of(from));
            }
            ControlFlow::Continue(())
        };
        search_links(sockets, target, deadline, &mut on_response).await;
    }
}

/// Returns the source address that the primary route uses for multicast. Sends no packet.
pub fn primary_address() -> Option<IpAddr> {
    let socket = StdUdpSocket::bind(("0.0.0.0", 0)).ok()?;
    socket.connect((Group::V4.ip(), PORT)).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

/// Returns an MX value for which responses arrive well within `wait`.
fn mx_of(wait: Duration) -> u64 {
    wait.as_secs()
        .saturating_sub(1)
        .clamp(1, limit::SSDP_MX_SECONDS_MAX)
}

/// Searches with the `ssdp-client` crate, twice because datagrams get lost, and passes each valid
/// response to `on_response`. Responses that the crate rejects (such as one without SERVER) are
/// skipped.
pub async fn search_primary(
    target: &Target,
    wait: Duration,
    on_response: &mut (dyn FnMut(Found) + Send),
) {
    let deadline = Instant::now() + wait;
    let mx = mx_of(wait) as usize;
    let mut streams = Vec::new();
    for round in 0..2 {
        if round > 0 {
            let until = (Instant::now() + REPEAT_DELAY).min(deadline);
            tokio::time::sleep_until(until).await;
        }
        match ssdp_client::search(target.kind(), wait, mx, None).await {
            Ok(stream) => streams.push(Some(Box::pin(stream))),
            Err(error) => tracing::debug!(%error, "cannot search on the default route"),
        }
    }
    loop {
        let next = poll_fn(|cx| {
            let mut open = false;
            for slot in &mut streams {
                let Some(stream) = slot else { continue };
                match stream.as_mut().poll_next(cx) {
                    Poll::Ready(Some(item)) => return Poll::Ready(Some(item)),
                    Poll::Ready(None) => *slot = None,
                    Poll::Pending => open = true,
                }
            }
            if open {
                Poll::Pending
            } else {
                Poll::Ready(None)
            }
        });
        match timeout_at(deadline, next).await {
            Ok(Some(Ok(response))) => {
                if let Some(found) = parse_crate_response(&response) {
                    on_response(found);
                }
            }
            Ok(Some(Err(error))) => tracing::trace!(%error, "search response skipped"),
            Ok(None) | Err(_) => return,
        }
    }
}

fn parse_crate_response(response: &ssdp_client::SearchResponse) -> Option<Found> {
    let extra = |name| response.extra_header(name);
    Some(Found {
        location: response.location().parse().ok()?,
        usn: response.usn().parse().ok()?,
        st: response.search_target().to_string().parse().ok()?,
        vendor: Vendor {
            cluster: extra("CLUSTER.ROUNDEL.ORG").and_then(|text| text.parse().ok()),
            node: extra("NODE.ROUNDEL.ORG").and_then(|text| text.parse().ok()),
            boot: extra("BOOT.ROUNDEL.ORG").and_then(|text| text.parse().ok()),
            hint: extra("HINT.ROUNDEL.ORG").and_then(|text| text.parse().ok()),
        },
    })
}

/// Searches each interface with our own socket. Passes on-link datagrams to `on_response` until it
/// breaks or the deadline passes.
async fn search_links(
    sockets: Vec<SearchSocket>,
    target: &Target,
    deadline: Instant,
    on_response: &mut (dyn FnMut(SocketAddr, &[u8]) -> ControlFlow<()> + Send),
) {
    let wait = deadline.saturating_duration_since(Instant::now());
    for round in 0..limit::SSDP_REPEATS {
        for (key, _, socket) in &sockets {
            let to = key.destination();
            let message = Search {
                host: Some(SocketAddr::new(to.ip(), to.port())),
                mx: NonZeroU32::new(mx_of(wait) as u32),
                st: target.clone(),
                friendly_name: "roundel".parse().ok(),
                user_agent: super::software().parse().ok(),
            };
            if let Err(error) = socket.send_to(&message.emit(), to).await {
                tracing::debug!(%error, index = key.index, "cannot send the search");
            }
        }
        let last = round + 1 == limit::SSDP_REPEATS;
        let until = match last {
            true => deadline,
            false => (Instant::now() + REPEAT_DELAY).min(deadline),
        };
        let collect = async {
            loop {
                let datagram = receive_any(&sockets, |it| &it.2, limit::HEAD_BYTES_MAX);
                let ((_, link, _), from, bytes) = datagram.await;
                if link.is_on_link(from.ip()) && on_response(from, &bytes).is_break() {
                    break;
                }
            }
        };
        if timeout_at(until, collect).await.is_ok() {
            break;
        }
    }
}

type SearchSocket = (LinkKey, Link, UdpSocket);

fn open_links(names: &[String]) -> io::Result<Vec<SearchSocket>> {
    let interfaces = interface::list()?;
    for name in names {
        if !interfaces.iter().any(|interface| interface.name == *name) {
            let text = format!("there is no interface '{name}'; `ip link` lists them");
            return Err(io::Error::new(io::ErrorKind::NotFound, text));
        }
    }
    let mut sockets = Vec::new();
    for interface in interfaces.iter().filter(|one| one.is_chosen(names)) {
        for (key, address) in interface.links(true, |_| None) {
            let link = Link {
                address,
                search_port: None,
                prefixes: interface.addresses.clone(),
                searches: true,
            };
            match open_own(key, address, 0) {
                Ok(socket) => sockets.push((key, link, socket)),
                Err(error) => tracing::debug!(
                    %error,
                    %address,
                    "cannot open a socket for the search"
                ),
            }
        }
    }
    if sockets.is_empty() {
        let text = "cannot search: no network interface is up and has an address; check with `ip \
            address`";
        return Err(io::Error::new(io::ErrorKind::NetworkDown, text));
    }
    Ok(sockets)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(from: &str, location: &str) -> FoundDevice {
        let text = format!(
            "HTTP/1.1 200 OK\r\nCACHE-CONTROL: max-age=1800\r\nEXT:\r\nLOCATION: {location}\r\n\
             SERVER: a\r\nST: upnp:rootdevice\r\nUSN: uuid:x::upnp:rootdevice\r\n\r\n"
        );
        found_device(
            from.parse().unwrap(),
            DeviceAnswer::parse(text.as_bytes()).unwrap(),
        )
    }

    #[test]
    fn description_is_fetched_only_from_the_responder() {
        for (from, location, fetched) in [
            (
                "192.0.2.7:1900",
                "http://192.0.2.7:80/d.xml",
                Some("192.0.2.7:80"),
            ),
            ("192.0.2.7:1900", "http://192.0.2.8:80/d.xml", None),
            ("192.0.2.7:1900", "http://127.0.0.1:80/d.xml", None),
            (
                "[fe80::7%3]:1900",
                "http://[fe80::7]:81/d.xml",
                Some("[fe80::7%3]:81"),
            ),
            ("[fe80::7%3]:1900", "http://[fe80::8]:81/d.xml", None),
        ] {
            let expected: Option<SocketAddr> = fetched.map(|text| text.parse().unwrap());
            let description = answer(from, location).description;
            assert_eq!(description.ok().map(|(at, _)| at), expected, "{location}");
        }
        for location in ["https://192.0.2.7/d.xml", "http://tv.local/d.xml", ""] {
            let device = answer("192.0.2.7:1900", location);
            assert_eq!(device.description, Err(NotFetched::Foreign));
            assert_eq!(device.location, location);
        }
    }
}
