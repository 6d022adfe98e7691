//! Links: streams to other boards, opened when there is something to say, believed after a hello.
//!
//! Two boards that open links to each other at once keep both; each sends on the newest one that
//! is up. Messages for a board whose link is not up yet wait in a bounded queue; when the link
//! cannot be had, whatever waited for that board fails at once instead of running into its
//! deadline.

pub(super) mod talk;
mod way;

pub(super) use way::is_of_use;

use std::time::Duration;

use bytes::Bytes;

use self::talk::Talk;
use super::context::{Context, Linked, Notice, Phase, Timer};
use super::outbox::{LinkCommand, LinkId, Route, Transmit};
use crate::session::{Handshake, VERSION_HEADS};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Contact;
use roundel_base::store::StoreId;
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_wire::frame::Frame;
use roundel_wire::peer::{Hello, Message, MessageError, RingCall, RosterState};

/// Addresses of this very process that are remembered.
const OURSELVES_MAX: usize = 64;
/// How often idle links are looked for.
pub(super) const SWEEP_PERIOD: Duration = Duration::from_secs(30);

/// What the driver tells of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// A stream this board asked for is open.
    Opened,
    /// Another board opened one; the id is the driver's, with [`LinkId::INCOMING`] set.
    Accepted {
        /// The other end.
        remote: SocketAddr,
    },
    /// A whole frame arrived.
    Frame(Frame),
    /// The stream is closed, or could not be opened.
    Closed,
}

#[derive(Debug)]
pub(super) enum State {
    Opening,
    Hello(Box<Handshake>),
    /// There is no key in common: only sealed keys and steps of a one-time code go this way, until
    /// the boards have agreed.
    Pairing(Id),
    Up(Id),
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) remote: SocketAddr,
    /// Opened to reach this board, if it was known.
    pub(super) wanted: Option<Id>,
    pub(super) state: State,
    /// Since the hello is over.
    pub(super) talk: Option<Talk>,
    used: Time,
}

impl Link {
    /// The board at the other end, once the hello is over.
    pub(super) fn peer(&self) -> Option<Id> {
        match self.state {
            State::Up(peer) | State::Pairing(peer) => Some(peer),
            State::Opening | State::Hello(_) => None,
        }
    }
}

#[derive(Debug, Default)]
struct Waiting {
    messages: Vec<Transmit>,
    bytes: usize,
}

/// The links of a board.
#[derive(Debug, Default)]
pub(super) struct Links {
    pub(super) links: Table<LinkId, Link>,
    waiting: Table<Id, Waiting>,
    /// Addresses at which this very process answered.
    ourselves: Vec<SocketAddr>,
    pub(super) ways: way::Ways,
}

/// A message, and how far the link is that it came by.
#[derive(Debug)]
pub(super) enum Heard {
    /// The hello goes on.
    Hello(Message),
    /// The two boards share no key yet.
    Stranger(Message),
    /// The board at the other end has proved who it is.
    Peer(Id, Message),
}

impl Links {
    /// What the hello of a link left for what comes after it.
    pub(super) fn talk(&mut self, id: LinkId) -> Option<&mut Talk> {
        self.links.get_mut(&id)?.talk.as_mut()
    }

    pub(super) fn is_opening_to(&self, remote: &SocketAddr) -> bool {
        self.links
            .values()
            .any(|link| link.remote == *remote && !matches!(link.state, State::Up(_)))
    }

    pub(super) fn opening(&self) -> usize {
        self.links
            .values()
            .filter(|link| !matches!(link.state, State::Up(_)))
            .count()
    }

    pub(super) fn is_ourselves(&self, remote: &SocketAddr) -> bool {
        self.ourselves.contains(remote)
    }

