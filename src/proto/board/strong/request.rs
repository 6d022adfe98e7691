//! The identity of a client request, and a request that a voter has yet to answer.

use roundel_base::id::Id;
use roundel_base::item::Value;
use roundel_wire::peer::strong::{Body, ClientRequest};

/// Identifies a request in the whole ring. A retry has the same id, so a write is applied once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::board) struct RequestId {
    /// The board whose client made the request.
    pub(in crate::board) board: Id,
    /// The sequence number at that board.
    pub(in crate::board) number: u64,
}

impl RequestId {
    /// Returns the message that acknowledges the receipt of this request.
    pub(super) fn ack(self) -> Body {
        let RequestId { board, number } = self;
        Body::Heard { board, number }
    }
}

/// A request that a voter has received and not yet answered.
#[derive(Clone, Debug)]
pub(in crate::board) struct PendingRequest {
    /// The previous hop, which gets the reply: the client's board, or a voter that forwarded it.
    pub(in crate::board) from: Id,
    pub(in crate::board) request: ClientRequest,
}

impl PendingRequest {
    pub(super) fn id(&self) -> RequestId {
        RequestId {
            board: self.request.board,
            number: self.request.number,
        }
    }

    /// Returns whether this copy of a request came by a shorter path than `other`. During a change
    /// of leader a request may arrive by two paths. The reply takes the shorter one, because the
    /// longer one may lead through a board that has stopped.
    pub(super) fn has_fewer_hops_than(&self, other: &PendingRequest) -> bool {
        self.request.hops < other.request.hops
    }
}

/// Identifies a client that waits for a lock by the value that it will store there.
pub(super) fn holder_of(value: &Value) -> Id {
    Id::of(value.bytes())
}
