//! Links: streams to other boards, opened on demand and authenticated by a hello.
//!
//! Two boards that connect to each other simultaneously keep both links, and each sends on the
//! newest one that is up. Messages for a board whose link is not up yet wait in a bounded queue. If
//! the link cannot be established, everything that waits for that board fails at once instead of
//! timing out.

mod route;
pub(super) mod session;

pub(super) use route::is_routable;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use self::session::LinkSession;
use super::context::{Context, LinkedPeer, Notice, Phase, Timer};
use super::outbox::{LinkCommand, LinkId, Route, Transmit};
use crate::session::Handshake;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Contact;
use roundel_base::store::StoreId;
use roundel_base::time::Time;
use roundel_wire::frame::Frame;
use roundel_wire::peer::integrity::Side;
use roundel_wire::peer::{Hello, Message, MessageError, RingCall, RosterState};

/// Maximum number of remembered addresses that lead to this process itself.
const OWN_ADDRESSES_MAX: usize = 64;
/// Types of the handshake frames. They establish the link keys, so they are never tagged.
const UNTAGGED: [u8; 2] = [0x10, 0x11];
/// Interval between checks for idle links.
pub(super) const SWEEP_PERIOD: Duration = Duration::from_secs(30);

/// An event on a stream, reported by the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// An outgoing stream is connected.
    Opened,
    /// Another board has connected. The driver allocates the id, with [`LinkId::INCOMING`] set.
    Accepted {
        /// The peer's address.
        remote: SocketAddr,
    },
    /// A complete frame has arrived.
    Frame(Frame),
    /// The stream is closed, or could not be opened.
    Closed,
}

#[derive(Debug)]
pub(super) enum State {
    Opening,
    Hello(Box<Handshake>),
    /// The boards share no key. Until they do, the link carries only sealed keys and the steps of a
    /// one-time code.
    Pairing(Id),
    /// The boards may be in two rings. This has the peer's hello, and the side that was sent to it.
    Sides(Box<Hello>, Box<Side>),
    Up(Id),
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) remote: SocketAddr,
    /// The board that the link was opened to reach, if known.
    pub(super) wanted: Option<Id>,
    pub(super) state: State,
    /// Set once the handshake is complete.
    pub(super) session: Option<LinkSession>,
    last_used: Time,
    /// The peer's description, once a newer link is the active one. That may lead to a clone.
    standby: Option<LinkedPeer>,
}

impl Link {
    /// The board at the other end, once the hello is over.
    pub(super) fn peer(&self) -> Option<Id> {
        match &self.state {
            State::Up(peer) | State::Pairing(peer) => Some(*peer),
            State::Sides(hello, _) => Some(hello.contact.id),
            State::Opening | State::Hello(_) => None,
        }
    }
}

#[derive(Debug, Default)]
struct SendQueue {
    messages: Vec<Transmit>,
    bytes: usize,
}

/// The links of a board.
#[derive(Debug, Default)]
pub(super) struct Links {
    pub(super) links: BTreeMap<LinkId, Link>,
    waiting: BTreeMap<Id, SendQueue>,
    /// Addresses at which this process reached itself.
    own_addresses: Vec<SocketAddr>,
    pub(super) routes: route::Routes,
}

/// A received message, classified by the state of its link.
#[derive(Debug)]
pub(super) enum Received {
    /// The handshake is in progress.
    Hello(Message),
    /// The two boards share no key yet.
    Pairing(Message),
    /// The boards may be in two rings.
    Sides(Message),
    /// The peer is authenticated.
    Peer(Id, Message),
}

impl Links {
    /// Returns the session of a link whose handshake is complete.
    pub(super) fn session(&mut self, id: LinkId) -> Option<&mut LinkSession> {
        self.links.get_mut(&id)?.session.as_mut()
    }

    pub(super) fn is_opening_to(&self, remote: &SocketAddr) -> bool {
        self.links
            .values()
            .any(|link| link.remote == *remote && !matches!(link.state, State::Up(_)))
    }

    pub(super) fn opening_count(&self) -> usize {
        self.links
            .values()
            .filter(|link| !matches!(link.state, State::Up(_)))
            .count()
    }

    /// Returns the number of pending links, without those to boards that are linked already.
    pub(super) fn first_contact_count(&self, cx: &Context) -> usize {
        let is_first = |link: &&Link| !link.wanted.is_some_and(|id| cx.is_linked(&id));
        self.links.values().filter(is_first).count()
    }

