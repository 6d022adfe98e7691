//! Failure detection: SWIM (Das, Gupta, Motivala 2002) by foca, with the settings measured for a
//! LAN of boards, and votes on what a single board cannot know.
//!
//! Start: every board of the roster is told to the detector as alive. Steady state: one probe a
//! period, an indirect one through three others when it is not answered in time. Distress: whom
//! this board's strategy (`strategy.rs`) holds suspect it votes so, and tells every member (at
//! most 128); the suspect refutes under a newer incarnation. When there are enough votes
//! (`vote.rs`) and the time to refute is over, it is down, and whoever voted tells that to every
//! member, since the slowest member is the one the gossip missed. A board that learns it was
//! declared down renews its identity and comes back. End: the board leaves, which its entry in the
//! roster tells.
//!
//! foca carries probes and gossip; of its own it takes nobody down: when it would, that is one
//! suspicion. A board that decides alone, since it hears nobody, keeps that to itself.
//!
//! Own stalls are not the others' fault: while this board's timers fire late, its suspicions take
//! longer to ripen (Lifeguard, Dadgar et al. 2017). Liveness only: who belongs is the roster's.

mod layout;
pub mod phi;
pub mod strategy;
mod suspicion;
pub mod swim;
mod timers;
pub mod vote;

use std::collections::{BTreeSet, VecDeque};
use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use bytes::Bytes;
use foca::Codec;
use serde::{Deserialize, Serialize};

use layout::Layout;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::{Contact, Incarnation};
use roundel_base::rng::Rng;
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_wire::peer::Suspicion;
use strategy::Strategy;
use timers::Timers;
use vote::{Subject, Votes};

/// One probe a period.
const PROBE_PERIOD: Duration = Duration::from_millis(300);
/// A direct probe is answered within this, or indirect ones follow.
const PROBE_ROUND_TRIP: Duration = Duration::from_millis(120);
/// A board that is down is voted suspect again, when somebody asks, no more often than this.
const SECOND_INTERVAL_MIN: Duration = Duration::from_millis(300);
/// A timer this late means the board itself stalls.
const LAG_NOTICED: Duration = Duration::from_millis(100);
/// The board's own stalls stretch suspicion by at most 1 + this / 2.
const STRESS_MAX: u32 = 8;
/// The measure of own stalls falls by one after so long without one.
const STRESS_DECAY: Duration = Duration::from_secs(2);

/// A board as the detector names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Whose.
    pub id: Id,
    /// Durable count of its starts.
    pub boot: u64,
    /// Rises when it refutes its own death.
    pub renewal: u32,
    /// Where its datagrams go.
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

/// What the detector found out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The board is alive.
    Up(Id),
    /// The board is down.
    Down(Id),
    /// This board was thought down and renewed itself.
    Renewed(u32),
    /// Enough boards vote this one suspect.
    Suspected(Id),
    /// A vote of this board's, or a death it voted for: tell the members.
    Voted(Suspicion),
}

/// The detector of one board.
pub struct Detector {
    foca: foca::Foca<Peer, Layout, Rng, foca::NoCustomBroadcast>,
    runtime: foca::AccumulatingRuntime<Peer>,
    strategy: Box<dyn Strategy>,
    votes: Votes,
    /// Suspicions of this board that can still be refuted, and since when they stand.
    ripening: Table<Id, (Subject, Time)>,
    /// Boards that are down, as which start and renewal, and when others were last told so.
    down: Table<Id, ((u64, u32), Option<Time>)>,
    timers: Timers,
    findings: VecDeque<Finding>,
    transmits: VecDeque<(Id, SocketAddr, Bytes)>,
    alive: BTreeSet<Id>,
    stress: u32,
    stress_since: Time,
}

impl Detector {
    /// A detector that knows nobody yet.
    pub fn new(me: Peer, rng: Rng, strategy: Box<dyn Strategy>) -> Self {
        Detector {
            strategy,
            votes: Votes::default(),
            ripening: Table::new(),
            down: Table::new(),
            foca: foca::Foca::new(me, config(1), rng, Layout),
            runtime: foca::AccumulatingRuntime::new(),
            timers: Timers::default(),
            findings: VecDeque::new(),
            transmits: VecDeque::new(),
            alive: BTreeSet::new(),
            stress: 0,
            stress_since: Time::ZERO,
        }
    }

    /// The identity this board probes under.
    pub fn me(&self) -> &Peer {
        self.foca.identity()
    }

    /// This board moved to another address.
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

