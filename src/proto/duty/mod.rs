//! Who runs what, and when: timers and triggers on the boards of a ring.
//!
//! ```text
//! a timer fires, a key is touched, something happens ─▶ the first in order:
//!     waits ─▶ tells the next two *begun* ─▶ they have heard ─▶ runs here ─▶ tells them *ended*
//! the next two:
//!     waits ─▶ runs there ─▶ over
//!       │         ╰── that board is gone ─▶ interrupted; with `retry` it waits again
//!       ╰── the first is gone ─▶ is first
//! ```
//!
//! Every board has the same program and knows who is there, so all find the same order without a
//! word (`order`). The first runs an occasion once the next two have heard of it. Whoever dies
//! before that leaves the run to the next; whoever dies later leaves a run that is known to have
//! begun, and nobody begins it a second time unasked.
//!
//! Timers (`count`) count on each board's monotonic clock. Only the first in order fires, and
//! *begun* sets the others' countdown. Boards that come to be among the first three are told how
//! far it is. Times of day are `zone`, and what outlasts a power cut of all boards is `kept`.
//!
//! Named delays (`delay`) are no definitions, but their runs take the same way.
//!
//! Exactly once is not promised: boards that do not reach each other each run what is due
//! ([`Split`] says otherwise), and a power cut of all loses what waits.
//!
//! Without timers, triggers and delays nothing is sent, kept or waited for.

mod backoff;
mod count;
mod delay;
mod incident;
mod kept;
mod order;
mod run;
mod touch;
mod view;
pub mod zone;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use self::backoff::Backoff;
use self::count::Countdown;
pub use self::delay::DelayError;
use self::delay::Delays;
use self::kept::Kept;
use self::run::{Load, Past, Queue, Run, Subject};
use self::touch::Waiting;
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::occasion::{Ended, Incident, Mishap, Occasion};
use roundel_base::program::{Duty, Kind, On, Program, Shelf, Split, When};
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_wire::peer::duty as wire;

/// Runs that lead to each other: longer chains are taken for circles.
const HOPS_MAX: u8 = 8;
/// Boards that know of an occasion: the one that runs it, and the next two.
const TOLD_MAX: usize = 3;
/// A run of [`Split::Majority`] waits so long after a board was lost: it may have gone on to run
/// what was its own, and stops by then.
const TAKE_OVER_TIME: Duration = Duration::from_secs(10);
/// A board knows who is there this long after its start.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// Where keys lie.
pub trait Ring {
    /// The boards that hold copies of a key, in the order of placement.
    fn copies(&mut self, key: &Key) -> Vec<Id>;
}

/// What the machine wants done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Tell another board.
    Send(Id, wire::Duty),
    /// Answer a call: the boards that a write concerns have heard of it.
    Answer(CallId),
    /// Remove a timer that has fired for the last time, if it still has this version.
    Expire(String, Version),
    /// Keep this, without haste.
    Keep(Bytes),
}

/// What is due at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wake {
    Count(String),
    Run(Subject),
    Touch(u64),
    Delay(String),
    StoreDelays,
    Expire(String, Version),
}

/// A definition that runs by itself.
#[derive(Debug)]
struct Defined {
    version: Version,
    duty: Duty,
    /// Those of the boards that are there who come first.
    order: Vec<Id>,
    count: Countdown,
    backoff: Backoff,
    /// Its method is `parallel`, as far as the service has said since that was last edited.
    is_parallel: bool,
    /// When its queue last overflowed, on any board.
    overflowed: Option<Time>,
    /// When a postponed run was last recorded.
    postponed: Option<Time>,
    skipped: u64,
    /// When its last run began on this board.
    began: Option<Time>,
}

impl Defined {
    fn is_timer(&self) -> bool {
        matches!(self.duty.when, When::After { .. }) || self.duty.when.time_of_day().is_some()
    }

    /// A timer that fires once.
    fn is_last(&self) -> bool {
        let (When::After { again, .. } | When::At { again, .. } | When::Weekly { again, .. }) =
            self.duty.when
        else {
            return false;
        };
        !again
    }
}

/// See the module.
#[derive(Debug)]
pub struct Duties {
    me: Id,
    began: Time,
    defined: BTreeMap<String, Defined>,
    /// The boards that are there, with the number of their start.
    boards: BTreeMap<Id, u64>,
    /// Those of them that lack protocol 5.
    outdated: BTreeSet<Id>,
    /// The versions of all methods, aliases, routes and devices.
    callees: Vec<Version>,
    /// A board that this one had not found yet has sent it a message.
    is_discovering: bool,
    has_majority: bool,
    /// When a board was last lost.
    lost: Option<Time>,
    /// Boards that are gone, with the number of their start, and since when.
    apart: Vec<(Id, u64, Time)>,
    runs: BTreeMap<Subject, Run>,
    /// By definition; only those that have subjects.
    queues: BTreeMap<String, Queue>,
    /// Of all queues.
    load: Load,
    past: Past,
    /// Runs by the numbers under which others and the service know them.
    numbers: BTreeMap<u64, Subject>,
    touches: BTreeMap<u64, Waiting>,
    delays: Delays,
    /// What others told of timers that are not defined here yet.
    early: BTreeMap<String, wire::Count>,
    /// What was on flash, until its definition is here.
    kept: BTreeMap<String, Kept>,
    is_unkept: bool,
    wakes: BTreeSet<(Time, Wake)>,
    drawn: u64,
    out: VecDeque<Output>,
    due: VecDeque<Occasion>,
    incidents: VecDeque<Incident>,
}

