//! The streams that wait for events, and the choice of those that continue the shared read.
//!
//! No task owns the shared read, so one of the waiting streams must poll it when it can proceed. A
//! stream whose client does not read is not waiting, and is never chosen.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use roundel_base::sync::lock;

/// Identifies a stream on this board.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StreamId(pub(super) u64);

/// The waiting streams. As a [`Waker`], it wakes some of them to poll the shared read.
#[derive(Default)]
pub(super) struct Sleepers {
    wakers: Mutex<BTreeMap<StreamId, Waker>>,
    /// The shared read can proceed, and no stream has polled it since.
    is_signalled: AtomicBool,
}

impl Sleepers {
    /// Records that a stream waits, until it is woken or leaves.
    pub(super) fn enter(&self, stream: StreamId, waker: &Waker) {
        lock(&self.wakers).insert(stream, waker.clone());
    }

    /// Records that a stream no longer waits. It may have been chosen for the shared read, so
    /// another one takes its place.
    pub(super) fn leave(&self, stream: StreamId) {
        lock(&self.wakers).remove(&stream);
        if self.is_signalled.load(Ordering::SeqCst) {
            self.wake_pollers();
        }
    }

    /// Wakes a stream if it waits.
    pub(super) fn wake_stream(&self, stream: StreamId) {
        let waker = lock(&self.wakers).remove(&stream);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the shared read can proceed. The caller must then poll it.
    pub(super) fn take_signal(&self) -> bool {
        self.is_signalled.swap(false, Ordering::SeqCst)
    }

    /// Wakes the oldest and the newest stream. Waking all would cost a poll of each for every
    /// write, and the transport of a single one may stall before it polls.
    fn wake_pollers(&self) {
        let chosen = {
            let mut wakers = lock(&self.wakers);
            [wakers.pop_first(), wakers.pop_last()]
        };
        for (_, waker) in chosen.into_iter().flatten() {
            waker.wake();
        }
    }
}

impl Wake for Sleepers {
    fn wake(self: Arc<Self>) {
        self.is_signalled.store(true, Ordering::SeqCst);
        self.wake_pollers();
    }
}
