//! Runs: which are waiting, which are active on this or another board, and which board takes over.
//!
//! For each run key, one run is active at a time and one more may wait; of a key's versions, only
//! the newest waits. The first board in order notifies the next two before it starts. If two boards
//! both consider themselves first, a board that sees both announcements rejects one of them.
//! `queue` bounds the run keys of a trigger, and decides which of them starts next.

mod local;
mod queue;
mod remote;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

pub(super) use self::queue::{Load, Queue, TRIGGER_RUNS_MAX};
use super::{
    MisfireReason, NOTIFIED_MAX, Ring, SETTLE_TIME, Scheduler, Split, TAKE_OVER_TIME, Wake,
};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::merge;
use roundel_base::program::delay;
use roundel_base::program::firing::{Cause, Change};
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_wire::peer::schedule as wire;

/// The timeout for the backups' acknowledgements. An offline board is detected sooner.
const ACK_TIMEOUT: Duration = Duration::from_secs(4);
/// A run that waits for another board is discarded after this.
const WAIT_TIME: Duration = Duration::from_secs(300);
/// Like `WAIT_TIME`, for a key. Its run may wait on the other board behind a full queue or the
/// longest backoff.
const KEY_WAIT_TIME: Duration = Duration::from_secs(3_900);
/// The number of finished runs that are remembered.
const RECENT_MAX: usize = 1_024;
/// The time within which all boards see the same event.
const EVENT_TIME: Duration = Duration::from_secs(10);
/// An event that the first board in order does not run passes to the next after this.
const EVENT_TIMEOUT: Duration = Duration::from_secs(3);

/// Identifies a series of runs of which only one is active at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RunKey {
    /// The name of the rule.
    pub(super) name: String,
    pub(super) kind: RunKind,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RunKind {
    Timer,
    /// A named delay. The run key's name is the delay's name after [`delay::PREFIX`].
    Delay,
    Key(Key),
    /// One change of a key, for a trigger that runs every change.
    Change(Key, Version),
    /// An event that every board sees.
    Event {
        event: String,
        board: Id,
    },
    /// An event that only this board sees.
    Own(u64),
}

impl RunKey {
    pub(super) fn timer(name: &str) -> RunKey {
        RunKey {
            name: name.to_owned(),
            kind: RunKind::Timer,
        }
    }

    pub(super) fn delay(name: &str) -> RunKey {
        RunKey {
            name: format!("{}{name}", delay::PREFIX),
            kind: RunKind::Delay,
        }
    }

    /// Returns the name of the delay, if the run is for one.
    pub(super) fn delay_name(&self) -> Option<&str> {
        self.name.strip_prefix(delay::PREFIX)
    }

    pub(super) fn for_cause(name: &str, cause: &Cause) -> RunKey {
        let kind = match cause {
            Cause::Timer { .. } => RunKind::Timer,
            Cause::Delay { .. } => RunKind::Delay,
            Cause::Written { key, .. }
            | Cause::Removed { key, .. }
            | Cause::Sweep { key, .. }
            | Cause::Expired { key, .. } => RunKind::Key(key.clone()),
            Cause::Changed { key, version, .. } => RunKind::Change(key.clone(), *version),
            Cause::Event {
                name,
                board,
                number,
            } => match board {
                Some(board) => RunKind::Event {
                    event: name.clone(),
                    board: *board,
                },
                None => RunKind::Own(*number),
            },
        };
        let name = name.to_owned();
        RunKey { name, kind }
    }

    /// Returns the stored key that the run concerns, if any.
    pub(super) fn key(&self) -> Option<&Key> {
        match &self.kind {
            RunKind::Key(key) | RunKind::Change(key, _) => Some(key),
            RunKind::Timer | RunKind::Delay | RunKind::Event { .. } | RunKind::Own(_) => None,
        }
    }
}

/// A run that has not started yet.
#[derive(Clone, Debug)]
pub(super) struct RunRequest {
    pub(super) cause: Cause,
    pub(super) hops: u8,
    pub(super) again: bool,
    /// The time at which the run became due.
    pub(super) since: Time,
    /// How late the run already was at that time.
    pub(super) late_ms: u64,
    /// Boards that cannot execute the run.
    pub(super) excluded: Vec<Id>,
    /// Boards that know of the run. If empty, all boards do.
    pub(super) notified: Vec<Id>,
    /// Another board has assigned the run to this one.
    pub(super) is_assigned: bool,
    /// No other board is notified of the run.
    pub(super) is_quiet: bool,
    /// The run does not begin before this time, because another board has blocked it.
    pub(super) not_before: Time,
}

