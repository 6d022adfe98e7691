//! What follows from an input, until nothing does, and what the voters' machine wants done.

use std::time::Duration;

use roundel_base::store::Batch;
use roundel_base::time::Now;

use super::Strong;
use super::lead::Lead;
use super::voter::pack;
use crate::board::context::{Context, StorePurpose, Timer};
use crate::consensus::Event;

/// The first voter waits so long for others to vote beside it.
const COMPANY_TIME: Duration = Duration::from_secs(2);
/// What others have not answered is sent again after this.
const RESEND_TIME: Duration = Duration::from_millis(500);

impl Strong {
    /// Goes on until nothing follows from what has happened.
    pub(super) fn work(&mut self, cx: &mut Context, now: Now) {
        loop {
            let has_run = self.follow(cx, now);
            let has_led = self.follow_lead(cx, now);
            let has_read = self.take_events(cx, now);
            let inner = self.inbox.pop_front();
            let is_done = inner.is_none() && !has_run && !has_led && !has_read;
            if let Some(body) = inner {
                let epoch = self.card.note.epoch;
                self.take(cx, now, cx.me, epoch, body);
            }
            if is_done {
                break;
            }
        }
        self.vote_given_up(cx, now);
        self.pass_on(cx, now);
        self.plan_strays(cx, now);
        if let Some(voter) = &self.voter {
            self.is_dirty = Some(now);
            let waits = voter.group.waits();
            self.resend = match waits {
                true => self.resend.or(Some(now.time + RESEND_TIME)),
                false => None,
            };
        }
        self.rearm(cx);
    }

    /// The keys follow the log.
    pub(super) fn follow(&mut self, cx: &mut Context, now: Now) -> bool {
        let Some(voter) = &mut self.voter else {
            return false;
        };
        match voter.follow() {
            Ok(ran) => {
                self.acts_ran(cx, now, &ran);
                !ran.is_empty()
            }
            Err(error) => {
                tracing::debug!(%error, "this board takes no part in strong keys");
                self.is_later = true;
                self.lose_lead(cx, now);
                self.voter = None;
                true
            }
        }
    }

    /// This board leads, or does not any longer; or another one does.
    pub(super) fn follow_lead(&mut self, cx: &mut Context, now: Now) -> bool {
        let voter = self.voter.as_ref();
        let is_leading = voter.is_some_and(|voter| voter.group.is_leading());
        match (is_leading, self.lead.is_some()) {
            (true, false) => {
                self.lead = Some(Lead::begin(now.time));
                self.follow_leader(cx, now);
                true
            }
            (false, true) => {
                self.pass_lead(cx, now);
                self.lose_lead(cx, now);
                true
            }
            _ => {
                if let (Some(voter), Some(lead)) = (&self.voter, &mut self.lead)
                    && voter.is_current()
                {
                    lead.terms.take_over(now.time, &voter.state);
                }
                self.tell_voters(cx, now);
                self.follow_leader(cx, now) | self.take_early(cx, now)
            }
        }
    }

    pub(super) fn lose_lead(&mut self, cx: &mut Context, now: Now) {
        if let Some(lead) = self.lead.take() {
            for asked in lead.into_asked() {
                self.asked(cx, now, asked.from, asked.ask);
            }
        }
    }

    /// Wishes have waited until this leader knows what was decided before, and ordinary items are
    /// here.
    pub(super) fn take_early(&mut self, cx: &mut Context, now: Now) -> bool {
        let (Some(voter), Some(lead)) = (&self.voter, &mut self.lead) else {
            return false;
        };
        if lead.early.is_empty() || !voter.is_current() || self.pause.is_begun() {
            return false;
        }
        if !voter.state.has_adopted() {
            let begins = !lead.adopting && self.scan.is_none() && lead.adopt_again.is_none();
            if begins {
                self.adopt(cx, None);
            }
            return begins;
        }
        // What the first voter decides alone is on one card.
        let is_alone = voter.group.log().voters().0.now.len() < 2;
        let is_young = now.time.since(lead.began) < COMPANY_TIME;
        if !lead.is_ready && is_alone && is_young && self.pause.has_company(cx, now) {
            return false;
        }
        lead.is_ready = true;
        for asked in std::mem::take(&mut lead.early) {
            self.lead_wish(cx, now, asked.from, asked.ask);
        }
        true
    }

    pub(super) fn take_events(&mut self, cx: &mut Context, now: Now) -> bool {
        let mut has_read = false;
        while let Some(event) = self.voter.as_mut().and_then(|it| it.group.poll_event()) {
            match event {
                Event::Read(number) => {
                    self.read_confirmed(cx, now, number);
                    has_read = true;
                }
                Event::Ahead(board) => self.let_lead(cx, now, board),
                Event::Lacks(board) => {
                    let is_busy = self.parts.is_busy(now.time, &board);
                    if let Some(voter) = self.voter.as_mut().filter(|_| !is_busy) {
                        let state = pack(&voter.state);
                        voter.group.install(board, state);
                    }
                }
            }
        }
        has_read
    }

    /// What the inputs of a turn have come to is written and sent at once. False: there is nothing.
    pub(in crate::board) fn flush(&mut self, cx: &mut Context) -> Option<Now> {
        let now = self.is_dirty.take()?;
        // A poll has no time of its own: the output belongs to the input that produced it.
        cx.now = now;
        let voter = self.voter.as_mut()?;
        if let Some((ticket, writes)) = voter.poll_store() {
            let changes = self.card.write(writes, &mut voter.state);
            let store = cx.out.store(Batch {
                changes,
                ..Batch::default()
            });
            cx.stores.insert(store, StorePurpose::Strong(ticket));
            voter.storing(ticket, store);
        }
        self.take_events(cx, now);
        let sends = self.voter.as_mut().map(|voter| voter.take_sends());
        for (send, after) in sends.into_iter().flatten() {
            if cx.is_present(&send.to) {
                let body = self.wrap(cx, now, send.to, send.message);
                self.say_after(cx, now, send.to, body, after);
            }
        }
        Some(now)
    }

    /// The time of the next thing to do is that of the board's timer.
    pub(super) fn rearm(&mut self, cx: &mut Context) {
        let own = [
            self.read_again,
            self.resend,
            self.asking_until,
            self.review,
            self.past.due(),
            self.pause.due(),
            self.recovery.due(),
            self.strays.due(),
        ];
        let lead = self.lead.as_ref().and_then(Lead::due);
        let others = [self.asks.due(), self.search.due(), self.hold.due(), lead];
        let due = own.into_iter().chain(others).flatten().min();
        if due != self.due {
            self.due = due;
            match due {
                Some(at) => cx.rearm(at, Timer::Strong),
                None => cx.disarm(Timer::Strong),
            }
        }
    }
}
