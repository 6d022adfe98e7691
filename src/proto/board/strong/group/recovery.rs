//! Recovery from a lost quorum: if too many logs are lost for any election, the best remaining log
//! continues in a new epoch.
//!
//! A board whose requests are overdue asks all boards for a summary of their logs. Recovery does
//! not start while some log can win an election. Nor does it start while a board that may have a
//! log has not answered, because that board may be committing in another partition. Only the owner
//! can declare such a board lost.
//!
//! The reports of a round are taken at different times, so two rounds have to agree. The board with
//! the best log runs both itself, so that no delayed message can start an epoch.
//!
//! Recovery does not always wait for the owner, because one damaged SD card of two would then stop
//! all locks, with no board to remove.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{Ballot, LogId, LogPosition, RecoverySource};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{Body, LogReport, LogSummary};

use super::apply_whole_log;
use super::origin::first_index;
use crate::board::context::Context;
use crate::board::strong::Strong;
use crate::consensus::state::State;
use crate::consensus::{DurableState, Log, Logs};

/// A round waits this long for reports.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Overdue requests start a round at most this often.
const ROUND_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Boards that are remembered as declared lost.
const LOST_MAX: usize = 64;

/// The report of each board, with the board's epoch.
type Reports = BTreeMap<Id, (u16, LogReport)>;

/// One query to all online boards.
#[derive(Debug)]
struct Round {
    /// Random, so that reports for earlier rounds and boots are ignored.
    number: u64,
    deadline: Time,
    reports: Reports,
    /// The reports of the first round, if this is the second.
    first: Option<Reports>,
}

/// The conclusion from the reports of one round.
#[derive(Debug)]
enum Verdict {
    /// The voters can elect a leader.
    Healthy,
    /// This board can win an election, but gets no request that would make it campaign.
    Electable(Id),
    /// Recovery needs the reports of these boards.
    Missing(Vec<Id>),
    /// No election can be won. This board is to continue in this epoch.
    Recover(Id, u16),
}

/// The next step after a round.
#[derive(Debug)]
enum Action {
    /// Run a second round, which has to agree with these reports.
    Confirm(Reports),
    Send(Id, Body),
    /// Continue in this epoch with this board's log.
    Recover(u16),
}

/// The running round, and the boards that recovery waits for or has been told not to wait for.
#[derive(Debug, Default)]
pub(in crate::board) struct Recovery {
    round: Option<Round>,
    /// Overdue requests start no round before this time.
    next_round_at: Time,
    /// Boards that the owner has declared lost, by a call to this board.
    lost: BTreeSet<Id>,
    /// Revoked boards, which count as lost. Every board stores them with its keys.
    revoked: Vec<Id>,
    /// Offline boards whose reports the last round needed.
    missing: Vec<Id>,
}

impl Recovery {
    pub(in crate::board) fn due(&self) -> Option<Time> {
        self.round.as_ref().map(|round| round.deadline)
    }

    /// Returns the offline boards that block recovery.
    pub(in crate::board) fn missing(&self) -> &[Id] {
        &self.missing
    }

    /// Records that the group has made progress, so that no board is waited for.
    pub(in crate::board) fn clear_missing(&mut self) {
        self.missing.clear();
    }

    /// Stops treating boards that have returned as lost or missing.
    pub(in crate::board) fn handle_membership_change(&mut self, cx: &Context) {
        self.lost.retain(|id| !cx.is_member(id));
        if self.missing.iter().any(|id| cx.is_online(id)) {
            self.missing.clear();
        }
    }

    /// Drops the results for a ring that this board has left.
    pub(super) fn reset(&mut self) {
        self.round = None;
        self.missing.clear();
    }

    fn declare_lost(&mut self, id: &Id) {
        if self.lost.len() >= LOST_MAX {
            self.lost.pop_first();
        }
        self.lost.insert(*id);
        self.missing.retain(|board| board != id);
    }

    /// Starts a round in place of a running one, and returns its number.
    fn start_round(&mut self, cx: &mut Context, first: Option<Reports>) -> u64 {
        let number = cx.rng.random();
        self.next_round_at = cx.now.time + ROUND_INTERVAL_MIN;
        self.round = Some(Round {
            number,
            deadline: cx.now.time + ROUND_TIMEOUT,
            reports: Reports::new(),
            first,
        });
        number
    }

    fn record_report(&mut self, from: Id, report: (u16, LogReport)) {
        if let Some(round) = self
            .round
            .as_mut()
            .filter(|it| it.number == report.1.number)
        {
            round.reports.insert(from, report);
        }
    }

