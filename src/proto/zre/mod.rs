//! One peer of a ZRE network: tracks the other peers, reports their messages and decides what to
//! send.
//!
//! The machine owns no socket or clock. Each peer dials the other: this one sends on the connection
//! that it opened, and receives on the one that the other opened.
//!
//! ```text
//!            beacon, HELLO           connected: HELLO sent            HELLO received
//!  (none) ───────────────▶ Dialling ─────────────────────────▶ Open ─────────────▶ present
//!     ▲                       │ refused                          │
//!     ╰───────────────────────┴── farewell · 30 s of silence · sequence gap ──────────╯
//! ```
//!
//! This peer broadcasts a beacon every second until [`Network::farewell`]. A peer that is silent
//! for 5 s is pinged. A message out of sequence removes the peer until its next beacon. A second
//! HELLO from a peer means that it has restarted. An unknown message, such as Zyre's ELECT,
//! consumes its sequence number and is skipped.
//!
//! Only the source address of a beacon or HELLO is dialled, so the content of a message cannot
//! direct this board at a third party. Source: ZeroMQ RFC 36, and the implementations pyre and
//! libzyre.

pub mod once;
mod quota;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use quota::table_bytes;
use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_wire::zre::{Beacon, Body, Hello, Message, Uuid};

/// The interval between beacons.
const BEACON_PERIOD: Duration = Duration::from_secs(1);
/// A peer that is silent for this long is pinged.
const PING_AFTER: Duration = Duration::from_secs(5);
/// A peer that is silent for this long is removed.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);
/// Beacons are ignored for this long if they name an endpoint where no peer answered.
const REDIAL_BACKOFF: Duration = Duration::from_secs(10);
/// Implementations disagree on the sequence number after 65,534, so the connection is reopened at
/// this one.
const SEQUENCE_MAX: u16 = 60_000;
/// The limit on messages queued for a peer whose connection is not open yet.
const WAITING_MAX: usize = 64;
/// The limit on the endpoint, name, groups and headers of one peer, in bytes. A larger HELLO is
/// refused.
pub const HELLO_BYTES_MAX: usize = 16 * 1_024;
/// A peer counts as at least this many bytes of the table.
const PEER_BYTES_MIN: usize = 1_024;
/// The capacity of the peer table in bytes.
pub const TABLE_BYTES_MAX: usize = limit::ZRE_PEERS_MAX * PEER_BYTES_MIN;
/// The share of the peer table that one source address may use.
pub const TABLE_BYTES_PER_SOURCE_MAX: usize = TABLE_BYTES_MAX / 4;
/// The limit on pending dials to one address that beacons can cause.
const DIALLED_PER_SOURCE_MAX: usize = limit::ZRE_DIALLED_MAX / 4;

/// The configuration of the local peer.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The peer's UUID, generated at each start.
    pub me: Uuid,
    /// The peer's display name; ASCII.
    pub name: String,
    /// The headers sent in HELLO.
    pub headers: Vec<(String, String)>,
    /// The groups that the peer belongs to from its start.
    pub groups: Vec<String>,
    /// The TCP port on which the peer accepts connections.
    pub port: u16,
    /// Whether to send beacons.
    pub beacons: bool,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Broadcast this beacon.
    Beacon(Beacon),
    /// Open a connection, using the local peer's identity. Report the result with
    /// [`Network::handle_open`] or [`Network::handle_closed`].
    Dial(Uuid, SocketAddr),
    /// Send a message on the connection to this peer.
    Send(Uuid, Vec<Bytes>),
    /// Close the connection to this peer.
    HangUp(Uuid),
}

/// An event for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A peer has entered the network.
    Enter(Uuid),
    /// The peer with this id and name has left.
    Exit(Uuid, String),
    /// A peer sent a direct message of at least one frame.
    Whisper(Uuid, Vec<Bytes>),
    /// A peer sent a message to one of the local peer's groups.
    Shout(Uuid, String, Vec<Bytes>),
}

/// A peer that is present.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The peer's UUID.
    pub id: Uuid,
    /// The address at which the peer was dialled.
    pub endpoint: SocketAddr,
    /// The peer's HELLO, updated with its current groups.
    pub hello: &'a Hello,
}

#[derive(Debug)]
struct Peer {
    /// The address that was dialled.
    endpoint: SocketAddr,
    /// The source address of the peer's HELLO, or of its beacon until then. The peer counts against
    /// this address's quota.
    source: IpAddr,
    is_open: bool,
    /// Messages queued until the connection is open.
    waiting: Vec<(Body, Vec<Bytes>)>,
    /// The sequence number of the last message sent.
    sent: u16,
    /// The sequence number of the last message received; `None` before the peer's HELLO.
    received: Option<u16>,
    /// The peer's HELLO in reply to ours has arrived.
    is_answered: bool,
    hello: Hello,
    last_received: Time,
    last_sent: Time,
}

impl Peer {
    fn bytes(&self) -> usize {
        table_bytes(&self.hello)
    }
}

