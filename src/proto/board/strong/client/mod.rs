//! The client: tracks this board's requests on strong keys until they are answered or time out.
//!
//! Each request has a sequence number and goes to a voter, which forwards it to the leader. The
//! leader answers it, or acknowledges it if the answer takes longer. If neither arrives in time,
//! the request goes to another voter. Voters detect duplicates by the number, so a write is applied
//! at most once.
//!
//! ```text
//! Unsent ─a voter is known─▶ Sent ─ack─▶ Acknowledged ─reply or deadline─▶ (removed)
//!                             ▲ ╰─no ack─╮     │ no reply
//!                             ╰──────────┴─────╯
//! ```
//!
//! Methods that may send take `targets`: the online voters, the preferred one first.

mod etcd;
mod lock;
mod operation;
mod reply;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Reply, Unavailability, WriteOutcome};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::etcd::EtcdCall;
use roundel_base::strong::request::{self, Request};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{ClientOp, ClientReply, ClientRequest, Stats};

pub(super) use self::etcd::etcd_reply;
pub(super) use self::operation::{Recipient, ReplyKind, Submission, put_op, remove_op, strong_op};
pub(super) use self::reply::{scan_page_of, write_reply};
use super::size;
use crate::board::context::Context;

/// A request without an acknowledgement is sent to another voter after this time.
const ACK_TIMEOUT: Duration = Duration::from_millis(600);
/// An acknowledged request without a reply is sent again after this time.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum span of write numbers, counted from the oldest unanswered write. Voters store this
/// many replies for each board.
const WRITE_WINDOW: u64 = 1_000;
/// Requests in flight, reads and writes together.
const IN_FLIGHT_MAX: usize = limit::OPERATIONS_MAX;
/// Set in the numbers of requests that do not enter the log. Voters do not store their replies.
const READ_BIT: u64 = 1 << 63;
/// The boot count is shifted by this, so that no reply is matched to a request of another boot.
const BOOT_SHIFT: u32 = 40;

/// A message or an event from the client.
#[derive(Debug)]
pub(super) enum Output {
    /// Send a request to a voter, which may be this board.
    Send { to: Id, request: Box<ClientRequest> },
    /// No online voter is known. Call [`Client::send_unsent`] when one is.
    DiscoverVoters,
    /// A request is overdue, so the quorum may be lost.
    Overdue,
    /// A reply has arrived that needed a quorum.
    QuorumResponded,
    /// The key is an ordinary one in this ring, so the call has to run as such.
    RunAsOrdinary { id: CallId, call: Box<Call> },
    /// The reply to a request of [`ReplyKind::Stray`].
    StrayReply(ClientReply),
    /// The leader's statistics, to be delivered together with this board's view of the voters.
    Stats(Recipient, Stats),
    /// A request has reached its deadline. The outcome is `None` for a read.
    TimedOut(Recipient, Option<WriteOutcome>),
    /// The final result of a request.
    Finished(Recipient, Result<Reply, CallError>),
}

#[derive(Debug)]
struct InFlight {
    recipient: Recipient,
    /// The call to run if the key turns out to be an ordinary one.
    fallback: Option<Box<Call>>,
    request: ClientRequest,
    /// The voter of the last attempt, or `None` if no voter was known.
    to: Option<Id>,
    /// Some attempt was sent, so a write may have been applied.
    was_sent: bool,
    is_acked: bool,
    /// The last attempt followed a failed connection. After another one, the next attempt waits.
    is_redirected: bool,
    retry_at: Time,
    deadline: Time,
}

impl InFlight {
    fn due(&self) -> Time {
        self.retry_at.min(self.deadline)
    }

    /// Returns whether the leader has the request and may be holding it until something changes.
    fn is_long_poll(&self, now: Time) -> bool {
        let waits = matches!(
            self.request.wish,
            ClientOp::Watch { .. } | ClientOp::Queue { .. } | ClientOp::Etcd(EtcdCall::Events(_))
        );
        self.is_acked && self.deadline > now && waits
    }

    /// Returns whether the reply may come without a quorum.
    fn is_stale_read(&self) -> bool {
        match self.request.wish {
            ClientOp::Read { may_be_old, .. } => may_be_old,
            ClientOp::Etcd(EtcdCall::Events(_)) | ClientOp::Chunk { .. } => true,
            _ => false,
        }
    }

    /// Returns the outcome to report for a write that gets no reply, and `None` for a read.
    fn write_outcome(&self) -> Option<WriteOutcome> {
        let is_write = matches!(self.request.wish, ClientOp::Act(_));
        is_write.then_some(match self.was_sent {
            true => WriteOutcome::Unknown,
            false => WriteOutcome::NotWritten,
        })
    }

