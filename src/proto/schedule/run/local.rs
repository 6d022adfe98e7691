//! Runs on this board, from the announcement to the backups until the service has finished them.

use std::time::Duration;

use super::{ActiveRun, Phase, RunKey, RunKind, RunRequest};
use crate::schedule::{
    FAILURES_REPORTED, MisfireReason, Output, Ring, RunOutcome, Scheduler, Wake,
};
use roundel_base::id::Id;
use roundel_base::program::firing::{Cause, Firing};
use roundel_base::time::Now;
use roundel_base::version::Version;
use roundel_wire::peer::schedule as wire;

/// The service ends a run within a minute. A run whose outcome it does not report times out after
/// this.
const RUN_TIME: Duration = Duration::from_secs(65);
/// A one-shot timer is removed this long after it fires, so that the service can still read it.
const EXPIRE_TIME: Duration = Duration::from_secs(1);
/// A run that the service has postponed is due again after this.
const POSTPONED_TIME: Duration = Duration::from_millis(250);
/// The backups are reminded of a postponed run this often, so that they do not discard it.
const REMINDER_TIME: Duration = Duration::from_secs(10);
/// The postponement of a trigger's runs is recorded at most this often.
const POSTPONED_NOTICE_TIME: Duration = Duration::from_secs(60);

impl Scheduler {
    /// Advances the active run of a run key, if its next step is due.
    pub(super) fn check_active(&mut self, now: Now, run_key: &RunKey, ring: &mut dyn Ring) {
        let boards = &self.boards;
        let active = self
            .runs
            .get_mut(run_key)
            .and_then(|run| run.active.as_mut());
        let Some(active) = active else {
            return;
        };
        match &mut active.phase {
            Phase::Announcing { awaited, until } => {
                if awaited.is_empty() || *until <= now.time {
                    self.start_run(now, run_key);
                }
            }
            Phase::Local { until, .. } if *until > now.time => {}
            Phase::Local { is_postponed, .. } => match is_postponed {
                true => self.start_run(now, run_key),
                false => self.end_run(now, run_key, RunOutcome::Failed, ring),
            },
            // The run of a delay that has changed since must not block the next one.
            Phase::Remote { .. }
                if run_key.kind == RunKind::Delay
                    && !self.delays.is_current(run_key, &active.request.cause) =>
            {
                if let Some(run) = self.runs.get_mut(run_key) {
                    run.active = None;
                }
            }
            Phase::Remote { board, boot, until } => {
                let current_boot = boards.get(board).copied();
                *boot = boot.or(current_boot);
                if boot.is_some() && current_boot != *boot {
                    self.on_interrupted(now, run_key);
                } else if *until <= now.time
                    && let Some(run) = self.runs.get_mut(run_key)
                {
                    run.active = None;
                }
            }
        }
    }

    /// Passes a run to the service, once the backups have acknowledged it or timed out.
    pub(super) fn start_run(&mut self, now: Now, run_key: &RunKey) {
        let run = self.runs.get_mut(run_key);
        let Some(active) = run.and_then(|run| run.active.as_mut()) else {
            return;
        };
        let until = now.time + RUN_TIME;
        active.phase = Phase::Local {
            until,
            is_postponed: false,
        };
        let (number, request) = (active.number, active.request.clone());
        let Some(version) = self.record_start(now, run_key, &request.cause) else {
            // The definition was removed meanwhile; the other boards notice that too.
            self.run_numbers.remove(&number);
            if let Some(run) = self.runs.get_mut(run_key) {
                run.active = None;
            }
            return;
        };
        let waited_ms = now.time.since(request.since).as_millis() as u64;
        self.due.push_back(Firing {
            number,
            name: run_key.name.clone(),
            version,
            cause: request.cause,
            hops: request.hops,
            again: request.again,
            late_ms: request.late_ms + waited_ms,
        });
    }

    /// Records that a run starts. Returns the version of its definition or delay, or `None` if that
    /// was removed.
    fn record_start(&mut self, now: Now, run_key: &RunKey, cause: &Cause) -> Option<Version> {
        if let Cause::Delay { version, .. } = cause {
            return self.delays.is_current(run_key, cause).then_some(*version);
        }
        let rule = self.rules.get_mut(&run_key.name)?;
        rule.last_started = Some(now.time);
        if rule.is_one_shot() && !rule.schedule.retry {
            let expire = Wake::Expire(run_key.name.clone(), rule.version);
            self.wakes.insert((now.time + EXPIRE_TIME, expire));
        }
        Some(rule.version)
    }

