//! The scheduler: decides when timers and triggers fire, and which board of a ring runs them.
//!
//! ```text
//! a timer is due, a key changes, an event occurs ─▶ the first board in order:
//!     waits ─▶ sends `Begun` to the next two ─▶ they acknowledge ─▶ runs ─▶ sends `Ended`
//! the next two (the backups):
//!     waits ─▶ runs remotely ─▶ finished
//!       │         ╰── that board goes offline ─▶ interrupted; with `retry` it waits again
//!       ╰── the first goes offline ─▶ becomes the first
//! ```
//!
//! Every board has the same program and knows which boards are online, so all compute the same
//! order without messages (`order`). The first board runs a firing once the next two have
//! acknowledged it. If it fails before that, the next board takes the run. If it fails later, the
//! run is known to have started, and is repeated only if the rule asks for that.
//!
//! Timers (`timer`) count down on each board's monotonic clock. Only the first board in order
//! fires, and `Begun` resets the others' countdown. Boards that move up into the first three are
//! sent the timer's progress. `zone` computes times of day, and `persist` stores what must survive
//! a power cut of all boards.
//!
//! Named delays (`delay`) are not definitions, but their runs are scheduled the same way.
//!
//! Exactly-once is not guaranteed. Boards that cannot reach each other each run what is due (unless
//! [`Split`] says otherwise), and a power cut of all boards loses the waiting runs.
//!
//! Without timers, triggers and delays, the scheduler sends nothing, stores nothing and sets no
//! timeout.

mod backoff;
mod delay;
mod misfire;
mod order;
mod persist;
mod run;
mod timer;
mod trigger;
mod view;
pub mod zone;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use self::backoff::Streaks;
pub use self::delay::DelayError;
use self::delay::Delays;
use self::persist::StoredTimer;
use self::run::{Load, Queue, RecentRuns, RunKey, RunState};
use self::timer::Countdown;
use self::trigger::PendingWrite;
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::firing::{Firing, Misfire, MisfireReason, RunOutcome};
use roundel_base::program::{Kind, Namespace, On, Program, Schedule, Split, When};
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_wire::peer::schedule as wire;

/// Number of consecutive failures after which a rule is reported to the owner.
const FAILURES_REPORTED: u32 = 3;

/// The longest chain of runs that cause each other. Longer chains are treated as loops.
const HOPS_MAX: u8 = 8;
/// The number of boards that know of a firing: the one that runs it, and two backups.
const NOTIFIED_MAX: usize = 3;
/// A run with [`Split::Majority`] waits this long after a board was lost. That board may still be
/// running its own rules, and stops by then.
const TAKE_OVER_TIME: Duration = Duration::from_secs(10);
/// The time after its start by which a board knows which others are online.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// After a power cut the boards start one by one, and a run without a quorum would fail. So stored
/// timers and delays wait for a majority, but at most this long after the start.
const MAJORITY_WAIT_MAX: Duration = Duration::from_secs(180);

/// The placement of keys, as the scheduler needs it.
pub trait Ring {
    /// Returns the replicas of a key, in placement order.
    fn copies(&mut self, key: &Key) -> Vec<Id>;
}

/// An action that the scheduler requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message to another board.
    Send(Id, wire::ScheduleMessage),
    /// Reply to a call: the boards that a write concerns have been notified.
    Answer(CallId),
    /// Remove a timer that has fired for the last time, if it still has this version.
    Expire(String, Version),
    /// Persist this state. The sync may be deferred.
    Keep(Bytes),
}

/// The purpose of a scheduled wake-up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wake {
    Timer(String),
    Run(RunKey),
    WriteTimeout(u64),
    Delay(String),
    StoreDelays,
    Expire(String, Version),
}

/// A timer or a trigger, with its scheduling state.
#[derive(Debug)]
struct Rule {
    version: Version,
    schedule: Schedule,
    /// The first online boards in the rule's order.
    order: Vec<Id>,
    countdown: Countdown,
    backoff: Streaks,
    /// The service has reported the rule's method as `parallel` since it was last edited.
    is_parallel: bool,
    /// When the rule's queue last overflowed, on any board.
    overflowed: Option<Time>,
    /// When the rule was last found to be behind, on any board.
    behind: Option<Time>,
    /// The failures in a row that each board has reported, this one included.
    failures: BTreeMap<Id, u32>,
    /// When a postponed run was last recorded.
    postponed: Option<Time>,
    skipped: u64,
    /// When the rule's last run started on this board.
    last_started: Option<Time>,
}

