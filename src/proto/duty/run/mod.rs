//! Runs: what waits, what goes on here or there, and who takes over.
//!
//! Of each subject one run goes on at a time, and one more may wait: of a key's versions only the
//! newest. The first in order tells the next two before it begins. Whoever hears of the same run
//! from two boards that both think themselves first says so to one of them. `queue` bounds the
//! subjects of a trigger, and decides which of them begins next.

mod here;
mod queue;
mod there;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

pub(super) use self::queue::{Load, Queue, TRIGGER_RUNS_MAX};
use super::{Duties, Mishap, Ring, SETTLE_TIME, Split, TAKE_OVER_TIME, TOLD_MAX, Wake};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::delay;
use roundel_base::program::occasion::{Cause, Change};
use roundel_base::time::{Now, Time};
use roundel_base::version::Version;
use roundel_wire::peer::duty as wire;

/// The next two say within this that they have heard, or are not waited for: a board that is gone
/// is found out sooner.
const HEARD_TIME: Duration = Duration::from_secs(4);
/// What waits for another board is forgotten after this.
const WAIT_TIME: Duration = Duration::from_secs(300);
/// The same for a key, which may wait there for a full queue or for the longest back-off.
const KEY_WAIT_TIME: Duration = Duration::from_secs(3_900);
/// Runs that are remembered after their end.
const PAST_MAX: usize = 1_024;
/// Boards hear of the same event within this.
const EVENT_TIME: Duration = Duration::from_secs(10);
/// An event that the first in order does not run goes to the next after this.
const EVENT_PATIENCE: Duration = Duration::from_secs(3);

/// Of what one run goes on at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    /// The definition.
    pub(super) name: String,
    pub(super) of: Of,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Of {
    Timer,
    /// A named delay. The subject's name is that name after [`delay::PREFIX`].
    Delay,
    Key(Key),
    /// One change of a key, for a trigger that runs every change.
    Change(Key, Version),
    /// Every board sees it.
    Event {
        event: String,
        board: Id,
    },
    /// This board alone sees it.
    Own(u64),
}

impl Subject {
    pub(super) fn timer(name: &str) -> Subject {
        Subject {
            name: name.to_owned(),
            of: Of::Timer,
        }
    }

    pub(super) fn delay(name: &str) -> Subject {
        Subject {
            name: format!("{}{name}", delay::PREFIX),
            of: Of::Delay,
        }
    }

    /// The name of the delay that it is about.
    pub(super) fn delay_name(&self) -> Option<&str> {
        self.name.strip_prefix(delay::PREFIX)
    }

    pub(super) fn of(name: &str, cause: &Cause) -> Subject {
        let of = match cause {
            Cause::Timer { .. } => Of::Timer,
            Cause::Delay { .. } => Of::Delay,
            Cause::Written { key, .. }
            | Cause::Removed { key, .. }
            | Cause::Sweep { key, .. }
            | Cause::Expired { key, .. } => Of::Key(key.clone()),
            Cause::Changed { key, version, .. } => Of::Change(key.clone(), *version),
            Cause::Event {
                name,
                board,
                number,
            } => match board {
                Some(board) => Of::Event {
                    event: name.clone(),
                    board: *board,
                },
                None => Of::Own(*number),
            },
        };
        let name = name.to_owned();
        Subject { name, of }
    }

    /// The key that it is about.
    pub(super) fn key(&self) -> Option<&Key> {
        match &self.of {
            Of::Key(key) | Of::Change(key, _) => Some(key),
            Of::Timer | Of::Delay | Of::Event { .. } | Of::Own(_) => None,
        }
    }
}

/// A run that is to come.
#[derive(Clone, Debug)]
pub(super) struct Wish {
    pub(super) cause: Cause,
    pub(super) hops: u8,
    pub(super) again: bool,
    /// It is due since then.
    pub(super) since: Time,
    /// It was late by this already.
    pub(super) late_ms: u64,
    /// Boards that cannot run it.
    pub(super) without: Vec<Id>,
    /// Boards that know of it; nobody: all do.
    pub(super) told: Vec<Id>,
    /// Another board left it to this one.
    pub(super) is_assigned: bool,
    /// Nobody else is told.
    pub(super) is_quiet: bool,
    /// The run does not begin before this time, because another board has blocked it.
    pub(super) not_before: Time,
}

