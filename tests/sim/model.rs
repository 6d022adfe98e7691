//! The reference model: what clients asked and were told, and therefore what they may be told.
//!
//! Each put has a value of its own, so that a value found names the put it came from. Within one
//! cluster, quorum operations that were not degraded behave like one register a key: no read goes
//! back behind a write that was acknowledged, or a read that was answered, before it was asked.
//! A write whose outcome is unknown may show or not, at any time. *Not found* is said only where
//! no acknowledged value can be. What is refused as not written never shows.

use bytes::Bytes;
use roundel_base::call::{Call, CallError, Consistency, Coverage, Reply, WriteOutcome};
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::time::Time;
use roundel_base::version::Version;

/// A stamp that is so far ahead was drawn by a clock that was wrong.
const AHEAD_MS: u64 = 3_600_000;

/// Names one operation.
pub type OperationId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Put,
    Remove,
    Get,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    Pending,
    /// A write with this version, or a read that found one.
    Done(Version),
    /// Nothing was there to remove or to get.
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
    /// The cluster its board belonged to when it was asked, and still when it answered.
    pub cluster: Option<ClusterId>,
    pub asked: Time,
    pub answered: Option<Time>,
    pub fate: Fate,
    /// Every copy that counted was a copy of the roster.
    pub strict: bool,
    /// Of a remove: a ring that has formed apart held the value when it was answered. What it had
    /// is there again if the two meet after the tombstone was collected.
    pub held_apart: bool,
    /// It is stamped years ahead, and was judged by boards whose clocks are right: it is stamped
    /// anew, and comes before whatever is written from here on.
    pub ahead: bool,
    /// Another ring's write of the same key was kept instead, and that was told; or it was ahead,
    /// and something was written since. A remove may stand all the same: copies can judge apart.
    pub overruled: bool,
}

/// Everything clients know.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub operations: Vec<Operation>,
    by_key: Vec<Vec<OperationId>>,
    /// Of each key, kept: the world asks a thousand times between two answers.
    demands: Vec<Option<Demand>>,
}

/// What an acknowledged history demands of a key.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The newest version that was acknowledged.
    pub version: Version,
    /// Whether it is a value.
    pub is_put: bool,
    /// A remove may have taken it since.
    pub may_be_removed: bool,
    /// It was removed while a ring that has formed apart held the value, or put there later.
    pub may_return: bool,
    /// It may be held under a newer, lower version, as may what was put since: the value tells.
    ahead: Option<OperationId>,
}

impl Demand {
    /// It was stamped ahead, and is to be stamped anew.
    pub fn is_ahead(&self) -> bool {
        self.ahead.is_some()
    }

    /// This record is what is demanded, or newer.
    pub fn is_met_by(&self, version: Version, value: Option<&Value>) -> bool {
        let is_renewed = || self.is_ahead() && value.and_then(put_of) >= self.ahead;
        version >= self.version || is_renewed()
    }
}

impl Model {
    pub fn new(keys: usize) -> Model {
        Model {
            operations: Vec::new(),
            by_key: vec![Vec::new(); keys],
            demands: vec![None; keys],
        }
    }

    /// What clients know at this moment; of what they wait for they will never hear.
    pub fn as_of_now(&self) -> Model {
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

    /// The call of an operation about to be asked; its number is returned with it.
    pub fn ask(&mut self, operation: Operation, length: usize) -> (OperationId, Call) {
        let id = self.operations.len();
        let key = Model::key(operation.key);
        let consistency = operation.consistency;
        let call = match operation.kind {
            Kind::Put => Call::Put {
                key,
                value: value(id, length),
                consistency,
            },
            Kind::Remove => Call::Remove { key, consistency },
            Kind::Get => Call::Get { key, consistency },
        };
        self.by_key[operation.key].push(id);
        self.operations.push(operation);
        self.renew_demand(id);
        (id, call)
    }

    /// What a remove that was acknowledged has removed, and under which version.
    pub fn removed(&self, id: OperationId) -> Option<(Key, Version)> {
        let operation = &self.operations[id];
        match operation.fate {
            Fate::Done(version) if operation.kind == Kind::Remove => {
                Some((Model::key(operation.key), version))
            }
            _ => None,
        }
    }

    /// A ring that has formed apart holds the value that this operation has removed.
    pub fn note_held_apart(&mut self, id: OperationId) {
        self.operations[id].held_apart = true;
        self.renew_demand(id);
    }

    fn overrule_where(&mut self, key: usize, wanted: impl Fn(&Operation) -> bool) {
        for id in &self.by_key[key] {
            let operation = &mut self.operations[*id];
            if wanted(operation) {
                operation.overruled = true;
                operation.strict = false;
            }
        }
    }

    /// A board has told that of two rings' writes one was kept: what led to the other goes with it.
    pub fn note_conflict(&mut self, key: &Key, kept: Version, lost: Version) {
        let Some(index) = (0..self.keys()).find(|index| Model::key(*index) == *key) else {
            return;
        };
        let is_of = |fate: &Fate, version| matches!(fate, Fate::Done(it) if *it == version);
        let ids = &self.by_key[index];
        let is_renewed = !ids.iter().any(|id| is_of(&self.operations[*id].fate, lost));
        // By stamp the later one stands, and nothing is demanded of the other in any case. What was
        // stamped anew has a version that no client was told.
        self.overrule_where(index, |other| match other.fate {
            Fate::Done(version) => kept < version && version <= lost || is_renewed && other.ahead,
            _ => false,
        });
        self.demands[index] = self.work_out_demand(index);
    }

    /// Two rings are one now, or a board has started and remembers nobody who took its stamps, at
    /// this time of the day: what is stamped years ahead is judged by the others' clocks.
    pub fn note_judged(&mut self, wall_ms: u64) {
        let mut any = false;
        for operation in &mut self.operations {
            if let Fate::Done(version) = operation.fate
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
                self.demands[key] = self.work_out_demand(key);
            }
        }
    }

