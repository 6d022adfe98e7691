//! The state that all watches of a board share: one read at the leader, and its recent results.
//!
//! | State | Until |
//! |---|---|
//! | idle: no watch, no window, no new read | a watch is added |
//! | reading: one call waits at the leader | it returns, or the last watch is removed |
//! | retrying: the call has failed, and is repeated after a delay | the same |
//!
//! A call cannot be withdrawn from the leader. The last one is therefore kept while the hub is
//! idle, and is continued for the next watch. Otherwise a client could pile calls up there by
//! creating and cancelling watches.
//!
//! A watch that is behind requests its own events, so a slow client needs no queue, and a change of
//! leader ends no stream.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::strong::etcd::{EtcdReply, EtcdResult, EventQuery, KeyRange};
use roundel_base::strong::request::Revision;
use roundel_base::sync::lock;

use super::host::{Host, ReadError, ReadFuture};
use super::sleepers::{Sleepers, StreamId};
use super::subscriber::{Outlet, Subscriber};
use super::window::Window;
use crate::response::header;

/// The timeout of the shared read. It outlives the last watch by at most this.
const SHARED_WAIT: Duration = Duration::from_secs(10);
/// The delay before a read that has failed is repeated.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The watches of a board.
#[derive(Default)]
pub(crate) struct Hub(Mutex<HubState>);

#[derive(Default)]
pub(super) struct HubState {
    pub(super) sleepers: Arc<Sleepers>,
    subscribers: BTreeMap<StreamId, Subscriber>,
    last_stream: StreamId,
    /// The number of watches of all subscribers.
    watches: usize,
    /// The ring and the newest revision that a reply has named; `None` before the first one.
    head: Option<(ClusterId, Revision)>,
    /// Increases when the ring or the epoch changes, and when the hub stops being idle.
    generation: u64,
    window: Window,
    shared: Option<(Origin, ReadFuture)>,
    /// The latest shared read has failed.
    has_failed: bool,
}

/// The state of the hub when a read began.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    generation: u64,
    /// The end of the window.
    start: Revision,
}

impl Hub {
    pub(super) fn lock(&self) -> MutexGuard<'_, HubState> {
        lock(&self.0)
    }
}

impl HubState {
    /// Registers a stream without watches.
    pub(super) fn subscribe(&mut self) -> StreamId {
        self.last_stream.0 += 1;
        self.last_stream
    }

    /// Removes a stream with its watches.
    pub(super) fn unsubscribe(&mut self, stream: StreamId) {
        let removed = self.subscribers.remove(&stream);
        self.set_watches(self.watches - removed.map_or(0, |subscriber| subscriber.len()));
        self.sleepers.leave(stream);
    }

    /// Lets `serve` work on the watches of a stream.
    pub(super) fn serve<T>(
        &mut self,
        stream: StreamId,
        host: &dyn Host,
        serve: impl FnOnce(&mut Subscriber, &Outlet) -> T,
    ) -> T {
        let (ring, revision) = self.head.unwrap_or((ClusterId([0; 16]), Revision(0)));
        let outlet = Outlet {
            header: header(ring, host.member_id(), revision),
            window: &self.window,
            has_room_for: &|bytes| host.has_room_for(bytes),
        };
        let subscriber = self.subscribers.entry(stream).or_default();
        let others = self.watches - subscriber.len();
        let result = serve(subscriber, &outlet);
        let watches = others + subscriber.len();
        self.set_watches(watches);
        result
    }

    pub(super) fn origin(&self) -> Origin {
        Origin {
            generation: self.generation,
            start: self.window.next(),
        }
    }

    /// Returns the query for all changes after the window.
    pub(super) fn query(&self, wait: Duration) -> EventQuery {
        EventQuery {
            keys: KeyRange::all(),
            start: self.window.next(),
            prev_kv: true,
            wait,
        }
    }

