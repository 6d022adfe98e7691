//! The leader's queues of clients that wait for locks: first come, first served.
//!
//! A waiting client's board asks for a position, and repeats that every two seconds. When the lock
//! is free, the leader tells the first waiter, whose board then sends the usual request for the
//! lock. The leader refuses the same request from anybody else while clients wait.
//!
//! The queues are only in the leader's memory, and the log alone decides who holds a lock. After a
//! change of leader the boards ask again, so that only the order is lost.
//!
//! ```text
//! Waiting ─the lock is free─▶ Called ─its request arrives─▶ Taking ─applied─▶ (removed)
//!   ▲ │ the wait ends, or        │ no request
//!   │ ▼ the board is silent      │
//!  Absent ◀──────────────────────╯       An absent waiter is skipped, and removed after a while.
//! ```
//!
//! One call waits for 30 seconds at most. A client that calls again with the same value, on any
//! board, gets the position of its absent predecessor.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Condition, Request, Step, Tie};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Told, Wish};

use super::Strong;
use super::asked::Asked;
use crate::board::context::Context;
use crate::consensus::state::State;

/// Waiters for one lock.
const WAITERS_PER_LOCK_MAX: usize = 1_024;
/// Waiters for all locks.
const WAITERS_MAX: usize = 4_096;
/// A free lock is kept this long for the waiter whose turn it is.
const TURN_TIME: Duration = Duration::from_secs(1);
/// A waiter whose board has not repeated its request for this long is absent.
const SILENCE_TIME: Duration = Duration::from_secs(5);
/// When a call ends, later waiters are not called for this long: its client may be calling again.
const RECALL_TIME: Duration = Duration::from_millis(500);
/// An absent waiter keeps its position this long, which is enough to move to another board.
const ABSENCE_TIME: Duration = Duration::from_secs(15);

/// A board and the number of one of its requests.
type Caller = (Id, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Its call ends at `until`. Its board last asked at `seen`.
    Waiting { until: Time, seen: Time },
    /// The waiter was told to take the lock, and has until this deadline.
    Called(Time),
    /// This request of its board is in the log.
    Taking(Caller),
    /// The waiter holds up later ones until `blocks`, and is removed at `until`.
    Absent { blocks: Time, until: Time },
}

impl Stage {
    fn absent(now: Time, blocks: Duration) -> Stage {
        Stage::Absent {
            blocks: now + blocks,
            until: now + ABSENCE_TIME,
        }
    }

    fn is_absent(&self) -> bool {
        matches!(self, Stage::Absent { .. })
    }

    /// The next time after `now` at which this stage changes or stops blocking.
    fn due(&self, now: Time) -> Option<Time> {
        match *self {
            Stage::Waiting { until, seen } => Some(until.min(seen + SILENCE_TIME)),
            Stage::Called(until) => Some(until),
            Stage::Taking(_) => None,
            Stage::Absent { blocks, until } => Some(if blocks > now { blocks } else { until }),
        }
    }
}

#[derive(Debug)]
struct Waiter {
    asked: Asked,
    /// The hash of the value that it will store.
    holder: Id,
    stage: Stage,
}

impl Waiter {
    fn caller(&self) -> Caller {
        (self.asked.ask.board, self.asked.ask.number)
    }
}

/// The waiters for one lock, in the order of their arrival.
#[derive(Debug, Default)]
struct Queue(VecDeque<Waiter>);

impl Queue {
    /// Ends the stages that have timed out. Adds the calls whose wait is over to `ended`.
    fn expire(&mut self, now: Time, ended: &mut Vec<Asked>) {
        let mut silent = None;
        for waiter in &mut self.0 {
            match waiter.stage {
                Stage::Waiting { until, .. } if until <= now => {
                    ended.push(waiter.asked.clone());
                    waiter.stage = Stage::absent(now, RECALL_TIME);
                }
                Stage::Waiting { seen, .. } if seen + SILENCE_TIME <= now => {
                    waiter.stage = Stage::absent(now, Duration::ZERO);
                }
                Stage::Called(until) if until <= now => silent = Some(waiter.asked.ask.board),
                _ => {}
            }
        }
        if let Some(board) = silent {
            // Each of its other waiters would keep the lock idle for a turn as well.
            self.skip_board(now, &board);
        }
        let is_over = |stage| matches!(stage, Stage::Absent { until, .. } if until <= now);
        self.0.retain(|waiter| !is_over(waiter.stage));
    }

