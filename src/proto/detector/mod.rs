//! Failure detection: SWIM (Das, Gupta, Motivala 2002) as implemented by foca, tuned for a LAN of
//! boards. Voting is added because one board alone cannot tell whether another has failed.
//!
//! At start, every board of the roster is added as alive. The detector sends one probe per period.
//! If the reply is late, it probes indirectly through three other boards.
//!
//! When the strategy (`strategy.rs`) suspects a board, this board sends a vote to every member (at
//! most 128). The suspect refutes it with a newer incarnation. With enough votes (`vote.rs`) and no
//! refutation in time, the suspect is declared down. Each voter then notifies every member
//! directly, because the slowest member to learn is the one that gossip missed. A board that learns
//! it was declared down renews its identity and rejoins. A graceful leave is signalled by the
//! board's roster entry.
//!
//! foca handles probes and gossip but never declares a board down by itself: where it would, that
//! counts as one suspicion. A board that decides alone because it receives nothing does not gossip
//! its decision.
//!
//! While this board's own timers fire late, it extends its suspicion timeout, so that it does not
//! blame others for its stalls (Lifeguard, Dadgar et al. 2017). The detector tracks liveness only;
//! the roster decides membership.

mod codec;
pub mod phi;
pub mod strategy;
mod suspicion;
pub mod swim;
mod timers;
pub mod vote;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use bytes::Bytes;
use foca::Codec;
use serde::{Deserialize, Serialize};

use codec::SwimCodec;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::{Contact, Incarnation};
use roundel_base::rng::Rng;
use roundel_base::time::Time;
use roundel_wire::peer::Suspicion;
use strategy::Strategy;
use timers::Timers;
use vote::{Subject, Votes};

/// The interval between probes.
const PROBE_PERIOD: Duration = Duration::from_millis(300);
/// Indirect probes start if a direct probe has no reply after this time.
const PROBE_ROUND_TRIP: Duration = Duration::from_millis(120);
/// The minimum interval at which this board repeats its vote on a down board in reply to other
/// boards' votes.
const REVOTE_INTERVAL_MIN: Duration = Duration::from_millis(300);
/// A timer that fires this late means that this board is stalling.
const LAG_THRESHOLD: Duration = Duration::from_millis(100);
/// The cap on the stall score. Stalls extend the suspicion timeout by a factor of at most 1 + this
/// / 2.
const STALL_SCORE_MAX: u32 = 8;
/// The stall score drops by one after each such period without a stall.
const STALL_SCORE_DECAY: Duration = Duration::from_secs(2);

/// A board's identity in SWIM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The board's id.
    pub id: Id,
    /// The board's persisted boot count.
    pub boot: u64,
    /// Incremented when the board rejoins after being declared down, or changes its address.
    pub renewal: u32,
    /// The address for the board's datagrams.
    pub endpoint: SocketAddr,
}

impl From<&Contact> for Peer {
    fn from(contact: &Contact) -> Self {
        Peer {
            id: contact.id,
            boot: contact.boot,
            renewal: contact.renewal,
            endpoint: contact.endpoint,
        }
    }
}

impl foca::Identity for Peer {
    type Addr = Id;

    fn renew(&self) -> Option<Self> {
        Some(Peer {
            renewal: self.renewal + 1,
            ..self.clone()
        })
    }

    fn addr(&self) -> Id {
        self.id
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        (self.boot, self.renewal) > (adversary.boot, adversary.renewal)
    }
}

/// An event reported by the detector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The board is alive.
    Up(Id),
    /// The board is down.
    Down(Id),
    /// This board was declared down and renewed its identity. Carries the new renewal count.
    Renewed(u32),
    /// Enough boards have voted that the given board is suspect.
    Suspected(Id),
    /// This board voted, or declared down a board that it had voted on. Send this to the members.
    Voted(Suspicion),
}

/// The failure detector of one board.
pub struct Detector {
    foca: foca::Foca<Peer, SwimCodec, Rng, foca::NoCustomBroadcast>,
    runtime: foca::AccumulatingRuntime<Peer>,
    strategy: Box<dyn Strategy>,
    votes: Votes,
    /// This board's suspicions that can still be refuted, each with its start time.
    pending_suspicions: BTreeMap<Id, (Subject, Time)>,
    /// Boards that are down, each with its boot count and renewal, and when this board last
    /// repeated its vote.
    down: BTreeMap<Id, ((u64, u32), Option<Time>)>,
    timers: Timers,
    findings: VecDeque<Finding>,
    transmits: VecDeque<(Id, SocketAddr, Bytes)>,
    alive: BTreeSet<Id>,
    stall_score: u32,
    stall_score_since: Time,
}

