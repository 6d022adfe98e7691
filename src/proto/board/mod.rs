//! The board: the composite machine that joins roster, ring, detector, placement and replication.
//! What the driver runs on flash is what the simulator runs in memory.
//!
//! ```text
//! inputs ──▶ Board ──▶ a part, with the Context ──▶ outputs (queues of the Outbox)
//!              ▲                  │
//!              ╰───── Notice ◀────╯   handed on once the part has returned
//! ```
//!
//! | Part | Owns |
//! |---|---|
//! | `link` | streams to other boards, what waits for them, and the ways there |
//! | `call` | questions to other boards until they are answered |
//! | `member` | founding, joining, merging, leaving, and how rosters travel |
//! | `bucket` | operations on keys, and what others ask of this board's copy |
//! | `repair` | hand-over, comparison of copies, collection of tombstones |
//! | `strong` | strong keys: who votes, what clients want of them |
//! | `program` | what the ring's owner has defined, the same on every board |
//! | `duty` | timers and triggers: who runs them, and when |
//!
//! A part never calls another. It reads in the [`context::Context`] what the board knows, and
//! leaves a [`context::Notice`] for the others. The files beside the parts are the board itself:
//! `client` and `medium` hand on calls and what the store answers, `message` says who is told what,
//! `hello`, `key`, `code`, `rotation`, `owner`, `privacy` and `fingerprint` tend the cluster's
//! keys, `routing`, `pointers` and `walk` the ring's pointers.
//!
//! Start: [`Board::new`], then [`Board::handle_opened`] with what the store holds. With a roster on
//! flash the board is back in its ring at once and looks for the others. Without one it listens for
//! hints, and the lowest id among boards that belong to nothing founds. Steady state: client calls
//! become operations on the copies, rosters are exchanged when they differ, and items that lie in
//! the wrong place are handed over. Distress: absent boards keep their place; operations go on with
//! hints. End: an orderly leave hands everything over, or the board simply stops and is absent.
//!
//! Polling order: after any `handle_*`, drain `poll_store`, `poll_load`, `poll_link`,
//! `poll_transmit`, `poll_keyring`, `poll_reply`, `poll_relayed`, `poll_event`,
//! `poll_program`, `poll_due`, `poll_incident`, then sleep until `poll_timeout`.

mod bucket;
mod call;
mod context;
mod duty;
mod link;
mod member;
mod program;
mod repair;
mod strong;

mod client;
mod code;
mod fingerprint;
mod hello;
mod key;
mod medium;
mod message;
mod outbox;
mod overview;
mod owner;
mod pointers;
mod privacy;
mod rotation;
mod routing;
mod walk;

#[cfg(test)]
mod tests;
#[cfg(test)]
#[allow(dead_code, unused_imports)]
#[path = "../../../tests/driver/mod.rs"]
mod world;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use self::context::Settings;
use self::context::{CallPurpose, Context, Phase, Timer};
pub use self::link::LinkEvent;
pub use self::outbox::{Answer, LinkCommand, LinkId, Outbox, RelayedRequest, Route, Transmit};
pub use self::strong::DryRun;
use crate::clock::hybrid::Hybrid;
use crate::fingerprint::Fingerprint;
use crate::keyring::Keys;
use crate::roster::{Roster, RosterError};
use crate::session::datagram::{Datagrams, Party};
use roundel_base::call::Event;
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintKind};
use roundel_base::id::Id;
use roundel_base::owner::Credential;
use roundel_base::program::Program;
use roundel_base::program::occasion::{Incident, Occasion};
use roundel_base::rng::{Rng, RngExt};
use roundel_base::store::{
    Batch, Load, LoadId, META_DAMAGE, META_DUTY, META_OTHERS, META_PROGRAM, META_RECONCILED,
    META_ROSTER, META_VOTE, StoreId,
};
use roundel_base::time::{Now, Time, WallTime};
use roundel_base::version::Stamp;
use roundel_security::identity::Signer;
use roundel_wire::peer::Message;