    /// Falls back to ordinary keys, or fails if they have no such call.
    fn into_fallback(self) -> Output {
        match (self.recipient.call, self.fallback) {
            (Some(id), Some(call)) => Output::RunAsOrdinary { id, call },
            _ => Output::Finished(self.recipient, Err(CallError::NotFound)),
        }
    }
}

/// The requests of this board that are in flight.
#[derive(Debug, Default)]
pub(super) struct Client {
    /// The last number of a write, or 0 before the first request.
    last_write: u64,
    /// The last number of a read, without [`READ_BIT`].
    last_read: u64,
    /// Ordered by number, so that all writes come before all reads.
    in_flight: BTreeMap<u64, InFlight>,
    /// No request in flight is due before this time. It is not advanced when a request is answered,
    /// because that would take a scan after every input.
    earliest: Time,
    outputs: VecDeque<Output>,
}

impl Client {
    /// Sends a request to a voter, and retries until it is answered or its timeout elapses.
    ///
    /// # Errors
    /// If the request is too large, or too many are in flight.
    pub(super) fn submit(
        &mut self,
        cx: &Context,
        targets: &[Id],
        submission: Submission,
    ) -> Result<(), CallError> {
        if let ClientOp::Act(request) = &submission.op {
            size::check(request)?;
        }
        self.init_numbers(cx.settings.boot);
        let answered = self.answered_through();
        let is_write = matches!(submission.op, ClientOp::Act(_));
        let is_window_full = is_write && self.last_write - answered >= WRITE_WINDOW;
        if is_window_full || self.in_flight.len() >= IN_FLIGHT_MAX {
            return Err(Unavailability::Busy.into());
        }
        let number = match is_write {
            true => {
                self.last_write += 1;
                self.last_write
            }
            false => {
                self.last_read += 1;
                self.last_read | READ_BIT
            }
        };
        let request = ClientRequest {
            board: cx.me,
            start: cx.settings.boot,
            number,
            heard: answered,
            hops: 0,
            wish: submission.op,
        };
        let in_flight = InFlight {
            recipient: submission.recipient,
            fallback: submission.fallback,
            request,
            to: None,
            was_sent: false,
            is_acked: false,
            is_redirected: false,
            retry_at: cx.now.time + ACK_TIMEOUT,
            deadline: cx.now.time + submission.timeout,
        };
        if self.in_flight.is_empty() {
            self.earliest = in_flight.due();
        }
        let replaced = self.in_flight.insert(number, in_flight);
        assert!(
            !is_write || replaced.is_none(),
            "each write has its own number"
        );
        self.send(cx, targets, number);
        Ok(())
    }

    /// Gives the next write number to a proposal of this board's leader, which needs no reply.
    pub(super) fn number_proposal(&mut self, cx: &Context, request: Request) -> request::Call {
        self.init_numbers(cx.settings.boot);
        let answered = self.answered_through();
        self.last_write += 1;
        request::Call {
            board: cx.me,
            start: cx.settings.boot,
            number: self.last_write,
            heard: answered,
            request,
        }
    }

    /// Sends the requests that were waiting for a voter to be known.
    pub(super) fn send_unsent(&mut self, cx: &Context, targets: &[Id]) {
        self.resend_matching(cx, targets, None);
    }

    /// Resends the requests that were last sent to `board`, to another voter if there is one.
    pub(super) fn redirect(&mut self, cx: &Context, targets: &[Id], board: &Id) {
        self.resend_matching(cx, targets, Some(*board));
    }

    pub(super) fn handle_ack(&mut self, now: Time, number: u64) {
        if let Some(in_flight) = self.in_flight.get_mut(&number) {
            in_flight.is_acked = true;
            in_flight.retry_at = now + REPLY_TIMEOUT;
        }
    }

    /// Completes a request, or continues a wait for a lock or a large reply. `leader` is reported
    /// for a write.
    pub(super) fn handle_reply(
        &mut self,
        cx: &Context,
        targets: &[Id],
        number: u64,
        mut reply: ClientReply,
        leader: Id,
    ) {
        let Some(mut in_flight) = self.in_flight.remove(&number) else {
            return;
        };
        let is_stale_read = in_flight.is_stale_read();
        if !is_stale_read {
            self.outputs.push_back(Output::QuorumResponded);
        }
        let next_op = match &mut in_flight.recipient.kind {
            ReplyKind::Lock(lock) => lock.next_op(&reply, cx.now),
            ReplyKind::Etcd(download) => {
                etcd::next_op(download, &in_flight.request.wish, &mut reply)
            }
            _ => None,
        };
        if let Some(op) = next_op {
            let next = Submission {
                recipient: in_flight.recipient.clone(),
                fallback: None,
                op,
                timeout: in_flight.deadline.since(cx.now.time),
            };
            if let Err(error) = self.submit(cx, targets, next) {
                self.outputs
                    .push_back(Output::Finished(in_flight.recipient, Err(error)));
            }
            return;
        }
        self.outputs.push_back(match reply {
            _ if matches!(in_flight.recipient.kind, ReplyKind::Stray) => Output::StrayReply(reply),
            ClientReply::Ordinary => in_flight.into_fallback(),
            _ => reply::complete(cx, in_flight.recipient, reply, leader, is_stale_read),
        });
    }

