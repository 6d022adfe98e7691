//! Runs: what waits, what goes on here or there, and who takes over.
//!
//! Of each subject one run goes on at a time, and one more may wait: of a key's versions only the
//! newest. The first in order tells the next two before it begins. Whoever hears of the same run
//! from two boards that both think themselves first says so to one of them.

mod here;
mod there;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::{
    Defined, Duties, Mishap, OCCASIONS_MAX, Ring, SETTLE_TIME, Split, TAKE_OVER_TIME, TOLD_MAX,
    Wake,
};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::occasion::Cause;
use roundel_base::time::{Now, Time};
use roundel_wire::peer::duty as wire;

/// The next two say within this that they have heard, or are not waited for: a board that is gone
/// is found out sooner.
const HEARD_TIME: Duration = Duration::from_secs(4);
/// What waits for another board is forgotten after this.
const WAIT_TIME: Duration = Duration::from_secs(300);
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
    Key(Key),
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

    fn of(run: &wire::Run) -> Subject {
        let of = match &run.cause {
            Cause::Timer { .. } => Of::Timer,
            Cause::Written { key, .. } | Cause::Removed { key, .. } | Cause::Sweep { key, .. } => {
                Of::Key(key.clone())
            }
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
        let name = run.name.clone();
        Subject { name, of }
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
}

/// A run under way.
#[derive(Debug)]
enum Begun {
    /// These are to hear of it first.
    Telling {
        waits: Vec<Id>,
        until: Time,
    },
    Here {
        until: Time,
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
}

/// What there is to know of a subject.
#[derive(Debug, Default)]
pub(super) struct Run {
    going: Option<Going>,
    next: Option<Wish>,
    /// Why the next has to wait.
    held_until: Option<Time>,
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
        let is_old = |at: Time| now.since(at) >= EVENT_TIME;
        while self.order.len() >= OCCASIONS_MAX || self.order.front().is_some_and(|it| is_old(it.0))
        {
            if let Some((_, subject)) = self.order.pop_front() {
                self.causes.remove(&subject);
            }
        }
        let before = self.causes.insert(subject.clone(), cause.clone());
        if before.is_some() {
            self.order.retain(|(_, it)| it != subject);
        }
        self.order.push_back((now, subject.clone()));
    }
}

/// Whoever has run the one need not run the other.
fn covers(one: &Cause, other: &Cause) -> bool {
    let version = |cause: &Cause| match cause {
        Cause::Written { version, .. }
        | Cause::Removed { version, .. }
        | Cause::Sweep { version, .. } => Some(*version),
        Cause::Timer { .. } | Cause::Event { .. } => None,
    };
    match (one, other) {
        (Cause::Timer { number: one }, Cause::Timer { number: other }) => one >= other,
        _ => version(one) >= version(other),
    }
}

/// What waits.
impl Duties {
    /// Something is to run. Every board that knows of it comes here.
    pub(super) fn want(&mut self, now: Now, subject: Subject, wish: Wish, ring: &mut dyn Ring) {
        if self.runs.len() >= OCCASIONS_MAX && !self.runs.contains_key(&subject) {
            return self.skip(&subject.name, Some(Mishap::Full));
        }
        let run = self.runs.entry(subject.clone()).or_default();
        let going = run.going.as_ref().map(|going| &going.wish.cause);
        let past = self.past.get(&subject);
        let next = run.next.as_ref().map(|next| &next.cause);
        let mut known = going.into_iter().chain(past).chain(next);
        if wish.is_assigned || !known.any(|known| covers(known, &wish.cause)) {
            run.next = Some(wish);
        }
        self.look_at(now, &subject, ring);
    }

    /// Does what there is to do about a subject.
    pub(super) fn look_at(&mut self, now: Now, subject: &Subject, ring: &mut dyn Ring) {
        self.look_at_going(now, subject, ring);
        self.begin_next(now, subject, ring);
        let Some(run) = self.runs.get_mut(subject) else {
            return;
        };
        let at = match (&run.going, &run.next) {
            (Some(going), _) => match going.begun {
                Begun::Telling { until, .. }
                | Begun::Here { until }
                | Begun::There { until, .. } => until,
            },
            (None, Some(next)) => run.held_until.unwrap_or(next.since + WAIT_TIME),
            (None, None) => {
                let wake = run.wake;
                self.runs.remove(subject);
                return self.unwake(wake, subject);
            }
        };
        let before = run.wake.replace(at);
        if before != Some(at) {
            self.unwake(before, subject);
        }
        self.wakes.insert((at, Wake::Run(subject.clone())));
    }

    fn unwake(&mut self, at: Option<Time>, subject: &Subject) {
        if let Some(at) = at {
            self.wakes.remove(&(at, Wake::Run(subject.clone())));
        }
    }

    /// Tells the next two, if this board is to run what waits.
    fn begin_next(&mut self, now: Now, subject: &Subject, ring: &mut dyn Ring) {
        let run = self.runs.get(subject).filter(|run| run.going.is_none());
        let Some(wish) = run.and_then(|run| run.next.clone()) else {
            return;
        };
        // A board that has just started has not found the others, and believes who told it.
        let mut order = self.order(subject, (&wish.told, !self.is_settled(now)), ring);
        order.retain(|id| !wish.without.contains(id));
        let rank = order.iter().position(|id| *id == self.me);
        // Whoever is before this board may not have seen the event, as it has just come.
        let patience = rank.map(|rank| wish.since + EVENT_PATIENCE * rank as u32);
        let patience = patience.filter(|_| matches!(subject.of, Of::Event { .. }));
        let is_late = patience.is_some_and(|until| until <= now.time);
        let is_mine = wish.is_assigned || rank == Some(0) || is_late;
        let held = self.defined.get(&subject.name).map(|it| self.held(now, it));
        let (settled, is_settled) = (self.began + SETTLE_TIME, self.is_settled(now));
        let Some(run) = self.runs.get_mut(subject) else {
            return;
        };
        run.held_until = None;
        match held {
            None => return run.next = None,
            _ if !is_mine => {
                run.next.take_if(|next| next.since + WAIT_TIME <= now.time);
                run.held_until = patience.or((!is_settled).then_some(settled));
                return;
            }
            Some(Err(())) => {
                run.next = None;
                return self.skip(&subject.name, Some(Mishap::Minority));
            }
            Some(Ok(Some(until))) => return run.held_until = Some(until),
            Some(Ok(None)) => run.next = None,
        }
        if !wish.told.is_empty() {
            // One that is not seen here may be there, and think itself first.
            order = self.order(subject, (&wish.told, true), ring);
            order.retain(|id| !wish.without.contains(id));
        }
        let others = order
            .into_iter()
            .filter(|id| *id != self.me && !wish.is_quiet);
        let told: Vec<Id> = others.take(TOLD_MAX - 1).collect();
        let number = self.draw();
        for id in &told {
            self.tell_begun(now, *id, number, subject, &wish);
        }
        let until = now.time + HEARD_TIME;
        let mut waits = told.clone();
        waits.retain(|id| !is_settled || self.boards.contains_key(id));
        self.numbers.insert(number, subject.clone());
        if let Some(run) = self.runs.get_mut(subject) {
            run.going = Some(Going {
                begun: Begun::Telling { waits, until },
                wish,
                number,
                told,
            });
        }
        self.look_at_going(now, subject, ring);
    }

    /// A run of this definition may begin now, or has to wait until then; an error: not here.
    fn held(&self, now: Now, defined: &Defined) -> Result<Option<Time>, ()> {
        let is_shared = defined.duty.split != Split::Majority;
        let lost = self
            .lost
            .filter(|_| !is_shared)
            .map(|lost| lost + TAKE_OVER_TIME);
        let until = lost
            .max(defined.held_until)
            .filter(|until| *until > now.time);
        match is_shared || self.has_majority || until.is_some() {
            true => Ok(until),
            false => Err(()),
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
