//! The state machine of one read: which boards to query, and what their replies prove.
//!
//! A read first queries a read quorum of online replicas, this board first. If a replica is
//! offline, fails or is slow, the read widens to all other online replicas and to the boards that
//! would store hints. A replica with a corrupt record proves nothing and counts as stale, so the
//! others' version is written back to it. The read ends when R replicas of each set have replied,
//! or no board is left to reply.
//!
//! A value that was found is returned, marked degraded if necessary. *Not found* is returned only
//! if R replicas of each set report it **and** no other boards could have acknowledged a write
//! meanwhile. An offline replica, together with enough other offline boards to store hints, may be
//! the other side of a partition. The result is then *unavailable*.
//!
//! Merged records are joined, so the result may be newer than that of any single replica.
//!
//! A value that never changes, such as a block of a file, is read from one board, and from all
//! others if that one lacks it. Any copy of it will do.

use std::collections::{BTreeMap, BTreeSet};

use super::needed;
use roundel_base::call::{Consistency, Coverage};
use roundel_base::id::Id;
use roundel_base::item::Record;
use roundel_base::merge;

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Pending,
    Answered(Option<Record>),
    /// The reply of a replica that has not caught up since it was offline.
    Behind(Option<Record>),
    Failed,
    /// The replica's record failed its integrity check.
    Corrupt,
}

impl State {
    /// Returns whether the board was queried and gave no usable reply.
    fn is_failure(&self) -> bool {
        matches!(self, State::Failed | State::Corrupt)
    }
}

/// The current result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// More replies are needed.
    Waiting,
    /// The newest version is a value.
    Found {
        /// The newest record. Never a tombstone.
        record: Record,
        /// The replicas and hints that confirmed the read.
        coverage: Coverage,
    },
    /// The key certainly has no value.
    NotFound,
    /// The key may or may not have a value.
    Unavailable {
        /// Number of replicas that replied.
        acks: usize,
        /// Number of replies that were needed.
        needed: usize,
    },
}

/// The state of one read.
#[derive(Clone, Debug)]
pub struct Read {
    sets: Vec<Vec<Id>>,
    consistency: Consistency,
    substitutes: Vec<Id>,
    boards: BTreeMap<Id, State>,
    offline: BTreeSet<Id>,
    widened: bool,
    is_immutable: bool,
    /// The join of all records, if one of them is merged.
    joined: Option<Record>,
    /// A board has replied that it is behind.
    saw_behind: bool,
}

impl Read {
    /// Creates a read of the replicas in `sets`. `substitutes` are the online boards that may store
    /// hints, and `absent` are all offline boards of the roster.
    pub fn new(
        sets: Vec<Vec<Id>>,
        consistency: Consistency,
        substitutes: Vec<Id>,
        absent: BTreeSet<Id>,
    ) -> Self {
        Read {
            sets,
            consistency,
            substitutes,
            boards: BTreeMap::new(),
            offline: absent,
            widened: false,
            is_immutable: false,
            joined: None,
            saw_behind: false,
        }
    }

    /// Creates a read of a value that never changes. `boards` are all that may have it.
    pub fn of_immutable(sets: Vec<Vec<Id>>, boards: Vec<Id>, absent: BTreeSet<Id>) -> Self {
        Read {
            is_immutable: true,
            ..Read::new(sets, Consistency::One, boards, absent)
        }
    }

