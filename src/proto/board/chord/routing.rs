//! Mode `partial`: drives the Chord machine with Zave's rules (`proto/ring/partial`).
//!
//! The founder is a ring of one. A joiner is redirected from board to board until it reaches its
//! future predecessor. That board admits it to its roster, and the joiner enters the pointer ring
//! there. A restarted board resumes with the neighbours in its roster.
//!
//! Each tick runs one stabilisation round. Its requests are sent as ring calls, and timeouts are
//! reported to the machine. A reply includes the addresses of the boards that it names. Addresses
//! of boards outside the roster are cached in a bounded table. A board whose successors have all
//! failed rejoins at any neighbour that answers. When a board leaves, its neighbours are notified
//! or detect it.
//!
//! The roster (`placement`), never the pointers, determines the replicas of a key.
//! `bucket/delegate.rs` delegates an operation on a key whose replicas are elsewhere.

use std::collections::BTreeSet;

use super::{Chord, Output};
use crate::board::context::{CallPurpose, Context, Phase, Timer};
use crate::ring::partial::{Event, Found};
use roundel_base::call::{self, CallError, CallId, Finger, Reply, Target, Unavailability};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::member::{ClusterId, Contact};
use roundel_base::pointer::{self, QueryId, Request};
use roundel_wire::peer::RingReply;

/// Range of the interval between stabilisation rounds, in milliseconds.
const TICK_MS: (u64, u64) = (800, 1_200);
/// Range of the delay before another attempt to enter the pointer ring, in milliseconds.
const ENTER_MS: (u64, u64) = (100, 300);

/// The purpose of a lookup.
#[derive(Debug)]
pub(super) enum LookupPurpose {
    Call(CallId, Query),
    Operation(u64),
}

/// The subject of a client's lookup.
#[derive(Debug)]
pub(super) enum Query {
    Neighbour { key: Option<Key>, successor: bool },
    Finger { index: u32, start: Id },
}

impl Chord {
    pub(in crate::board) fn found_ring(&mut self, cx: &mut Context) {
        if cx.is_partial() {
            self.ring.found();
            cx.rearm(cx.now.time, Timer::RingTick);
        }
    }

    /// Restores the pointers after a restart from this board's neighbours in the roster.
    pub(in crate::board) fn resume_ring(&mut self, cx: &mut Context) {
        if !cx.is_partial() {
            return;
        }
        let me = cx.me;
        let mut others = cx.member_ids();
        others.retain(|id| *id != me);
        let after = others.partition_point(|id| *id < me);
        others.rotate_left(after);
        let ring = &mut self.ring;
        match others.is_empty() {
            true => ring.found(),
            false => ring.resume(others.last().copied(), others),
        }
        cx.rearm(cx.now.time, Timer::RingTick);
    }

    /// Enters the pointer ring after admission by `sponsor`, this board's predecessor.
    pub(in crate::board) fn join_ring_at(&mut self, cx: &mut Context, sponsor: Id, anew: bool) {
        let mode = cx.roster.as_ref().map(|roster| roster.cluster().mode);
        if let Some(mode) = mode.filter(|mode| *mode != cx.settings.ring_mode) {
            cx.out.events.push_back(call::Event::ModeAdopted(mode));
        }
        // A board that is admitted twice keeps its pointers.
        if cx.is_partial() && (anew || !self.ring.is_member()) {
            self.ring.join(sponsor);
            cx.rearm(cx.now.time, Timer::RingTick);
        }
    }

    /// Retries entering the pointer ring after a failed join, or after all successors have failed.
    pub(in crate::board) fn enter_ring(&mut self, cx: &mut Context) {
        let ring = &self.ring;
        let is_in = ring.is_member() && !ring.successors().is_empty();
        if cx.phase != Phase::Joined || !cx.is_partial() || is_in {
            return;
        }
        // An isolated member stays a member. If all boards of a small ring left the pointer ring at
        // once, there would be nothing left to join.
        let isolated = ring.is_member();
        let before = cx.pointers().predecessor();
        if before == cx.me {
            let wait = cx.jitter_ms(TICK_MS.0, TICK_MS.1);
            cx.rearm(cx.now.time + wait, Timer::EnterRing);
        } else if isolated {
            self.ring.handle_hint(before);
        } else {
            self.ring.join(before);
        }
    }

    pub(in crate::board) fn tick_ring(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined || !cx.is_partial() {
            return;
        }
        self.ring.handle_tick();
        // A neighbour by the pointers must also be one by the roster. Otherwise the two have not
        // compared rosters yet: a joiner may have been admitted far from its position.
        let ring = &self.ring;
        let next = (ring.successors().iter().copied()).chain(ring.predecessor());
        let unknown: Vec<Id> = next.filter(|id| !cx.is_member(id)).collect();
        for id in unknown {
            cx.compare_rosters(&id);
        }
        let wait = cx.jitter_ms(TICK_MS.0, TICK_MS.1);
        cx.rearm(cx.now.time + wait, Timer::RingTick);
    }