    /// The board that was asked is gone: nobody will say what became of it.
    pub fn abandon(&mut self, id: OperationId) {
        let operation = &mut self.operations[id];
        if operation.fate == Fate::Pending {
            operation.fate = Fate::Unknown;
            self.renew_demand(id);
        }
    }

    /// Takes an answer; an error says what the client should never have been told.
    pub fn answer(
        &mut self,
        id: OperationId,
        now: Time,
        cluster: Option<ClusterId>,
        result: &Result<Reply, CallError>,
    ) -> Result<(), String> {
        let told = self.judge(id, now, cluster, result);
        let mine = &self.operations[id];
        if mine.kind != Kind::Get && matches!(mine.fate, Fate::Done(_)) {
            let (key, asked) = (mine.key, mine.asked);
            self.overrule_where(key, |other| {
                other.ahead && other.answered.is_some_and(|at| at < asked)
            });
        }
        self.renew_demand(id);
        told
    }

    fn judge(
        &mut self,
        id: OperationId,
        now: Time,
        cluster: Option<ClusterId>,
        result: &Result<Reply, CallError>,
    ) -> Result<(), String> {
        let operation = &mut self.operations[id];
        if operation.fate != Fate::Pending {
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
                operation.fate = match operation.kind == Kind::Remove && !existed {
                    true => Fate::Nothing,
                    false => Fate::Done(*version),
                };
                match operation.fate {
                    Fate::Nothing => self.check_nothing(id),
                    _ => self.check_written(id),
                }
            }
            Ok(Reply::Value {
                value,
                version,
                coverage,
            }) => {
                operation.strict = strict(coverage) && operation.cluster.is_some();
                operation.fate = Fate::Done(*version);
                self.check_found(id, value)
            }
            Err(CallError::NotFound) => {
                operation.strict = quorum && operation.cluster.is_some();
                operation.fate = Fate::Nothing;
                self.check_nothing(id)
            }
            Err(CallError::Unavailable { outcome, .. } | CallError::NotServed { outcome, .. }) => {
                operation.fate = match outcome {
                    Some(WriteOutcome::Unknown) => Fate::Unknown,
                    Some(WriteOutcome::NotWritten) | None => Fate::NotWritten,
                };
                Ok(())
            }
            other => Err(format!("no client should be told {other:?}")),
        }
    }

    /// Operations on the same key whose version was known, for certain, before `id` was asked.
    fn before(&self, id: OperationId) -> impl Iterator<Item = (&Operation, Version)> {
        let mine = &self.operations[id];
        let (asked, cluster) = (mine.asked, mine.cluster);
        self.by_key[mine.key].iter().filter_map(move |other| {
            let other = &self.operations[*other];
            let earlier = other.answered.is_some_and(|at| at < asked);
            match other.fate {
                Fate::Done(version) if earlier && other.strict && other.cluster == cluster => {
                    Some((other, version))
                }
                _ => None,
            }
        })
    }

    fn floor(&self, id: OperationId) -> Option<(&Operation, Version)> {
        self.before(id).max_by_key(|(_, version)| *version)
    }

    fn check_written(&self, id: OperationId) -> Result<(), String> {
        let mine = &self.operations[id];
        let Fate::Done(version) = mine.fate else {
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
        if put.fate == Fate::NotWritten {
            return Err(format!(
                "a put that was refused as not written shows: {put:?} in {mine:?}"
            ));
        }
        if !mine.strict {
            return Ok(());
        }
        let Fate::Done(version) = mine.fate else {
            return Ok(());
        };
        if let Some((earlier, floor)) = self.floor(id)
            && version < floor
            && !(earlier.held_apart && put.cluster != earlier.cluster)
        {
            return Err(format!(
                "a read went back: {version:?} of {put:?} in {mine:?} after {floor:?} of \
                 {earlier:?}"
            ));
        }
        // A put to one copy, or in a ring that was another then, is unknown to whoever writes next:
        // the later by stamp stands.
        let superseded = self.before(id).find(|(other, _)| {
            let after = put.answered.is_some_and(|at| at < other.asked);
            let known = put.strict && put.cluster == other.cluster;
            after && known && other.kind != Kind::Get && matches!(put.fate, Fate::Done(_))
        });
        match superseded {
            Some((other, _)) => Err(format!(
                "a read found what was overwritten: {put:?} in {mine:?} after {other:?}"
            )),
            None => Ok(()),
        }
    }

    fn check_nothing(&self, id: OperationId) -> Result<(), String> {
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

    /// Whether a remove other than `but` may have taken the value with this version.
    fn may_be_removed(&self, key: usize, version: Version, but: Option<OperationId>) -> bool {
        self.by_key[key].iter().any(|id| {
            let other = &self.operations[*id];
            let could = match other.fate {
                Fate::Pending | Fate::Unknown => true,
                Fate::Done(removed) => removed > version,
                Fate::Nothing | Fate::NotWritten => false,
            };
            Some(*id) != but && other.kind == Kind::Remove && could
        })
    }

    /// A remove that nobody confirmed may have taken what was newer, in another ring than the one
    /// this value was put in: it stands if the two meet after the tombstone was collected.
    fn may_be_back_from_apart(&self, key: usize, value: &Value) -> bool {
        let put = put_of(value).and_then(|put| self.operations.get(put));
        let removes = self.by_key[key].iter().map(|id| &self.operations[*id]);
        let mut unsure = removes.filter(|other| {
            other.kind == Kind::Remove && matches!(other.fate, Fate::Pending | Fate::Unknown)
        });
        put.is_some_and(|put| unsure.any(|other| other.cluster != put.cluster))
    }

    /// A put was asked after this was answered, or was under way in another ring. Where it has a
    /// lower stamp it was made apart, by a slower clock or a board that slept, and stands if the
    /// two rings meet after a tombstone was collected.
    fn is_put_since(&self, id: OperationId) -> bool {
        let this = &self.operations[id];
        let Some(answered) = this.answered else {
            return false;
        };
        self.by_key[self.operations[id].key].iter().any(|other| {
            let other = &self.operations[*other];
            let made = !matches!(other.fate, Fate::NotWritten | Fate::Nothing);
            let was_under_way = other.answered.is_none_or(|at| at > answered);
            let is_apart = other.cluster != this.cluster && was_under_way;
            other.kind == Kind::Put && made && (is_apart || other.asked > answered)
        })
    }

    /// What acknowledged writes demand of a key, whatever cluster they were made in.
    pub fn demand(&self, key: usize) -> Option<Demand> {
        self.demands[key]
    }

    /// This operation was asked, or something is known of it.
    fn renew_demand(&mut self, id: OperationId) {
        let operation = &self.operations[id];
        if operation.kind != Kind::Get {
            self.demands[operation.key] = self.work_out_demand(operation.key);
        }
    }

    fn work_out_demand(&self, key: usize) -> Option<Demand> {
        let writes = self.by_key[key].iter().filter_map(|id| {
            let operation = &self.operations[*id];
            let counts = operation.kind != Kind::Get && !operation.overruled;
            match operation.fate {
                Fate::Done(version) if counts => Some((version, *id)),
                _ => None,
            }
        });
        let (version, id) = writes.max_by_key(|(version, _)| *version)?;
        let top = &self.operations[id];
        Some(Demand {
            version,
            is_put: top.kind == Kind::Put,
            may_return: top.held_apart || self.is_put_since(id),
            ahead: top.ahead.then_some(id),
            may_be_removed: self.may_be_removed(key, version, None),
        })
    }

    /// What a key reads at rest: everything acknowledged counts.
    pub fn check_at_rest(
        &self,
        key: usize,
        result: &Result<Reply, CallError>,
    ) -> Result<(), String> {
        let Some(demand) = self.demand(key) else {
            return Ok(());
        };
        match result {
            Ok(Reply::Value { version, value, .. }) if demand.is_met_by(*version, Some(value)) => {
                Ok(())
            }
            Ok(Reply::Value { value, .. })
                if demand.may_return || self.may_be_back_from_apart(key, value) =>
            {
                Ok(())
            }
            Ok(Reply::Value { version, .. }) => Err(format!(
                "key{key} went back at rest: {version:?}, acknowledged was {demand:?}"
            )),
            Err(CallError::NotFound) if !demand.is_put || demand.may_be_removed => Ok(()),
            other => Err(format!(
                "key{key} is lost at rest: {other:?}, acknowledged was {demand:?}"
            )),
        }
    }
}

/// A JSON string that begins with the put's number.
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
