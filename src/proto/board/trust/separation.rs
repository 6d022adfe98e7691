//! A removal by hand makes two rings. For example, the owner takes one board of two elsewhere,
//! removes the other there and then all files, and later plugs it in at home.
//!
//! Both sides keep the ring's id and its cluster key. So if two rosters differ and one has a
//! removal, the boards exchange a [`Side`] before their link carries anything else:
//!
//! ```text
//! hello ──▶ sides ──one ring──▶ the link is up
//!             ╰──two rings──▶ the link closes; the lower rank refuses writes
//!                                ╰──the other ring accepts it──▶ it parts, and joins that ring
//! ```
//!
//! A board that *parts* becomes a ring of its own, with nothing of the program but its revocations.
//! It then joins like any other ring (`member/merge`), and only adds.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::Trust;
use crate::board::context::{Context, Phase, StorePurpose, Timer};
use crate::board::link::{Links, State};
use crate::board::outbox::LinkId;
use crate::keyring::Admission;
use crate::roster::side;
use crate::session::version::{FEATURE_REMOVALS, PROTOCOL};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::keys::JoinRequestView;
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::pair::PairState;
use roundel_base::program::CredentialState;
use roundel_base::store::Batch;
use roundel_base::time::Time;
use roundel_base::version::Stamp;
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::peer::integrity::{IntegrityMessage, Side};
use roundel_wire::peer::{Hello, Message};

/// Present while this board has lost its last comparison, so that a restart swaps no roles.
const META_OUTRANKED: &str = "outranked";
/// The delay before a board that could not part or decide yet meets the other ring again.
pub(in crate::board) const RETRY_TIME: Duration = Duration::from_secs(1);

/// The latest meeting with a board of the other ring.
#[derive(Debug)]
struct Meeting {
    at: Time,
    name: Name,
    endpoint: SocketAddr,
    /// The boards that were online on its side.
    boards: Vec<Id>,
    /// The credentials that end if this ring accepts it.
    stopped: Vec<String>,
    is_outranked: bool,
    is_refused: bool,
}

/// The boards of the other ring that this one has met.
#[derive(Debug, Default)]
pub(super) struct Separation {
    meetings: BTreeMap<Id, Meeting>,
    was_outranked: bool,
    parted_at: Time,
}

/// The next step after the sides are compared.
#[derive(Debug)]
pub(in crate::board) enum SideOutcome {
    /// The boards are in one ring. This has the peer's hello and the key that both have proved.
    OneRing(Box<Hello>, Option<Kid>),
    /// The link ends once the later key has reached the other side.
    SendKey,
    /// This ring stays, and accepts that board without the owner.
    Accept(Id),
    /// This board leaves its side for the ring of that sponsor, which has had its records up to the
    /// timestamp. The key is that ring's, if this side has replaced it.
    Part(Id, Option<Stamp>, Option<Kid>),
}

/// Returns whether the boards with these hellos must exchange their sides.
pub(super) fn needs_sides(mine: &Hello, theirs: &Hello) -> bool {
    let lists = |number| [mine, theirs].map(|it| it.versions.contains(&number));
    let [ring, other] = [mine, theirs].map(|it| it.cluster.as_ref().map(|it| it.id));
    ring.is_some()
        && ring == other
        && mine.knowledge != theirs.knowledge
        && mine.contact.id != theirs.contact.id
        && lists(PROTOCOL) == [true; 2]
        && lists(FEATURE_REMOVALS).contains(&true)
}

/// Meetings.
impl Trust {
    pub(in crate::board) fn open_separation(&mut self, metas: &BTreeMap<String, Bytes>) {
        self.separation.was_outranked = metas.contains_key(META_OUTRANKED);
    }

    /// Returns whether a board that was removed by hand may compare sides under a replaced key.
    pub(super) fn may_compare(
        &self,
        cx: &Context,
        hello: &Hello,
        key: Option<&ClusterKey>,
    ) -> bool {
        key.is_some_and(|it| !self.keys.is_compromised(&it.kid()))
            && (hello.cluster.as_ref()).is_some_and(|it| cx.is_own_ring(&it.id))
            && hello.versions.contains(&PROTOCOL)
            && is_removed_by_hand(cx, &hello.contact.id)
            && !self.keys.is_revoked(&hello.contact.id)
    }

    /// Sends this board's side on a link whose handshake is complete, and waits for the peer's.
    pub(in crate::board) fn send_side(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        hello: Hello,
        credentials: Vec<CredentialState>,
        horizon: Option<Stamp>,
    ) {
        // A board counts every member as online until its first probes have failed.
        let uptime_ms = cx.now.time.since(cx.started).as_millis() as u64;
        let mut others = cx.online_peers();
        others.retain(|it| uptime_ms >= side::SETTLING_MS || cx.is_linked(it));
        others.retain(|it| !self.separation.meetings.contains_key(it));
        let mine = Box::new(Side {
            board: cx.me,
            others,
            entries: Vec::from_iter(cx.roster.iter().flat_map(|it| it.state().entries)),
            accepts: self.keys.is_accepted(&hello.contact.id),
            was_outranked: self.separation.was_outranked,
            is_mandated: matches!(cx.pair.state, PairState::Mandated(_)),
            uptime_ms,
            has_owner: self.keys.access().has_owner(),
            credentials,
            horizon,
        });
        let message = Message::Integrity(IntegrityMessage::Side(mine.clone()));
        cx.out.transmit(id, &message);
        if let Some(link) = links.links.get_mut(&id) {
            link.state = State::Sides(Box::new(hello), mine);
        }
    }

