//! The SSDP state machine, which combines a board's advertiser, searcher and cache on all its
//! links.
//!
//! The machine owns no socket, clock or random source, and is silent until [`Ssdp::handle_links`]
//! supplies links. It advertises and searches on each new link. Datagrams arrive through
//! [`Ssdp::handle_datagram`] and time through [`Ssdp::handle_timeout`]. Received data is only ever
//! treated as a hint, off-link sources are dropped, and every table is bounded.
//! [`Ssdp::handle_stop`] sends `ssdp:byebye` on every link.
//!
//! Beside the board's own device, the machine can announce a *shared device*: a root device of the
//! whole ring, which one board at a time announces under the same UDN.
//!
//! Polling order after each `handle_*`: [`Ssdp::poll_transmit`] and [`Ssdp::poll_event`] until
//! empty, then [`Ssdp::poll_timeout`]. Source: UDA 2.0 §1.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

pub mod advertiser;
pub mod cache;
pub mod link;
mod recent;
pub mod searcher;

use advertiser::{Advertiser, Profile};
use cache::{Cache, Entry, Sighting};
use link::{LinkKey, Links, PORT};
use recent::RecentSets;
use roundel_base::endpoint::Name;
use roundel_base::hint::{Hint, HintMac};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::rng::Rng;
use roundel_base::time::Time;
use roundel_wire::description::Description;
use roundel_wire::ssdp::{BootId, ByeBye, Location, Message, Text, Usn, Vendor};
use searcher::Searcher;

/// Cache entries up to which nothing is postponed: four other boards on three links.
const FEW_ENTRIES: usize = 12;
/// Each further entry postpones the repeated advertisements and searches by this much.
const POSTPONEMENT: Duration = Duration::from_millis(50);
/// Postponements after a link has come up, so that forged boards cannot silence this one.
const POSTPONEMENTS_MAX: u32 = 60;

/// The socket of a link on which a datagram arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// The datagram was sent to the multicast group.
    Multicast,
    /// The datagram was sent to this board's address.
    Unicast,
}

/// A datagram to send from a link's own address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// The link to send on.
    pub key: LinkKey,
    /// The destination.
    pub to: SocketAddr,
    /// The encoded message.
    pub bytes: Vec<u8>,
}

impl Transmit {
    /// Creates a datagram for `to` on the link `key`.
    pub fn new(key: LinkKey, to: SocketAddr, bytes: Vec<u8>) -> Self {
        Transmit { key, to, bytes }
    }
}

/// Counters since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Datagrams that are not valid SSDP messages.
    pub malformed: u64,
    /// Datagrams from sources not on the link.
    pub off_link: u64,
    /// Datagrams received.
    pub received: u64,
    /// Datagrams sent.
    pub sent: u64,
}

/// The SSDP configuration of a board.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The device to announce. With `None`, the board neither announces nor answers searches.
    pub profile: Option<Profile>,
    /// The BOOTID of this start.
    pub boot_id: BootId,
    /// Whether to process the announcements of other boards.
    pub listens: bool,
    /// The friendly name sent in searches.
    pub friendly_name: Text,
    /// The USER-AGENT sent in searches.
    pub user_agent: Text,
}

/// A board found by the `ssdp-client` crate rather than by this machine's own datagrams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundBoard {
    /// The board's id, from NODE.ROUNDEL.ORG.
    pub node: Id,
    /// The cluster name, from CLUSTER.ROUNDEL.ORG.
    pub cluster: Name,
    /// The boot count, from BOOT.ROUNDEL.ORG.
    pub boot: Option<u64>,
    /// The MAC under the cluster key, from HINT.ROUNDEL.ORG.
    pub hint: Option<HintMac>,
    /// The URL of the device description, from LOCATION.
    pub location: Location,
    /// The unique service name, from USN.
    pub usn: Usn,
}

/// A board's role in announcing the ring's shared device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharedDevice {
    /// This board announces the device.
    Announced {
        /// The device's description.
        description: Box<Description>,
        /// The path at which the board serves the description.
        path: &'static str,
    },
    /// Another board announces the device. This one sends no `ssdp:byebye`, which could arrive
    /// after the other's `ssdp:alive`.
    HandedOver,
    /// The device no longer exists.
    Withdrawn,
}

/// The SSDP state of one board.
#[derive(Debug)]
pub struct Ssdp {
    node: Option<Id>,
    listens: bool,
    links: Links,
    advertiser: Option<Advertiser>,
    /// The advertiser of the shared device. `None` if `advertiser` is.
    shared: Option<Advertiser>,
    searcher: Searcher,
    cache: Cache,
    recent: RecentSets,
    rng: Rng,
    transmits: VecDeque<Transmit>,
    events: VecDeque<Hint>,
    announced: bool,
    postponements_left: u32,
    stats: Stats,
}

