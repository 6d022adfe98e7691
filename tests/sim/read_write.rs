//! The read/write workload: clients access strong keys, and their history must be linearizable.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{
    Call, CallError, CallId, Consistency, Reply, StrongCall, StrongReply, WriteOutcome,
};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Outcome, Revision, Step, Transaction,
};
use roundel_base::time::Time;

use crate::history::{
    HistoryEntry, KEYS_MAX, KeyOp, Observed, Operation, StepResult, ValueId, check_linearizable,
};
use crate::strong::{CLIENTS, CallStatus, Clients, PendingCall, REQUEST_TIMEOUT, TICK};
use crate::world::World;

/// Number of operations in a run.
const OPERATIONS: usize = 1_000;
/// Number of objects in the single-key workload and in the transaction workload.
const SINGLE_KEY_OBJECTS: usize = 4;
const TRANSACTION_OBJECTS: usize = 5;

/// A key's value and revision, as a client last saw them.
type KeyState = (Option<ValueId>, Option<Revision>);

struct Request {
    pending: PendingCall,
    object: usize,
    op: Operation,
}

#[derive(Default)]
struct Client {
    request: Option<Request>,
    idle_until: Time,
    /// The last observed state, by object and key.
    last_seen: BTreeMap<(usize, usize), KeyState>,
}

/// The clients of the read/write workload, and the histories that they observed.
pub struct ReadWriteClients {
    clients: [Client; CLIENTS],
    /// One history per object.
    histories: Vec<Vec<HistoryEntry>>,
    /// Number of keys per object.
    keys: usize,
    last_value_id: ValueId,
    operations: usize,
    /// Times of the most recent replies.
    answered: VecDeque<Time>,
}

pub fn value(value_id: ValueId) -> Value {
    Value::Json(Bytes::from(value_id.to_string()))
}

pub fn value_id_of(value: &Value) -> ValueId {
    let text = std::str::from_utf8(value.bytes()).expect("a number");
    text.parse().expect("a number")
}

impl ReadWriteClients {
    /// A workload in which each key is its own object.
    pub fn of_keys() -> ReadWriteClients {
        ReadWriteClients::new(SINGLE_KEY_OBJECTS, 1)
    }

    /// A workload of transactions over three keys.
    pub fn of_transactions() -> ReadWriteClients {
        ReadWriteClients::new(TRANSACTION_OBJECTS, KEYS_MAX)
    }

    fn new(objects: usize, keys: usize) -> ReadWriteClients {
        ReadWriteClients {
            clients: Default::default(),
            histories: vec![Vec::new(); objects],
            keys,
            last_value_id: 0,
            operations: 0,
            answered: VecDeque::new(),
        }
    }

    fn key(&self, object: usize, key: usize) -> Key {
        Key::new(&format!("strong/{}", object * self.keys + key)).expect("a key")
    }

    fn next_value_id(&mut self) -> ValueId {
        self.last_value_id += 1;
        self.last_value_id
    }

    fn send_request(&mut self, world: &mut World, index: usize) {
        let up = world.up();
        let Some(node) = world.rng.pick(&up) else {
            return;
        };
        let object = world.rng.below(self.histories.len());
        let (op, call) = match self.keys {
            1 => self.draw_single(world, index, object),
            _ => self.draw_multi(world, index, object),
        };
        world.log(|| format!("client {index} asks {node} for {op:?} of {object}"));
        let pending = PendingCall::new(world, node, call, REQUEST_TIMEOUT);
        self.clients[index].request = Some(Request {
            pending,
            object,
            op,
        });
        self.operations += 1;
    }

    /// Draws an operation on one key: a plain put, get or remove, or a conditional put.
    fn draw_single(&mut self, world: &mut World, index: usize, object: usize) -> (Operation, Call) {
        let value_id = self.next_value_id();
        match world.rng.below(100) {
            0..25 => self.plain(object, KeyOp::Put(0, value_id)),
            25..50 => {
                let last_seen = self.clients[index].last_seen.get(&(object, 0)).copied();
                let (wanted, revision) = last_seen.unwrap_or_default();
                let key = self.key(object, 0);
                let write = StrongCall::Write {
                    conditions: vec![Condition::Version(key.clone(), revision)],
                    step: Step::Put(key, value(value_id), LeaseBinding::Free),
                };
                let op = Operation {
                    conditions: vec![(0, wanted)],
                    ..KeyOp::Put(0, value_id).into()
                };
                (op, Call::Strong(write))
            }
            50..58 => self.plain(object, KeyOp::Remove(0)),
            _ => self.plain(object, KeyOp::Get(0)),
        }
    }

    fn plain(&self, object: usize, part: KeyOp) -> (Operation, Call) {
        let consistency = Consistency::Quorum;
        let call = match part {
            KeyOp::Put(key, value_id) => Call::Put {
                key: self.key(object, key),
                value: value(value_id),
                consistency,
                ttl_s: None,
            },
            KeyOp::Get(key) => Call::Get {
                key: self.key(object, key),
                consistency,
            },
            KeyOp::Remove(key) => Call::Remove {
                key: self.key(object, key),
                consistency,
            },
        };
        (part.into(), call)
    }