    /// This board counts its starts on from `boot`.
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
        let done = self.foca.change_identity(me, &mut self.runtime);
        self.settle(now, done);
        self.probe_on(now);
    }

    /// Under a new identity foca probes nobody until somebody is heard, and they may all be gone by
    /// then. No news at all has it look whom it knows.
    fn probe_on(&mut self, now: Time) {
        let news = std::iter::empty();
        let done = self.foca.apply_many(news, true, &mut self.runtime);
        self.settle(now, done);
    }

    /// Somebody trustworthy says this board is there: probe it from now on.
    pub fn add(&mut self, now: Time, peer: Peer) {
        if peer.id == self.me().id {
            return;
        }
        let known = self.state_of(&peer.id);
        if known.is_some_and(|m| m.state() != foca::State::Down && *m.id() == peer) {
            return;
        }
        let update = [foca::Member::alive(peer)];
        let done = self
            .foca
            .apply_many(update.into_iter(), true, &mut self.runtime);
        self.settle(now, done);
        let members =
            NonZeroU32::new(self.foca.num_members() as u32 + 1).unwrap_or(NonZeroU32::MIN);
        let kept = self.foca.set_config(config(members.get()));
        debug_assert!(kept.is_ok(), "only sizes change");
    }

    /// Says hello to a board thought down, so that both sides find out.
    pub fn announce(&mut self, now: Time, peer: Peer) {
        let done = self.foca.announce(peer, &mut self.runtime);
        self.settle(now, done);
    }

    /// The board is down for certain: it left, or it was forgotten.
    pub fn remove(&mut self, now: Time, id: &Id) {
        let Some(member) = self.state_of(id) else {
            return;
        };
        if member.state() != foca::State::Down {
            let down = foca::Member::down(member.id().clone());
            self.take_down(now, id, down, true);
        }
    }

    fn take_down(&mut self, now: Time, id: &Id, down: foca::Member<Peer>, tell: bool) {
        self.votes.close(id);
        self.ripening.remove(id);
        self.strategy.forget(id);
        let down = std::iter::once(down);
        let done = self.foca.apply_many(down, tell, &mut self.runtime);
        self.settle(now, done);
    }

    /// A SWIM packet from a member's address, of which only news about boards that `concern` this
    /// one are taken: in mode `partial` those of its neighbourhood.
    pub fn handle_packet_about(
        &mut self,
        now: Time,
        from: &Id,
        packet: &[u8],
        concern: impl Fn(&Id) -> bool,
    ) {
        if let Some(packet) = only(packet, |id| *id == self.me().id || concern(id)) {
            self.handle_packet(now, from, &packet);
        }
    }

    /// The board is no neighbour any more: nothing is said against it.
    pub fn forget(&mut self, now: Time, id: &Id) {
        let member = self.state_of(id);
        if let Some(member) = member.filter(|member| member.state() != foca::State::Down) {
            let peer = member.id().clone();
            self.take_down(now, id, foca::Member::down(peer.clone()), false);
            self.down.remove(id);
            // At once and wholly, so that it can be a neighbour again under the same name.
            let timer = foca::Timer::RemoveDown(peer);
            let done = self.foca.handle_timer(timer, &mut self.runtime);
            self.settle(now, done);
        }
    }

    /// A SWIM packet from a member's address.
    pub fn handle_packet(&mut self, now: Time, from: &Id, packet: &[u8]) {
        self.strategy.heard(now, from);
        let is_answer = self.timers.is_probed(from) && is_answer(packet);
        let done = self.foca.handle_data(packet, &mut self.runtime);
        self.settle(now, done);
        if is_answer && let Some(timer) = self.timers.take_probe_of(from) {
            let done = self.foca.handle_timer(timer, &mut self.runtime);
            self.settle(now, done);
        }
        self.judge(now);
    }

    /// A frame came from the board.
    pub fn heard(&mut self, now: Time, from: &Id) {
        self.strategy.heard(now, from);
    }

    /// The driver's loop ran this late.
    pub fn note_lag(&mut self, now: Time, lag: Duration) {
        if lag >= LAG_NOTICED {
            let steps = 1 + (lag.as_millis() / 500) as u32;
            self.stress = (self.stress + steps).min(STRESS_MAX);
            self.stress_since = now;
        }
    }

    /// Runs what is due.
    pub fn handle_timeout(&mut self, now: Time) {
        while self.stress > 0 && now.since(self.stress_since) >= STRESS_DECAY {
            self.stress -= 1;
            self.stress_since = self.stress_since + STRESS_DECAY;
        }
        // One batch at a time: a timer that re-arms itself for now must not starve the loop.
        for timer in self.timers.take_due(now) {
            let done = self.foca.handle_timer(timer, &mut self.runtime);
            self.settle(now, done);
        }
        self.ripen(now);
        self.judge(now);
    }

    /// Suspicions that had their time can be carried out. One that lacks votes is told once more:
    /// the others may have missed it.
    fn ripen(&mut self, now: Time) {
        let patience = self.patience();
        let is_due = |(_, (_, since)): &(&Id, &(Subject, Time))| *since + patience <= now;
        let due: Vec<(Id, Subject)> = (self.ripening.iter().filter(is_due))
            .map(|(id, (subject, _))| (*id, *subject))
            .collect();
        for (id, subject) in due {
            self.ripening.remove(&id);
            self.votes.ripen(&id, subject);
            let lacks = self.votes.count(&id) < self.votes_needed(&id);
            if lacks && self.votes.ripe(&id) == Some(subject) {
                self.findings
                    .push_back(Finding::Voted(suspicion(id, subject, None)));
            }
        }
    }

    /// A suspicion of this board's has so long to be refuted; longer while it stalls itself.
    fn patience(&self) -> Duration {
        let patience = self.strategy.patience();
        patience + patience * self.stress / 2
    }

    /// Whom the next packet is for, where it goes, and its bytes.
    pub fn poll_transmit(&mut self) -> Option<(Id, SocketAddr, Bytes)> {
        self.transmits.pop_front()
    }

    /// The next finding.
    pub fn poll_finding(&mut self) -> Option<Finding> {
        self.findings.pop_front()
    }

    /// When [`Detector::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let patience = self.patience();
        let ripening = self.ripening.values().map(|(_, since)| *since + patience);
        (self.timers.poll_timeout().into_iter().chain(ripening))
            .chain(self.votes.poll_timeout())
            .chain(self.strategy.poll_timeout())
            .min()
    }

    /// The detector holds the board to be alive (suspects included).
    pub fn is_alive(&self, id: &Id) -> bool {
        *id == self.me().id || self.alive.contains(id)
    }

    /// Enough boards vote it suspect.
    pub fn is_suspect(&self, id: &Id) -> bool {
        let votes = self.votes.count(id);
        votes > 0 && votes >= self.votes_needed(id)
    }

    fn state_of(&self, id: &Id) -> Option<&foca::Member<Peer>> {
        self.foca
            .iter_membership_state()
            .find(|member| member.id().id == *id)
    }

    /// Takes what foca asked for. Its errors are packets it refused and bugs it recovered from;
    /// either way its state is sound, and they are counted by the caller's datagram counters.
    fn settle(&mut self, now: Time, done: Result<(), foca::Error>) {
        if let Err(error) = done {
            tracing::debug!(%error, "detector");
        }
        while let Some((to, packet)) = self.runtime.to_send() {
            self.transmits.push_back((to.id, to.endpoint, packet));
        }
        while let Some((after, timer)) = self.runtime.to_schedule() {
            match timer {
                // foca arms it where its own probe failed.
                foca::Timer::ChangeSuspectToDown { member_id, .. } => {
                    self.strategy.unanswered(now, &member_id.id);
                }
                timer => self.timers.arm(now + after, timer),
            }
        }
        let mut is_renewed = false;
        while let Some(notification) = self.runtime.to_notify() {
            match notification {
                // A board that is heard of as down in a start it was not known in.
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
                    // A board that was down and started anew is told of as both.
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
            self.probe_on(now);
        }
    }
}