/// A board that has just started is compared with others after this, unless something asks first.
const SYNC_DELAY: Duration = Duration::from_secs(10);

/// One board.
pub struct Board {
    cx: Context,
    signer: Box<dyn Signer>,
    links: link::Links,
    keys: Keys,
    /// The owner's credential, as far as this board knows.
    owner: Option<Credential>,
    key_store: key::KeyStore,
    privacy: privacy::PrivacySync,
    rotation: Option<rotation::Rotation>,
    join_code: code::Joining,
    fingerprint: Fingerprint,
    fingerprint_basis: Option<fingerprint::Basis>,
    datagrams: Datagrams,
    calls: call::Calls,
    member: member::Member,
    bucket: bucket::Bucket,
    repair: repair::Repair,
    strong: strong::Strong,
    program: program::Keeper,
    /// Until the driver has taken it.
    program_news: Option<Arc<Program>>,
    duty: duty::Duty,
    routing: routing::Routing,
    finger_next: u32,
}

impl Board {
    /// A board whose store is not open yet.
    pub fn new(mut settings: Settings, signer: Box<dyn Signer>, now: Now, mut rng: Rng) -> Self {
        let me = signer.id();
        let origin = std::mem::take(&mut settings.keys);
        let party = Party {
            id: me,
            life: settings.life,
        };
        let detector_seed: [u8; 32] = rng.random();
        let mut keys = Keys::new(origin, now.time, [rng.random(), rng.random()]);
        keys.sign(signer.as_ref());
        Board {
            cx: Context::new(settings, me, now, rng, detector_seed),
            signer,
            owner: None,
            privacy: privacy::PrivacySync::new(keys.privacy()),
            keys,
            key_store: key::KeyStore::default(),
            rotation: None,
            join_code: code::Joining::default(),
            fingerprint: Fingerprint::new(me, roundel_base::rng::seeded(detector_seed, 2)),
            fingerprint_basis: None,
            datagrams: Datagrams::new(party),
            links: link::Links::default(),
            calls: call::Calls::default(),
            member: member::Member::default(),
            bucket: bucket::Bucket::default(),
            repair: repair::Repair::default(),
            strong: strong::Strong::default(),
            program: program::Keeper::default(),
            program_news: None,
            duty: duty::Duty::new(me, now.time),
            routing: routing::Routing::new(me),
            finger_next: 0,
        }
    }

    /// Sets the numbers that the board lists in its hello; see [`protocols`]. The default is that
    /// of a processor without AES instructions.
    ///
    /// [`protocols`]: crate::session::protocols
    #[must_use]
    pub fn with_protocols(mut self, protocols: Vec<u8>) -> Self {
        self.cx.protocols = protocols;
        self
    }

    /// The store is open: these are the metas and the high-water stamp it holds.
    pub fn handle_opened(
        &mut self,
        now: Now,
        metas: impl IntoIterator<Item = (String, Bytes)>,
        high_water: Option<Stamp>,
    ) {
        self.cx.now = now;
        if let Some(stamp) = high_water {
            self.cx.clock = Hybrid::restored(stamp);
        }
        let mut metas: BTreeMap<String, Bytes> = metas.into_iter().collect();
        let damage = metas.remove(META_DAMAGE);
        let had_others = metas.remove(META_OTHERS).is_some();
        self.member.membership.had_others = had_others;
        let vote = metas.remove(META_VOTE);
        let is_void = damage.is_some() && had_others;
        self.strong.open(&mut self.cx, vote.as_ref(), is_void);
        if let Some(mark) = metas.remove(META_RECONCILED) {
            self.strong.restore_stray_mark(&mark);
        }
        let program = metas.remove(META_PROGRAM);
        self.program.begin(&mut self.cx, program.as_ref());
        if let Some(kept) = metas.remove(META_DUTY) {
            self.duty.begin(&kept);
        }
        let roster = metas.remove(META_ROSTER).map(|bytes| {
            let (roster, apart) = Roster::from_bytes(&bytes)?;
            self.member.restore_apart(&mut self.cx, apart);
            Ok::<Roster, RosterError>(roster)
        });
        match roster.transpose() {
            Ok(roster) => self.member.begin(&mut self.cx, roster, damage),
            Err(error) => self.cx.phase = Phase::Failed(error.to_string()),
        }
        self.cx.arm(now.time + link::SWEEP_PERIOD, Timer::LinkIdle);
        self.cx.arm(now.time + SYNC_DELAY, Timer::AntiEntropy);
        self.settle();
    }