impl RunRequest {
    pub(super) fn new(cause: Cause, hops: u8, since: Time) -> RunRequest {
        RunRequest {
            cause,
            hops,
            again: false,
            since,
            late_ms: 0,
            excluded: Vec::new(),
            notified: Vec::new(),
            is_assigned: false,
            is_quiet: false,
            not_before: Time::ZERO,
        }
    }

    fn to_wire(&self, name: &str) -> wire::Run {
        wire::Run {
            name: name.to_owned(),
            cause: self.cause.clone(),
            hops: self.hops,
            again: self.again,
        }
    }

    /// Builds the message that this run has ended or will not take place.
    fn ended_message(&self, name: &str) -> wire::ScheduleMessage {
        wire::ScheduleMessage::Ended(wire::Run {
            cause: without_value(&self.cause),
            ..self.to_wire(name)
        })
    }
}

/// The phase of an active run.
#[derive(Debug)]
enum Phase {
    /// The run is announced, and these boards have not acknowledged yet.
    Announcing { awaited: Vec<Id>, until: Time },
    Local {
        until: Time,
        /// The service could not start the run, and gets it again at `until`.
        is_postponed: bool,
    },
    /// The run is active on another board, in the given boot of that board.
    Remote {
        board: Id,
        boot: Option<u64>,
        until: Time,
    },
}

#[derive(Debug)]
struct ActiveRun {
    phase: Phase,
    request: RunRequest,
    /// This board's number for the run; 0 if another board runs it.
    number: u64,
    /// Boards that were notified of the run.
    notified: Vec<Id>,
    /// When they were last notified.
    notified_at: Time,
}

/// The active and the waiting run of one run key.
#[derive(Debug, Default)]
pub(super) struct RunState {
    active: Option<ActiveRun>,
    next: Option<RunRequest>,
    /// The position in the order of arrival. A newer version of a key inherits it.
    sequence: u64,
    /// The load that this run adds to its queue.
    load: Load,
    wake: Option<Time>,
}

impl RunState {
    /// Whether no run is active or waiting.
    pub(super) fn is_idle(&self) -> bool {
        self.active.is_none() && self.next.is_none()
    }

    /// Returns the board that executes the active run, or is about to.
    pub(super) fn runs_on(&self, me: Id) -> Option<Id> {
        self.active.as_ref().map(|active| match active.phase {
            Phase::Remote { board, .. } => board,
            Phase::Announcing { .. } | Phase::Local { .. } => me,
        })
    }
}

/// Recently finished runs, remembered because other boards may report them late.
#[derive(Debug, Default)]
pub(super) struct RecentRuns {
    causes: BTreeMap<RunKey, (Time, Cause)>,
    order: VecDeque<(Time, RunKey)>,
}

impl RecentRuns {
    /// An event has no number or version, so only its age tells it from a repetition.
    fn get(&self, now: Time, run_key: &RunKey) -> Option<&Cause> {
        let (at, cause) = self.causes.get(run_key)?;
        let is_event = matches!(run_key.kind, RunKind::Event { .. });
        (!is_event || now.since(*at) < EVENT_TIME).then_some(cause)
    }

    fn record(&mut self, now: Time, run_key: &RunKey, cause: &Cause) {
        if run_key.kind == RunKind::Delay {
            // The register of delays tracks this more accurately, and for longer.
            return;
        }
        let is_old = |at: Time| now.since(at) >= EVENT_TIME;
        while self.order.len() >= RECENT_MAX || self.order.front().is_some_and(|it| is_old(it.0)) {
            if let Some((_, run_key)) = self.order.pop_front() {
                self.causes.remove(&run_key);
            }
        }
        let before = self
            .causes
            .insert(run_key.clone(), (now, without_value(cause)));
        if before.is_some() {
            self.order.retain(|(_, it)| it != run_key);
        }
        self.order.push_back((now, run_key.clone()));
    }
}

/// Returns a cause that identifies the same run but holds no value. The version identifies a
/// change.
fn without_value(cause: &Cause) -> Cause {
    let mut cause = cause.clone();
    if let Cause::Changed { change, .. } = &mut cause {
        *change = Change::Removed;
    }
    cause
}

/// Whether a run for `one` makes a run for `other` unnecessary.
fn covers(one: &Cause, other: &Cause) -> bool {
    let version = |cause: &Cause| cause.key().map(|(_, version)| version);
    match (one, other) {
        (Cause::Timer { number: one }, Cause::Timer { number: other }) => one >= other,
        (Cause::Delay { version: one, .. }, Cause::Delay { version: other, .. }) => one >= other,
        _ => match (version(one), version(other)) {
            // Joining an earlier change into a merged value changes its version, not its timestamp.
            (Some(one), Some(other)) if one.stamp == other.stamp => merge::includes(&one, &other),
            (one, other) => one >= other,
        },
    }
}

