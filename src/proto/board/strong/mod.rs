//! Strong keys: this board's part in them.
//!
//! ```text
//! client ─▶ ask ─▶ a voter: hold ─▶ the leader: lead ─▶ consensus ─▶ keys ─▶ answer, the same way
//!            ╰─ search: who votes? ─ nobody ever has ─▶ a group begins
//! ```
//!
//! Nothing of this runs before a client asks for a strong key. Then the ring agrees on a first
//! voter (`search`), which has others vote beside it (`tend`, `choice`) and takes over what lay
//! under such names before. Steady state: any board takes a wish (`ask`), voters pass it on
//! (`hold`), and the leader has it decided (`lead`). Distress: a silent leader is replaced by
//! whoever misses it; a store that fails is read again before this board says another word. End: a
//! board that stops passes on the lead (`pause`), a ring that ends hands its keys to the one that
//! goes on (`past`), and where too many logs are lost the best one goes on (`recovery`).
//!
//! What is on the card is `card`, its log in pieces of `stretch`, and `read` gets it. The log with
//! its keys is `voter`. What clients can ask is `call` and `form`, what follows from an input
//! `turn`, and words for people are in `view`. A dry run asks a `rehearsal`, and no voter.
//! Requests that are too large are refused in `size`. `origin` chooses the first revision.
//! The leader reserves `room` for locks, keeps a `queue` of the clients that wait for each, and
//! turns a request down by a `refusal` in the log.
//! `stray` reconciles puts that this board accepted while it ran a release without strong keys.

#[path = "client/mod.rs"]
mod ask;
#[path = "request.rs"]
mod asked;
mod call;
#[path = "storage/mod.rs"]
mod card;
#[path = "leader/voter_set.rs"]
mod choice;
#[path = "client/operation.rs"]
mod form;
#[path = "forward.rs"]
mod hold;
#[path = "leader/mod.rs"]
mod lead;
#[path = "group/origin.rs"]
mod origin;
#[path = "snapshot.rs"]
mod part;
#[path = "group/retire.rs"]
mod past;
#[path = "group/shutdown.rs"]
mod pause;
#[path = "leader/lock_queue.rs"]
mod queue;
#[path = "storage/load.rs"]
mod read;
#[path = "group/recovery.rs"]
mod recovery;
mod refusal;
#[path = "dry_run.rs"]
mod rehearsal;
#[path = "leader/quota.rs"]
mod room;
#[path = "group/bootstrap.rs"]
mod search;
mod size;
mod stray;
#[path = "storage/segment.rs"]
mod stretch;
#[path = "leader/reconfigure.rs"]
mod tend;
#[path = "leader/lease.rs"]
mod term;
#[path = "process.rs"]
mod turn;
#[path = "status.rs"]
mod view;
#[path = "storage/voter.rs"]
mod voter;

use std::collections::VecDeque;
use std::time::Duration;

use self::card::{Card, Reading};
use self::form::Form;
use self::lead::Lead;
use self::read::REREAD_TIME;
pub use self::rehearsal::Rehearsal;
use self::voter::Voter;
use super::context::{Context, Phase};
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::store::StoreId;
use roundel_base::strong::request::Answer;
use roundel_base::strong::{Ballot, End};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::Message;
use roundel_wire::peer::strong::{Body, Consensus, Strong as Wire, Told, Wish};

/// Of those who are to say what they remember of this board, whoever is not there by then is not
/// waited for.
const ABSENCE_TIME: Duration = Duration::from_secs(2);
/// Nobody is after this.
const ASKING_TIME: Duration = Duration::from_secs(5);

/// The sender remembers nothing of this voter.
fn unknown(voter: roundel_base::strong::Voter) -> Body {
    Body::Consensus(Box::new(Consensus::Known {
        voter,
        promised: Ballot::default(),
        acked: End::default(),
        end: End::default(),
    }))
}

/// See the module.
#[derive(Debug)]
pub(super) struct Strong {
    card: Card,
    /// A later release has written the card.
    is_later: bool,
    /// What the card has is known. Until then this board says nothing of it.
    is_read: bool,
    /// The rows of the card, until all are read.
    reading: Option<Reading>,
    /// They are read again then.
    read_again: Option<Time>,
    voter: Option<Box<Voter>>,
    /// This board leads.
    lead: Option<Lead>,
    hold: hold::Hold,
    asks: ask::Asks,
    search: search::Search,
    parts: part::Parts,
    past: past::Past,
    pause: pause::Pause,
    recovery: recovery::Recovery,
    strays: stray::Strays,
    /// The scan for ordinary items that is under way.
    scan: Option<CallId>,
    /// What this board says to itself.
    inbox: VecDeque<Body>,
    resend: Option<Time>,
    /// What others remember of this board is waited for until then.
    asking_until: Option<Time>,
    /// Boards have come or gone: this one makes sure then that somebody leads.
    review: Option<Time>,
    due: Option<Time>,
    /// The voters' machine has something to write or to send.
    is_dirty: Option<Now>,
}

