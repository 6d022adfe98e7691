//! The outputs that the driver polls.

use std::sync::Arc;

use bytes::Bytes;

use crate::board::{Answer, Board, LinkCommand, Phase, RelayedRequest, Route, Transmit};
use crate::keyring::StoredKeyring;
use roundel_base::call::Event;
use roundel_base::program::Program;
use roundel_base::program::firing::{Firing, Misfire};
use roundel_base::store::{Batch, Load, LoadId, StoreId};
use roundel_base::time::Time;

impl Board {
    /// Returns the next read for the store.
    pub fn poll_load(&mut self) -> Option<(LoadId, Load)> {
        self.cx.out.loads.pop_front()
    }

    /// Returns the next batch that the store must make durable.
    ///
    /// # Panics
    /// If an invariant is broken. A board in that state must not write.
    pub fn poll_store(&mut self) -> Option<(StoreId, Batch)> {
        if self.strong.flush(&mut self.cx) {
            self.settle();
        }
        let next = self.cx.out.stores.pop_front()?;
        // One check covers all stores that are queued by now.
        if std::mem::take(&mut self.cx.out.has_unchecked_store) {
            self.check_invariants();
        }
        Some(next)
    }

    /// Returns the next command to open or close a stream.
    pub fn poll_link(&mut self) -> Option<LinkCommand> {
        self.cx.out.links.pop_front()
    }

    /// Returns the next frame to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        let mut next = self.cx.out.transmits.pop_front()?;
        if let Route::Datagram(endpoint, id) = &mut next.to {
            *endpoint = self.links.routes.resolve(id, *endpoint);
        }
        Some(next)
    }

    /// Authenticates a frame. Call this at the moment of sending, because a link numbers its frames
    /// in the order in which they leave. Returns `None` if the link is closed or the receiver could
    /// not verify the frame.
    pub fn seal(&mut self, transmit: &Transmit) -> Option<Bytes> {
        self.seal_owned(transmit.to, transmit.bytes.clone())
    }

    /// Like [`Board::seal`], without copying the block of a file.
    pub fn seal_owned(&mut self, to: Route, bytes: Bytes) -> Option<Bytes> {
        match to {
            Route::Link(id) => self.links.seal(id, bytes),
            Route::Datagram(_, id) => {
                let contact = self.chord.contact(&self.cx, &id)?;
                self.trust.seal_datagram(contact, &bytes)
            }
        }
    }

    /// Returns new contents for the keyring file. Report the result with [`Board::handle_keyring`].
    pub fn poll_keyring(&mut self) -> Option<StoredKeyring> {
        self.trust.poll_keyring(&self.cx)
    }

    /// Returns the next reply to a client call.
    pub fn poll_reply(&mut self) -> Option<Answer> {
        self.cx.out.answers.pop_front()
    }

    /// Returns the next request that another board forwarded to this board's service.
    pub fn poll_relayed(&mut self) -> Option<RelayedRequest> {
        self.cx.out.relayed.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.cx.out.events.pop_front()
    }

    /// Returns the ring's program after each change, and after the store opens if it is not empty.
    pub fn poll_program(&mut self) -> Option<Arc<Program>> {
        self.changed_program.take()
    }

    /// Returns the next firing to run on this board. The caller reports the result with
    /// [`Ran`](roundel_base::call::Call::Ran).
    pub fn poll_due(&mut self) -> Option<Firing> {
        self.scheduler.poll_due()
    }

    /// Returns the next firing that was skipped or interrupted, for the run history.
    pub fn poll_misfire(&mut self) -> Option<Misfire> {
        self.scheduler.poll_misfire()
    }

    /// Returns the time at which [`Board::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Time> {
        let own = self.cx.timers.first().map(|(at, _)| *at);
        // A board that has left sends no probes.
        let detector = self.cx.detector.poll_timeout();
        let detector = detector.filter(|_| self.cx.phase != Phase::Departed);
        let fingerprint = self.trust.poll_timeout();
        let operations = self.bucket.poll_timeout();
        [own, detector, fingerprint, operations]
            .into_iter()
            .flatten()
            .min()
    }
}
