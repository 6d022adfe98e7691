//! The board's output queues, which its `poll_*` methods drain.

use std::collections::VecDeque;

use bytes::Bytes;

use roundel_base::call::{CallError, CallId, Event, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::store::{Batch, Load, LoadId, StoreId};
use roundel_wire::peer::Message;

/// Set in the id of a call that no client has made.
const INTERNAL_CALL_BIT: u64 = 1 << 63;

/// Identifies a stream to another board. The board allocates the ids of outgoing streams. The
/// driver allocates those of incoming streams, with the top bit set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

impl LinkId {
    /// The bit that is set in the ids of incoming streams.
    pub const INCOMING: u64 = 1 << 63;
}

/// The destination of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// One datagram from this board's port to the given address and board.
    Datagram(SocketAddr, Id),
    /// An open stream.
    Link(LinkId),
}

/// A frame to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// The destination.
    pub to: Route,
    /// One frame. [`super::Board::seal`] authenticates it at the moment of sending.
    pub bytes: Bytes,
    /// The frame is held until this store completes, and dropped if the store fails.
    pub after: Option<StoreId>,
}

/// A command to the driver about a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkCommand {
    /// Connect to the address. The driver reports `Opened` or `Closed`.
    Open(LinkId, SocketAddr),
    /// Close the stream after the frames already sent. The driver reports nothing.
    Close(LinkId),
}

/// The reply to a client call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The call that is answered.
    pub call: CallId,
    /// The reply, or the reason for the failure.
    pub result: Result<Reply, CallError>,
}

/// A JSON-RPC request that another board forwarded to this board's service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayedRequest {
    /// Identifies the request. Pass it back with the response.
    pub token: u64,
    /// The encoded request.
    pub request: Bytes,
}

/// The output queues of a board.
#[derive(Debug, Default)]
pub struct Outbox {
    pub(super) loads: VecDeque<(LoadId, Load)>,
    pub(super) stores: VecDeque<(StoreId, Batch)>,
    pub(super) transmits: VecDeque<Transmit>,
    pub(super) links: VecDeque<LinkCommand>,
    pub(super) answers: VecDeque<Answer>,
    pub(super) events: VecDeque<Event>,
    pub(super) relayed: VecDeque<RelayedRequest>,
    last_id: u64,
    /// A store was queued after the board's invariants were last checked.
    pub(super) has_unchecked_store: bool,
}

impl Outbox {
    /// Returns a number that has not been used before.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns the id for a call that no client has made.
    pub(super) fn internal_call(&mut self) -> CallId {
        CallId(INTERNAL_CALL_BIT | self.next_id())
    }

    pub(super) fn is_internal(call: CallId) -> bool {
        call.0 & INTERNAL_CALL_BIT != 0
    }

    /// Removes the results of those such calls for which `is_own` holds.
    pub(super) fn take_answers(
        &mut self,
        is_own: impl Fn(CallId) -> bool,
    ) -> Vec<(CallId, Result<Reply, CallError>)> {
        let mut taken = Vec::new();
        self.answers.retain_mut(|answer| {
            let is_taken = Self::is_internal(answer.call) && is_own(answer.call);
            if is_taken {
                let result = std::mem::replace(&mut answer.result, Ok(Reply::Done));
                taken.push((answer.call, result));
            }
            !is_taken
        });
        taken
    }

    /// Removes the result of such a call, if it has arrived.
    pub(super) fn take_answer(&mut self, call: CallId) -> Option<Result<Reply, CallError>> {
        let position = self.answers.iter().position(|answer| answer.call == call)?;
        self.answers.remove(position).map(|answer| answer.result)
    }

    /// Queues a message on a link.
    pub(super) fn transmit(&mut self, link: LinkId, message: &Message) {
        self.transmits.push_back(Transmit {
            to: Route::Link(link),
            bytes: message.encode(),
            after: None,
        });
    }

    pub(super) fn load(&mut self, load: Load) -> LoadId {
        let id = LoadId(self.next_id());
        self.loads.push_back((id, load));
        id
    }

    pub(super) fn store(&mut self, batch: Batch) -> StoreId {
        let id = StoreId(self.next_id());
        self.stores.push_back((id, batch));
        self.has_unchecked_store = true;
        id
    }

    pub(super) fn answer(&mut self, call: CallId, result: Result<Reply, CallError>) {
        self.answers.push_back(Answer { call, result });
    }
}
