//! The committed log, applied to the reference model.
//!
//! The first voter that applies an entry adds it here. After every input of every voter, its keys
//! must equal the model's at the same revision, with their `create_revision` and `version`.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::id::Id;
use roundel_base::strong::Command;
use roundel_base::strong::etcd::{EtcdCall, EtcdResult, Event, KeyRange, Op, Range, Txn};
use roundel_base::strong::request::{Answer, Call, Request, Revision};
use roundel_base::time::Time;
use roundel_proto::consensus::Log;
use roundel_proto::consensus::state::State;

use super::brief;
use super::model::Model;
use crate::world::World;

/// The bytes of replaced values that the history promises to keep.
const HISTORY_BYTES: usize = 2 * 1_024 * 1_024;

/// A log entry that took effect.
#[derive(Debug)]
pub struct Applied {
    pub request: Request,
    pub answer: Answer,
    /// When the first voter applied it.
    pub at: Time,
    pub after: Model,
}

/// The entries that took effect. A *position* is an index into them.
#[derive(Debug)]
pub struct Ledger {
    /// Begins with an entry that stands for the empty state.
    pub applied: Vec<Applied>,
    /// The revision after which the founder's log began; 0 until there is one.
    pub origin: Revision,
    /// The revision of the last entry of any kind.
    pub revision: Revision,
    /// Committed entries may have been lost, or a second ring exists, so there is no single log.
    pub is_closed: bool,
    /// The latest revision that some voter has removed from its log.
    compacted: Revision,
    /// The latest boot of each board and the highest number of which it had the reply.
    callers: BTreeMap<Id, (u64, u64)>,
    numbers: BTreeSet<(Id, u64)>,
    /// The incarnation and revision at which each board was last compared.
    compared: BTreeMap<usize, (u64, Revision)>,
}

impl World {
    /// Extends the ledger, if there is one, by what a board has applied, and checks its keys.
    pub fn follow_log(&mut self, index: usize) {
        let (Some(ledger), Some(running)) = (&mut self.ledger, &self.nodes[index].running) else {
            return;
        };
        let may_lose_entries = self.faults.damages_any && self.damaged.is_some();
        ledger.is_closed |= may_lose_entries || self.second_ring.is_some();
        let Some((log, state)) = running.process.board.strong_replica() else {
            return;
        };
        let seen = (self.nodes[index].incarnation, state.revision());
        if ledger.compared.insert(index, seen) == Some(seen) {
            return;
        }
        state.check_invariants();
        ledger.is_closed |= state.revision().epoch() > 1;
        if !ledger.is_closed {
            ledger.extend(self.now, log, state.revision());
            ledger.compare(index, state);
        }
    }
}

impl Ledger {
    pub fn new() -> Ledger {
        let empty = Applied {
            request: Request::End(Vec::new()),
            answer: Answer::Ended(0),
            at: Time::ZERO,
            after: Model::default(),
        };
        Ledger {
            applied: vec![empty],
            origin: Revision::default(),
            revision: Revision::new(1, 0),
            is_closed: false,
            compacted: Revision::default(),
            callers: BTreeMap::new(),
            numbers: BTreeSet::new(),
            compared: BTreeMap::new(),
        }
    }

    /// The position of the last entry up to a revision.
    ///
    /// # Panics
    /// If that revision is not committed.
    pub fn position(&self, revision: Revision) -> usize {
        assert!(revision <= self.revision, "{revision:?} is not committed");
        let is_applied = |it: &Applied| it.after.revision <= revision;
        self.applied.partition_point(is_applied) - 1
    }

    pub fn at(&self, revision: Revision) -> &Model {
        &self.applied[self.position(revision)].after
    }

    pub fn latest(&self) -> &Model {
        self.at(self.revision)
    }

    pub fn events(&self) -> impl DoubleEndedIterator<Item = &Event> {
        self.applied.iter().flat_map(|it| &it.after.events)
    }

    /// Checks a reply at `revision` that the changes from `start` on are compacted, and that the
    /// history begins at `first`. Some voter must have had a reason to drop those before it.
    pub fn check_compacted(&self, start: Revision, first: Revision, revision: Revision) {
        let dropped = Revision(first.0 - 1);
        let events = self.events().filter(|it| it.revision >= dropped);
        let replaced = events.flat_map(|it| &it.prev);
        let bytes: usize = replaced.map(|it| it.value.bytes().len()).sum();
        assert!(
            (start..=revision).contains(&dropped)
                && (dropped <= self.compacted || bytes > HISTORY_BYTES),
            "{start:?} counts as compacted at {revision:?}, and the history begins at {first:?}"
        );
    }

    fn extend(&mut self, now: Time, log: &Log, until: Revision) {
        let start = match log.start().end.place {
            0 => return,
            index => Revision::new(1, index),
        };
        if self.origin == Revision::default() {
            (self.origin, self.revision) = (start, start);
        } else if start > self.origin {
            self.compacted = self.compacted.max(start);
        }
        while self.revision < until {
            self.revision.0 += 1;
            let entry = log.entry(self.revision.0 - Revision::new(1, 0).0);
            let entry = entry.expect("the first voter to apply an entry still has it");
            let Command::Act(bytes) = &entry.command else {
                continue;
            };
            let call: Call = postcard::from_bytes(bytes).expect("an entry has a call");
            if self.is_new(&call) {
                let mut after = self.latest().clone();
                self.applied.push(Applied {
                    answer: after.apply(self.revision, &call.request),
                    request: call.request,
                    at: now,
                    after,
                });
            }
        }
    }

    /// Whether a call takes effect: it is no repetition, and its board has not given it up.
    fn is_new(&mut self, call: &Call) -> bool {
        let caller = self.callers.entry(call.board).or_default();
        *caller = (*caller).max((call.start, call.heard));
        (call.start == caller.0 && call.number > caller.1)
            && self.numbers.insert((call.board, call.number))
    }

    /// Compares a voter's keys and leases with the model. The revisions stand for the values.
    fn compare(&self, index: usize, state: &State) {
        let txn = Txn::of(Op::Range(Box::new(Range {
            keys: KeyRange::all(),
            keys_only: true,
            ..Range::default()
        })));
        let (revision, leases) = (state.revision(), EtcdResult::Leases(state.lease_ids()));
        let found = (state.read_txn(&txn), Ok(leases));
        let model = self.at(revision);
        let expected = (
            model.read(&EtcdCall::Txn(txn)),
            model.read(&EtcdCall::Leases),
        );
        assert!(
            found == expected,
            "at {revision:?} voter {index} has {}\n  instead of {}",
            brief(&found),
            brief(&expected)
        );
    }
}