impl Ssdp {
    /// Creates the machine without links.
    pub fn new(settings: Settings, rng: Rng) -> Self {
        let node = settings.profile.as_ref().and_then(Profile::node);
        let advertiser = settings
            .profile
            .map(|profile| Advertiser::new(profile, settings.boot_id));
        Ssdp {
            node,
            listens: settings.listens,
            links: Links::new(),
            advertiser,
            shared: None,
            searcher: Searcher::new(settings.friendly_name, settings.user_agent),
            cache: Cache::default(),
            recent: RecentSets::default(),
            rng,
            transmits: VecDeque::new(),
            events: VecDeque::new(),
            announced: false,
            postponements_left: 0,
            stats: Stats::default(),
        }
    }

    /// Returns whether these links require a new BOOTID, because an address was added or changed
    /// after the first announcement. The BOOTID must be persisted before [`Ssdp::handle_links`] is
    /// called.
    pub fn needs_boot_id(&self, links: &Links) -> bool {
        let same = |key, address| {
            self.links
                .get(key)
                .is_some_and(|link| link.address == address)
        };
        self.announced && links.iter().any(|(key, link)| !same(key, link.address))
    }

    /// Sets the links. Sends `ssdp:byebye` on those that disappeared or changed their address,
    /// `ssdp:update` on the remaining ones if there is a new BOOTID, and advertisements and
    /// searches on new ones.
    ///
    /// # Panics
    /// If there are more links than the limit, which the caller must enforce.
    pub fn handle_links(&mut self, now: Time, links: Links, boot_id: Option<BootId>) {
        assert!(links.len() <= limit::SSDP_LINKS_MAX);
        let stays = |key: &LinkKey, before: &Links| match (before.get(key), links.get(key)) {
            (Some(old), Some(new)) => old.address == new.address,
            _ => false,
        };
        let (staying, removed): (Vec<_>, Vec<_>) = self
            .links
            .keys()
            .copied()
            .partition(|key| stays(key, &self.links));
        for key in removed {
            for advertiser in self.advertiser.iter_mut().chain(&mut self.shared) {
                advertiser.handle_link_down(key, &mut self.transmits);
            }
            self.searcher.handle_link_down(key);
            self.cache.handle_link_down(key);
        }
        self.links = links;
        self.recent.clear();
        if let Some(next) = boot_id {
            for advertiser in self.advertiser.iter_mut().chain(&mut self.shared) {
                advertiser.handle_boot_id(next, &self.links, &staying, &mut self.transmits);
            }
        }
        let keys: Vec<_> = self.links.keys().copied().collect();
        for key in keys.into_iter().filter(|key| !staying.contains(key)) {
            self.handle_rejoin(now, key);
        }
        self.announced |= !self.links.is_empty();
    }

    /// Advertises and searches again on a link whose carrier has returned.
    pub fn handle_rejoin(&mut self, now: Time, key: LinkKey) {
        if !self.links.contains_key(&key) {
            return;
        }
        for advertiser in self.advertiser.iter_mut().chain(&mut self.shared) {
            advertiser.handle_link_up(now, key, &mut self.rng);
        }
        self.searcher.handle_link_up(now, key);
        self.postponements_left = POSTPONEMENTS_MAX;
        self.handle_timeout(now);
    }

    /// Sets the MAC with which announcements hint at the board's cluster key.
    pub fn set_hint(&mut self, hint: Option<HintMac>) {
        if let Some(advertiser) = &mut self.advertiser {
            advertiser.set_hint(hint);
        }
    }

    /// Starts or stops announcing the shared device. A board that is not announced itself never
    /// announces it.
    ///
    /// The first advertisements follow an `ssdp:byebye`, so that control points drop the address of
    /// the board that announced the device before.
    pub fn handle_shared_device(&mut self, now: Time, device: &SharedDevice) {
        if let Some(mut old) = self.shared.take()
            && *device != SharedDevice::HandedOver
        {
            for key in self.links.keys().chain(self.links.keys()) {
                old.handle_link_down(*key, &mut self.transmits);
            }
        }
        if let (Some(own), SharedDevice::Announced { description, path }) =
            (&self.advertiser, device)
        {
            let shared = self.shared.insert(own.for_device(description, path));
            for key in self.links.keys() {
                shared.handle_link_down(*key, &mut self.transmits);
                shared.handle_link_up(now, *key, &mut self.rng);
            }
        }
    }