/// This board's next step for a waiting run.
enum Decision {
    Begin,
    /// Check again at this time, or with `None`, when another run ends.
    Wait(Option<Time>),
    Discard,
    Skip(MisfireReason),
}

/// Waiting runs.
impl Scheduler {
    /// Queues a run. Every board that knows of the run calls this.
    pub(super) fn enqueue(
        &mut self,
        now: Now,
        run_key: RunKey,
        request: RunRequest,
        ring: &mut dyn Ring,
    ) {
        if !self.has_room(&run_key, &request.cause) {
            return self.overflow(now, &run_key, &request, ring);
        }
        self.leave_ready(&run_key);
        let sequence = self.next_number();
        let run = self.runs.entry(run_key.clone()).or_default();
        let active = run.active.as_ref().map(|active| &active.request.cause);
        let recent = self.recent.get(now.time, &run_key);
        let next = run.next.as_ref().map(|next| &next.cause);
        let mut known = active.into_iter().chain(recent).chain(next);
        if request.is_assigned || !known.any(|known| covers(known, &request.cause)) {
            run.next = Some(match run.next.take() {
                Some(waiting) => merge(waiting, request),
                None => {
                    run.sequence = sequence;
                    request
                }
            });
        }
        self.check_run(now, &run_key, ring);
    }

    /// Advances the runs of a run key, and those that waited for it.
    pub(super) fn check_run(&mut self, now: Now, run_key: &RunKey, ring: &mut dyn Ring) {
        let mut next = Some(run_key.clone());
        while let Some(run_key) = next {
            self.advance(now, &run_key, ring);
            let sibling = self.oldest_sibling(&run_key);
            next = sibling.or_else(|| self.next_ready(&run_key.name));
        }
        self.check_lag(now, &run_key.name);
    }

    fn advance(&mut self, now: Now, run_key: &RunKey, ring: &mut dyn Ring) {
        self.update_load(run_key);
        self.check_active(now, run_key, ring);
        self.leave_ready(run_key);
        let held_until = self.begin_next(now, run_key, ring);
        self.update_load(run_key);
        let Some(run) = self.runs.get_mut(run_key) else {
            return;
        };
        let at = match run.active.as_ref().map(|active| &active.phase) {
            Some(
                Phase::Announcing { until, .. }
                | Phase::Local { until, .. }
                | Phase::Remote { until, .. },
            ) => Some(*until),
            None => held_until,
        };
        let before = std::mem::replace(&mut run.wake, at);
        if run.is_idle() {
            self.runs.remove(run_key);
        }
        if let Some(before) = before {
            self.wakes.remove(&(before, Wake::Run(run_key.clone())));
        }
        self.wakes
            .extend(at.map(|at| (at, Wake::Run(run_key.clone()))));
    }

    /// Starts the waiting run, if this board is responsible and may start it. Returns when to check
    /// again.
    fn begin_next(&mut self, now: Now, run_key: &RunKey, ring: &mut dyn Ring) -> Option<Time> {
        let run = self.runs.get(run_key).filter(|run| run.active.is_none())?;
        let (request, sequence) = (run.next.clone()?, run.sequence);
        match self.decide(now, run_key, &request, ring) {
            Decision::Wait(until) => return until,
            Decision::Begin => {
                let is_blocked = self.adopt_earlier(run_key) || self.is_key_busy(run_key);
                if is_blocked || !self.take_slot(run_key, sequence) {
                    return None;
                }
                self.announce(now, run_key, request, ring);
            }
            Decision::Skip(reason) => self.abandon(now, run_key, &request, reason),
            Decision::Discard => {}
        }
        self.runs.get_mut(run_key)?.next = None;
        self.check_active(now, run_key, ring);
        None
    }

    /// Returns this board's rank among the boards that may execute a run.
    fn rank(
        &self,
        now: Now,
        run_key: &RunKey,
        request: &RunRequest,
        ring: &mut dyn Ring,
    ) -> Option<usize> {
        // A board that has just started has not discovered the others, and trusts the sender's
        // list.
        let order = self.order(run_key, &request.notified, !self.is_settled(now), ring);
        let mut candidates = order.iter().filter(|id| !request.excluded.contains(id));
        candidates.position(|id| *id == self.me)
    }