impl Detector {
    /// Creates a detector without peers.
    pub fn new(me: Peer, rng: Rng, strategy: Box<dyn Strategy>) -> Self {
        Detector {
            strategy,
            votes: Votes::default(),
            pending_suspicions: BTreeMap::new(),
            down: BTreeMap::new(),
            foca: foca::Foca::new(me, config(1), rng, SwimCodec),
            runtime: foca::AccumulatingRuntime::new(),
            timers: Timers::default(),
            findings: VecDeque::new(),
            transmits: VecDeque::new(),
            alive: BTreeSet::new(),
            stall_score: 0,
            stall_score_since: Time::ZERO,
        }
    }

    /// Returns this board's SWIM identity.
    pub fn me(&self) -> &Peer {
        self.foca.identity()
    }

    /// Changes this board's address.
    pub fn set_endpoint(&mut self, now: Time, endpoint: SocketAddr) {
        let me = self.foca.identity().clone();
        if me.endpoint != endpoint {
            let renewal = me.renewal + 1;
            self.change_identity(
                now,
                Peer {
                    endpoint,
                    renewal,
                    ..me
                },
            );
        }
    }

    /// Changes this board's boot count and resets its renewal.
    pub fn set_boot(&mut self, now: Time, boot: u64) {
        let renewal = 0;
        let me = self.foca.identity().clone();
        self.change_identity(
            now,
            Peer {
                boot,
                renewal,
                ..me
            },
        );
    }

    fn change_identity(&mut self, now: Time, me: Peer) {
        let result = self.foca.change_identity(me, &mut self.runtime);
        self.drain_foca(now, result);
        self.resume_probing(now);
    }

    /// Resumes probing after an identity change. foca would otherwise wait for a packet, which
    /// never comes if all peers are offline. An empty update makes it check its member list again.
    fn resume_probing(&mut self, now: Time) {
        let updates = std::iter::empty();
        let result = self.foca.apply_many(updates, true, &mut self.runtime);
        self.drain_foca(now, result);
    }

    /// Starts probing a board that a trusted source reports as alive.
    pub fn add(&mut self, now: Time, peer: Peer) {
        if peer.id == self.me().id {
            return;
        }
        let known = self.state_of(&peer.id);
        if known.is_some_and(|m| m.state() != foca::State::Down && *m.id() == peer) {
            return;
        }
        let update = [foca::Member::alive(peer)];
        let result = self
            .foca
            .apply_many(update.into_iter(), true, &mut self.runtime);
        self.drain_foca(now, result);
        let members =
            NonZeroU32::new(self.foca.num_members() as u32 + 1).unwrap_or(NonZeroU32::MIN);
        let output = self.foca.set_config(config(members.get()));
        if roundel_base::HAS_ASSERTIONS {
            assert!(output.is_ok(), "only sizes change");
        }
    }

    /// Sends an announcement to a board that is considered down, so that both sides discover each
    /// other again.
    pub fn announce(&mut self, now: Time, peer: Peer) {
        let result = self.foca.announce(peer, &mut self.runtime);
        self.drain_foca(now, result);
    }

    /// Marks a board as down without a vote, because it left or was removed.
    pub fn remove(&mut self, now: Time, id: &Id) {
        let Some(member) = self.state_of(id) else {
            return;
        };
        if member.state() != foca::State::Down {
            let down = foca::Member::down(member.id().clone());
            self.mark_down(now, id, down, true);
        }
    }

    fn mark_down(&mut self, now: Time, id: &Id, down: foca::Member<Peer>, gossip: bool) {
        self.votes.close(id);
        self.pending_suspicions.remove(id);
        self.strategy.forget(id);
        let down = std::iter::once(down);
        let result = self.foca.apply_many(down, gossip, &mut self.runtime);
        self.drain_foca(now, result);
    }

    /// Handles a SWIM packet from a member, but applies only the updates about boards for which
    /// `is_relevant` holds. In mode `partial` these are the neighbours.
    pub fn handle_packet_about(
        &mut self,
        now: Time,
        from: &Id,
        packet: &[u8],
        is_relevant: impl Fn(&Id) -> bool,
    ) {
        if let Some(packet) = filter_updates(packet, |id| *id == self.me().id || is_relevant(id)) {
            self.handle_packet(now, from, &packet);
        }
    }

    /// Stops tracking a board that is no longer a neighbour, without gossiping that it is down.
    pub fn forget(&mut self, now: Time, id: &Id) {
        let member = self.state_of(id);
        if let Some(member) = member.filter(|member| member.state() != foca::State::Down) {
            let peer = member.id().clone();
            self.mark_down(now, id, foca::Member::down(peer.clone()), false);
            self.down.remove(id);
            // Remove the entry immediately, so that the board can be added again with the same
            // identity.
            let timer = foca::Timer::RemoveDown(peer);
            let result = self.foca.handle_timer(timer, &mut self.runtime);
            self.drain_foca(now, result);
        }
    }