impl Wish {
    pub(super) fn new(cause: Cause, hops: u8, since: Time) -> Wish {
        Wish {
            cause,
            hops,
            again: false,
            since,
            late_ms: 0,
            without: Vec::new(),
            told: Vec::new(),
            is_assigned: false,
            is_quiet: false,
            not_before: Time::ZERO,
        }
    }

    fn told(&self, name: &str) -> wire::Run {
        wire::Run {
            name: name.to_owned(),
            cause: self.cause.clone(),
            hops: self.hops,
            again: self.again,
        }
    }

    /// The message that this run has ended, or will not take place.
    fn ended(&self, name: &str) -> wire::Duty {
        wire::Duty::Ended(wire::Run {
            cause: without_value(&self.cause),
            ..self.told(name)
        })
    }
}

/// A run under way.
#[derive(Debug)]
enum Begun {
    /// These are to hear of it first.
    Telling { waits: Vec<Id>, until: Time },
    Here {
        until: Time,
        /// The service could not begin it, and gets it again at `until`.
        is_postponed: bool,
    },
    /// On that board, in that start of it.
    There {
        board: Id,
        start: Option<u64>,
        until: Time,
    },
}

#[derive(Debug)]
struct Going {
    begun: Begun,
    wish: Wish,
    /// Of this board; 0 where another runs it.
    number: u64,
    /// Boards that know of it.
    told: Vec<Id>,
    /// When they were last told.
    told_at: Time,
}

/// What there is to know of a subject.
#[derive(Debug, Default)]
pub(super) struct Run {
    going: Option<Going>,
    next: Option<Wish>,
    /// Its place in the order of arrival. A newer version of a key inherits it.
    place: u64,
    /// The load that this run adds to its queue.
    load: Load,
    wake: Option<Time>,
}

impl Run {
    /// Nothing goes on or waits.
    pub(super) fn is_idle(&self) -> bool {
        self.going.is_none() && self.next.is_none()
    }

    /// The board that runs it, or is about to.
    pub(super) fn runs_on(&self, me: Id) -> Option<Id> {
        self.going.as_ref().map(|going| match going.begun {
            Begun::There { board, .. } => board,
            Begun::Telling { .. } | Begun::Here { .. } => me,
        })
    }
}

/// What was over lately: others may tell of it late.
#[derive(Debug, Default)]
pub(super) struct Past {
    causes: BTreeMap<Subject, Cause>,
    order: VecDeque<(Time, Subject)>,
}

impl Past {
    fn get(&self, subject: &Subject) -> Option<&Cause> {
        self.causes.get(subject)
    }

    fn note(&mut self, now: Time, subject: &Subject, cause: &Cause) {
        if subject.of == Of::Delay {
            // The register of delays knows better, and for longer.
            return;
        }
        let is_old = |at: Time| now.since(at) >= EVENT_TIME;
        while self.order.len() >= PAST_MAX || self.order.front().is_some_and(|it| is_old(it.0)) {
            if let Some((_, subject)) = self.order.pop_front() {
                self.causes.remove(&subject);
            }
        }
        let before = self.causes.insert(subject.clone(), without_value(cause));
        if before.is_some() {
            self.order.retain(|(_, it)| it != subject);
        }
        self.order.push_back((now, subject.clone()));
    }
}

/// A cause that names the same run and holds no value: a change is known by its version.
fn without_value(cause: &Cause) -> Cause {
    let mut cause = cause.clone();
    if let Cause::Changed { change, .. } = &mut cause {
        *change = Change::Removed;
    }
    cause
}

/// Whoever has run the one need not run the other.
fn covers(one: &Cause, other: &Cause) -> bool {
    let version = |cause: &Cause| cause.key().map(|(_, version)| version);
    match (one, other) {
        (Cause::Timer { number: one }, Cause::Timer { number: other }) => one >= other,
        (Cause::Delay { version: one, .. }, Cause::Delay { version: other, .. }) => one >= other,
        _ => version(one) >= version(other),
    }
}

/// This board's next step for a waiting run.
enum Verdict {
    Begin,
    /// Look again at this time; none: when another run ends.
    Wait(Option<Time>),
    Forget,
    Skip(Mishap),
}

