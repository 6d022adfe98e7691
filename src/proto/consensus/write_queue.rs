//! The queue of writes to storage, and the record of which state is already durable.

use std::collections::VecDeque;

use bytes::Bytes;

use roundel_base::strong::{Ballot, Entry, LogId, LogPosition, Snapshot};

/// A change to the stored log. The writes of one batch form one commit, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Stores the log's id and the highest promised ballot.
    Vote(LogId, Ballot),
    /// Truncates the log after this position.
    Cut(LogPosition),
    /// Stores an entry at a log index.
    Entry(u64, Entry),
    /// Drops the entries up to the snapshot's position, whose effects are already stored.
    Compact(Snapshot),
    /// Replaces all entries and all keys by this snapshot and state.
    Begin(Snapshot, Bytes),
}

/// Batches of writes that are not durable yet, and the state that is.
#[derive(Debug, Default)]
pub(super) struct WriteQueue {
    pending: Vec<Write>,
    /// The ticket of the last batch that was handed out.
    ticket: u64,
    /// For each unfinished batch, its ticket and the state that is durable once it completes.
    in_flight: VecDeque<(u64, Ballot, LogPosition)>,
    promised: Ballot,
    end: LogPosition,
}

impl WriteQueue {
    /// Creates the queue for a state that was read from storage.
    pub(super) fn new(promised: Ballot, end: LogPosition) -> Self {
        WriteQueue {
            promised,
            end,
            ..WriteQueue::default()
        }
    }

    /// Creates the queue for a new log on the same storage. Only the ticket counter is carried
    /// over.
    pub(super) fn reset_from(other: &WriteQueue) -> Self {
        WriteQueue {
            ticket: other.ticket,
            ..WriteQueue::default()
        }
    }

    pub(super) fn write(&mut self, write: Write) {
        self.pending.push(write);
    }

    /// Returns the batch that must complete before the current state may be revealed, or `None` if
    /// that state is durable.
    pub(super) fn sync_ticket(&self) -> Option<u64> {
        match self.pending.is_empty() {
            true => self.in_flight.back().map(|(ticket, ..)| *ticket),
            false => Some(self.ticket + 1),
        }
    }

    /// Takes the next batch. Once it completes, `promised` and `end` are durable.
    pub(super) fn take_batch(
        &mut self,
        promised: Ballot,
        end: LogPosition,
    ) -> Option<(u64, Vec<Write>)> {
        if self.pending.is_empty() {
            return None;
        }
        self.ticket += 1;
        self.in_flight.push_back((self.ticket, promised, end));
        Some((self.ticket, std::mem::take(&mut self.pending)))
    }

    /// Records that a batch has completed, and all batches before it.
    pub(super) fn on_stored(&mut self, ticket: u64) {
        while let Some((first, promised, end)) = self.in_flight.front().copied()
            && first <= ticket
        {
            (self.promised, self.end) = (promised, end);
            self.in_flight.pop_front();
        }
    }

    /// The highest promised ballot that is durable.
    pub(super) fn promised(&self) -> Ballot {
        self.promised
    }

    /// The last log position that is durable.
    pub(super) fn end(&self) -> LogPosition {
        self.end
    }
}
