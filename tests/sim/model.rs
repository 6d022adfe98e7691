//! The reference model: records the clients' operations and checks each reply against them.
//!
//! Each put writes a unique value, so a read identifies its put. Within one cluster, quorum
//! operations that were not degraded behave like one register per key: a read never returns
//! anything older than a write or read that completed before it began. A write with an unknown
//! outcome may appear at any time, or never. *Not found* is valid only where no acknowledged value
//! must exist. A write that was refused as not written never appears.

use bytes::Bytes;
use roundel_base::call::{Call, CallError, Consistency, Coverage, Reply, WriteOutcome};
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::time::Time;
use roundel_base::version::Version;

/// A timestamp this far in the future came from a wrong clock.
const AHEAD_MS: u64 = 3_600_000;

/// Index into `Model::operations`.
pub type OperationId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Put,
    Remove,
    Get,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpStatus {
    Pending,
    /// A write with this version, or a read that found one.
    Done(Version),
    /// There was no value to remove or to get.
    Nothing,
    NotWritten,
    Unknown,
}

/// One operation of a client.
#[derive(Clone, Debug)]
pub struct Operation {
    pub key: usize,
    pub kind: Kind,
    pub consistency: Consistency,
    /// The board's cluster, if it was the same at the request and at the reply.
    pub cluster: Option<ClusterId>,
    pub requested: Time,
    pub answered: Option<Time>,
    pub status: OpStatus,
    /// Only replicas according to the roster counted towards the quorum.
    pub strict: bool,
    /// For a remove: a separately formed ring stored the value at the time of the reply. The value
    /// returns if the rings merge after the tombstone was collected.
    pub in_other_ring: bool,
    /// The timestamp is years in the future, and boards with correct clocks have checked it. The
    /// write gets a new timestamp, and precedes all later writes.
    pub ahead: bool,
    /// A reported conflict kept another ring's write instead, or this write had a future timestamp
    /// and a later write followed. A remove may still take effect, since replicas can decide
    /// differently.
    pub overruled: bool,
}

/// The history of all client operations.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub operations: Vec<Operation>,
    by_key: Vec<Vec<OperationId>>,
    /// Cached for each key, because the world reads it a thousand times between two replies.
    expectations: Vec<Option<Expectation>>,
}

/// The state that acknowledged writes require of a key.
#[derive(Clone, Copy, Debug)]
pub struct Expectation {
    /// The newest acknowledged version.
    pub version: Version,
    /// Whether that version is a value rather than a tombstone.
    pub is_put: bool,
    /// A remove may have deleted the value since.
    pub may_be_removed: bool,
    /// A value may reappear: a separately formed ring stored it during the remove, or put it later.
    pub may_return: bool,
    /// The write, if it has a future timestamp. It and later puts may be stored under a lower
    /// version, so the value identifies them.
    ahead: Option<OperationId>,
}

impl Expectation {
    /// Whether the write has a future timestamp that will be replaced.
    pub fn is_ahead(&self) -> bool {
        self.ahead.is_some()
    }

    /// Whether a record is the expected one or newer.
    pub fn is_met_by(&self, version: Version, value: Option<&Value>) -> bool {
        let is_restamped = || self.is_ahead() && value.and_then(put_of) >= self.ahead;
        version >= self.version || is_restamped()
    }
}

impl Model {
    pub fn new(keys: usize) -> Model {
        Model {
            operations: Vec::new(),
            by_key: vec![Vec::new(); keys],
            expectations: vec![None; keys],
        }
    }

    /// A copy of the model in which all pending operations have an unknown outcome.
    pub fn snapshot(&self) -> Model {
        let mut model = self.clone();
        for id in 0..model.operations.len() {
            model.abandon(id);
        }
        model
    }

    pub fn keys(&self) -> usize {
        self.by_key.len()
    }

    pub fn key(index: usize) -> Key {
        Key::new(&format!("key{index}")).expect("it is short")
    }

    /// Records a new operation, and returns its id and its call.
    pub fn begin(&mut self, operation: Operation, length: usize) -> (OperationId, Call) {
        let id = self.operations.len();
        let key = Model::key(operation.key);
        let consistency = operation.consistency;
        let call = match operation.kind {
            Kind::Put => Call::Put {
                key,
                value: value(id, length),
                consistency,
                ttl_s: None,
            },
            Kind::Remove => Call::Remove { key, consistency },
            Kind::Get => Call::Get { key, consistency },
        };
        self.by_key[operation.key].push(id);
        self.operations.push(operation);
        self.update_expectation(id);
        (id, call)
    }

