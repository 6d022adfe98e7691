//! The board: the composite state machine that combines roster, ring, failure detector, placement
//! and replication. The driver runs it on real storage, and the simulator runs the same code in
//! memory.
//!
//! ```text
//! inputs ──▶ Board ──▶ a part, with the Context ──▶ outputs (queues of the Outbox)
//!              ▲                  │
//!              ╰───── Notice ◀────╯   dispatched after the part has returned
//! ```
//!
//! | Part | Owns |
//! |---|---|
//! | `link` | streams to other boards, their send queues, and the routes to those boards |
//! | `trust` | the cluster keys, the signer, the owner's credential, and who is admitted |
//! | `call` | requests to other boards that await a reply |
//! | `member` | founding, joining, merging, leaving, and roster gossip |
//! | `chord` | the ring pointers, and lookups |
//! | `bucket` | operations on keys, and requests to this board's replica |
//! | `repair` | handoff, anti-entropy, tombstone collection |
//! | `follow` | the recent changes of the keys that clients follow |
//! | `integrity` | records that were set aside, disk probes, the scrub, the evidence of health |
//! | `pair` | the mandate with which one board of two serves the files alone |
//! | `uplink` | the probes that tell a lost connection from lost peers |
//! | `strong` | strong keys: the voters, and client requests |
//! | `file` | the raise, and the freeing of unused blocks of files |
//! | `program` | the owner's definitions, replicated to every board |
//! | `schedule` | timers and triggers: which board runs them, and when |
//!
//! A part never calls another part, except that `trust` works on the links. A part reads shared
//! state from the `context::Context` and queues a `context::Notice` for the others. If another part
//! must act before the step goes on, it returns a value that says so. Only this file, `dispatch`
//! and `overview`, which builds the status report, implement `Board` itself. `outbox` holds the
//! output queues.
//!
//! A board starts with [`Board::new`], followed by [`Board::handle_opened`] with the stored state.
//! With a stored roster it resumes its membership at once and reconnects to the other members.
//! Without one it listens for discovery hints, and the lowest id among the boards without a ring
//! founds one.
//!
//! In normal operation, client calls become operations on replicas, differing rosters are
//! exchanged, and misplaced items are handed off. Offline boards stay in the roster, and operations
//! continue with hinted writes. An orderly leave hands off all items. A board that simply stops
//! counts as offline.
//!
//! Polling order: after any `handle_*`, drain `poll_store`, `poll_load`, `poll_link`,
//! `poll_transmit`, `poll_keyring`, `poll_reply`, `poll_relayed`, `poll_event`, `poll_program`,
//! `poll_due`, `poll_misfire`, then sleep until `poll_timeout`.

mod bucket;
mod call;
mod chord;
mod context;
mod dispatch;
mod file;
mod follow;
mod integrity;
mod link;
mod member;
mod outbox;
mod overview;
mod pair;
mod program;
mod repair;
mod schedule;
mod strong;
mod tag;
mod trust;
mod uplink;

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
use self::context::{Context, DataEvent, Phase, Timer};
pub use self::integrity::{has_all_records, reports_loss};
pub use self::link::LinkEvent;
pub use self::outbox::{Answer, LinkCommand, LinkId, Outbox, RelayedRequest, Route, Transmit};
pub use self::strong::DryRun;
pub use self::strong::stored_strong_keys;
use crate::clock::hybrid::Hybrid;
use crate::roster::{Roster, RosterError};
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintKind};
use roundel_base::id::Id;
use roundel_base::integrity::META_LINEAGE;
use roundel_base::pair::META_OTHERS_LOST;
use roundel_base::program::Program;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::store::{
    META_DAMAGE, META_DUTY, META_OTHERS, META_PROGRAM, META_RAISED, META_RECONCILED, META_ROSTER,
    META_VOTE,
};
use roundel_base::time::{Now, WallTime};
use roundel_base::version::Stamp;
use roundel_security::identity::Signer;
use roundel_wire::peer::Message;

/// Delay from the start to the first anti-entropy round. A request can cause an earlier comparison.
const SYNC_DELAY: Duration = Duration::from_secs(10);

/// The state machine of one board. It performs no I/O itself.
pub struct Board {
    cx: Context,
    links: link::Links,
    trust: trust::Trust,
    calls: call::Calls,
    member: member::Member,
    bucket: bucket::Bucket,
    repair: repair::Repair,
    follow: follow::Follow,
    strong: strong::Strong,
    files: file::Files,
    integrity: integrity::Integrity,
    pair: pair::Pair,
    uplink: uplink::UplinkWatch,
    program: program::ProgramReplica,
    /// The changed program, until the driver polls it.
    changed_program: Option<Arc<Program>>,
    scheduler: schedule::Scheduling,
    chord: chord::Chord,
    /// See [`Board::with_file_search`].
    awaits_file_search: bool,
}