    /// Draws a transaction or, less often, a plain operation on one of the object's keys.
    fn draw_multi(&mut self, world: &mut World, index: usize, object: usize) -> (Operation, Call) {
        let part = self.draw_key_op(world);
        let op = match world.rng.below(100) {
            0..30 => return self.plain(object, part),
            30..50 => Operation {
                then: (0..KEYS_MAX).map(KeyOp::Get).collect(),
                ..Operation::default()
            },
            50..60 => Operation {
                then: (0..KEYS_MAX)
                    .map(|key| KeyOp::Put(key, self.next_value_id()))
                    .collect(),
                ..Operation::default()
            },
            _ => self.draw_transaction(world, index, object),
        };
        let last_seen = &self.clients[index].last_seen;
        let conditions = op.conditions.iter().map(|(key, _)| {
            let known = last_seen.get(&(object, *key)).copied().unwrap_or_default();
            Condition::Version(self.key(object, *key), known.1)
        });
        let transaction = Transaction {
            conditions: conditions.collect(),
            then: self.steps(object, &op.then),
            otherwise: self.steps(object, &op.otherwise),
        };
        (op, Call::Strong(StrongCall::Transact(transaction)))
    }

    fn draw_key_op(&mut self, world: &mut World) -> KeyOp {
        let key = world.rng.below(KEYS_MAX);
        match world.rng.below(10) {
            0..5 => KeyOp::Put(key, self.next_value_id()),
            5..9 => KeyOp::Get(key),
            _ => KeyOp::Remove(key),
        }
    }

    /// Draws a transaction with up to four steps, on condition that up to two keys are as the
    /// client last saw them.
    fn draw_transaction(&mut self, world: &mut World, index: usize, object: usize) -> Operation {
        let mut keys: Vec<usize> = (0..KEYS_MAX).collect();
        world.rng.shuffle(&mut keys);
        keys.truncate(world.rng.below(KEYS_MAX));
        let last_seen = &self.clients[index].last_seen;
        let known = |key: usize| last_seen.get(&(object, key)).copied().unwrap_or_default().0;
        let conditions = keys.into_iter().map(|key| (key, known(key))).collect();
        let (then, otherwise) = (1 + world.rng.below(4), world.rng.below(4));
        Operation {
            conditions,
            then: (0..then).map(|_| self.draw_key_op(world)).collect(),
            otherwise: (0..otherwise).map(|_| self.draw_key_op(world)).collect(),
        }
    }

    fn steps(&self, object: usize, parts: &[KeyOp]) -> Vec<Step> {
        let steps = parts.iter().map(|part| match part {
            KeyOp::Put(key, value_id) => {
                Step::Put(self.key(object, *key), value(*value_id), LeaseBinding::Free)
            }
            KeyOp::Get(key) => Step::Get(self.key(object, *key)),
            KeyOp::Remove(key) => Step::Remove(self.key(object, *key)),
        });
        steps.collect()
    }

    fn poll_reply(&mut self, world: &mut World, index: usize) {
        let Some(request) = &self.clients[index].request else {
            return;
        };
        let status = request.pending.poll(world);
        if matches!(status, CallStatus::Pending) {
            return;
        }
        world.log(|| format!("client {index} hears {status:?}"));
        let keys = (0..self.keys).map(|key| self.key(request.object, key));
        let keys: Vec<Key> = keys.collect();
        let client = &mut self.clients[index];
        let Request {
            pending,
            object,
            op,
        } = client.request.take().expect("it has asked");
        client.idle_until = world.now + world.rng.duration((Duration::ZERO, TICK * 20));
        let observed = match status {
            CallStatus::Replied(Err(error)) if had_no_effect(&error) => return,
            CallStatus::Replied(result) => parse_reply(&op, &keys, result),
            CallStatus::Pending | CallStatus::Abandoned => None,
        };
        if let Some(parsed) = &observed {
            let known = inferred_state(&op, parsed).into_iter();
            let known = known.map(|(key, known)| ((object, key), known));
            client.last_seen.extend(known);
            self.answered.push_back(world.now);
            self.answered
                .drain(..self.answered.len().saturating_sub(CLIENTS + 1));
        }
        self.histories[object].push(HistoryEntry {
            called: pending.called,
            answered: observed.as_ref().map_or(Time(u64::MAX), |_| world.now),
            op,
            observed: observed.map(|(observed, _)| observed),
        });
    }
}

impl Clients for ReadWriteClients {
    fn step(&mut self, world: &mut World) {
        for index in 0..CLIENTS {
            self.poll_reply(world, index);
            let client = &self.clients[index];
            if client.request.is_none() && client.idle_until <= world.now {
                self.send_request(world, index);
            }
        }
        // Drop the replies that no client waits for.
        let requests = self.clients.iter().filter_map(|it| it.request.as_ref());
        let pending: Vec<CallId> = requests.map(|request| request.pending.call).collect();
        world.replies.retain(|(call, _)| pending.contains(call));
    }

