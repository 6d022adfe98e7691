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

use crate::board::context::{Phase, StorePurpose, Timer};
use crate::board::link::State;
use crate::board::outbox::LinkId;
use crate::board::{Board, context::Rule};
use crate::keyring::Admission;
use crate::roster::side;
use crate::session::version::{FEATURE_REMOVALS, PROTOCOL};
use roundel_base::call::{CallError, Reply};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::keys::JoinRequestView;
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::pair::PairState;
use roundel_base::store::{Batch, Change};
use roundel_base::time::Time;
use roundel_base::version::Stamp;
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::peer::integrity::{IntegrityMessage, Side};
use roundel_wire::peer::{Hello, Message};

/// Present while this board has lost its last comparison, so that a restart swaps no roles.
const META_OUTRANKED: &str = "outranked";
/// The delay before a board that could not part or decide yet meets the other ring again.
const RETRY_TIME: Duration = Duration::from_secs(1);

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
pub(in crate::board) struct Separation {
    meetings: BTreeMap<Id, Meeting>,
    was_outranked: bool,
    parted_at: Time,
}

/// Returns whether the boards with these hellos must exchange their sides.
pub(in crate::board) fn needs_sides(mine: &Hello, theirs: &Hello) -> bool {
    let lists = |number| [mine, theirs].map(|it| it.versions.contains(&number));
    let [ring, other] = [mine, theirs].map(|it| it.cluster.as_ref().map(|it| it.id));
    ring.is_some()
        && ring == other
        && mine.knowledge != theirs.knowledge
        && mine.contact.id != theirs.contact.id
        && lists(PROTOCOL) == [true; 2]
        && lists(FEATURE_REMOVALS).contains(&true)
        && Rule::SidesAreCompared.is_enforced()
}

/// Meetings.
impl Board {
    pub(in crate::board) fn open_separation(&mut self, metas: &BTreeMap<String, Bytes>) {
        self.separation.was_outranked = metas.contains_key(META_OUTRANKED);
    }

    /// Returns whether a board that was removed by hand may compare sides under a replaced key.
    pub(in crate::board) fn may_compare(&self, hello: &Hello, key: Option<&ClusterKey>) -> bool {
        key.is_some_and(|it| !self.keys.is_compromised(&it.kid()))
            && (hello.cluster.as_ref()).is_some_and(|it| self.cx.is_own_ring(&it.id))
            && hello.versions.contains(&PROTOCOL)
            && self.is_removed_by_hand(&hello.contact.id)
            && !self.keys.is_revoked(&hello.contact.id)
    }

    pub(in crate::board) fn is_removed_by_hand(&self, id: &Id) -> bool {
        let entry = self.cx.roster_entry(id);
        entry.is_some_and(|it| it.standing == Standing::Forgotten && it.hand_removals() > 0)
    }