impl Board {
    /// Creates a board whose store is not open yet.
    pub fn new(mut settings: Settings, signer: Box<dyn Signer>, now: Now, mut rng: Rng) -> Self {
        let me = signer.id();
        let origin = std::mem::take(&mut settings.keys);
        let detector_seed: [u8; 32] = rng.random();
        let (life, time) = (settings.life, now.time);
        let trust = trust::Trust::new(signer, origin, life, time, &mut rng, detector_seed);
        Board {
            cx: Context::new(settings, me, now, rng, detector_seed),
            trust,
            links: link::Links::default(),
            calls: call::Calls::default(),
            member: member::Member::default(),
            bucket: bucket::Bucket::default(),
            repair: repair::Repair::default(),
            follow: follow::Follow::default(),
            strong: strong::Strong::default(),
            files: file::Files::default(),
            integrity: integrity::Integrity::default(),
            pair: pair::Pair::default(),
            program: program::ProgramReplica::default(),
            changed_program: None,
            scheduler: schedule::Scheduling::new(me, now.time),
            chord: chord::Chord::new(me),
            uplink: Default::default(),
            awaits_file_search: false,
        }
    }

    /// Sets whether the processor has AES instructions, which the links then use.
    #[must_use]
    pub fn with_aes_instructions(mut self, has_them: bool) -> Self {
        self.cx.has_aes_instructions = has_them;
        self
    }

    /// Sets a digest of the hardware on which this board runs, which tells an SD card from its
    /// clone.
    #[must_use]
    pub fn with_hardware(mut self, hardware: Id) -> Self {
        self.trust.set_hardware(hardware);
        self
    }

    /// Keeps the store in its format until [`Board::handle_trial_end`].
    #[must_use]
    pub fn on_trial(mut self) -> Self {
        self.cx.is_on_trial = true;
        self
    }

    /// Keeps the board from pairing if its store may have files, until the service has searched for
    /// them and made the call `Close` or `ResumePairing`.
    #[must_use]
    pub fn with_file_search(mut self) -> Self {
        self.awaits_file_search = true;
        self
    }

    /// Restores the board from the metas and the high-water timestamp of the opened store.
    pub fn handle_opened(
        &mut self,
        now: Now,
        metas: impl IntoIterator<Item = (String, Bytes)>,
        high_water: Option<Stamp>,
    ) {
        self.cx.now = now;
        high_water.inspect(|it| self.cx.clock = Hybrid::restored(*it));
        let mut metas: BTreeMap<String, Bytes> = metas.into_iter().collect();
        self.member.membership.wants_own_ring = self.trust.open_exclusions(&mut self.cx, &metas);
        self.trust.open_former_ring(&self.cx, &metas);
        self.trust.open_separation(&metas);
        let former = self.trust.open_identity(&mut self.cx, &mut metas);
        let damage = metas.remove(META_DAMAGE);
        let had_others = metas.remove(META_OTHERS).is_some();
        self.member.membership.had_others = had_others;
        self.member.membership.has_new_disk = metas.contains_key(META_OTHERS_LOST);
        if metas.contains_key(META_RAISED) {
            self.trust.suspend_pairing(self.awaits_file_search);
            self.files.restore(&mut self.cx, &metas);
            self.bucket.find_deadlines(&mut self.cx);
        }
        self.member.lineage.open(&self.cx, metas.get(META_LINEAGE));
        let vote = metas.remove(META_VOTE);
        let is_vote_lost = damage.is_some() && had_others;
        self.strong.open(&mut self.cx, vote.as_ref(), is_vote_lost);
        self.strong
            .disown_log(former, self.member.membership.wants_own_ring);
        if let Some(watermark) = metas.remove(META_RECONCILED) {
            self.strong.restore_stray_watermark(&watermark);
        }
        let program = metas.remove(META_PROGRAM);
        self.program.restore(&mut self.cx, program.as_ref());
        if let Some(stored) = metas.remove(META_DUTY) {
            self.scheduler.restore(&stored);
        }
        let roster = metas.remove(META_ROSTER).map(|bytes| {
            let (roster, partition) = Roster::from_bytes(&bytes)?;
            self.member.restore_partition(&mut self.cx, partition);
            Ok::<Roster, RosterError>(roster)
        });
        match roster.transpose() {
            Ok(roster) => {
                let entries = roster.iter().flat_map(|it| it.state().entries);
                let known: Vec<Id> = entries.map(|entry| entry.id).collect();
                self.integrity.open(&mut self.cx, &metas, &known);
                self.pair.open(&mut self.cx, &metas, roster.as_ref());
                if let Some(flag) = &damage {
                    // Recorded before `member` can clear the flag.
                    self.cx.roster.clone_from(&roster);
                    self.handle_data_event(DataEvent::Damaged);
                    if member::is_corruption(flag) {
                        self.integrity.note_corruption(&mut self.cx);
                    }
                    self.cx.roster = None;
                }
                self.member.begin(&mut self.cx, roster, damage);
                former.inspect(|id| self.take_over_own_store(*id));
            }
            Err(error) => self.cx.phase = Phase::Failed(error.to_string()),
        }
        self.files
            .on_roster_changed(&mut self.cx, self.trust.keys().revoked());
        self.pair.advance(&mut self.cx);
        self.keys_changed_quietly();
        self.cx.arm(now.time + link::SWEEP_PERIOD, Timer::LinkIdle);
        self.cx.arm(now.time + SYNC_DELAY, Timer::AntiEntropy);
        self.settle();
    }

