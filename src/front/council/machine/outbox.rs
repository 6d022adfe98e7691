//! Holds messages until everything that they depend on is stored.

use std::collections::VecDeque;

use bytes::Bytes;

use roundel_base::id::Id;

/// An encoded message for the link of a pairing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// The id of the pairing.
    pub to: Id,
    /// The message.
    pub bytes: Bytes,
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    ready: VecDeque<Transmit>,
    /// Set while a write is in progress: the messages that wait for it.
    writing: Option<Vec<Transmit>>,
    /// Set while there are changes that no write has yet: the messages that wait for the next one.
    changed: Option<Vec<Transmit>>,
}

impl Outbox {
    /// Makes later messages wait for the next write.
    pub(super) fn note_change(&mut self) {
        self.changed.get_or_insert_default();
    }

    /// Sends a message once all changes so far are stored.
    pub(super) fn send(&mut self, transmit: Transmit) {
        match self.changed.as_mut().or(self.writing.as_mut()) {
            Some(held) => held.push(transmit),
            None => self.send_at_once(transmit),
        }
    }

    pub(super) fn send_at_once(&mut self, transmit: Transmit) {
        self.ready.push_back(transmit);
    }

    /// Returns whether a write must begin now.
    pub(super) fn begin_write(&mut self) -> bool {
        let is_due = self.writing.is_none() && self.changed.is_some();
        if is_due {
            self.writing = self.changed.take();
        }
        is_due
    }

    pub(super) fn finish_write(&mut self) {
        self.ready.extend(self.writing.take().into_iter().flatten());
    }

    pub(super) fn poll(&mut self) -> Option<Transmit> {
        self.ready.pop_front()
    }
}
