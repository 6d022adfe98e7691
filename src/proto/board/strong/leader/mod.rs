//! The leader: it has entries decided, answers from memory, and ends leases.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::strong::capacity::Usage;
use roundel_base::strong::request::{Call, Request, Revision};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Ask, Body, Figures, Told, Wish};

use super::asked::Asked;
use super::queue::Queues;
use super::refusal::Refusal;
use super::room::{self, Admission, Room};
use super::term::Terms;
use super::voter::{Ran, Voter};
use super::{Strong, size};
use crate::board::context::{Context, Notice};
use crate::consensus::state::Term;

/// Whoever asked is told that the leader has it, unless the answer comes before then.
const HEARD_TIME: Duration = Duration::from_millis(150);
/// Boards that watch. One more takes the place of the one that has waited for longest.
const WATCHES_MAX: usize = 4_096;
/// Calls that wait for room. One more is dropped, and its board sends it again.
const DEFERRED_MAX: usize = 4_096;

/// A call, and the board that passed it on. Where that takes long its board asks another voter as
/// well. Each of them has to hear of it: who hears nothing takes the leader to be gone.
type Passed = ((Id, u64), Id);

#[derive(Debug)]
struct Watch {
    asked: Asked,
    until: Time,
}

/// What a leader has under way.
#[derive(Debug, Default)]
pub(super) struct Lead {
    /// Wishes that wait until this leader is ready.
    pub(super) early: Vec<Asked>,
    /// It knows what was decided before, has the ordinary items of such names, and is not the only
    /// voter of a ring of several.
    pub(super) is_ready: bool,
    pub(super) began: Time,
    /// Entries that are not decided, by the calls that they are and by who passed those on.
    acts: BTreeMap<Passed, Asked>,
    /// Calls that wait until it is known whether there is room for them.
    deferred: BTreeMap<Passed, Asked>,
    pub(super) room: Room,
    pub(super) queues: Queues,
    /// What waits for the word that this board still leads.
    reads: BTreeMap<u64, Asked>,
    last_read: u64,
    watches: Vec<Watch>,
    /// Those who were told nothing yet, and when they will be, in that order.
    silent: BTreeSet<Passed>,
    word_due: VecDeque<(Time, Passed)>,
    pub(super) terms: Terms,
    /// Renewals that the log has to have before they are answered.
    renewals: BTreeMap<u64, Asked>,
    /// This board's calls that end leases which ran out, until they are applied.
    expiries: BTreeSet<u64>,
    /// A scan for ordinary items is under way.
    pub(super) adopting: bool,
    /// One that failed begins again then.
    pub(super) adopt_again: Option<Time>,
    /// The place in the log of the voters that everybody was told of.
    pub(super) told: Option<u64>,
    /// The boards that were told, each with its start count and standing at that time.
    pub(super) informed: BTreeMap<Id, (Option<u64>, Option<Standing>)>,
    /// Boards may have joined or restarted since `informed` was updated.
    pub(super) may_have_uninformed: bool,
    /// Boards that run a release without strong keys. They get no vote.
    pub(super) older: BTreeSet<Id>,
    /// The voters are looked at again.
    pub(super) tend: Option<Time>,
    /// Boards that cannot vote now, and when they are asked again.
    pub(super) unable: BTreeMap<Id, Time>,
}

impl Lead {
    pub(super) fn begin(now: Time) -> Self {
        Lead {
            tend: Some(now),
            began: now,
            ..Lead::default()
        }
    }

    pub(super) fn due(&self) -> Option<Time> {
        let lease = self.terms.due();
        let watch = self.watches.iter().map(|watch| watch.until).min();
        let own = [self.tend, self.adopt_again, self.queues.due()]
            .into_iter()
            .flatten();
        let word = self.word_due.front().map(|(due, _)| *due);
        lease.into_iter().chain(watch).chain(own).chain(word).min()
    }

    /// A call is to be decided already.
    pub(super) fn has_act(&self, caller: (Id, u64)) -> bool {
        let mut acts = self.acts.range((caller, Id::ZERO)..);
        acts.next().is_some_and(|((known, _), _)| *known == caller)
    }

