//! Limits the memory of HTTP/2 streams and of responses that wait for events.
//!
//! One connection carries many streams, so the limits on connections do not bound them. Calls and
//! open streams have separate pools: watchers cannot use up the memory that puts and gets need.

use std::sync::Arc;

use super::pool::Pool;
use super::{Charge, FREE_ANSWER_BYTES_MAX, KIB, MIB, Quota, Source};

/// Bytes of the HTTP/2 calls in progress, in each share.
const CALLS_BYTES_MAX: usize = 8 * MIB;
/// The same limit for one source: two connections with all their streams in use.
const CALLS_BYTES_PER_SOURCE_MAX: usize = 3 * MIB;
/// Bytes of open streams, in each share: enough for a stream for each of 1,024 watches.
const OPEN_BYTES_MAX: usize = 14 * MIB;
/// The same limit for one source: about 500 streams, or 90 on a connection each.
const OPEN_BYTES_PER_SOURCE_MAX: usize = 6 * MIB;
/// Bytes charged for each stream besides its head and buffers: its task, and a body that is too
/// small to be charged.
const STREAM_OVERHEAD_BYTES: usize = 10 * KIB;
/// Bytes of its first call that a connection is not charged for, so that no other client can keep
/// it from making ordinary calls.
const FREE_CALL_BYTES: usize = STREAM_OVERHEAD_BYTES + FREE_ANSWER_BYTES_MAX + 2 * KIB;

/// The reason why a stream is refused, or ended by the board.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamRefusal {
    /// The memory for calls is used up.
    #[error("too many calls are in progress; wait for their responses, and try again")]
    Calls,
    /// The memory for open streams is used up.
    #[error(
        "too many streams are open; close some, put several watches on one stream, or ask another \
         board"
    )]
    OpenStreams,
    /// The request has too many header fields.
    #[error("the request has too many header fields; send less metadata")]
    Fields,
    /// The board shuts down.
    #[error("this board is stopping; use another board, or try again later")]
    Stopping,
}

/// The pools of one share.
#[derive(Debug)]
pub(super) struct StreamPools {
    calls: Arc<Pool>,
    open: Arc<Pool>,
}

impl Default for StreamPools {
    fn default() -> Self {
        StreamPools {
            calls: Pool::new(CALLS_BYTES_MAX, CALLS_BYTES_PER_SOURCE_MAX),
            open: Pool::new(OPEN_BYTES_MAX, OPEN_BYTES_PER_SOURCE_MAX),
        }
    }
}

/// The charge for one stream. It is empty until it is resized.
#[derive(Debug)]
pub struct StreamMemory {
    charge: Charge,
    free_bytes: usize,
    refusal: StreamRefusal,
}

impl StreamMemory {
    /// Records that the stream holds `bytes` bytes in its head and buffers.
    ///
    /// # Errors
    /// When the pool is used up. The charge is unchanged then.
    pub fn resize(&mut self, bytes: usize) -> Result<(), StreamRefusal> {
        let charged = (STREAM_OVERHEAD_BYTES + bytes).saturating_sub(self.free_bytes);
        self.charge.resize(charged).map_err(|_| self.refusal)
    }
}

impl Quota {
    /// Returns the charge for a new HTTP/2 stream. `is_first` holds for at most one call of a
    /// connection at a time.
    pub fn call(&self, source: Source, is_first: bool) -> StreamMemory {
        StreamMemory {
            charge: self.share(source).streams.calls.open(source.limited()),
            free_bytes: if is_first { FREE_CALL_BYTES } else { 0 },
            refusal: StreamRefusal::Calls,
        }
    }

    /// Charges a stream that stays open, and that holds `bytes` bytes in its head and buffers.
    ///
    /// # Errors
    /// [`StreamRefusal::OpenStreams`].
    pub fn open_stream(&self, source: Source, bytes: usize) -> Result<StreamMemory, StreamRefusal> {
        let mut memory = StreamMemory {
            charge: self.share(source).streams.open.open(source.limited()),
            free_bytes: 0,
            refusal: StreamRefusal::OpenStreams,
        };
        memory.resize(bytes)?;
        Ok(memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::Class;

    fn source(last: u8) -> Source {
        Source {
            address: [192, 0, 2, last].into(),
            class: Class::Unauthenticated,
        }
    }

    #[test]
    fn open_streams_leave_room_for_calls_and_for_other_sources() {
        let quota = Quota::default();
        let held: Vec<_> = std::iter::from_fn(|| quota.open_stream(source(1), 0).ok()).collect();
        assert_eq!(
            held.len(),
            OPEN_BYTES_PER_SOURCE_MAX / STREAM_OVERHEAD_BYTES
        );
        assert!(quota.open_stream(source(2), 0).is_ok());
        assert_eq!(quota.call(source(1), false).resize(0), Ok(()));
        drop(held);
        assert!(quota.open_stream(source(1), 0).is_ok());
    }

    #[test]
    fn first_call_of_a_connection_runs_although_the_pool_is_used_up() {
        let quota = Quota::default();
        let mut held = quota.call(source(1), false);
        let all = CALLS_BYTES_PER_SOURCE_MAX - STREAM_OVERHEAD_BYTES;
        assert_eq!(held.resize(all), Ok(()));
        let refused = Err(StreamRefusal::Calls);
        assert_eq!(quota.call(source(1), false).resize(0), refused);
        let mut first = quota.call(source(1), true);
        assert_eq!(first.resize(FREE_ANSWER_BYTES_MAX), Ok(()));
        assert_eq!(first.resize(FREE_CALL_BYTES), refused);
    }
}
