//! The multicast DNS machine: a phone that knows no UPnP finds the page by a name.
//!
//! Start: the board's own name, `NAME.local`, is asked for three times; if another device has it,
//! the next is tried, `NAME-2.local`. Steady state: the name, the page as an `_http._tcp` service,
//! and for one board of a ring `roundel.local` are announced twice and then only told to who asks:
//! on a quiet LAN nothing is sent and nobody is woken. Distress: another device that claims the
//! name later gets it, and this one looks for a new one. End: what was told is taken back.
//!
//! `roundel.local` is a name that boards share: they agree on who answers for it (the live board
//! with the lowest id), and nobody claims it first.
//!
//! Unicast replies go only to addresses on the link of the query, and `limiter` bounds all replies.
//!
//! Source: RFC 6762, RFC 6763 (DNS-based service discovery).

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use roundel_base::time::Time;
use roundel_wire::mdns::{Asked, Data, Kind, LABEL_BYTES_MAX, Message, Record, is_same};

use limiter::Limiter;

mod limiter;
#[cfg(test)]
mod tests;

/// The port of multicast DNS.
pub const PORT: u16 = 5353;
/// The name of the whole ring.
pub const RING_NAME: &str = "roundel";
/// Between two probes, and how many there are (RFC 6762 §8.1).
const PROBE_PERIOD: Duration = Duration::from_millis(250);
const PROBES: u32 = 3;
/// Between two announcements, and how many there are (§8.3).
const ANNOUNCE_PERIOD: Duration = Duration::from_secs(1);
const ANNOUNCEMENTS: u32 = 2;
/// Seconds for which names of hosts hold, and everything else (§10).
const HOST_TTL: u32 = 120;
const OTHER_TTL: u32 = 4_500;
/// The same for clients that know plain DNS only (§6.7).
const LEGACY_TTL: u32 = 10;
/// Names tried one after the other.
const NAMES_MAX: u32 = 99;

/// What the page is announced as.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The board's name.
    pub name: String,
    /// The port of the page.
    pub port: u16,
    /// Its path.
    pub path: &'static str,
}

/// One interface, by its index, with our addresses there.
pub type Link = (u32, Vec<IpAddr>);

/// A network that an interface reaches without a router: an address in it and the prefix length.
pub type Subnet = (IpAddr, u8);

/// What to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// By which interface.
    pub link: u32,
    /// To whom; none: to the group.
    pub to: Option<SocketAddr>,
    /// The packet.
    pub bytes: Vec<u8>,
}

/// How far it is with its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// There is no network.
    Waiting,
    Probing(u32),
    Announcing(u32),
    /// Told; from here on it answers.
    Quiet,
}

/// The machine.
#[derive(Debug)]
pub struct Responder {
    settings: Settings,
    /// How many devices had the name before.
    number: u32,
    links: Vec<Link>,
    /// By interface index.
    subnets: BTreeMap<u32, Vec<Subnet>>,
    limiter: Limiter,
    /// It answers for the ring.
    speaks: bool,
    phase: Phase,
    due: Option<Time>,
    out: VecDeque<Transmit>,
}

fn local(name: &str) -> Vec<String> {
    vec![name.to_owned(), "local".to_owned()]
}

fn below(first: &[&str]) -> Vec<String> {
    first
        .iter()
        .chain(&["local"])
        .map(|&it| it.to_owned())
        .collect()
}

fn contains((network, bits): Subnet, address: IpAddr) -> bool {
    let common_bits = match (network, address) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return false,
    };
    common_bits >= u32::from(bits)
}

impl Responder {
    /// One that knows of no network.
    pub fn new(settings: Settings) -> Self {
        Responder {
            settings,
            number: 1,
            links: Vec::new(),
            subnets: BTreeMap::new(),
            limiter: Limiter::default(),
            speaks: false,
            phase: Phase::Waiting,
            due: None,
            out: VecDeque::new(),
        }
    }

    /// The first label of the board's host name; a dot would make two of it. A long name is cut to
    /// make room for the number that resolves a conflict.
    pub fn host(&self) -> String {
        let suffix = match self.number {
            1 => String::new(),
            number => format!("-{number}"),
        };
        let mut name = self.settings.name.replace('.', "-");
        while name.len() + suffix.len() > LABEL_BYTES_MAX {
            name.pop();
        }
        name + &suffix
    }

    /// Sets the subnets of each interface. One that is not listed is assumed to have the usual
    /// prefix lengths around its addresses: 24 bits for IPv4 and 64 for IPv6.
    pub fn handle_subnets(&mut self, subnets: BTreeMap<u32, Vec<Subnet>>) {
        self.subnets = subnets;
    }

