//! Calls between boards: each has a number, one answer at most, and a time after which nobody waits
//! for it. Requests that another board passed on to this one's service are answered the same way.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::{CallPurpose, Context, Timer};
use super::outbox::RelayedRequest;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_wire::peer::{Message, RingCall, RingReply};

/// A call is answered within this.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(1_500);

#[derive(Debug)]
struct Pending {
    to: Id,
    purpose: CallPurpose,
}

/// A call that has ended: whom it was for, why it was made, and the answer. None: there is none.
pub(super) type Ended = (Id, CallPurpose, Option<RingReply>);

/// Calls under way.
#[derive(Debug, Default)]
pub(super) struct Calls {
    waiting: BTreeMap<u64, Pending>,
    /// Requests for this board's service, and who passed them on.
    relayed: BTreeMap<u64, (Id, u64)>,
    last_relayed: u64,
}

impl Calls {
    /// Calls another board.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        to: &Id,
        body: RingCall,
        purpose: CallPurpose,
    ) {
        let call = cx.out.draw();
        self.waiting.insert(call, Pending { to: *to, purpose });
        cx.arm(cx.now.time + ANSWER_TIME_MAX, Timer::RingCall(call));
        let after = cx.roster_storing;
        cx.send_after(to, &Message::RingCall { call, body }, after);
    }

    /// Nobody waits for an answer any longer.
    pub(super) fn late(&mut self, call: u64) -> Option<Ended> {
        let pending = self.waiting.remove(&call)?;
        Some((pending.to, pending.purpose, None))
    }

    /// Another board answers.
    pub(super) fn answered(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        body: RingReply,
    ) -> Option<Ended> {
        let Some(pending) = self.waiting.get(&call) else {
            cx.counters.count("replies_late");
            return None;
        };
        if pending.to != from {
            return None;
        }
        let pending = self.waiting.remove(&call)?;
        Some((from, pending.purpose, Some(body)))
    }

    /// Calls to a board that cannot be reached.
    pub(super) fn to(&self, peer: &Id) -> Vec<u64> {
        let to_peer = self.waiting.iter().filter(|(_, call)| call.to == *peer);
        to_peer.map(|(id, _)| *id).collect()
    }

    /// Another board passes a request on to this one's service.
    pub(super) fn relay(&mut self, cx: &mut Context, from: Id, call: u64, request: bytes::Bytes) {
        self.last_relayed += 1;
        if self.relayed.len() >= limit::OPERATIONS_MAX {
            self.relayed.pop_first();
        }
        let token = self.last_relayed;
        self.relayed.insert(token, (from, call));
        cx.out.relayed.push_back(RelayedRequest { token, request });
    }

    /// The service has answered such a request.
    pub(super) fn relayed(&mut self, cx: &mut Context, token: u64, answer: Option<bytes::Bytes>) {
        let Some((from, call)) = self.relayed.remove(&token) else {
            return;
        };
        let body = RingReply::Relayed(answer);
        cx.send(&from, &Message::RingReply { call, body });
    }
}

/// A request for a service that is passed on: it leaves room for the rest of a frame.
pub(super) const RELAYED_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 1_024;