/// What waits.
impl Duties {
    /// Something is to run. Every board that knows of it comes here.
    pub(super) fn want(&mut self, now: Now, subject: Subject, wish: Wish, ring: &mut dyn Ring) {
        if !self.has_room(&subject, &wish.cause) {
            return self.overflow(now, &subject, &wish, ring);
        }
        self.leave_ready(&subject);
        let place = self.draw();
        let run = self.runs.entry(subject.clone()).or_default();
        let going = run.going.as_ref().map(|going| &going.wish.cause);
        let past = self.past.get(&subject);
        let next = run.next.as_ref().map(|next| &next.cause);
        let mut known = going.into_iter().chain(past).chain(next);
        if wish.is_assigned || !known.any(|known| covers(known, &wish.cause)) {
            run.next = Some(match run.next.take() {
                Some(waiting) => merge(waiting, wish),
                None => {
                    run.place = place;
                    wish
                }
            });
        }
        self.look_at(now, &subject, ring);
    }

    /// Does what there is to do about a subject, and about those that waited for it.
    pub(super) fn look_at(&mut self, now: Now, subject: &Subject, ring: &mut dyn Ring) {
        let mut next = Some(subject.clone());
        while let Some(subject) = next {
            self.advance(now, &subject, ring);
            let sibling = self.oldest_sibling(&subject);
            next = sibling.or_else(|| self.next_ready(&subject.name));
        }
    }

    fn advance(&mut self, now: Now, subject: &Subject, ring: &mut dyn Ring) {
        self.charge(subject);
        self.look_at_going(now, subject, ring);
        self.leave_ready(subject);
        let held_until = self.begin_next(now, subject, ring);
        self.charge(subject);
        let Some(run) = self.runs.get_mut(subject) else {
            return;
        };
        let at = match run.going.as_ref().map(|going| &going.begun) {
            Some(
                Begun::Telling { until, .. }
                | Begun::Here { until, .. }
                | Begun::There { until, .. },
            ) => Some(*until),
            None => held_until,
        };
        let before = std::mem::replace(&mut run.wake, at);
        if run.is_idle() {
            self.runs.remove(subject);
        }
        if let Some(before) = before {
            self.wakes.remove(&(before, Wake::Run(subject.clone())));
        }
        self.wakes
            .extend(at.map(|at| (at, Wake::Run(subject.clone()))));
    }

    /// Begins the run that waits, if this board is to and may. Returns when to look again.
    fn begin_next(&mut self, now: Now, subject: &Subject, ring: &mut dyn Ring) -> Option<Time> {
        let run = self.runs.get(subject).filter(|run| run.going.is_none())?;
        let (wish, place) = (run.next.clone()?, run.place);
        match self.judge(now, subject, &wish, ring) {
            Verdict::Wait(until) => return until,
            Verdict::Begin => {
                let is_blocked = self.adopt_earlier(subject) || self.is_key_busy(subject);
                if is_blocked || !self.take_slot(subject, place) {
                    return None;
                }
                self.announce(now, subject, wish, ring);
            }
            Verdict::Skip(mishap) => self.abandon(now, subject, &wish, mishap),
            Verdict::Forget => {}
        }
        self.runs.get_mut(subject)?.next = None;
        self.look_at_going(now, subject, ring);
        None
    }

    /// This board's place among those that may run something.
    fn rank(&self, now: Now, subject: &Subject, wish: &Wish, ring: &mut dyn Ring) -> Option<usize> {
        // A board that has just started has not found the others, and believes who told it.
        let order = self.order(subject, &wish.told, !self.is_settled(now), ring);
        let mut able = order.iter().filter(|id| !wish.without.contains(id));
        able.position(|id| *id == self.me)
    }