/// The local peer and its table of remote peers.
#[derive(Debug)]
pub struct Network {
    settings: Settings,
    peers: BTreeMap<Uuid, Peer>,
    /// Endpoints whose connection failed or ended before a HELLO, and when.
    refused: BTreeMap<SocketAddr, Time>,
    /// Unknown or malformed messages since [`Network::take_skipped`].
    skipped: u64,
    next_beacon: Option<Time>,
    outputs: VecDeque<Output>,
    events: VecDeque<Event>,
}

impl Network {
    /// Creates the state without any known peers.
    pub fn new(settings: Settings, now: Time) -> Self {
        Network {
            next_beacon: settings.beacons.then_some(now),
            settings,
            peers: BTreeMap::new(),
            refused: BTreeMap::new(),
            skipped: 0,
            outputs: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Returns the local peer's UUID.
    pub fn me(&self) -> Uuid {
        self.settings.me
    }

    /// Returns the peers that are present, ordered by id.
    pub fn peers(&self) -> Vec<View<'_>> {
        self.peers.keys().filter_map(|id| self.peer(id)).collect()
    }

    /// Returns a peer if it is present.
    pub fn peer(&self, id: &Uuid) -> Option<View<'_>> {
        let peer = self.peers.get(id).filter(|peer| peer.received.is_some())?;
        Some(View {
            id: *id,
            endpoint: peer.endpoint,
            hello: &peer.hello,
        })
    }

    /// Returns the source address of a peer's messages.
    pub fn source(&self, id: &Uuid) -> Option<IpAddr> {
        self.peers.get(id).map(|peer| peer.source)
    }

    /// Returns whether the peer has been dialled or has sent a HELLO.
    pub fn knows(&self, id: &Uuid) -> bool {
        self.peers.contains_key(id)
    }

    /// Handles a datagram received on the beacon port.
    pub fn handle_beacon(&mut self, now: Time, from: IpAddr, bytes: &[u8]) {
        let Some(beacon) = Beacon::read(bytes).filter(|it| it.peer != self.settings.me) else {
            return;
        };
        let known = self.peers.get(&beacon.peer).map(|peer| peer.endpoint.ip());
        let endpoint = SocketAddr::new(from, beacon.port);
        let refused = self.refused.get(&endpoint);
        let is_refused = refused.is_some_and(|at| now.since(*at) < REDIAL_BACKOFF);
        match (beacon.port, known) {
            (0, Some(address)) if address == from => self.disconnect(&beacon.peer),
            (0, _) | (_, Some(_)) => {}
            (_, None) if is_refused || !self.has_room_for_beacon(from) => {}
            (_, None) => self.dial(now, beacon.peer, endpoint, false),
        }
    }

