//! The leader has the right boards vote, and takes ordinary items over that have such names.

use std::time::Duration;

use roundel_base::call::{CallError, CallId, PageRequest, Reply};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::strong::request::Request;
use roundel_base::strong::{PREFIX, Voter};
use roundel_base::time::Now;
use roundel_wire::peer::strong::Body;

use super::Strong;
use super::choice::{Candidate, choose};
use super::lead::Lead;
use crate::board::context::{Context, Notice};
use crate::roster::Roster;

/// A change of the voters that is under way is looked at again after this.
const AGAIN_TIME: Duration = Duration::from_millis(200);
/// A board that cannot vote is asked again after this, unless it says that it can.
const UNABLE_TIME: Duration = Duration::from_secs(60);
/// While a board runs a release without strong keys, the leader checks this often for its update.
const OLDER_TIME: Duration = Duration::from_secs(10);
/// Boards that start together have heard each other by then. The spread keeps elections apart.
const REVIEW_MS: (u64, u64) = (6_000, 9_000);
/// Set in the ids of calls that no client made.
pub(super) const INNER: u64 = 1 << 63;

impl Lead {
    /// Updates the set of boards without strong keys. A board stays in it when its link closes.
    fn find_older(&mut self, cx: &Context) {
        let is_updated = |id: &Id| cx.knows_heads(id) || cx.lists_current_protocol(id);
        self.older.retain(|id| cx.is_member(id) && !is_updated(id));
        let linked = cx.linked_peers().into_iter();
        let older = linked.filter(|id| cx.is_member(id) && cx.lacks_strong_keys(id));
        self.older.extend(older);
    }
}

impl Strong {
    /// Begins the next change of the voters, if there is one to make.
    pub(super) fn tend(&mut self, cx: &mut Context, now: Now) {
        let stopping = self.stopping(cx.me, now);
        let (Some(voter), Some(lead)) = (&mut self.voter, &mut self.lead) else {
            return;
        };
        let stays = |standing| matches!(standing, Standing::Member | Standing::Joining);
        let entries = cx.roster.iter().flat_map(Roster::holders);
        let staying = entries.filter(|entry| stays(entry.standing));
        lead.unable.retain(|_, until| *until > now.time);
        lead.find_older(cx);
        lead.may_have_uninformed = true;
        let unable = lead.unable.clone();
        let staying = staying.filter(|entry| {
            let id = &entry.id;
            !stopping.contains_key(id) && !unable.contains_key(id) && !lead.older.contains(id)
        });
        let candidates: Vec<_> = staying
            .map(|entry| Candidate {
                board: entry.id,
                away: cx.away(now, &entry.id),
            })
            .collect();
        let voters = voter.group.log().voters().0.clone();
        let boards: Vec<Id> = voters.now.iter().map(|voter| voter.board).collect();
        let choice = choose(cx.me, &candidates, &boards);
        let able = voter.group.able();
        let log_of = |id: &Id, logs: &[Voter]| logs.iter().find(|it| it.board == *id).copied();
        let mut lacking = Vec::new();
        let mut chosen = Vec::new();
        for id in &choice.voters {
            match log_of(id, &able) {
                Some(log) => chosen.push(log),
                None => {
                    lacking.push(*id);
                    chosen.extend(log_of(id, &voters.now));
                }
            }
        }
        lacking.retain(|id| cx.is_present(id));
        let is_done = chosen == voters.now && voters.before.is_empty();
        let is_complete = is_done && lacking.is_empty();
        voter.group.invite(lacking.iter().copied());
        if !lacking.is_empty() {
            voter.group.send_again();
        }
        let is_second_out = matches!(&voters.now[..], [_, second] if !chosen.contains(second));
        // Nothing could take the casting vote back from a board that never answers.
        let is_safe = chosen.len() > 2 || chosen.first().is_some_and(|it| able.contains(it));
        if !(is_done || is_safe && voter.group.choose(chosen)) && is_second_out {
            voter.group.drop_second();
        }
        let again = match is_complete {
            true => choice.again,
            false => Some(AGAIN_TIME),
        };
        let again = again.map(|wait| now.time + wait);
        let others = stopping.into_values().chain(unable.into_values());
        let older = (!lead.older.is_empty()).then(|| now.time + OLDER_TIME);
        lead.tend = again.into_iter().chain(others).chain(older).min();
    }