    /// The store cannot be opened; the reason is shown to whoever asks.
    pub fn handle_open_failed(&mut self, reason: String) {
        self.cx.phase = Phase::Failed(reason);
    }

    /// Discovery heard something.
    pub fn handle_hint(&mut self, now: Now, hint: &Hint) {
        self.cx.now = now;
        let is_ours = hint.cluster == self.cx.settings.cluster_name;
        if !is_ours || hint.kind == HintKind::ByeBye || self.cx.phase == Phase::Departed {
            return;
        }
        if self.links.is_ourselves(&hint.endpoint) || self.is_passed_over(hint) {
            return;
        }
        if let SocketAddr::V6(v6) = hint.endpoint
            && v6.ip().is_unicast_link_local()
            && v6.scope_id() == 0
        {
            // It means something on one link only, and which one is not told.
            return;
        }
        if hint.node == self.cx.me {
            if hint.endpoint != self.cx.settings.endpoint {
                self.links.open_link(&mut self.cx, hint.endpoint, None);
            }
        } else {
            let member = &mut self.member;
            member.note_hint(now, hint.node, hint.endpoint);
            self.note_for_code(hint.node);
            let member = &mut self.member;
            member.follow_hint(&mut self.cx, hint.node);
        }
        self.settle();
    }

    /// An orderly leave; without a call the event [`Event::Departed`] says when it is done.
    pub fn handle_stop(&mut self, now: Now, time_max: Duration) {
        self.cx.now = now;
        self.member.stop(&mut self.cx, time_max);
        self.settle();
    }

    /// A datagram that is a frame. Anything but a SWIM packet or a part of the fingerprint, of a
    /// known member and with a tag that verifies, is dropped.
    pub fn handle_datagram(&mut self, now: Now, bytes: &[u8]) {
        self.cx.now = now;
        match self.open_datagram(bytes) {
            Some((
                peer,
                Message::Swim {
                    knowledge,
                    wall_ms,
                    packet,
                },
            )) if self.cx.phase == Phase::Joined => {
                self.cx.peer_clocks.note(now.time, peer, WallTime(wall_ms));
                match &self.cx.roster {
                    Some(roster) if self.cx.is_partial() => {
                        let concern = |id: &Id| roster.has(id);
                        (self.cx.detector).handle_packet_about(now.time, &peer, &packet, concern);
                    }
                    _ => self.cx.detector.handle_packet(now.time, &peer, &packet),
                }
                self.member.knowledge_heard(&mut self.cx, &peer, knowledge);
            }
            Some((from, Message::Suspect(suspicion))) if self.cx.phase == Phase::Joined => {
                self.cx
                    .detector
                    .handle_suspicion(now.time, &from, &suspicion);
            }
            Some((from, Message::Mark(note))) if self.cx.phase == Phase::Joined => {
                self.fingerprint.handle_note(now.time, &from, &note);
            }
            _ => self.cx.counters.count("datagrams_dropped"),
        }
        self.settle();
    }

