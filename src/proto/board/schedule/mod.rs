//! Timers and triggers on this board. Connects the scheduler (`proto/schedule`), which decides
//! which board runs each rule, to the ring.
//!
//! The scheduler receives the program, the set of online boards, and other boards' messages about
//! runs. Firings that are due here go to the service, which reports their results. `sweep` calls
//! triggers for keys that already exist.

mod sweep;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::sweep::Sweep;
use super::context::{Context, Notice, Phase, StorePurpose, Timer};
use crate::migrate::hello::is_last_release;
use crate::ring::Pointers;
use crate::schedule::{Output, Ring, Scheduler};
use roundel_base::call::{Call, CallError, CallId, Reply};
use roundel_base::health::{Problem, Script};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::Program;
use roundel_base::program::firing::{Firing, Misfire};
use roundel_base::store::{Batch, Change, META_DUTY};
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_wire::peer::program::{Body, Program as Envelope};
use roundel_wire::peer::schedule::{KeyChange, ScheduleMessage as Wire};
use roundel_wire::peer::{Message, RosterDigest};

/// The membership state last passed to the scheduler, stored to detect changes.
#[derive(Debug)]
struct MembershipSnapshot {
    phase: Phase,
    knowledge: RosterDigest,
    pointers: Arc<Pointers>,
}

/// Feeds the scheduler with the board's state and carries out its outputs.
#[derive(Debug)]
pub(super) struct Scheduling {
    machine: Scheduler,
    program: Arc<Program>,
    membership: Option<MembershipSnapshot>,
    sweep: Sweep,
    armed: Option<Time>,
}

/// Gives the scheduler access to the placement.
struct ReplicaLookup<'a>(&'a mut Context);

impl Ring for ReplicaLookup<'_> {
    fn copies(&mut self, key: &Key) -> Vec<Id> {
        let view = self.0.view();
        view.map_or_else(Vec::new, |view| view.target(&key.point()))
    }
}

impl Scheduling {
    /// Returns the problems of rules that fail repeatedly, are behind or have dropped changes.
    pub(super) fn problems(&self, now: Now) -> impl Iterator<Item = Problem> {
        let failing = self.machine.failing(now);
        let failing = failing.map(|(name, failures)| Script::Fails {
            name: name.to_owned(),
            failures,
        });
        let (behind, overflowed) = (self.machine.behind(now), self.machine.overflowed(now));
        failing
            .chain(behind.map(|name| Script::FallsBehind(name.to_owned())))
            .chain(overflowed.map(|name| Script::DropsChanges(name.to_owned())))
            .map(Problem::from)
    }

    pub(super) fn new(me: Id, now: Time) -> Self {
        Scheduling {
            machine: Scheduler::new(me, now),
            program: Arc::default(),
            membership: None,
            sweep: Sweep::default(),
            armed: None,
        }
    }

    /// Restores the scheduler's persisted state.
    pub(super) fn restore(&mut self, stored: &[u8]) {
        self.machine.restore(stored);
    }

    /// Passes a changed program to the scheduler and the sweep.
    pub(super) fn program_changed(&mut self, cx: &mut Context, program: &Arc<Program>) {
        self.program = program.clone();
        self.update_boards(cx);
        self.machine
            .handle_program(cx.certain_now(), program, &mut ReplicaLookup(cx));
        self.sweep.program_changed(cx, program);
    }

    /// Drops the delays of the ring that this board is leaving for another one.
    pub(super) fn drop_delays(&mut self, cx: &mut Context) {
        self.machine
            .drop_delays(cx.certain_now(), &mut ReplicaLookup(cx));
    }

    /// Handles a call from a client or the service.
    pub(super) fn handle_call(&mut self, cx: &mut Context, id: CallId, call: Call) {
        let now = cx.certain_now();
        match call {
            Call::Touched {
                key,
                version,
                removed,
                hops,
            } => {
                let touch = KeyChange {
                    key,
                    version,
                    removed,
                    hops,
                };
                return self
                    .machine
                    .handle_touched(now, id, touch, &mut ReplicaLookup(cx));
            }
            Call::Wrote {
                key,
                version,
                value,
                hops,
            } => {
                let touch = KeyChange {
                    key,
                    version,
                    removed: false,
                    hops,
                };
                let replicas = &mut ReplicaLookup(cx);
                return self.machine.handle_wrote(now, id, (touch, value), replicas);
            }
            Call::Parallel { name } => {
                self.machine
                    .handle_parallel(now, &name, &mut ReplicaLookup(cx))
            }
            Call::SetDelay { name, delay } => {
                self.update_boards(cx);
                let change = (name, delay.map(|delay| *delay));
                if let Err(error) =
                    self.machine
                        .handle_delay(now, id, change, &mut ReplicaLookup(cx))
                {
                    let error = CallError::unavailable(error.to_string());
                    cx.out.answer(id, Err(error));
                }
                return;
            }
            Call::Delays => {
                let views = self.machine.delay_views(now);
                return cx.out.answer(id, Ok(Reply::Delays(views)));
            }
            Call::Raised { event, board, hops } => {
                self.machine
                    .handle_raised(now, &event, board, hops, &mut ReplicaLookup(cx));
            }
            Call::Ran { number, ended } => {
                self.machine
                    .handle_ran(now, number, ended, &mut ReplicaLookup(cx));
            }
            _ => {
                let views = self.machine.views(now);
                return cx.out.answer(id, Ok(Reply::Duties(views)));
            }
        }
        cx.out.answer(id, Ok(Reply::Done));
    }