    pub(super) fn is_own_address(&self, remote: &SocketAddr) -> bool {
        self.own_addresses.contains(remote)
    }

    pub(super) fn check_invariants(&self, linked: &BTreeMap<Id, LinkedPeer>) {
        for (peer, linked) in linked {
            let state = self.links.get(&linked.link).map(|link| &link.state);
            assert!(
                matches!(state, Some(State::Up(id)) if id == peer),
                "an up link is open"
            );
        }
        assert!(self.links.len() <= limit::LINKS_MAX, "links are bounded");
    }
}

impl Links {
    /// Registers an incoming link. Returns false if the link is refused and closed.
    pub(super) fn accept(&mut self, cx: &mut Context, id: LinkId, remote: SocketAddr) -> bool {
        if self.links.len() >= limit::LINKS_MAX || cx.phase == Phase::Starting {
            cx.out.links.push_back(LinkCommand::Close(id));
            return false;
        }
        let link = Link {
            remote,
            wanted: None,
            state: State::Opening,
            session: None,
            standby: None,
            last_used: cx.now.time,
        };
        self.links.insert(id, link);
        cx.arm(cx.now.time + limit::LINK_OPEN_TIME_MAX, Timer::LinkOpen(id));
        true
    }

    /// Starts the handshake on a connected link.
    pub(super) fn send_hello(&mut self, cx: &mut Context, id: LinkId, handshake: Handshake) {
        if let Some(link) = self.links.get_mut(&id) {
            cx.out.transmit(id, &handshake.first());
            link.state = State::Hello(Box::new(handshake));
        }
    }

    /// Authenticates a frame. Returns `None` if the link is closed.
    pub(super) fn seal(&mut self, id: LinkId, bytes: Bytes) -> Option<Bytes> {
        let Some(link) = self.links.get_mut(&id) else {
            // The link is closing. The last handshake frame still tells the peer why.
            return UNTAGGED.contains(&bytes[1]).then_some(bytes);
        };
        let keys = link.session.as_mut().and_then(|it| it.keys.as_mut());
        match keys.filter(|_| !UNTAGGED.contains(&bytes[1])) {
            Some(keys) => Some(keys.seal_owned(bytes)),
            None => Some(bytes),
        }
    }

    /// Verifies and decodes a frame. Returns `None` if the frame is rejected, which usually closes
    /// the link.
    pub(super) fn receive(
        &mut self,
        cx: &mut Context,
        id: LinkId,
        frame: Frame,
    ) -> Option<Received> {
        let link = self.links.get_mut(&id)?;
        link.last_used = cx.now.time;
        let frame = match (&link.state, &mut link.session) {
            (State::Up(_) | State::Sides(..), Some(session)) => match session.open(frame) {
                Ok(frame) => frame,
                Err(error) => {
                    tracing::debug!(remote = %link.remote, %error, "link refused");
                    cx.counters.frame_refused(error);
                    self.drop_link(cx, id, true);
                    return None;
                }
            },
            _ => frame,
        };
        let message = match (Message::from_frame(&frame), &link.state) {
            (Ok(message), _) => message,
            (Err(MessageError::Kind { kind }), State::Up(_)) => {
                let text = format!("unknown frame type {kind:#04x}");
                cx.out.transmit(id, &Message::Error { kind, text });
                return None;
            }
            (Err(error), _) => {
                tracing::debug!(remote = %link.remote, %error, "link refused");
                cx.counters.count("frames_malformed");
                self.drop_link(cx, id, true);
                return None;
            }
        };
        match &link.state {
            State::Up(peer) => Some(Received::Peer(*peer, message)),
            State::Pairing(_) => Some(Received::Pairing(message)),
            State::Sides(..) => Some(Received::Sides(message)),
            State::Hello(_) => Some(Received::Hello(message)),
            State::Opening => {
                self.drop_link(cx, id, true);
                None
            }
        }
    }

    /// Remembers that an outgoing link led back to this process.
    pub(super) fn note_own_address(&mut self, id: LinkId) {
        let remote = self.links.get(&id).map(|link| link.remote);
        if let Some(remote) = remote.filter(|_| id.0 & LinkId::INCOMING == 0) {
            self.own_addresses.push(remote);
            if self.own_addresses.len() > OWN_ADDRESSES_MAX {
                self.own_addresses.remove(0);
            }
        }
    }