    /// Handles the first message on such a link.
    pub(in crate::board) fn handle_side(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        message: Message,
    ) -> Option<SideOutcome> {
        let link = links.links.get(&id)?;
        let (State::Sides(hello, mine), Some(session)) = (&link.state, &link.session) else {
            return None;
        };
        let is_same_ring = (hello.cluster.as_ref()).is_some_and(|it| cx.is_own_ring(&it.id));
        let is_expected = |it: &Side| is_same_ring && it.board == hello.contact.id;
        let theirs = match message {
            Message::Integrity(IntegrityMessage::Side(it)) if is_expected(&it) => it,
            _ => {
                links.drop_link(cx, id, true);
                return None;
            }
        };
        let (hello, peer) = (hello.clone(), theirs.board);
        let is_screened = session.admission == Admission::Separated;
        let is_chosen = mine.accepts || theirs.accepts;
        if !side::are_two_rings(mine, &theirs) {
            if is_screened {
                links.drop_link(cx, id, true);
                return None;
            }
            let kid = session.keys.as_ref().map(|it| it.kid());
            return Some(SideOutcome::OneRing(hello, kid));
        }
        let is_outranked = side::rank(mine) < side::rank(&theirs);
        let decides = side::decides_without_owner(mine, &theirs);
        let meeting = Meeting {
            at: cx.now.time,
            name: hello.contact.name.clone(),
            endpoint: session.endpoint,
            boards: [&[peer], &theirs.others[..]].concat(),
            stopped: side::stopped_credentials(mine, &theirs),
            is_outranked,
            is_refused: (self.separation.meetings.get(&peer)).is_some_and(|it| it.is_refused),
        };
        // The board that is linked under the same id has a clone, which it will meet by itself.
        if cx.is_linked(&peer) {
            links.drop_link(cx, id, true);
            return None;
        }
        self.note_meeting(cx, peer, meeting);
        let parts = is_outranked && theirs.accepts;
        let kept_kid = hello.kids.first().map(|it| Kid(*it));
        let return_to = kept_kid.filter(|it| parts && self.keys.can_return_to(it));
        let needs_key = hello.kids.first() != self.kids().first() && return_to.is_none();
        if needs_key && (is_chosen || decides.is_some()) {
            if let Some(session) = links.session(id).filter(|_| is_screened) {
                session.admit(Admission::Member);
            }
            return Some(SideOutcome::SendKey);
        }
        links.drop_link(cx, id, true);
        if !parts && decides == Some(false) {
            cx.rearm(cx.now.time + RETRY_TIME, Timer::Connect(peer));
        }
        let accepts = decides == Some(true) && !self.keys.is_accepted(&peer);
        match parts {
            true => Some(SideOutcome::Part(peer, theirs.horizon, return_to)),
            false => accepts.then_some(SideOutcome::Accept(peer)),
        }
    }

    fn note_meeting(&mut self, cx: &mut Context, peer: Id, meeting: Meeting) {
        let meetings = &mut self.separation.meetings;
        meetings.retain(|_, it| cx.is_recent(it.at));
        if meetings.len() < limit::JOIN_REQUESTS_MAX || meetings.contains_key(&peer) {
            meetings.insert(peer, meeting);
        }
        self.set_outranked(cx, self.awaits_choice(cx));
    }

    /// Ends the separation from a board to which a link is up.
    pub(super) fn end_separation_from(&mut self, cx: &mut Context, peer: &Id) {
        if self.separation.meetings.remove(peer).is_some() {
            self.set_outranked(cx, self.awaits_choice(cx));
        }
    }

    pub(in crate::board) fn set_outranked(&mut self, cx: &mut Context, is_outranked: bool) {
        if std::mem::replace(&mut self.separation.was_outranked, is_outranked) != is_outranked {
            let batch = Batch::meta(META_OUTRANKED, is_outranked.then(Bytes::new));
            cx.store(batch, StorePurpose::Identity(None));
        }
    }

    fn meetings(&self, cx: &Context) -> impl Iterator<Item = (&Id, &Meeting)> {
        (self.separation.meetings.iter()).filter(move |it| cx.is_recent(it.1.at))
    }

    /// Returns whether this board leaves the ring's address and all writes to the other ring.
    pub(in crate::board) fn awaits_choice(&self, cx: &Context) -> bool {
        self.meetings(cx).any(|it| it.1.is_outranked)
    }