/// Inputs and outputs.
impl Duties {
    /// A board that knows of no program yet.
    pub fn new(me: Id, now: Time) -> Self {
        Duties {
            me,
            began: now,
            defined: BTreeMap::new(),
            boards: BTreeMap::new(),
            outdated: BTreeSet::new(),
            callees: Vec::new(),
            is_discovering: false,
            has_majority: false,
            lost: None,
            apart: Vec::new(),
            runs: BTreeMap::new(),
            queues: BTreeMap::new(),
            load: Load::default(),
            past: Past::default(),
            numbers: BTreeMap::new(),
            touches: BTreeMap::new(),
            delays: Delays::default(),
            early: BTreeMap::new(),
            kept: BTreeMap::new(),
            is_unkept: false,
            wakes: BTreeSet::new(),
            drawn: 0,
            out: VecDeque::new(),
            due: VecDeque::new(),
            incidents: VecDeque::new(),
        }
    }

    /// The program has changed.
    pub fn handle_program(&mut self, now: Now, program: &Program, ring: &mut dyn Ring) {
        let mut before = std::mem::take(&mut self.defined);
        let named = program.definitions();
        let named = named.filter(|(slot, ..)| slot.shelf == Shelf::Named);
        for (slot, definition, version) in named {
            let Some(duty) = &definition.duty else {
                continue;
            };
            let stands = before.remove(&slot.name);
            let defined = match stands.filter(|it| it.version == version) {
                Some(defined) => defined,
                None => self.begin_duty(now, &slot.name, version, duty),
            };
            self.defined.insert(slot.name.clone(), defined);
        }
        for (name, gone) in before {
            self.stop_counting(&name, &gone.count);
            self.is_unkept |= gone.count.is_kept;
        }
        self.note_edits(program);
        self.look_at_all(now, ring);
    }

    /// Names the boards that lack protocol 5, before [`Duties::handle_boards`] lists them.
    pub fn handle_outdated(&mut self, boards: BTreeSet<Id>) {
        self.outdated = boards;
    }

    /// The method of this trigger is `parallel`.
    pub fn handle_parallel(&mut self, now: Now, name: &str, ring: &mut dyn Ring) {
        if let Some(defined) = self.defined.get_mut(name) {
            defined.is_parallel = true;
        }
        if let Some(subject) = self.next_ready(name) {
            self.look_at(now, &subject, ring);
        }
    }

    /// Who is there, this board included, with the numbers of their starts; nobody: this board is
    /// in no ring. `has_majority`: most boards of the roster are.
    pub fn handle_boards(
        &mut self,
        now: Now,
        boards: BTreeMap<Id, u64>,
        has_majority: bool,
        ring: &mut dyn Ring,
    ) {
        let before = std::mem::replace(&mut self.boards, boards);
        self.has_majority = has_majority;
        let gone = before
            .iter()
            .filter(|(id, start)| self.boards.get(id) != Some(start));
        let gone: Vec<Id> = gone.map(|(id, _)| *id).collect();
        if !gone.is_empty() {
            self.lost = Some(now.time);
            self.without(&gone);
        }
        self.report_splits(now, &before);
        self.put_in_order(now, &gone);
        self.sync_delays(now, &before);
        self.look_at_all(now, ring);
        self.look_at_delays(now, ring);
        self.tell_new_followers(now, ring);
    }

    /// Another board says something.
    pub fn handle_message(&mut self, now: Now, from: Id, message: wire::Duty, ring: &mut dyn Ring) {
        self.is_discovering |= !self.boards.contains_key(&from);
        match message {
            wire::Duty::Touched {
                number,
                touch,
                told,
            } => {
                self.touched(now, &touch, None, &told, ring);
                self.acknowledge(from, number);
            }
            wire::Duty::Changed {
                number,
                touch,
                change,
                told,
            } => {
                self.touched(now, &touch, Some(&change), &told, ring);
                self.acknowledge(from, number);
            }
            wire::Duty::Delays { number, states } => {
                self.delays_told(now, from, number, states, ring);
            }
            wire::Duty::Blocked { number } => self.blocked(now, number, ring),
            wire::Duty::Overflowed(name) => {
                if let Some(defined) = self.defined.get_mut(&name) {
                    defined.overflowed = Some(now.time);
                }
            }
            wire::Duty::Begun {
                number,
                run,
                left_ms,
            } => self.begun_there(now, from, number, &run, left_ms, ring),
            wire::Duty::Heard { number, is_taken } => {
                self.touch_heard(number, &from);
                self.run_heard(now, from, number, is_taken, ring);
            }
            wire::Duty::Ended(run) => self.ended_there(now, from, &run, ring),
            wire::Duty::Take { run, without } => self.take(now, from, run, without, ring),
            wire::Duty::Counts(counts) => {
                for count in counts {
                    self.count_told(now, count, ring);
                }
            }
        }
    }

