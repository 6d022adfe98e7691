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

use std::collections::{BTreeMap, BTreeSet};

use super::walk::Walk;
use crate::board::CallPurpose;
use crate::board::{Board, Phase, Timer};
use crate::ring::partial::{Event, Found, Partial};
use roundel_base::call::{CallError, CallId, Finger, Reply, Target, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::member::{ClusterId, Contact};
use roundel_base::pointer::{self, QueryId, Request};
use roundel_wire::peer::{RingCall, RingReply};

/// Range of the interval between stabilisation rounds, in milliseconds.
const TICK_MS: (u64, u64) = (800, 1_200);
/// Range of the delay before another attempt to enter the pointer ring, in milliseconds.
const ENTER_MS: (u64, u64) = (100, 300);

/// The purpose of a lookup.
#[derive(Debug)]
enum LookupPurpose {
    Client {
        call: CallId,
        key: Option<Key>,
        successor: bool,
    },
    Finger {
        call: CallId,
        index: u32,
        start: Id,
    },
    Operation(u64),
}

/// A board's ring pointers, and the requests that wait for them.
#[derive(Debug)]
pub(in crate::board) struct Routing {
    pub(in crate::board) ring: Partial,
    learnt: BTreeMap<Id, Contact>,
    lookups: BTreeMap<u64, LookupPurpose>,
    /// Pending stabilise calls, each with the successor list from before the round.
    rounds: Vec<(CallId, Vec<Id>)>,
    /// The roster's members as last passed to the failure detector.
    watched: BTreeSet<Id>,
    /// Ring walks in progress, one for each scan.
    pub(in crate::board) walks: BTreeMap<u64, Walk>,
}

impl Routing {
    pub(in crate::board) fn new(me: Id) -> Self {
        Routing {
            ring: Partial::new(me, limit::SUCCESSORS_MAX),
            learnt: BTreeMap::new(),
            lookups: BTreeMap::new(),
            rounds: Vec::new(),
            watched: BTreeSet::new(),
            walks: BTreeMap::new(),
        }
    }

    /// Returns the cached contact of a board outside the roster.
    pub(in crate::board) fn contact(&self, id: &Id) -> Option<&Contact> {
        self.learnt.get(id)
    }

    /// Returns the cached contact with this address.
    pub(in crate::board) fn contact_at(&self, endpoint: &SocketAddr) -> Option<&Contact> {
        let mut learnt = self.learnt.values();
        learnt.find(|contact| contact.endpoint == *endpoint)
    }

    /// Caches a contact. A full table evicts a contact that no pointer needs.
    pub(in crate::board) fn learn(&mut self, contact: Contact) {
        let rank = |contact: &Contact| (contact.boot, contact.renewal);
        let known = self.learnt.get(&contact.id);
        if known.is_some_and(|known| rank(known) > rank(&contact)) {
            return;
        }
        if known.is_none() && self.learnt.len() >= limit::LEARNT_CONTACTS_MAX {
            let ring = &self.ring;
            let needed = |id: &Id| {
                ring.successors().contains(id)
                    || ring.predecessor() == Some(*id)
                    || ring.fingers().values().any(|finger| finger == id)
            };
            let spare = self.learnt.keys().find(|id| !needed(id)).copied();
            spare.and_then(|id| self.learnt.remove(&id));
        }
        self.learnt.insert(contact.id, contact);
    }

    pub(in crate::board) fn note_alive(&mut self, id: Id) {
        self.ring.handle_hint(id);
    }

    pub(in crate::board) fn leave(&mut self, orderly: bool) {
        match orderly && self.ring.is_member() {
            true => self.ring.leave_orderly(),
            false => self.ring.leave_immediately(),
        }
    }
}

impl Board {
    pub(in crate::board) fn found_ring(&mut self) {
        if self.cx.is_partial() {
            self.routing.ring.found();
            self.cx.rearm(self.cx.now.time, Timer::RingTick);
        }
    }

    /// Restores the pointers after a restart from this board's neighbours in the roster.
    pub(in crate::board) fn resume_ring(&mut self) {
        if !self.cx.is_partial() {
            return;
        }
        let me = self.cx.me;
        let mut others = self.cx.member_ids();
        others.retain(|id| *id != me);
        let after = others.partition_point(|id| *id < me);
        others.rotate_left(after);
        let ring = &mut self.routing.ring;
        match others.is_empty() {
            true => ring.found(),
            false => ring.resume(others.last().copied(), others),
        }
        self.cx.rearm(self.cx.now.time, Timer::RingTick);
    }

    /// Enters the pointer ring after admission by `sponsor`, this board's predecessor.
    pub(in crate::board) fn join_ring_at(&mut self, sponsor: Id, anew: bool) {
        let mode = self.cx.roster.as_ref().map(|roster| roster.cluster().mode);
        if let Some(mode) = mode.filter(|mode| *mode != self.cx.settings.ring_mode) {
            self.cx
                .out
                .events
                .push_back(roundel_base::call::Event::ModeAdopted(mode));
        }
        // A board that is admitted twice keeps its pointers.
        if self.cx.is_partial() && (anew || !self.routing.ring.is_member()) {
            self.routing.ring.join(sponsor);
            self.cx.rearm(self.cx.now.time, Timer::RingTick);
        }
    }

    /// Retries entering the pointer ring after a failed join, or after all successors have failed.
    pub(in crate::board) fn enter_ring(&mut self) {
        let ring = &self.routing.ring;
        let is_in = ring.is_member() && !ring.successors().is_empty();
        if self.cx.phase != Phase::Joined || !self.cx.is_partial() || is_in {
            return;
        }
        // An isolated member stays a member. If all boards of a small ring left the pointer ring at
        // once, there would be nothing left to join.
        let isolated = ring.is_member();
        let before = self.cx.pointers().predecessor();
        if before == self.cx.me {
            let wait = self.cx.jitter_ms(TICK_MS.0, TICK_MS.1);
            self.cx.rearm(self.cx.now.time + wait, Timer::EnterRing);
        } else if isolated {
            self.routing.ring.handle_hint(before);
        } else {
            self.routing.ring.join(before);
        }
    }

    pub(in crate::board) fn tick_ring(&mut self) {
        if self.cx.phase != Phase::Joined || !self.cx.is_partial() {
            return;
        }
        self.routing.ring.handle_tick();
        // A neighbour by the pointers must also be one by the roster. Otherwise the two have not
        // compared rosters yet: a joiner may have been admitted far from its position.
        let ring = &self.routing.ring;
        let next = (ring.successors().iter().copied()).chain(ring.predecessor());
        let unknown: Vec<Id> = next.filter(|id| !self.cx.is_member(id)).collect();
        for id in unknown {
            self.cx.compare_rosters(&id);
        }
        let wait = self.cx.jitter_ms(TICK_MS.0, TICK_MS.1);
        self.cx.rearm(self.cx.now.time + wait, Timer::RingTick);
    }

    /// Returns a board's contact from the roster, or as learned from a hello or another board.
    fn contact_of(&self, id: &Id) -> Option<Contact> {
        if *id == self.cx.me {
            return Some(self.cx.my_contact());
        }
        let known = self.cx.roster_contact(id);
        known.or_else(|| self.routing.contact(id)).cloned()
    }

    /// Handles another board's pointer request.
    pub(in crate::board) fn handle_pointer_request(
        &mut self,
        from: &Id,
        cluster: ClusterId,
        request: Request,
    ) -> RingReply {
        let mine = self.cx.roster.as_ref().map(|roster| roster.cluster().id);
        let member = self.cx.phase == Phase::Joined && self.cx.is_partial();
        let reply = match member && mine == Some(cluster) {
            true => self.routing.ring.handle_request(*from, request),
            false => pointer::Reply::NotMember,
        };
        let contacts = reply.boards().filter_map(|id| self.contact_of(id));
        RingReply::Told {
            contacts: contacts.collect(),
            reply,
        }
    }

    /// Handles the reply to a pointer request, or its timeout.
    pub(in crate::board) fn on_pointer_reply(&mut self, query: QueryId, reply: Option<RingReply>) {
        let reply = self.learn_contacts(reply);
        self.routing.ring.handle_reply(query, reply);
    }

    /// Caches the contacts in a reply, and returns the pointer reply itself.
    pub(in crate::board) fn learn_contacts(
        &mut self,
        reply: Option<RingReply>,
    ) -> Option<pointer::Reply> {
        match reply {
            Some(RingReply::Told { reply, contacts }) => {
                // Only contacts of boards that the reply names are accepted, which bounds their
                // number.
                let named: BTreeSet<Id> = reply.boards().copied().collect();
                let of_named = |contact: &Contact| named.contains(&contact.id);
                for contact in contacts.into_iter().filter(of_named) {
                    if contact.id != self.cx.me {
                        self.routing.learn(contact);
                    }
                }
                Some(reply)
            }
            _ => None,
        }
    }

    /// Sends the machine's requests and handles its events. Runs after every input.
    pub(in crate::board) fn settle_ring(&mut self) {
        loop {
            self.send_pointer_requests();
            self.cx.in_pointer_ring = self.routing.ring.is_member();
            let Some(event) = self.routing.ring.poll_event() else {
                break;
            };
            match event {
                Event::Joined => self.member.check_coverage(&mut self.cx),
                Event::JoinFailed | Event::Isolated => {
                    let wait = self.cx.jitter_ms(ENTER_MS.0, ENTER_MS.1);
                    self.cx.rearm(self.cx.now.time + wait, Timer::EnterRing);
                }
                Event::Lookup(number, found) => self.on_lookup_done(number, found),
            }
        }
        if !self.routing.rounds.is_empty() && !self.routing.ring.is_stabilising() {
            self.end_rounds();
        }
    }

    pub(in crate::board) fn send_pointer_requests(&mut self) {
        while let Some((query, to, request)) = self.routing.ring.poll_ask() {
            self.send_pointer_request(&to, request, CallPurpose::Pointers(query));
        }
    }

    /// Sends a pointer request to another board.
    pub(in crate::board) fn send_pointer_request(
        &mut self,
        to: &Id,
        request: Request,
        purpose: CallPurpose,
    ) {
        if let Some(roster) = &self.cx.roster {
            let cluster = roster.cluster().id;
            self.ring_call(to, RingCall::Ask { cluster, request }, purpose);
        }
    }

    /// In mode `partial`, returns a board that precedes `joiner` more closely than this one. Only
    /// the immediate predecessor may admit a joiner.
    pub(in crate::board) fn nearer_to(&self, joiner: &Id) -> Option<Contact> {
        if !self.cx.is_partial() {
            return None;
        }
        let ring = &self.routing.ring;
        let pointers = ring.successors().iter().chain(ring.fingers().values());
        let mut known: Vec<Id> = pointers
            .filter(|id| !self.cx.is_member(id) || self.cx.is_online(id))
            .copied()
            .collect();
        known.extend(self.cx.online_peers());
        known.retain(|id| id.is_in_open(&self.cx.me, joiner));
        let nearest = known
            .into_iter()
            .reduce(|best, id| match id.is_in_open(&best, joiner) {
                true => id,
                false => best,
            });
        nearest.and_then(|id| self.contact_of(&id))
    }

    /// Restricts the failure detector to the neighbourhood after a roster change.
    pub(in crate::board) fn watch_neighbourhood(&mut self) {
        if !self.cx.is_partial() {
            return;
        }
        let members: BTreeSet<Id> = self.cx.member_ids().into_iter().collect();
        let watched = std::mem::replace(&mut self.routing.watched, members);
        let roster = self.cx.roster.as_ref();
        let beyond = |id: &&Id| roster.is_some_and(|roster| roster.entry(id).is_none());
        let beyond: Vec<Id> = watched.iter().filter(beyond).copied().collect();
        for id in beyond {
            self.cx.detector.forget(self.cx.now.time, &id);
            self.member.check_caught_up(&mut self.cx);
        }
        for id in self.cx.online_peers() {
            self.routing.note_alive(id);
        }
    }

    /// Returns this board's predecessor and successors. A board that is alone is its own neighbour.
    pub(in crate::board) fn own_pointers(&mut self) -> (Id, Vec<Id>) {
        if !self.cx.is_partial() {
            let pointers = self.cx.pointers();
            let successors = pointers.successors(limit::SUCCESSORS_MAX);
            return (pointers.predecessor(), successors);
        }
        let ring = &self.routing.ring;
        let successors = match ring.successors() {
            [] => vec![self.cx.me],
            some => some.to_vec(),
        };
        (ring.predecessor().unwrap_or(self.cx.me), successors)
    }

    /// Starts a lookup of the successor or predecessor of an id or key.
    pub(in crate::board) fn look_up(
        &mut self,
        call: CallId,
        target: Target,
        successor: bool,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        let (point, key) = match target {
            Target::Id(id) => (id, None),
            Target::Key(key) => (key.point(), Some(key)),
        };
        let purpose = LookupPurpose::Client {
            call,
            key,
            successor,
        };
        self.start_lookup(point, purpose)?;
        Ok(None)
    }

    fn start_lookup(&mut self, point: Id, purpose: LookupPurpose) -> Result<(), CallError> {
        let number = self
            .routing
            .ring
            .find(point)
            .ok_or(Unavailability::NoSuccessorYet)?;
        self.routing.lookups.insert(number, purpose);
        Ok(())
    }

    /// Starts a lookup of an operation's coordinator. Returns false if lookups are not possible
    /// yet.
    pub(in crate::board) fn look_up_coordinator(&mut self, operation: u64, key: &Key) -> bool {
        let purpose = LookupPurpose::Operation(operation);
        self.start_lookup(key.point(), purpose).is_ok()
    }

    fn on_lookup_done(&mut self, number: u64, found: Option<Found>) {
        let Some(purpose) = self.routing.lookups.remove(&number) else {
            return;
        };
        match (purpose, found) {
            (LookupPurpose::Operation(operation), found) => {
                self.bucket.on_primary_found(
                    &mut self.cx,
                    operation,
                    found.map(|found| found.owner),
                );
            }
            (LookupPurpose::Client { call, .. } | LookupPurpose::Finger { call, .. }, None) => {
                self.cx
                    .out
                    .answer(call, Err(Unavailability::LookupFailed.into()));
            }
            (LookupPurpose::Finger { call, index, start }, Some(found)) => {
                let node = self.pointer_ref(&found.owner);
                let finger = Finger { index, start, node };
                self.cx.out.answer(call, Ok(Reply::FingerFixed(finger)));
            }
            (
                LookupPurpose::Client {
                    call,
                    key,
                    successor,
                },
                Some(found),
            ) => {
                let reply = self.lookup_reply(key, successor, found);
                self.cx.out.answer(call, Ok(reply));
            }
        }
    }

    fn lookup_reply(&mut self, key: Option<Key>, successor: bool, found: Found) -> Reply {
        let before = found.path.iter().rev().find(|id| **id != found.owner);
        let node = match successor {
            true => found.owner,
            false => (found.predecessor.as_ref())
                .or(before)
                .copied()
                .unwrap_or(found.owner),
        };
        let copies = match (key, self.cx.view()) {
            (None, _) => Vec::new(),
            (Some(key), Some(view)) if view.is_known_to(&self.cx.me, &key.point()) => {
                view.copy_sets(&key.point()).target().to_vec()
            }
            // Only the primary's neighbourhood knows the other replicas.
            (Some(_), _) => vec![found.owner],
        };
        let copies = copies.iter().map(|id| self.pointer_ref(id)).collect();
        Reply::Lookup {
            node: self.pointer_ref(&node),
            hops: found.hops(),
            path: found.path,
            copies,
        }
    }

    /// Runs one stabilisation round, and answers the call when it ends.
    pub(in crate::board) fn stabilize_partial(
        &mut self,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        let before = self.own_pointers().1;
        self.routing.rounds.push((call, before));
        self.routing.ring.handle_tick();
        Ok(None)
    }

    fn end_rounds(&mut self) {
        let (_, successors) = self.own_pointers();
        for (call, before) in std::mem::take(&mut self.routing.rounds) {
            let reply = Reply::Stabilized {
                successors: successors.iter().map(|id| self.pointer_ref(id)).collect(),
                changed: before != successors,
            };
            self.cx.out.answer(call, Ok(reply));
        }
    }

    /// Refreshes the next row of the finger table by a lookup.
    pub(in crate::board) fn fix_finger_partial(
        &mut self,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        let index = self.finger_next % Id::BITS;
        self.finger_next = (index + 1) % Id::BITS;
        let start = self.cx.me.plus_power_of_two(index);
        self.start_lookup(start, LookupPurpose::Finger { call, index, start })?;
        self.routing.ring.fix_finger();
        Ok(None)
    }
}