    /// Runs what is due.
    pub fn handle_timeout(&mut self, now: Now) {
        self.cx.now = now;
        if self.cx.phase != Phase::Departed {
            self.cx.detector.handle_timeout(now.time);
        }
        self.fingerprint.handle_timeout(now.time);
        while let Some(&(at, timer)) = self.cx.timers.first() {
            if at > now.time {
                break;
            }
            self.cx.timers.pop_first();
            match timer {
                Timer::LinkOpen(link) => self.links.link_open_late(&mut self.cx, link),
                Timer::LinkIdle => self.links.sweep_links(&mut self.cx),
                Timer::Operation(operation) => self.bucket.operation_late(&mut self.cx, operation),
                Timer::RingCall(call) => {
                    let ended = self.calls.late(call);
                    self.call_ended(ended);
                }
                Timer::Consider => {
                    let opening = self.links.opening();
                    self.member.consider(&mut self.cx, opening);
                }
                Timer::Greet(id) => self.member.greet(&mut self.cx, id),
                Timer::Reconnect => self.member.reconnect(&mut self.cx),
                Timer::Gossip => self.member.gossip_round(&mut self.cx),
                Timer::Flush => self.member.flush_changes(&mut self.cx),
                Timer::Handover => self.repair.start_handover(&mut self.cx),
                Timer::Ask => self.member.ask_holders(&mut self.cx),
                Timer::LeaveDeadline => self.member.leave_late(&mut self.cx),
                Timer::Persist => self.member.persist_roster(&mut self.cx),
                Timer::Tick => self.tick_ring(),
                Timer::Enter => self.enter_ring(),
                Timer::GiveUp => self.member.give_up_due(&mut self.cx),
                Timer::Pace => self.repair.advance_pass(&mut self.cx),
                Timer::HintReview => self.repair.want_handover(&mut self.cx),
                Timer::Discard => self.repair.load_to_discard(&mut self.cx),
                Timer::AntiEntropy => self.repair.sync_round(&mut self.cx),
                Timer::Comparison(operation) => {
                    self.repair.comparison_late(&mut self.cx, operation)
                }
                Timer::Keys => self.keys_due(),
                Timer::Keep => self.keep_due(),
                Timer::Rotation => self.rotation_due(),
                Timer::Privacy => self.answer_privacy_calls(),
                Timer::Unknown => self.unknown_due(),
                Timer::CallBack => self.links.call_back_due(&mut self.cx),
                Timer::Code => self.code_due(),
                Timer::Strong => self.strong.handle_timeout(&mut self.cx),
                Timer::Program => self.program.timeout(&mut self.cx),
                Timer::Duty => self.duty.timeout(&mut self.cx),
                // What follows from every input reads the next page.
                Timer::Sweep => {}
            }
        }
        self.settle();
    }

    /// The driver's loop ran this late: suspicions are given more time.
    pub fn handle_lag(&mut self, now: Now, lag: Duration) {
        self.cx.now = now;
        self.cx.detector.note_lag(now.time, lag);
    }

    /// The board is now reached at another address.
    pub fn handle_endpoint(&mut self, now: Now, endpoint: SocketAddr) {
        self.cx.now = now;
        if self.cx.settings.endpoint != endpoint {
            self.cx.settings.endpoint = endpoint;
            // Streams from the old address lead nowhere and would not say so for minutes.
            self.links.drop_links(&mut self.cx);
            self.cx.detector.set_endpoint(now.time, endpoint);
            self.member.contact_changed(&mut self.cx);
        }
        self.settle();
    }

    /// What to read.
    pub fn poll_load(&mut self) -> Option<(LoadId, Load)> {
        self.cx.out.loads.pop_front()
    }

    /// What must become durable.
    ///
    /// # Panics
    /// When the board contradicts itself: such a board writes nothing.
    pub fn poll_store(&mut self) -> Option<(StoreId, Batch)> {
        if self.strong.flush(&mut self.cx) {
            self.settle();
        }
        let next = self.cx.out.stores.pop_front()?;
        self.check_invariants();
        Some(next)
    }

    /// Which streams to open and close.
    pub fn poll_link(&mut self) -> Option<LinkCommand> {
        self.cx.out.links.pop_front()
    }

