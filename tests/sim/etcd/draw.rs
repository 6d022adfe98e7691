//! Draws calls of etcd's API and of roundel's own, on the same few keys.

use bytes::Bytes;
use roundel_base::call::{Call, Consistency, StrongCall};
use roundel_base::item::{Key, Value};
use roundel_base::strong::PREFIX;
use roundel_base::strong::etcd::{
    Compare, CompareResult, CompareTarget, DeleteRange, EtcdCall, KeyRange, LeaseId, Op, Put,
    PutLease, Range, SortTarget, Txn,
};
use roundel_base::strong::request::{Condition, LeaseBinding, Revision, Step, Transaction};

use super::PADDING;
use super::ledger::Ledger;
use super::model::Model;
use crate::history::ValueId;
use crate::read_write::value;
use crate::rng::SimRng;

/// The keys that change often. They lie on both sides of the large ones, and so in the first and
/// the last frame of a reply. Only the first is put with a time to live, so that the end of one
/// lease never depends on that of another.
const KEYS: [&str; 6] = ["a", "b", "c", "x", "y", "z"];
/// The keys with large values, which together exceed a frame.
pub const LARGE_KEYS: [&str; 4] = ["m0", "m1", "m2", "m3"];
const LARGE_BYTES: usize = 290_000;
/// The lease ids that clients choose are 1 to this.
const CHOSEN_IDS: u64 = 3;
const TTL_S_MAX: u64 = 8;

/// Draws one call.
pub struct Draw<'a> {
    pub rng: &'a mut SimRng,
    /// Stands in for what a client has read, so that comparisons often hold.
    pub ledger: &'a Ledger,
    pub last_value_id: &'a mut ValueId,
}

fn key(name: &str) -> Key {
    Key::new(&format!("{PREFIX}{name}")).expect("a key")
}

/// Draws one key, or a range that leaves out the large keys.
pub fn range(rng: &mut SimRng) -> KeyRange {
    let first = rng.below(KEYS.len());
    let range_end: &[u8] = match (rng.coin(), first) {
        (true, _) => b"",
        (_, 0..3) => [b"c", b"d"][rng.below(2)],
        _ => [b"z", b"\0"][rng.below(2)],
    };
    KeyRange {
        key: Bytes::from_static(KEYS[first].as_bytes()),
        range_end: Bytes::from_static(range_end),
    }
}

/// Draws a revision: mostly a recent one, but also any earlier one and the next few.
pub fn revision(rng: &mut SimRng, ledger: &Ledger) -> Revision {
    let (first, last) = (ledger.origin.0 + 1, ledger.revision.0 + 3);
    Revision(match rng.below(10) {
        0 => 1,
        1..4 => rng.between(first, last),
        _ => rng.between(first.max(last - 12), last),
    })
}

