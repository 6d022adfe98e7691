//! Runs on other boards: how this board tracks them, and what happens when those boards go offline.

use std::time::Duration;

use super::{ActiveRun, Phase, RunKey, RunKind, RunRequest, covers};
use crate::schedule::{MisfireReason, NOTIFIED_MAX, Ring, Scheduler};
use roundel_base::id::Id;
use roundel_base::program::firing::Cause;
use roundel_base::time::Now;
use roundel_wire::peer::schedule as wire;

/// A remote run without further messages is discarded after this. Its own board times it out
/// sooner.
const REMOTE_RUN_TIME: Duration = Duration::from_secs(75);

impl Scheduler {
    /// Handles another board's announcement of a run.
    pub(in crate::schedule) fn on_remote_begun(
        &mut self,
        now: Now,
        from: Id,
        number: u64,
        remote: &wire::Run,
        left_ms: Option<u64>,
        ring: &mut dyn Ring,
    ) {
        let run_key = RunKey::for_cause(&remote.name, &remote.cause);
        self.on_remote_delay_run(now, from, remote, ring);
        let is_taken = self.is_taken(now, &run_key, &from, remote);
        if !is_taken && self.adopt_earlier(&run_key) {
            self.send(from, wire::ScheduleMessage::Blocked { number });
            return self.check_run(now, &run_key, ring);
        }
        self.send(from, wire::ScheduleMessage::Heard { number, is_taken });
        if is_taken {
            if let Some(rule) = self.rules.get(&remote.name).filter(|it| it.is_timer())
                && let Some(progress) = rule.countdown.progress(now, &remote.name, rule.version)
            {
                self.send(from, wire::ScheduleMessage::Counts(vec![progress]));
            }
            return;
        }
        if let Cause::Timer { number } = remote.cause {
            self.on_remote_firing(now, &remote.name, number, left_ms);
            self.check_timer(now, &remote.name, ring);
        }
        if self.has_room(&run_key, &remote.cause) {
            let request = RunRequest {
                again: remote.again,
                ..RunRequest::new(remote.cause.clone(), remote.hops, now.time)
            };
            self.track_remote(now, &run_key, from, request);
            self.check_run(now, &run_key, ring);
        }
    }

    /// Whether the same run is already active on this board, or has finished.
    pub(super) fn is_taken(
        &self,
        now: Now,
        run_key: &RunKey,
        from: &Id,
        remote: &wire::Run,
    ) -> bool {
        if run_key.kind == RunKind::Delay && !self.delays.is_current(run_key, &remote.cause) {
            return true;
        }
        let run = self.runs.get(run_key);
        if let Some(active) = run.and_then(|run| run.active.as_ref()) {
            let is_covered = covers(&active.request.cause, &remote.cause);
            let is_same = is_covered && covers(&remote.cause, &active.request.cause);
            match active.phase {
                Phase::Local { .. } if is_covered => return true,
                // Both boards consider themselves first, and both break the tie the same way.
                Phase::Announcing { .. } if is_covered => return !is_same || self.me < *from,
                // The board that announced it has not started it, or reports that itself.
                Phase::Remote { .. } if is_same => return false,
                _ => {}
            }
        }
        let recent = self.recent.get(now.time, run_key);
        let is_finished = recent.is_some_and(|cause| covers(cause, &remote.cause));
        let is_seen = match remote.cause {
            Cause::Timer { number } => self.has_seen(&remote.name, number),
            _ => false,
        };
        !remote.again && (is_finished || is_seen)
    }

    pub(super) fn track_remote(
        &mut self,
        now: Now,
        run_key: &RunKey,
        board: Id,
        request: RunRequest,
    ) {
        let boot = self.boards.get(&board).copied();
        let run = self.runs.entry(run_key.clone()).or_default();
        let is_local = |active: &ActiveRun| matches!(active.phase, Phase::Local { .. });
        if run.active.as_ref().is_some_and(is_local) {
            // The local run is for an older version of the key, so both continue.
            return;
        }
        run.next.take_if(|next| covers(&request.cause, &next.cause));
        let until = now.time + REMOTE_RUN_TIME;
        let phase = Phase::Remote { board, boot, until };
        let active = ActiveRun {
            phase,
            request,
            number: 0,
            notified: Vec::new(),
            notified_at: now.time,
        };
        if let Some(before) = run.active.replace(active) {
            self.run_numbers.remove(&before.number);
        }
    }