    /// Ends the round if all online boards have answered or its time is over.
    fn finish_round(&mut self, cx: &Context, known_voters: Vec<Id>) -> Option<Action> {
        let round = self.round.take_if(|round| round.is_over(cx))?;
        self.missing.clear();
        let is_confirmed = round.first.as_ref().map(|first| round.agrees_with(first));
        match (round.verdict(cx, known_voters, &self.revoked), is_confirmed) {
            (Verdict::Missing(mut boards), _) => {
                boards.retain(|id| *id != cx.me && !cx.is_online(id));
                self.missing = boards;
                None
            }
            (Verdict::Healthy, _) | (_, Some(false)) => None,
            (_, None) => Some(Action::Confirm(round.reports)),
            (Verdict::Electable(board), _) => Some(Action::Send(board, Body::Lead)),
            (Verdict::Recover(board, epoch), _) if board == cx.me => Some(Action::Recover(epoch)),
            (Verdict::Recover(board, _), _) => Some(Action::Send(board, Body::Recover)),
        }
    }
}

impl Round {
    fn is_over(&self, cx: &Context) -> bool {
        let has_answered = |id: &Id| self.reports.contains_key(id);
        self.deadline <= cx.now.time || cx.online_peers().iter().chain([&cx.me]).all(has_answered)
    }

    /// Returns whether both rounds found the same logs with the same voters. The ends of the logs
    /// are not compared, because a leader that cannot commit still appends entries.
    fn agrees_with(&self, first: &Reports) -> bool {
        fn logs(reports: &Reports) -> impl Iterator<Item = impl PartialEq> {
            reports.iter().map(|(board, (epoch, report))| {
                let log = report.log.as_ref();
                (board, epoch, log.map(|log| (log.name, &log.voters)))
            })
        }
        logs(&self.reports).eq(logs(first))
    }

    fn logs(&self, epoch: u16) -> Logs<'_> {
        let mut logs = BTreeMap::new();
        for (board, (its_epoch, report)) in &self.reports {
            let log = report.log.as_ref().filter(|_| *its_epoch == epoch);
            logs.extend(log.map(|log| (*board, log)));
        }
        Logs(logs)
    }

    /// Draws the conclusion from the reports. `known_voters` are waited for if no board reports a
    /// log.
    fn verdict(&self, cx: &Context, known_voters: Vec<Id>, revoked: &[Id]) -> Verdict {
        let epochs = || self.reports.values().map(|(epoch, _)| *epoch);
        let epoch = epochs().max().unwrap_or_default();
        let logs = self.logs(epoch);
        if epoch == 0 || logs.electable().any(|board| logs.votes(&board)) {
            return Verdict::Healthy;
        }
        if let Some(board) = logs.electable().next() {
            return Verdict::Electable(board);
        }
        let lost = self.reports.values().flat_map(|(_, it)| &it.lost);
        let lost: Vec<Id> = lost.copied().filter(|id| !cx.is_member(id)).collect();
        let storage_members = cx.storage_member_ids();
        let mut needed = BTreeSet::from_iter(storage_members.iter().copied());
        match logs.best() {
            Some(best) => needed.extend(logs.named_by(&best)),
            // Any board that the ring has ever had may have the only log.
            None if known_voters.is_empty() && lost.is_empty() => {
                let entries = cx.roster.iter().flat_map(|roster| roster.state().entries);
                needed.extend(entries.map(|entry| entry.id));
            }
            None => needed.extend(known_voters),
        }
        needed.retain(|id: &Id| !self.reports.contains_key(id) && !lost.contains(id));
        needed.retain(|id| !revoked.contains(id));
        if !needed.is_empty() {
            return Verdict::Missing(needed.into_iter().collect());
        }
        let bests = epochs().filter_map(|epoch| Some((epoch, self.logs(epoch).best()?)));
        let first = storage_members
            .iter()
            .find(|id| self.reports.contains_key(id));
        let chosen = bests.max().map(|(_, board)| board).or(first.copied());
        let next = epoch.saturating_add(1);
        chosen.map_or(Verdict::Healthy, |board| Verdict::Recover(board, next))
    }
}

impl Strong {
    /// Returns whether the strong keys may wait for this board, even if it is not in the roster.
    pub(in crate::board) fn depends_on(&self, id: &Id) -> bool {
        self.known_voters().boards.contains(id) || self.recovery.missing.contains(id)
    }

    /// Records the owner's guarantee that a board is switched off for good.
    pub(in crate::board) fn declare_lost(&mut self, cx: &mut Context, id: &Id) {
        self.recovery.declare_lost(id);
        if self.storage.meta.is_founded {
            self.start_recovery_round(cx, None);
            self.ensure_leader(cx);
            self.process(cx);
        }
    }

