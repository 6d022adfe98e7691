//! Boards of this cluster name that stay outside the ring. For example, two new boards have each
//! got a password, and so a cluster key, and their owner takes them for one ring.
//!
//! A ring that does not pair follows no hint of such a board. It only exchanges hellos with it, at
//! a bounded rate, and reports the other ring. Both sides derive their advice from the same two
//! hellos, so that they are never both told to give up their keys.
//!
//! A hello is not authenticated, so it causes a report or a refusal, and never an admission.
//! Nothing here is stored.

use std::time::Duration;

use super::Trust;
use crate::board::context::{Context, Phase};
use crate::board::link::Links;
use crate::session::Format;
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::hint::Hint;
use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::outsider::{MergeStep, OtherRing};
use roundel_base::time::Time;
use roundel_wire::peer::{Hello, PairingState};

/// A board is probed once it has announced itself for this long, and at most this often.
const PROBE_PERIOD: Duration = Duration::from_secs(10);
/// The boards that are probed. This bounds the links that forged hints can cause.
const PROBES_MAX: usize = 8;
/// The other rings that are reported at a time.
const RINGS_MAX: usize = 4;

/// The evidence for keeping a ring as it is. The greater one stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RingSize {
    has_several_boards: bool,
    has_data: bool,
}

/// The latest hello of the board that stands for another ring.
#[derive(Debug)]
struct Sighting {
    ring: ClusterId,
    board: Id,
    name: Name,
    endpoint: SocketAddr,
    size: RingSize,
    at: Time,
}

/// The state about boards outside the ring.
#[derive(Debug, Default)]
pub(super) struct OutsiderState {
    /// The time of each board's first hint, or of its last probe.
    probes: Vec<(Id, Time)>,
    sightings: Vec<Sighting>,
}

fn shows_data(hello: &Hello) -> bool {
    hello.high_water.0 > 0 || Format::of(hello) > Format::Keys
}

/// See `Trust::identity_rank`.
fn has_several_boards(hello: &Hello) -> bool {
    hello.established_ms & 1 == 1
}

impl Trust {
    /// Exchanges hellos with a board whose hints keep showing another cluster key.
    pub(in crate::board) fn probe_outsider(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        hint: &Hint,
    ) {
        let (now, id) = (cx.now.time, hint.node);
        // A waiting board connects by itself, and so does one of an open ring.
        let connects = hint.mac.is_none() || self.waiting_boards(cx).any(|it| *it.0 == id);
        if connects || cx.phase != Phase::Joined || self.is_out() {
            return;
        }
        let mut probes = std::mem::take(&mut self.outsiders.probes);
        probes.retain(|(_, at)| cx.is_recent(*at));
        match probes.iter().position(|it| it.0 == id) {
            Some(index) if now.since(probes[index].1) >= PROBE_PERIOD => {
                probes[index].1 = now;
                links.open_link(cx, hint.endpoint, Some(id));
            }
            None if probes.len() < PROBES_MAX => probes.push((id, now)),
            _ => {}
        }
        self.outsiders.probes = probes;
    }

    /// Records or forgets the ring of a board that has sent a hello from `endpoint`.
    pub(super) fn note_other_ring(&mut self, cx: &Context, hello: &Hello, endpoint: SocketAddr) {
        let (board, ring) = (hello.contact.id, self.other_ring_of(cx, hello));
        let mut sightings = std::mem::take(&mut self.outsiders.sightings);
        sightings.retain(|it| it.board != board && cx.is_recent(it.at));
        if let Some(ring) = ring {
            self.keys.withdraw_request(&board);
            // The lowest id stands for its ring, so that all members name the same board.
            sightings.retain(|it| it.ring != ring || it.board < board);
            if sightings.len() < RINGS_MAX && sightings.iter().all(|it| it.ring != ring) {
                sightings.push(Sighting {
                    ring,
                    board,
                    name: hello.contact.name.clone(),
                    endpoint,
                    size: RingSize {
                        has_several_boards: has_several_boards(hello),
                        has_data: shows_data(hello),
                    },
                    at: cx.now.time,
                });
            }
        }
        self.outsiders.sightings = sightings;
    }

    /// Returns the ring of a hello's sender, if it keeps apart from this one. Present and former
    /// members have reports of their own.
    pub(super) fn other_ring_of(&self, cx: &Context, hello: &Hello) -> Option<ClusterId> {
        let (id, ring) = (&hello.contact.id, hello.cluster.as_ref()?.id);
        let is_apart = hello.cluster_name == cx.settings.cluster_name
            && matches!(hello.door, PairingState::Closed | PairingState::Shut)
            && !self.kids().iter().any(|kid| hello.kids.contains(kid));
        let is_ours = *id == cx.me
            || cx.is_member(id)
            || self.keys.is_revoked(id)
            || (cx.is_own_ring(&ring) && !self.has_other_owner(hello));
        (is_apart && !is_ours).then_some(ring)
    }

    /// Returns whether a board that this ring's confirmation left out has been confirmed elsewhere.
    /// It must give up that key before it returns, or its password might prevail.
    pub(super) fn has_other_owner(&self, hello: &Hello) -> bool {
        hello.door == PairingState::Shut && self.keys.was_left_out(&hello.contact.id)
    }

    fn other_rings(&self, cx: &Context) -> impl Iterator<Item = &Sighting> {
        let is_apart = cx.phase == Phase::Joined && !self.asks_to_join(cx);
        self.outsiders
            .sightings
            .iter()
            .filter(move |it| is_apart && cx.is_recent(it.at) && !cx.is_member(&it.board))
    }

    pub(super) fn other_ring_count(&self, cx: &Context) -> usize {
        self.other_rings(cx).count()
    }

    pub(in crate::board) fn list_other_rings(&self, cx: &Context) -> Vec<OtherRing> {
        let describe = |it: &Sighting| OtherRing {
            ring: it.ring,
            board: it.board,
            name: it.name.clone(),
            endpoint: it.endpoint,
            step: self.merge_step(cx, it.size),
        };
        self.other_rings(cx).map(describe).collect()
    }

    fn merge_step(&self, cx: &Context, theirs: RingSize) -> MergeStep {
        let mine = RingSize {
            has_several_boards: !cx.is_alone(),
            has_data: has_data(cx),
        };
        if mine.has_several_boards && theirs.has_several_boards {
            MergeStep::ImportEverywhere
        } else if mine > theirs {
            MergeStep::JoinThere
        } else if self.keys.is_open() || self.keys.is_given() {
            MergeStep::Import
        } else if mine < theirs {
            MergeStep::JoinHere
        } else {
            MergeStep::JoinEither
        }
    }
}

/// Returns what [`shows_data`] finds in this board's hello.
fn has_data(cx: &Context) -> bool {
    cx.clock.high_water().0 > 0 || cx.files.is_raised
}
