//! A board that stops and will be back: it passes on what the others would wait for.
//!
//! It tells the other voters. Of two the one that stays decides alone from then on. Of more the
//! votes stay, and a leader has another voter lead at once. Nobody waits long for that: whoever
//! does not answer is left to find out by itself.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{CallId, Reply};
use roundel_base::id::Id;
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::Body;

use super::Strong;
use crate::board::context::Context;

/// The board stops after this, whatever the others have said.
const PAUSE_TIME: Duration = Duration::from_millis(500);
/// A board that has said that it stops is gone by then, or has stayed.
const GONE_TIME: Duration = Duration::from_secs(5);

/// This board stops.
#[derive(Debug)]
struct Own {
    /// It may, says the answer to this.
    call: CallId,
    until: Time,
    /// It led when it was told to stop.
    has_led: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Pause {
    own: Option<Own>,
    /// The board that was told to lead.
    heir: Option<Id>,
    /// Others that stop.
    others: BTreeMap<Id, Time>,
}

impl Pause {
    pub(super) fn due(&self) -> Option<Time> {
        self.own.as_ref().map(|own| own.until)
    }

    /// This board stops: what comes in waits for the next leader.
    pub(super) fn is_begun(&self) -> bool {
        self.own.is_some()
    }

    /// Others are there that keep copies, and stay.
    pub(super) fn has_company(&self, cx: &Context, now: Now) -> bool {
        let others = cx.present_holders();
        others.iter().any(|id| !self.has(now.time, id))
    }

    /// This other board stops.
    fn has(&self, now: Time, id: &Id) -> bool {
        self.others.get(id).is_some_and(|until| *until > now)
    }
}

impl Strong {
    /// This board stops in a moment. The answer says that it may.
    pub(in crate::board) fn pause(&mut self, cx: &mut Context, now: Now, id: CallId) {
        let others = self.staying_voters(cx, now);
        if others.is_empty() || !self.has_vote(cx) || self.pause.is_begun() {
            return cx.out.answer(id, Ok(Reply::Done));
        }
        self.pause.own = Some(Own {
            call: id,
            until: now.time + PAUSE_TIME,
            has_led: self.lead.is_some(),
        });
        for other in others {
            self.say(cx, now, other, Body::Pauses);
        }
        self.tend_soon(now);
        self.work(cx, now);
    }

    /// Another board stops in a moment.
    pub(super) fn pauses(&mut self, cx: &mut Context, now: Now, from: Id) {
        if self.voter.as_ref().and_then(|voter| voter.group.leader()) == Some(from) {
            // It says who leads next: a second candidate would only get in the way.
            self.wait_to_stand(cx, now);
        }
        self.pause.others.retain(|_, until| *until > now.time);
        self.pause.others.insert(from, now.time + GONE_TIME);
        self.tend_soon(now);
    }

    /// The others that vote, are there and stay.
    fn staying_voters(&self, cx: &Context, now: Now) -> Vec<Id> {
        let mut voters = self.word().boards;
        voters.retain(|id| *id != cx.me && cx.is_present(id) && !self.pause.has(now.time, id));
        voters
    }

    /// Boards that are about to stop, each with the time from which it counts as one that stays. Of
    /// three voters and more none gives its vote up.
    pub(super) fn stopping(&self, me: Id, now: Now) -> BTreeMap<Id, Time> {
        if self.word().boards.len() > 2 {
            return BTreeMap::new();
        }
        let others = self.pause.others.iter().map(|(id, until)| (*id, *until));
        let own = self.pause.own.as_ref().map(|own| (me, own.until));
        let all = others.chain(own);
        all.filter(|(_, until)| *until > now.time).collect()
    }

    /// Does the next step of a stop. The board may once nobody needs its vote, and another one
    /// leads if it did.
    pub(super) fn pass_on(&mut self, cx: &mut Context, now: Now) {
        let is_needed =
            self.pause.is_begun() && self.word().boards.len() <= 2 && self.is_counted(cx);
        let leader = self.voter.as_ref().and_then(|voter| voter.group.leader());
        let is_led = leader.is_some_and(|id| id != cx.me);
        let may_stop = |own: &mut Own| {
            let is_done = !is_needed && (is_led || !own.has_led);
            is_done || own.until <= now.time
        };
        if let Some(own) = self.pause.own.take_if(may_stop) {
            self.pause.heir = None;
            return cx.out.answer(own.call, Ok(Reply::Done));
        }
        let is_held = self.pause.own.is_none() || is_needed || self.pause.heir.is_some();
        let Some(voter) = self.voter.as_ref().filter(|_| !is_held) else {
            return;
        };
        let stays = |id: &Id| cx.is_present(id) && !self.pause.has(now.time, id);
        if let Some(heir) = voter.group.heirs().into_iter().find(stays) {
            self.pause.heir = Some(heir);
            self.say(cx, now, heir, Body::Lead);
        }
    }

    /// This board led and has no vote any longer: the first of those who have one leads.
    pub(super) fn pass_lead(&mut self, cx: &mut Context, now: Now) {
        let voter = self.voter.as_ref().filter(|voter| !voter.votes());
        let Some(voter) = voter.filter(|voter| voter.group.leader().is_none()) else {
            return;
        };
        let voters = voter.group.log().voters().0.now.iter();
        let heir = voters.map(|it| it.board).find(|id| cx.is_present(id));
        if let Some(heir) = heir {
            self.say(cx, now, heir, Body::Lead);
        }
    }

    /// The leader has passed the lead on to this board.
    pub(super) fn asked_to_lead(&mut self, cx: &mut Context, now: Now) {
        self.may_stand(now);
        self.stand(cx, now);
    }
}