    /// The service has done what was due, or has not.
    pub fn handle_ran(&mut self, now: Now, number: u64, ended: Ended, ring: &mut dyn Ring) {
        match (self.numbers.get(&number).cloned(), ended) {
            (Some(subject), Ended::Postponed) => self.postpone(now, &subject, ring),
            (Some(subject), ended) => self.end(now, &subject, ended, ring),
            (None, _) => {}
        }
    }

    /// Does what is due.
    pub fn handle_timeout(&mut self, now: Now, ring: &mut dyn Ring) {
        while let Some((at, _)) = self.wakes.first() {
            if *at > now.time {
                break;
            }
            match self.wakes.pop_first() {
                Some((_, Wake::Count(name))) => self.look_at_count(now, &name, ring),
                Some((_, Wake::Run(subject))) => self.look_at(now, &subject, ring),
                Some((_, Wake::Delay(name))) => self.look_at_delay(now, &name, ring),
                Some((_, Wake::StoreDelays)) => self.store_delays(now),
                Some((_, Wake::Touch(number))) => self.answer_touch(number),
                Some((_, Wake::Expire(name, version))) => {
                    self.out.push_back(Output::Expire(name, version));
                }
                None => {}
            }
        }
    }

    /// There are no timers, triggers or delays.
    pub fn is_idle(&self) -> bool {
        self.defined.is_empty() && self.delays.is_empty()
    }

    /// When [`Duties::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.wakes.first().map(|(at, _)| *at)
    }

    /// What is to run here.
    pub fn poll_due(&mut self) -> Option<Occasion> {
        self.due.pop_front()
    }

    /// What else is to be done.
    pub fn poll(&mut self) -> Option<Output> {
        if std::mem::take(&mut self.is_unkept) {
            let kept = self.to_bytes();
            self.out.push_back(Output::Keep(kept));
        }
        self.out.pop_front()
    }

    /// Breaks loudly when the machine contradicts itself.
    ///
    /// # Panics
    /// When an invariant of ours is broken.
    pub fn check_invariants(&self) {
        self.check_queues();
        let is_known = |subject: &Subject| self.runs.contains_key(subject);
        assert!(
            self.numbers.values().all(is_known),
            "a number names something that is under way"
        );
    }
}

/// What the inputs share.
impl Duties {
    fn begin_duty(&mut self, now: Now, name: &str, version: Version, duty: &Duty) -> Defined {
        let mut defined = Defined {
            version,
            duty: duty.clone(),
            order: self.ranked(name, &duty.when),
            count: Countdown::default(),
            backoff: Backoff::default(),
            is_parallel: false,
            overflowed: None,
            postponed: None,
            skipped: 0,
            began: None,
        };
        let kept = self
            .kept
            .remove(name)
            .filter(|kept| kept.defined == version);
        self.begin_count(now, &mut defined, kept);
        defined
    }

    /// Ends every back-off if a method, alias, route or device has changed. Which of them a run
    /// uses is only known while it runs.
    fn note_edits(&mut self, program: &Program) {
        let callees = program.definitions();
        let callees = callees.filter(|(_, it, _)| !matches!(it.kind, Kind::Timer | Kind::Trigger));
        let callees: Vec<Version> = callees.map(|(.., version)| version).collect();
        if callees != self.callees {
            self.callees = callees;
            for defined in self.defined.values_mut() {
                (defined.backoff, defined.is_parallel) = (Backoff::default(), false);
            }
        }
    }

    /// The boards or the program have changed: another may be first.
    fn look_at_all(&mut self, now: Now, ring: &mut dyn Ring) {
        let subjects: Vec<Subject> = self.runs.keys().cloned().collect();
        for subject in subjects {
            self.look_at(now, &subject, ring);
        }
        let timers = self.defined.iter().filter(|(_, it)| it.is_timer());
        let timers: Vec<String> = timers.map(|(name, _)| name.clone()).collect();
        for name in timers {
            if let Some(told) = self.early.remove(&name) {
                self.count_told(now, told, ring);
            }
            self.look_at_count(now, &name, ring);
        }
    }

    fn is_settled(&self, now: Now) -> bool {
        now.time >= self.began + SETTLE_TIME
    }

    fn draw(&mut self) -> u64 {
        self.drawn += 1;
        self.drawn
    }

    /// The other boards that are online and have protocol 5.
    fn current_others(&self) -> Vec<Id> {
        let is_current = |id: &Id| *id != self.me && !self.outdated.contains(id);
        self.boards.keys().copied().filter(is_current).collect()
    }

    fn acknowledge(&mut self, to: Id, number: u64) {
        let is_taken = false;
        self.send(to, wire::Duty::Heard { number, is_taken });
    }

    fn send(&mut self, to: Id, message: wire::Duty) {
        // An older board would answer with an error, and be taken for one without scripts.
        if !(message.needs_protocol_5() && self.outdated.contains(&to)) {
            self.out.push_back(Output::Send(to, message));
        }
    }
}
