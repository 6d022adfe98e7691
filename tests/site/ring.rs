//! A model of a ring: one map of records, whose calls take time and may fail.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use roundel_base::call::{
    Call, CallError, Coverage, PageRequest, Reply, StrongCall, StrongReply, Unavailability,
};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::merge::{BoardTag, Mutation, Writer, shown};
use roundel_base::object::history::{HistoryCall, Role};
use roundel_base::object::{
    BucketName, Content, Extent, FileCall, FileReply, Hold, Object, Stored, Usage, extents_of, key,
};
use roundel_base::rng::{Rng, RngExt};
use roundel_base::strong::request::{Answer, Condition, Outcome, Revision, Step, Transaction};
use roundel_base::time::{Now, Time, UNSET_BELOW_MS, WallTime};
use roundel_base::version::{Stamp, Version};
use roundel_proto::object::Ring;

/// Blocks are freed once nothing has referred to them or held them for this long.
pub const FREEING_DELAY: Duration = Duration::from_secs(600);

/// State that the tasks of a world share. They run on one thread.
#[derive(Default)]
pub struct Shared<T>(Arc<Mutex<T>>);

impl<T> Shared<T> {
    pub fn new(value: T) -> Self {
        Shared(Arc::new(Mutex::new(value)))
    }

    pub fn get(&self) -> MutexGuard<'_, T> {
        self.0.try_lock().expect("no borrow spans a step")
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Shared(self.0.clone())
    }
}

/// The virtual time of a world.
#[derive(Default)]
pub struct Clock {
    pub time: Time,
    /// The error of the wall clock.
    pub offset_ms: i64,
    /// The earliest time for which a task waits.
    pub alarm: Option<Time>,
}

impl Clock {
    pub fn now(&self) -> Now {
        let wall = (UNSET_BELOW_MS + self.time.0 / 1_000).saturating_add_signed(self.offset_ms);
        Now {
            time: self.time,
            wall: WallTime(wall),
        }
    }
}

/// A put or a removal that a call has made.
pub struct Change {
    pub key: Key,
    pub before: Option<Value>,
    pub after: Option<Value>,
}

/// A test of the oracle. Each stands for a mistake in the product, and is made outside of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// An incomplete page passes for a complete one.
    RemoveAfterBrokenList,
    /// An unfinished object takes the entity tag that the source has now.
    ResumeUnderAnotherEtag,
    /// The monotonic clock of a pass follows the wall clock.
    CountDaysByDate,
    /// A pass sees the same ring id whatever the source's is.
    SkipRingId,
    /// An old object is written only after the next write.
    ReplaceBeforeKept,
    /// The random part of a folder's name is constant.
    OneFolderForManyPasses,
}

/// The records of a ring.
pub struct Store {
    pub records: BTreeMap<Key, Record>,
    /// The changes that the oracle has not seen yet.
    pub changes: Vec<Change>,
    /// The share of calls that fail, and of scans that are degraded.
    pub failure_rate: f64,
    /// The room for files; unlimited by default.
    pub disk_bytes: Option<u64>,
    pub mutant: Option<Mutant>,
    clock: Shared<Clock>,
    rng: Rng,
    /// When each extent was last held, written or referred to.
    used: BTreeMap<Extent, Time>,
    /// The write that [`Mutant::ReplaceBeforeKept`] has postponed.
    postponed: Option<(Key, Value)>,
    /// The strong keys, which hold the claims of conditional writes, and their last revision.
    claims: BTreeMap<Key, (Value, Revision)>,
    revision: Revision,
}

impl Store {
    fn room_bytes(&self) -> u64 {
        let objects = self
            .below(key::before(key::OBJECTS))
            .filter_map(|it| Object::from_value(it.1));
        self.disk_bytes.map_or(1 << 40, |all| {
            all.saturating_sub(objects.map(|it| it.size()).sum())
        })
    }

    pub fn value(&self, key: &Key) -> Option<&Value> {
        self.records.get(key)?.value.as_ref()
    }

