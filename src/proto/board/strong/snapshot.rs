//! Transfer of consensus messages that exceed a frame: a snapshot, or an oversized log entry that
//! an older release accepted.
//!
//! The message is sent in chunks, each after the acknowledgement of the one before. Chunks are not
//! retransmitted: if a transfer stalls, consensus sends the whole message again.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::{Command, Entry};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{Body, Consensus, Part};

use crate::board::context::Context;

/// A message with this many bytes of payload, or more, is sent in chunks.
const CHUNKING_BYTES_MIN: usize = limit::MESSAGE_BYTES_MAX - 1_024;
/// The largest message that is accepted: enough for all keys and the stored replies.
const MESSAGE_BYTES_MAX: u32 = 64 * 1_024 * 1_024;
/// A transfer without an acknowledgement for this long may be started again.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of a chunk that was accepted.
#[derive(Debug)]
pub(super) struct Receipt {
    /// The acknowledgement for the sender.
    pub(super) ack: Body,
    /// The reassembled message, after the last chunk and if it can be decoded.
    pub(super) message: Option<Consensus>,
}

#[derive(Debug)]
struct Outgoing {
    /// Distinguishes this transfer from earlier ones to the same board.
    number: u64,
    bytes: Bytes,
    progressed_at: Time,
}

impl Outgoing {
    fn chunk(&self, offset: u32) -> Body {
        let start = self.bytes.len().min(offset as usize);
        let end = self.bytes.len().min(start + limit::PAGE_BYTES_MAX);
        assert!(
            start < end,
            "a chunk is not empty, or the receiver drops it"
        );
        Body::Part(Part {
            number: self.number,
            from: offset,
            length: self.bytes.len() as u32,
            bytes: self.bytes.slice(start..end),
        })
    }
}

#[derive(Debug)]
struct Incoming {
    number: u64,
    bytes: Vec<u8>,
}

/// The running transfers: at most one to each board, and one from each board.
#[derive(Debug, Default)]
pub(super) struct SnapshotTransfer {
    outgoing: BTreeMap<Id, Outgoing>,
    incoming: BTreeMap<Id, Incoming>,
}

impl SnapshotTransfer {
    /// Returns whether a transfer to this board is running and has not stalled.
    pub(super) fn is_sending(&self, now: Time, to: &Id) -> bool {
        let outgoing = self.outgoing.get(to);
        outgoing.is_some_and(|it| now.since(it.progressed_at) < STALL_TIMEOUT)
    }

    /// Returns the body to send: the message itself if it fits a frame, or else its first chunk.
    pub(super) fn send(&mut self, cx: &mut Context, to: Id, message: Consensus) -> Body {
        if payload_bytes(&message) < CHUNKING_BYTES_MIN {
            return Body::Consensus(Box::new(message));
        }
        let bytes = postcard::to_vec(&message).expect("a message can be serialized");
        let outgoing = Outgoing {
            number: cx.out.next_id(),
            bytes: bytes.into(),
            progressed_at: cx.now.time,
        };
        let first = outgoing.chunk(0);
        self.outgoing.insert(to, outgoing);
        first
    }

    /// Handles the acknowledgement of all bytes before `offset`. Returns the next chunk, if any.
    pub(super) fn handle_ack(
        &mut self,
        now: Time,
        from: Id,
        number: u64,
        offset: u32,
    ) -> Option<Body> {
        let outgoing = self.outgoing.get_mut(&from);
        let outgoing = outgoing.filter(|it| it.number == number)?;
        outgoing.progressed_at = now;
        if offset as usize >= outgoing.bytes.len() {
            self.outgoing.remove(&from);
            return None;
        }
        Some(outgoing.chunk(offset))
    }

    /// Handles a chunk. Returns `None` if it is invalid or out of order.
    pub(super) fn handle_chunk(&mut self, from: Id, chunk: &Part) -> Option<Receipt> {
        if chunk.length > MESSAGE_BYTES_MAX {
            return None;
        }
        if chunk.from == 0 {
            let incoming = Incoming {
                number: chunk.number,
                bytes: Vec::new(),
            };
            self.incoming.insert(from, incoming);
        }
        let incoming = self.incoming.get_mut(&from)?;
        let is_next = incoming.number == chunk.number
            && incoming.bytes.len() == chunk.from as usize
            && incoming.bytes.len() + chunk.bytes.len() <= chunk.length as usize
            && !chunk.bytes.is_empty();
        if !is_next {
            return None;
        }
        incoming.bytes.extend_from_slice(&chunk.bytes);
        let received = incoming.bytes.len() as u32;
        let ack = Body::Taken {
            number: chunk.number,
            from: received,
        };
        let mut message = None;
        if received == chunk.length {
            message = postcard::from_bytes(&incoming.bytes).ok();
            self.incoming.remove(&from);
        }
        Some(Receipt { ack, message })
    }
}

fn payload_bytes(message: &Consensus) -> usize {
    let entry_bytes = |entry: &Entry| match &entry.command {
        Command::Act(call) => call.len(),
        Command::Begin | Command::Voters(_) => 0,
    };
    match message {
        Consensus::Install { state, .. } => state.len(),
        Consensus::Append { entries, .. } | Consensus::Vote { tail: entries, .. } => {
            entries.iter().map(entry_bytes).sum()
        }
        _ => 0,
    }
}