impl Rule {
    fn is_timer(&self) -> bool {
        matches!(self.schedule.when, When::After { .. })
            || self.schedule.when.time_of_day().is_some()
    }

    /// Whether this is a timer that fires only once.
    fn is_one_shot(&self) -> bool {
        let (When::After { again, .. } | When::At { again, .. } | When::Weekly { again, .. }) =
            self.schedule.when
        else {
            return false;
        };
        !again
    }
}

/// The state machine that schedules the timers, triggers and delays of one board.
#[derive(Debug)]
pub struct Scheduler {
    me: Id,
    started: Time,
    rules: BTreeMap<String, Rule>,
    /// The online boards, with their boot counts.
    boards: BTreeMap<Id, u64>,
    /// The versions of all methods, aliases, routes and devices.
    callees: Vec<Version>,
    /// A message has arrived from a board that this one had not discovered yet.
    is_discovering: bool,
    has_majority: bool,
    /// When a board was last lost.
    last_loss: Option<Time>,
    /// Offline boards, with their boot counts and the times at which they went offline.
    offline: Vec<(Id, u64, Time)>,
    runs: BTreeMap<RunKey, RunState>,
    /// The queue of each rule that has runs.
    queues: BTreeMap<String, Queue>,
    /// The total load of all queues.
    load: Load,
    recent: RecentRuns,
    /// This board's runs, by the numbers under which other boards and the service know them.
    run_numbers: BTreeMap<u64, RunKey>,
    pending_writes: BTreeMap<u64, PendingWrite>,
    delays: Delays,
    /// Progress received for timers that are not defined here yet.
    early_progress: BTreeMap<String, wire::TimerProgress>,
    /// Timer state read from disk, until its definition is loaded.
    restored: BTreeMap<String, StoredTimer>,
    is_dirty: bool,
    wakes: BTreeSet<(Time, Wake)>,
    last_number: u64,
    out: VecDeque<Output>,
    due: VecDeque<Firing>,
    misfires: VecDeque<Misfire>,
}

/// Inputs and outputs.
impl Scheduler {
    /// Creates a scheduler without a program.
    pub fn new(me: Id, now: Time) -> Self {
        Scheduler {
            me,
            started: now,
            rules: BTreeMap::new(),
            boards: BTreeMap::new(),
            callees: Vec::new(),
            is_discovering: false,
            has_majority: false,
            last_loss: None,
            offline: Vec::new(),
            runs: BTreeMap::new(),
            queues: BTreeMap::new(),
            load: Load::default(),
            recent: RecentRuns::default(),
            run_numbers: BTreeMap::new(),
            pending_writes: BTreeMap::new(),
            delays: Delays::default(),
            early_progress: BTreeMap::new(),
            restored: BTreeMap::new(),
            is_dirty: false,
            wakes: BTreeSet::new(),
            last_number: 0,
            out: VecDeque::new(),
            due: VecDeque::new(),
            misfires: VecDeque::new(),
        }
    }

    /// Handles a change of the program.
    pub fn handle_program(&mut self, now: Now, program: &Program, ring: &mut dyn Ring) {
        let mut before = std::mem::take(&mut self.rules);
        let named = program.definitions();
        let named = named.filter(|(slot, ..)| slot.shelf == Namespace::Named);
        for (slot, definition, version) in named {
            let Some(schedule) = &definition.duty else {
                continue;
            };
            let existing = before.remove(&slot.name);
            let rule = match existing.filter(|it| it.version == version) {
                Some(rule) => rule,
                None => self.create_rule(now, &slot.name, version, schedule),
            };
            self.rules.insert(slot.name.clone(), rule);
        }
        for (name, gone) in before {
            self.stop_timer(&name, &gone.countdown);
            self.is_dirty |= gone.countdown.is_persisted;
        }
        self.handle_edits(program);
        self.check_all(now, ring);
    }