    /// Sends this board's side on a link whose handshake is complete, and waits for the peer's.
    pub(in crate::board) fn send_side(&mut self, id: LinkId, hello: Hello) {
        let cx = &self.cx;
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
            credentials: self.program.credentials(),
            horizon: self.integrity.horizon_for(&hello.contact.id),
        });
        let message = Message::Integrity(IntegrityMessage::Side(mine.clone()));
        self.cx.out.transmit(id, &message);
        if let Some(link) = self.links.links.get_mut(&id) {
            link.state = State::Sides(Box::new(hello), mine);
        }
    }

    /// Handles the first message on such a link.
    pub(in crate::board) fn handle_side(&mut self, id: LinkId, message: Message) {
        let Some(link) = self.links.links.get(&id) else {
            return;
        };
        let (State::Sides(hello, mine), Some(session)) = (&link.state, &link.session) else {
            return;
        };
        let is_same_ring = (hello.cluster.as_ref()).is_some_and(|it| self.cx.is_own_ring(&it.id));
        let theirs = match message {
            Message::Integrity(IntegrityMessage::Side(it))
                if is_same_ring && it.board == hello.contact.id =>
            {
                it
            }
            _ => return self.links.drop_link(&mut self.cx, id, true),
        };
        let (hello, peer) = (Hello::clone(hello), theirs.board);
        let (is_screened, is_chosen) = (
            session.admission == Admission::Separated,
            mine.accepts || theirs.accepts,
        );
        if !side::are_two_rings(mine, &theirs) {
            if is_screened {
                return self.links.drop_link(&mut self.cx, id, true);
            }
            let kid = session.keys.as_ref().map(|it| it.kid());
            return self.start_link(id, hello, kid);
        }
        let is_outranked = side::rank(mine) < side::rank(&theirs);
        let decides = side::decides_without_owner(mine, &theirs);
        let meeting = Meeting {
            at: self.cx.now.time,
            name: hello.contact.name.clone(),
            endpoint: session.endpoint,
            boards: [&[peer], &theirs.others[..]].concat(),
            stopped: side::stopped_credentials(mine, &theirs),
            is_outranked,
            is_refused: (self.separation.meetings.get(&peer)).is_some_and(|it| it.is_refused),
        };
        // The board that is linked under the same id has a clone, which it will meet by itself.
        if self.cx.is_linked(&peer) {
            return self.links.drop_link(&mut self.cx, id, true);
        }
        self.note_meeting(peer, meeting);
        let parts = is_outranked && theirs.accepts;
        let kept_kid = hello.kids.first().map(|it| Kid(*it));
        let return_to = kept_kid.filter(|it| parts && self.keys.can_return_to(it));
        let needs_key = hello.kids.first() != self.kids().first() && return_to.is_none();
        if needs_key && (is_chosen || decides.is_some()) {
            if let Some(session) = self.links.session(id).filter(|_| is_screened) {
                session.admit(Admission::Member);
            }
            // The link ends once the later key has reached the other side.
            return self.send_key(id, false);
        }
        self.links.drop_link(&mut self.cx, id, true);
        if parts {
            self.part(peer, theirs.horizon, return_to);
        } else if decides == Some(true) && !self.keys.is_accepted(&peer) {
            // If this fails, it is tried again at the next meeting.
            let _ = self.accept_other_side(&peer);
        } else if decides == Some(false) {
            self.cx
                .rearm(self.cx.now.time + RETRY_TIME, Timer::Connect(peer));
        }
    }

    fn note_meeting(&mut self, peer: Id, meeting: Meeting) {
        let meetings = &mut self.separation.meetings;
        meetings.retain(|_, it| self.cx.is_recent(it.at));
        if meetings.len() < limit::JOIN_REQUESTS_MAX || meetings.contains_key(&peer) {
            meetings.insert(peer, meeting);
        }
        self.set_outranked(self.awaits_choice());
    }

    /// Ends the separation from a board to which a link is up.
    pub(in crate::board) fn end_separation_from(&mut self, peer: &Id) {
        if self.separation.meetings.remove(peer).is_some() {
            self.set_outranked(self.awaits_choice());
        }
    }

    fn set_outranked(&mut self, is_outranked: bool) {
        if std::mem::replace(&mut self.separation.was_outranked, is_outranked) != is_outranked {
            let (name, value) = (META_OUTRANKED, is_outranked.then(Bytes::new));
            let batch = Batch {
                changes: vec![Change::Meta { name, value }],
                ..Batch::default()
            };
            self.cx.store(batch, StorePurpose::Identity(None));
        }
    }

    fn meetings(&self) -> impl Iterator<Item = (&Id, &Meeting)> {
        (self.separation.meetings.iter()).filter(|it| self.cx.is_recent(it.1.at))
    }

    /// Returns whether this board leaves the ring's address and all writes to the other ring.
    pub(in crate::board) fn awaits_choice(&self) -> bool {
        self.meetings().any(|it| it.1.is_outranked) && Rule::LowerRankWaits.is_enforced()
    }

    /// Returns whether this board has just parted from the side of a hello's sender. It must not
    /// join that side again, which has the same id as the ring that has accepted it.
    pub(in crate::board) fn has_parted_from(&self, hello: &Hello) -> bool {
        let (cx, id) = (&self.cx, &hello.contact.id);
        let own = cx.roster.as_ref().map(|it| it.cluster().id);
        let rings = own.zip(hello.cluster.as_ref().map(|it| it.id));
        // The ring that has accepted it may be gone.
        let is_fresh = cx.is_recent(self.separation.parted_at.max(cx.started));
        rings.is_some_and(|(own, theirs)| own.has_parted_from(theirs))
            && cx.standing_of(id) == Some(Standing::Left)
            && (is_fresh || cx.phase != Phase::Joined)
    }

    /// Lists the boards of the other ring, for the owner to accept.
    pub(in crate::board) fn separated_boards(&self) -> impl Iterator<Item = JoinRequestView> {
        self.list_meetings(false)
    }

    /// Lists the refused boards of the other ring, unless this board waits to join that ring.
    pub(in crate::board) fn refused_other_side(&self) -> impl Iterator<Item = JoinRequestView> {
        self.list_meetings(true)
    }

    fn list_meetings(&self, is_refused: bool) -> impl Iterator<Item = JoinRequestView> {
        let shown = self
            .meetings()
            .filter(move |(_, it)| (it.is_refused && !it.is_outranked) == is_refused);
        shown.map(|(id, it)| JoinRequestView {
            id: *id,
            name: it.name.clone(),
            endpoint: it.endpoint,
            ago: self.cx.now.time.since(it.at),
            stops: Some(it.stopped.clone()),
        })
    }

    /// Closes the links that came up before this board was in its ring, if the peers may be in
    /// another. The `sponsor` has just sent the roster.
    pub(in crate::board) fn drop_uncompared_links(&mut self, sponsor: Option<Id>) {
        let has_removals = self.cx.has_removals();
        let links = self.links.links.iter().filter(|(_, link)| {
            let session = link.session.as_ref();
            link.peer() != sponsor && session.is_some_and(|it| has_removals || it.has_removals)
        });
        for id in Vec::from_iter(links.map(|it| *it.0)) {
            self.links.drop_link(&mut self.cx, id, true);
        }
    }
}