    /// Returns whether this board has just parted from the side of a hello's sender. It must not
    /// join that side again, which has the same id as the ring that has accepted it.
    pub(super) fn has_parted_from(&self, cx: &Context, hello: &Hello) -> bool {
        let id = &hello.contact.id;
        let own = cx.roster.as_ref().map(|it| it.cluster().id);
        let rings = own.zip(hello.cluster.as_ref().map(|it| it.id));
        // The ring that has accepted it may be gone.
        let is_fresh = cx.is_recent(self.separation.parted_at.max(cx.started));
        rings.is_some_and(|(own, theirs)| own.has_parted_from(theirs))
            && cx.standing_of(id) == Some(Standing::Left)
            && (is_fresh || cx.phase != Phase::Joined)
    }

    /// Lists the boards of the other ring, for the owner to accept.
    pub(in crate::board) fn separated_boards(
        &self,
        cx: &Context,
    ) -> impl Iterator<Item = JoinRequestView> {
        self.list_meetings(cx, false)
    }

    /// Lists the refused boards of the other ring, unless this board waits to join that ring.
    pub(super) fn refused_other_side(&self, cx: &Context) -> impl Iterator<Item = JoinRequestView> {
        self.list_meetings(cx, true)
    }

    fn list_meetings(
        &self,
        cx: &Context,
        is_refused: bool,
    ) -> impl Iterator<Item = JoinRequestView> {
        let shown = self
            .meetings(cx)
            .filter(move |(_, it)| (it.is_refused && !it.is_outranked) == is_refused);
        shown.map(move |(id, it)| JoinRequestView {
            id: *id,
            name: it.name.clone(),
            endpoint: it.endpoint,
            ago: cx.now.time.since(it.at),
            stops: Some(it.stopped.clone()),
        })
    }
}

/// The owner's choice.
impl Trust {
    /// Stops asking about a board, unless this one waits for it.
    pub(super) fn refuse_other_side(&mut self, id: &Id) {
        if let Some(meeting) = self.separation.meetings.get_mut(id) {
            meeting.is_refused = true;
        }
    }

    /// Returns the boards to accept together with `id`, or `None` if that is not in the other ring.
    pub(in crate::board) fn other_side(&self, cx: &Context, id: &Id) -> Option<Vec<Id>> {
        let (_, meeting) = self.meetings(cx).find(|it| it.0 == id)?;
        let mut boards = meeting.boards.clone();
        boards.retain(|it| *it != cx.me && !cx.is_linked(it) && !self.keys.is_revoked(it));
        Some(boards)
    }

    /// Accepts a board of the other ring. Returns the address at which this one has met it.
    pub(in crate::board) fn accept_separated(&mut self, board: Id) -> Option<SocketAddr> {
        self.keys.accept(board);
        self.separation.meetings.get(&board).map(|it| it.endpoint)
    }

    /// Returns the accepted boards of the other ring, if `link` is one on which sides are compared.
    pub(super) fn chosen_boards(&self, cx: &Context, links: &Links, link: LinkId) -> Vec<Id> {
        let link = links.links.get(&link);
        let is_meeting = link.is_some_and(|it| matches!(it.state, State::Sides(..)));
        let boards = self.meetings(cx).flat_map(|it| &it.1.boards).copied();
        Vec::from_iter(boards.filter(|it| is_meeting && self.keys.is_accepted(it)))
    }

    /// Gives up this side's authority for the ring of `sponsor`. Returns the sponsor's address and
    /// the other boards of this side.
    pub(in crate::board) fn part(
        &mut self,
        cx: &mut Context,
        sponsor: Id,
        return_to: Option<Kid>,
    ) -> Option<(SocketAddr, Vec<Id>)> {
        let meeting = std::mem::take(&mut self.separation.meetings).remove(&sponsor)?;
        self.keys.void_authority();
        if let Some(kid) = return_to {
            self.keys.return_to(&kid);
        }
        self.discard_credential(cx);
        let mut side = cx.online_peers();
        side.retain(|it| !meeting.boards.contains(it));
        Some((meeting.endpoint, side))
    }

    /// Records that this board becomes a ring of its own.
    pub(in crate::board) fn note_parted(&mut self, cx: &Context) {
        self.separation.parted_at = cx.now.time;
    }
}

pub(super) fn is_removed_by_hand(cx: &Context, id: &Id) -> bool {
    let entry = cx.roster_entry(id);
    entry.is_some_and(|it| it.standing == Standing::Forgotten && it.hand_removals() > 0)
}

/// Closes the links that came up before this board was in its ring, if the peers may be in
/// another. The `sponsor` has just sent the roster.
pub(in crate::board) fn drop_uncompared_links(
    cx: &mut Context,
    links: &mut Links,
    sponsor: Option<Id>,
) {
    let has_removals = cx.has_removals();
    links.drop_links_if(cx, |_, _, link| {
        let session = link.session.as_ref();
        link.peer() != sponsor && session.is_some_and(|it| has_removals || it.has_removals)
    });
}