    /// Records that the method of this trigger is `parallel`.
    pub fn handle_parallel(&mut self, now: Now, name: &str, ring: &mut dyn Ring) {
        if let Some(rule) = self.rules.get_mut(name) {
            rule.is_parallel = true;
        }
        if let Some(run_key) = self.next_ready(name) {
            self.check_run(now, &run_key, ring);
        }
    }

    /// Sets the online boards, including this one, with their boot counts. The map is empty if this
    /// board is in no ring. `has_majority` is true if a majority of the roster is online.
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
            .filter(|(id, boot)| self.boards.get(id) != Some(boot));
        let gone: Vec<Id> = gone.map(|(id, _)| *id).collect();
        if !gone.is_empty() {
            self.last_loss = Some(now.time);
            self.on_boards_lost(&gone);
            for rule in self.rules.values_mut() {
                rule.failures.retain(|id, _| !gone.contains(id));
            }
        }
        self.report_partitions(now, &before);
        self.update_order(now, &gone);
        self.sync_delays(now, &before);
        self.check_all(now, ring);
        self.check_delays(now, ring);
        self.notify_new_backups(now, ring);
    }

    /// Handles a message from another board.
    pub fn handle_message(
        &mut self,
        now: Now,
        from: Id,
        message: wire::ScheduleMessage,
        ring: &mut dyn Ring,
    ) {
        self.is_discovering |= !self.boards.contains_key(&from);
        match message {
            wire::ScheduleMessage::Touched {
                number,
                touch: write,
                told: notified,
            } => {
                self.on_key_change(now, &write, None, &notified, ring);
                self.acknowledge(from, number);
            }
            wire::ScheduleMessage::Changed {
                number,
                touch: write,
                change,
                told: notified,
            } => {
                self.on_key_change(now, &write, Some(&change), &notified, ring);
                self.acknowledge(from, number);
            }
            wire::ScheduleMessage::Delays { number, states } => {
                self.on_delay_states(now, from, number, states, ring);
            }
            wire::ScheduleMessage::Blocked { number } => self.on_blocked(now, number, ring),
            wire::ScheduleMessage::Behind(name) => {
                if let Some(rule) = self.rules.get_mut(&name) {
                    rule.behind = Some(now.time);
                }
            }
            wire::ScheduleMessage::Fails(name, count) => {
                if let Some(rule) = self.rules.get_mut(&name) {
                    rule.failures.insert(from, count);
                }
            }
            wire::ScheduleMessage::Overflowed(name) => {
                if let Some(rule) = self.rules.get_mut(&name) {
                    rule.overflowed = Some(now.time);
                }
            }
            wire::ScheduleMessage::Begun {
                number,
                run,
                left_ms,
            } => self.on_remote_begun(now, from, number, &run, left_ms, ring),
            wire::ScheduleMessage::Heard { number, is_taken } => {
                self.on_write_ack(number, &from);
                self.on_run_ack(now, from, number, is_taken, ring);
            }
            wire::ScheduleMessage::Ended(run) => self.on_remote_ended(now, from, &run, ring),
            wire::ScheduleMessage::Take { run, without } => {
                self.on_take(now, from, run, without, ring)
            }
            wire::ScheduleMessage::Counts(counts) => {
                for progress in counts {
                    self.on_progress(now, progress, ring);
                }
            }
        }
    }

    /// Handles the outcome of a run that the service was given.
    pub fn handle_ran(&mut self, now: Now, number: u64, outcome: RunOutcome, ring: &mut dyn Ring) {
        match (self.run_numbers.get(&number).cloned(), outcome) {
            (Some(run_key), RunOutcome::Postponed) => self.postpone(now, &run_key, ring),
            (Some(run_key), outcome) => self.end_run(now, &run_key, outcome, ring),
            (None, _) => {}
        }
    }

    /// Processes all wake-ups that are due.
    pub fn handle_timeout(&mut self, now: Now, ring: &mut dyn Ring) {
        while let Some((at, _)) = self.wakes.first() {
            if *at > now.time {
                break;
            }
            match self.wakes.pop_first() {
                Some((_, Wake::Timer(name))) => self.check_timer(now, &name, ring),
                Some((_, Wake::Run(run_key))) => self.check_run(now, &run_key, ring),
                Some((_, Wake::Delay(name))) => self.check_delay(now, &name, ring),
                Some((_, Wake::StoreDelays)) => self.store_delays(now),
                Some((_, Wake::WriteTimeout(number))) => self.reply_to_write(number),
                Some((_, Wake::Expire(name, version))) => {
                    self.out.push_back(Output::Expire(name, version));
                }
                None => {}
            }
        }
    }

    /// Whether there are no timers, triggers or delays.
    pub fn is_idle(&self) -> bool {
        self.rules.is_empty() && self.delays.is_empty()
    }

    /// Returns when [`Scheduler::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.wakes.first().map(|(at, _)| *at)
    }

    /// Returns the next firing to run on this board.
    pub fn poll_due(&mut self) -> Option<Firing> {
        self.due.pop_front()
    }

    /// Returns the next requested action.
    pub fn poll(&mut self) -> Option<Output> {
        if std::mem::take(&mut self.is_dirty) {
            let stored = self.to_bytes();
            self.out.push_back(Output::Keep(stored));
        }
        self.out.pop_front()
    }

    /// Checks the scheduler's invariants.
    ///
    /// # Panics
    /// When an invariant is broken.
    pub fn check_invariants(&self) {
        self.check_queues();
        let is_known = |run_key: &RunKey| self.runs.contains_key(run_key);
        assert!(
            self.run_numbers.values().all(is_known),
            "a number names something that is under way"
        );
    }
}