    /// The key and version of an acknowledged remove.
    pub fn removed(&self, id: OperationId) -> Option<(Key, Version)> {
        let operation = &self.operations[id];
        match operation.status {
            OpStatus::Done(version) if operation.kind == Kind::Remove => {
                Some((Model::key(operation.key), version))
            }
            _ => None,
        }
    }

    /// Records that a separately formed ring stores the value that this operation removed.
    pub fn note_in_other_ring(&mut self, id: OperationId) {
        self.operations[id].in_other_ring = true;
        self.update_expectation(id);
    }

    fn overrule_where(&mut self, key: usize, filter: impl Fn(&Operation) -> bool) {
        for id in &self.by_key[key] {
            let operation = &mut self.operations[*id];
            if filter(operation) {
                operation.overruled = true;
                operation.strict = false;
            }
        }
    }

    /// Records a reported conflict between two rings' writes. The writes that preceded the losing
    /// one are overruled with it.
    pub fn note_conflict(&mut self, key: &Key, kept: Version, lost: Version) {
        let Some(index) = (0..self.keys()).find(|index| Model::key(*index) == *key) else {
            return;
        };
        let is_of =
            |status: &OpStatus, version| matches!(status, OpStatus::Done(it) if *it == version);
        let ids = &self.by_key[index];
        let is_restamped = !ids
            .iter()
            .any(|id| is_of(&self.operations[*id].status, lost));
        // If the later timestamp wins, nothing is expected of the other write anyway. A restamped
        // write has a version that no client has seen.
        self.overrule_where(index, |other| match other.status {
            OpStatus::Done(version) => {
                kept < version && version <= lost || is_restamped && other.ahead
            }
            _ => false,
        });
        self.expectations[index] = self.compute_expectation(index);
    }

    /// Marks the writes whose timestamp is far ahead of `wall_ms`. Called when other boards' clocks
    /// will check them: after two rings merge, or after a board restarts and forgets who accepted
    /// its timestamps.
    pub fn note_future_stamps(&mut self, wall_ms: u64) {
        let mut any = false;
        for operation in &mut self.operations {
            if let OpStatus::Done(version) = operation.status
                && version.stamp.wall_ms() > wall_ms + AHEAD_MS
                && !operation.ahead
            {
                operation.ahead = true;
                operation.strict = false;
                any = true;
            }
        }
        if any {
            for key in 0..self.keys() {
                self.expectations[key] = self.compute_expectation(key);
            }
        }
    }

    /// Marks the outcome of a pending operation as unknown, because its board has stopped.
    pub fn abandon(&mut self, id: OperationId) {
        let operation = &mut self.operations[id];
        if operation.status == OpStatus::Pending {
            operation.status = OpStatus::Unknown;
            self.update_expectation(id);
        }
    }

    /// Records a reply. An error describes why the reply is invalid.
    pub fn complete(
        &mut self,
        id: OperationId,
        now: Time,
        cluster: Option<ClusterId>,
        result: &Result<Reply, CallError>,
    ) -> Result<(), String> {
        let checked = self.check_reply(id, now, cluster, result);
        let mine = &self.operations[id];
        if mine.kind != Kind::Get && matches!(mine.status, OpStatus::Done(_)) {
            let (key, requested) = (mine.key, mine.requested);
            self.overrule_where(key, |other| {
                other.ahead && other.answered.is_some_and(|at| at < requested)
            });
        }
        self.update_expectation(id);
        checked
    }

    fn check_reply(
        &mut self,
        id: OperationId,
        now: Time,
        cluster: Option<ClusterId>,
        result: &Result<Reply, CallError>,
    ) -> Result<(), String> {
        let operation = &mut self.operations[id];
        if operation.status != OpStatus::Pending {
            return Ok(());
        }
        operation.answered = Some(now);
        if operation.cluster != cluster {
            operation.cluster = None;
        }
        let quorum = operation.consistency != Consistency::One;
        let strict = |coverage: &Coverage| quorum && !coverage.degraded && coverage.hinted == 0;
        match result {
            Ok(Reply::Written {
                version,
                existed,
                coverage,
                ..
            }) if operation.kind != Kind::Get => {
                operation.strict = strict(coverage) && operation.cluster.is_some();
                operation.status = match operation.kind == Kind::Remove && !existed {
                    true => OpStatus::Nothing,
                    false => OpStatus::Done(*version),
                };
                match operation.status {
                    OpStatus::Nothing => self.check_not_found(id),
                    _ => self.check_written(id),
                }
            }
            Ok(Reply::Value {
                value,
                version,
                coverage,
            }) => {
                operation.strict = strict(coverage) && operation.cluster.is_some();
                operation.status = OpStatus::Done(*version);
                self.check_found(id, value)
            }
            Err(CallError::NotFound) => {
                operation.strict = quorum && operation.cluster.is_some();
                operation.status = OpStatus::Nothing;
                self.check_not_found(id)
            }
            Err(CallError::Unavailable { outcome, .. } | CallError::NotServed { outcome, .. }) => {
                operation.status = match outcome {
                    Some(WriteOutcome::Unknown) => OpStatus::Unknown,
                    Some(WriteOutcome::NotWritten) | None => OpStatus::NotWritten,
                };
                Ok(())
            }
            other => Err(format!("no client should be told {other:?}")),
        }
    }

