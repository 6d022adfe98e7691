//! What clients of this board want of the strong keys, until they have it.
//!
//! Each wish has a number and goes to a voter. A voter passes it on to the leader, which says at
//! once that it has heard. Whoever is silent is passed over: the number sees to it that nothing
//! runs twice.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Reply, StrongReply, WriteOutcome};
use roundel_base::id::Id;
use roundel_base::item::{Item, Record};
use roundel_base::limit;
use roundel_base::strong::request::{Answer, Revision, Standing};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Ask, Body, Told, Wish};

use super::form::{Form, done};
use super::{Strong, size};
use crate::board::context::{Context, Notice, StrongPage};

/// Nobody has heard of a wish for so long: another voter is asked.
const UNHEARD_TIME: Duration = Duration::from_millis(600);
/// The leader has it and is silent for so long: it is asked again, or another one.
const SILENT_TIME: Duration = Duration::from_secs(2);
/// Entries of a board under way. The voters remember the answers to so many.
const ACTS_MAX: u64 = 1_000;
/// Everything else under way.
const READS_MAX: usize = limit::OPERATIONS_MAX;
/// Set in the numbers of wishes that are no entries: nobody has to remember their answers.
const READ: u64 = 1 << 63;
/// A start has so many numbers, so that no answer is taken for one of another start.
const START_BITS: u32 = 40;

#[derive(Debug)]
pub(super) struct Running {
    /// None: no client waits.
    call: Option<CallId>,
    form: Form,
    ask: Ask,
    to: Option<Id>,
    is_sent: bool,
    is_heard: bool,
    retry: Time,
    until: Time,
}

impl Running {
    /// The leader has the wish, and may be waiting for a change.
    fn is_watching(&self, now: Time) -> bool {
        let waits = matches!(self.ask.wish, Wish::Watch { .. } | Wish::Queue { .. });
        self.is_heard && self.until > now && waits
    }

    /// What has become of a write that nobody has answered.
    fn outcome(&self) -> Option<WriteOutcome> {
        let is_write = matches!(self.ask.wish, Wish::Act(_));
        is_write.then_some(match self.is_sent {
            true => WriteOutcome::Unknown,
            false => WriteOutcome::NotWritten,
        })
    }
}

/// Wishes under way.
#[derive(Debug, Default)]
pub(super) struct Asks {
    last_act: u64,
    last_read: u64,
    running: BTreeMap<u64, Running>,
    /// Calls that ordinary keys have as well, in case the ring has no others.
    pub(super) ordinary: BTreeMap<CallId, Call>,
}

impl Asks {
    /// The answers to all entries up to this one are here.
    fn heard(&self) -> u64 {
        let first = self.running.keys().next().filter(|number| **number < READ);
        first.map_or(self.last_act, |first| first - 1)
    }

    fn begin(&mut self, start: u64) {
        if self.last_act == 0 {
            self.last_act = start << START_BITS & !READ;
            self.last_read = self.last_act;
        }
    }

    /// A number for an entry of the leader's own, which waits for no answer.
    pub(super) fn draw(&mut self, start: u64) -> (u64, u64) {
        self.begin(start);
        let heard = self.heard();
        self.last_act += 1;
        (self.last_act, heard)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn due(&self) -> Option<Time> {
        let running = self.running.values();
        running.map(|it| it.retry.min(it.until)).min()
    }

    /// Those that wait for somebody to ask.
    fn unsent(&self) -> Vec<u64> {
        let running = self.running.iter();
        let unsent = running.filter(|(_, it)| it.to.is_none());
        unsent.map(|(number, _)| *number).collect()
    }
}

impl Strong {
    /// Has a wish come true, within that time.
    pub(super) fn wish(
        &mut self,
        cx: &mut Context,
        now: Now,
        call: Option<CallId>,
        form: Form,
        wish: Wish,
        time_max: Duration,
    ) -> Result<(), CallError> {
        if let Wish::Act(request) = &wish {
            size::check(request)?;
        }
        let asks = &mut self.asks;
        asks.begin(cx.settings.boot);
        let heard = asks.heard();
        let is_act = matches!(wish, Wish::Act(_));
        if is_act && asks.last_act - heard >= ACTS_MAX || asks.running.len() >= READS_MAX {
            return Err(CallError::unavailable(
                "the board is busy; try again in a moment",
            ));
        }
        let number = match is_act {
            true => {
                asks.last_act += 1;
                asks.last_act
            }
            false => {
                asks.last_read += 1;
                asks.last_read | READ
            }
        };
        let ask = Ask {
            board: cx.me,
            start: cx.settings.boot,
            number,
            heard,
            hops: 0,
            wish,
        };
        let running = Running {
            call,
            form,
            ask,
            to: None,
            is_sent: false,
            is_heard: false,
            retry: now.time + UNHEARD_TIME,
            until: now.time + time_max,
        };
        asks.running.insert(number, running);
        self.send_wish(cx, now, number);
        Ok(())
    }