    pub(super) fn check_invariants(&self, linked: &Table<Id, Linked>) {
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
    /// Another board opened a link. False: it is closed again.
    pub(super) fn accept(&mut self, cx: &mut Context, id: LinkId, remote: SocketAddr) -> bool {
        if self.links.len() >= limit::LINKS_MAX || cx.phase == Phase::Starting {
            cx.out.links.push_back(LinkCommand::Close(id));
            return false;
        }
        let link = Link {
            remote,
            wanted: None,
            state: State::Opening,
            talk: None,
            used: cx.now.time,
        };
        self.links.insert(id, link);
        cx.arm(cx.now.time + limit::LINK_OPEN_TIME_MAX, Timer::LinkOpen(id));
        true
    }

    /// A link is open: the hello begins.
    pub(super) fn greet(&mut self, cx: &mut Context, id: LinkId, handshake: Handshake) {
        if let Some(link) = self.links.get_mut(&id) {
            cx.out.transmit(id, &handshake.first());
            link.state = State::Hello(Box::new(handshake));
        }
    }

    /// A frame arrived: what it says, unless that ends the link.
    pub(super) fn receive(&mut self, cx: &mut Context, id: LinkId, frame: Frame) -> Option<Heard> {
        let link = self.links.get_mut(&id)?;
        link.used = cx.now.time;
        let frame = match (&link.state, &mut link.talk) {
            (State::Up(_), Some(talk)) => match talk.open(frame) {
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
                let text = format!("frame type {kind:#04x} is not known here");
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
            State::Up(peer) => Some(Heard::Peer(*peer, message)),
            State::Pairing(_) => Some(Heard::Stranger(message)),
            State::Hello(_) => Some(Heard::Hello(message)),
            State::Opening => {
                self.drop_link(cx, id, true);
                None
            }
        }
    }

    /// This very process answers at the address that a link of its own leads to.
    pub(super) fn note_ourselves(&mut self, id: LinkId) {
        let remote = self.links.get(&id).map(|link| link.remote);
        if let Some(remote) = remote.filter(|_| id.0 & LinkId::INCOMING == 0) {
            self.ourselves.push(remote);
            if self.ourselves.len() > OURSELVES_MAX {
                self.ourselves.remove(0);
            }
        }
    }

    /// The board at the other end is believed: what waited for it goes.
    pub(super) fn up(&mut self, cx: &mut Context, id: LinkId, hello: &Hello) {
        let peer = hello.contact.id;
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let remote = link.remote;
        let wanted = link.wanted.replace(peer);
        link.state = State::Up(peer);
        let linked = Linked {
            link: id,
            remote,
            contact: hello.contact.clone(),
            knows_heads: hello.versions.contains(&VERSION_HEADS),
            used: cx.now.time,
        };
        if let Some(other) = cx.linked.insert(peer, linked) {
            if let Some(older) = self.links.get_mut(&other.link) {
                older.used = older.used.max(other.used);
            }
            tell_of_twin(cx, &other, &hello.contact);
        }
        self.note_way(cx, id, remote, &hello.contact);
        if let Some(waiting) = self.waiting.remove(&peer) {
            for transmit in waiting.messages {
                cx.out.transmits.push_back(Transmit {
                    to: Route::Link(id),
                    ..transmit
                });
            }
        }
        if let Some(other) = wanted.filter(|other| *other != peer) {
            // Another board answers at that address: the one looked for is elsewhere.
            self.waiting.remove(&other);
            cx.notify(Notice::Unreachable(other));
        }
    }

    /// A link to that address is up.
    fn is_up_at(&self, remote: &SocketAddr) -> bool {
        let mut links = self.links.values();
        links.any(|link| link.remote == *remote && matches!(link.state, State::Up(_)))
    }

    /// Sends a frame once a link to the board is up, which is opened when there is none.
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
        let to_be = Route::Datagram(endpoint, *to);
        waiting.messages.push(Transmit {
            to: to_be,
            bytes,
            after,
        });
        if !self.links.values().any(|link| link.wanted == Some(*to)) {
            self.open_link(cx, endpoint, Some(*to));
        }
    }

    /// Opens a link to an address, unless one is on its way.
    pub(super) fn open_link(&mut self, cx: &mut Context, remote: SocketAddr, wanted: Option<Id>) {
        if self.is_opening_to(&remote) || self.links.len() >= limit::LINKS_MAX {
            return;
        }
        let id = LinkId(cx.out.draw());
        let link = Link {
            remote,
            wanted,
            state: State::Opening,
            talk: None,
            used: cx.now.time,
        };
        self.links.insert(id, link);
        cx.out.links.push_back(LinkCommand::Open(id, remote));
        cx.arm(cx.now.time + limit::LINK_OPEN_TIME_MAX, Timer::LinkOpen(id));
    }

    pub(super) fn link_open_late(&mut self, cx: &mut Context, id: LinkId) {
        let state = self.links.get(&id).map(|link| &link.state);
        if matches!(
            state,
            Some(State::Opening | State::Hello(_) | State::Pairing(_))
        ) {
            self.drop_link(cx, id, true);
        }
    }

    pub(super) fn sweep_links(&mut self, cx: &mut Context) {
        let linked = &cx.linked;
        let idle: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(id, link)| {
                let sent = linked.values().find(|linked| linked.link == **id);
                let used = sent.map_or(link.used, |linked| linked.used.max(link.used));
                cx.now.time.since(used) >= limit::LINK_IDLE_MAX
            })
            .map(|(id, _)| *id)
            .collect();
        for id in idle {
            self.drop_link(cx, id, true);
        }
        let wanted: Vec<Id> = self.links.values().filter_map(|link| link.wanted).collect();
        self.waiting.retain(|id, _| wanted.contains(id));
        let (linked, roster) = (&cx.linked, cx.roster.as_ref());
        let is_member = |id: &Id| roster.is_some_and(|roster| roster.has(id));
        let is_known = |id: &Id| linked.contains_key(id) || is_member(id);
        self.ways.retain(cx.now.time, is_known);
        cx.reached.retain(is_known);
        cx.arm(cx.now.time + SWEEP_PERIOD, Timer::LinkIdle);
    }

