//! Membership changes: the leader moves the voter set towards the one that `voter_set` chooses,
//! and announces it to all boards.
//!
//! A chosen board first receives the log without a vote, as a learner, and votes once it has caught
//! up.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::strong::Voter;
use roundel_base::time::Time;

use super::voter_set::{Candidate, choose};
use super::{Leader, LeaderContext, Output};
use crate::board::context::Context;
use crate::consensus::Group;
use crate::roster::Roster;

/// The interval between the steps of a membership change.
const STEP_INTERVAL: Duration = Duration::from_millis(200);
/// A board that has declined to vote is not chosen for this long, unless it reports that it can.
const INELIGIBLE_TIME: Duration = Duration::from_secs(60);

/// A board's boot count and standing. If either changes, it may have lost the announcement.
type Incarnation = (Option<u64>, Option<Standing>);

/// The leader's knowledge of which boards can vote, and which boards know the voters.
#[derive(Debug, Default)]
pub(super) struct Membership {
    reconfigure_at: Option<Time>,
    /// Boards that have declined to vote, each with the time at which it is asked again.
    ineligible: BTreeMap<Id, Time>,
    /// The log index of the voter set that was last announced.
    announced_index: Option<u64>,
    /// The boards that got that announcement.
    informed: BTreeMap<Id, Incarnation>,
    /// Boards may have joined or restarted since `informed` was updated.
    may_have_uninformed: bool,
}

impl Membership {
    pub(super) fn due(&self) -> Option<Time> {
        self.reconfigure_at
    }

    /// Returns the boards that may vote, in the order of their ids.
    fn candidates(&self, cx: &Context, stopping: &BTreeMap<Id, Time>) -> Vec<Candidate> {
        let entries = cx.roster.iter().flat_map(Roster::holders);
        entries
            .filter(|entry| matches!(entry.standing, Standing::Member | Standing::Joining))
            .map(|entry| entry.id)
            .filter(|id| !stopping.contains_key(id))
            .filter(|id| !self.ineligible.contains_key(id))
            .map(|board| Candidate {
                board,
                offline_for: offline_for(cx, &board),
            })
            .collect()
    }
}

impl Leader {
    pub(in crate::board) fn schedule_reconfigure(&mut self, at: Time) {
        let due = self.membership.reconfigure_at.get_or_insert(at);
        *due = at.min(*due);
    }

    /// Returns whether [`Leader::reconfigure`] is due, and clears its timer if so.
    pub(in crate::board) fn take_reconfigure_due(&mut self, now: Time) -> bool {
        let at = &mut self.membership.reconfigure_at;
        at.take_if(|at| *at <= now).is_some()
    }

    /// Takes the next step of a membership change, if one is needed. The boards in `stopping` get
    /// no vote until the time given for each.
    pub(in crate::board) fn reconfigure(
        &mut self,
        lx: &mut LeaderContext,
        stopping: BTreeMap<Id, Time>,
    ) {
        let (cx, now, membership) = (lx.cx, lx.now(), &mut self.membership);
        membership.ineligible.retain(|_, until| *until > now);
        membership.may_have_uninformed = true;
        let voters = lx.voter.group.log().voters().0.now.iter();
        let current: Vec<Id> = voters.map(|voter| voter.board).collect();
        let target = choose(cx.me, &membership.candidates(cx, &stopping), &current);
        let delay = match step_towards(cx, &mut lx.voter.group, &target.voters) {
            true => target.recheck_after,
            false => Some(STEP_INTERVAL),
        };
        let exclusions = stopping
            .into_values()
            .chain(membership.ineligible.values().copied());
        membership.reconfigure_at = exclusions.chain(delay.map(|delay| now + delay)).min();
    }

    /// Records whether a board can vote, as it has reported.
    pub(in crate::board) fn set_eligible(&mut self, now: Time, board: Id, is_eligible: bool) {
        match is_eligible {
            true => self.membership.ineligible.remove(&board),
            false => self
                .membership
                .ineligible
                .insert(board, now + INELIGIBLE_TIME),
        };
        self.schedule_reconfigure(now);
    }

    /// Announces a committed voter set to all boards, also to those that join or restart later: a
    /// board must know that strong keys exist even when no voter is online.
    pub(super) fn announce_voters(&mut self, lx: &LeaderContext) {
        let (cx, membership) = (lx.cx, &mut self.membership);
        let (voters, index) = lx.voter.group.log().voters();
        let is_committed = voters.before.is_empty() && index <= lx.voter.group.commit_index();
        let is_new = membership.announced_index != Some(index);
        if !(is_committed && (is_new || membership.may_have_uninformed)) {
            return;
        }
        if is_new {
            membership.announced_index = Some(index);
            membership.informed.clear();
        }
        membership.may_have_uninformed = false;
        let boot = |id| Some(cx.roster.as_ref()?.contact(&id)?.boot);
        let online = cx.online_peers().into_iter();
        let online = online.map(|id| (id, (boot(id), cx.standing_of(&id))));
        let before = std::mem::replace(&mut membership.informed, online.collect());
        let informed = membership.informed.iter();
        let uninformed = informed.filter(|(id, incarnation)| before.get(id) != Some(incarnation));
        let uninformed: Vec<Id> = uninformed.map(|(id, _)| *id).collect();
        self.outputs
            .extend(uninformed.iter().copied().map(Output::AnnounceVoters));
        self.outputs
            .push_back(Output::ReportUsage(uninformed, lx.voter.state.usage()));
    }
}

/// Invites the boards of `target` that are behind as learners, and gives votes to those that have
/// caught up. Returns whether nothing is left to do.
fn step_towards(cx: &Context, group: &mut Group, target: &[Id]) -> bool {
    let voters = group.log().voters().0.clone();
    let caught_up = group.eligible_voters();
    let log_of = |id: &Id, logs: &[Voter]| logs.iter().find(|it| it.board == *id).copied();
    let mut learners = Vec::new();
    let mut chosen = Vec::new();
    for id in target {
        match log_of(id, &caught_up) {
            Some(log) => chosen.push(log),
            None => {
                learners.push(*id);
                chosen.extend(log_of(id, &voters.now));
            }
        }
    }
    learners.retain(|id| cx.is_online(id));
    group.set_learners(learners.iter().copied());
    if !learners.is_empty() {
        group.retransmit();
    }
    let is_unchanged = chosen == voters.now && voters.before.is_empty();
    let drops_second = matches!(&voters.now[..], [_, second] if !chosen.contains(second));
    // The casting vote could never be taken back from a board that does not answer.
    let is_safe = chosen.len() > 2 || chosen.first().is_some_and(|it| caught_up.contains(it));
    if !(is_unchanged || is_safe && group.change_voters(chosen)) && drops_second {
        group.drop_second_voter();
    }
    is_unchanged && learners.is_empty()
}

/// Returns how long a board has been offline, or `None` if it is online.
fn offline_for(cx: &Context, id: &Id) -> Option<Duration> {
    let since = cx.counters.since.get(id).copied();
    // One board of two whose disk hangs is online, but would hold up every commit.
    let is_absent = cx.pair.lone.is_some_and(|it| it.absent == *id);
    let is_offline = (!cx.is_online(id) || is_absent) && *id != cx.me;
    is_offline.then(|| cx.now.time.since(since.unwrap_or(cx.started)))
}
