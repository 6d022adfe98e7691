//! The state machine of one write: which boards to send it to, where to store hints, and when to
//! acknowledge it.
//!
//! The write goes to every online replica. Each offline replica is replaced by a hint on the next
//! online board that is not a replica. If a replica fails or is slow, a hint is requested for it
//! too, but a late reply still counts.
//!
//! A hint *counts* towards the quorum only for a replica that the detector has declared down. A
//! replica that is merely slow, full or hard to reach still answers readers, which would count it
//! in their quorum. The verdict is reached once. Later replies are still tracked, so that no
//! replica is left without a hint.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::needed;
use roundel_base::call::{Consistency, Coverage};
use roundel_base::id::Id;

/// A board to send the write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteTarget {
    /// The id of the board.
    pub to: Id,
    /// The board is not a replica, and stores the item as a hint for an offline one.
    pub hint: bool,
    /// The board may defer its fsync to share it with other writes, because the others form a
    /// quorum.
    pub patient: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Pending,
    Late,
    Stored,
    Failed,
}

/// The current result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// More replies are needed.
    Waiting,
    /// The write is acknowledged.
    Done(Coverage),
    /// The write can no longer be acknowledged.
    Failed(Coverage),
}

/// The state of one write of one version.
#[derive(Clone, Debug)]
pub struct Write {
    sets: Vec<Vec<Id>>,
    consistency: Consistency,
    replicas: BTreeMap<Id, State>,
    /// Replicas that have been down long enough for all readers to know. Hints count for them.
    down_everywhere: BTreeSet<Id>,
    /// Replicas that are down, although some readers may not know yet.
    down: BTreeSet<Id>,
    hints: BTreeMap<Id, State>,
    substitutes: VecDeque<Id>,
}

impl Write {
    /// Creates a write to the replicas in `sets`. `substitutes` are the online boards that may
    /// store hints, in order of preference.
    pub fn new(sets: Vec<Vec<Id>>, consistency: Consistency, substitutes: Vec<Id>) -> Self {
        Write {
            sets,
            consistency,
            replicas: BTreeMap::new(),
            down_everywhere: BTreeSet::new(),
            down: BTreeSet::new(),
            hints: BTreeMap::new(),
            substitutes: substitutes.into(),
        }
    }

    /// Returns whether the write would be acknowledged if every online replica and substitute
    /// stored it. If not, the caller must refuse it before anything is written.
    pub fn is_possible(&self, is_alive: impl Fn(&Id) -> bool) -> bool {
        self.sets.iter().all(|set| {
            let alive = set.iter().filter(|id| is_alive(id)).count();
            let hinted = self.substitutes.len().min(set.len() - alive);
            self.suffices(set.len(), alive, hinted)
        })
    }

    /// Returns the boards to send the write to first.
    pub fn start(&mut self, is_alive: impl Fn(&Id) -> bool) -> Vec<WriteTarget> {
        let mut targets = Vec::new();
        for id in self.sets.iter().flatten() {
            let alive = is_alive(id);
            if !alive {
                self.down.insert(*id);
            }
            let state = if alive { State::Pending } else { State::Failed };
            if self.replicas.insert(*id, state).is_none() && alive {
                targets.push(WriteTarget {
                    to: *id,
                    hint: false,
                    patient: false,
                });
            }
        }
        targets.extend(self.fill_hints());
        targets
    }

    /// Marks one replica that may defer its fsync, if all are healthy and the others form a quorum.
    /// `turn` selects the same board for all keys. One board at a time thus syncs a few large
    /// batches, while the boards that clients wait for have no deferred writes in theirs.
    pub fn defer_one_sync(&self, targets: &mut [WriteTarget], turn: u64) {
        let deferring = self.deferring(turn);
        for target in targets {
            target.patient = deferring == Some(target.to);
        }
    }

    fn deferring(&self, turn: u64) -> Option<Id> {
        let [set] = &self.sets[..] else {
            return None;
        };
        let is_healthy = |state: &State| matches!(state, State::Pending | State::Stored);
        let spare = set.len() > needed(set.len(), self.consistency);
        if !spare || !self.replicas.values().all(is_healthy) {
            return None;
        }
        set.iter().max_by_key(|id| rank(id, turn)).copied()
    }