    /// Starts a round of searches on every link.
    pub fn handle_search(&mut self, now: Time) {
        self.searcher.handle_search(now);
        self.handle_timeout(now);
    }

    /// Handles a received datagram.
    pub fn handle_datagram(
        &mut self,
        now: Time,
        socket: (LinkKey, Via),
        from: SocketAddr,
        bytes: &[u8],
    ) {
        self.stats.received += 1;
        let (key, via) = socket;
        let Some(link) = self.links.get(&key) else {
            return;
        };
        if !link.is_on_link(from.ip()) || from.port() == 0 {
            self.stats.off_link += 1;
            return;
        }
        if via == Via::Multicast && self.recent.contains(now, (key, from), bytes) {
            return;
        }
        let Ok(message) = Message::parse(bytes) else {
            self.stats.malformed += 1;
            return;
        };
        match (message, via) {
            (Message::Search(search), _) => {
                if let Some(advertiser) = &mut self.advertiser {
                    let rng = &mut self.rng;
                    advertiser.handle_search(now, socket, from, &search, rng);
                    if let Some(shared) = &mut self.shared {
                        shared.handle_search_beside(advertiser, now, socket, from, &search, rng);
                    }
                    self.handle_timeout(now);
                }
            }
            (Message::Alive(m), Via::Multicast) => {
                let announced =
                    Announcement::new(m.usn, m.vendor, m.counters.boot_id, m.search_port);
                if self.on_announcement(now, key, from, announced, &m.location, Some(m.max_age)) {
                    self.recent.insert(now, (key, from), bytes);
                }
            }
            (Message::Update(m), Via::Multicast) => {
                self.recent.clear();
                let announced =
                    Announcement::new(m.usn, m.vendor, Some(m.next_boot_id), m.search_port);
                self.on_announcement(now, key, from, announced, &m.location, None);
            }
            (Message::Answer(m), Via::Unicast) => {
                let announced =
                    Announcement::new(m.usn, m.vendor, m.counters.boot_id, m.search_port);
                self.on_announcement(now, key, from, announced, &m.location, Some(m.max_age));
            }
            (Message::ByeBye(message), Via::Multicast) => self.on_byebye(key, from, &message),
            // Advertisements are multicast and search responses are unicast. Anything else is
            // forged.
            _ => self.stats.malformed += 1,
        }
    }

    /// Handles a board that the `ssdp-client` crate found. It is ignored unless it is on one of the
    /// links.
    pub fn handle_found(&mut self, now: Time, found: FoundBoard) {
        let source = found.location.address();
        let on_link =
            |(key, link): (&LinkKey, &link::Link)| link.is_on_link(source.ip()).then_some(*key);
        let Some(key) = self.links.iter().find_map(on_link) else {
            self.stats.off_link += 1;
            return;
        };
        let vendor = Vendor {
            cluster: Some(found.cluster),
            node: Some(found.node),
            boot: found.boot,
            hint: found.hint,
        };
        let announced = Announcement::new(found.usn, vendor, None, None);
        let seconds = limit::SSDP_MAX_AGE_SECONDS;
        self.record_board(now, key, source, announced, &found.location, Some(seconds));
    }