    /// Like [`Chord::contact`], for this board too.
    fn contact_of(&self, cx: &Context, id: &Id) -> Option<Contact> {
        if *id == cx.me {
            return Some(cx.my_contact());
        }
        self.contact(cx, id).cloned()
    }

    /// Handles another board's pointer request.
    pub(in crate::board) fn handle_pointer_request(
        &mut self,
        cx: &Context,
        from: &Id,
        cluster: ClusterId,
        request: Request,
    ) -> RingReply {
        let mine = cx.roster.as_ref().map(|roster| roster.cluster().id);
        let member = cx.phase == Phase::Joined && cx.is_partial();
        let reply = match member && mine == Some(cluster) {
            true => self.ring.handle_request(*from, request),
            false => pointer::Reply::NotMember,
        };
        let contacts = reply.boards().filter_map(|id| self.contact_of(cx, id));
        RingReply::Told {
            contacts: contacts.collect(),
            reply,
        }
    }

    /// Handles the reply to a pointer request, or its timeout.
    pub(in crate::board) fn on_pointer_reply(
        &mut self,
        cx: &Context,
        query: QueryId,
        reply: Option<RingReply>,
    ) {
        let reply = self.learn_contacts(cx, reply);
        self.ring.handle_reply(query, reply);
    }

    /// Caches the contacts in a reply, and returns the pointer reply itself.
    pub(super) fn learn_contacts(
        &mut self,
        cx: &Context,
        reply: Option<RingReply>,
    ) -> Option<pointer::Reply> {
        match reply {
            Some(RingReply::Told { reply, contacts }) => {
                // Only contacts of boards that the reply names are accepted, which bounds their
                // number.
                let named: BTreeSet<Id> = reply.boards().copied().collect();
                let of_named = |contact: &Contact| named.contains(&contact.id);
                for contact in contacts.into_iter().filter(of_named) {
                    if contact.id != cx.me {
                        self.learn(contact);
                    }
                }
                Some(reply)
            }
            _ => None,
        }
    }

    /// Handles the machine's events, up to the next one that concerns another part.
    pub(in crate::board) fn poll(&mut self, cx: &mut Context) -> Option<Output> {
        loop {
            if let Some((query, to, request)) = self.ring.poll_ask() {
                return Some(Output::Ask(to, request, CallPurpose::Pointers(query)));
            }
            cx.in_pointer_ring = self.ring.is_member();
            match self.ring.poll_event() {
                None => break,
                Some(Event::Joined) => return Some(Output::Joined),
                Some(Event::JoinFailed | Event::Isolated) => {
                    let wait = cx.jitter_ms(ENTER_MS.0, ENTER_MS.1);
                    cx.rearm(cx.now.time + wait, Timer::EnterRing);
                }
                Some(Event::Lookup(number, found)) => match self.lookups.remove(&number) {
                    Some(LookupPurpose::Operation(operation)) => {
                        let primary = found.map(|found| found.owner);
                        return Some(Output::PrimaryFound { operation, primary });
                    }
                    Some(LookupPurpose::Call(call, query)) => {
                        self.answer_lookup(cx, call, query, found)
                    }
                    None => {}
                },
            }
        }
        if !self.rounds.is_empty() && !self.ring.is_stabilising() {
            self.end_rounds(cx);
        }
        None
    }

    /// In mode `partial`, returns a board that precedes `joiner` more closely than this one. Only
    /// the immediate predecessor may admit a joiner.
    pub(in crate::board) fn nearer_to(&self, cx: &Context, joiner: &Id) -> Option<Contact> {
        if !cx.is_partial() {
            return None;
        }
        let ring = &self.ring;
        let pointers = ring.successors().iter().chain(ring.fingers().values());
        let mut known: Vec<Id> = pointers
            .filter(|id| !cx.is_member(id) || cx.is_online(id))
            .copied()
            .collect();
        known.extend(cx.online_peers());
        known.retain(|id| id.is_in_open(&cx.me, joiner));
        let nearest = known
            .into_iter()
            .reduce(|best, id| match id.is_in_open(&best, joiner) {
                true => id,
                false => best,
            });
        nearest.and_then(|id| self.contact_of(cx, &id))
    }

    /// Notes the neighbourhood after a roster change. Returns the boards that have left it.
    pub(in crate::board) fn watch_neighbourhood(&mut self, cx: &Context) -> Vec<Id> {
        let members: BTreeSet<Id> = cx.member_ids().into_iter().collect();
        let watched = std::mem::replace(&mut self.watched, members);
        let roster = cx.roster.as_ref();
        let beyond = |id: &Id| roster.is_some_and(|roster| roster.entry(id).is_none());
        watched.into_iter().filter(beyond).collect()
    }