    /// Retries the requests that are overdue, and ends those that have reached their deadline.
    pub(super) fn handle_timeout(&mut self, cx: &Context, targets: &[Id]) {
        let now = cx.now.time;
        let due = self.in_flight.iter().filter(|(_, it)| it.due() <= now);
        if due.clone().any(|(_, it)| !it.is_long_poll(now)) {
            self.outputs.push_back(Output::Overdue);
        }
        let due: Vec<_> = due.map(|(number, it)| (*number, it.deadline)).collect();
        for (number, deadline) in due {
            if deadline > now {
                self.send(cx, targets, number);
            } else if let Some(in_flight) = self.in_flight.remove(&number) {
                let outcome = in_flight.write_outcome();
                self.outputs
                    .push_back(Output::TimedOut(in_flight.recipient, outcome));
            }
        }
        let earliest = self.in_flight.values().map(InFlight::due).min();
        self.earliest = earliest.unwrap_or(now);
    }

    /// Fails all requests, because this board is no longer in the ring that they were meant for.
    pub(super) fn abort_all(&mut self, reason: &Unavailability) {
        for in_flight in std::mem::take(&mut self.in_flight).into_values() {
            let error = CallError::NotServed {
                reason: reason.clone(),
                outcome: in_flight.write_outcome(),
            };
            self.outputs
                .push_back(Output::Finished(in_flight.recipient, Err(error)));
        }
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(super) fn due(&self) -> Option<Time> {
        (!self.is_idle()).then_some(self.earliest)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(super) fn check_invariants(&self) {
        assert!(
            self.outputs.is_empty(),
            "the client's outputs are carried out at once"
        );
        assert!(
            self.in_flight.len() <= IN_FLIGHT_MAX,
            "requests in flight are bounded"
        );
        assert!(
            self.answered_through() <= self.last_write,
            "a write in flight was numbered"
        );
    }

    fn init_numbers(&mut self, boot: u64) {
        if self.last_write == 0 {
            self.last_write = boot << BOOT_SHIFT & !READ_BIT;
            self.last_read = self.last_write;
        }
    }

    /// Returns the number up to which no write is in flight. Voters may drop those replies.
    fn answered_through(&self) -> u64 {
        let oldest = self.in_flight.keys().next().filter(|it| **it < READ_BIT);
        oldest.map_or(self.last_write, |oldest| oldest - 1)
    }

    fn resend_matching(&mut self, cx: &Context, targets: &[Id], sent_to: Option<Id>) {
        let is_due = |it: &InFlight| sent_to.is_none() || it.is_acked || !it.is_redirected;
        let matching = (self.in_flight.iter()).filter(|(_, it)| it.to == sent_to && is_due(it));
        let numbers: Vec<u64> = matching.map(|(number, _)| *number).collect();
        for number in numbers {
            self.send(cx, targets, number);
            (self.in_flight.entry(number)).and_modify(|it| it.is_redirected = sent_to.is_some());
        }
    }

    /// Makes one attempt, if possible at another voter than the last one.
    fn send(&mut self, cx: &Context, targets: &[Id], number: u64) {
        let answered = self.answered_through();
        let Some(in_flight) = self.in_flight.get_mut(&number) else {
            return;
        };
        let other = targets.iter().find(|id| Some(**id) != in_flight.to);
        in_flight.to = other.or(targets.first()).copied();
        in_flight.retry_at = cx.now.time + ACK_TIMEOUT;
        (in_flight.is_acked, in_flight.is_redirected) = (false, false);
        self.earliest = self.earliest.min(in_flight.due());
        let Some(to) = in_flight.to else {
            return self.outputs.push_back(Output::DiscoverVoters);
        };
        let request = &mut in_flight.request;
        if let (ReplyKind::Lock(lock), ClientOp::Queue { .. }) =
            (&in_flight.recipient.kind, &request.wish)
        {
            // Less time is left than before.
            request.wish = lock.wait_op(cx.now);
        }
        if let ClientOp::Etcd(EtcdCall::Events(query)) = &mut request.wish {
            // A new leader must not start the whole wait again.
            let time_left = in_flight.deadline.since(cx.now.time);
            query.wait = time_left.saturating_sub(limit::OPERATION_TIME_MAX);
        }
        request.heard = answered.min(number.saturating_sub(1));
        in_flight.was_sent = true;
        let request = Box::new(request.clone());
        self.outputs.push_back(Output::Send { to, request });
    }
}