    /// Strict operations on the same key and cluster that completed with a version before `id`
    /// began.
    fn completed_before(&self, id: OperationId) -> impl Iterator<Item = (&Operation, Version)> {
        let mine = &self.operations[id];
        let (requested, cluster) = (mine.requested, mine.cluster);
        self.by_key[mine.key].iter().filter_map(move |other| {
            let other = &self.operations[*other];
            let earlier = other.answered.is_some_and(|at| at < requested);
            match other.status {
                OpStatus::Done(version) if earlier && other.strict && other.cluster == cluster => {
                    Some((other, version))
                }
                _ => None,
            }
        })
    }

    fn floor(&self, id: OperationId) -> Option<(&Operation, Version)> {
        self.completed_before(id)
            .max_by_key(|(_, version)| *version)
    }

    fn check_written(&self, id: OperationId) -> Result<(), String> {
        let mine = &self.operations[id];
        let OpStatus::Done(version) = mine.status else {
            return Ok(());
        };
        match self.floor(id).filter(|_| mine.strict) {
            Some((earlier, floor)) if version <= floor => Err(format!(
                "written under {version:?}, not after {floor:?}: {mine:?} after {earlier:?}"
            )),
            _ => Ok(()),
        }
    }

    fn check_found(&self, id: OperationId, value: &Value) -> Result<(), String> {
        let mine = &self.operations[id];
        let put = put_of(value).filter(|put| {
            let put = self.operations.get(*put);
            put.is_some_and(|put| put.kind == Kind::Put && put.key == mine.key)
        });
        let Some(put) = put else {
            return Err(format!("a value that nobody put: {value:?} to {mine:?}"));
        };
        let put = &self.operations[put];
        if put.status == OpStatus::NotWritten {
            return Err(format!(
                "a put that was refused as not written shows: {put:?} in {mine:?}"
            ));
        }
        if !mine.strict {
            return Ok(());
        }
        let OpStatus::Done(version) = mine.status else {
            return Ok(());
        };
        if let Some((earlier, floor)) = self.floor(id)
            && version < floor
            && !(earlier.in_other_ring && put.cluster != earlier.cluster)
            // A later put may have been stamped anew by a slow clock. The value has not gone back.
            && !(put.overruled && earlier.answered.is_some_and(|at| at < put.requested))
        {
            return Err(format!(
                "a read went back: {version:?} of {put:?} in {mine:?} after {floor:?} of \
                 {earlier:?}"
            ));
        }
        // The next writer may not know a put to a single replica, or one made in another ring. The
        // later timestamp then wins.
        let superseded = self.completed_before(id).find(|(other, _)| {
            let after = put.answered.is_some_and(|at| at < other.requested);
            let known = put.strict && put.cluster == other.cluster;
            after && known && other.kind != Kind::Get && matches!(put.status, OpStatus::Done(_))
        });
        match superseded {
            Some((other, _)) => Err(format!(
                "a read found what was overwritten: {put:?} in {mine:?} after {other:?}"
            )),
            None => Ok(()),
        }
    }

    fn check_not_found(&self, id: OperationId) -> Result<(), String> {
        let mine = &self.operations[id];
        let Some((top, version)) = self.floor(id).filter(|_| mine.strict) else {
            return Ok(());
        };
        if top.kind == Kind::Remove || self.may_be_removed(mine.key, version, Some(id)) {
            return Ok(());
        }
        Err(format!(
            "nothing was found where a value is: {mine:?} after {top:?}"
        ))
    }