    /// Records that the running image is no longer on trial, so that the board may be raised.
    pub fn handle_trial_end(&mut self) {
        self.cx.is_on_trial = false;
    }

    /// Records that the store cannot be opened. Calls and the status then report `reason`.
    pub fn handle_open_failed(&mut self, reason: String) {
        self.cx.phase = Phase::Failed(reason);
    }

    /// Handles an unverified hint from discovery about another board.
    pub fn handle_hint(&mut self, now: Now, hint: &Hint) {
        self.cx.now = now;
        self.trust.note_former_board(&mut self.cx, &hint.node);
        let is_ours = hint.cluster == self.cx.settings.cluster_name;
        if !is_ours || hint.kind == HintKind::ByeBye || self.cx.phase == Phase::Departed {
            return;
        }
        if self.links.is_own_address(&hint.endpoint) {
            return;
        }
        if let SocketAddr::V6(v6) = hint.endpoint
            && v6.ip().is_unicast_link_local()
            && v6.scope_id() == 0
        {
            // A link-local address is useless without the interface that it belongs to.
            return;
        }
        if self.trust.should_ignore_hint(&mut self.cx, hint) {
            self.trust
                .probe_outsider(&mut self.cx, &mut self.links, hint);
        } else if hint.node == self.cx.me {
            if hint.endpoint != self.cx.settings.endpoint {
                self.links.open_link(&mut self.cx, hint.endpoint, None);
            }
        } else {
            self.member.note_hint(now, hint.node, hint.endpoint);
            let hinted = self.member.membership.hinted(&hint.node);
            self.trust.note_code_candidate(&self.cx, hint.node, hinted);
            self.member.follow_hint(&mut self.cx, hint.node);
        }
        self.settle();
    }

    /// Starts an orderly leave that takes at most `time_max`. `Event::Departed` signals its end.
    pub fn handle_stop(&mut self, now: Now, time_max: Duration) {
        self.cx.now = now;
        self.bucket.stop_buffering(&mut self.cx);
        self.member.stop(&mut self.cx, time_max);
        self.settle();
    }

    /// Handles a datagram that contains a frame. Only failure detector and fingerprint messages
    /// from a known member with a valid tag are accepted; all others are dropped.
    pub fn handle_datagram(&mut self, now: Now, bytes: &[u8]) {
        self.cx.now = now;
        let life_of = |cx: &Context, id: &Id| Some(self.chord.contact(cx, id)?.life);
        match self.trust.open_datagram(&mut self.cx, bytes, life_of) {
            Some((
                peer,
                Message::Swim {
                    knowledge,
                    wall_ms,
                    packet,
                },
            )) if self.cx.phase == Phase::Joined => {
                self.cx.peer_clocks.note(now.time, peer, WallTime(wall_ms));
                self.pair.note_heard(&self.cx, &peer);
                match &self.cx.roster {
                    Some(roster) if self.cx.is_partial() => {
                        let is_relevant = |id: &Id| roster.has(id);
                        (self.cx.detector).handle_packet_about(
                            now.time,
                            &peer,
                            &packet,
                            is_relevant,
                        );
                    }
                    _ => self.cx.detector.handle_packet(now.time, &peer, &packet),
                }
                self.member
                    .handle_probe_digest(&mut self.cx, &peer, knowledge);
            }
            Some((from, Message::Suspect(suspicion))) if self.cx.phase == Phase::Joined => {
                self.cx
                    .detector
                    .handle_suspicion(now.time, &from, &suspicion);
            }
            Some((from, Message::Mark(note))) if self.cx.phase == Phase::Joined => {
                self.trust.handle_mark(&self.cx, &from, &note);
            }
            _ => self.cx.counters.count("datagrams_dropped"),
        }
        self.settle();
    }

