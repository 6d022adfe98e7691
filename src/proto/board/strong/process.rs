//! The loop that runs after each input, and the flush that writes and sends for consensus.
//!
//! The flush is separate so that all inputs of one turn of the driver share one write.

use std::time::Duration;

use roundel_wire::peer::strong::Body;

use super::Strong;
use super::leader::Leader;
use super::storage::store;
use crate::board::context::{Context, StorePurpose, Timer};
use crate::consensus::Event;

/// Consensus messages without an answer are sent again after this time.
pub(super) const RESEND_INTERVAL: Duration = Duration::from_millis(500);
/// The source of this module's log lines. Users filter by it, so it does not follow the file name.
const LOG_TARGET: &str = "roundel_proto::board::strong::turn";

impl Strong {
    /// Writes and sends the output of consensus. Returns whether there was anything to flush.
    pub(in crate::board) fn flush(&mut self, cx: &mut Context) -> bool {
        let (Some(now), Some(voter)) = (self.unflushed.take(), &mut self.voter) else {
            return false;
        };
        // A poll has no time of its own: the output belongs to the input that produced it.
        cx.now = now;
        if let Some((ticket, writes)) = voter.poll_store() {
            let changes = self.storage.write(writes, &mut voter.state);
            cx.pace.note_small_write(now.time);
            voter.begin_store(ticket, store(cx, changes, StorePurpose::Strong(ticket)));
        }
        self.handle_consensus_events(cx);
        let sends = self.voter.as_mut().map(|voter| voter.take_sends());
        for (send, after) in sends.into_iter().flatten() {
            if cx.is_online(&send.to) {
                let body = self.snapshots.send(cx, send.to, send.message);
                self.send_after(cx, send.to, body, after);
            }
        }
        true
    }

    /// Handles the result of a write that [`Strong::flush`] started.
    pub(in crate::board) fn handle_log_stored(
        &mut self,
        cx: &mut Context,
        ticket: u64,
        is_durable: bool,
    ) {
        match (&mut self.voter, is_durable) {
            (Some(voter), true) => voter.handle_stored(ticket),
            // The state on disk is unknown, so this board stops voting until it has reloaded it.
            (Some(_), false) => {
                self.step_down(cx);
                self.voter = None;
                self.loader.reload_later(cx.now.time);
            }
            (None, _) => {}
        }
        self.process(cx);
    }

    /// Processes the consequences of an input until there are none left, then arms the timer.
    pub(super) fn process(&mut self, cx: &mut Context) {
        loop {
            let has_applied = self.apply_committed(cx);
            let has_changed_role = self.update_role(cx);
            let has_confirmed_reads = self.handle_consensus_events(cx);
            match self.loopback.pop_front() {
                Some(body) => self.dispatch(cx, cx.me, self.storage.meta.epoch, body),
                None if has_applied || has_changed_role || has_confirmed_reads => {}
                None => break,
            }
        }
        self.finish_leave(cx);
        self.advance_shutdown(cx);
        if self.storage.meta.is_founded && !self.bootstrap.is_founding() {
            self.strays.schedule(cx);
        }
        if let Some(voter) = &self.voter {
            self.unflushed = Some(cx.now);
            self.resend_at = match voter.group.is_waiting() {
                true => self.resend_at.or(Some(cx.now.time + RESEND_INTERVAL)),
                false => None,
            };
        }
        self.arm_timer(cx);
    }

    /// Drops the leader's state, and handles its unanswered requests again as a follower.
    pub(super) fn step_down(&mut self, cx: &mut Context) {
        if let Some(leader) = self.leader.take() {
            for pending in leader.into_pending() {
                self.handle_request(cx, pending);
            }
        }
    }

    /// Arms the board's timer for the earliest deadline of all components.
    pub(super) fn arm_timer(&mut self, cx: &mut Context) {
        let deadlines = [
            self.resend_at,
            self.check_in_deadline,
            self.leader_check_at,
            self.loader.due(),
            self.leave.due(),
            self.retirement.due(),
            self.shutdown.due(),
            self.recovery.due(),
            self.strays.due(),
            self.client.due(),
            self.bootstrap.due(),
            self.forwarder.due(),
            self.leader.as_ref().and_then(Leader::due),
        ];
        let due = deadlines.into_iter().flatten().min();
        if due != self.timer_at {
            self.timer_at = due;
            match due {
                Some(at) => cx.rearm(at, Timer::Strong),
                None => cx.disarm(Timer::Strong),
            }
        }
    }

    /// Applies committed entries to the keys. Returns whether anything happened.
    fn apply_committed(&mut self, cx: &mut Context) -> bool {
        let Some(voter) = &mut self.voter else {
            return false;
        };
        match voter.apply_committed() {
            Ok(applied) => {
                let epoch = self.storage.meta.epoch;
                self.with_leader(cx, |leader, lx| leader.handle_applied(lx, epoch, &applied));
                !applied.is_empty()
            }
            Err(error) => {
                tracing::debug!(
                    target: LOG_TARGET,
                    %error,
                    "this board does not take part in strong keys"
                );
                self.needs_update = true;
                self.step_down(cx);
                self.voter = None;
                true
            }
        }
    }

    /// Creates or drops the [`Leader`] to match the role in consensus, and moves on the requests
    /// that wait for a leader. Returns whether anything happened.
    fn update_role(&mut self, cx: &mut Context) -> bool {
        let voter = self.voter.as_ref();
        let is_leading = voter.is_some_and(|voter| voter.group.is_leading());
        match (is_leading, self.leader.is_some()) {
            (true, false) => {
                self.leader = Some(Leader::new(cx.now.time));
                self.follow_leader_change(cx);
                true
            }
            (false, true) => {
                self.nominate_successor(cx);
                self.step_down(cx);
                true
            }
            _ => {
                self.with_leader(cx, Leader::maintain);
                let has_changed = self.follow_leader_change(cx);
                let is_scanning = self.adoption_scan.is_some();
                has_changed
                    | self.with_leader(cx, |leader, lx| leader.serve_backlog(lx, is_scanning))
            }
        }
    }

    /// Routes the forwarded requests again if the leader has changed. Returns whether it has.
    fn follow_leader_change(&mut self, cx: &mut Context) -> bool {
        let Some(requests) = self.forwarder.set_leader(self.current_leader()) else {
            return false;
        };
        for pending in requests {
            self.handle_request(cx, pending);
        }
        true
    }

    /// Returns whether a read was confirmed.
    fn handle_consensus_events(&mut self, cx: &mut Context) -> bool {
        let mut has_confirmed_reads = false;
        while let Some(event) = self.voter.as_mut().and_then(|it| it.group.poll_event()) {
            match event {
                Event::Read(read) => {
                    self.with_leader(cx, |leader, lx| leader.handle_read_confirmed(lx, read));
                    has_confirmed_reads = true;
                }
                Event::Ahead(board) => {
                    if self.forwarder.try_transfer_leadership() {
                        self.send(cx, board, Body::Lead);
                    }
                }
                Event::Lacks(board) => {
                    let is_sending = self.snapshots.is_sending(cx.now.time, &board);
                    if let Some(voter) = self.voter.as_mut().filter(|_| !is_sending) {
                        voter.send_snapshot(board);
                    }
                }
            }
        }
        has_confirmed_reads
    }
}
