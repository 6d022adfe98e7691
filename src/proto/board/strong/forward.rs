//! Wishes at a voter that does not lead: they go to the leader. If that is silent, this board
//! stands for election itself.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Ask, Body, Told, Wish};

use super::Strong;
use super::asked::Asked;
use super::lead::value;
use crate::board::context::Context;

/// A leader says within this that it has heard a wish.
const LEADER_TIME: Duration = Duration::from_millis(400);
/// A candidate that did not win stands again after this, so that two do not go on in step.
const STAND_MS: (u64, u64) = (150, 450);
/// Nobody waits for a wish any longer.
const HELD_TIME_MAX: Duration = Duration::from_secs(70);
const HELD_MAX: usize = 8_192;
/// A wish that has gone round is not passed on.
const HOPS_MAX: u8 = 3;

#[derive(Debug)]
struct Held {
    asked: Asked,
    /// The leader, as far as this board knew.
    to: Option<Id>,
    is_heard: bool,
    since: Time,
    began: Time,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Hold {
    held: BTreeMap<(Id, u64), Held>,
    /// This board does not stand again before then.
    stand_again: Time,
    /// Who led when it was looked at last.
    leader: Option<Id>,
    /// Another board has asked this one to stand.
    is_asked: bool,
    /// Since this one stood, another was asked, or it had been asked itself.
    is_told: bool,
}

impl Hold {
    pub(super) fn due(&self) -> Option<Time> {
        let waiting = self
            .held
            .values()
            .map(|held| match (held.to, held.is_heard) {
                (_, true) => held.began + HELD_TIME_MAX,
                (Some(_), _) => held.since + LEADER_TIME,
                (None, _) => self.stand_again,
            });
        waiting.min()
    }
}

impl Strong {
    /// A board passes a wish on.
    pub(super) fn asked(&mut self, cx: &mut Context, now: Now, from: Id, ask: Ask) {
        let has_vote = self.has_vote(cx);
        let Some(voter) = self.voter.as_ref().filter(|_| has_vote) else {
            return self.say(cx, now, from, Body::Voters(self.word()));
        };
        if let Wish::Read {
            key,
            may_be_old: true,
        } = &ask.wish
        {
            let told = value(voter, key, 1);
            return self.tell(cx, now, from, (ask.board, ask.number), told);
        }
        match self.lead.is_some() {
            true => self.lead_wish(cx, now, from, ask),
            false => self.hold(cx, now, Asked { from, ask }),
        }
    }

    fn hold(&mut self, cx: &mut Context, now: Now, asked: Asked) {
        let key = (asked.ask.board, asked.ask.number);
        let before = self.hold.held.get(&key);
        if before.is_some_and(|before| before.asked.is_nearer(&asked)) {
            // This board looks after it. Whoever heard nothing would stand against the leader.
            let (board, number) = key;
            return self.say(cx, now, asked.from, Body::Heard { board, number });
        }
        let leader = self.voter.as_ref().and_then(|voter| voter.group.leader());
        let to = leader.filter(|id| *id != cx.me && cx.is_present(id));
        if let Some(to) = to {
            // A leader that has passed it on itself still has it, and what has gone round is asked
            // for again. To stand against a leader for that would never end: each board would have
            // something that came from the other.
            if to == asked.from || asked.ask.hops >= HOPS_MAX {
                return;
            }
            // The board that asks repeats it in the form that such a leader knows.
            if matches!(asked.ask.wish, Wish::Queue { .. }) && !cx.lists_current_protocol(&to) {
                return;
            }
            let hops = asked.ask.hops + 1;
            let ask = Ask {
                hops,
                ..asked.ask.clone()
            };
            self.say(cx, now, to, Body::Ask(Box::new(ask)));
        }
        if self.hold.held.len() >= HELD_MAX {
            self.hold.held.pop_first();
        }
        let held = Held {
            asked,
            to,
            is_heard: false,
            since: now.time,
            began: now.time,
        };
        self.hold.held.insert(key, held);
        if to.is_none() {
            self.stand(cx, now);
        }
    }

