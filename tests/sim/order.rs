//! Clients that write and read strong keys, and one order that has to explain what they were told.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{
    Call, CallError, CallId, Consistency, Reply, StrongCall, StrongReply, WriteOutcome,
};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Answer, Condition, Outcome, Revision, Step, Tie, Transaction};
use roundel_base::time::Time;

use crate::history::{Act, Deed, Fate, KEYS_MAX, Mark, Part, Saw, explain};
use crate::strong::{Asked, CLIENTS, Clients, Heard, PATIENCE, TICK};
use crate::world::World;

/// Operations of a run.
const DEEDS: usize = 1_000;
/// Histories of single keys, and of three keys together.
const SINGLE: usize = 4;
const TOGETHER: usize = 5;

/// What stands under a key, as somebody saw it.
type Known = (Option<Mark>, Option<Revision>);

struct Wish {
    asked: Asked,
    object: usize,
    act: Act,
}

#[derive(Default)]
struct Client {
    wish: Option<Wish>,
    rests_until: Time,
    /// What it saw last under each key of each object.
    seen: BTreeMap<(usize, usize), Known>,
}

/// See the module.
pub struct Writers {
    clients: [Client; CLIENTS],
    /// Of each object.
    histories: Vec<Vec<Deed>>,
    /// Keys of an object.
    keys: usize,
    marks: Mark,
    deeds: usize,
    /// When the last of them were answered.
    answered: VecDeque<Time>,
}

pub fn value(mark: Mark) -> Value {
    Value::Json(Bytes::from(mark.to_string()))
}

pub fn mark_of(value: &Value) -> Mark {
    let text = std::str::from_utf8(value.bytes()).expect("a number");
    text.parse().expect("a number")
}

impl Writers {
    /// Each key is an object by itself.
    pub fn of_keys() -> Writers {
        Writers::new(SINGLE, 1)
    }

    /// Transactions touch three keys.
    pub fn of_transactions() -> Writers {
        Writers::new(TOGETHER, KEYS_MAX)
    }

    fn new(objects: usize, keys: usize) -> Writers {
        Writers {
            clients: Default::default(),
            histories: vec![Vec::new(); objects],
            keys,
            marks: 0,
            deeds: 0,
            answered: VecDeque::new(),
        }
    }

    fn key(&self, object: usize, key: usize) -> Key {
        Key::new(&format!("strong/{}", object * self.keys + key)).expect("a key")
    }

    fn draw_mark(&mut self) -> Mark {
        self.marks += 1;
        self.marks
    }

    fn ask(&mut self, world: &mut World, index: usize) {
        let up = world.up();
        let Some(node) = world.dice.pick(&up) else {
            return;
        };
        let object = world.dice.below(self.histories.len());
        let (act, call) = match self.keys {
            1 => self.draw_single(world, index, object),
            _ => self.draw_together(world, index, object),
        };
        world.tell(|| format!("client {index} asks {node} for {act:?} of {object}"));
        let asked = Asked::new(world, node, call, PATIENCE);
        self.clients[index].wish = Some(Wish { asked, object, act });
        self.deeds += 1;
    }

    /// Something of one key, as ordinary keys know it, or on a condition.
    fn draw_single(&mut self, world: &mut World, index: usize, object: usize) -> (Act, Call) {
        let mark = self.draw_mark();
        match world.dice.below(100) {
            0..25 => self.plain(object, Part::Put(0, mark)),
            25..50 => {
                let seen = self.clients[index].seen.get(&(object, 0)).copied();
                let (wanted, revision) = seen.unwrap_or_default();
                let key = self.key(object, 0);
                let write = StrongCall::Write {
                    conditions: vec![Condition::Version(key.clone(), revision)],
                    step: Step::Put(key, value(mark), Tie::Free),
                };
                let act = Act {
                    conditions: vec![(0, wanted)],
                    ..Part::Put(0, mark).into()
                };
                (act, Call::Strong(write))
            }
            50..58 => self.plain(object, Part::Remove(0)),
            _ => self.plain(object, Part::Get(0)),
        }
    }

    fn plain(&self, object: usize, part: Part) -> (Act, Call) {
        let consistency = Consistency::Quorum;
        let call = match part {
            Part::Put(key, mark) => Call::Put {
                key: self.key(object, key),
                value: value(mark),
                consistency,
            },
            Part::Get(key) => Call::Get {
                key: self.key(object, key),
                consistency,
            },
            Part::Remove(key) => Call::Remove {
                key: self.key(object, key),
                consistency,
            },
        };
        (part.into(), call)
    }