    /// Sends a wish to a voter, another one than last time if there is one. Without any it waits.
    fn send_wish(&mut self, cx: &mut Context, now: Now, number: u64) {
        let Some(running) = self.asks.running.get(&number) else {
            return;
        };
        let last = running.to;
        let to = self.whom_to_ask(cx, last);
        let heard = self.asks.heard();
        let Some(running) = self.asks.running.get_mut(&number) else {
            return;
        };
        running.retry = now.time + UNHEARD_TIME;
        running.is_heard = false;
        running.to = to;
        let Some(to) = to else {
            return self.search(cx, now);
        };
        if let (Form::Lock(lock), Wish::Queue { .. }) = (&running.form, &running.ask.wish) {
            // Less time is left than before, and a board may have been rolled back.
            running.ask.wish = lock.wait(now, cx.has_lock_queues(), None);
        }
        running.is_sent = true;
        running.ask.heard = heard.min(number.saturating_sub(1));
        let body = Body::Ask(Box::new(running.ask.clone()));
        self.say(cx, now, to, body);
    }

    /// It is known whom to ask.
    pub(super) fn send_waiting(&mut self, cx: &mut Context, now: Now) {
        for number in self.asks.unsent() {
            self.send_wish(cx, now, number);
        }
    }

    /// What was sent to a board that is gone goes to another.
    pub(super) fn ask_others(&mut self, cx: &mut Context, now: Now, gone: &Id) {
        let running = self.asks.running.iter();
        let sent = running.filter(|(_, it)| it.to == Some(*gone));
        let sent: Vec<u64> = sent.map(|(number, _)| *number).collect();
        for number in sent {
            self.send_wish(cx, now, number);
        }
    }

    pub(super) fn wishes_late(&mut self, cx: &mut Context, now: Now) {
        let running = self.asks.running.iter();
        let due = running.filter(|(_, it)| it.retry.min(it.until) <= now.time);
        let is_overdue = due.clone().any(|(_, it)| !it.is_watching(now.time));
        let due: Vec<_> = due.map(|(number, it)| (*number, it.until)).collect();
        if is_overdue {
            self.suspect_loss(cx, now);
        }
        for (number, until) in due {
            if until > now.time {
                self.send_wish(cx, now, number);
                continue;
            }
            let Some(running) = self.asks.running.remove(&number) else {
                continue;
            };
            let error = self.why_silent(cx, running.outcome());
            self.end(cx, now, running.call, &running.form, Err(error));
        }
    }

    /// This board has left its ring.
    pub(super) fn give_up_wishes(&mut self, cx: &mut Context, now: Now) {
        for (_, running) in std::mem::take(&mut self.asks.running) {
            let reason = "this board has left its ring; bring it back with `roundel join ADDRESS`";
            let error = CallError::Unavailable {
                reason: reason.into(),
                outcome: running.outcome(),
                acks: 0,
                needed: 0,
                absent: Vec::new(),
            };
            self.end(cx, now, running.call, &running.form, Err(error));
        }
    }

    pub(super) fn wish_heard(&mut self, now: Now, number: u64) {
        if let Some(running) = self.asks.running.get_mut(&number) {
            running.is_heard = true;
            running.retry = now.time + SILENT_TIME;
        }
    }

    /// The voters have answered.
    pub(super) fn wish_told(&mut self, cx: &mut Context, now: Now, number: u64, told: Told) {
        let Some(running) = self.asks.running.remove(&number) else {
            return;
        };
        if !matches!(
            running.ask.wish,
            Wish::Read {
                may_be_old: true,
                ..
            }
        ) {
            self.recovery.end();
        }
        if let Form::Lock(wanted) = &running.form
            && let Some(next) = wanted.next(&told, now, cx.has_lock_queues())
        {
            let time_max = running.until.since(now.time);
            let form = running.form.clone();
            let again = self.wish(cx, now, running.call, form, next, time_max);
            if let Err(error) = again {
                self.end(cx, now, running.call, &running.form, Err(error));
            }
            return;
        }
        if matches!(running.form, Form::Stray) {
            return self.stray_answered(cx, now, told);
        }
        let is_ordinary = matches!(told, Told::Ordinary);
        let result = self.result(cx, &running, told);
        if !is_ordinary || !self.call_ordinary(cx, &running) {
            self.end(cx, now, running.call, &running.form, result);
        }
    }