    /// Reports that the driver's loop ran late by `lag`, which extends the suspicion timeouts.
    pub fn handle_lag(&mut self, now: Now, lag: Duration) {
        self.cx.now = now;
        self.cx.detector.note_lag(now.time, lag);
    }

    /// Sets whether the wall clock is only a guess. If so, returns the other boards' time.
    pub fn handle_clock(&mut self, now: Now, is_guessed: bool) -> Option<WallTime> {
        (self.cx.now, self.cx.is_clock_guessed) = (now, is_guessed);
        self.cx.borrowed_wall()
    }

    /// Handles a change of this board's own address.
    pub fn handle_endpoint(&mut self, now: Now, endpoint: SocketAddr) {
        self.cx.now = now;
        if self.cx.settings.endpoint != endpoint {
            self.cx.settings.endpoint = endpoint;
            // Streams from the old address are dead, but would take minutes to time out.
            self.links.drop_links(&mut self.cx);
            self.cx.detector.set_endpoint(now.time, endpoint);
            self.member.contact_changed(&mut self.cx);
        }
        self.settle();
    }

    /// Returns this board's id.
    pub fn id(&self) -> Id {
        self.cx.me
    }

    /// Asserts that the board's state is consistent.
    ///
    /// # Panics
    /// If an invariant is broken.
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
            self.cx.is_discarding || !self.repair.handoff.is_discarding(),
            "whoever drops all it holds asks for no place meanwhile"
        );
        self.links.check_invariants(&self.cx.linked);
        self.bucket.check_invariants();
        self.repair.check_invariants();
        self.strong.check_invariants();
        self.scheduler.check_invariants();
        self.chord.check_invariants(&self.cx);
    }

    /// Begins to take over the store that this board had under its `former` identity.
    fn take_over_own_store(&mut self, former: Id) {
        let cx = &mut self.cx;
        let confirmed = self.integrity.confirmed_until(cx, former);
        self.member.prepare_takeover();
        self.trust.take_over_own_store(cx, former, confirmed);
    }

    /// Processes the consequences of an input until no notices remain.
    fn settle(&mut self) {
        loop {
            self.dispatch_notices();
            while let Some(finding) = self.cx.detector.poll_finding() {
                let digest_before = self.cx.placement_digest();
                self.member.handle_finding(&mut self.cx, finding);
                assert_eq!(
                    self.cx.placement_digest(),
                    digest_before,
                    "liveness never changes the roster"
                );
                self.uplink.advance(&mut self.cx);
            }
            while let Some(output) = self.chord.poll(&mut self.cx) {
                self.handle_chord_output(output);
            }
            self.trust.settle_fingerprint(&mut self.cx);
            self.trust.settle_former_ring(&mut self.cx);
            self.bucket.answer_delegated(&mut self.cx);
            self.bucket.finish_background(&mut self.cx);
            self.bucket.finish_mutations(&mut self.cx);
            self.bucket.start_blocks(&mut self.cx);
            self.follow.poll(&mut self.cx);
            self.strong.poll_scans(&mut self.cx);
            if let Some(program) = self.program.poll() {
                let program = Arc::new(program);
                self.scheduler.program_changed(&mut self.cx, &program);
                self.pair.on_program(&mut self.cx, &program);
                self.bucket.on_program(&mut self.cx, &program);
                self.changed_program = Some(program);
            }
            self.scheduler.process_outputs(&mut self.cx);
            self.integrity.poll_calls(&mut self.cx);
            if self.cx.notices.is_empty() {
                break;
            }
        }
        while let Some((id, to, packet)) = self.cx.detector.poll_transmit() {
            let knowledge = self.cx.gossip_digest();
            let wall_ms = self.cx.unguessed_now().wall.0;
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
        if roundel_base::HAS_ASSERTIONS {
            self.check_invariants();
        }
    }
}