    /// Records that a board has stored the write durably.
    pub fn stored(&mut self, from: &Id) {
        if let Some(state) = self.state(from) {
            *state = State::Stored;
        }
    }

    /// Records that a board failed or is unreachable. Returns the substitutes to write to instead.
    pub fn failed(&mut self, from: &Id) -> Vec<WriteTarget> {
        match self.state(from) {
            Some(state) if *state != State::Stored => *state = State::Failed,
            _ => return Vec::new(),
        }
        self.fill_hints()
    }

    /// Records that the detector declared a board down. Returns the substitutes to write to
    /// instead.
    pub fn gone(&mut self, id: &Id) -> Vec<WriteTarget> {
        if self.replicas.contains_key(id) {
            self.down.insert(*id);
        }
        self.failed(id)
    }

    /// Lets hints count for the replicas that all boards know to be down.
    pub fn count_hints(&mut self, is_down_for_all: impl Fn(&Id) -> bool) {
        let known = self.down.iter().filter(|id| is_down_for_all(id)).copied();
        self.down_everywhere.extend(known);
    }

    /// Marks the outstanding boards as slow and returns substitutes for them. Their replies still
    /// count.
    pub fn hedge(&mut self) -> Vec<WriteTarget> {
        for state in self.replicas.values_mut().chain(self.hints.values_mut()) {
            if *state == State::Pending {
                *state = State::Late;
            }
        }
        self.fill_hints()
    }

    /// Returns whether a board was sent the write and has not replied.
    pub fn is_outstanding(&self, id: &Id) -> bool {
        let state = self.replicas.get(id).or_else(|| self.hints.get(id));
        matches!(state, Some(State::Pending | State::Late))
    }

    /// Returns whether every board that was sent the write has replied or failed.
    pub fn is_complete(&self) -> bool {
        let mut states = self.replicas.values().chain(self.hints.values());
        states.all(|state| matches!(state, State::Stored | State::Failed))
    }

    /// Returns the current result.
    pub fn verdict(&self) -> Verdict {
        let hinted = self.hints.values().filter(|s| **s == State::Stored).count();
        let stored = |set: &Vec<Id>| {
            self.replicas
                .iter()
                .filter(|(id, state)| **state == State::Stored && set.contains(id))
                .count()
        };
        let coverage = Coverage {
            acks: self
                .replicas
                .values()
                .filter(|s| **s == State::Stored)
                .count(),
            hinted,
            degraded: self
                .replicas
                .values()
                .any(|s| matches!(s, State::Failed | State::Late)),
            is_buffered: false,
        };
        let enough = |down: &BTreeSet<Id>| {
            self.sets.iter().all(|set| {
                let hints = hinted.min(set.iter().filter(|id| down.contains(id)).count());
                self.suffices(set.len(), stored(set), hints)
            })
        };
        if enough(&self.down_everywhere) {
            Verdict::Done(coverage)
        } else if self.is_complete() && !enough(&self.down) {
            Verdict::Failed(coverage)
        } else {
            Verdict::Waiting
        }
    }

    /// Returns the replicas that have not confirmed the write, unless enough hints are stored for
    /// all of them.
    pub fn uncovered(&self) -> Vec<Id> {
        let hinted = self.hints.values().filter(|s| **s == State::Stored).count();
        let missing: Vec<Id> = self
            .replicas
            .iter()
            .filter(|(_, s)| **s != State::Stored)
            .map(|(id, _)| *id)
            .collect();
        if missing.len() > hinted {
            missing
        } else {
            Vec::new()
        }
    }

    fn suffices(&self, copies: usize, stored: usize, hinted: usize) -> bool {
        let wanted = needed(copies, self.consistency);
        let hinted = if self.consistency == Consistency::Quorum {
            hinted
        } else {
            0
        };
        stored >= 1 && stored + hinted.min(copies - stored) >= wanted
    }