fn is_answer(mut packet: &[u8]) -> bool {
    let header: Result<foca::Header<Peer>, _> = Layout.decode_header(&mut packet);
    header.is_ok_and(|header| matches!(header.message, foca::Message::Ack(_)))
}

/// The packet without its news about other boards than `wanted`; none: it is malformed.
fn only(packet: &[u8], wanted: impl Fn(&Id) -> bool) -> Option<Vec<u8>> {
    let mut codec = Layout;
    let mut rest = packet;
    let header: foca::Header<Peer> = codec.decode_header(&mut rest).ok()?;
    let mut kept = Vec::new();
    codec.encode_header(&header, &mut kept).ok()?;
    if rest.is_empty() || header.message == foca::Message::Broadcast {
        return Some(packet.to_vec());
    }
    let count = u16::from_be_bytes(*rest.split_first_chunk()?.0);
    rest = &rest[2..];
    let at = kept.len();
    kept.extend_from_slice(&[0; 2]);
    let mut left = 0u16;
    for _ in 0..count {
        let member: foca::Member<Peer> = codec.decode_member(&mut rest).ok()?;
        if wanted(&member.id().id) {
            codec.encode_member(&member, &mut kept).ok()?;
            left += 1;
        }
    }
    kept[at..at + 2].copy_from_slice(&left.to_be_bytes());
    kept.extend_from_slice(rest);
    Some(kept)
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