    fn decide(
        &self,
        now: Now,
        run_key: &RunKey,
        request: &RunRequest,
        ring: &mut dyn Ring,
    ) -> Decision {
        let rule = self.rules.get(&run_key.name);
        if rule.is_none() && !self.delays.is_current(run_key, &request.cause) {
            return Decision::Discard;
        }
        let rank = self.rank(now, run_key, request, ring);
        // A board ahead of this one may have just joined, and not know of the event or delay.
        let deadline = rank.map(|rank| request.since + EVENT_TIMEOUT * rank as u32);
        let deadline =
            deadline.filter(|_| matches!(run_key.kind, RunKind::Event { .. } | RunKind::Delay));
        let is_late = deadline.is_some_and(|until| until <= now.time);
        if !(request.is_assigned || rank == Some(0) || is_late) {
            let end = request.since + run_key.key().map_or(WAIT_TIME, |_| KEY_WAIT_TIME);
            let settled = (!self.is_settled(now)).then_some(self.started + SETTLE_TIME);
            return match end <= now.time {
                true => Decision::Discard,
                false => Decision::Wait(deadline.or(settled).or(Some(end))),
            };
        }
        let Some(rule) = rule else {
            return Decision::Begin;
        };
        let needs_majority = rule.schedule.split == Split::Majority;
        let lost = self.last_loss.filter(|_| needs_majority);
        let until = (lost.map(|lost| lost + TAKE_OVER_TIME))
            .max(rule.backoff.until(now.time, run_key.key()))
            .max(Some(request.not_before));
        match until.filter(|until| *until > now.time) {
            Some(until) => Decision::Wait(Some(until)),
            None if needs_majority && !self.has_majority => Decision::Skip(MisfireReason::Minority),
            None => Decision::Begin,
        }
    }

    /// Notifies the two backups that a run is starting on this board.
    fn announce(&mut self, now: Now, run_key: &RunKey, request: RunRequest, ring: &mut dyn Ring) {
        let is_other = |id: &Id| *id != self.me && !request.is_quiet;
        // Include boards that seem offline from here: they may be online and consider themselves
        // first.
        let mut notified = self.order(run_key, &request.notified, true, ring);
        notified.retain(|id| is_other(id) && !request.excluded.contains(id));
        // A delay is announced to the whole order, because each of those boards counts it down and
        // would start it in its turn.
        if run_key.kind != RunKind::Delay {
            notified.truncate(NOTIFIED_MAX - 1);
        }
        // Notify the excluded boards too. One that has passed the run on, or has restarted, must
        // not start the next run early.
        let is_event = matches!(run_key.kind, RunKind::Event { .. }) && !request.is_assigned;
        if !request.excluded.is_empty() && !is_event {
            let online = self.order(run_key, &[], false, ring).into_iter();
            notified.extend(online.filter(|id| is_other(id) && request.excluded.contains(id)));
        }
        let number = self.next_number();
        for id in &notified {
            self.send_begun(now, *id, number, run_key, &request);
        }
        let until = now.time + ACK_TIMEOUT;
        let mut awaited = notified.clone();
        awaited.retain(|id| !self.is_settled(now) || self.boards.contains_key(id));
        self.run_numbers.insert(number, run_key.clone());
        if let Some(run) = self.runs.get_mut(run_key) {
            run.active = Some(ActiveRun {
                phase: Phase::Announcing { awaited, until },
                request,
                number,
                notified,
                notified_at: now.time,
            });
        }
    }

    /// Skips a run, and notifies the boards that hold it as a backup.
    fn abandon(&mut self, now: Now, run_key: &RunKey, request: &RunRequest, reason: MisfireReason) {
        self.skip(&run_key.name, Some(reason));
        let mut others: Vec<Id> = request
            .notified
            .iter()
            .chain(&request.excluded)
            .copied()
            .collect();
        others.retain(|id| *id != self.me && self.boards.contains_key(id));
        for id in others {
            self.send(id, request.ended_message(&run_key.name));
        }
        if run_key.key().is_some() {
            self.recent.record(now.time, run_key, &request.cause);
        }
    }

    fn send_begun(
        &mut self,
        now: Now,
        to: Id,
        number: u64,
        run_key: &RunKey,
        request: &RunRequest,
    ) {
        let left_ms = self.left_ms(now, &run_key.name);
        let run = request.to_wire(&run_key.name);
        let begun = wire::ScheduleMessage::Begun {
            number,
            run,
            left_ms,
        };
        self.send(to, begun);
    }
}

/// Merges two requests for a run key into one, with the newer cause and the obligations of both.
fn merge(waiting: RunRequest, new: RunRequest) -> RunRequest {
    let (older, mut newer) = match covers(&new.cause, &waiting.cause) {
        true => (waiting, new),
        false => (new, waiting),
    };
    // Keep the assignment, because the board that passed on the older request is waiting for it to
    // end.
    if older.is_assigned && !older.is_quiet && !newer.is_assigned {
        (newer.is_assigned, newer.excluded) = (true, older.excluded);
    }
    // Boards that know only the older request cannot run this one, and are notified when it runs.
    for id in older.notified {
        if !newer.notified.is_empty()
            && !newer.notified.contains(&id)
            && !newer.excluded.contains(&id)
        {
            newer.excluded.push(id);
        }
    }
    newer
}
