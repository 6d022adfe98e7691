//! A network of ZRE peers, as one of them: who is there, what they say, and what to send.
//!
//! Owns no socket and no clock. Each peer dials the other: this one sends over its own connection,
//! and hears over the one that the other opened.
//!
//! ```text
//!            beacon, HELLO           connected: HELLO goes out        HELLO came
//!  (none) ───────────────▶ Dialling ─────────────────────────▶ Open ─────────────▶ present
//!     ▲                       │ refused                          │
//!     ╰───────────────────────┴── farewell · 30 s of silence · a gap in its numbers ──╯
//! ```
//!
//! Start: a beacon a second says that this peer is there. Steady state: whoever is silent for 5 s
//! is asked whether it is there. Distress: a message out of order ends the acquaintance; the next
//! beacon begins it anew. A HELLO of a peer that said one already is that of its next start. End:
//! [`Network::farewell`]. An unknown message, such as Zyre's ELECT, takes its sequence number and
//! is skipped.
//!
//! The table of peers is bounded in bytes, in total and for each source address. When it is full,
//! a HELLO evicts a peer of the heaviest address. A beacon evicts nobody: its source can be forged.
//!
//! Only the address that a beacon or a HELLO comes from is dialled: what a stranger writes into it
//! aims this board at nobody. Source: ZeroMQ RFC 36, and the programs pyre and libzyre.

pub mod once;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::limit;
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_wire::zre::{Beacon, Body, Hello, Message, Uuid};

/// Between two beacons.
const BEACON_PERIOD: Duration = Duration::from_secs(1);
/// A peer that said nothing for so long is asked whether it is there.
const SILENCE_TIME: Duration = Duration::from_secs(5);
/// And is gone after this.
const GONE_TIME: Duration = Duration::from_secs(30);
/// Beacons are ignored for this long if they name an endpoint where no peer answered.
const REFUSED_TIME: Duration = Duration::from_secs(10);
/// Programs disagree on the number after 65,534. A new connection begins anew before that.
const SEQUENCE_MAX: u16 = 60_000;
/// Messages that wait for a connection.
const WAITING_MAX: usize = 64;
/// Bytes of the endpoint, name, groups and headers of one peer. A larger HELLO is refused.
pub const HELLO_BYTES_MAX: usize = 16 * 1_024;
/// A peer counts as at least this many bytes of the table.
const PEER_BYTES_MIN: usize = 1_024;
/// Bytes of the table of peers.
pub const TABLE_BYTES_MAX: usize = limit::ZRE_PEERS_MAX * PEER_BYTES_MIN;
/// Of these, the peers of one source address.
pub const TABLE_BYTES_PER_SOURCE_MAX: usize = TABLE_BYTES_MAX / 4;
/// Peers of one address that are being dialled because of a beacon.
const DIALLED_PER_SOURCE_MAX: usize = limit::ZRE_DIALLED_MAX / 4;

/// This peer.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Its id, drawn at each start.
    pub me: Uuid,
    /// What people call it; ASCII.
    pub name: String,
    /// More about it.
    pub headers: Vec<(String, String)>,
    /// The groups that it is in, from its start to its end.
    pub groups: Vec<String>,
    /// Where it takes connections.
    pub port: u16,
    /// It sends beacons.
    pub beacons: bool,
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Tell the whole network.
    Beacon(Beacon),
    /// Open a connection, with this peer's identity. [`Network::handle_open`] or
    /// [`Network::handle_closed`] says how that went.
    Dial(Uuid, SocketAddr),
    /// Send a message over it.
    Send(Uuid, Vec<Bytes>),
    /// End it.
    HangUp(Uuid),
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A peer is there.
    Enter(Uuid),
    /// It has gone.
    Exit(Uuid, String),
    /// It whispers; one frame at least.
    Whisper(Uuid, Vec<Bytes>),
    /// It shouts in one of this peer's groups.
    Shout(Uuid, String, Vec<Bytes>),
}

/// A peer that is there.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// Its id.
    pub id: Uuid,
    /// Its address.
    pub endpoint: SocketAddr,
    /// What it says of itself, with the groups that it is in now.
    pub hello: &'a Hello,
}