    /// Proposes a request, or its refusal. False: that cannot be decided before earlier entries are
    /// applied.
    fn propose(&mut self, voter: &mut Voter, ask: &Ask, request: &Request) -> bool {
        let refuse = |refusal: Refusal| (refusal.replace(request), Usage::default());
        let (request, growth) = match self.room.admit(&voter.state, request) {
            Admission::Undecided => return false,
            Admission::Exceeds(limit) => refuse(Refusal::NoRoom(limit)),
            Admission::Fits(growth) => match self.queues.admit((ask.board, ask.number), request) {
                true => (request.clone(), growth),
                false => refuse(Refusal::OutOfTurn),
            },
        };
        let call = Call {
            board: ask.board,
            start: ask.start,
            number: ask.number,
            heard: ask.heard,
            request,
        };
        if let Some(index) = voter.group.act(encode(&call)) {
            self.room.proposed(index, growth);
        }
        true
    }

    /// Removes one of the copies of a call that has run.
    fn take_act(&mut self, caller: (Id, u64)) -> Option<Asked> {
        let (passed, _) = self.acts.range((caller, Id::ZERO)..).next()?;
        let passed = Some(*passed).filter(|(known, _)| *known == caller)?;
        self.acts.remove(&passed)
    }

    /// Everything that somebody waits for, when another board leads.
    pub(super) fn into_asked(self) -> impl Iterator<Item = Asked> {
        let watches = self.watches.into_iter().map(|watch| watch.asked);
        let early = self.early.into_iter();
        let waiting = self.acts.into_values().chain(self.reads.into_values());
        let waiting = waiting.chain(self.renewals.into_values());
        let waiting = waiting.chain(self.deferred.into_values());
        let queued = self.queues.into_asked();
        queued.chain(early).chain(waiting).chain(watches)
    }
}

impl Strong {
    /// Has a wish come true: this board leads.
    pub(super) fn lead_wish(&mut self, cx: &mut Context, now: Now, from: Id, ask: Ask) {
        let (Some(voter), Some(lead)) = (&mut self.voter, &mut self.lead) else {
            return;
        };
        let (board, number) = (ask.board, ask.number);
        let asked = Asked { from, ask };
        if !lead.is_ready || self.pause.is_begun() {
            lead.early.push(asked);
        } else if let Wish::Act(request) = &asked.ask.wish {
            if voter.state.is_past(board, asked.ask.start) {
                let told = Told::Refused("the board has started again since; try again".into());
                return self.tell(cx, now, from, (board, number), told);
            }
            if voter.state.answer(board, number).is_some() {
                let told = outcome(voter, &asked.ask, voter.group.decided());
                return self.tell(cx, now, from, (board, number), told);
            }
            // A board of an older release passes requests on unchecked.
            if let Err(error) = size::check(request) {
                let told = Told::Refused(error.to_string());
                return self.tell(cx, now, from, (board, number), told);
            }
            let passed = ((board, number), from);
            if lead.has_act((board, number)) || lead.propose(voter, &asked.ask, request) {
                lead.acts.insert(passed, asked);
            } else if lead.deferred.len() < DEFERRED_MAX {
                lead.deferred.insert(passed, asked);
            }
        } else {
            lead.last_read += 1;
            lead.reads.insert(lead.last_read, asked);
            voter.group.read(lead.last_read);
        }
        let passed = ((board, number), from);
        lead.silent.insert(passed);
        lead.word_due.push_back((now.time + HEARD_TIME, passed));
    }

    /// A wish was answered.
    pub(super) fn no_longer_silent(&mut self, caller: (Id, u64), to: Id) {
        if let Some(lead) = &mut self.lead {
            lead.silent.remove(&(caller, to));
        }
    }

    fn say_heard(&mut self, cx: &mut Context, now: Now) {
        while let Some(lead) = &mut self.lead
            && let Some((due, passed)) = lead.word_due.front().copied()
            && due <= now.time
        {
            lead.word_due.pop_front();
            if lead.silent.remove(&passed) {
                let ((board, number), to) = passed;
                self.say(cx, now, to, Body::Heard { board, number });
            }
        }
    }

