//! The leader's queues of clients that wait for locks: first come, first served.
//!
//! A waiting client's board requests a position, and repeats that every two seconds. When the lock
//! is free, the leader notifies the first waiter, whose board then sends the usual request for the
//! lock. While clients wait, the leader refuses that request from any other client.
//!
//! The queues are only in the leader's memory, and the log alone decides who holds a lock. After a
//! change of leader the boards repeat their requests, so that only the order is lost.
//!
//! ```text
//! Waiting ─the lock is free─▶ Notified ─its request arrives─▶ Acquiring ─applied─▶ (removed)
//!   ▲ │ the wait ends, or        │ no request
//!   │ ▼ there is no refresh      │
//!  Absent ◀──────────────────────╯       An absent waiter is skipped, and removed after a while.
//! ```
//!
//! One call waits for 30 seconds at most. A client that calls again with the same value, on any
//! board, gets the position of its absent predecessor.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Condition, LeaseBinding, Request, Step};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{ClientOp, ClientReply};

use crate::board::strong::request::{PendingRequest, RequestId, holder_of};
use crate::consensus::state::State;

/// Waiters for one lock.
const WAITERS_PER_LOCK_MAX: usize = 1_024;
/// Waiters for all locks.
const WAITERS_MAX: usize = 4_096;
/// A free lock is kept this long for the waiter whose turn it is.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);
/// A waiter whose board has not repeated its request for this long is absent.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);
/// When a call ends, later waiters are held back for this long: its client may be calling again.
const RETRY_GRACE: Duration = Duration::from_millis(500);
/// An absent waiter keeps its position this long, which is enough to move to another board.
const POSITION_TTL: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The call ends at `until`. Its board last repeated the request at `refreshed_at`.
    Waiting { until: Time, refreshed_at: Time },
    /// The waiter was told to acquire the lock, and has until this deadline.
    Notified(Time),
    /// This request for the lock is proposed.
    Acquiring(RequestId),
    /// The waiter holds up later ones until `blocks`, and is removed at `until`.
    Absent { blocks: Time, until: Time },
}

impl Stage {
    fn absent(now: Time, blocks: Duration) -> Stage {
        Stage::Absent {
            blocks: now + blocks,
            until: now + POSITION_TTL,
        }
    }

    fn is_absent(&self) -> bool {
        matches!(self, Stage::Absent { .. })
    }

    /// Returns the next time after `now` at which this stage changes or stops blocking.
    fn due(&self, now: Time) -> Option<Time> {
        match *self {
            Stage::Waiting {
                until,
                refreshed_at,
            } => Some(until.min(refreshed_at + REFRESH_TIMEOUT)),
            Stage::Notified(until) => Some(until),
            Stage::Acquiring(_) => None,
            Stage::Absent { blocks, until } => Some(if blocks > now { blocks } else { until }),
        }
    }
}

#[derive(Debug)]
struct Waiter {
    pending: PendingRequest,
    /// The hash of the value that it will store.
    holder: Id,
    stage: Stage,
}

/// The waiters for one lock, in the order of their arrival.
#[derive(Debug, Default)]
struct Queue(VecDeque<Waiter>);

impl Queue {
    /// Ends the stages that have timed out. Adds the requests whose wait is over to `ended`.
    fn expire(&mut self, now: Time, ended: &mut Vec<PendingRequest>) {
        let mut unresponsive = None;
        for waiter in &mut self.0 {
            match waiter.stage {
                Stage::Waiting { until, .. } if until <= now => {
                    ended.push(waiter.pending.clone());
                    waiter.stage = Stage::absent(now, RETRY_GRACE);
                }
                Stage::Waiting { refreshed_at, .. } if refreshed_at + REFRESH_TIMEOUT <= now => {
                    waiter.stage = Stage::absent(now, Duration::ZERO);
                }
                Stage::Notified(until) if until <= now => {
                    unresponsive = Some(waiter.pending.request.board)
                }
                _ => {}
            }
        }
        if let Some(board) = unresponsive {
            // Each of its other waiters would keep the lock idle for a turn as well.
            self.skip_board(now, &board);
        }
        let is_over = |stage| matches!(stage, Stage::Absent { until, .. } if until <= now);
        self.0.retain(|waiter| !is_over(waiter.stage));
    }

    /// Marks the waiters of a board as absent. Any that still wait will repeat their requests.
    fn skip_board(&mut self, now: Time, board: &Id) {
        for waiter in self
            .0
            .iter_mut()
            .filter(|it| it.pending.request.board == *board)
        {
            if matches!(waiter.stage, Stage::Waiting { .. } | Stage::Notified(_)) {
                waiter.stage = Stage::absent(now, Duration::ZERO);
            }
        }
    }

    /// Gives the turn for a free lock to the first waiter, unless another waiter has it.
    fn notify_next(&mut self, now: Time) -> Option<PendingRequest> {
        let has_turn = |it: &Waiter| matches!(it.stage, Stage::Notified(_) | Stage::Acquiring(_));
        if self.0.iter().any(has_turn) {
            return None;
        }
        let is_skipped = |stage| matches!(stage, Stage::Absent { blocks, .. } if blocks <= now);
        let first = self.0.iter_mut().find(|it| !is_skipped(it.stage))?;
        (!first.stage.is_absent()).then(|| {
            first.stage = Stage::Notified(now + TURN_TIMEOUT);
            first.pending.clone()
        })
    }
}

