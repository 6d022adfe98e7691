//! The multicast DNS responder, which lets a phone without UPnP find the web page by name.
//!
//! ```text
//!  Waiting ──a network──▶ Probing ──3 probes unanswered──▶ Announcing ──twice──▶ Quiet
//!                          ▲   │ a name is taken: try the next      │              │
//!                          ├───╯ a simultaneous probe wins: retry   │              │
//!                          ╰────── a conflicting record, or other addresses ───────╯
//! ```
//!
//! A board claims two names: its host name, `NAME.local`, and the service name of its web page,
//! `NAME._http._tcp.local`. After a conflict they become `NAME-2` and `NAME (2)`. A board defends
//! the names that it holds. Nothing is sent on a quiet LAN. When the board stops, it withdraws its
//! records.
//!
//! `roundel.local` is shared by all boards. They agree that the live board with the lowest id
//! answers for it, and none probes for it. That board also announces the network drive.
//!
//! `claim` probes and resolves conflicts, `query` answers queries, and `record` holds the names.
//! `schedule` paces multicast.
//!
//! Source: RFC 6762, RFC 6763 (DNS-based service discovery).

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use roundel_base::rate::ReplyCounter;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::time::Time;
use roundel_wire::mdns::{Message, Received, Record, is_same};

use claim::Conflicts;
pub use record::host_label;
use record::{Names, RING_TTL, additional_to, local};
use schedule::{MULTICAST_INTERVAL, Schedule};

mod claim;
mod query;
mod record;
mod schedule;
#[cfg(test)]
mod tests;

/// The UDP port of multicast DNS.
pub const PORT: u16 = 5353;
/// The host label that the whole ring shares.
pub const RING_NAME: &str = "roundel";
/// The interval between announcements, and their number (§8.3).
const ANNOUNCE_PERIOD: Duration = Duration::from_secs(1);
const ANNOUNCEMENTS: u32 = 2;

/// The name and location under which the web page is announced.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The board's name.
    pub name: String,
    /// The port of the web page.
    pub port: u16,
    /// The path of the web page.
    pub path: &'static str,
}

/// An interface index with the board's addresses on that interface.
pub type Link = (u32, Vec<IpAddr>);

/// A network that an interface reaches without a router: our address in it and the prefix length.
pub type Subnet = (IpAddr, u8);

/// A packet to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// The index of the outgoing interface.
    pub link: u32,
    /// The unicast destination, which is the sender of the packet just handled. `None` means
    /// multicast.
    pub to: Option<SocketAddr>,
    /// The encoded packet.
    pub bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// There is no network.
    Waiting,
    /// With `holds_host`, only the service name is being probed, and the host name is still
    /// answered.
    Probing {
        sent: u32,
        holds_host: bool,
    },
    /// The number of announcements still to send.
    Announcing(u32),
    Quiet,
}

/// The source of a received packet.
#[derive(Clone, Copy, Debug)]
struct Origin {
    link: u32,
    from: SocketAddr,
    /// The packet was sent to the board's address, not to the group.
    is_direct: bool,
}

/// The mDNS state of one board on all its interfaces.
#[derive(Debug)]
pub struct Responder {
    names: Names,
    links: Vec<Link>,
    /// The subnets of each interface, by index.
    subnets: BTreeMap<u32, Vec<Subnet>>,
    /// This board answers for `roundel.local`.
    answers_for_ring: bool,
    /// The ring is private, so its drive is announced as `_webdavs`.
    needs_tls: bool,
    phase: Phase,
    /// When the next probe or announcement is due.
    due: Option<Time>,
    conflicts: Conflicts,
    schedule: Schedule,
    limiter: ReplyCounter<{ query::REPLIES_PER_SOURCE_MAX }, { query::REPLIES_MAX }>,
    rng: Rng,
    out: VecDeque<Transmit>,
}

impl Responder {
    /// Creates a responder without interfaces, whose random delays come from a fixed seed.
    pub fn new(settings: Settings) -> Self {
        Responder::with_rng(settings, seeded([0; 32], 0))
    }