    /// Handles a successful dial. `local` is this board's address on the connection.
    pub fn handle_open(&mut self, now: Time, id: &Uuid, local: IpAddr) {
        let Some(peer) = self.peers.get_mut(id) else {
            self.outputs.push_back(Output::HangUp(*id));
            return;
        };
        peer.is_open = true;
        peer.sent = 0;
        peer.last_received = peer.last_received.max(now);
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

    /// Handles a failed dial or a closed connection.
    pub fn handle_closed(&mut self, now: Time, id: &Uuid) {
        if let Some(peer) = self.peers.get(id) {
            self.refused.retain(|_, at| now.since(*at) < REDIAL_BACKOFF);
            // A peer that was present may have crashed and may restart on the same port, so do not
            // back off.
            let was_present = peer.is_open && peer.received.is_some();
            if !was_present && self.refused.len() < limit::ZRE_PEERS_MAX {
                self.refused.insert(peer.endpoint, now);
            }
            self.remove_peer(id);
        }
    }

    /// Handles a message from a peer's connection, which has the source address `from`.
    pub fn handle_message(&mut self, now: Time, id: &Uuid, from: IpAddr, frames: &[Bytes]) {
        let Some((first, content)) = frames.split_first() else {
            return;
        };
        let Some(sequence) = Message::sequence_of(first) else {
            return;
        };
        let body = Message::read(first).ok().map(|message| message.body);
        if let Some(Body::Hello(hello)) = body {
            return self.handle_hello(now, id, from, hello, sequence);
        }
        // Check the source address, because beacons publish the id and any host can claim it.
        let Some(peer) = self.peers.get_mut(id).filter(|peer| peer.source == from) else {
            return;
        };
        let Some(last) = peer.received else {
            return;
        };
        if !follows(last, sequence) {
            return self.disconnect(id);
        }
        peer.received = Some(sequence);
        peer.last_received = now;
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

    /// Joins a group for the rest of the peer's lifetime, unless its list of groups is full.
    pub fn join_group(&mut self, now: Time, group: &str) {
        let groups = &mut self.settings.groups;
        if groups.iter().any(|it| it == group) || groups.len() >= limit::ZRE_LIST_MAX {
            return;
        }
        groups.push(group.to_owned());
        let status = groups.len() as u8;
        // The others learn it from the HELLO.
        let open = self.peers.iter().filter(|(_, peer)| peer.is_open);
        for id in Vec::from_iter(open.map(|(id, _)| *id)) {
            self.send(now, &id, Body::Join(group.to_owned(), status), Vec::new());
        }
    }

    /// Sends a direct message to a peer. Returns false if the peer is not present.
    pub fn whisper(&mut self, now: Time, to: &Uuid, content: Vec<Bytes>) -> bool {
        let is_present = self.peer(to).is_some();
        if is_present {
            self.send(now, to, Body::Whisper, content);
        }
        is_present
    }

    /// Sends a message to a group, and returns the number of recipients.
    pub fn shout(&mut self, now: Time, group: &str, content: &[Bytes]) -> usize {
        self.shout_each(now, group, |_| Some(content.to_vec()))
    }

    /// Sends a message to a group, with the content that `content` returns for each peer; `None`
    /// skips the peer. Returns the number of recipients.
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

    /// Stops sending beacons. Returns the final beacon that announces the departure, if beacons are
    /// enabled.
    pub fn farewell(&mut self) -> Option<Beacon> {
        self.next_beacon = None;
        let peer = self.settings.me;
        self.settings.beacons.then_some(Beacon { peer, port: 0 })
    }

    /// Sends the beacon and the pings that are due, and removes expired peers.
    pub fn handle_timeout(&mut self, now: Time) {
        if self.next_beacon.is_some_and(|at| at <= now) {
            self.next_beacon = Some(now + BEACON_PERIOD);
            let (peer, port) = (self.settings.me, self.settings.port);
            self.outputs
                .push_back(Output::Beacon(Beacon { peer, port }));
        }
        let silent = |peer: &Peer| now.since(peer.last_received);
        let all = self.peers.iter();
        let expired = all.clone().filter(|(_, peer)| silent(peer) >= PEER_TIMEOUT);
        let expired: Vec<Uuid> = expired.map(|(id, _)| *id).collect();
        let quiet =
            |peer: &Peer| silent(peer) >= PING_AFTER && now.since(peer.last_sent) >= PING_AFTER;
        let to_ping = all.filter(|(_, peer)| peer.is_open && quiet(peer));
        let to_ping: Vec<Uuid> = to_ping.map(|(id, _)| *id).collect();
        for id in expired {
            self.disconnect(&id);
        }
        for id in to_ping {
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.last_sent = now;
                self.send(now, &id, Body::Ping, Vec::new());
            }
        }
    }

    /// Returns when [`Network::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let due = |peer: &Peer| {
            let ping = peer.last_received.max(peer.last_sent) + PING_AFTER;
            let expired = peer.last_received + PEER_TIMEOUT;
            if peer.is_open {
                ping.min(expired)
            } else {
                expired
            }
        };
        let peers = self.peers.values().map(due);
        peers.chain(self.next_beacon).min()
    }

    /// Returns the next action.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Returns the number of unknown or malformed messages from peers since the last call.
    pub fn take_skipped(&mut self) -> u64 {
        std::mem::take(&mut self.skipped)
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
            last_received: now,
            last_sent: now,
        };
        self.peers.insert(id, peer);
        self.outputs.push_back(Output::Dial(id, endpoint));
    }

    /// Handles a HELLO: a first contact, a reply to ours, or a restart of the peer.
    fn handle_hello(&mut self, now: Time, id: &Uuid, from: IpAddr, hello: Hello, sequence: u16) {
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
            self.disconnect(id);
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
        peer.last_received = now;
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
        let same_endpoint = others.filter(|(_, peer)| peer.is_open && peer.endpoint == endpoint);
        let silent =
            same_endpoint.filter(|(_, peer)| now.since(peer.last_received) >= BEACON_PERIOD);
        if let Some((&old, _)) = silent.min_by_key(|(_, peer)| peer.last_sent) {
            self.send(now, &old, Body::Ping, Vec::new());
        }
    }

    fn send(&mut self, now: Time, id: &Uuid, body: Body, content: Vec<Bytes>) {
        let Some(peer) = self.peers.get_mut(id) else {
            return;
        };
        if peer.sent >= SEQUENCE_MAX && peer.is_open {
            // The peer drops its state for us with the connection, and sends a new HELLO.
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
        peer.last_sent = peer.last_sent.max(now);
        let first = Message {
            sequence: peer.sent,
            body,
        };
        let mut frames = vec![first.emit()];
        frames.extend(content);
        self.outputs.push_back(Output::Send(*id, frames));
    }

    /// Closes the connection to a peer and removes the peer.
    fn disconnect(&mut self, id: &Uuid) {
        if self.peers.contains_key(id) {
            self.outputs.push_back(Output::HangUp(*id));
        }
        self.remove_peer(id);
    }

    fn remove_peer(&mut self, id: &Uuid) {
        if let Some(peer) = self.peers.remove(id)
            && peer.received.is_some()
        {
            self.events.push_back(Event::Exit(*id, peer.hello.name));
        }
    }
}

/// Returns whether `next` follows `last`. Some implementations wrap to 0 after 65,534, others after
/// 65,535.
fn follows(last: u16, next: u16) -> bool {
    next == last.wrapping_add(1) || (last == u16::MAX - 1 && next == 0)
}