    /// Whether a remove other than `except` may have deleted the value with this version.
    fn may_be_removed(&self, key: usize, version: Version, except: Option<OperationId>) -> bool {
        self.by_key[key].iter().any(|id| {
            let other = &self.operations[*id];
            let could = match other.status {
                OpStatus::Pending | OpStatus::Unknown => true,
                OpStatus::Done(removed) => removed > version,
                OpStatus::Nothing | OpStatus::NotWritten => false,
            };
            Some(*id) != except && other.kind == Kind::Remove && could
        })
    }

    /// Whether a remove with an unknown outcome may have deleted the newer value in another ring.
    /// This value then wins if the rings merge after the tombstone was collected.
    fn may_return_from_other_ring(&self, key: usize, value: &Value) -> bool {
        let put = put_of(value).and_then(|put| self.operations.get(put));
        let removes = self.by_key[key].iter().map(|id| &self.operations[*id]);
        let mut unsure = removes.filter(|other| {
            other.kind == Kind::Remove
                && matches!(other.status, OpStatus::Pending | OpStatus::Unknown)
        });
        put.is_some_and(|put| unsure.any(|other| other.cluster != put.cluster))
    }

    /// Whether a put began after this operation completed, or was still pending in another ring. If
    /// that put has a lower timestamp, a slower clock or a paused board made it in isolation, and
    /// it wins if the rings merge after the tombstone was collected.
    fn is_put_since(&self, id: OperationId) -> bool {
        let this = &self.operations[id];
        let Some(answered) = this.answered else {
            return false;
        };
        self.by_key[self.operations[id].key].iter().any(|other| {
            let other = &self.operations[*other];
            let made = !matches!(other.status, OpStatus::NotWritten | OpStatus::Nothing);
            let was_under_way = other.answered.is_none_or(|at| at > answered);
            let is_apart = other.cluster != this.cluster && was_under_way;
            other.kind == Kind::Put && made && (is_apart || other.requested > answered)
        })
    }

    /// The state that acknowledged writes from any cluster require of a key.
    pub fn expected(&self, key: usize) -> Option<Expectation> {
        self.expectations[key]
    }

    /// Recomputes the expectation for the key of an operation that began or changed.
    fn update_expectation(&mut self, id: OperationId) {
        let operation = &self.operations[id];
        if operation.kind != Kind::Get {
            self.expectations[operation.key] = self.compute_expectation(operation.key);
        }
    }

    fn compute_expectation(&self, key: usize) -> Option<Expectation> {
        let writes = self.by_key[key].iter().filter_map(|id| {
            let operation = &self.operations[*id];
            let counts = operation.kind != Kind::Get && !operation.overruled;
            match operation.status {
                OpStatus::Done(version) if counts => Some((version, *id)),
                _ => None,
            }
        });
        let (version, id) = writes.max_by_key(|(version, _)| *version)?;
        let top = &self.operations[id];
        Some(Expectation {
            version,
            is_put: top.kind == Kind::Put,
            may_return: top.in_other_ring || self.is_put_since(id),
            ahead: top.ahead.then_some(id),
            may_be_removed: self.may_be_removed(key, version, None),
        })
    }

    /// Checks a read at quiescence, when every acknowledged write counts.
    pub fn check_final_read(
        &self,
        key: usize,
        result: &Result<Reply, CallError>,
    ) -> Result<(), String> {
        let Some(expected) = self.expected(key) else {
            return Ok(());
        };
        match result {
            Ok(Reply::Value { version, value, .. })
                if expected.is_met_by(*version, Some(value)) =>
            {
                Ok(())
            }
            Ok(Reply::Value { value, .. })
                if expected.may_return || self.may_return_from_other_ring(key, value) =>
            {
                Ok(())
            }
            Ok(Reply::Value { version, .. }) => Err(format!(
                "key{key} went back at rest: {version:?}, acknowledged was {expected:?}"
            )),
            Err(CallError::NotFound) if !expected.is_put || expected.may_be_removed => Ok(()),
            other => Err(format!(
                "key{key} is lost at rest: {other:?}, acknowledged was {expected:?}"
            )),
        }
    }
}

/// A JSON string that begins with the put's id.
fn value(id: OperationId, length: usize) -> Value {
    let mut text = format!("\"{id}.");
    text.extend(std::iter::repeat_n('x', length));
    text.push('"');
    Value::Json(Bytes::from(text))
}

fn put_of(value: &Value) -> Option<OperationId> {
    let text = std::str::from_utf8(value.bytes()).ok()?;
    text.strip_prefix('"')?.split('.').next()?.parse().ok()
}