    /// Handles a SWIM packet from a member.
    pub fn handle_packet(&mut self, now: Time, from: &Id, packet: &[u8]) {
        self.strategy.heard(now, from);
        let is_ack = self.timers.is_probed(from) && is_ack(packet);
        let result = self.foca.handle_data(packet, &mut self.runtime);
        self.drain_foca(now, result);
        if is_ack && let Some(timer) = self.timers.take_probe_of(from) {
            let result = self.foca.handle_timer(timer, &mut self.runtime);
            self.drain_foca(now, result);
        }
        self.tally_votes(now);
    }

    /// Records that a frame arrived from the board.
    pub fn heard(&mut self, now: Time, from: &Id) {
        self.strategy.heard(now, from);
    }

    /// Records that the driver's loop ran `lag` late.
    pub fn note_lag(&mut self, now: Time, lag: Duration) {
        if lag >= LAG_THRESHOLD {
            let steps = 1 + (lag.as_millis() / 500) as u32;
            self.stall_score = (self.stall_score + steps).min(STALL_SCORE_MAX);
            self.stall_score_since = now;
        }
    }

    /// Runs the timers that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        while self.stall_score > 0 && now.since(self.stall_score_since) >= STALL_SCORE_DECAY {
            self.stall_score -= 1;
            self.stall_score_since = self.stall_score_since + STALL_SCORE_DECAY;
        }
        // Run one batch only, so that a timer that re-arms itself for `now` cannot starve the loop.
        for timer in self.timers.take_due(now) {
            let result = self.foca.handle_timer(timer, &mut self.runtime);
            self.drain_foca(now, result);
        }
        self.expire_suspicions(now);
        self.tally_votes(now);
    }

    /// Marks suspicions whose timeout has passed as ready to act on. If one lacks votes, this
    /// board's vote is resent, because the others may have missed it.
    fn expire_suspicions(&mut self, now: Time) {
        let suspicion_timeout = self.suspicion_timeout();
        let is_due = |(_, (_, since)): &(&Id, &(Subject, Time))| *since + suspicion_timeout <= now;
        let due: Vec<(Id, Subject)> = (self.pending_suspicions.iter().filter(is_due))
            .map(|(id, (subject, _))| (*id, *subject))
            .collect();
        for (id, subject) in due {
            self.pending_suspicions.remove(&id);
            self.votes.mark_timed_out(&id, subject);
            let lacks_votes = self.votes.count(&id) < self.votes_needed(&id);
            if lacks_votes && self.votes.timed_out(&id) == Some(subject) {
                self.findings
                    .push_back(Finding::Voted(suspicion(id, subject, None)));
            }
        }
    }

    /// Returns the time a suspect has to refute this board's suspicion. It is longer while this
    /// board stalls.
    fn suspicion_timeout(&self) -> Duration {
        let suspicion_timeout = self.strategy.patience();
        suspicion_timeout + suspicion_timeout * self.stall_score / 2
    }

    /// Returns the next packet to send: the recipient, its address and the bytes.
    pub fn poll_transmit(&mut self) -> Option<(Id, SocketAddr, Bytes)> {
        self.transmits.pop_front()
    }

    /// Returns the next event.
    pub fn poll_finding(&mut self) -> Option<Finding> {
        self.findings.pop_front()
    }

    /// Returns when [`Detector::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let suspicion_timeout = self.suspicion_timeout();
        let pending_suspicions = self
            .pending_suspicions
            .values()
            .map(|(_, since)| *since + suspicion_timeout);
        (self
            .timers
            .poll_timeout()
            .into_iter()
            .chain(pending_suspicions))
        .chain(self.votes.poll_timeout())
        .chain(self.strategy.poll_timeout())
        .min()
    }

    /// Returns whether the board is considered alive. Suspects count as alive.
    pub fn is_alive(&self, id: &Id) -> bool {
        *id == self.me().id || self.alive.contains(id)
    }

    /// Returns whether enough boards have voted that the board is suspect.
    pub fn is_suspect(&self, id: &Id) -> bool {
        let votes = self.votes.count(id);
        votes > 0 && votes >= self.votes_needed(id)
    }

    fn state_of(&self, id: &Id) -> Option<&foca::Member<Peer>> {
        self.foca
            .iter_membership_state()
            .find(|member| member.id().id == *id)
    }

    /// Drains foca's packets, timers and notifications. A foca error is a rejected packet or a bug
    /// that it recovered from. Its state is sound in both cases, and the caller's datagram counters
    /// count them.
    fn drain_foca(&mut self, now: Time, result: Result<(), foca::Error>) {
        if let Err(error) = result {
            tracing::debug!(%error, "detector");
        }
        while let Some((to, packet)) = self.runtime.to_send() {
            self.transmits.push_back((to.id, to.endpoint, packet));
        }
        while let Some((after, timer)) = self.runtime.to_schedule() {
            match timer {
                // foca arms this timer when its own probe has failed.
                foca::Timer::ChangeSuspectToDown { member_id, .. } => {
                    self.strategy.unanswered(now, &member_id.id);
                }
                timer => self.timers.arm(now + after, timer),
            }
        }
        let mut is_renewed = false;
        while let Some(notification) = self.runtime.to_notify() {
            match notification {
                // A known board is reported as down under a newer identity.
                foca::OwnedNotification::Rename(_, peer)
                    if self
                        .state_of(&peer.id)
                        .is_some_and(|member| member.state() == foca::State::Down) =>
                {
                    self.alive.remove(&peer.id);
                    self.down.insert(peer.id, ((peer.boot, peer.renewal), None));
                }
                foca::OwnedNotification::MemberUp(peer)
                | foca::OwnedNotification::Rename(_, peer) => {
                    self.alive.insert(peer.id);
                    self.down.remove(&peer.id);
                    // foca reports both `Rename` and `MemberUp` for a board that was down and
                    // restarted.
                    if self.findings.back() != Some(&Finding::Up(peer.id)) {
                        self.findings.push_back(Finding::Up(peer.id));
                    }
                }
                foca::OwnedNotification::MemberDown(peer) => {
                    self.alive.remove(&peer.id);
                    self.down.insert(peer.id, ((peer.boot, peer.renewal), None));
                    while self.down.len() > limit::ROSTER_MAX {
                        self.down.pop_first();
                    }
                    self.findings.push_back(Finding::Down(peer.id));
                }
                foca::OwnedNotification::Rejoin(me) => {
                    is_renewed = true;
                    self.findings.push_back(Finding::Renewed(me.renewal));
                }
                foca::OwnedNotification::Active
                | foca::OwnedNotification::Idle
                | foca::OwnedNotification::Defunct => {}
            }
        }
        if is_renewed {
            self.resume_probing(now);
        }
    }
}

