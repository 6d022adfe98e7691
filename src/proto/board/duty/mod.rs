//! Timers and triggers on this board: joins `proto/duty`, which decides who runs what, to the ring.
//!
//! The machine hears of the program, of who is there, and of what other boards say of runs. What is
//! due here goes to the service, which says how it ended. `sweep` shows triggers the keys that are
//! there already.

mod sweep;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use self::sweep::Sweep;
use super::context::{Context, Notice, Phase, StorePurpose, Timer};
use crate::duty::{Duties, Output, Ring};
use crate::ring::Pointers;
use crate::session::VERSION_ENCRYPTED;
use roundel_base::call::{Call, CallError, CallId, Reply, Trouble};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::Program;
use roundel_base::program::occasion::{Incident, Occasion};
use roundel_base::store::{Batch, Change, META_DUTY};
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_wire::peer::duty::{Duty as Wire, Touch};
use roundel_wire::peer::program::{Body, Program as Envelope};
use roundel_wire::peer::{Knowledge, Message};

/// What the order of boards was last made of.
#[derive(Debug)]
struct Seen {
    phase: Phase,
    knowledge: Knowledge,
    pointers: Arc<Pointers>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Duty {
    machine: Duties,
    program: Arc<Program>,
    seen: Option<Seen>,
    sweep: Sweep,
    armed: Option<Time>,
}

/// The placement, as the machine asks for it.
struct Copies<'a>(&'a mut Context);

impl Ring for Copies<'_> {
    fn copies(&mut self, key: &Key) -> Vec<Id> {
        let view = self.0.view();
        view.map_or_else(Vec::new, |view| view.target(&key.point()))
    }
}

/// Failures in a row that an owner is told of.
const FAILURES_TOLD: u32 = 3;

impl Duty {
    /// Timers and triggers that fail again and again, or whose queue has overflowed.
    pub(super) fn troubles(&self, now: Now) -> impl Iterator<Item = Trouble> {
        let views = self.machine.views(now).into_iter();
        let failing = views.filter(|view| view.failures >= FAILURES_TOLD);
        let failing = failing.map(|view| Trouble::ScriptFails {
            name: view.name,
            failures: view.failures,
            wait: Duration::from_millis(view.waits_ms.unwrap_or_default()),
        });
        let overflowed = self.machine.overflowed(now);
        failing.chain(overflowed.map(|name| Trouble::TriggerOverflowed(name.to_owned())))
    }

    pub(super) fn new(me: Id, now: Time) -> Self {
        Duty {
            machine: Duties::new(me, now),
            program: Arc::default(),
            seen: None,
            sweep: Sweep::default(),
            armed: None,
        }
    }

    /// The store is open, and held this.
    pub(super) fn begin(&mut self, kept: &[u8]) {
        self.machine.restore(kept);
    }

    /// The program has changed.
    pub(super) fn program_changed(&mut self, cx: &mut Context, program: &Arc<Program>) {
        let before = std::mem::replace(&mut self.program, program.clone());
        if before.older != program.older {
            self.seen = None;
        }
        self.look_around(cx);
        self.machine
            .handle_program(cx.now, program, &mut Copies(cx));
        self.sweep.program_changed(cx, program);
    }

    /// Drops the delays of the ring that this board is leaving for another one.
    pub(super) fn drop_delays(&mut self, cx: &mut Context) {
        self.machine.drop_delays(cx.now, &mut Copies(cx));
    }

    /// What clients and the service say.
    pub(super) fn call(&mut self, cx: &mut Context, id: CallId, call: Call) {
        match call {
            Call::Touched {
                key,
                version,
                removed,
                hops,
            } => {
                let touch = Touch {
                    key,
                    version,
                    removed,
                    hops,
                };
                return self
                    .machine
                    .handle_touched(cx.now, id, touch, &mut Copies(cx));
            }
            Call::Wrote {
                key,
                version,
                value,
                hops,
            } => {
                let touch = Touch {
                    key,
                    version,
                    removed: false,
                    hops,
                };
                return self
                    .machine
                    .handle_wrote(cx.now, id, (touch, value), &mut Copies(cx));
            }
            Call::Parallel { name } => self.machine.handle_parallel(cx.now, &name, &mut Copies(cx)),
            Call::SetDelay { name, delay } => {
                self.look_around(cx);
                let change = (name, delay.map(|delay| *delay));
                if let Err(error) = self
                    .machine
                    .handle_delay(cx.now, id, change, &mut Copies(cx))
                {
                    let error = CallError::unavailable(error.to_string());
                    cx.out.answer(id, Err(error));
                }
                return;
            }
            Call::Delays => {
                let views = self.machine.delay_views(cx.now);
                return cx.out.answer(id, Ok(Reply::Delays(views)));
            }
            Call::Raised { event, board, hops } => {
                self.machine
                    .handle_raised(cx.now, &event, board, hops, &mut Copies(cx));
            }
            Call::Ran { number, ended } => {
                self.machine
                    .handle_ran(cx.now, number, ended, &mut Copies(cx));
            }
            _ => {
                let views = self.machine.views(cx.now);
                return cx.out.answer(id, Ok(Reply::Duties(views)));
            }
        }
        cx.out.answer(id, Ok(Reply::Done));
    }