/// Helpers shared by the inputs.
impl Scheduler {
    fn create_rule(&mut self, now: Now, name: &str, version: Version, schedule: &Schedule) -> Rule {
        let mut rule = Rule {
            version,
            schedule: schedule.clone(),
            order: self.ranked(name),
            countdown: Countdown::default(),
            backoff: Streaks::default(),
            is_parallel: false,
            overflowed: None,
            behind: None,
            failures: BTreeMap::new(),
            postponed: None,
            skipped: 0,
            last_started: None,
        };
        let stored = self
            .restored
            .remove(name)
            .filter(|stored| stored.version == version);
        self.start_timer(now, &mut rule, stored);
        rule
    }

    /// Ends every backoff if a method, alias, route or device has changed. Which of them a run uses
    /// is only known while it runs.
    fn handle_edits(&mut self, program: &Program) {
        let callees = program.definitions();
        let kinds = [Kind::Method, Kind::Alias, Kind::Route, Kind::Device];
        let callees = callees.filter(|(_, it, _)| kinds.contains(&it.kind));
        let callees: Vec<Version> = callees.map(|(.., version)| version).collect();
        if callees != self.callees {
            self.callees = callees;
            for rule in self.rules.values_mut() {
                (rule.backoff, rule.is_parallel) = (Streaks::default(), false);
                rule.failures.clear();
            }
        }
    }

    /// Re-evaluates all runs and timers after a change of the boards or the program, since another
    /// board may now be first.
    fn check_all(&mut self, now: Now, ring: &mut dyn Ring) {
        let run_keys: Vec<RunKey> = self.runs.keys().cloned().collect();
        for run_key in run_keys {
            self.check_run(now, &run_key, ring);
        }
        let timers = self.rules.iter().filter(|(_, it)| it.is_timer());
        let timers: Vec<String> = timers.map(|(name, _)| name.clone()).collect();
        for name in timers {
            if let Some(notified) = self.early_progress.remove(&name) {
                self.on_progress(now, notified, ring);
            }
            self.check_timer(now, &name, ring);
        }
    }

    fn is_settled(&self, now: Now) -> bool {
        now.time >= self.started + SETTLE_TIME
    }

    fn awaits_majority(&self, now: Now) -> bool {
        !self.has_majority && now.time < self.started + MAJORITY_WAIT_MAX
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns the other boards that are online.
    fn peers(&self) -> Vec<Id> {
        Vec::from_iter(self.boards.keys().copied().filter(|id| *id != self.me))
    }

    fn acknowledge(&mut self, to: Id, number: u64) {
        let is_taken = false;
        self.send(to, wire::ScheduleMessage::Heard { number, is_taken });
    }

    fn send(&mut self, to: Id, message: wire::ScheduleMessage) {
        self.out.push_back(Output::Send(to, message));
    }
}