    /// Marks a link as up and sends the frames that were queued for its peer.
    pub(super) fn mark_up(&mut self, cx: &mut Context, id: LinkId, hello: &Hello) {
        let peer = hello.contact.id;
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let remote = link.remote;
        let wanted = link.wanted.replace(peer);
        link.state = State::Up(peer);
        let linked = LinkedPeer {
            link: id,
            remote,
            contact: hello.contact.clone(),
            last_used: cx.now.time,
        };
        if let Some(other) = cx.linked.insert(peer, linked) {
            report_possible_clone(cx, &other, &hello.contact);
            if let Some(older) = self.links.get_mut(&other.link) {
                older.last_used = older.last_used.max(other.last_used);
                older.standby = Some(other);
            }
        }
        self.note_route(cx, id, remote, &hello.contact);
        if let Some(waiting) = self.waiting.remove(&peer) {
            for transmit in waiting.messages {
                cx.out.transmits.push_back(Transmit {
                    to: Route::Link(id),
                    ..transmit
                });
            }
        }
        if let Some(other) = wanted.filter(|other| *other != peer) {
            // A different board answered at this address, so the wanted one is elsewhere.
            self.waiting.remove(&other);
            cx.notify(Notice::Unreachable(other));
        }
    }

    /// Returns whether a link to this address is up.
    fn is_up_at(&self, remote: &SocketAddr) -> bool {
        let mut links = self.links.values();
        links.any(|link| link.remote == *remote && matches!(link.state, State::Up(_)))
    }

    /// Sends a frame once a link to the board is up, and opens one if necessary.
    pub(super) fn send_when_linked(
        &mut self,
        cx: &mut Context,
        to: &Id,
        bytes: Bytes,
        after: Option<StoreId>,
        endpoint: Option<SocketAddr>,
    ) {
        if let Some(link) = cx.link_to(to) {
            let to = Route::Link(link);
            return cx.out.transmits.push_back(Transmit { to, bytes, after });
        }
        let Some(endpoint) = endpoint else {
            return cx.notify(Notice::Unreachable(*to));
        };
        let waiting = self.waiting.entry(*to).or_default();
        if waiting.bytes + bytes.len() > limit::LINK_QUEUE_BYTES_MAX {
            cx.counters.count("link_queue_full");
            return;
        }
        waiting.bytes += bytes.len();
        // The route is filled in when the link is up.
        let placeholder = Route::Datagram(endpoint, *to);
        waiting.messages.push(Transmit {
            to: placeholder,
            bytes,
            after,
        });
        if !self.links.values().any(|link| link.wanted == Some(*to)) {
            self.open_link(cx, endpoint, Some(*to));
        }
    }

    /// Opens a link to an address, unless one is already being opened.
    pub(super) fn open_link(&mut self, cx: &mut Context, remote: SocketAddr, wanted: Option<Id>) {
        if self.is_opening_to(&remote) || self.links.len() >= limit::LINKS_MAX {
            return;
        }
        let id = LinkId(cx.out.next_id());
        let link = Link {
            remote,
            wanted,
            state: State::Opening,
            session: None,
            standby: None,
            last_used: cx.now.time,
        };
        self.links.insert(id, link);
        cx.out.links.push_back(LinkCommand::Open(id, remote));
        cx.arm(cx.now.time + limit::LINK_OPEN_TIME_MAX, Timer::LinkOpen(id));
    }

    pub(super) fn on_open_timeout(&mut self, cx: &mut Context, id: LinkId) {
        let state = self.links.get(&id).map(|link| &link.state);
        if state.is_some_and(|it| !matches!(it, State::Up(_))) {
            self.drop_link(cx, id, true);
        }
    }

    pub(super) fn sweep_links(&mut self, cx: &mut Context) {
        self.drop_links_if(cx, |cx, id, link| {
            let sent = cx.linked.values().find(|linked| linked.link == id);
            let last_used = sent.map_or(link.last_used, |it| it.last_used.max(link.last_used));
            cx.now.time.since(last_used) >= limit::LINK_IDLE_MAX
        });
        let wanted: Vec<Id> = self.links.values().filter_map(|link| link.wanted).collect();
        self.waiting.retain(|id, _| wanted.contains(id));
        let (linked, roster) = (&cx.linked, cx.roster.as_ref());
        let is_member = |id: &Id| roster.is_some_and(|roster| roster.has(id));
        let is_known = |id: &Id| linked.contains_key(id) || is_member(id);
        self.routes.retain(cx.now.time, is_known);
        cx.reached.retain(is_known);
        cx.arm(cx.now.time + SWEEP_PERIOD, Timer::LinkIdle);
    }