    /// Postpones a run that the service cannot start yet. It keeps its slot, so that later runs
    /// stay behind it.
    pub(in crate::schedule) fn postpone(
        &mut self,
        now: Now,
        run_key: &RunKey,
        ring: &mut dyn Ring,
    ) {
        let run = self.runs.get_mut(run_key);
        let active = run.and_then(|run| run.active.as_mut());
        let Some(active) = active.filter(|it| matches!(it.phase, Phase::Local { .. })) else {
            return;
        };
        active.phase = Phase::Local {
            until: now.time + POSTPONED_TIME,
            is_postponed: true,
        };
        if now.time.since(active.notified_at) >= REMINDER_TIME {
            active.notified_at = now.time;
            let (number, request) = (active.number, active.request.clone());
            for id in active.notified.clone() {
                self.send_begun(now, id, number, run_key, &request);
            }
        }
        let is_old = |at| now.time.since(at) >= POSTPONED_NOTICE_TIME;
        if let Some(rule) = self.rules.get_mut(&run_key.name)
            && rule.postponed.is_none_or(is_old)
        {
            rule.postponed = Some(now.time);
            self.report(&run_key.name, MisfireReason::Postponed);
        }
        self.check_run(now, run_key, ring);
    }

    /// Handles the end of a run on this board.
    pub(in crate::schedule) fn end_run(
        &mut self,
        now: Now,
        run_key: &RunKey,
        ended: RunOutcome,
        ring: &mut dyn Ring,
    ) {
        let Some(run) = self.runs.get_mut(run_key) else {
            return;
        };
        let is_local = |active: &mut ActiveRun| matches!(active.phase, Phase::Local { .. });
        let Some(active) = run.active.take_if(is_local) else {
            return;
        };
        self.run_numbers.remove(&active.number);
        if let Some(rule) = self.rules.get_mut(&run_key.name) {
            let (backoff, key) = (&mut rule.backoff, run_key.key());
            match ended {
                RunOutcome::Done => backoff.succeed(key),
                RunOutcome::Failed => backoff.fail(now.time, key, active.request.since),
                RunOutcome::Refused | RunOutcome::Postponed => {}
            }
            let count = backoff.worst(now.time).failures;
            let count = if count >= FAILURES_REPORTED { count } else { 0 };
            if rule.failures.insert(self.me, count).unwrap_or(0) != count {
                for id in self.peers() {
                    self.send(
                        id,
                        wire::ScheduleMessage::Fails(run_key.name.clone(), count),
                    );
                }
            }
        }
        if ended != RunOutcome::Refused || !self.pass_on(now, run_key, &active, ring) {
            self.recent.record(now.time, run_key, &active.request.cause);
            self.end_delay(now, run_key, &active.request.cause, ring);
            for id in &active.notified {
                self.send(*id, active.request.ended_message(&run_key.name));
            }
            self.expire(&run_key.name);
        }
        self.check_run(now, run_key, ring);
    }

    /// Passes a run that this board cannot execute to the next board in order. Returns false if
    /// there is none.
    pub(super) fn pass_on(
        &mut self,
        now: Now,
        run_key: &RunKey,
        active: &ActiveRun,
        ring: &mut dyn Ring,
    ) -> bool {
        let mut excluded = active.request.excluded.clone();
        excluded.push(self.me);
        let mut order = self.order(run_key, &active.request.notified, false, ring);
        if !self.is_settled(now) {
            // This board may not have discovered the others yet.
            order.extend(self.order(run_key, &active.request.notified, true, ring));
        }
        let next = order.into_iter().find(|id| !excluded.contains(id));
        let Some(next) = next.filter(|_| !active.request.is_quiet) else {
            self.skip(&run_key.name, None);
            return false;
        };
        let run = active.request.to_wire(&run_key.name);
        let request = RunRequest {
            excluded: excluded.clone(),
            ..active.request.clone()
        };
        self.send(
            next,
            wire::ScheduleMessage::Take {
                run,
                without: excluded,
            },
        );
        self.track_remote(now, run_key, next, request);
        true
    }

    /// Removes a timer that has fired for the last time.
    pub(super) fn expire(&mut self, name: &str) {
        let rule = self.rules.get(name).filter(|it| it.is_one_shot());
        if let Some(version) = rule.map(|it| it.version) {
            self.out.push_back(Output::Expire(name.to_owned(), version));
        }
    }

    /// Handles a backup's acknowledgement of a run. With `is_taken`, the run is already active or
    /// finished elsewhere.
    pub(in crate::schedule) fn on_run_ack(
        &mut self,
        now: Now,
        from: Id,
        number: u64,
        is_taken: bool,
        ring: &mut dyn Ring,
    ) {
        let Some(run_key) = self.run_numbers.get(&number).cloned() else {
            return;
        };
        let Some(run) = self.runs.get_mut(&run_key) else {
            return;
        };
        if let Some(active) = &mut run.active
            && let Phase::Announcing { awaited, .. } = &mut active.phase
        {
            awaited.retain(|id| *id != from);
            if is_taken {
                let ended = active.request.ended_message(&run_key.name);
                self.recent
                    .record(now.time, &run_key, &active.request.cause);
                let others = std::mem::take(&mut active.notified);
                run.active = None;
                self.run_numbers.remove(&number);
                for id in others.into_iter().filter(|id| *id != from) {
                    self.send(id, ended.clone());
                }
            }
        }
        self.check_run(now, &run_key, ring);
    }
}
