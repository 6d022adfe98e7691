//! Counts the bytes of a response that its connection has taken but not yet written.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::Notify;

/// Bytes counted for each piece besides its content: its entry in the connection's queue.
const PIECE_OVERHEAD_BYTES: usize = 384;

/// The unsent bytes of one response.
#[derive(Clone, Default)]
pub(super) struct Unsent(Arc<Counter>);

#[derive(Default)]
struct Counter {
    bytes: AtomicUsize,
    fell: Notify,
}

/// A piece that is counted until the connection drops it.
struct CountedPiece {
    bytes: Bytes,
    counter: Arc<Counter>,
}

impl Unsent {
    /// Counts `bytes` until the last clone of the result is dropped.
    pub(super) fn count(&self, bytes: Bytes) -> Bytes {
        let counted = bytes.len() + PIECE_OVERHEAD_BYTES;
        self.0.bytes.fetch_add(counted, Ordering::Relaxed);
        let counter = self.0.clone();
        Bytes::from_owner(CountedPiece { bytes, counter })
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// Waits until at most `bytes_max` bytes are unsent. Only one task may wait.
    pub(super) async fn at_most(&self, bytes_max: usize) {
        while self.bytes() > bytes_max {
            self.0.fell.notified().await;
        }
    }
}

impl AsRef<[u8]> for CountedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for CountedPiece {
    fn drop(&mut self) {
        let counted = self.bytes.len() + PIECE_OVERHEAD_BYTES;
        self.counter.bytes.fetch_sub(counted, Ordering::Relaxed);
        self.counter.fell.notify_one();
    }
}
