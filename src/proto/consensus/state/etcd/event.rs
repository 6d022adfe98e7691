//! Reads the history as etcd's events: every change, in order.

use roundel_base::limit;
use roundel_base::strong::etcd::{EtcdError, Event, EventPage, EventQuery};
use roundel_base::strong::request::Revision;

use super::super::State;
use super::{KEY_VALUE_OVERHEAD_BYTES, reply_bytes};

impl State {
    /// Returns the events from `query.start` on. A full page ends with a whole revision.
    ///
    /// # Errors
    /// [`EtcdError::Compacted`] if the history lacks some of them.
    pub fn events(&self, query: &EventQuery) -> Result<EventPage, EtcdError> {
        // Such a revision is from a ring that has merged into this one, and might never be reached.
        if query.start >= Revision::new(self.revision.epoch().saturating_add(1), 0) {
            return Err(EtcdError::Compacted(self.changes.first_complete()));
        }
        let before = Revision(query.start.0.saturating_sub(1));
        let changes = self.changes.of_keys_after(&query.keys, before);
        let changes = changes.map_err(EtcdError::Compacted)?;
        let mut events: Vec<Event> = Vec::new();
        let mut bytes = 0;
        for change in changes {
            let is_next_revision = events
                .last()
                .is_some_and(|it| it.revision < change.revision);
            if is_next_revision && bytes >= limit::PAGE_BYTES_MAX {
                let next = change.revision;
                return Ok(EventPage { events, next });
            }
            let before = change.before.as_ref().filter(|_| query.prev_kv);
            let event = Event {
                key: change.key.clone(),
                revision: change.revision,
                current: change.after.as_ref().map(|it| it.key_value(&change.key)),
                prev: before.map(|it| it.key_value(&change.key)),
            };
            let items = event.current.iter().chain(&event.prev);
            bytes += items.map(reply_bytes).sum::<usize>();
            bytes += event.key.as_str().len() + KEY_VALUE_OVERHEAD_BYTES;
            events.push(event);
        }
        let next = query.start.max(Revision(self.revision.0 + 1));
        Ok(EventPage { events, next })
    }

    /// Returns whether [`State::events`] has events or an error for a query. If not, the query's
    /// start moves past the changes so far, so that they are not examined again.
    pub fn skip_to_event(&self, query: &mut EventQuery) -> bool {
        let before = Revision(query.start.0.saturating_sub(1));
        let changes = self.changes.of_keys_after(&query.keys, before);
        let has_event = !changes.is_ok_and(|mut it| it.next().is_none());
        if !has_event {
            query.start = query.start.max(Revision(self.revision.0 + 1));
        }
        has_event
    }
}