    /// Everything decided up to here was asked for: what waits for that is answered from memory.
    pub(super) fn read_confirmed(&mut self, cx: &mut Context, now: Now, read: u64) {
        let (Some(voter), Some(lead)) = (&mut self.voter, &mut self.lead) else {
            return;
        };
        let Some(asked) = lead.reads.remove(&read) else {
            return;
        };
        let copies = voter.group.log().voters().0.now.len().div_ceil(2) as u8;
        let told = match &asked.ask.wish {
            Wish::Act(_) => return,
            Wish::Queue { .. } => return self.join_queue(cx, now, asked),
            Wish::Read { key, .. } => value(voter, key, copies),
            Wish::Renew(lease) => {
                let ttl_s = voter.state.lease(*lease);
                let ttl_s = ttl_s.filter(|_| !lead.terms.is_ending(lease));
                let has_passed = lead.terms.has_passed(lease);
                if let Some(ttl_s) = ttl_s {
                    lead.terms.run(now.time, *lease, Term::new(ttl_s));
                }
                if ttl_s.is_some() && has_passed {
                    let request = Request::Pass(vec![(*lease, 0)]);
                    if let Some(number) = self.enter(cx, request)
                        && let Some(lead) = &mut self.lead
                    {
                        lead.renewals.insert(number, asked);
                    }
                    return;
                }
                Told::Lease(ttl_s)
            }
            Wish::Figures => Told::Figures(figures(voter)),
            Wish::Watch {
                prefix,
                since,
                after,
                wait_ms,
            } => {
                let bytes_max = limit::PAGE_BYTES_MAX;
                let seen = match after {
                    Some(_) => voter.state.page(prefix, after.as_ref(), bytes_max),
                    None => voter.state.changes(prefix, *since, bytes_max),
                };
                if !seen.whole && seen.items.is_empty() && *wait_ms > 0 {
                    let until = now.time + Duration::from_millis((*wait_ms).into());
                    if lead.watches.len() >= WATCHES_MAX {
                        lead.watches.remove(0);
                    }
                    lead.watches.push(Watch { asked, until });
                    return;
                }
                Told::Seen(seen)
            }
        };
        let Asked { from, ask } = asked;
        self.tell(cx, now, from, (ask.board, ask.number), told);
    }

    /// These calls have run.
    pub(super) fn acts_ran(&mut self, cx: &mut Context, now: Now, ran: &[Ran]) {
        let (Some(voter), Some(lead), Some(last)) = (&self.voter, &mut self.lead, ran.last())
        else {
            return;
        };
        lead.room.applied(last.place);
        let mut told = Vec::new();
        let epoch = self.card.note.epoch;
        for call in ran {
            let lease = Revision::new(epoch, call.place);
            if let Some(ttl_s) = voter.state.lease(lease) {
                lead.terms.run(now.time, lease, Term::new(ttl_s));
            }
            if call.board == cx.me && lead.expiries.remove(&call.number) {
                let (keys, version) = (voter.state.changed_at(lease), lease.into());
                cx.notify(Notice::KeysExpired { keys, version });
            }
            let caller = (call.board, call.number);
            if call.board == cx.me
                && let Some(asked) = lead.renewals.remove(&call.number)
                && let Wish::Renew(lease) = asked.ask.wish
            {
                let caller = (asked.ask.board, asked.ask.number);
                let told_lease = Told::Lease(voter.state.lease(lease));
                told.push((asked.from, caller, told_lease));
                continue;
            }
            while let Some(asked) = lead.take_act(caller) {
                told.push((asked.from, caller, outcome(voter, &asked.ask, call.place)));
            }
        }
        let is_seen = |watch: &mut Watch| {
            let Wish::Watch { prefix, since, .. } = &watch.asked.ask.wish else {
                return false;
            };
            let seen = voter.state.changes(prefix, *since, limit::PAGE_BYTES_MAX);
            let is_news = seen.whole || !seen.items.is_empty();
            if is_news {
                let ask = &watch.asked.ask;
                let caller = (ask.board, ask.number);
                told.push((watch.asked.from, caller, Told::Seen(seen)));
            }
            is_news
        };
        lead.watches.extract_if(.., is_seen).for_each(drop);
        let deferred = std::mem::take(&mut lead.deferred);
        for (to, caller, answer) in told {
            self.tell(cx, now, to, caller, answer);
        }
        for Asked { from, ask } in deferred.into_values() {
            self.lead_wish(cx, now, from, ask);
        }
        self.advance_queues(cx, now);
        self.report_usage(cx, now);
    }

