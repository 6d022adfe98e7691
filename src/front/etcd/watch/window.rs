//! The most recent changes of all keys, from which watches take their events.

use std::collections::VecDeque;

use roundel_base::item::Key;
use roundel_base::strong::etcd::Event;
use roundel_base::strong::request::Revision;

use crate::response;
use crate::wire;

/// The bytes that the window keeps besides its newest page.
pub(super) const WINDOW_BYTES_MAX: usize = 1_024 * 1_024;
/// Bytes counted for each change besides its keys and values: its structure in memory, which also
/// exceeds its numbers and field names in a response.
const CHANGE_OVERHEAD_BYTES: usize = 320;

/// An event in the form in which it is sent, so that it is converted once for all watches.
pub(super) struct Change {
    pub(super) key: Key,
    pub(super) revision: Revision,
    pub(super) event: wire::Event,
}

/// Every change with a revision in `first..next`, in order.
#[derive(Default)]
pub(super) struct Window {
    first: Revision,
    next: Revision,
    changes: VecDeque<Change>,
    bytes: usize,
}

impl From<Event> for Change {
    fn from(event: Event) -> Self {
        Change {
            key: event.key.clone(),
            revision: event.revision,
            event: response::event(event),
        }
    }
}

impl Window {
    /// Creates an empty window that continues with the revision `next`.
    pub(super) fn at(next: Revision) -> Self {
        Window {
            first: next,
            next,
            ..Window::default()
        }
    }

    /// Returns the first revision whose changes are not known yet.
    pub(super) fn next(&self) -> Revision {
        self.next
    }

    /// Returns the changes from `start` on, or `None` if some of them were dropped.
    pub(super) fn since(&self, start: Revision) -> Option<impl Iterator<Item = &Change>> {
        let index = self.changes.partition_point(|it| it.revision < start);
        (start >= self.first).then(|| self.changes.range(index..))
    }

    /// Extends the window up to `next`. `events` must have all changes that it lacks, and may begin
    /// with some that it has.
    pub(super) fn extend(&mut self, events: Vec<Event>, next: Revision) {
        let added = self.next..next;
        if added.is_empty() {
            return;
        }
        // Dropping comes first, so that watches can take even an oversized page from the window.
        while let Some(oldest) = self.changes.front()
            && (self.bytes > WINDOW_BYTES_MAX || oldest.revision < self.first)
        {
            self.first = Revision(oldest.revision.0 + 1);
            self.bytes -= event_bytes(&oldest.event);
            self.changes.pop_front();
        }
        for event in events.into_iter().filter(|it| added.contains(&it.revision)) {
            let change = Change::from(event);
            self.bytes += event_bytes(&change.event);
            self.changes.push_back(change);
        }
        self.next = next;
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Estimates the memory that an event takes.
pub(super) fn event_bytes(event: &wire::Event) -> usize {
    let items = event.kv.iter().chain(&event.prev_kv);
    CHANGE_OVERHEAD_BYTES + items.map(|it| it.key.len() + it.value.len()).sum::<usize>()
}