    /// Returns the keys and values from `start` on that begin with it.
    pub fn below(&self, start: Key) -> impl Iterator<Item = (&Key, &Value)> {
        let records = self.records.range(start.clone()..);
        let below = records.take_while(move |(key, _)| key.as_str().starts_with(start.as_str()));
        below.filter_map(|(key, record)| Some((key, record.value.as_ref()?)))
    }

    /// Returns the objects of a bucket by key.
    pub fn objects(&self, bucket: &BucketName) -> BTreeMap<String, Object> {
        let start = format!("{}{bucket}/", key::OBJECTS);
        let object = |(key, value): (&Key, &Value)| {
            let name = key.as_str()[start.len()..].to_owned();
            (name, Object::from_value(value).unwrap())
        };
        self.below(key::before(&start)).map(object).collect()
    }

    /// Returns whether all blocks of an object exist and hold exactly these bytes.
    pub fn has_content(&self, object: &Object, mut bytes: &[u8]) -> bool {
        if let Content::Inline(inline) = &object.content {
            return inline == bytes;
        }
        let size = bytes.len() as u64;
        for part in object.content.parts() {
            for number in 0..part.size.div_ceil(limit::VALUE_BYTES_MAX as u64) {
                let block = self.value(&key::block(part.extent, number as u32));
                match block.and_then(|block| bytes.strip_prefix(&block.bytes()[..])) {
                    Some(rest) => bytes = rest,
                    None => return false,
                }
            }
        }
        bytes.is_empty() && object.size() == size
    }

    /// Stores a value, or removes the key. Returns the previous value.
    pub fn set(&mut self, key: &Key, value: Option<Value>) -> Option<Value> {
        let version = self.version();
        let before = match value {
            Some(_) => self.records.insert(key.clone(), Record { version, value }),
            None => self.records.remove(key),
        };
        let before = before.and_then(|record| record.value);
        let released = before.as_ref().and_then(|value| extents_of(key, value));
        self.mark_used(released.into_iter().flatten().chain(key::extent_of(key)));
        before
    }

    pub fn mutate(&mut self, key: &Key, mutation: &Mutation) -> Result<Version, CallError> {
        let mut writer = Writer {
            board: BoardTag::new(&Id::ZERO, ClusterId([0; 16])),
            remembered: None,
            number_min: 0,
            is_complete: true,
        };
        let applied = writer.apply(None, mutation, self.version().stamp)?;
        let record = applied.record.expect("a new value has a record");
        self.records.insert(key.clone(), record.clone());
        Ok(record.version)
    }

    /// Frees the blocks that no record refers to and no hold covers.
    pub fn free_blocks(&mut self) {
        let now = self.clock.get().time;
        self.used.retain(|_, at| now.since(*at) < FREEING_DELAY);
        let mut live: BTreeSet<Extent> = self.used.keys().copied().collect();
        for (key, record) in self.records.range(..key::before(key::BLOCKS)) {
            live.extend(extents_of(key, record.value.as_ref().unwrap()).unwrap());
        }
        (self.records).retain(|key, _| key::extent_of(key).is_none_or(|it| live.contains(&it)));
    }

    fn mark_used(&mut self, extents: impl Iterator<Item = Extent>) {
        let now = self.clock.get().time;
        self.used.extend(extents.map(|extent| (extent, now)));
    }

    fn version(&self) -> Version {
        Version {
            stamp: Stamp::new(self.clock.get().now().wall.0, 1),
            node: Id::ZERO,
        }
    }

    fn call(&mut self, call: Call) -> Result<Reply, CallError> {
        let fails = self.rng.random_bool(self.failure_rate);
        let failure = || CallError::unavailable("too few boards answered");
        match call {
            _ if !fails => self.execute(call),
            _ if self.rng.random() => Err(failure()),
            Call::ScanItems(request) => Ok(self.scan(&request, true)),
            _ => self.execute(call).and_then(|_| Err(failure())),
        }
    }