    /// This board has removed strong keys whose leases ran out.
    pub(super) fn expired(&mut self, cx: &mut Context, keys: Vec<Key>, version: Version) {
        for key in keys {
            self.machine
                .handle_expired(cx.now, key, version, &mut Copies(cx));
        }
    }

    /// Another board speaks of runs.
    pub(super) fn handle(&mut self, cx: &mut Context, from: Id, message: Wire) {
        // An idle machine is not kept informed, and the first delay may come with this message.
        if self.machine.is_idle() {
            self.look_around(cx);
        }
        self.machine
            .handle_message(cx.now, from, message, &mut Copies(cx));
    }

    pub(super) fn timeout(&mut self, cx: &mut Context) {
        self.armed = None;
        self.machine.handle_timeout(cx.now, &mut Copies(cx));
    }

    /// What is to run here.
    pub(super) fn poll_due(&mut self) -> Option<Occasion> {
        self.machine.poll_due()
    }

    pub(super) fn poll_incident(&mut self) -> Option<Incident> {
        self.machine.poll_incident()
    }

    pub(super) fn check_invariants(&self) {
        self.machine.check_invariants();
    }
}

/// What follows from each input.
impl Duty {
    /// Carries out what the machine wants done.
    pub(super) fn work(&mut self, cx: &mut Context) {
        if !self.machine.is_idle() {
            self.look_around(cx);
            self.sweep.work(cx, &self.machine);
        }
        while let Some(output) = self.machine.poll() {
            match output {
                Output::Send(to, message) => say(cx, &to, message),
                Output::Answer(call) => cx.out.answer(call, Ok(Reply::Done)),
                Output::Expire(name, version) => cx.notify(Notice::TimerOver { name, version }),
                Output::Keep(value) => {
                    let change = Change::Meta {
                        name: META_DUTY,
                        value: Some(value),
                    };
                    let batch = Batch {
                        changes: vec![change],
                        high_water: Some(cx.clock.high_water()),
                        patient: true,
                    };
                    cx.store(batch, StorePurpose::DutyNote);
                }
            }
        }
        let due = self.machine.poll_timeout();
        if due != self.armed {
            if let Some(before) = std::mem::replace(&mut self.armed, due) {
                cx.timers.remove(&(before, Timer::Duty));
            }
            cx.timers.extend(due.map(|due| (due, Timer::Duty)));
        }
    }

    /// Tells the machine who is there, if that has changed.
    fn look_around(&mut self, cx: &mut Context) {
        let pointers = cx.pointers();
        let is_same = |seen: &Seen| {
            let is_same = Arc::ptr_eq(&seen.pointers, &pointers);
            is_same && seen.knowledge == cx.knowledge() && seen.phase == cx.phase
        };
        if self.seen.as_ref().is_some_and(is_same) {
            return;
        }
        self.seen = Some(Seen {
            phase: cx.phase.clone(),
            knowledge: cx.knowledge(),
            pointers,
        });
        let mut boards = BTreeMap::new();
        if cx.phase == Phase::Joined && !cx.is_partial() {
            let others = cx.present_others();
            let others = others
                .into_iter()
                .filter(|id| !self.program.older.contains(id));
            boards.extend(others.map(|id| (id, start_of(cx, &id))));
            boards.insert(cx.me, cx.settings.boot);
        }
        let has_majority = boards.len() * 2 > cx.member_ids().len();
        let outdated = boards.keys().filter(|id| is_outdated(cx, id));
        self.machine.handle_outdated(outdated.copied().collect());
        self.machine
            .handle_boards(cx.now, boards, has_majority, &mut Copies(cx));
        self.sweep.boards_changed(&self.program);
    }
}

fn start_of(cx: &Context, id: &Id) -> u64 {
    let contact = cx.roster_contact(id);
    contact.map_or(0, |contact| contact.boot)
}

fn is_outdated(cx: &Context, id: &Id) -> bool {
    let contact = cx.roster_contact(id);
    *id != cx.me && !contact.is_some_and(|it| it.lists_protocol(VERSION_ENCRYPTED))
}

fn say(cx: &mut Context, to: &Id, message: Wire) {
    if let Some(ring) = cx.ring() {
        let body = Body::Duty(Box::new(message));
        let message = Message::Program(Envelope { ring, body });
        cx.send(to, &message);
    }
}