/// The owner's choice.
impl Board {
    /// Stops asking about a board, unless this one waits for it.
    pub(in crate::board) fn refuse_other_side(&mut self, id: &Id) {
        if let Some(meeting) = self.separation.meetings.get_mut(id) {
            meeting.is_refused = true;
        }
    }

    /// Makes this ring the one that stays, and accepts the boards that were online with `id`.
    /// Returns `None` if that is no board of the other ring.
    pub(in crate::board) fn accept_other_side(
        &mut self,
        id: &Id,
    ) -> Option<Result<Reply, CallError>> {
        let (_, meeting) = self.meetings().find(|it| it.0 == id)?;
        let mut boards = meeting.boards.clone();
        boards
            .retain(|it| *it != self.cx.me && !self.cx.is_linked(it) && !self.keys.is_revoked(it));
        for board in boards {
            // The records that it has are no replicas of this ring's.
            if self.cx.is_member(&board)
                && let Err(error) = self.remove_board(&board)
            {
                return Some(Err(error));
            }
            self.keys.accept(board);
            let met = self.separation.meetings.get(&board).map(|it| it.endpoint);
            if let Some(endpoint) = met.or(self.endpoint_of(&board)) {
                self.links.open_link(&mut self.cx, endpoint, Some(board));
            }
        }
        Some(Ok(self.key_state()))
    }

    /// Returns the accepted boards of the other ring, if `link` is one on which sides are compared.
    pub(in crate::board) fn chosen_boards(&self, link: LinkId) -> Vec<Id> {
        let link = self.links.links.get(&link);
        let is_meeting = link.is_some_and(|it| matches!(it.state, State::Sides(..)));
        let boards = self.meetings().flat_map(|it| &it.1.boards).copied();
        Vec::from_iter(boards.filter(|it| is_meeting && self.keys.is_accepted(it)))
    }

    /// Leaves this side for the ring of `sponsor`, which has had its records up to `horizon`.
    /// `return_to` is that ring's cluster key, if this side has replaced it.
    fn part(&mut self, sponsor: Id, horizon: Option<Stamp>, return_to: Option<Kid>) {
        let cx = &mut self.cx;
        let is_busy = cx.is_leaving() || cx.is_discarding || !cx.is_member(&cx.me);
        if is_busy || cx.phase != Phase::Joined || !self.strong.retire_own_log(cx) {
            return cx.rearm(cx.now.time + RETRY_TIME, Timer::Connect(sponsor));
        }
        let meetings = std::mem::take(&mut self.separation.meetings);
        let Some(meeting) = meetings.get(&sponsor) else {
            return;
        };
        self.program.keep_revocations(cx);
        self.scheduler.drop_delays(cx);
        self.integrity.note_parting(cx, horizon);
        self.keys.void_authority();
        if let Some(kid) = return_to {
            self.keys.return_to(&kid);
        }
        self.discard_credential();
        let mut side = self.cx.online_peers();
        side.retain(|it| !meeting.boards.contains(it));
        self.leave_side(&side);
        self.set_outranked(false);
        self.links.drop_links(&mut self.cx);
        self.links
            .open_link(&mut self.cx, meeting.endpoint, Some(sponsor));
    }

    /// Makes this board a ring of its own, which yields to its present one, except to `side`.
    pub(in crate::board) fn leave_side(&mut self, side: &[Id]) {
        self.separation.parted_at = self.cx.now.time;
        self.files.forget_awaited(&mut self.cx);
        self.member.part(&mut self.cx, side);
    }
}
