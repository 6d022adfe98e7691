//! Replies that exceed a frame.
//!
//! The leader encodes such a reply once, so that all of it is of one revision, and the client
//! fetches it chunk by chunk. A client whose reply is gone, as after a change of leader, repeats
//! its call. While the kept replies fill their budget, further large reads wait in order.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::etcd::EtcdResult;
use roundel_base::strong::request::Revision;
use roundel_base::time::Time;
use roundel_wire::peer::strong::{ClientReply, LargeReply};

use crate::board::strong::request::{PendingRequest, RequestId};

/// The bytes of one chunk. A reply of one largest value is not split.
const CHUNK_BYTES: usize = limit::VALUE_BYTES_MAX + 64 * 1_024;
/// No further reply is kept while the kept ones have this many bytes.
const KEPT_BYTES_MAX: usize = 6 * 1_024 * 1_024;
/// A reply is dropped if no chunk of it is requested for this long.
const IDLE_TIME_MAX: Duration = Duration::from_millis(1_500);
/// Reads that wait for room. One more evicts the oldest, whose client has probably timed out.
const WAITING_MAX: usize = 256;

/// The large replies that clients are fetching.
#[derive(Debug, Default)]
pub(super) struct LargeReplies {
    /// By the client's board, each with the time at which it is dropped.
    kept: BTreeMap<(Id, LargeReply), (Bytes, Time)>,
    waiting: VecDeque<PendingRequest>,
}

impl LargeReplies {
    /// Returns the whole reply if it is small, and otherwise its first chunk. `None` if there is no
    /// room to keep it.
    pub(super) fn start(
        &mut self,
        now: Time,
        id: RequestId,
        revision: Revision,
        result: EtcdResult,
    ) -> Option<ClientReply> {
        let length = postcard::serialized_size(&result).ok()?;
        if length <= CHUNK_BYTES {
            return Some(ClientReply::Etcd(revision, Ok(result)));
        }
        if !self.has_room() {
            return None;
        }
        let bytes = postcard::serialize_with_flavor(&result, Vec::with_capacity(length)).ok()?;
        let reply = LargeReply {
            number: id.number,
            revision,
            length: length as u32,
        };
        self.kept.insert((id.board, reply), (bytes.into(), now));
        Some(self.chunk(now, id.board, reply, 0))
    }

    /// Returns a chunk, which is empty if the reply is gone. The last chunk ends the reply.
    pub(super) fn chunk(
        &mut self,
        now: Time,
        board: Id,
        reply: LargeReply,
        offset: u32,
    ) -> ClientReply {
        let kept = self.kept.remove(&(board, reply));
        let whole = kept.map_or_else(Bytes::new, |(bytes, _)| bytes);
        let start = whole.len().min(offset as usize);
        let end = whole.len().min(start + CHUNK_BYTES);
        let bytes = whole.slice(start..end);
        if end < whole.len() {
            self.kept
                .insert((board, reply), (whole, now + IDLE_TIME_MAX));
        }
        ClientReply::Chunk {
            reply,
            offset,
            bytes,
        }
    }

    /// Queues a read for which there was no room. It replaces an earlier copy.
    pub(super) fn wait(&mut self, pending: PendingRequest) {
        if let Some(earlier) = self.waiting.iter_mut().find(|it| it.id() == pending.id()) {
            *earlier = pending;
            return;
        }
        if self.waiting.len() >= WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back(pending);
    }

    /// Returns the next read that waits, if there is room for its reply.
    pub(super) fn next_waiting(&mut self) -> Option<PendingRequest> {
        match self.has_room() {
            true => self.waiting.pop_front(),
            false => None,
        }
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.kept.retain(|_, (_, deadline)| *deadline > now);
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.kept.values().map(|(_, deadline)| *deadline).min()
    }

    pub(super) fn into_waiting(self) -> impl Iterator<Item = PendingRequest> {
        self.waiting.into_iter()
    }

    fn has_room(&self) -> bool {
        let kept = self.kept.values().map(|(bytes, _)| bytes.len());
        kept.sum::<usize>() < KEPT_BYTES_MAX
    }
}