    /// Returns the boards to query first. Boards that were recently slow are chosen last.
    pub fn start(&mut self, me: &Id, is_slow: impl Fn(&Id) -> bool) -> Vec<Id> {
        let online = self
            .sets
            .iter()
            .flatten()
            .filter(|id| !self.offline.contains(id));
        if self.is_immutable
            && let Some(&nearest) = online.min_by_key(|id| (*id != me, is_slow(id)))
        {
            self.boards.insert(nearest, State::Pending);
            return vec![nearest];
        }
        if self
            .sets
            .iter()
            .flatten()
            .any(|id| self.offline.contains(id))
        {
            return self.widen();
        }
        let mut targets = Vec::new();
        for set in &self.sets {
            let wanted = needed(set.len(), self.consistency);
            let mut order: Vec<&Id> = set.iter().collect();
            order.sort_by_key(|id| (is_slow(id), *id != me, !targets.contains(*id)));
            for id in order.into_iter().take(wanted) {
                if !targets.contains(id) {
                    targets.push(*id);
                }
            }
        }
        self.boards
            .extend(targets.iter().map(|id| (*id, State::Pending)));
        targets
    }

    /// Returns all further boards that may have the key. Only the first call returns any.
    pub fn widen(&mut self) -> Vec<Id> {
        if std::mem::replace(&mut self.widened, true) {
            return Vec::new();
        }
        let candidates = self.sets.iter().flatten().chain(&self.substitutes);
        let mut targets: Vec<Id> = Vec::new();
        for id in candidates {
            if !self.offline.contains(id) && !self.boards.contains_key(id) {
                self.boards.insert(*id, State::Pending);
                targets.push(*id);
            }
        }
        targets
    }

    /// Like [`Read::widen`], and also returns those of `boards` that were not queried yet.
    pub fn widen_to(&mut self, boards: &[Id]) -> Vec<Id> {
        self.substitutes = boards.to_vec();
        self.widened = false;
        self.widen()
    }

    /// Returns all further boards if the value never changes and no reply has had it.
    pub fn widen_if_missing(&mut self) -> Vec<Id> {
        match self.is_immutable && self.newest().is_none() {
            true => self.widen(),
            false => Vec::new(),
        }
    }

    /// Records a board's reply.
    pub fn answered(&mut self, from: &Id, record: Option<Record>) {
        if let Some(state) = self.boards.get_mut(from) {
            *state = State::Answered(record);
        }
        self.join_records();
    }

    /// Records the reply of a replica that may have missed writes: its record counts, but a missing
    /// record proves nothing. Returns further boards to query.
    pub fn answered_behind(&mut self, from: &Id, record: Option<Record>) -> Vec<Id> {
        self.saw_behind = true;
        if self.consistency == Consistency::One {
            self.answered(from, record);
            return Vec::new();
        }
        if let Some(state) = self.boards.get_mut(from) {
            *state = State::Behind(record);
        }
        self.join_records();
        self.widen()
    }

    /// Records that a board cannot reply. Returns further boards to query.
    pub fn failed(&mut self, from: &Id) -> Vec<Id> {
        match self.boards.get_mut(from) {
            Some(state @ State::Pending) => *state = State::Failed,
            _ => return Vec::new(),
        }
        self.widen()
    }

    /// Records that a replica's record is corrupt. Returns further boards to query.
    pub fn corrupt(&mut self, from: &Id) -> Vec<Id> {
        match self.boards.get_mut(from) {
            Some(state @ State::Pending) => *state = State::Corrupt,
            _ => return Vec::new(),
        }
        self.widen()
    }

    /// Treats all outstanding requests as failed.
    pub fn give_up_waiting(&mut self) {
        for state in self
            .boards
            .values_mut()
            .filter(|state| **state == State::Pending)
        {
            *state = State::Failed;
        }
    }

    /// Returns whether a board was queried and has not replied.
    pub fn is_outstanding(&self, id: &Id) -> bool {
        self.boards.get(id) == Some(&State::Pending)
    }

    /// Returns whether enough replicas of each set have replied.
    pub fn has_quorum(&self) -> bool {
        self.sets.iter().all(|set| {
            let answers = self.answered_boards().filter(|id| set.contains(id)).count();
            // Every acknowledged write is on at least one replica. If all have replied, those that
            // are behind count too.
            answers >= needed(set.len(), self.consistency)
                || set.iter().all(|id| self.has_reply_from(id))
        })
    }