#[derive(Debug)]
struct Peer {
    /// Where it was dialled.
    endpoint: SocketAddr,
    /// Where its HELLO came from; until then, its beacon. It is charged to this address.
    source: IpAddr,
    is_open: bool,
    /// Messages for it until then.
    waiting: Vec<(Body, Vec<Bytes>)>,
    /// The number of the last message that was sent to it.
    sent: u16,
    /// The number of the last message that came from it; none: no HELLO yet.
    received: Option<u16>,
    /// Its answer to the HELLO that it was sent is here.
    is_answered: bool,
    hello: Hello,
    heard: Time,
    asked: Time,
}

impl Peer {
    fn bytes(&self) -> usize {
        table_bytes(&self.hello)
    }
}

/// The machine.
#[derive(Debug)]
pub struct Network {
    settings: Settings,
    peers: Table<Uuid, Peer>,
    /// Endpoints whose connection failed or ended before a HELLO, and when.
    refused: BTreeMap<SocketAddr, Time>,
    /// Unknown or malformed messages since [`Network::take_skipped`].
    skipped: u64,
    next_beacon: Option<Time>,
    outputs: VecDeque<Output>,
    events: VecDeque<Event>,
}

impl Network {
    /// A network that nobody is known in.
    pub fn new(settings: Settings, now: Time) -> Self {
        Network {
            next_beacon: settings.beacons.then_some(now),
            settings,
            peers: Table::new(),
            refused: BTreeMap::new(),
            skipped: 0,
            outputs: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// This peer's id.
    pub fn me(&self) -> Uuid {
        self.settings.me
    }

    /// The peers that are there, in the order of their ids.
    pub fn peers(&self) -> Vec<View<'_>> {
        self.peers.keys().filter_map(|id| self.peer(id)).collect()
    }

    /// A peer that is there.
    pub fn peer(&self, id: &Uuid) -> Option<View<'_>> {
        let peer = self.peers.get(id).filter(|peer| peer.received.is_some())?;
        Some(View {
            id: *id,
            endpoint: peer.endpoint,
            hello: &peer.hello,
        })
    }

    /// The address that a peer's messages come from.
    pub fn source(&self, id: &Uuid) -> Option<IpAddr> {
        self.peers.get(id).map(|peer| peer.source)
    }

    /// The peer was dialled, or has said HELLO.
    pub fn knows(&self, id: &Uuid) -> bool {
        self.peers.contains_key(id)
    }

    /// A datagram at the port of beacons.
    pub fn handle_beacon(&mut self, now: Time, from: IpAddr, bytes: &[u8]) {
        let Some(beacon) = Beacon::read(bytes).filter(|it| it.peer != self.settings.me) else {
            return;
        };
        let known = self.peers.get(&beacon.peer).map(|peer| peer.endpoint.ip());
        let endpoint = SocketAddr::new(from, beacon.port);
        let refused = self.refused.get(&endpoint);
        let is_refused = refused.is_some_and(|at| now.since(*at) < REFUSED_TIME);
        match (beacon.port, known) {
            (0, Some(address)) if address == from => self.forget(&beacon.peer),
            (0, _) | (_, Some(_)) => {}
            (_, None) if is_refused || !self.has_room_for_beacon(from) => {}
            (_, None) => self.dial(now, beacon.peer, endpoint, false),
        }
    }

    /// The connection that was asked for is open. `local` is this board's address on it.
    pub fn handle_open(&mut self, now: Time, id: &Uuid, local: IpAddr) {
        let Some(peer) = self.peers.get_mut(id) else {
            self.outputs.push_back(Output::HangUp(*id));
            return;
        };
        peer.is_open = true;
        peer.sent = 0;
        peer.heard = peer.heard.max(now);
        let endpoint = SocketAddr::new(local, self.settings.port);
        let hello = Hello {
            endpoint: format!("tcp://{endpoint}"),
            groups: self.settings.groups.clone(),
            status: self.settings.groups.len() as u8,
            name: self.settings.name.clone(),
            headers: self.settings.headers.clone(),
        };
        let waiting = std::mem::take(&mut peer.waiting);
        self.send(now, id, Body::Hello(hello), Vec::new());
        for (body, content) in waiting {
            self.send(now, id, body, content);
        }
    }