    fn is_on_link(&self, link: u32, ours: &[IpAddr], source: IpAddr) -> bool {
        let is_link_local = match source {
            IpAddr::V4(v4) => v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_unicast_link_local(),
        };
        let usual = |at: &IpAddr| (*at, if at.is_ipv4() { 24 } else { 64 });
        is_link_local
            || match self.subnets.get(&link) {
                Some(subnets) => subnets.iter().any(|subnet| contains(*subnet, source)),
                None => ours.iter().any(|at| contains(usual(at), source)),
            }
    }

    /// These are the interfaces from here on.
    pub fn handle_links(&mut self, now: Time, links: Vec<Link>) {
        if links == self.links {
            return;
        }
        self.links = links;
        match self.links.is_empty() {
            true => (self.phase, self.due) = (Phase::Waiting, None),
            false => self.probe(now),
        }
    }

    /// This board answers for the ring, or another does.
    pub fn handle_speaker(&mut self, now: Time, speaks: bool) {
        if self.speaks == speaks {
            return;
        }
        self.speaks = speaks;
        // Whoever speaks next says so itself: nothing is taken back, or the name would be gone.
        if speaks && self.phase == Phase::Quiet {
            self.announce(now, ANNOUNCEMENTS);
        }
    }

    /// The board stops: whoever remembers its names forgets them.
    pub fn handle_stop(&mut self) {
        if matches!(self.phase, Phase::Announcing(_) | Phase::Quiet) {
            self.tell_all(true);
        }
        (self.phase, self.due) = (Phase::Waiting, None);
    }

    /// When [`Responder::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.due
    }

    /// What to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.out.pop_front()
    }

    /// Time passes.
    pub fn handle_timeout(&mut self, now: Time) {
        if self.due.is_none_or(|due| due > now) {
            return;
        }
        match self.phase {
            Phase::Probing(left) if left > 0 => self.ask_for_name(now, left - 1),
            Phase::Probing(_) => self.announce(now, ANNOUNCEMENTS),
            Phase::Announcing(left) => self.announce(now, left),
            Phase::Waiting | Phase::Quiet => self.due = None,
        }
    }

    fn probe(&mut self, now: Time) {
        self.ask_for_name(now, PROBES - 1);
    }

    fn ask_for_name(&mut self, now: Time, left: u32) {
        self.phase = Phase::Probing(left);
        self.due = Some(now + PROBE_PERIOD);
        let name = local(&self.host());
        for (link, addresses) in self.links.clone() {
            let message = Message {
                questions: vec![Asked {
                    name: name.clone(),
                    kind: Kind::Any,
                    unicast: true,
                }],
                others: self.addresses_of(&name, &addresses, HOST_TTL),
                ..Message::default()
            };
            self.send(link, None, &message);
        }
    }

    fn announce(&mut self, now: Time, left: u32) {
        if left == 0 {
            (self.phase, self.due) = (Phase::Quiet, None);
            return;
        }
        self.phase = Phase::Announcing(left - 1);
        self.due = Some(now + ANNOUNCE_PERIOD);
        self.tell_all(false);
    }

    /// Tells everything to everybody, or takes it back.
    fn tell_all(&mut self, ends: bool) {
        for (link, addresses) in self.links.clone() {
            let mut answers = self.records(&addresses);
            if ends {
                answers.iter_mut().for_each(|record| record.ttl = 0);
            }
            let message = Message {
                is_response: true,
                answers,
                ..Message::default()
            };
            self.send(link, None, &message);
        }
    }

    fn send(&mut self, link: u32, to: Option<SocketAddr>, message: &Message) {
        match message.try_emit() {
            Ok(bytes) => self.out.push_back(Transmit { link, to, bytes }),
            Err(error) => tracing::debug!(%error, link, "mDNS packet not sent"),
        }
    }

    fn addresses_of(&self, name: &[String], addresses: &[IpAddr], ttl: u32) -> Vec<Record> {
        let record = |data| Record {
            name: name.to_vec(),
            ttl,
            unique: false,
            data,
        };
        addresses
            .iter()
            .map(|it| record(Data::Address(*it)))
            .collect()
    }

    /// Everything that is true on a link.
    fn records(&self, addresses: &[IpAddr]) -> Vec<Record> {
        let (host, name) = (local(&self.host()), self.settings.name.as_str());
        let record = |name: &[String], ttl, unique, data| Record {
            name: name.to_vec(),
            ttl,
            unique,
            data,
        };
        let service = below(&["_http", "_tcp"]);
        let page = below(&[name, "_http", "_tcp"]);
        let all = below(&["_services", "_dns-sd", "_udp"]);
        let mut records = self.addresses_of(&host, addresses, HOST_TTL);
        if self.speaks {
            records.extend(self.addresses_of(&local(RING_NAME), addresses, HOST_TTL));
        }
        records.iter_mut().for_each(|record| record.unique = true);
        let at = Data::Service {
            host,
            port: self.settings.port,
        };
        let path = Data::Text(format!("path={}", self.settings.path));
        records.extend([
            record(&service, OTHER_TTL, false, Data::Pointer(page.clone())),
            record(&all, OTHER_TTL, false, Data::Pointer(service)),
            record(&page, HOST_TTL, true, at),
            record(&page, OTHER_TTL, true, path),
        ]);
        records
    }

    /// A packet came by a link.
    pub fn handle_datagram(&mut self, now: Time, link: u32, from: SocketAddr, bytes: &[u8]) {
        let links = self.links.iter().find(|(index, _)| *index == link);
        let Some((_, addresses)) = links.cloned() else {
            return;
        };
        let Ok(message) = Message::parse(bytes) else {
            return;
        };
        if addresses.contains(&from.ip()) && from.port() == PORT {
            // Its own, or another program's on this board.
            return;
        }
        match message.is_response {
            true => self.heed(now, &message, &addresses),
            false => self.answer(now, link, from, &message, &addresses),
        }
    }

    /// Another device says that it has the name: it keeps it.
    fn heed(&mut self, now: Time, message: &Message, ours: &[IpAddr]) {
        let mine = local(&self.host());
        let is_theirs = |record: &Record| {
            let claims = is_same(&record.name, &mine) && record.ttl > 0;
            claims && matches!(record.data, Data::Address(at) if !ours.contains(&at))
        };
        let mut told = message.answers.iter().chain(&message.others);
        // Our own addresses on other links of the same network come back as well.
        let own = |record: &Record| {
            let all = self.links.iter().flat_map(|(_, addresses)| addresses);
            let mut all = all.map(|it| Data::Address(*it));
            all.any(|data| data == record.data)
        };
        if told.any(|record| is_theirs(record) && !own(record)) && self.number < NAMES_MAX {
            self.number += 1;
            self.probe(now);
        }
    }

    fn answer(&mut self, now: Time, link: u32, from: SocketAddr, asked: &Message, ours: &[IpAddr]) {
        let is_legacy = from.port() != PORT;
        let is_on_link = self.is_on_link(link, ours, from.ip());
        // A plain DNS client hears unicast only, and that must not leave the link (§5.5).
        if !matches!(self.phase, Phase::Announcing(_) | Phase::Quiet) || is_legacy && !is_on_link {
            return;
        }
        // A host in another subnet of the same link hears a multicast reply (§11).
        let wants_unicast = asked.questions.iter().all(|question| question.unicast);
        let alone = is_legacy || wants_unicast && is_on_link;
        let records = self.records(ours);
        let mut answers = answers_to(asked, &records);
        if !alone {
            let is_probe = !asked.others.is_empty();
            answers.retain(|record| self.limiter.admit_multicast(now, link, record, is_probe));
        }
        if answers.is_empty() || alone && !self.limiter.admit_unicast(now, from.ip()) {
            return;
        }
        let others = records
            .into_iter()
            .filter(|it| goes_with(it, &answers))
            .collect();
        let mut reply = Message {
            is_response: true,
            answers,
            others,
            ..Message::default()
        };
        if is_legacy {
            (reply.id, reply.questions) = (asked.id, asked.questions.clone());
            for record in reply.answers.iter_mut().chain(&mut reply.others) {
                (record.unique, record.ttl) = (false, record.ttl.min(LEGACY_TTL));
            }
        }
        self.send(link, alone.then_some(from), &reply);
    }
}