    /// Takes note of the ring and the revision in a reply. If the ring or the epoch is new, every
    /// watch is cancelled, since its position has lost its meaning. Returns `false` if the reply
    /// must be discarded because it may predate such a change.
    pub(super) fn observe(&mut self, origin: Origin, reply: &EtcdReply) -> bool {
        let after = Revision(reply.revision.0 + 1);
        match &mut self.head {
            Some((ring, newest))
                if *ring == reply.ring && newest.epoch() == reply.revision.epoch() =>
            {
                *newest = reply.revision.max(*newest);
                if self.watches == 0 {
                    self.window = Window::at(after.max(self.window.next()));
                }
            }
            _ if origin.generation != self.generation => return false,
            _ => {
                self.head = Some((reply.ring, reply.revision));
                self.generation += 1;
                (self.window, self.shared) = (Window::at(after), None);
                self.update(&mut |subscriber| {
                    subscriber.compact(None, reply.revision);
                    true
                });
            }
        }
        true
    }

    /// Extends the window by the reply to a [`HubState::query`] that has been observed.
    pub(super) fn absorb(&mut self, origin: Origin, reply: EtcdReply) {
        let (start, after) = (self.window.next(), Revision(reply.revision.0 + 1));
        match reply.result {
            Ok(EtcdResult::Events(page)) if origin.start <= start => {
                self.window.extend(page.events, page.next.min(after));
                let changes = self.window.since(start).into_iter().flatten();
                let mut keys: Vec<&Key> = changes.map(|change| &change.key).collect();
                keys.sort_unstable();
                for (stream, subscriber) in &mut self.subscribers {
                    // A pending progress request waits for the window, too.
                    if subscriber.advance(Some(&keys), self.window.next())
                        || subscriber.progress_target.is_some()
                    {
                        self.sleepers.wake_stream(*stream);
                    }
                }
            }
            // The leader cannot supply all changes with their previous values. Each watch reads for
            // itself, and learns whether it has lost any.
            Err(_) if origin.start == start && start < after => {
                self.window = Window::at(after);
                self.update(&mut |subscriber| subscriber.advance(None, after));
            }
            _ => {}
        }
    }

    /// Starts or continues the shared read, as long as there are watches.
    pub(super) fn poll_shared(&mut self, host: &dyn Host) {
        let mut may_proceed = self.watches > 0 && self.sleepers.take_signal();
        let mut delay = Duration::ZERO;
        while self.watches > 0 && (may_proceed || self.shared.is_none()) {
            let (origin, mut read) = self.shared.take().unwrap_or_else(|| {
                let read = host.read_shared(self.query(SHARED_WAIT), delay);
                (self.origin(), read)
            });
            let waker = Waker::from(self.sleepers.clone());
            match read.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Pending => (self.shared, may_proceed) = (Some((origin, read)), false),
                Poll::Ready(reply) => delay = self.handle_shared(origin, reply),
            }
        }
    }

    #[cfg(test)]
    pub(super) fn window_bytes(&self) -> usize {
        self.window.bytes()
    }

    /// Handles the outcome of the shared read, and returns the delay before the next one.
    fn handle_shared(&mut self, origin: Origin, reply: Result<EtcdReply, ReadError>) -> Duration {
        let failure = reply.as_ref().err().cloned();
        let is_current = origin.generation == self.generation;
        // An error must not cause a busy loop, so only one that moves the window has no delay.
        let has_page = matches!(&reply, Ok(reply) if reply.result.is_ok());
        if let Ok(reply) = reply
            && self.observe(origin, &reply)
        {
            self.absorb(origin, reply);
        }
        if is_current && (failure.is_some() || self.has_failed) {
            self.has_failed = failure.is_some();
            self.update(&mut |subscriber| {
                subscriber.failure = failure.clone().filter(|_| subscriber.len() > 0);
                subscriber.failure.is_some()
            });
        }
        match has_page || !is_current || origin.start != self.window.next() {
            true => Duration::ZERO,
            false => RETRY_DELAY,
        }
    }

    /// Visits every subscriber, and wakes its stream if `visit` returns true.
    fn update(&mut self, visit: &mut dyn FnMut(&mut Subscriber) -> bool) {
        for (stream, subscriber) in &mut self.subscribers {
            if visit(subscriber) {
                self.sleepers.wake_stream(*stream);
            }
        }
    }

    fn set_watches(&mut self, watches: usize) {
        match (std::mem::replace(&mut self.watches, watches), watches) {
            (0, 1..) => self.generation += 1,
            (1.., 0) => self.window = Window::at(self.window.next()),
            _ => {}
        }
    }
}