    /// Removes a link. Set `close` if the driver still has the stream open.
    pub(super) fn drop_link(&mut self, cx: &mut Context, id: LinkId, close: bool) {
        let Some(link) = self.links.remove(&id) else {
            return;
        };
        cx.notify(Notice::LinkClosed(id));
        if close {
            cx.out.links.push_back(LinkCommand::Close(id));
        }
        cx.out
            .transmits
            .retain(|transmit| transmit.to != Route::Link(id) || close);
        if let (Some(id), State::Opening) = (link.wanted, &link.state) {
            self.routes.failed(&id, &link.remote);
        }
        let peer = match link.state {
            // The peer has adopted a key and will reconnect with it.
            State::Pairing(_) if !close => return,
            State::Up(peer) => Some(peer),
            _ => link.wanted,
        };
        let Some(peer) = peer else {
            return cx.notify(Notice::ConnectFailed(link.remote));
        };
        if cx.link_to(&peer) == Some(id) {
            cx.linked.remove(&peer);
            let is_up = |link: &&Link| matches!(link.state, State::Up(id) if id == peer);
            if let Some(other) = self.links.values().find(is_up)
                && let Some(mut linked) = other.standby.clone()
            {
                linked.last_used = other.last_used;
                cx.linked.insert(peer, linked);
            }
        }
        let replaced = self.links.values().any(|l| l.wanted == Some(peer));
        if !cx.is_linked(&peer) && !replaced {
            self.waiting.remove(&peer);
            cx.notify(match link.state {
                State::Up(_) => Notice::LinkLost(peer),
                _ => Notice::Unreachable(peer),
            });
        }
    }

    /// Closes the links to a board that is down, because a stalled stream reports no error.
    pub(super) fn drop_link_to(&mut self, cx: &mut Context, peer: &Id) {
        self.drop_links_if(cx, |_, _, link| link.peer() == Some(*peer));
    }

    /// Closes every link that is not established with a member.
    pub(super) fn drop_links_to_outsiders(&mut self, cx: &mut Context) {
        self.drop_links_if(
            cx,
            |cx, _, link| !matches!(link.state, State::Up(id) if cx.is_member(&id)),
        );
    }

    /// Closes every link.
    pub(super) fn drop_links(&mut self, cx: &mut Context) {
        self.drop_links_if(cx, |_, _, _| true);
    }

    /// Closes the links that meet a condition, which is tested on all before the first is closed.
    pub(super) fn drop_links_if(
        &mut self,
        cx: &mut Context,
        condition: impl Fn(&Context, LinkId, &Link) -> bool,
    ) {
        let chosen = self
            .links
            .iter()
            .filter(|(id, link)| condition(cx, **id, link));
        for id in Vec::from_iter(chosen.map(|(id, _)| *id)) {
            self.drop_link(cx, id, true);
        }
    }

    /// Drops the queued frames that depend on a failed store.
    pub(super) fn drop_waiting_for(&mut self, store: StoreId) {
        for waiting in self.waiting.values_mut() {
            waiting
                .messages
                .retain(|transmit| transmit.after != Some(store));
            waiting.bytes = waiting
                .messages
                .iter()
                .map(|transmit| transmit.bytes.len())
                .sum();
        }
    }

    /// Returns the number of bytes queued for links that are not up.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting.values().map(|waiting| waiting.bytes).sum()
    }
}

/// Reports a second hello from another address to the board on the older link. One of the two may
/// run from a cloned SD card, so the older one probes the new address.
fn report_possible_clone(cx: &mut Context, older: &LinkedPeer, newer: &Contact) {
    let moved = older.contact.endpoint != newer.endpoint;
    let Some(roster) = cx.roster.as_ref().filter(|_| moved) else {
        return;
    };
    let state = RosterState {
        cluster: roster.cluster().clone(),
        entries: vec![],
        contacts: vec![newer.clone()],
    };
    let digest = roster.knowledge();
    let call = cx.out.next_id();
    let body = RingCall::Roster { state, digest };
    cx.out.transmits.push_back(Transmit {
        to: Route::Link(older.link),
        bytes: Message::RingCall { call, body }.encode(),
        after: None,
    });
}