    fn fill_hints(&mut self) -> Vec<WriteTarget> {
        let live = |state: &&State| matches!(state, State::Pending | State::Stored);
        let missing = self.replicas.values().filter(|s| !live(s)).count();
        let mut hint_count = self.hints.values().filter(live).count();
        let mut targets = Vec::new();
        while hint_count < missing {
            let Some(to) = self.substitutes.pop_front() else {
                break;
            };
            self.hints.insert(to, State::Pending);
            targets.push(WriteTarget {
                to,
                hint: true,
                patient: false,
            });
            hint_count += 1;
        }
        targets
    }

    fn state(&mut self, id: &Id) -> Option<&mut State> {
        match self.replicas.get_mut(id) {
            Some(state) => Some(state),
            None => self.hints.get_mut(id),
        }
    }
}

/// Returns a board's pseudo-random rank in a turn. Each turn orders the boards differently, and
/// every board computes the same order (the finalizer of SplitMix64, Steele et al. 2014).
fn rank(id: &Id, turn: u64) -> u64 {
    let start = id.as_bytes().first_chunk().expect("an id has 32 bytes");
    let mut rank = u64::from_be_bytes(*start) ^ turn.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    rank = (rank ^ (rank >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    rank = (rank ^ (rank >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    rank ^ (rank >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn id(value: u8) -> Id {
        Id::of(&[value])
    }

    fn ids(values: &[u8]) -> Vec<Id> {
        values.iter().map(|v| id(*v)).collect()
    }

    fn write(sets: &[&[u8]], consistency: Consistency, substitutes: &[u8]) -> Write {
        Write::new(
            sets.iter().map(|s| ids(s)).collect(),
            consistency,
            ids(substitutes),
        )
    }

    #[test]
    fn two_of_three_replicas_acknowledge() {
        let mut it = write(&[&[1, 2, 3]], Consistency::Quorum, &[4]);
        assert_eq!(it.start(|_| true).len(), 3);
        it.stored(&id(1));
        assert_eq!(it.verdict(), Verdict::Waiting);
        it.stored(&id(3));
        assert_eq!(
            it.verdict(),
            Verdict::Done(Coverage {
                acks: 2,
                hinted: 0,
                degraded: false,
                is_buffered: false,
            })
        );
        assert!(!it.is_complete());
    }

    #[test]
    fn replicas_take_turns_to_defer_their_sync() {
        let mut it = write(&[&[1, 2, 3]], Consistency::Quorum, &[4]);
        it.start(|_| true);
        let mut turns = BTreeMap::<Id, u32>::new();
        for turn in 0..3_000 {
            *turns.entry(it.deferring(turn).unwrap()).or_default() += 1;
        }
        assert!(turns.len() == 3 && turns.values().all(|count| (900..1_100).contains(count)));
        it.failed(&id(2));
        assert_eq!(it.deferring(0), None);
        for (sets, consistency) in [
            (&[&[1u8, 2, 3][..]][..], Consistency::All),
            (&[&[1, 2]], Consistency::Quorum),
            (&[&[1, 2, 3], &[4, 1, 2]], Consistency::Quorum),
        ] {
            let mut it = write(sets, consistency, &[]);
            it.start(|_| true);
            assert_eq!(it.deferring(0), None);
        }
    }

    #[test]
    fn offline_replica_is_replaced_by_a_hint() {
        let mut it = write(&[&[1, 2, 3]], Consistency::Quorum, &[4, 5]);
        let targets = it.start(|i| *i == id(1));
        assert_eq!(targets.iter().filter(|a| a.hint).count(), 2);
        it.stored(&id(1));
        it.stored(&id(4));
        it.stored(&id(5));
        assert_eq!(it.verdict(), Verdict::Waiting);
        it.count_hints(|_| true);
        assert_eq!(
            it.verdict(),
            Verdict::Done(Coverage {
                acks: 1,
                hinted: 2,
                degraded: true,
                is_buffered: false,
            })
        );
    }

    #[test]
    fn hints_alone_do_not_acknowledge() {
        let mut it = write(&[&[1, 2, 3]], Consistency::Quorum, &[4, 5, 6]);
        assert!(!it.is_possible(|i| ids(&[4, 5, 6]).contains(i)));
        it.start(|_| false);
        for board in [4, 5, 6] {
            it.stored(&id(board));
        }
        assert!(matches!(it.verdict(), Verdict::Failed(_)));
    }

    #[test]
    fn consistency_all_needs_every_replica_and_ignores_hints() {
        let mut it = write(&[&[1, 2, 3]], Consistency::All, &[4]);
        assert!(!it.is_possible(|i| *i != id(2)));
        it.start(|_| true);
        it.stored(&id(1));
        it.stored(&id(2));
        assert_eq!(
            it.failed(&id(3)),
            vec![WriteTarget {
                to: id(4),
                hint: true,
                patient: false
            }]
        );
        it.stored(&id(4));
        assert!(matches!(it.verdict(), Verdict::Failed(_)));
    }

    #[test]
    fn lone_board_of_two_refuses_before_it_writes() {
        let it = write(&[&[1, 2]], Consistency::Quorum, &[]);
        assert!(!it.is_possible(|i| *i == id(1)));
        let it = write(&[&[1, 2]], Consistency::One, &[]);
        assert!(it.is_possible(|i| *i == id(1)));
    }

    #[test]
    fn roster_change_needs_a_quorum_in_both_sets() {
        let mut it = write(&[&[1, 2, 3], &[4, 1, 2]], Consistency::Quorum, &[]);
        it.start(|_| true);
        it.stored(&id(1));
        it.stored(&id(3));
        assert_eq!(it.verdict(), Verdict::Waiting);
        it.stored(&id(4));
        assert!(matches!(it.verdict(), Verdict::Done(_)));
    }

    #[test]
    fn hint_counts_for_a_down_replica_but_not_a_slow_one() {
        let mut it = write(&[&[1, 2, 3]], Consistency::Quorum, &[4, 5]);
        it.start(|_| true);
        it.stored(&id(1));
        it.hedge();
        it.stored(&id(4));
        it.stored(&id(5));
        assert_eq!(it.verdict(), Verdict::Waiting);
        it.gone(&id(2));
        assert_eq!(it.verdict(), Verdict::Waiting);
        it.count_hints(|_| true);
        assert!(matches!(it.verdict(), Verdict::Done(_)));
    }

    #[test]
    fn late_replica_still_counts() {
        let mut it = write(&[&[1, 2, 3]], Consistency::Quorum, &[4]);
        it.start(|_| true);
        it.stored(&id(1));
        assert_eq!(
            it.hedge(),
            vec![WriteTarget {
                to: id(4),
                hint: true,
                patient: false
            }]
        );
        it.stored(&id(2));
        assert!(matches!(
            it.verdict(),
            Verdict::Done(Coverage { acks: 2, .. })
        ));
        assert_eq!(it.uncovered(), vec![id(3)]);
        it.stored(&id(4));
        assert!(it.uncovered().is_empty());
    }

    proptest! {
        /// In any order of replies, an acknowledged write is on W distinct boards, including one
        /// replica of each set.
        #[test]
        fn acknowledged_write_is_on_enough_boards(
            alive in proptest::collection::vec(any::<bool>(), 7),
            answers in proptest::collection::vec((0u8..7, any::<bool>()), 0..14),
        ) {
            let mut it = write(&[&[0, 1, 2], &[1, 2, 3]], Consistency::Quorum, &[4, 5, 6]);
            let is_alive = |i: &Id| (0..7).any(|v| id(v) == *i && alive[v as usize]);
            let mut sent_to: Vec<Id> = it.start(is_alive).iter().map(|a| a.to).collect();
            let mut stored: Vec<Id> = Vec::new();
            for (board, ok) in answers {
                let board = id(board);
                if !sent_to.contains(&board) {
                    continue;
                }
                if ok {
                    it.stored(&board);
                    stored.push(board);
                } else {
                    sent_to.extend(it.failed(&board).iter().map(|a| a.to));
                }
                if let Verdict::Done(_) = it.verdict() {
                    stored.sort();
                    stored.dedup();
                    prop_assert!(stored.len() >= 2);
                    for set in [[0u8, 1, 2], [1, 2, 3]] {
                        prop_assert!(set.iter().any(|v| stored.contains(&id(*v))));
                    }
                }
            }
        }
    }
}
