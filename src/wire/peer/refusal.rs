//! The error reply that replaces a message which cannot be encoded, so that no caller has to wait
//! for its timeout.

use super::strong::{Body, ClientReply, Strong};
use super::{EncodeError, Message, RangePage, ReadResult, RingReply, SyncResponse, WriteResult};
use roundel_base::id::Id;

/// An error reply, and which side is waiting for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The message was a request. Its sender handles this as if the receiver had replied so.
    Local(Message),
    /// The message was a reply. This is sent in its place.
    Remote(Message),
}

impl Message {
    /// The error reply for this message; none if no side waits for one.
    pub fn refusal(&self, error: EncodeError) -> Option<Refusal> {
        let request = format!("the request is too large: {error}; send less data at once");
        let reply = format!(
            "the request was carried out, but its reply is too large: {error}; request less data \
             at once"
        );
        let no_positions = |operation| {
            Message::RangePage(RangePage::Missing {
                operation,
                positions: None,
            })
        };
        Some(match *self {
            Message::RingCall { call, .. } => Refusal::Local(Message::RingReply {
                call,
                body: RingReply::Refused(request),
            }),
            Message::RingReply { call, .. } => Refusal::Remote(Message::RingReply {
                call,
                body: RingReply::Refused(reply),
            }),
            Message::ReplicaWrite(ref write) => Refusal::Local(Message::WriteAck {
                operation: write.operation,
                result: WriteResult::Refused(request),
            }),
            Message::ReadReply { operation, .. } => Refusal::Remote(Message::ReadReply {
                operation,
                result: ReadResult::Failed(reply),
            }),
            Message::SyncRequest { operation, .. } => Refusal::Local(Message::SyncResponse {
                operation,
                body: SyncResponse::Failed(request),
            }),
            Message::SyncResponse { operation, .. } => Refusal::Remote(Message::SyncResponse {
                operation,
                body: SyncResponse::Failed(reply),
            }),
            Message::RangePage(
                RangePage::Versions { operation, .. } | RangePage::Tombstones { operation, .. },
            ) => Refusal::Local(no_positions(operation)),
            Message::RangePage(RangePage::Missing { operation, .. }) => {
                Refusal::Remote(no_positions(operation))
            }
            Message::Strong(ref strong) => match strong.body {
                Body::Ask(ref ask) => {
                    Refusal::Local(strong.refused((ask.board, ask.number), request))
                }
                Body::Told { board, number, .. } => {
                    Refusal::Remote(strong.refused((board, number), reply))
                }
                _ => return None,
            },
            _ => return None,
        })
    }
}

impl Strong {
    fn refused(&self, (board, number): (Id, u64), reason: String) -> Message {
        let told = Box::new(ClientReply::Refused(reason));
        Message::Strong(Strong {
            ring: self.ring,
            epoch: self.epoch,
            body: Body::Told {
                board,
                number,
                told,
            },
        })
    }
}
