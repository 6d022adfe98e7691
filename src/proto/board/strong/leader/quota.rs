//! The leader keeps a part of each limit free for locks, and reports how full the strong keys are.
//!
//! The limits themselves are enforced when an entry is applied, which every release must do alike.
//! The reserve is therefore enforced before a request is proposed. Entries that are proposed and
//! not yet applied count as well, so that a burst of puts cannot use the reserve.

use std::collections::VecDeque;

use roundel_base::call::Trouble;
use roundel_base::id::Id;
use roundel_base::strong::LOCKS;
use roundel_base::strong::capacity::{Limit, Usage};
use roundel_base::strong::request::{Answer, Request, Step, Tie, Transaction};
use roundel_base::time::Now;
use roundel_wire::peer::strong::Body;

use super::Strong;
use super::refusal::Refusal;
use crate::board::context::Context;
use crate::consensus::state::State;

/// The decision about a request.
#[derive(Debug)]
pub(super) enum Admission {
    /// The request can be proposed, and adds at most this much.
    Fits(Usage),
    /// The request does not fit.
    Exceeds(Limit),
    /// Whether it fits depends on entries that are not applied yet.
    Undecided,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Room {
    /// The log index of each entry that is not applied yet, and the most that it adds.
    pending: VecDeque<(u64, Usage)>,
    /// The sum of `pending`.
    pending_total: Usage,
    /// The warnings that boards without a vote were last told of.
    reported: [Option<u64>; Limit::ALL.len()],
}

impl Room {
    pub(super) fn admit(&self, state: &State, request: &Request) -> Admission {
        let Request::Transact(transaction) = request else {
            return Admission::Fits(Usage::default());
        };
        let expected = state.usage().plus(self.pending_total);
        // Far from the limits no key has to be looked up.
        let most = upper_bound(transaction);
        if exceeded(expected, most, Limit::reserved).is_none() {
            return Admission::Fits(most);
        }
        let steps = state.branch(transaction);
        let growth = state.growth(steps);
        if is_lock(steps) {
            return Admission::Fits(growth);
        }
        match exceeded(state.usage(), growth, Limit::reserved) {
            Some(limit) => Admission::Exceeds(limit),
            None if exceeded(expected, growth, Limit::reserved).is_some() => Admission::Undecided,
            None => Admission::Fits(growth),
        }
    }

    /// Records that the entry at `index` adds at most `growth`.
    pub(super) fn proposed(&mut self, index: u64, growth: Usage) {
        self.pending.push_back((index, growth));
        self.pending_total = self.pending_total.plus(growth);
    }

    /// Records that all entries up to `index` are applied.
    pub(super) fn applied(&mut self, index: u64) {
        while let Some((_, growth)) = self.pending.front().filter(|(at, _)| *at <= index) {
            self.pending_total = self.pending_total.minus(*growth);
            self.pending.pop_front();
        }
    }
}

/// Returns the limit that made a request fail with this answer, if one did.
pub(super) fn limit_of(state: &State, request: &Request, answer: &Answer) -> Option<Limit> {
    let Request::Transact(transaction) = request else {
        return None;
    };
    match answer {
        Answer::Done {
            unmet: Some((unmet, _)),
            ..
        } if !transaction.conditions.contains(unmet) => match Refusal::of(unmet)? {
            Refusal::NoRoom(limit) => Some(limit),
            Refusal::OutOfTurn => None,
        },
        Answer::Full => {
            let growth = state.growth(state.branch(transaction));
            exceeded(state.usage(), growth, |_| 0)
        }
        _ => None,
    }
}

/// Returns a limit of which less than `reserve` would be left after `growth`.
fn exceeded(used: Usage, growth: Usage, reserve: impl Fn(Limit) -> u64) -> Option<Limit> {
    let after = used.plus(growth);
    let is_exceeded = |limit: &Limit| after.of(*limit) > limit.max() - reserve(*limit);
    let mut growing = Limit::ALL.into_iter().filter(|it| growth.of(*it) > 0);
    growing.find(is_exceeded)
}

/// The most that a transaction can add, whichever keys exist.
fn upper_bound(transaction: &Transaction) -> Usage {
    let mut most = Usage::default();
    for step in transaction.then.iter().chain(&transaction.otherwise) {
        if let Step::Put(key, value, tie) = step {
            most.keys += 1;
            most.bytes += (key.as_str().len() + value.bytes().len()) as u64;
            most.leases |= u64::from(matches!(tie, Tie::Granted(_)));
        }
    }
    most
}

fn is_lock(steps: &[Step]) -> bool {
    matches!(steps, [Step::Put(key, _, Tie::Granted(_))] if key.as_str().starts_with(LOCKS))
}

impl Strong {
    /// Tells the boards without a vote when a warning begins, changes or ends.
    pub(super) fn report_usage(&mut self, cx: &mut Context, now: Now) {
        let (Some(voter), Some(lead)) = (&self.voter, &mut self.lead) else {
            return;
        };
        let usage = voter.state.usage();
        let warnings = Limit::ALL.map(|limit| usage.warning(limit));
        if std::mem::replace(&mut lead.room.reported, warnings) != warnings {
            self.send_usage(cx, now, cx.present_others());
        }
    }

    /// Sends the usage to those of `boards` that have no vote, and so do not have the keys.
    pub(super) fn send_usage(&mut self, cx: &mut Context, now: Now, boards: Vec<Id>) {
        let Some(usage) = self.voter.as_ref().map(|voter| voter.state.usage()) else {
            return;
        };
        let voters = self.word().boards;
        for id in boards {
            if !voters.contains(&id) && cx.lists_current_protocol(&id) {
                self.say(cx, now, id, Body::Usage(usage));
            }
        }
    }

    /// A warning for each limit that is nearly reached.
    pub(super) fn usage_troubles(&self, cx: &Context) -> impl Iterator<Item = Trouble> + use<> {
        let voter = self.voter.as_ref().filter(|_| self.has_vote(cx));
        let usage = voter.map_or(self.search.usage, |voter| voter.state.usage());
        Limit::ALL.into_iter().filter_map(move |limit| {
            let percent = usage.warning(limit)?;
            Some(Trouble::StrongKeysNearLimit { limit, percent })
        })
    }
}