    /// Returns the current result.
    pub fn verdict(&self) -> Verdict {
        if self.is_immutable {
            return self.immutable_verdict();
        }
        let quorum = self.has_quorum();
        let outstanding = self.boards.values().any(|state| *state == State::Pending);
        // A widened read means that a replica is missing, and a hint may be newer than the quorum's
        // version.
        if outstanding && (!quorum || self.widened) {
            return Verdict::Waiting;
        }
        if !quorum && !self.widened {
            return Verdict::Waiting;
        }
        let newest = self.newest();
        let coverage = self.coverage();
        match newest {
            Some(record) if record.value.is_some() && (quorum || self.has_current_reply()) => {
                Verdict::Found {
                    record: record.clone(),
                    coverage,
                }
            }
            _ if quorum && !self.others_could_write() => Verdict::NotFound,
            _ => Verdict::Unavailable {
                acks: coverage.acks,
                needed: self
                    .sets
                    .iter()
                    .map(|s| needed(s.len(), self.consistency))
                    .max()
                    .unwrap_or(1),
            },
        }
    }

    fn immutable_verdict(&self) -> Verdict {
        let is_any = |wanted: State| self.boards.values().any(|state| *state == wanted);
        match self.newest() {
            Some(record) => Verdict::Found {
                record: record.clone(),
                coverage: self.coverage(),
            },
            None if is_any(State::Pending) || !self.widened => Verdict::Waiting,
            None if self.offline.is_empty() && !is_any(State::Failed) => Verdict::NotFound,
            None => Verdict::Unavailable { acks: 0, needed: 1 },
        }
    }