    /// Reports keys that this board has removed because they or their leases expired.
    pub(super) fn on_keys_expired(&mut self, cx: &mut Context, keys: Vec<Key>, version: Version) {
        for key in keys {
            self.machine
                .handle_expired(cx.certain_now(), key, version, &mut ReplicaLookup(cx));
        }
    }

    /// Notifies triggers of strong keys that this board has removed as the leader.
    pub(super) fn on_keys_removed(&mut self, cx: &mut Context, keys: Vec<Key>, version: Version) {
        for key in keys {
            self.machine
                .handle_removed(cx.certain_now(), key, version, &mut ReplicaLookup(cx));
        }
    }

    /// Handles another board's message about runs.
    pub(super) fn handle_message(&mut self, cx: &mut Context, from: Id, message: Wire) {
        // An idle scheduler gets no membership updates, and this message may bring its first delay.
        if self.machine.is_idle() {
            self.update_boards(cx);
        }
        self.machine
            .handle_message(cx.certain_now(), from, message, &mut ReplicaLookup(cx));
    }

    pub(super) fn handle_timeout(&mut self, cx: &mut Context) {
        self.armed = None;
        self.machine
            .handle_timeout(cx.certain_now(), &mut ReplicaLookup(cx));
    }

    /// Returns the next firing to run on this board.
    pub(super) fn poll_due(&mut self) -> Option<Firing> {
        self.machine.poll_due()
    }

    pub(super) fn poll_misfire(&mut self) -> Option<Misfire> {
        self.machine.poll_misfire()
    }

    pub(super) fn check_invariants(&self) {
        self.machine.check_invariants();
    }
}

/// Work that follows every input.
impl Scheduling {
    /// Carries out the scheduler's outputs and arms its timer.
    pub(super) fn process_outputs(&mut self, cx: &mut Context) {
        if !self.machine.is_idle() {
            self.update_boards(cx);
            self.sweep.load_next_page(cx, &self.machine);
        }
        while let Some(output) = self.machine.poll() {
            match output {
                Output::Send(to, Wire::Behind(_) | Wire::Fails(..))
                    if cx.roster_contact(&to).is_none_or(is_last_release) => {}
                Output::Send(to, message) => send(cx, &to, message),
                Output::Answer(call) => cx.out.answer(call, Ok(Reply::Done)),
                Output::Expire(name, version) => cx.notify(Notice::TimerFinished { name, version }),
                Output::Keep(value) => {
                    let change = Change::Meta {
                        name: META_DUTY,
                        value: Some(value),
                    };
                    let batch =
                        Batch::deferred(vec![change]).with_high_water(cx.clock.high_water());
                    cx.store(batch, StorePurpose::Schedule);
                }
            }
        }
        let due = self.machine.poll_timeout();
        if due != self.armed {
            if let Some(before) = std::mem::replace(&mut self.armed, due) {
                cx.timers.remove(&(before, Timer::Schedule));
            }
            cx.timers.extend(due.map(|due| (due, Timer::Schedule)));
        }
    }

    /// Passes the set of online boards to the scheduler if it has changed.
    fn update_boards(&mut self, cx: &mut Context) {
        let pointers = cx.pointers();
        let is_same = |membership: &MembershipSnapshot| {
            let is_same = Arc::ptr_eq(&membership.pointers, &pointers);
            is_same && membership.knowledge == cx.gossip_digest() && membership.phase == cx.phase
        };
        if self.membership.as_ref().is_some_and(is_same) {
            return;
        }
        self.membership = Some(MembershipSnapshot {
            phase: cx.phase.clone(),
            knowledge: cx.gossip_digest(),
            pointers,
        });
        let mut boards = BTreeMap::new();
        if cx.phase == Phase::Joined && !cx.is_partial() {
            let others = cx.online_peers().into_iter();
            boards.extend(others.map(|id| (id, boot_of(cx, &id))));
            boards.insert(cx.me, cx.settings.boot);
        }
        let has_majority = boards.len() * 2 > cx.member_ids().len();
        self.machine.handle_boards(
            cx.certain_now(),
            boards,
            has_majority,
            &mut ReplicaLookup(cx),
        );
        self.sweep.boards_changed(&self.program);
    }
}

fn boot_of(cx: &Context, id: &Id) -> u64 {
    let contact = cx.roster_contact(id);
    contact.map_or(0, |contact| contact.boot)
}

fn send(cx: &mut Context, to: &Id, message: Wire) {
    if let Some(ring) = cx.ring_id() {
        let body = Body::Duty(Box::new(message));
        let message = Message::Program(Envelope { ring, body });
        cx.send(to, &message);
    }
}