/// The records that answer a query, each once, without those that its sender already has.
fn answers_to(asked: &Message, records: &[Record]) -> Vec<Record> {
    let mut answers: Vec<Record> = Vec::new();
    for question in &asked.questions {
        let named = records
            .iter()
            .filter(|it| is_same(&it.name, &question.name));
        let wanted =
            |it: &&Record| question.kind == Kind::Any || it.data.kind() == Some(question.kind);
        let mut found: Vec<Record> = named.clone().filter(wanted).cloned().collect();
        if let Some(first) = named
            .clone()
            .next()
            .filter(|it| found.is_empty() && it.unique)
        {
            // There is no such record, and nobody needs to wait for one.
            found.push(Record {
                data: Data::Only(named.filter_map(|it| it.data.kind()).collect()),
                ..first.clone()
            });
        }
        found.retain(|record| !answers.contains(record));
        answers.extend(found);
    }
    answers.retain(|record| {
        !asked.answers.iter().any(|it| {
            is_same(&it.name, &record.name) && it.data == record.data && it.ttl >= record.ttl / 2
        })
    });
    answers
}

/// Whoever was answered so asks for this next.
fn goes_with(record: &Record, answers: &[Record]) -> bool {
    let leads = |answer: &Record| match &answer.data {
        Data::Pointer(to) => is_same(to, &record.name),
        Data::Service { host, .. } => is_same(host, &record.name),
        _ => false,
    };
    !answers.contains(record) && answers.iter().any(leads)
}