    /// A transaction, most of the time, or something of one of its keys.
    fn draw_together(&mut self, world: &mut World, index: usize, object: usize) -> (Act, Call) {
        let part = self.draw_part(world);
        let act = match world.dice.below(100) {
            0..30 => return self.plain(object, part),
            30..50 => Act {
                then: (0..KEYS_MAX).map(Part::Get).collect(),
                ..Act::default()
            },
            50..60 => Act {
                then: (0..KEYS_MAX)
                    .map(|key| Part::Put(key, self.draw_mark()))
                    .collect(),
                ..Act::default()
            },
            _ => self.draw_act(world, index, object),
        };
        let seen = &self.clients[index].seen;
        let conditions = act.conditions.iter().map(|(key, _)| {
            let known = seen.get(&(object, *key)).copied().unwrap_or_default();
            Condition::Version(self.key(object, *key), known.1)
        });
        let transaction = Transaction {
            conditions: conditions.collect(),
            then: self.steps(object, &act.then),
            otherwise: self.steps(object, &act.otherwise),
        };
        (act, Call::Strong(StrongCall::Transact(transaction)))
    }

    fn draw_part(&mut self, world: &mut World) -> Part {
        let key = world.dice.below(KEYS_MAX);
        match world.dice.below(10) {
            0..5 => Part::Put(key, self.draw_mark()),
            5..9 => Part::Get(key),
            _ => Part::Remove(key),
        }
    }

    /// If up to two keys are as the client saw them last, up to four steps.
    fn draw_act(&mut self, world: &mut World, index: usize, object: usize) -> Act {
        let mut keys: Vec<usize> = (0..KEYS_MAX).collect();
        world.dice.shuffle(&mut keys);
        keys.truncate(world.dice.below(KEYS_MAX));
        let seen = &self.clients[index].seen;
        let known = |key: usize| seen.get(&(object, key)).copied().unwrap_or_default().0;
        let conditions = keys.into_iter().map(|key| (key, known(key))).collect();
        let (then, otherwise) = (1 + world.dice.below(4), world.dice.below(4));
        Act {
            conditions,
            then: (0..then).map(|_| self.draw_part(world)).collect(),
            otherwise: (0..otherwise).map(|_| self.draw_part(world)).collect(),
        }
    }

    fn steps(&self, object: usize, parts: &[Part]) -> Vec<Step> {
        let steps = parts.iter().map(|part| match part {
            Part::Put(key, mark) => Step::Put(self.key(object, *key), value(*mark), Tie::Free),
            Part::Get(key) => Step::Get(self.key(object, *key)),
            Part::Remove(key) => Step::Remove(self.key(object, *key)),
        });
        steps.collect()
    }

    fn hear(&mut self, world: &mut World, index: usize) {
        let Some(wish) = &self.clients[index].wish else {
            return;
        };
        let heard = wish.asked.hear(world);
        if matches!(heard, Heard::Nothing) {
            return;
        }
        world.tell(|| format!("client {index} hears {heard:?}"));
        let keys = (0..self.keys).map(|key| self.key(wish.object, key));
        let keys: Vec<Key> = keys.collect();
        let client = &mut self.clients[index];
        let Wish { asked, object, act } = client.wish.take().expect("it has asked");
        client.rests_until = world.now + world.dice.duration((Duration::ZERO, TICK * 20));
        let saw = match heard {
            Heard::Answer(Err(error)) if was_never_done(&error) => return,
            Heard::Answer(result) => told(&act, &keys, result),
            Heard::Nothing | Heard::Silence => None,
        };
        if let Some(told) = &saw {
            let known = known(&act, told).into_iter();
            let known = known.map(|(key, known)| ((object, key), known));
            client.seen.extend(known);
            self.answered.push_back(world.now);
            self.answered
                .drain(..self.answered.len().saturating_sub(CLIENTS + 1));
        }
        self.histories[object].push(Deed {
            called: asked.called,
            answered: saw.as_ref().map_or(Time(u64::MAX), |_| world.now),
            act,
            saw: saw.map(|(saw, _)| saw),
        });
    }
}