    /// Runs the timers that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        let out = &mut self.transmits;
        for advertiser in self.advertiser.iter_mut().chain(&mut self.shared) {
            advertiser.handle_timeout(now, &self.links, &mut self.rng, out);
        }
        let discovered = self.cache.len();
        self.searcher
            .handle_timeout(now, &self.links, discovered, &mut self.rng, out);
        for (key, to) in self.cache.handle_timeout(now) {
            self.searcher.probe(key, to, out);
        }
    }

    /// Sends `ssdp:byebye` on every link, twice because datagrams can be lost. The machine is
    /// silent afterwards.
    pub fn handle_stop(&mut self) {
        let keys: Vec<_> = self.links.keys().copied().collect();
        for advertiser in self.advertiser.iter_mut().chain(&mut self.shared) {
            for key in keys.iter().chain(&keys) {
                advertiser.handle_link_down(*key, &mut self.transmits);
            }
        }
        keys.iter()
            .for_each(|key| self.searcher.handle_link_down(*key));
        self.links.clear();
        self.advertiser = None;
        self.shared = None;
    }

    /// Returns the next datagram to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        let transmit = self.transmits.pop_front()?;
        self.stats.sent += 1;
        Some(transmit)
    }

    /// Returns the next hint about another board.
    pub fn poll_event(&mut self) -> Option<Hint> {
        self.events.pop_front()
    }

    /// Returns when [`Ssdp::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let advertiser = self.advertiser.as_ref().and_then(Advertiser::poll_timeout);
        [
            advertiser,
            self.shared.as_ref().and_then(Advertiser::poll_timeout),
            self.searcher.poll_timeout(),
            self.cache.poll_timeout(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns the discovered boards, excluding this one.
    pub fn discovered(&self) -> impl Iterator<Item = (LinkKey, &Entry)> {
        self.cache.entries()
    }

    /// Returns the counters.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Returns the current links.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Returns a random delay before the next search by another client, chosen as the searcher
    /// would.
    pub fn search_interval(&mut self) -> Duration {
        searcher::interval(self.cache.len(), &mut self.rng)
    }

    /// Panics if an invariant of the advertiser, searcher or cache is violated.
    pub fn check_invariants(&self) {
        for advertiser in self.advertiser.iter().chain(&self.shared) {
            advertiser.check_invariants(&self.links);
        }
        self.searcher.check_invariants(&self.links);
        self.cache.check_invariants();
    }

    /// Handles an announcement, but only if LOCATION points to the datagram's source address.
    /// Returns whether it has reached the cache.
    fn on_announcement(
        &mut self,
        now: Time,
        key: LinkKey,
        from: SocketAddr,
        announced: Announcement,
        location: &Location,
        max_age: Option<u32>,
    ) -> bool {
        self.listens
            && location.address().ip() == from.ip()
            && self.record_board(now, key, from, announced, location, max_age)
    }

    fn record_board(
        &mut self,
        now: Time,
        key: LinkKey,
        from: SocketAddr,
        announced: Announcement,
        location: &Location,
        max_age: Option<u32>,
    ) -> bool {
        let (Some(node), Some(cluster)) = (announced.vendor.node, announced.vendor.cluster) else {
            return false;
        };
        let uuid = announced.usn.uuid();
        let genuine = uuid == node.udn(false) || uuid == node.udn(true);
        let port = location.address().port();
        if !genuine || port == 0 || self.is_own(node, from) {
            return false;
        }
        let sighting = Sighting {
            node,
            cluster,
            boot: announced.vendor.boot,
            mac: announced.vendor.hint,
            boot_id: announced.boot_id,
            endpoint: with_port(from, port),
            search: with_port(from, announced.search_port.unwrap_or(PORT)),
            max_age,
        };
        let entries = self.cache.len();
        self.events
            .extend(self.cache.handle_sighting(now, key, sighting));
        if self.cache.len() > entries.max(FEW_ENTRIES) {
            self.postpone_repeats();
        }
        true
    }

    /// Lets many boards that start together join first. The repeats only make up for lost
    /// datagrams, and for thirty boards they cause 7,000 more.
    fn postpone_repeats(&mut self) {
        let Some(left) = self.postponements_left.checked_sub(1) else {
            return;
        };
        self.postponements_left = left;
        self.searcher.postpone(POSTPONEMENT);
        if let Some(advertiser) = &mut self.advertiser {
            advertiser.postpone_repeats(POSTPONEMENT);
        }
    }

    fn on_byebye(&mut self, key: LinkKey, from: SocketAddr, message: &ByeBye) {
        let Some(node) = message.vendor.node else {
            return;
        };
        if self.listens && !self.is_own(node, from) {
            self.recent.clear();
            let hint = self.cache.handle_farewell(key, node, from.ip());
            self.events.extend(hint);
        }
    }

    /// Returns whether a message has this board's id and one of its addresses. The same id from
    /// another address may be a cloned SD card.
    fn is_own(&self, node: Id, from: SocketAddr) -> bool {
        Some(node) == self.node && self.links.values().any(|link| link.address == from.ip())
    }
}

/// The fields common to `ssdp:alive`, `ssdp:update` and search responses.
struct Announcement {
    usn: Usn,
    vendor: Vendor,
    boot_id: Option<BootId>,
    search_port: Option<u16>,
}

impl Announcement {
    fn new(usn: Usn, vendor: Vendor, boot_id: Option<BootId>, search_port: Option<u16>) -> Self {
        Announcement {
            usn,
            vendor,
            boot_id,
            search_port,
        }
    }
}

/// Returns the same host, including its IPv6 zone, with another port.
fn with_port(address: SocketAddr, port: u16) -> SocketAddr {
    let mut address = address;
    address.set_port(port);
    if let SocketAddr::V6(v6) = &mut address {
        v6.set_flowinfo(0);
    }
    address
}