    fn execute(&mut self, call: Call) -> Result<Reply, CallError> {
        let coverage = Coverage::default();
        match call {
            Call::Put { key, value, .. } => {
                assert!(value.bytes().len() <= limit::VALUE_BYTES_MAX);
                Ok(self.write(key, Some(value)))
            }
            Call::Remove { key, .. } => Ok(self.write(key, None)),
            Call::Get { key, .. } => {
                let record = self.records.get(&key).ok_or(CallError::NotFound)?;
                Ok(Reply::Value {
                    value: shown(record.value.clone().unwrap(), &record.version),
                    version: record.version,
                    coverage,
                })
            }
            Call::Mutate { key, mutation, .. } => {
                assert!(matches!(mutation, Mutation::Join(_)));
                let before = self.value(&key).cloned();
                let version = self.mutate(&key, &mutation)?;
                let after = self.value(&key).map(|it| shown(it.clone(), &version));
                let value = after.clone();
                self.changes.push(Change { key, before, after });
                Ok(Reply::Mutated {
                    value,
                    version,
                    is_changed: true,
                    coverage,
                })
            }
            Call::ScanItems(request) => Ok(self.scan(&request, false)),
            Call::Strong(StrongCall::Transact(transaction)) => Ok(self.change_claim(&transaction)),
            Call::File(call) => self.execute_file_call(call),
            call => panic!("a copy has made the call {call:?}"),
        }
    }

    fn change_claim(&mut self, transaction: &Transaction) -> Reply {
        let [Condition::Version(key, expected)] = &transaction.conditions[..] else {
            panic!("a copy has made the transaction {transaction:?}");
        };
        let (found, mut results) = (self.claims.get(key).cloned(), Vec::new());
        self.revision.0 += 1;
        let revision = self.revision;
        match &transaction.then[0] {
            _ if found.as_ref().map(|it| it.1) != *expected => results.push(Outcome::Found(found)),
            Step::Put(_, value, _) => {
                self.claims.insert(key.clone(), (value.clone(), revision));
            }
            _ => drop(self.claims.remove(key)),
        }
        Reply::Strong(StrongReply::Done {
            answer: Answer::Done {
                revision,
                unmet: None,
                results,
            },
            coverage: Coverage::default(),
        })
    }

    fn execute_file_call(&mut self, call: FileCall) -> Result<Reply, CallError> {
        let at = self.clock.get().time;
        Ok(Reply::File(match call {
            FileCall::Hold { extents, last } => {
                if last.is_some_and(|last| at.since(last.at) >= FREEING_DELAY / 2) {
                    return Err(Unavailability::HoldExpired.into());
                }
                self.mark_used(extents.into_iter());
                FileReply::Held(Hold { at, membership: 0 })
            }
            FileCall::NoteGarbage => return Ok(Reply::Done),
            FileCall::ReadStrictly(key) => FileReply::Record(self.records.get(&key).cloned()),
            FileCall::WriteStrictly(item) => return Ok(self.write(item.key, item.record.value)),
            FileCall::NextVersion(floor) => FileReply::Version(Version {
                stamp: Stamp(floor.unwrap_or(self.version()).stamp.0 + 1),
                node: Id::ZERO,
            }),
            FileCall::Usage => FileReply::Usage(Box::new(Usage {
                is_raised: true,
                room_bytes: self.room_bytes(),
                ..Usage::default()
            })),
            FileCall::History(HistoryCall::Role(_)) => FileReply::Role(Role {
                has_history: false,
                is_first: true,
                is_whole: true,
                delay: FREEING_DELAY,
            }),
            call => panic!("a copy has made the call {call:?}"),
        }))
    }