impl Clients for Writers {
    fn go_on(&mut self, world: &mut World) {
        for index in 0..CLIENTS {
            self.hear(world, index);
            let client = &self.clients[index];
            if client.wish.is_none() && client.rests_until <= world.now {
                self.ask(world, index);
            }
        }
        // For the others nobody waits any longer.
        let wishes = self.clients.iter().filter_map(|it| it.wish.as_ref());
        let asked: Vec<CallId> = wishes.map(|wish| wish.asked.call).collect();
        world.replies.retain(|(call, _)| asked.contains(call));
    }

    fn have_asked(&self) -> bool {
        self.deeds >= DEEDS
    }

    fn are_served(&self, since: Time) -> bool {
        let first = self.answered.front();
        self.answered.len() > CLIENTS && first.is_some_and(|first| *first > since)
    }

    fn check(&mut self) {
        // What is still under way may have been done.
        for wish in self.clients.iter_mut().filter_map(|it| it.wish.take()) {
            self.histories[wish.object].push(Deed {
                called: wish.asked.called,
                answered: Time(u64::MAX),
                act: wish.act,
                saw: None,
            });
        }
        for (object, history) in self.histories.iter().enumerate() {
            if let Err(why) = explain(history) {
                panic!("{} keys from {}: {why}", self.keys, self.key(object, 0));
            }
        }
    }
}

/// Nothing was done for certain, and nothing will be.
fn was_never_done(error: &CallError) -> bool {
    // No ring, or too much to do: nothing was asked of anybody. A read says as little.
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

/// What was told of an act, with the revisions that it left or found.
type Told = (Saw, Vec<Option<Revision>>);

/// What an answer says. None: nobody knows whether it was done.
fn told(act: &Act, keys: &[Key], result: Result<Reply, CallError>) -> Option<Told> {
    let done = |fate, revision| {
        let (unmet, fates) = (None, vec![fate]);
        Some((Saw { unmet, fates }, vec![revision]))
    };
    match result {
        Ok(Reply::Written {
            version, existed, ..
        }) => match act.then[..] {
            [Part::Remove(_)] => done(Fate::Removed(existed), None),
            _ => done(Fate::Put, Some(version.into())),
        },
        Ok(Reply::Value { value, version, .. }) => {
            done(Fate::Found(Some(mark_of(&value))), Some(version.into()))
        }
        Ok(Reply::Strong(StrongReply::Done { answer, .. })) => Some(transacted(act, keys, answer)),
        Err(CallError::NotFound) => done(Fate::Found(None), None),
        Err(CallError::Unmet { .. }) => {
            let (unmet, fates) = (Some(0), Vec::new());
            Some((Saw { unmet, fates }, Vec::new()))
        }
        Err(CallError::Unavailable { .. } | CallError::NotServed { .. }) => None,
        other => panic!("{act:?} is answered by {other:?}"),
    }
}

fn transacted(act: &Act, keys: &[Key], answer: Answer) -> Told {
    let Answer::Done {
        revision,
        unmet,
        results,
    } = answer
    else {
        panic!("{act:?} is answered by {answer:?}");
    };
    let unmet = unmet.map(|(condition, _)| {
        let Condition::Version(named, _) = condition else {
            panic!("{act:?} has no lease");
        };
        let is_it = |(key, _): &(usize, _)| keys[*key] == named;
        let place = act.conditions.iter().position(is_it);
        place.expect("it was a condition")
    });
    let fates = results.into_iter().map(|outcome| match outcome {
        Outcome::Put => (Fate::Put, Some(revision)),
        Outcome::Removed(existed) => (Fate::Removed(existed), None),
        Outcome::Found(None) => (Fate::Found(None), None),
        Outcome::Found(Some((value, revision))) => {
            (Fate::Found(Some(mark_of(&value))), Some(revision))
        }
    });
    let (fates, revisions) = fates.unzip();
    (Saw { unmet, fates }, revisions)
}

/// What a client knows of the keys after that.
fn known(act: &Act, (saw, revisions): &Told) -> BTreeMap<usize, Known> {
    let parts = match saw.unmet {
        None => &act.then,
        Some(_) => &act.otherwise,
    };
    let parts = parts.iter().zip(&saw.fates).zip(revisions);
    let known = parts.map(|((part, fate), revision)| match (*part, *fate) {
        (Part::Put(key, mark), _) => (key, (Some(mark), *revision)),
        (Part::Get(key), Fate::Found(mark)) => (key, (mark, *revision)),
        (Part::Get(key) | Part::Remove(key), _) => (key, (None, None)),
    });
    known.collect()
}