    /// Returns this board's predecessor and successors. A board that is alone is its own neighbour.
    pub(in crate::board) fn own_pointers(&mut self, cx: &mut Context) -> (Id, Vec<Id>) {
        if !cx.is_partial() {
            let pointers = cx.pointers();
            let successors = pointers.successors(limit::SUCCESSORS_MAX);
            return (pointers.predecessor(), successors);
        }
        let ring = &self.ring;
        let successors = match ring.successors() {
            [] => vec![cx.me],
            some => some.to_vec(),
        };
        (ring.predecessor().unwrap_or(cx.me), successors)
    }

    /// Starts a lookup of the successor or predecessor of an id or key.
    pub(in crate::board) fn look_up(
        &mut self,
        cx: &Context,
        call: CallId,
        target: Target,
        successor: bool,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_ring()?;
        let (point, key) = match target {
            Target::Id(id) => (id, None),
            Target::Key(key) => (key.point(), Some(key)),
        };
        let query = Query::Neighbour { key, successor };
        self.start_lookup(point, LookupPurpose::Call(call, query))?;
        Ok(None)
    }

    fn start_lookup(&mut self, point: Id, purpose: LookupPurpose) -> Result<(), CallError> {
        let number = self
            .ring
            .find(point)
            .ok_or(Unavailability::NoSuccessorYet)?;
        self.lookups.insert(number, purpose);
        Ok(())
    }

    /// Starts a lookup of an operation's coordinator. Returns false if lookups are not possible
    /// yet.
    pub(in crate::board) fn look_up_coordinator(&mut self, operation: u64, key: &Key) -> bool {
        let purpose = LookupPurpose::Operation(operation);
        self.start_lookup(key.point(), purpose).is_ok()
    }

    fn answer_lookup(
        &mut self,
        cx: &mut Context,
        call: CallId,
        query: Query,
        found: Option<Found>,
    ) {
        let result = match (query, found) {
            (_, None) => Err(Unavailability::LookupFailed.into()),
            (Query::Finger { index, start }, Some(found)) => {
                let node = self.pointer_ref(cx, &found.owner);
                Ok(Reply::FingerFixed(Finger { index, start, node }))
            }
            (Query::Neighbour { key, successor }, Some(found)) => {
                Ok(self.lookup_reply(cx, key, successor, found))
            }
        };
        cx.out.answer(call, result);
    }

    fn lookup_reply(
        &mut self,
        cx: &mut Context,
        key: Option<Key>,
        successor: bool,
        found: Found,
    ) -> Reply {
        let before = found.path.iter().rev().find(|id| **id != found.owner);
        let node = match successor {
            true => found.owner,
            false => (found.predecessor.as_ref())
                .or(before)
                .copied()
                .unwrap_or(found.owner),
        };
        let copies = match (key, cx.view()) {
            (None, _) => Vec::new(),
            (Some(key), Some(view)) if view.is_known_to(&cx.me, &key.point()) => {
                view.copy_sets(&key.point()).target().to_vec()
            }
            // Only the primary's neighbourhood knows the other replicas.
            (Some(_), _) => vec![found.owner],
        };
        let copies = copies.iter().map(|id| self.pointer_ref(cx, id)).collect();
        Reply::Lookup {
            node: self.pointer_ref(cx, &node),
            hops: found.hops(),
            path: found.path,
            copies,
        }
    }

    /// Runs one stabilisation round, and answers the call when it ends.
    pub(in crate::board) fn stabilize_partial(
        &mut self,
        cx: &mut Context,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_ring()?;
        let before = self.own_pointers(cx).1;
        self.rounds.push((call, before));
        self.ring.handle_tick();
        Ok(None)
    }

    fn end_rounds(&mut self, cx: &mut Context) {
        let (_, successors) = self.own_pointers(cx);
        for (call, before) in std::mem::take(&mut self.rounds) {
            let reply = Reply::Stabilized {
                successors: successors
                    .iter()
                    .map(|id| self.pointer_ref(cx, id))
                    .collect(),
                changed: before != successors,
            };
            cx.out.answer(call, Ok(reply));
        }
    }

    /// Refreshes the next row of the finger table by a lookup.
    pub(in crate::board) fn fix_finger_partial(
        &mut self,
        cx: &Context,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_ring()?;
        let index = self.finger_next % Id::BITS;
        self.finger_next = (index + 1) % Id::BITS;
        let start = cx.me.plus_power_of_two(index);
        let query = Query::Finger { index, start };
        self.start_lookup(start, LookupPurpose::Call(call, query))?;
        self.ring.fix_finger();
        Ok(None)
    }
}