    fn write(&mut self, key: Key, value: Option<Value>) -> Reply {
        let existed = self.records.contains_key(&key);
        let is_old =
            key::object_name(&key).is_some_and(|it| it.bucket().as_str().ends_with(".old"));
        let postponed = self.postponed.take();
        match value {
            Some(value) if is_old && self.mutant == Some(Mutant::ReplaceBeforeKept) => {
                self.postponed = Some((key, value));
            }
            value => self.change(key, value),
        }
        if let Some((key, value)) = postponed {
            self.change(key, Some(value));
        }
        Reply::Written {
            node: Id::ZERO,
            version: self.version(),
            existed,
            coverage: Coverage::default(),
        }
    }

    fn change(&mut self, key: Key, after: Option<Value>) {
        let before = self.set(&key, after.clone());
        self.changes.push(Change { key, before, after });
    }

    /// Returns a page, which may end early as a real one does. A degraded one lacks some items.
    fn scan(&mut self, request: &PageRequest, is_degraded: bool) -> Reply {
        let is_own = request.after.as_ref().is_some_and(Key::is_own);
        let first = if is_own { Key::own } else { Key::new }(&request.prefix).ok();
        let start = match (request.after.clone(), first) {
            (Some(after), first) if Some(&after) >= first.as_ref() => Bound::Excluded(after),
            (_, first) => first.map_or(Bound::Unbounded, Bound::Included),
        };
        let limit = match self.rng.random_ratio(1, 4) {
            true => self.rng.random_range(1..=request.limit),
            false => request.limit,
        };
        let records = self.records.range((start, Bound::Unbounded));
        let records = records.take_while(|(key, _)| {
            key.is_own() == is_own && key.as_str().starts_with(&request.prefix)
        });
        let item = |(key, Record { version, value }): (&Key, &Record)| Item {
            key: key.clone(),
            record: Record {
                version: *version,
                value: value.clone().map(|value| shown(value, version)),
            },
        };
        let mut items: Vec<Item> = records.take(limit).map(item).collect();
        let next = items.get(limit - 1).map(|item| item.key.clone());
        items.retain(|_| !is_degraded || self.rng.random_ratio(3, 4));
        Reply::Page {
            items,
            next,
            degraded: is_degraded && self.mutant != Some(Mutant::RemoveAfterBrokenList),
            leased: BTreeMap::new(),
        }
    }
}

/// A board of a ring. All its boards see the same records.
#[derive(Clone)]
pub struct Board {
    store: Shared<Store>,
    clock: Shared<Clock>,
}

impl Board {
    /// Creates an empty ring.
    pub fn new(clock: &Shared<Clock>, rng: Rng) -> Self {
        let store = Shared::new(Store {
            records: BTreeMap::new(),
            changes: Vec::new(),
            failure_rate: 0.0,
            disk_bytes: None,
            mutant: None,
            clock: clock.clone(),
            rng,
            used: BTreeMap::new(),
            postponed: None,
            claims: BTreeMap::new(),
            revision: Revision::default(),
        });
        let clock = clock.clone();
        Board { store, clock }
    }

    pub fn store(&self) -> MutexGuard<'_, Store> {
        self.store.get()
    }
}

impl Ring for Board {
    async fn call(&self, call: Call) -> Result<Reply, CallError> {
        let micros = self.store().rng.random_range(1..4_000);
        self.sleep(Duration::from_micros(micros)).await;
        self.store().call(match call {
            Call::Claims { call, .. } => Call::Strong(*call),
            Call::Incomplete => return Ok(Reply::Incomplete(Some(Box::default()))),
            call => call,
        })
    }

    async fn sleep(&self, duration: Duration) {
        let end = self.clock.get().time + duration;
        poll_fn(|_| {
            let mut clock = self.clock.get();
            if clock.time >= end {
                return Poll::Ready(());
            }
            clock.alarm = Some(clock.alarm.map_or(end, |other| other.min(end)));
            Poll::Pending
        })
        .await;
    }

    fn random(&self) -> [u8; 16] {
        let mut store = self.store();
        let mut bytes: [u8; 16] = store.rng.random();
        // A folder is named after the second half. Extents still differ by the first.
        if store.mutant == Some(Mutant::OneFolderForManyPasses) {
            bytes[8..].fill(0);
        }
        bytes
    }
}