    /// Returns the replicas that replied with an older version, with nothing, or with a corrupt
    /// record.
    pub fn stale(&self) -> Vec<Id> {
        let newest = self.newest().map(|record| record.version);
        let is_stale = |state: &State| match state {
            State::Answered(record) | State::Behind(record) => {
                record.as_ref().map(|r| r.version) != newest
            }
            State::Corrupt => true,
            State::Pending | State::Failed => false,
        };
        self.boards
            .iter()
            .filter(|(id, state)| is_stale(state) && self.is_replica(id))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns whether a board that is not behind has replied.
    fn has_current_reply(&self) -> bool {
        let mut states = self.boards.values();
        states.any(|state| matches!(state, State::Answered(_)))
    }

    /// Returns the newest record in any reply, or the join of the replies. It may be a tombstone.
    pub fn newest(&self) -> Option<&Record> {
        let newest = || self.records().max_by_key(|record| record.version);
        self.joined.as_ref().or_else(newest)
    }

    fn records(&self) -> impl Iterator<Item = &Record> {
        self.boards.values().filter_map(|state| match state {
            State::Answered(record) | State::Behind(record) => record.as_ref(),
            _ => None,
        })
    }

    fn join_records(&mut self) {
        if self
            .records()
            .any(|it| merge::kind_of(&it.version).is_some())
        {
            self.joined = self.records().cloned().reduce(|a, b| merge::join(&a, &b));
        }
    }

    /// Returns whether a quorum has replied, or else every online replica.
    pub fn has_all_available(&self) -> bool {
        let has_replied = |id: &Id| {
            let state = self.boards.get(id);
            state.is_some_and(|state| !matches!(state, State::Pending | State::Failed))
        };
        let mut replicas = self.sets.iter().flatten();
        self.has_quorum() || replicas.all(|id| self.offline.contains(id) || has_replied(id))
    }

    /// Returns whether every replica and every other queried board has replied, and none is behind.
    /// The result then includes every acknowledged write, at any consistency level.
    pub fn is_complete(&self) -> bool {
        let mut boards = self.sets.iter().flatten().chain(self.boards.keys());
        !self.saw_behind && boards.all(|id| self.has_answered(id))
    }

    /// Returns whether a board has replied with its record, even if it is behind.
    pub fn has_reply_from(&self, id: &Id) -> bool {
        self.has_answered(id) || self.is_behind(id)
    }

    /// Returns the replicas and hints that have replied so far.
    pub fn coverage(&self) -> Coverage {
        let is_offline = |id: &Id| self.offline.contains(id);
        let has_failed = |(id, state): (&Id, &State)| state.is_failure() && self.is_replica(id);
        Coverage {
            acks: self
                .answered_boards()
                .filter(|id| self.is_replica(id))
                .count(),
            hinted: self
                .boards
                .iter()
                .filter(|(id, s)| matches!(s, State::Answered(Some(_))) && !self.is_replica(id))
                .count(),
            degraded: self.sets.iter().flatten().any(is_offline)
                || self.boards.iter().any(has_failed),
            is_buffered: false,
        }
    }

    /// Returns whether the offline and failed boards could have acknowledged a write without any
    /// board that replied.
    fn others_could_write(&self) -> bool {
        self.sets.iter().any(|set| {
            let silent = |id: &&Id| !self.has_answered(id);
            let has_offline_replica = set
                .iter()
                .filter(silent)
                .any(|id| self.offline.contains(id) || self.has_failed(id));
            let failed = self
                .boards
                .iter()
                .filter(|(id, s)| s.is_failure() && !self.offline.contains(*id))
                .count();
            has_offline_replica
                && self.offline.len() + failed >= needed(set.len(), Consistency::Quorum)
        })
    }

    /// Iterates over the boards that have replied and are not behind.
    fn answered_boards(&self) -> impl Iterator<Item = &Id> {
        let boards = self.boards.iter();
        boards.filter_map(|(id, state)| matches!(state, State::Answered(_)).then_some(id))
    }

    fn is_replica(&self, id: &Id) -> bool {
        self.sets.iter().any(|set| set.contains(id))
    }

    fn has_failed(&self, id: &Id) -> bool {
        self.boards.get(id).is_some_and(State::is_failure)
    }

    fn is_behind(&self, id: &Id) -> bool {
        matches!(self.boards.get(id), Some(State::Behind(_)))
    }

    fn has_answered(&self, id: &Id) -> bool {
        matches!(self.boards.get(id), Some(State::Answered(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::item::Value;
    use roundel_base::version::{Stamp, Version};

    fn id(value: u8) -> Id {
        Id::of(&[value])
    }

    fn ids(values: &[u8]) -> Vec<Id> {
        values.iter().map(|v| id(*v)).collect()
    }

    fn record(stamp: u64, value: Option<&'static str>) -> Option<Record> {
        Some(Record {
            version: Version {
                stamp: Stamp(stamp),
                node: id(0),
            },
            value: value.map(|text| Value::Json(text.into())),
        })
    }

    fn read(substitutes: &[u8], absent: &[u8]) -> Read {
        Read::new(
            vec![ids(&[1, 2, 3])],
            Consistency::Quorum,
            ids(substitutes),
            ids(absent).into_iter().collect(),
        )
    }

    #[test]
    fn corrupt_replica_does_not_count_and_is_stale() {
        let mut it = read(&[4], &[]);
        assert_eq!(it.start(&id(3), |_| false)[0], id(3));
        assert_eq!(it.corrupt(&id(3)).len(), 2);
        it.answered(&id(1), record(2, Some("2")));
        it.answered(&id(4), None);
        assert_eq!(it.verdict(), Verdict::Waiting);
        it.answered(&id(2), record(2, Some("2")));
        let Verdict::Found { coverage, .. } = it.verdict() else {
            panic!("two whole copies are a quorum: {:?}", it.verdict())
        };
        assert_eq!((coverage.acks, coverage.degraded), (2, true));
        assert_eq!(it.stale(), [id(3)]);
    }

    #[test]
    fn corrupt_and_offline_replicas_make_a_miss_unavailable() {
        let mut it = read(&[4], &[2]);
        it.start(&id(3), |_| false);
        it.corrupt(&id(3));
        it.answered(&id(1), None);
        it.answered(&id(4), None);
        assert!(
            matches!(it.verdict(), Verdict::Unavailable { .. }),
            "{:?}",
            it.verdict()
        );
    }

    #[test]
    fn quorum_read_queries_two_and_returns_the_newest() {
        let mut it = read(&[4], &[]);
        let queried = it.start(&id(3), |_| false);
        assert_eq!(queried.len(), 2);
        assert!(queried.contains(&id(3)));
        it.answered(&queried[0], record(1, Some("1")));
        assert_eq!(it.verdict(), Verdict::Waiting);
        it.answered(&queried[1], record(2, Some("2")));
        let Verdict::Found {
            record: found,
            coverage,
        } = it.verdict()
        else {
            panic!()
        };
        assert_eq!(found, record(2, Some("2")).unwrap());
        assert!(!coverage.degraded);
        assert_eq!(it.stale(), vec![queried[0]]);
    }

    #[test]
    fn missing_key_is_not_found_with_one_board_offline() {
        let mut it = read(&[4], &[3]);
        for board in it.start(&id(1), |_| false) {
            it.answered(&board, None);
        }
        assert_eq!(it.verdict(), Verdict::NotFound);
    }

    #[test]
    fn miss_is_unavailable_if_the_other_side_could_write() {
        let mut it = read(&[4], &[3, 5]);
        for board in it.start(&id(1), |_| false) {
            it.answered(&board, None);
        }
        assert!(matches!(it.verdict(), Verdict::Unavailable { .. }));
    }

    #[test]
    fn minority_side_returns_values_but_never_not_found() {
        let mut it = read(&[4], &[1, 2]);
        assert_eq!(it.start(&id(4), |_| false), ids(&[3, 4]));
        it.answered(&id(3), None);
        it.answered(&id(4), None);
        assert!(matches!(
            it.verdict(),
            Verdict::Unavailable { acks: 1, needed: 2 }
        ));
        it.answered(&id(4), record(5, Some("5")));
        let Verdict::Found { coverage, .. } = it.verdict() else {
            panic!()
        };
        assert_eq!(
            coverage,
            Coverage {
                acks: 1,
                hinted: 1,
                degraded: true,
                is_buffered: false,
            }
        );
    }

    #[test]
    fn newer_tombstone_wins_over_an_older_value() {
        let mut it = read(&[], &[]);
        let queried = it.start(&id(1), |_| false);
        it.answered(&queried[0], record(1, Some("1")));
        it.answered(&queried[1], record(2, None));
        assert_eq!(it.verdict(), Verdict::NotFound);
    }

    #[test]
    fn lagging_replicas_count_only_if_all_reply() {
        let mut it = read(&[], &[]);
        let queried = it.start(&id(1), |_| false);
        assert_eq!(
            it.answered_behind(&queried[0], record(1, Some("1"))).len(),
            1
        );
        it.answered_behind(&queried[1], record(1, Some("1")));
        assert_eq!(it.verdict(), Verdict::Waiting);
        let mut partial = it.clone();
        partial.give_up_waiting();
        assert!(matches!(partial.verdict(), Verdict::Unavailable { .. }));
        it.answered_behind(&id(3), record(2, Some("2")));
        assert!(matches!(it.verdict(), Verdict::Found { .. }));
    }

    #[test]
    fn failed_replica_widens_the_read() {
        let mut it = read(&[4], &[]);
        let queried = it.start(&id(1), |_| false);
        let more = it.failed(&queried[1]);
        assert!(!more.is_empty());
        it.answered(&queried[0], record(1, Some("1")));
        assert_eq!(it.verdict(), Verdict::Waiting);
        for board in more {
            it.answered(&board, record(1, Some("1")));
        }
        assert!(matches!(it.verdict(), Verdict::Found { .. }));
    }
}