    /// The connection to that peer could not be opened, or has ended.
    pub fn handle_closed(&mut self, now: Time, id: &Uuid) {
        if let Some(peer) = self.peers.get(id) {
            self.refused.retain(|_, at| now.since(*at) < REFUSED_TIME);
            // A peer that was there may have crashed, and its next start may take the same port.
            let was_present = peer.is_open && peer.received.is_some();
            if !was_present && self.refused.len() < limit::ZRE_PEERS_MAX {
                self.refused.insert(peer.endpoint, now);
            }
            self.lose(id);
        }
    }

    /// A message over a connection of that peer, from this address.
    pub fn handle_message(&mut self, now: Time, id: &Uuid, from: IpAddr, frames: &[Bytes]) {
        let Some((first, content)) = frames.split_first() else {
            return;
        };
        let Some(sequence) = Message::sequence_of(first) else {
            return;
        };
        let body = Message::read(first).ok().map(|message| message.body);
        if let Some(Body::Hello(hello)) = body {
            return self.greet(now, id, from, hello, sequence);
        }
        // Any host can claim an id: beacons publish it.
        let Some(peer) = self.peers.get_mut(id).filter(|peer| peer.source == from) else {
            return;
        };
        let Some(last) = peer.received else {
            return;
        };
        if !follows(last, sequence) {
            return self.forget(id);
        }
        peer.received = Some(sequence);
        peer.heard = now;
        let Some(body) = body else {
            self.skipped += 1;
            return;
        };
        match body {
            Body::Ping => self.send(now, id, Body::PingOk, Vec::new()),
            Body::Whisper if !content.is_empty() => {
                self.events.push_back(Event::Whisper(*id, content.to_vec()));
            }
            Body::Shout(group) if !content.is_empty() && self.settings.groups.contains(&group) => {
                let shout = Event::Shout(*id, group, content.to_vec());
                self.events.push_back(shout);
            }
            Body::Join(group, _) => self.join(id, from, group),
            Body::Leave(group, _) => peer.hello.groups.retain(|it| *it != group),
            Body::Hello(_) | Body::Whisper | Body::Shout(_) | Body::PingOk => {}
        }
    }

    /// Whispers to a peer; false: it is not there.
    pub fn whisper(&mut self, now: Time, to: &Uuid, content: Vec<Bytes>) -> bool {
        let is_there = self.peer(to).is_some();
        if is_there {
            self.send(now, to, Body::Whisper, content);
        }
        is_there
    }

    /// Shouts in a group; returns how many hear it.
    pub fn shout(&mut self, now: Time, group: &str, content: &[Bytes]) -> usize {
        self.shout_each(now, group, |_| Some(content.to_vec()))
    }

    /// Shouts in a group, with the content that `content` gives for each peer; none skips the peer.
    /// Returns the number of peers that it was sent to.
    pub fn shout_each(
        &mut self,
        now: Time,
        group: &str,
        content: impl Fn(&Uuid) -> Option<Vec<Bytes>>,
    ) -> usize {
        let is_in = |view: &View<'_>| view.hello.groups.iter().any(|it| it == group);
        let peers = self.peers().into_iter().filter(is_in);
        let shouts = peers.filter_map(|view| Some((view.id, content(&view.id)?)));
        let shouts: Vec<_> = shouts.collect();
        let count = shouts.len();
        for (id, content) in shouts {
            self.send(now, &id, Body::Shout(group.to_owned()), content);
        }
        count
    }

    /// This peer goes: the others are told at once.
    pub fn farewell(&mut self) -> Option<Beacon> {
        self.next_beacon = None;
        let peer = self.settings.me;
        self.settings.beacons.then_some(Beacon { peer, port: 0 })
    }