    /// Sets the revoked boards, ordered by id, and stops waiting for them.
    pub(in crate::board) fn set_revoked(&mut self, cx: &mut Context, revoked: Vec<Id>) {
        let known = std::mem::replace(&mut self.recovery.revoked, revoked.clone());
        for id in revoked.iter().filter(|id| known.binary_search(id).is_err()) {
            if self.recovery.missing.contains(id) {
                self.declare_lost(cx, id);
            }
        }
    }

    /// Handles an overdue request.
    pub(in crate::board::strong) fn suspect_lost_quorum(&mut self, cx: &mut Context) {
        if self.recovery.next_round_at <= cx.now.time {
            self.query_logs(cx);
        }
    }

    /// Starts a round, unless one is running.
    pub(in crate::board::strong) fn query_logs(&mut self, cx: &mut Context) {
        if self.recovery.round.is_none() {
            self.start_recovery_round(cx, None);
        }
    }

    /// Answers the query with this number, unless this board does not know what it has stored.
    pub(in crate::board::strong) fn report_log(&mut self, cx: &mut Context, to: Id, number: u64) {
        if !self.knows_own_log() {
            return self.loader.start(cx);
        }
        let group = self.voter.as_ref().map(|voter| &voter.group);
        let intact = group.map(|group| (Some(group.voter().log), group.log()));
        let damaged = self.storage.damaged_log.as_ref().map(|it| (None, &it.0));
        let log = intact.or(damaged).map(|(name, log)| LogSummary {
            name,
            end: log.end(),
            voters: log.voters().0.clone(),
        });
        let lost = self.recovery.lost.iter().copied().collect();
        self.send(
            cx,
            to,
            Body::Account(Box::new(LogReport { number, log, lost })),
        );
    }

    /// Handles a report with its epoch.
    pub(in crate::board::strong) fn handle_log_report(
        &mut self,
        cx: &mut Context,
        from: Id,
        report: (u16, LogReport),
    ) {
        self.recovery.record_report(from, report);
        self.finish_recovery_round(cx);
    }

    /// Acts on the round, if it is complete.
    pub(in crate::board::strong) fn finish_recovery_round(&mut self, cx: &mut Context) {
        match self.recovery.finish_round(cx, self.known_voters().boards) {
            Some(Action::Confirm(first)) => self.start_recovery_round(cx, Some(first)),
            Some(Action::Send(to, body)) => self.send(cx, to, body),
            Some(Action::Recover(epoch)) => self.recover(cx, epoch),
            None => {}
        }
    }

    fn start_recovery_round(&mut self, cx: &mut Context, first: Option<Reports>) {
        let number = self.recovery.start_round(cx, first);
        for board in cx.online_peers().into_iter().chain([cx.me]) {
            self.send(cx, board, Body::Inquire(number));
        }
    }

    fn knows_own_log(&self) -> bool {
        self.loader.is_loaded() && !self.needs_update && !self.bootstrap.is_founding()
    }

    /// Starts a new epoch from this board's log, with this board as the only voter.
    fn recover(&mut self, cx: &mut Context, epoch: u16) {
        let previous = self.storage.meta.epoch;
        if epoch <= previous || !self.knows_own_log() {
            return;
        }
        if self.retirement.has_keys()
            && (self.voter.is_some() || self.storage.damaged_log.is_some())
        {
            return;
        }
        let intact = self.voter.take();
        let intact = intact.map(|voter| (voter.group.log().clone(), voter.state));
        let damaged = self.storage.damaged_log.take().map(|log| *log);
        let is_intact = intact.is_some();
        let empty = || (Log::default(), State::new(Revision::new(previous, 0)));
        let (log, mut state) = intact.or(damaged).unwrap_or_else(empty);
        let source = match (log.end().place, is_intact) {
            (0, _) => RecoverySource::Nothing,
            (_, true) => RecoverySource::Whole,
            (_, false) => RecoverySource::Damaged,
        };
        apply_whole_log(&mut state, &log, previous);
        self.bootstrap.forget_voters();
        self.step_down(cx);
        let (board, log_id) = (cx.me, LogId(cx.rng.random()));
        let round = log.end().ballot.round + 1;
        let ballot = Ballot { round, board };
        let index = match source {
            RecoverySource::Nothing => first_index(cx.now.wall, log_id),
            RecoverySource::Whole | RecoverySource::Damaged => log.end().place,
        };
        let durable = DurableState::sole_voter(
            log_id,
            LogPosition {
                ballot,
                place: index,
            },
        );
        state.begin_epoch(Revision::new(epoch, index));
        // If no log is left, the new one may replace a retired log, whose keys wait for it.
        if let Some(keys) = self.retirement.take_all() {
            let inherited = state.inherit(keys);
            assert!(
                inherited.is_some(),
                "an empty log has room for all keys of a ring"
            );
        }
        self.start_epoch(cx, epoch, (durable, state), Some(source));
    }
}