impl Draw<'_> {
    /// Draws a call of roundel's own API.
    pub fn native(&mut self) -> Call {
        let (key, consistency) = (self.key(), Consistency::Quorum);
        let write = |conditions, step| Call::Strong(StrongCall::Write { conditions, step });
        let value = self.value();
        match self.rng.below(20) {
            0..6 => Call::Put {
                key,
                value,
                consistency,
                ttl_s: None,
            },
            6..9 => Call::Get { key, consistency },
            9 => Call::Remove { key, consistency },
            10..12 => {
                let condition = self.condition(key.clone());
                write(vec![condition], Step::Put(key, value, LeaseBinding::Free))
            }
            12..14 => {
                let lease = LeaseBinding::Granted(self.rng.between(2, TTL_S_MAX) as u32);
                write(Vec::new(), Step::Put(self::key(KEYS[0]), value, lease))
            }
            14 => {
                let leases = Vec::from_iter(self.known().leases.keys().copied());
                let lease = self.rng.pick(&leases).unwrap_or(Revision(1));
                write(
                    Vec::new(),
                    Step::Put(key, value, LeaseBinding::Lease(lease)),
                )
            }
            _ => Call::Strong(StrongCall::Transact(Transaction {
                conditions: vec![self.condition(key)],
                then: self.steps(),
                otherwise: self.steps(),
            })),
        }
    }

    /// Puts a large value under the large key with this index.
    pub fn large_put(&mut self, index: usize) -> Call {
        let mut bytes = self.value().bytes().to_vec();
        bytes.resize(LARGE_BYTES, PADDING as u8);
        Call::Put {
            key: key(LARGE_KEYS[index]),
            value: Value::Binary(bytes.into()),
            consistency: Consistency::Quorum,
            ttl_s: None,
        }
    }

    /// Draws a call of etcd's API that does not write, and so needs no raise.
    pub fn read(&mut self) -> EtcdCall {
        let mut range = self.range();
        let txn = match self.rng.below(20) {
            0..2 => return EtcdCall::KeepAlive(self.lease()),
            2 => return EtcdCall::Leases,
            3 => {
                let (id, keys) = (self.lease(), self.rng.coin());
                return EtcdCall::TimeToLive { id, keys };
            }
            4..7 => self.txn(&mut Vec::new(), 1),
            kind => {
                if self.rng.below(4) == 0 {
                    range.keys = KeyRange::all();
                }
                if kind < 11 {
                    range.revision = revision(self.rng, self.ledger).0 as i64;
                }
                Txn::of(Op::Range(range))
            }
        };
        EtcdCall::Txn(txn)
    }

    /// Draws a call of etcd's API that writes.
    pub fn write(&mut self) -> EtcdCall {
        let mut keys = KEYS.to_vec();
        self.rng.shuffle(&mut keys);
        let prev_kv = self.rng.coin();
        let txn = match self.rng.below(100) {
            0..10 => {
                let chosen = LeaseId(self.rng.between(1, CHOSEN_IDS) as i64);
                let id = self.rng.coin().then_some(chosen);
                let ttl_s = self.rng.between(1, TTL_S_MAX) as i64;
                return EtcdCall::Grant { id, ttl_s };
            }
            10..14 => return EtcdCall::Revoke(self.lease()),
            14 => {
                let keys = KeyRange::all();
                Txn::of(Op::DeleteRange(DeleteRange { keys, prev_kv }))
            }
            15..23 => {
                let keys = range(self.rng);
                Txn::of(Op::DeleteRange(DeleteRange { keys, prev_kv }))
            }
            23..55 => Txn::of(self.put(keys[0])),
            _ => self.txn(&mut keys, 1),
        };
        EtcdCall::Txn(txn)
    }

    /// Draws a transaction that writes each key of `unwritten` at most once.
    fn txn(&mut self, unwritten: &mut Vec<&'static str>, depth: usize) -> Txn {
        let compare = (0..self.rng.below(3)).map(|_| self.compare()).collect();
        let mut for_failure = unwritten.clone();
        let success = self.ops(unwritten, depth);
        let failure = self.ops(&mut for_failure, depth);
        unwritten.retain(|key| for_failure.contains(key));
        Txn {
            compare,
            success,
            failure,
        }
    }

    fn ops(&mut self, unwritten: &mut Vec<&'static str>, depth: usize) -> Vec<Op> {
        let count = 1 + self.rng.below(3);
        let op = |_| match self.rng.below(10) {
            0 if depth < 3 => Op::Txn(self.txn(unwritten, depth + 1)),
            kind @ 3.. if !unwritten.is_empty() => {
                let name = unwritten.pop().expect("it is not empty");
                let (keys, prev_kv) = (KeyRange::single(name), self.rng.coin());
                match kind {
                    3 => Op::DeleteRange(DeleteRange { keys, prev_kv }),
                    _ => self.put(name),
                }
            }
            _ => Op::Range(self.range()),
        };
        (0..count).map(op).collect()
    }

    fn put(&mut self, name: &str) -> Op {
        Op::Put(Put {
            key: key(name),
            value: (self.rng.below(10) > 0).then(|| self.value()),
            lease: match self.rng.below(10) {
                0 => PutLease::Keep,
                1..4 => PutLease::Attach(self.lease()),
                _ => PutLease::None,
            },
            prev_kv: self.rng.coin(),
        })
    }

    fn range(&mut self) -> Box<Range> {
        let keys = range(self.rng);
        if self.rng.coin() {
            return Box::new(Range {
                keys,
                ..Range::default()
            });
        }
        let mut bound = || match self.rng.below(6) {
            0 => revision(self.rng, self.ledger).0 as i64,
            _ => 0,
        };
        let bounds = [bound(), bound(), bound(), bound()];
        let targets = [
            SortTarget::Key,
            SortTarget::Version,
            SortTarget::Create,
            SortTarget::Mod,
            SortTarget::Value,
        ];
        Box::new(Range {
            keys,
            revision: 0,
            limit: self.rng.below(4) as i64,
            sort_target: targets[self.rng.below(targets.len())],
            is_descending: self.rng.coin(),
            keys_only: self.rng.below(4) == 0,
            count_only: self.rng.below(8) == 0,
            min_mod_revision: bounds[0],
            max_mod_revision: bounds[1],
            min_create_revision: bounds[2],
            max_create_revision: bounds[3],
        })
    }

    fn compare(&mut self) -> Compare {
        let keys = range(self.rng);
        let first = key(std::str::from_utf8(&keys.key).expect("it is one of ours"));
        let item = self.known().items.get(&first).cloned();
        let target = match self.rng.below(5) {
            0 => CompareTarget::Version(item.map_or(0, |it| it.version as i64)),
            1 => CompareTarget::Create(item.map_or(0, |it| it.create_revision.0 as i64)),
            2 => CompareTarget::Mod(item.map_or(0, |it| it.mod_revision.0 as i64)),
            3 => CompareTarget::Lease(item.and_then(|it| it.lease).map_or(0, |id| id.0)),
            _ => CompareTarget::Value(item.map_or(Bytes::new(), |it| it.value.bytes().clone())),
        };
        let result = match self.rng.below(8) {
            0 => CompareResult::Greater,
            1 => CompareResult::Less,
            2 => CompareResult::NotEqual,
            _ => CompareResult::Equal,
        };
        Compare {
            keys,
            target,
            result,
        }
    }

    /// Draws steps of roundel's own transactions, which may write a key several times.
    fn steps(&mut self) -> Vec<Step> {
        let count = 1 + self.rng.below(3);
        let step = |_| match self.rng.below(5) {
            0 => Step::Get(self.key()),
            1 => Step::Remove(self.key()),
            _ => Step::Put(self.key(), self.value(), LeaseBinding::Free),
        };
        (0..count).map(step).collect()
    }

    fn condition(&mut self, key: Key) -> Condition {
        let revision = self.known().items.get(&key).map(|it| it.mod_revision);
        Condition::Version(key, revision)
    }

    /// Draws the id of a lease that has recently existed, or else one that may not.
    fn lease(&mut self) -> LeaseId {
        let ids = Vec::from_iter(self.known().leases.values().map(|lease| lease.id));
        self.rng.pick(&ids).unwrap_or(LeaseId(1))
    }

    /// The current keys, or those of a moment ago.
    fn known(&mut self) -> &Model {
        let applied = &self.ledger.applied;
        let age = self.rng.below(4).min(applied.len() - 1);
        &applied[applied.len() - 1 - age].after
    }

    fn key(&mut self) -> Key {
        key(KEYS[self.rng.below(KEYS.len())])
    }

    fn value(&mut self) -> Value {
        *self.last_value_id += 1;
        value(*self.last_value_id)
    }
}