    /// Has an entry of this leader's own decided, and says which of its calls it is.
    pub(super) fn enter(&mut self, cx: &Context, request: Request) -> Option<u64> {
        let (number, heard) = self.asks.draw(cx.settings.boot);
        let call = Call {
            board: cx.me,
            start: cx.settings.boot,
            number,
            heard,
            request,
        };
        let voter = self.voter.as_mut()?;
        voter.group.act(encode(&call)).map(|_| number)
    }

    /// Ends leases that have run out, and watches that have seen nothing.
    pub(super) fn lead_late(&mut self, cx: &mut Context, now: Now) {
        self.say_heard(cx, now);
        self.advance_queues(cx, now);
        let (Some(voter), Some(lead)) = (&mut self.voter, &mut self.lead) else {
            return;
        };
        let (over, passed) = lead.terms.late(now.time, &voter.state);
        if !over.is_empty()
            && let Some(number) = self.enter(cx, Request::End(over))
            && let Some(lead) = &mut self.lead
        {
            lead.expiries.insert(number);
        }
        if !passed.is_empty() {
            self.enter(cx, Request::Pass(passed));
        }
        let (Some(voter), Some(lead)) = (&mut self.voter, &mut self.lead) else {
            return;
        };
        // The voters are asked first, so that an empty answer says that nothing has happened.
        let late = lead.watches.extract_if(.., |watch| watch.until <= now.time);
        for Watch { mut asked, .. } in late.collect::<Vec<_>>() {
            if let Wish::Watch { wait_ms, .. } = &mut asked.ask.wish {
                *wait_ms = 0;
            }
            lead.last_read += 1;
            lead.reads.insert(lead.last_read, asked);
            voter.group.read(lead.last_read);
        }
        if lead.adopt_again.is_some_and(|at| at <= now.time) {
            lead.adopt_again = None;
        }
        if lead.tend.is_some_and(|at| at <= now.time) {
            lead.tend = None;
            self.tend(cx, now);
        }
    }
}

/// The reply to a call that has run, at `index` or before.
fn outcome(voter: &Voter, ask: &Ask, index: u64) -> Told {
    let Some(answer) = voter.state.answer(ask.board, ask.number) else {
        return Told::Refused("the board has started again since; try again".into());
    };
    if let Wish::Act(request) = &ask.wish
        && let Some(limit) = room::limit_of(&voter.state, request, answer)
    {
        return Told::NoRoom(limit);
    }
    Told::Done {
        answer: answer.clone(),
        copies: voter.group.copies(index) as u8,
    }
}

/// What this voter has under a key.
pub(super) fn value(voter: &Voter, key: &Key, copies: u8) -> Told {
    if voter.state.is_ordinary(key) {
        return Told::Ordinary;
    }
    let found = voter.state.get(key);
    let found = found.map(|(value, revision)| (value.clone(), revision));
    Told::Value { found, copies }
}

pub(super) fn figures(voter: &Voter) -> Figures {
    let (items, bytes) = voter.state.size();
    Figures {
        revision: voter.state.revision(),
        items: items as u64,
        bytes: bytes as u64,
        leases: voter.state.leases().count() as u64,
    }
}

fn encode(call: &Call) -> bytes::Bytes {
    let bytes = postcard::to_allocvec(call);
    bytes.expect("a call has a plain form").into()
}