    /// Marks the waiters of a board as absent. Those that are still there ask again.
    fn skip_board(&mut self, now: Time, board: &Id) {
        for waiter in self.0.iter_mut().filter(|it| it.asked.ask.board == *board) {
            if matches!(waiter.stage, Stage::Waiting { .. } | Stage::Called(_)) {
                waiter.stage = Stage::absent(now, Duration::ZERO);
            }
        }
    }

    /// Calls the first waiter for a free lock, unless it is already another one's turn.
    fn call_next(&mut self, now: Time) -> Option<Asked> {
        let has_turn = |it: &Waiter| matches!(it.stage, Stage::Called(_) | Stage::Taking(_));
        if self.0.iter().any(has_turn) {
            return None;
        }
        let is_skipped = |stage| matches!(stage, Stage::Absent { blocks, .. } if blocks <= now);
        let first = self.0.iter_mut().find(|it| !is_skipped(it.stage))?;
        (!first.stage.is_absent()).then(|| {
            first.stage = Stage::Called(now + TURN_TIME);
            first.asked.clone()
        })
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Queues {
    /// No queue is empty.
    locks: BTreeMap<Key, Queue>,
    /// When [`Queues::advance`] has to run next.
    due: Option<Time>,
}

impl Queues {
    pub(super) fn due(&self) -> Option<Time> {
        self.due
    }

    /// Adds a waiter, or renews its position. Returns the reply, if there is one at once.
    fn join(&mut self, now: Time, asked: Asked) -> Option<Told> {
        let Wish::Queue {
            key,
            holder,
            wait_ms,
        } = asked.ask.wish.clone()
        else {
            return None;
        };
        let until = now + Duration::from_millis(wait_ms.into());
        let stage = Stage::Waiting { until, seen: now };
        let waiter = Waiter {
            asked,
            holder,
            stage,
        };
        let known = self.locks.get_mut(&key).and_then(|Queue(waiters)| {
            let same = waiters.iter().position(|it| it.caller() == waiter.caller());
            let is_predecessor = |it: &Waiter| it.holder == holder && it.stage.is_absent();
            let position = same.or_else(|| waiters.iter().position(is_predecessor))?;
            waiters.get_mut(position)
        });
        match known {
            Some(known) => match known.stage {
                Stage::Called(_) | Stage::Taking(_) => return Some(Told::Turn),
                Stage::Waiting { .. } | Stage::Absent { .. } => *known = waiter,
            },
            None => {
                if !self.make_room(&key) {
                    return Some(Told::Refused(format!(
                        "too many clients wait for locks ({WAITERS_PER_LOCK_MAX} for one lock, \
                         {WAITERS_MAX} in all); try again later"
                    )));
                }
                self.locks.entry(key).or_default().0.push_back(waiter);
            }
        }
        None
    }

    /// Returns whether a lock can have one more waiter. Absent waiters give way if necessary.
    fn make_room(&mut self, key: &Key) -> bool {
        let has_room = |locks: &BTreeMap<Key, Queue>| {
            let here = locks.get(key).map_or(0, |queue| queue.0.len());
            let all: usize = locks.values().map(|queue| queue.0.len()).sum();
            here < WAITERS_PER_LOCK_MAX && all < WAITERS_MAX
        };
        if !has_room(&self.locks) {
            for queue in self.locks.values_mut() {
                queue.0.retain(|waiter| !waiter.stage.is_absent());
            }
        }
        has_room(&self.locks)
    }

    /// Returns whether a request may be proposed. It may not if it takes a lock out of turn.
    pub(super) fn admit(&mut self, caller: Caller, request: &Request) -> bool {
        let Some((key, value)) = lock_of(request) else {
            return true;
        };
        let Some(Queue(waiters)) = self.locks.get_mut(key) else {
            return true;
        };
        let is_called = |it: &&mut Waiter| {
            matches!(it.stage, Stage::Called(_))
                && it.asked.ask.board == caller.0
                && it.holder == holder_of(value)
        };
        if let Some(waiter) = waiters.iter_mut().find(is_called) {
            waiter.stage = Stage::Taking(caller);
            return true;
        }
        waiters.iter().all(|waiter| waiter.stage.is_absent())
    }

    /// Updates the queues after a change of the keys, or a timeout. Returns the calls that are to
    /// be told [`Told::Turn`].
    fn advance(
        &mut self,
        now: Time,
        state: &State,
        is_pending: impl Fn(Caller) -> bool,
    ) -> Vec<Asked> {
        let mut told = Vec::new();
        self.locks.retain(|key, queue| {
            let has_run = |stage| matches!(stage, Stage::Taking(caller) if !is_pending(caller));
            queue.0.retain(|waiter| !has_run(waiter.stage));
            let is_free = state.get(key).is_none() && !state.is_ordinary(key);
            // A waiter whose time ends now still gets a lock that is free.
            told.extend(is_free.then(|| queue.call_next(now)).flatten());
            queue.expire(now, &mut told);
            told.extend(is_free.then(|| queue.call_next(now)).flatten());
            !queue.0.is_empty()
        });
        let waiters = self.locks.values().flat_map(|queue| &queue.0);
        self.due = waiters.filter_map(|waiter| waiter.stage.due(now)).min();
        told
    }

    /// The requests that are not answered yet, in their order, for the next leader.
    pub(super) fn into_asked(self) -> impl Iterator<Item = Asked> {
        let waiters = self.locks.into_values().flat_map(|queue| queue.0);
        let waiting = waiters.filter(|it| matches!(it.stage, Stage::Waiting { .. }));
        waiting.map(|waiter| waiter.asked)
    }
}

/// Identifies a waiter by the value that it will store in the lock.
pub(super) fn holder_of(value: &Value) -> Id {
    Id::of(value.bytes())
}

/// Returns the key and the value if the request is the one that takes a lock.
fn lock_of(request: &Request) -> Option<(&Key, &Value)> {
    let Request::Transact(it) = request else {
        return None;
    };
    match (&it.conditions[..], &it.then[..], &it.otherwise[..]) {
        ([Condition::Version(absent, None)], [Step::Put(key, value, Tie::Granted(_))], []) => {
            (absent == key).then_some((key, value))
        }
        _ => None,
    }
}

impl Strong {
    /// Handles a request for a position, after a quorum has confirmed that this board leads.
    pub(super) fn join_queue(&mut self, cx: &mut Context, now: Now, asked: Asked) {
        let (from, caller) = (asked.from, (asked.ask.board, asked.ask.number));
        let lead = self.lead.as_mut();
        if let Some(told) = lead.and_then(|lead| lead.queues.join(now.time, asked)) {
            self.tell(cx, now, from, caller, told);
        }
        self.advance_queues(cx, now);
    }

    /// Skips the waiters of a board that is offline.
    pub(super) fn skip_waiters(&mut self, cx: &mut Context, now: Now, board: &Id) {
        let queues = self
            .lead
            .iter_mut()
            .flat_map(|it| it.queues.locks.values_mut());
        queues.for_each(|queue| queue.skip_board(now.time, board));
        self.advance_queues(cx, now);
    }

    /// Tells waiters that their turn has come, or that their wait is over.
    pub(super) fn advance_queues(&mut self, cx: &mut Context, now: Now) {
        let (Some(voter), Some(lead)) = (&self.voter, &mut self.lead) else {
            return;
        };
        if lead.queues.locks.is_empty() {
            return;
        }
        let mut queues = std::mem::take(&mut lead.queues);
        let told = queues.advance(now.time, &voter.state, |caller| lead.has_act(caller));
        lead.queues = queues;
        for Asked { from, ask } in told {
            self.tell(cx, now, from, (ask.board, ask.number), Told::Turn);
        }
    }
}