    fn are_done(&self) -> bool {
        self.operations >= OPERATIONS
    }

    fn made_progress(&self, since: Time) -> bool {
        let first = self.answered.front();
        self.answered.len() > CLIENTS && first.is_some_and(|first| *first > since)
    }

    fn check(&mut self, _: &World) {
        // A pending operation may have taken effect.
        for request in self.clients.iter_mut().filter_map(|it| it.request.take()) {
            self.histories[request.object].push(HistoryEntry {
                called: request.pending.called,
                answered: Time(u64::MAX),
                op: request.op,
                observed: None,
            });
        }
        for (object, history) in self.histories.iter().enumerate() {
            if let Err(why) = check_linearizable(history) {
                panic!("{} keys from {}: {why}", self.keys, self.key(object, 0));
            }
        }
    }
}

/// Whether the error guarantees that the operation has no effect, now or later.
pub fn had_no_effect(error: &CallError) -> bool {
    // The board has no ring or is overloaded, so it sent nothing. A failed read carries no
    // information either.
    matches!(
        error,
        CallError::Unavailable {
            outcome: None | Some(WriteOutcome::NotWritten),
            ..
        } | CallError::NotServed {
            outcome: None | Some(WriteOutcome::NotWritten),
            ..
        }
    )
}

/// An operation's observed result, with the revisions that it wrote or read.
type ParsedReply = (Observed, Vec<Option<Revision>>);

/// Interprets a reply. `None` means that the outcome is unknown.
fn parse_reply(
    op: &Operation,
    keys: &[Key],
    result: Result<Reply, CallError>,
) -> Option<ParsedReply> {
    let done = |fate, revision| {
        let (unmet, fates) = (None, vec![fate]);
        Some((
            Observed {
                unmet,
                results: fates,
            },
            vec![revision],
        ))
    };
    match result {
        Ok(Reply::Written {
            version, existed, ..
        }) => match op.then[..] {
            [KeyOp::Remove(_)] => done(StepResult::Removed(existed), None),
            _ => done(StepResult::Put, Some(version.into())),
        },
        Ok(Reply::Value { value, version, .. }) => done(
            StepResult::Found(Some(value_id_of(&value))),
            Some(version.into()),
        ),
        Ok(Reply::Strong(StrongReply::Done { answer, .. })) => {
            Some(parse_transaction_reply(op, keys, answer))
        }
        Err(CallError::NotFound) => done(StepResult::Found(None), None),
        Err(CallError::Unmet { .. }) => {
            let (unmet, fates) = (Some(0), Vec::new());
            Some((
                Observed {
                    unmet,
                    results: fates,
                },
                Vec::new(),
            ))
        }
        Err(CallError::Unavailable { .. } | CallError::NotServed { .. }) => None,
        other => panic!("{op:?} is answered by {other:?}"),
    }
}

fn parse_transaction_reply(op: &Operation, keys: &[Key], answer: Answer) -> ParsedReply {
    let Answer::Done {
        revision,
        unmet,
        results,
    } = answer
    else {
        panic!("{op:?} is answered by {answer:?}");
    };
    let unmet = unmet.map(|(condition, _)| {
        let Condition::Version(named, _) = condition else {
            panic!("{op:?} has no lease");
        };
        let is_it = |(key, _): &(usize, _)| keys[*key] == named;
        let position = op.conditions.iter().position(is_it);
        position.expect("it was a condition")
    });
    let fates = results.into_iter().map(|outcome| match outcome {
        Outcome::Put => (StepResult::Put, Some(revision)),
        Outcome::Removed(existed) => (StepResult::Removed(existed), None),
        Outcome::Found(None) => (StepResult::Found(None), None),
        Outcome::Found(Some((value, revision))) => {
            (StepResult::Found(Some(value_id_of(&value))), Some(revision))
        }
    });
    let (fates, revisions) = fates.unzip();
    (
        Observed {
            unmet,
            results: fates,
        },
        revisions,
    )
}

/// The state of the keys that a client can infer from a result.
fn inferred_state(
    op: &Operation,
    (observed, revisions): &ParsedReply,
) -> BTreeMap<usize, KeyState> {
    let parts = match observed.unmet {
        None => &op.then,
        Some(_) => &op.otherwise,
    };
    let parts = parts.iter().zip(&observed.results).zip(revisions);
    let known = parts.map(|((part, fate), revision)| match (*part, *fate) {
        (KeyOp::Put(key, value_id), _) => (key, (Some(value_id), *revision)),
        (KeyOp::Get(key), StepResult::Found(value_id)) => (key, (value_id, *revision)),
        (KeyOp::Get(key) | KeyOp::Remove(key), _) => (key, (None, None)),
    });
    known.collect()
}