    /// Has a call answered as ordinary keys answer it, if they know such calls.
    fn call_ordinary(&mut self, cx: &mut Context, running: &Running) -> bool {
        let Some(id) = running.call else {
            return false;
        };
        let Some(call) = self.asks.ordinary.remove(&id).map(Box::new) else {
            return false;
        };
        cx.notify(Notice::Ordinary { id, call });
        true
    }

    fn end(
        &mut self,
        cx: &mut Context,
        now: Now,
        call: Option<CallId>,
        form: &Form,
        result: Result<Reply, CallError>,
    ) {
        match form {
            Form::Inherited => {
                return match result {
                    Err(CallError::Full) => self.nothing_inherited(now),
                    result => self.inherited(cx, now, result.ok().and_then(standing_of)),
                };
            }
            Form::Stray => return self.strays.retry(now),
            Form::Scan(scan) => {
                let page = result.ok().and_then(page_of);
                return cx.notify(Notice::StrongPage { scan: *scan, page });
            }
            _ => {}
        }
        if let Some(call) = call {
            self.asks.ordinary.remove(&call);
            cx.out.answer(call, result);
        }
    }

    /// The ring has boards of an older release, to which all keys are ordinary ones.
    pub(super) fn hand_back(&mut self, cx: &mut Context, now: Now) {
        for (_, running) in std::mem::take(&mut self.asks.running) {
            if !self.call_ordinary(cx, &running) {
                let error = CallError::Invalid(
                    "a board of this ring runs a release that knows no strong keys; update it \
                     (`roundel nodes` shows the versions)"
                        .into(),
                );
                self.end(cx, now, running.call, &running.form, Err(error));
            }
        }
    }

    fn result(&self, cx: &Context, running: &Running, told: Told) -> Result<Reply, CallError> {
        let form = &running.form;
        let reply = match told {
            Told::Refused(reason) => return Err(CallError::unavailable(reason)),
            Told::NoRoom(limit) => return Err(CallError::NoRoom(limit)),
            Told::Lease(ttl_s) => {
                let lease = match form {
                    Form::Renew(lease) => *lease,
                    _ => Revision::default(),
                };
                let ttl_s = ttl_s.ok_or(CallError::Over(lease.0))?;
                StrongReply::Lease { lease, ttl_s }
            }
            Told::Ordinary => return Err(CallError::NotFound),
            Told::Turn => return Err(CallError::Internal("no lock was waited for".into())),
            Told::Seen(seen) => StrongReply::Seen(seen),
            Told::Figures(figures) => StrongReply::State(Box::new(self.view(cx, figures))),
            Told::Value { found, copies } => {
                let (value, revision) = found.ok_or(CallError::NotFound)?;
                // A read that the voters confirm is the newest, however few they are.
                let mut coverage = cx.strong_coverage(copies);
                coverage.degraded &=
                    matches!(running.ask.wish, Wish::Read { may_be_old, .. } if may_be_old);
                return Ok(Reply::Value {
                    value,
                    version: revision.into(),
                    coverage,
                });
            }
            Told::Done { answer, copies } => {
                return done(self.leader(cx), form, answer, cx.strong_coverage(copies));
            }
        };
        Ok(Reply::Strong(reply))
    }
}

/// Keys of an ended ring of which this one has others.
fn standing_of(reply: Reply) -> Option<Vec<Standing>> {
    match reply {
        Reply::Strong(StrongReply::Done {
            answer: Answer::Inherited(standing),
            ..
        }) => Some(standing),
        _ => None,
    }
}

/// Keys as a scan shows them.
fn page_of(reply: Reply) -> Option<StrongPage> {
    let Reply::Strong(StrongReply::Seen(seen)) = reply else {
        return None;
    };
    let items = seen.items.into_iter().map(|(key, value, revision)| {
        let version = revision.into();
        let record = Record { version, value };
        Item { key, record }
    });
    Some(StrongPage {
        items: items.collect(),
        ordinary: seen.ordinary,
        leased: seen.leased,
        next: seen.next,
    })
}