    /// Handles the end of a run on another board.
    pub(in crate::schedule) fn on_remote_ended(
        &mut self,
        now: Now,
        from: Id,
        remote: &wire::Run,
        ring: &mut dyn Ring,
    ) {
        let run_key = RunKey::for_cause(&remote.name, &remote.cause);
        if let Some(run) = self.runs.get_mut(&run_key) {
            let is_remote = |active: &mut ActiveRun| match active.phase {
                // If two boards both announced the run, the other one may have executed it.
                Phase::Remote { board, .. } => {
                    board == from || covers(&remote.cause, &active.request.cause)
                }
                Phase::Announcing { .. } | Phase::Local { .. } => false,
            };
            run.active.take_if(is_remote);
            run.next.take_if(|next| covers(&remote.cause, &next.cause));
        }
        self.recent.record(now.time, &run_key, &remote.cause);
        self.check_run(now, &run_key, ring);
    }

    /// Takes over a run that another board cannot execute.
    pub(in crate::schedule) fn on_take(
        &mut self,
        now: Now,
        from: Id,
        remote: wire::Run,
        without: Vec<Id>,
        ring: &mut dyn Ring,
    ) {
        let run_key = RunKey::for_cause(&remote.name, &remote.cause);
        self.on_remote_delay_run(now, from, &remote, ring);
        if let Some(run) = self.runs.get_mut(&run_key)
            && run.runs_on(self.me) == Some(from)
        {
            run.active = None;
        }
        let request = RunRequest {
            again: remote.again,
            excluded: without,
            is_assigned: true,
            ..RunRequest::new(remote.cause, remote.hops, now.time)
        };
        self.enqueue(now, run_key, request, ring);
    }

    /// Handles a remote run whose board has gone offline or restarted.
    pub(super) fn on_interrupted(&mut self, now: Now, run_key: &RunKey) {
        let Some(run) = self.runs.get_mut(run_key) else {
            return;
        };
        let Some(ActiveRun {
            phase: Phase::Remote { board, .. },
            mut request,
            ..
        }) = run.active.take()
        else {
            return;
        };
        // This board passed the run on and would have been notified had it started, so it is passed
        // on again.
        if request.excluded.contains(&self.me) {
            request.excluded.push(board);
            request.is_assigned = true;
            run.next.get_or_insert(request);
            return;
        }
        let rule = self.rules.get(&run_key.name);
        if run_key.kind != RunKind::Delay && !rule.is_some_and(|rule| rule.schedule.retry) {
            self.recent.record(now.time, run_key, &request.cause);
            self.expire(&run_key.name);
        } else if run.next.is_none() {
            // The board may come back without knowing of the run.
            run.next = Some(RunRequest {
                again: true,
                since: now.time,
                excluded: vec![board],
                is_assigned: false,
                ..request
            });
        }
        self.report(&run_key.name, MisfireReason::Interrupted(board));
    }

    /// Stops waiting for boards that went offline, or restarted and lost their waiting runs.
    pub(in crate::schedule) fn on_boards_lost(&mut self, lost: &[Id]) {
        for run in self.runs.values_mut() {
            if let Some(next) = &mut run.next {
                let new = lost.iter().filter(|id| !next.excluded.contains(id));
                let new: Vec<Id> = new.copied().collect();
                next.excluded.extend(new);
            }
            if let Some(active) = &mut run.active
                && let Phase::Announcing { awaited, .. } = &mut active.phase
            {
                awaited.retain(|id| !lost.contains(id));
            }
        }
        let writes: Vec<u64> = self.pending_writes.keys().copied().collect();
        for number in writes {
            lost.iter().for_each(|id| self.on_write_ack(number, id));
        }
    }

    /// Notifies boards that have become backups of the runs that are active here.
    pub(in crate::schedule) fn notify_new_backups(&mut self, now: Now, ring: &mut dyn Ring) {
        let run_keys: Vec<RunKey> = self.run_numbers.values().cloned().collect();
        for run_key in run_keys {
            let order = self.order(&run_key, &[], false, ring);
            let run = self.runs.get_mut(&run_key);
            let Some(active) = run.and_then(|run| run.active.as_mut()) else {
                continue;
            };
            let others = order.into_iter().filter(|id| *id != self.me);
            let new = others
                .take(NOTIFIED_MAX - 1)
                .filter(|id| !active.notified.contains(id));
            let new: Vec<Id> = new.filter(|_| !active.request.is_quiet).collect();
            active.notified.extend(&new);
            let (request, number) = (active.request.clone(), active.number);
            for id in new {
                self.send_begun(now, id, number, &run_key, &request);
            }
        }
    }
}