impl Default for Strong {
    /// A board whose store is not open yet.
    fn default() -> Self {
        Strong {
            card: Card::default(),
            is_later: false,
            is_read: true,
            reading: None,
            read_again: None,
            voter: None,
            lead: None,
            hold: hold::Hold::default(),
            asks: ask::Asks::default(),
            search: search::Search::default(),
            parts: part::Parts::default(),
            past: past::Past::default(),
            pause: pause::Pause::default(),
            recovery: recovery::Recovery::default(),
            strays: stray::Strays::default(),
            scan: None,
            inbox: VecDeque::new(),
            resend: None,
            asking_until: None,
            review: None,
            due: None,
            is_dirty: None,
        }
    }
}

/// Inputs.
impl Strong {
    /// Another board speaks of strong keys.
    pub(super) fn handle(&mut self, cx: &mut Context, now: Now, from: Id, message: Wire) {
        if !cx.supports_strong_keys() {
            let (kind, text) = (Message::STRONG, "no strong keys here".into());
            return cx.send(&from, &Message::Error { kind, text });
        }
        let is_ours = self.ring(cx) == Some(message.ring) && cx.is_member(&from);
        if is_ours && !self.is_later && !cx.is_partial() {
            self.meet_ring(cx, now);
            self.take(cx, now, from, message.epoch, message.body);
            self.work(cx, now);
        }
    }

    pub(super) fn stored(&mut self, cx: &mut Context, now: Now, ticket: u64, is_durable: bool) {
        match (&mut self.voter, is_durable) {
            (Some(voter), true) => voter.stored(ticket),
            // What the card has is not known: it is read before this board says another word.
            (Some(_), false) => {
                self.lose_lead(cx, now);
                (self.voter, self.is_read) = (None, false);
                self.read_again = Some(now.time + REREAD_TIME);
            }
            (None, _) => {}
        }
        self.work(cx, now);
    }

    /// This board's own word for the group that it would begin is on its card.
    pub(super) fn word_stored(&mut self, cx: &mut Context, now: Now, to: Id, is_durable: bool) {
        match is_durable {
            true => self.granted(cx, now, cx.me, to),
            // It is given anew when this board next asks the others.
            false => self.search.granted = None,
        }
        self.work(cx, now);
    }

    /// A board cannot be reached, or is down.
    pub(super) fn gone(&mut self, cx: &mut Context, now: Now, id: &Id) {
        if self.is_idle() {
            return;
        }
        self.ask_others(cx, now, id);
        self.held_lost(cx, now, id);
        self.skip_waiters(cx, now, id);
        self.tend_soon(now);
        // A review may dial an absent follower, which must not lead to the next review.
        if self.word().leader.is_none_or(|leader| leader == *id) {
            self.review_soon(cx, now);
        }
        let voter = self.voter.as_ref().filter(|voter| voter.votes());
        let led = voter.and_then(|voter| voter.group.leader()) == Some(*id);
        let has_leases = voter.is_some_and(|voter| voter.state.leases().next().is_some());
        if led && has_leases {
            self.want_leader(cx, now);
        }
        self.work(cx, now);
    }

    /// A board is back, or boards have come into the roster or left it.
    pub(super) fn changed(&mut self, cx: &mut Context, now: Now) {
        self.recovery.follow_roster(cx);
        if self.is_idle() {
            return;
        }
        self.meet_ring(cx, now);
        self.tend_soon(now);
        self.review_soon(cx, now);
        if let Some(voter) = &mut self.voter {
            // What this board asked at its start went to nobody who was not there yet.
            voter.group.ask([]);
            voter.group.send_again();
        }
        self.work(cx, now);
    }

    /// Leases end and voters change by a leader's word alone, so somebody has to lead.
    fn want_leader(&mut self, cx: &mut Context, now: Now) {
        let time_max = limit::OPERATION_TIME_MAX;
        // A busy board has clients that want a leader as well.
        let _ = self.wish(cx, now, None, Form::Plain, Wish::Figures, time_max);
    }

    pub(super) fn timeout(&mut self, cx: &mut Context, now: Now) {
        self.due = None;
        let is_due = |at: Option<Time>| at.is_some_and(|at| at <= now.time);
        if is_due(self.read_again) {
            self.read_again = None;
            self.read(cx);
        }
        self.wishes_late(cx, now);
        self.search_ends(cx, now);
        self.held_late(cx, now);
        self.lead_late(cx, now);
        self.past_late(cx, now);
        self.end_round(cx, now);
        self.review_late(cx, now);
        self.strays_late(cx, now);
        if is_due(self.resend) {
            self.resend = None;
            if let Some(voter) = &mut self.voter {
                if voter.group.is_asking() {
                    let is_late = now.time.since(voter.since) >= ABSENCE_TIME;
                    match is_late && !voter.group.unheard().any(|id| cx.is_present(&id)) {
                        true => voter.group.end_asking(),
                        false => voter.group.ask([]),
                    }
                }
                voter.group.send_again();
            }
        }
        if is_due(self.asking_until) {
            self.asking_until = None;
            if let Some(voter) = &mut self.voter {
                voter.group.stop_asking();
            }
        }
        self.work(cx, now);
    }