    /// What to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        let mut next = self.cx.out.transmits.pop_front()?;
        if let Route::Datagram(there, id) = &mut next.to {
            *there = self.links.ways.to(id, *there);
        }
        Some(next)
    }

    /// The next reply to a call.
    pub fn poll_reply(&mut self) -> Option<Answer> {
        self.cx.out.answers.pop_front()
    }

    /// The next request another board relayed to this one's service.
    pub fn poll_relayed(&mut self) -> Option<RelayedRequest> {
        self.cx.out.relayed.pop_front()
    }

    /// What happened.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.cx.out.events.pop_front()
    }

    /// The ring's program, whenever it has changed, and once the store was opened if something is
    /// defined.
    pub fn poll_program(&mut self) -> Option<Arc<Program>> {
        self.program_news.take()
    }

    /// A run that is due here; [`Ran`](roundel_base::call::Call::Ran) says how it ended.
    pub fn poll_due(&mut self) -> Option<Occasion> {
        self.duty.poll_due()
    }

    /// An occasion that was skipped or interrupted, for the record of runs.
    pub fn poll_incident(&mut self) -> Option<Incident> {
        self.duty.poll_incident()
    }

    /// When [`Board::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let own = self.cx.timers.first().map(|(at, _)| *at);
        // A board that has left probes nobody.
        let detector = self.cx.detector.poll_timeout();
        let detector = detector.filter(|_| self.cx.phase != Phase::Departed);
        let fingerprint = self.fingerprint.poll_timeout();
        (own.into_iter().chain(detector).chain(fingerprint)).min()
    }

    /// This board's id.
    pub fn id(&self) -> Id {
        self.cx.me
    }

    /// Breaks loudly when the board contradicts itself.
    ///
    /// # Panics
    /// When an invariant of ours is broken.
    pub fn check_invariants(&self) {
        if self.cx.phase == Phase::Joined {
            let roster = self
                .cx
                .roster
                .as_ref()
                .expect("a joined board has a roster");
            assert!(
                roster.entry(&self.cx.me).is_some(),
                "a joined board is in its own roster"
            );
            assert_eq!(
                roster.cluster().name,
                self.cx.settings.cluster_name,
                "a board joins only its own cluster"
            );
        }
        assert!(
            self.cx.is_discarding || !self.repair.handover.is_discarding(),
            "whoever drops all it holds asks for no place meanwhile"
        );
        self.links.check_invariants(&self.cx.linked);
        self.bucket.check_invariants();
        self.repair.check_invariants();
        self.strong.check_invariants();
        self.duty.check_invariants();
        if self.cx.is_partial() {
            self.routing.ring.check_invariants();
        }
    }

    /// Hands on what an input has come to, until nobody has anything to tell.
    fn settle(&mut self) {
        loop {
            self.hand_on_notices();
            while let Some(finding) = self.cx.detector.poll_finding() {
                let placed = self.cx.roster_digest();
                self.member.handle_finding(&mut self.cx, finding);
                assert_eq!(
                    self.cx.roster_digest(),
                    placed,
                    "liveness never changes the roster"
                );
            }
            self.settle_ring();
            self.settle_fingerprint();
            self.bucket.answer_delegated(&mut self.cx);
            self.bucket.end_errands(&mut self.cx);
            self.strong.poll_scans(&mut self.cx);
            if let Some(program) = self.program.poll() {
                let program = Arc::new(program);
                self.duty.program_changed(&mut self.cx, &program);
                self.program_news = Some(program);
            }
            self.duty.work(&mut self.cx);
            if self.cx.notices.is_empty() {
                break;
            }
        }
        while let Some((id, to, packet)) = self.cx.detector.poll_transmit() {
            let knowledge = self.cx.knowledge();
            let wall_ms = self.cx.now.wall.0;
            let bytes = Message::Swim {
                knowledge,
                wall_ms,
                packet,
            }
            .encode();
            self.cx.out.transmits.push_back(Transmit {
                to: Route::Datagram(to, id),
                bytes,
                after: None,
            });
        }
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }
}

#[doc(hidden)]
pub use self::strong::DryRun as Rehearsal;