    /// Creates a responder without interfaces. `rng` keeps the boards of a LAN from sending in
    /// lockstep.
    pub fn with_rng(settings: Settings, rng: Rng) -> Self {
        Responder {
            names: Names::new(settings),
            links: Vec::new(),
            subnets: BTreeMap::new(),
            answers_for_ring: false,
            needs_tls: false,
            phase: Phase::Waiting,
            due: None,
            conflicts: Conflicts::default(),
            schedule: Schedule::default(),
            limiter: ReplyCounter::default(),
            rng,
            out: VecDeque::new(),
        }
    }

    /// Returns the first label of the board's host name, including any conflict suffix.
    pub fn host(&self) -> String {
        self.names.host().swap_remove(0)
    }

    /// Sets the subnets of each interface. One that is not listed is assumed to have the usual
    /// prefix lengths around its addresses: 24 bits for IPv4 and 64 for IPv6.
    pub fn handle_subnets(&mut self, subnets: BTreeMap<u32, Vec<Subnet>>) {
        self.subnets = subnets;
    }

    /// Sets the interfaces, and restarts probing if they changed.
    pub fn handle_links(&mut self, now: Time, links: Vec<Link>) {
        if links == self.links {
            return;
        }
        self.links = links;
        match self.links.is_empty() {
            true => self.halt(),
            false => self.start_probing(now, Duration::ZERO, false),
        }
    }

    /// Sets whether this board answers for `roundel.local`.
    pub fn handle_speaker(&mut self, now: Time, answers_for_ring: bool) {
        if self.answers_for_ring == answers_for_ring {
            return;
        }
        self.answers_for_ring = answers_for_ring;
        if !answers_for_ring {
            // The next board's announcement replaces the records. A goodbye would leave a gap.
            let (ring, drive) = (
                local(&[RING_NAME]),
                self.names.drive_records(self.needs_tls),
            );
            self.schedule
                .cancel(|record| is_same(&record.name, &ring) || drive.contains(record));
        } else if matches!(self.phase, Phase::Announcing(_) | Phase::Quiet) {
            self.announce(now, ANNOUNCEMENTS);
            self.send_due(now);
        }
    }

    /// Sets whether the network drive needs TLS.
    pub fn handle_privacy(&mut self, now: Time, needs_tls: bool) {
        if std::mem::replace(&mut self.needs_tls, needs_tls) == needs_tls
            || !(self.answers_for_ring && matches!(self.phase, Phase::Announcing(_) | Phase::Quiet))
        {
            return;
        }
        let mut old = self.names.drive_records(!needs_tls);
        self.schedule.cancel(|record| old.contains(record));
        old.iter_mut().for_each(|record| record.ttl = 0);
        for link in self.link_indexes() {
            self.send(link, None, &response(old.clone(), Vec::new()));
        }
        self.announce(now, ANNOUNCEMENTS);
        self.send_due(now);
    }

    /// Stops the responder and withdraws its records from all caches (§10.1).
    pub fn handle_stop(&mut self) {
        for link in self.link_indexes() {
            let mut answers = self.records(link);
            answers.iter_mut().for_each(|record| record.ttl = 0);
            if !answers.is_empty() {
                self.send(link, None, &response(answers, Vec::new()));
            }
        }
        self.halt();
    }

    /// Handles a multicast packet received on a link.
    pub fn handle_datagram(&mut self, now: Time, link: u32, from: SocketAddr, bytes: &[u8]) {
        self.receive(
            now,
            Origin {
                link,
                from,
                is_direct: false,
            },
            bytes,
        );
    }

    /// Handles a packet sent to one of the board's own addresses (§5.5).
    pub fn handle_unicast(&mut self, now: Time, link: u32, from: SocketAddr, bytes: &[u8]) {
        self.receive(
            now,
            Origin {
                link,
                from,
                is_direct: true,
            },
            bytes,
        );
    }