    /// Another board says whether it can vote.
    pub(super) fn can_vote(&mut self, now: Now, board: Id, can: bool) {
        if let Some(lead) = &mut self.lead {
            match can {
                true => lead.unable.remove(&board),
                false => lead.unable.insert(board, now.time + UNABLE_TIME),
            };
            lead.tend = Some(now.time);
        }
    }

    /// Tells everybody who votes, once that is decided. A board that joins or restarts later is
    /// told as well: it must know that strong keys exist even when no voter is online.
    pub(super) fn tell_voters(&mut self, cx: &mut Context, now: Now) {
        let (Some(voter), Some(lead)) = (&self.voter, &mut self.lead) else {
            return;
        };
        let (voters, since) = voter.group.log().voters();
        let is_settled = voters.before.is_empty() && since <= voter.group.decided();
        let is_due = lead.told != Some(since) || lead.may_have_uninformed;
        if !(is_due && is_settled && voter.is_current()) {
            return;
        }
        if lead.told.replace(since) != Some(since) {
            lead.informed.clear();
        }
        lead.may_have_uninformed = false;
        let before = std::mem::take(&mut lead.informed);
        let boot = |id| Some(cx.roster.as_ref()?.contact(&id)?.boot);
        let present = cx.present_others().into_iter();
        lead.informed = present
            .map(|id| (id, (boot(id), cx.standing_of(&id))))
            .collect();
        let informed = lead.informed.iter();
        let uninformed = informed.filter(|(id, state)| before.get(id) != Some(state));
        let uninformed: Vec<Id> = uninformed.map(|(id, ..)| *id).collect();
        for id in &uninformed {
            self.say(cx, now, *id, Body::Voters(self.word()));
        }
        self.send_usage(cx, now, uninformed);
    }

    /// Boards have come or gone: the leader looks at the voters.
    pub(super) fn tend_soon(&mut self, now: Now) {
        if let Some(lead) = &mut self.lead {
            lead.tend = Some(now.time);
        }
    }

    /// Only a leader fills a new or damaged card, and no client may ask for one in years.
    pub(super) fn review_soon(&mut self, cx: &mut Context, now: Now) {
        if self.review.is_none() {
            self.review = Some(now.time + cx.jitter_ms(REVIEW_MS.0, REVIEW_MS.1));
        }
    }

    /// Asks as a client would. An election that cannot be won would only wear the card.
    pub(super) fn review_late(&mut self, cx: &mut Context, now: Now) {
        let is_due = self.review.take_if(|at| *at <= now.time).is_some();
        if is_due && self.ring(cx).is_some() && self.has_vote(cx) && self.voters(cx).can_decide {
            self.want_leader(cx, now);
        }
    }

    /// Looks for ordinary items of such names, from this one on.
    pub(super) fn adopt(&mut self, cx: &mut Context, after: Option<Key>) {
        let Some(lead) = &mut self.lead else {
            return;
        };
        lead.adopting = true;
        let call = CallId(INNER | cx.out.draw());
        self.scan = Some(call);
        let page = PageRequest {
            prefix: PREFIX.into(),
            after,
            limit: limit::PAGE_ITEMS_MAX,
        };
        cx.notify(Notice::Scan { call, page });
    }

    /// Takes the answer to such a look.
    pub(in crate::board) fn end_scan(&mut self, cx: &mut Context, now: Now) {
        self.end_stray_scan(cx, now);
        let Some(call) = self.scan else {
            return;
        };
        if let Some(result) = take_answer(cx, call) {
            self.scan = None;
            self.scanned(cx, now, result);
            self.work(cx, now);
        }
    }

    fn scanned(&mut self, cx: &mut Context, now: Now, result: Result<Reply, CallError>) {
        let Ok(Reply::Page { items, next, .. }) = result else {
            if let Some(lead) = &mut self.lead {
                (lead.adopting, lead.adopt_again) = (false, Some(now.time + AGAIN_TIME));
            }
            return;
        };
        let items = items.into_iter();
        let items = items.filter_map(|item| Some((item.key, item.record.value?)));
        let is_last = next.is_none();
        let request = Request::Adopt {
            items: items.collect(),
            is_last,
        };
        self.enter(cx, request);
        if !is_last {
            self.adopt(cx, next);
        }
        self.work(cx, now);
    }
}

/// Removes the answer to a call that this board made itself from the outbox.
pub(super) fn take_answer(cx: &mut Context, call: CallId) -> Option<Result<Reply, CallError>> {
    let answers = &mut cx.out.answers;
    let place = answers.iter().position(|answer| answer.call == call)?;
    answers.remove(place).map(|answer| answer.result)
}