    /// Another board can lead, and this one cannot, which has just started and lacks too much. It
    /// would unseat whoever leads again and again, as long as clients ask it and no other.
    pub(super) fn let_lead(&mut self, cx: &mut Context, now: Now, board: Id) {
        // Of two that remember a third one's log neither is ahead.
        if !std::mem::replace(&mut self.hold.is_told, true) {
            self.say(cx, now, board, Body::Lead);
        }
    }

    /// It stands at once when it is told to.
    pub(super) fn may_stand(&mut self, now: Now) {
        self.hold.stand_again = now.time;
        self.hold.is_asked = true;
    }

    /// Others have the time to be elected first.
    pub(super) fn wait_to_stand(&mut self, cx: &mut Context, now: Now) {
        self.hold.stand_again = now.time + cx.jitter_ms(STAND_MS.0, STAND_MS.1);
    }

    /// Stands for election, unless it just has.
    pub(super) fn stand(&mut self, cx: &mut Context, now: Now) {
        if now.time < self.hold.stand_again {
            return;
        }
        self.wait_to_stand(cx, now);
        self.hold.is_told = std::mem::take(&mut self.hold.is_asked);
        if let Some(voter) = self.voter.as_mut().filter(|it| !it.group.is_leading()) {
            voter.group.campaign();
        }
    }

    /// The leader has heard.
    pub(super) fn heard(&mut self, cx: &mut Context, now: Now, board: Id, number: u64) {
        let held = self.hold.held.get_mut(&(board, number));
        let from = held.map(|held| {
            held.is_heard = true;
            held.asked.from
        });
        match from.filter(|from| *from != cx.me) {
            Some(from) => self.say(cx, now, from, Body::Heard { board, number }),
            None if board == cx.me => self.wish_heard(now, number),
            None => {}
        }
    }

    /// The leader has answered.
    pub(super) fn told(&mut self, cx: &mut Context, now: Now, caller: (Id, u64), told: Told) {
        let held = self.hold.held.remove(&caller);
        match held
            .map(|held| held.asked.from)
            .filter(|from| *from != cx.me)
        {
            Some(from) => self.tell(cx, now, from, caller, told),
            None if caller.0 == cx.me => self.wish_told(cx, now, caller.1, told),
            None => {}
        }
    }

    /// What waits goes to whoever leads, if that has changed.
    pub(super) fn follow_leader(&mut self, cx: &mut Context, now: Now) -> bool {
        let leader = self.voter.as_ref().and_then(|voter| voter.group.leader());
        if leader == self.hold.leader {
            return false;
        }
        self.hold.leader = leader;
        if leader.is_some() {
            for held in std::mem::take(&mut self.hold.held).into_values() {
                let Asked { from, ask } = held.asked;
                self.asked(cx, now, from, ask);
            }
        }
        true
    }

    /// A board is gone to which wishes were passed on.
    pub(super) fn held_lost(&mut self, cx: &mut Context, now: Now, gone: &Id) {
        let mut is_lost = false;
        for held in self
            .hold
            .held
            .values_mut()
            .filter(|held| held.to == Some(*gone))
        {
            (held.to, held.is_heard, is_lost) = (None, false, true);
        }
        if is_lost {
            self.stand(cx, now);
        }
    }

    pub(super) fn held_late(&mut self, cx: &mut Context, now: Now) {
        let time = now.time;
        self.hold
            .held
            .retain(|_, held| time.since(held.began) < HELD_TIME_MAX);
        let mut is_late = false;
        for held in self.hold.held.values_mut().filter(|held| !held.is_heard) {
            if held.to.is_none() || time.since(held.since) >= LEADER_TIME {
                (held.to, held.since, is_late) = (None, time, true);
            }
        }
        if is_late {
            self.stand(cx, now);
        }
    }
}