    /// Forgets a link; `close` when the driver still has it.
    pub(super) fn drop_link(&mut self, cx: &mut Context, id: LinkId, close: bool) {
        let Some(link) = self.links.remove(&id) else {
            return;
        };
        cx.notify(Notice::LinkGone(id));
        if close {
            cx.out.links.push_back(LinkCommand::Close(id));
        }
        cx.out
            .transmits
            .retain(|transmit| transmit.to != Route::Link(id) || close);
        if let (Some(id), State::Opening) = (link.wanted, &link.state) {
            self.ways.failed(&id, &link.remote);
        }
        let peer = match link.state {
            // The other side has taken a key, and comes again under it.
            State::Pairing(_) if !close => return,
            State::Up(peer) => Some(peer),
            _ => link.wanted,
        };
        let Some(peer) = peer else {
            return cx.notify(Notice::NobodyAt(link.remote));
        };
        if cx.link_to(&peer) == Some(id) {
            let gone = cx.linked.remove(&peer);
            let other = self
                .links
                .iter()
                .find(|(_, l)| matches!(l.state, State::Up(p) if p == peer));
            if let (Some((id, other)), Some(gone)) = (other, gone) {
                let linked = Linked {
                    link: *id,
                    remote: other.remote,
                    used: other.used,
                    ..gone
                };
                cx.linked.insert(peer, linked);
            }
        }
        let replaced = self.links.values().any(|l| l.wanted == Some(peer));
        if !cx.is_linked(&peer) && !replaced {
            self.waiting.remove(&peer);
            cx.notify(Notice::Unreachable(peer));
        }
    }

    /// Closes the links to a board that is down: a stream that stalls would not say so itself.
    pub(super) fn drop_link_to(&mut self, cx: &mut Context, peer: &Id) {
        let links = self.links.iter();
        let to_peer = links.filter(|(_, l)| matches!(l.state, State::Up(id) if id == *peer));
        let ids: Vec<LinkId> = to_peer.map(|(id, _)| *id).collect();
        for id in ids {
            self.drop_link(cx, id, true);
        }
    }

    /// Closes every link, for a board that leaves at once.
    pub(super) fn drop_links(&mut self, cx: &mut Context) {
        let all: Vec<LinkId> = self.links.keys().copied().collect();
        for id in all {
            self.drop_link(cx, id, true);
        }
    }

    /// A store failed: what was to follow it is not sent when a link is up.
    pub(super) fn drop_waiting_for(&mut self, store: StoreId) {
        for waiting in self.waiting.values_mut() {
            waiting.messages.retain(|held| held.after != Some(store));
            waiting.bytes = waiting.messages.iter().map(|held| held.bytes.len()).sum();
        }
    }

    /// Bytes waiting for links that are not up.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting.values().map(|waiting| waiting.bytes).sum()
    }
}

/// A board whose link is up introduced itself once more. If that was from another address, the
/// board at the older link may be running with a cloned card: it is told, and asks there.
fn tell_of_twin(cx: &mut Context, older: &Linked, twin: &Contact) {
    let moved = older.contact.endpoint != twin.endpoint;
    let Some(roster) = cx.roster.as_ref().filter(|_| moved) else {
        return;
    };
    let state = RosterState {
        cluster: roster.cluster().clone(),
        entries: vec![],
        contacts: vec![twin.clone()],
    };
    let digest = roster.knowledge();
    let call = cx.out.draw();
    let body = RingCall::Roster { state, digest };
    cx.out.transmits.push_back(Transmit {
        to: Route::Link(older.link),
        bytes: Message::RingCall { call, body }.encode(),
        after: None,
    });
}