    fn judge(&self, now: Now, subject: &Subject, wish: &Wish, ring: &mut dyn Ring) -> Verdict {
        let defined = self.defined.get(&subject.name);
        if defined.is_none() && !self.delays.is_current(subject, &wish.cause) {
            return Verdict::Forget;
        }
        let rank = self.rank(now, subject, wish, ring);
        // Whoever is before this board may have just come, and not know of the event or delay.
        let patience = rank.map(|rank| wish.since + EVENT_PATIENCE * rank as u32);
        let patience = patience.filter(|_| matches!(subject.of, Of::Event { .. } | Of::Delay));
        let is_late = patience.is_some_and(|until| until <= now.time);
        if !(wish.is_assigned || rank == Some(0) || is_late) {
            let end = wish.since + subject.key().map_or(WAIT_TIME, |_| KEY_WAIT_TIME);
            let settled = (!self.is_settled(now)).then_some(self.began + SETTLE_TIME);
            return match end <= now.time {
                true => Verdict::Forget,
                false => Verdict::Wait(patience.or(settled).or(Some(end))),
            };
        }
        let Some(defined) = defined else {
            return Verdict::Begin;
        };
        let needs_majority = defined.duty.split == Split::Majority;
        let lost = self.lost.filter(|_| needs_majority);
        let until = (lost.map(|lost| lost + TAKE_OVER_TIME))
            .max(defined.backoff.until(now.time, subject.key()))
            .max(Some(wish.not_before));
        match until.filter(|until| *until > now.time) {
            Some(until) => Verdict::Wait(Some(until)),
            None if needs_majority && !self.has_majority => Verdict::Skip(Mishap::Minority),
            None => Verdict::Begin,
        }
    }

    /// Tells the next two that a run begins here.
    fn announce(&mut self, now: Now, subject: &Subject, wish: Wish, ring: &mut dyn Ring) {
        let is_other = |id: &Id| *id != self.me && !wish.is_quiet;
        // One that is not seen here may be there, and think itself first.
        let mut told = self.order(subject, &wish.told, true, ring);
        told.retain(|id| is_other(id) && !wish.without.contains(id));
        // All boards of the order count down a delay, and would begin it in their turn.
        if subject.of != Of::Delay {
            told.truncate(TOLD_MAX - 1);
        }
        // A board that has passed the run on, or has restarted, must not begin the next one early.
        let is_event = matches!(subject.of, Of::Event { .. }) && !wish.is_assigned;
        if !wish.without.is_empty() && !is_event {
            let online = self.order(subject, &[], false, ring).into_iter();
            told.extend(online.filter(|id| is_other(id) && wish.without.contains(id)));
        }
        let number = self.draw();
        for id in &told {
            self.tell_begun(now, *id, number, subject, &wish);
        }
        let until = now.time + HEARD_TIME;
        let mut waits = told.clone();
        waits.retain(|id| !self.is_settled(now) || self.boards.contains_key(id));
        self.numbers.insert(number, subject.clone());
        if let Some(run) = self.runs.get_mut(subject) {
            run.going = Some(Going {
                begun: Begun::Telling { waits, until },
                wish,
                number,
                told,
                told_at: now.time,
            });
        }
    }

    /// Skips a run, and tells the boards that keep it as a backup.
    fn abandon(&mut self, now: Now, subject: &Subject, wish: &Wish, mishap: Mishap) {
        self.skip(&subject.name, Some(mishap));
        let mut others: Vec<Id> = wish.told.iter().chain(&wish.without).copied().collect();
        others.retain(|id| *id != self.me && self.boards.contains_key(id));
        for id in others {
            self.send(id, wish.ended(&subject.name));
        }
        if subject.key().is_some() {
            self.past.note(now.time, subject, &wish.cause);
        }
    }

    fn tell_begun(&mut self, now: Now, to: Id, number: u64, subject: &Subject, wish: &Wish) {
        let left_ms = self.left_ms(now, &subject.name);
        let run = wish.told(&subject.name);
        let begun = wire::Duty::Begun {
            number,
            run,
            left_ms,
        };
        self.send(to, begun);
    }
}

/// The one run that stands for two of a subject: the newer cause, and the duty of either.
fn merge(waiting: Wish, new: Wish) -> Wish {
    let (older, mut newer) = match covers(&new.cause, &waiting.cause) {
        true => (waiting, new),
        false => (new, waiting),
    };
    // The board that has passed the older one on waits for its end.
    if older.is_assigned && !older.is_quiet && !newer.is_assigned {
        (newer.is_assigned, newer.without) = (true, older.without);
    }
    // Boards that know only the older one cannot run this, and are told when it runs.
    for id in older.told {
        if !newer.told.is_empty() && !newer.told.contains(&id) && !newer.without.contains(&id) {
            newer.without.push(id);
        }
    }
    newer
}
