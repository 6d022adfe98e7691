//! Calls between boards. Each has a number, at most one reply, and a timeout. Requests that another
//! board forwards to this board's service are answered by the same mechanism.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::{CallPurpose, Context, Timer};
use super::outbox::RelayedRequest;
use roundel_base::id::Id;
use roundel_base::{limit, site};
use roundel_wire::peer::{Message, RingCall, RingReply};

/// Time after which a call without a reply fails.
const CALL_TIMEOUT: Duration = Duration::from_millis(1_500);

#[derive(Debug)]
struct PendingCall {
    to: Id,
    purpose: CallPurpose,
}

/// A finished call: its target, its purpose and the reply, which is `None` if the call failed.
pub(super) type FinishedCall = (Id, CallPurpose, Option<RingReply>);

/// Calls that await a reply.
#[derive(Debug, Default)]
pub(super) struct Calls {
    pending: BTreeMap<u64, PendingCall>,
    /// Requests forwarded to this board's service, by token: the sender and its call number.
    forwarded: BTreeMap<u64, (Id, u64)>,
    last_token: u64,
}

impl Calls {
    /// Sends a call to another board.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        to: &Id,
        body: RingCall,
        purpose: CallPurpose,
    ) {
        let call = cx.out.next_id();
        let timeout = match purpose {
            CallPurpose::ForwardToSite(_) => CALL_TIMEOUT + site::CALL_TIME_MAX,
            _ => CALL_TIMEOUT,
        };
        self.pending.insert(call, PendingCall { to: *to, purpose });
        cx.arm(cx.now.time + timeout, Timer::RingCall(call));
        let after = match body {
            // These say nothing about the roster, and must work while this board's disk does not.
            RingCall::Relay(_)
            | RingCall::List { .. }
            | RingCall::ListReverse { .. }
            | RingCall::Differing { .. } => None,
            _ => cx.roster_storing,
        };
        cx.send_after(to, &Message::RingCall { call, body }, after);
    }

    /// Ends a call without a reply.
    pub(super) fn abort(&mut self, call: u64) -> Option<FinishedCall> {
        let pending = self.pending.remove(&call)?;
        Some((pending.to, pending.purpose, None))
    }

    /// Handles a reply, and returns the call that it ends.
    pub(super) fn handle_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        body: RingReply,
    ) -> Option<FinishedCall> {
        let Some(pending) = self.pending.get(&call) else {
            cx.counters.count("replies_late");
            return None;
        };
        if pending.to != from {
            return None;
        }
        let pending = self.pending.remove(&call)?;
        Some((from, pending.purpose, Some(body)))
    }

    /// Returns the numbers of the pending calls to `peer`.
    pub(super) fn pending_to(&self, peer: &Id) -> Vec<u64> {
        let to_peer = self.pending.iter().filter(|(_, call)| call.to == *peer);
        to_peer.map(|(id, _)| *id).collect()
    }

    /// Queues a request that another board forwarded to this board's service.
    pub(super) fn handle_forwarded(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        request: bytes::Bytes,
    ) {
        self.last_token += 1;
        if self.forwarded.len() >= limit::OPERATIONS_MAX {
            self.forwarded.pop_first();
        }
        let token = self.last_token;
        self.forwarded.insert(token, (from, call));
        cx.out.relayed.push_back(RelayedRequest { token, request });
    }

    /// Sends the service's response back to the board that forwarded the request.
    pub(super) fn reply_to_forwarded(
        &mut self,
        cx: &mut Context,
        token: u64,
        response: Option<bytes::Bytes>,
    ) {
        let Some((from, call)) = self.forwarded.remove(&token) else {
            return;
        };
        let body = RingReply::Relayed(response);
        cx.send(&from, &Message::RingReply { call, body });
    }
}

/// Size limit of a forwarded request. It leaves room for the rest of the frame.
pub(super) const FORWARDED_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 1_024;