    /// Does what is due.
    pub fn handle_timeout(&mut self, now: Time) {
        if self.next_beacon.is_some_and(|at| at <= now) {
            self.next_beacon = Some(now + BEACON_PERIOD);
            let (peer, port) = (self.settings.me, self.settings.port);
            self.outputs
                .push_back(Output::Beacon(Beacon { peer, port }));
        }
        let silent = |peer: &Peer| now.since(peer.heard);
        let all = self.peers.iter();
        let gone = all.clone().filter(|(_, peer)| silent(peer) >= GONE_TIME);
        let gone: Vec<Uuid> = gone.map(|(id, _)| *id).collect();
        let quiet =
            |peer: &Peer| silent(peer) >= SILENCE_TIME && now.since(peer.asked) >= SILENCE_TIME;
        let asked = all.filter(|(_, peer)| peer.is_open && quiet(peer));
        let asked: Vec<Uuid> = asked.map(|(id, _)| *id).collect();
        for id in gone {
            self.forget(&id);
        }
        for id in asked {
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.asked = now;
                self.send(now, &id, Body::Ping, Vec::new());
            }
        }
    }

    /// When [`Network::handle_timeout`] is due next.
    pub fn poll_timeout(&self) -> Option<Time> {
        let due = |peer: &Peer| {
            let ask = peer.heard.max(peer.asked) + SILENCE_TIME;
            let gone = peer.heard + GONE_TIME;
            if peer.is_open { ask.min(gone) } else { gone }
        };
        let peers = self.peers.iter().map(|(_, peer)| due(peer));
        peers.chain(self.next_beacon).min()
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The next thing that happened.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// The number of unknown or malformed messages of peers since the last call.
    pub fn take_skipped(&mut self) -> u64 {
        std::mem::take(&mut self.skipped)
    }

    fn has_room_for_beacon(&self, from: IpAddr) -> bool {
        let dialling = self.peers.values().filter(|peer| !peer.is_open);
        let of_source = dialling.clone().filter(|peer| peer.source == from);
        if dialling.count() >= limit::ZRE_DIALLED_MAX || of_source.count() >= DIALLED_PER_SOURCE_MAX
        {
            return false;
        }
        let used = self.bytes_by_source(None);
        used.values().sum::<usize>() + PEER_BYTES_MIN <= TABLE_BYTES_MAX
            && used.get(&from).unwrap_or(&0) + PEER_BYTES_MIN <= TABLE_BYTES_PER_SOURCE_MAX
    }

    fn bytes_by_source(&self, except: Option<&Uuid>) -> BTreeMap<IpAddr, usize> {
        let mut used = BTreeMap::new();
        for (_, peer) in self.peers.iter().filter(|(id, _)| Some(*id) != except) {
            *used.entry(peer.source).or_default() += peer.bytes();
        }
        used
    }

    /// Makes room for the peer `id` to take `bytes` bytes of the table, at the cost of heavier
    /// sources. Returns false if there is none.
    fn make_room(&mut self, id: &Uuid, from: IpAddr, bytes: usize) -> bool {
        loop {
            let used = self.bytes_by_source(Some(id));
            let wanted = used.get(&from).unwrap_or(&0) + bytes;
            if bytes > HELLO_BYTES_MAX || wanted > TABLE_BYTES_PER_SOURCE_MAX {
                return false;
            }
            if used.values().sum::<usize>() + bytes <= TABLE_BYTES_MAX {
                return true;
            }
            let weight = |peer: &Peer| used.get(&peer.source).copied().unwrap_or_default();
            let others = self.peers.iter().filter(|(other, _)| *other != id);
            let heavier = others.filter(|(_, peer)| weight(peer) > wanted);
            let heaviest = heavier.max_by_key(|(_, peer)| (weight(peer), peer.bytes()));
            let Some(victim) = heaviest.map(|(id, _)| *id) else {
                return false;
            };
            self.forget(&victim);
        }
    }

    /// Adds a group to a peer's list, if the list and the table have room.
    fn join(&mut self, id: &Uuid, from: IpAddr, group: String) {
        let Some(mut hello) = self.peers.get(id).map(|peer| peer.hello.clone()) else {
            return;
        };
        if hello.groups.contains(&group) || hello.groups.len() >= limit::ZRE_LIST_MAX {
            return;
        }
        hello.groups.push(group);
        if self.make_room(id, from, table_bytes(&hello))
            && let Some(peer) = self.peers.get_mut(id)
        {
            peer.hello = hello;
        }
    }

    fn dial(&mut self, now: Time, id: Uuid, endpoint: SocketAddr, is_answered: bool) {
        let peer = Peer {
            endpoint,
            source: endpoint.ip(),
            is_open: false,
            waiting: Vec::new(),
            sent: 0,
            received: None,
            is_answered,
            hello: Hello::default(),
            heard: now,
            asked: now,
        };
        self.peers.insert(id, peer);
        self.outputs.push_back(Output::Dial(id, endpoint));
    }

    /// A peer says HELLO: for the first time, in answer to ours, or in its next start.
    fn greet(&mut self, now: Time, id: &Uuid, from: IpAddr, hello: Hello, sequence: u16) {
        if *id == self.settings.me {
            return;
        }
        let port = hello.endpoint.rsplit(':').next();
        let Some(port) = port
            .and_then(|port| port.parse().ok())
            .filter(|port| *port != 0)
        else {
            return;
        };
        let known = self.peers.get(id);
        let is_taken = known.is_some_and(|peer| peer.received.is_some() && peer.source != from);
        if is_taken || !self.make_room(id, from, table_bytes(&hello)) {
            return;
        }
        if self.peers.get(id).is_some_and(|peer| peer.is_answered) {
            self.forget(id);
        }
        // A HELLO is sent only once, and its source cannot be forged, so no back-off applies.
        if !self.peers.contains_key(id) {
            self.dial(now, *id, SocketAddr::new(from, port), true);
        }
        let Some(peer) = self.peers.get_mut(id) else {
            return;
        };
        let is_new = peer.received.is_none();
        peer.source = from;
        peer.is_answered = true;
        peer.received = Some(sequence);
        peer.heard = now;
        peer.hello = hello;
        if is_new {
            self.events.push_back(Event::Enter(*id));
            self.ping_predecessor(now, id, SocketAddr::new(from, port));
        }
    }

    /// A new peer at the endpoint of another suggests that their host lost power and restarted. It
    /// then resets the old connection at the first message, which removes the old peer.
    fn ping_predecessor(&mut self, now: Time, id: &Uuid, endpoint: SocketAddr) {
        let others = self.peers.iter().filter(|(other, _)| *other != id);
        let there = others.filter(|(_, peer)| peer.is_open && peer.endpoint == endpoint);
        let silent = there.filter(|(_, peer)| now.since(peer.heard) >= BEACON_PERIOD);
        if let Some((&old, _)) = silent.min_by_key(|(_, peer)| peer.asked) {
            self.send(now, &old, Body::Ping, Vec::new());
        }
    }

    fn send(&mut self, now: Time, id: &Uuid, body: Body, content: Vec<Bytes>) {
        let Some(peer) = self.peers.get_mut(id) else {
            return;
        };
        if peer.sent >= SEQUENCE_MAX && peer.is_open {
            // The other end forgets this one with the connection, and says HELLO again.
            (peer.is_open, peer.is_answered) = (false, false);
            let endpoint = peer.endpoint;
            self.outputs.push_back(Output::HangUp(*id));
            self.outputs.push_back(Output::Dial(*id, endpoint));
        }
        let Some(peer) = self.peers.get_mut(id) else {
            return;
        };
        if !peer.is_open {
            if peer.waiting.len() < WAITING_MAX {
                peer.waiting.push((body, content));
            }
            return;
        }
        peer.sent += 1;
        peer.asked = peer.asked.max(now);
        let first = Message {
            sequence: peer.sent,
            body,
        };
        let mut frames = vec![first.emit()];
        frames.extend(content);
        self.outputs.push_back(Output::Send(*id, frames));
    }

    /// Ends the acquaintance.
    fn forget(&mut self, id: &Uuid) {
        if self.peers.contains_key(id) {
            self.outputs.push_back(Output::HangUp(*id));
        }
        self.lose(id);
    }

    fn lose(&mut self, id: &Uuid) {
        if let Some(peer) = self.peers.remove(id)
            && peer.received.is_some()
        {
            self.events.push_back(Event::Exit(*id, peer.hello.name));
        }
    }
}

/// The bytes of the table that a peer with this HELLO takes.
fn table_bytes(hello: &Hello) -> usize {
    let headers = hello.headers.iter().flat_map(|(name, value)| [name, value]);
    let texts = headers.chain(&hello.groups);
    let texts = texts.chain([&hello.endpoint, &hello.name]);
    let bytes: usize = texts.map(|text| size_of::<String>() + text.len()).sum();
    bytes.max(PEER_BYTES_MIN)
}

/// One program counts up to 65,534 and another up to 65,535 before it begins again with 0.
fn follows(last: u16, next: u16) -> bool {
    next == last.wrapping_add(1) || (last == u16::MAX - 1 && next == 0)
}