fn is_ack(mut packet: &[u8]) -> bool {
    let header: Result<foca::Header<Peer>, _> = SwimCodec.decode_header(&mut packet);
    header.is_ok_and(|header| matches!(header.message, foca::Message::Ack(_)))
}

/// Returns the packet with only the updates about `wanted` boards, or `None` if it is malformed.
fn filter_updates(packet: &[u8], wanted: impl Fn(&Id) -> bool) -> Option<Vec<u8>> {
    let mut codec = SwimCodec;
    let mut rest = packet;
    let header: foca::Header<Peer> = codec.decode_header(&mut rest).ok()?;
    let mut output = Vec::new();
    codec.encode_header(&header, &mut output).ok()?;
    if rest.is_empty() || header.message == foca::Message::Broadcast {
        return Some(packet.to_vec());
    }
    let count = u16::from_be_bytes(*rest.split_first_chunk()?.0);
    rest = &rest[2..];
    let at = output.len();
    output.extend_from_slice(&[0; 2]);
    let mut left = 0u16;
    for _ in 0..count {
        let member: foca::Member<Peer> = codec.decode_member(&mut rest).ok()?;
        if wanted(&member.id().id) {
            codec.encode_member(&member, &mut output).ok()?;
            left += 1;
        }
    }
    output[at..at + 2].copy_from_slice(&left.to_be_bytes());
    output.extend_from_slice(rest);
    Some(output)
}

fn subject_of(member: &foca::Member<Peer>) -> Subject {
    Subject {
        boot: member.id().boot,
        renewal: member.id().renewal,
        refuted: member.incarnation(),
    }
}

fn suspicion(id: Id, subject: Subject, second: Option<Id>) -> Suspicion {
    Suspicion {
        board: Incarnation {
            id,
            boot: subject.boot,
            renewal: subject.renewal,
        },
        refuted: subject.refuted,
        second,
    }
}

fn config(members: u32) -> foca::Config {
    let size = NonZeroU32::new(members).unwrap_or(NonZeroU32::MIN);
    let periodic = |frequency_ms, members| {
        Some(foca::PeriodicParams {
            frequency: Duration::from_millis(frequency_ms),
            num_members: NonZeroUsize::new(members).unwrap_or(NonZeroUsize::MIN),
        })
    };
    foca::Config {
        max_packet_size: NonZeroUsize::new(limit::SWIM_BYTES_MAX).unwrap_or(NonZeroUsize::MAX),
        probe_period: PROBE_PERIOD,
        probe_rtt: PROBE_ROUND_TRIP,
        suspect_to_down_after: swim::SUSPECT_TIME,
        notify_down_members: true,
        periodic_gossip: periodic(500, 3),
        periodic_announce: periodic(30_000, 1),
        periodic_announce_to_down_members: periodic(5_000, 2),
        ..foca::Config::new_lan(size)
    }
}

#[cfg(test)]
mod tests;