/// One queue for each lock that has waiters.
#[derive(Debug, Default)]
pub(super) struct LockQueues {
    /// No queue is empty.
    locks: BTreeMap<Key, Queue>,
    /// When [`LockQueues::advance`] has to run next.
    due: Option<Time>,
}

impl LockQueues {
    pub(super) fn due(&self) -> Option<Time> {
        self.due
    }

    pub(super) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Marks the waiters of an offline board as absent in all queues.
    pub(super) fn skip_board(&mut self, now: Time, board: &Id) {
        for queue in self.locks.values_mut() {
            queue.skip_board(now, board);
        }
    }

    pub(super) fn check_invariants(&self) {
        for Queue(waiters) in self.locks.values() {
            assert!(
                (1..=WAITERS_PER_LOCK_MAX).contains(&waiters.len()),
                "a lock queue is bounded and not empty"
            );
        }
    }

    /// Adds a waiter, or renews its position. Returns the reply, if there is one at once.
    pub(super) fn join(&mut self, now: Time, pending: PendingRequest) -> Option<ClientReply> {
        let ClientOp::Queue {
            key,
            holder,
            wait_ms,
        } = pending.request.wish.clone()
        else {
            return None;
        };
        let until = now + Duration::from_millis(wait_ms.into());
        let stage = Stage::Waiting {
            until,
            refreshed_at: now,
        };
        let waiter = Waiter {
            pending,
            holder,
            stage,
        };
        let known = self.locks.get_mut(&key).and_then(|Queue(waiters)| {
            let same = waiters
                .iter()
                .position(|it| it.pending.id() == waiter.pending.id());
            let is_predecessor = |it: &Waiter| it.holder == holder && it.stage.is_absent();
            let position = same.or_else(|| waiters.iter().position(is_predecessor))?;
            waiters.get_mut(position)
        });
        match known {
            Some(known) => match known.stage {
                Stage::Notified(_) | Stage::Acquiring(_) => return Some(ClientReply::Turn),
                Stage::Waiting { .. } | Stage::Absent { .. } => *known = waiter,
            },
            None => {
                if !self.make_room(&key) {
                    return Some(ClientReply::Refused(format!(
                        "too many clients are waiting for locks (the limit is \
                         {WAITERS_PER_LOCK_MAX} per lock and {WAITERS_MAX} in total); try again \
                         later"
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
    pub(super) fn admit(&mut self, id: RequestId, request: &Request) -> bool {
        let Some((key, value)) = lock_of(request) else {
            return true;
        };
        let Some(Queue(waiters)) = self.locks.get_mut(key) else {
            return true;
        };
        let is_notified = |it: &&mut Waiter| {
            matches!(it.stage, Stage::Notified(_))
                && it.pending.request.board == id.board
                && it.holder == holder_of(value)
        };
        if let Some(waiter) = waiters.iter_mut().find(is_notified) {
            waiter.stage = Stage::Acquiring(id);
            return true;
        }
        waiters.iter().all(|waiter| waiter.stage.is_absent())
    }

    /// Updates the queues after a change of the keys, or a timeout. Returns the requests to answer
    /// with [`ClientReply::Turn`].
    pub(super) fn advance(
        &mut self,
        now: Time,
        keys: &State,
        is_proposed: impl Fn(RequestId) -> bool,
    ) -> Vec<PendingRequest> {
        let mut woken = Vec::new();
        self.locks.retain(|key, queue| {
            let is_applied = |stage| matches!(stage, Stage::Acquiring(id) if !is_proposed(id));
            queue.0.retain(|waiter| !is_applied(waiter.stage));
            let is_free = keys.get(key).is_none() && !keys.is_ordinary(key);
            // A waiter whose time ends now still gets a lock that is free.
            woken.extend(is_free.then(|| queue.notify_next(now)).flatten());
            queue.expire(now, &mut woken);
            woken.extend(is_free.then(|| queue.notify_next(now)).flatten());
            !queue.0.is_empty()
        });
        let waiters = self.locks.values().flat_map(|queue| &queue.0);
        self.due = waiters.filter_map(|waiter| waiter.stage.due(now)).min();
        woken
    }

    /// Returns the unanswered requests in their order, for the next leader.
    pub(super) fn into_pending(self) -> impl Iterator<Item = PendingRequest> {
        let waiters = self.locks.into_values().flat_map(|queue| queue.0);
        let waiting = waiters.filter(|it| matches!(it.stage, Stage::Waiting { .. }));
        waiting.map(|waiter| waiter.pending)
    }
}

/// Returns the key and the value if the request is the one that takes a lock.
fn lock_of(request: &Request) -> Option<(&Key, &Value)> {
    let Request::Transact(it) = request else {
        return None;
    };
    match (&it.conditions[..], &it.then[..], &it.otherwise[..]) {
        (
            [Condition::Version(absent, None)],
            [Step::Put(key, value, LeaseBinding::Granted(_))],
            [],
        ) => (absent == key).then_some((key, value)),
        _ => None,
    }
}