    fn is_idle(&self) -> bool {
        self.voter.is_none() && self.asks.is_empty() && !self.card.note.is_founded
    }
}

/// What the inputs share.
impl Strong {
    fn ring(&self, cx: &Context) -> Option<ClusterId> {
        let roster = cx.roster.as_ref().filter(|_| cx.phase == Phase::Joined);
        roster.map(|roster| roster.cluster().id)
    }

    fn rng(&self, cx: &mut Context) -> Rng {
        seeded(cx.rng.random(), 3)
    }

    fn say(&mut self, cx: &mut Context, now: Now, to: Id, body: Body) {
        self.say_after(cx, now, to, body, None);
    }

    fn say_after(
        &mut self,
        cx: &mut Context,
        _now: Now,
        to: Id,
        body: Body,
        after: Option<StoreId>,
    ) {
        if to == cx.me {
            self.inbox.push_back(body);
        } else if let Some(ring) = self.ring(cx) {
            let epoch = self.card.note.epoch;
            let message = Message::Strong(Wire { ring, epoch, body });
            cx.send_after(&to, &message, after);
        }
    }

    fn tell(&mut self, cx: &mut Context, now: Now, to: Id, caller: (Id, u64), told: Told) {
        self.no_longer_silent(caller, to);
        let (board, number) = caller;
        let told = Box::new(match told {
            Told::NoRoom(_) if !cx.lists_current_protocol(&to) => Told::Done {
                answer: Answer::Full,
                copies: 0,
            },
            // The board was rolled back while it passed the request on. The request is repeated.
            Told::Turn if !cx.lists_current_protocol(&to) => return,
            told => told,
        });
        let body = Body::Told {
            board,
            number,
            told,
        };
        self.say(cx, now, to, body);
    }

    fn take(&mut self, cx: &mut Context, now: Now, from: Id, epoch: u16, body: Body) {
        match body {
            Body::Consensus(_) | Body::Part(_) if self.has_ended_log() => {
                self.refuse_vote(cx, now, from);
            }
            Body::Consensus(message) => self.consensus(cx, now, from, epoch, *message),
            Body::Part(part) => {
                if let Some(message) = self.take_part(cx, now, from, &part) {
                    self.consensus(cx, now, from, epoch, message);
                }
            }
            Body::Taken { number, from: at } => self.part_taken(cx, now, from, (number, at)),
            Body::Who => self.say(cx, now, from, Body::Voters(self.word())),
            Body::Voters(word) => self.voters_told(cx, now, from, epoch, word),
            Body::Begin { with } => self.asked_to_begin(cx, now, from, &with),
            Body::Granted(to) => self.granted(cx, now, from, to),
            Body::Found => self.search(cx, now),
            Body::Recover => self.inquire(cx, now),
            Body::Inquire(number) => self.give_account(cx, now, from, number),
            Body::Account(account) => self.take_account(cx, now, from, Some((epoch, *account))),
            Body::Usage(usage) => self.search.usage = usage,
            Body::Pauses => self.pauses(cx, now, from),
            Body::Lead => self.asked_to_lead(cx, now),
            Body::Votes(can) => self.can_vote(now, from, can),
            Body::Ask(ask) => self.asked(cx, now, from, *ask),
            Body::Heard { board, number } => self.heard(cx, now, board, number),
            Body::Told {
                board,
                number,
                told,
            } => self.told(cx, now, (board, number), *told),
        }
    }

    /// A message between voters.
    fn consensus(&mut self, cx: &mut Context, now: Now, from: Id, epoch: u16, message: Consensus) {
        if !self.is_read {
            return self.read(cx);
        }
        if cx.is_diskless() || self.search.founding.is_some() {
            return;
        }
        if epoch < self.card.note.epoch {
            return self.say(cx, now, from, Body::Voters(self.word()));
        }
        if epoch > self.card.note.epoch {
            self.follow_epoch(cx, now, epoch);
        }
        if self.card.remnant.is_some() {
            match message {
                Consensus::Append { .. } | Consensus::Install { .. } => self.clear_card(cx),
                Consensus::CheckIn { voter } => return self.say(cx, now, from, unknown(voter)),
                _ => return,
            }
        }
        if self.voter.is_none() {
            let rng = self.rng(cx);
            let voter = Voter::empty(cx.me, cx.settings.election, epoch, now.time, rng);
            self.voter = Some(Box::new(voter));
            self.card.note.is_founded = true;
        }
        if let Some(voter) = &mut self.voter {
            voter.group.handle(from, message);
        }
    }

    pub(super) fn check_invariants(&self) {
        if let Some(voter) = &self.voter {
            voter.group.check_invariants();
        }
    }
}