    /// Sends the probes, announcements and answers that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        if self.due.is_some_and(|due| due <= now) {
            match self.phase {
                Phase::Probing { sent, holds_host } => self.probe(now, sent, holds_host),
                Phase::Announcing(left) => self.announce(now, left),
                Phase::Waiting | Phase::Quiet => self.due = None,
            }
        }
        self.send_due(now);
    }

    /// Returns when [`Responder::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.due.into_iter().chain(self.schedule.next_due()).min()
    }

    /// Returns the next packet to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.out.pop_front()
    }

    fn receive(&mut self, now: Time, origin: Origin, bytes: &[u8]) {
        if !self.link_indexes().contains(&origin.link) {
            return;
        }
        let Ok(packet) = Received::parse(bytes) else {
            return;
        };
        // Only multicast from the mDNS port can contest a name. The board never requests unicast
        // responses, and responses from other ports do not count (§6).
        if !origin.is_direct && origin.from.port() == PORT {
            match packet.message.is_response {
                true => self.check_response(now, origin, &packet),
                false => self.break_tie(now, origin, &packet.claims),
            }
        }
        if !packet.message.is_response {
            self.answer(now, origin, &packet);
        }
        self.send_due(now);
    }

    fn halt(&mut self) {
        (self.phase, self.due) = (Phase::Waiting, None);
        self.schedule.cancel(|_| true);
    }

    fn announce(&mut self, now: Time, left: u32) {
        if left == 0 {
            (self.phase, self.due) = (Phase::Quiet, None);
            return;
        }
        self.phase = Phase::Announcing(left - 1);
        self.due = Some(now + ANNOUNCE_PERIOD);
        for link in self.link_indexes() {
            for record in self.records(link) {
                self.schedule
                    .add_paced(now, link, record, MULTICAST_INTERVAL);
            }
        }
    }

    /// Multicasts the scheduled records that are due, in one packet for each link.
    fn send_due(&mut self, now: Time) {
        for (link, answers) in self.schedule.take_due(now) {
            let mut others = additional_to(&answers, &self.records(link));
            others.retain(|record| !self.schedule.is_recent(now, link, record));
            for record in &others {
                self.schedule.note_sent(now, link, record);
            }
            self.send(link, None, &response(answers, others));
        }
    }

    fn send(&mut self, link: u32, to: Option<SocketAddr>, message: &Message) {
        match message.try_emit() {
            Ok(bytes) => self.out.push_back(Transmit { link, to, bytes }),
            Err(error) => tracing::debug!(%error, link, "mDNS packet not sent"),
        }
    }

    /// Returns the records that the board may answer with on a link: those of the names that it
    /// holds.
    fn records(&self, link: u32) -> Vec<Record> {
        let mut records = match self.phase {
            Phase::Waiting
            | Phase::Probing {
                holds_host: false, ..
            } => return Vec::new(),
            Phase::Probing { .. } => Vec::new(),
            Phase::Announcing(_) | Phase::Quiet => self.names.service_records(),
        };
        records.extend(record::addresses(&self.names.host(), self.addresses(link)));
        if self.answers_for_ring && !self.host().eq_ignore_ascii_case(RING_NAME) {
            let shared = record::addresses(&local(&[RING_NAME]), self.addresses(link));
            records.extend(shared.into_iter().map(|it| Record {
                ttl: RING_TTL,
                ..it
            }));
        }
        if self.answers_for_ring {
            records.extend(self.names.drive_records(self.needs_tls));
        }
        records
    }

    fn link_indexes(&self) -> Vec<u32> {
        self.links.iter().map(|(index, _)| *index).collect()
    }

    fn addresses(&self, link: u32) -> &[IpAddr] {
        let found = self.links.iter().find(|(index, _)| *index == link);
        found.map_or(&[], |(_, addresses)| addresses)
    }

    /// Returns whether an address belongs to the machine that the board runs on.
    fn is_own_address(&self, address: IpAddr) -> bool {
        let announced = self.links.iter().flat_map(|(_, addresses)| addresses);
        let others = self.subnets.values().flatten().map(|(address, _)| address);
        announced.chain(others).any(|own| *own == address)
    }

    fn random_delay(&mut self, range_ms: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.rng.random_range(range_ms))
    }
}

fn response(answers: Vec<Record>, others: Vec<Record>) -> Message {
    Message {
        is_response: true,
        answers,
        others,
        ..Message::default()
    }
}
