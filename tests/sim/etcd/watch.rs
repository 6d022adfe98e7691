//! Watchers. Each must receive exactly the events of the log, without a gap or a repetition, or be
//! told that the history is compacted.

use std::time::Duration;

use roundel_base::strong::etcd::{
    EtcdError, EtcdReply, EtcdResult, Event, EventPage, EventQuery, KeyRange,
};
use roundel_base::strong::request::Revision;

use super::ledger::Ledger;
use super::model::contains;
use super::{brief, draw};
use crate::rng::SimRng;

/// The longest time for which a query waits for an event.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// One watch, which goes on from one query to the next.
#[derive(Debug)]
pub struct Watch {
    pub query: EventQuery,
}

impl Watch {
    /// Draws a watch that starts in the past, at the present or in the near future.
    pub fn draw(rng: &mut SimRng, ledger: &Ledger) -> Watch {
        let query = EventQuery {
            keys: match rng.below(3) {
                0 => KeyRange::all(),
                _ => draw::range(rng),
            },
            start: draw::revision(rng, ledger),
            prev_kv: rng.coin(),
            wait: rng.duration((Duration::ZERO, WAIT_MAX)) * u32::from(rng.below(5) > 0),
        };
        Watch { query }
    }

    /// Checks the reply to the current query, and moves on to the next. Returns the revision of the
    /// last event that it brought.
    pub fn advance(&mut self, ledger: &Ledger, reply: &EtcdReply) -> Option<Revision> {
        let start = self.query.start;
        match &reply.result {
            Ok(EtcdResult::Events(page)) => {
                let is_of_old_epoch = (1..reply.revision.epoch()).contains(&start.epoch());
                assert!(
                    !is_of_old_epoch,
                    "a watch from {start:?} outlasts its epoch"
                );
                if !ledger.is_closed {
                    self.check_page(ledger, page, reply.revision);
                }
                self.query.start = page.next;
                page.events.last().map(|event| event.revision)
            }
            Err(EtcdError::Compacted(first)) => {
                if !ledger.is_closed {
                    ledger.check_compacted(start, *first, reply.revision);
                }
                self.query.start = *first;
                None
            }
            other => panic!("{:?} is answered by {}", self.query, brief(other)),
        }
    }

    fn check_page(&self, ledger: &Ledger, page: &EventPage, revision: Revision) {
        let query = &self.query;
        let end = query.start.max(Revision(revision.0 + 1));
        let has_advanced = page.next == end || !page.events.is_empty();
        assert!(
            revision <= ledger.revision && (query.start..=end).contains(&page.next) && has_advanced,
            "at {revision:?}, {query:?} goes on from {:?}",
            page.next
        );
        let is_wanted = |it: &&Event| {
            (query.start..page.next).contains(&it.revision) && contains(&query.keys, &it.key)
        };
        let mut expected: Vec<Event> = ledger.events().filter(is_wanted).cloned().collect();
        for event in &mut expected {
            event.prev.take_if(|_| !query.prev_kv);
        }
        let mut found = page.events.clone();
        let is_in_order = found.is_sorted_by_key(|it| it.revision);
        // Within a revision only the order of each key's events is defined.
        for events in [&mut found, &mut expected] {
            events.sort_by_key(|it| (it.revision, it.key.clone()));
        }
        assert!(
            is_in_order && found == expected,
            "{query:?} receives {}\n  instead of {}",
            brief(page),
            brief(&expected)
        );
    }
}
