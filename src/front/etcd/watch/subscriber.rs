//! The watches of one stream, and the order in which they are served.

use std::collections::{BTreeMap, VecDeque};

use roundel_base::item::Key;
use roundel_base::strong::etcd::EventQuery;
use roundel_base::strong::request::Revision;
use roundel_service::quota::Charge;

use super::cursor::{Batch, Cursor};
use super::host::ReadError;
use super::window::{Change, Window};
use crate::wire::{ResponseHeader, WatchResponse};

/// The `watch_id` of a response that concerns no single watch.
pub(super) const NO_WATCH: i64 = -1;
/// The size from which a response out of the window takes no further revision.
const RESPONSE_BYTES: usize = 128 * 1_024;

/// The state of a stream that the hub updates, even while the stream is not polled.
#[derive(Default)]
pub(super) struct Subscriber {
    watches: BTreeMap<i64, Watch>,
    /// The watches that may have something to send. All others are at or beyond the end of the
    /// window.
    due: VecDeque<i64>,
    /// The lowest id that has not been assigned yet.
    next_id: i64,
    /// The client has requested progress, and is answered once all watches have passed this
    /// revision.
    pub(super) progress_target: Option<Revision>,
    /// The error of the shared read, if the latest one has failed and the stream has not seen that.
    pub(super) failure: Option<ReadError>,
}

struct Watch {
    cursor: Cursor,
    /// The watch is in [`Subscriber::due`].
    is_due: bool,
    /// Events are lost, and the watch is to be cancelled with this `compact_revision`.
    compacted: Option<Revision>,
    /// No event has been sent in this period of progress notifications.
    is_quiet: bool,
    /// A progress notification is to be sent.
    owes_progress: bool,
    _charge: Charge,
}

/// The next thing that a stream does for its watches.
pub(super) enum Step {
    /// Sends this response.
    Send(WatchResponse),
    /// Reads for the watch with this id, which is behind the window.
    Read(i64, EventQuery),
    /// Waits, because the client holds too much memory for another response.
    Pause,
    /// Nothing: all watches are up to date.
    Idle,
}

/// What is needed to build a response.
pub(super) struct Outlet<'a> {
    /// The header, with the newest revision that the hub knows.
    pub(super) header: ResponseHeader,
    pub(super) window: &'a Window,
    /// Returns whether a response of so many bytes may be sent now.
    pub(super) has_room_for: &'a dyn Fn(usize) -> bool,
}

impl Outlet<'_> {
    /// Returns an empty response for a watch that has been sent all events before `next`.
    pub(super) fn response(&self, watch_id: i64, next: Revision) -> WatchResponse {
        let sent = next.0.saturating_sub(1).cast_signed();
        WatchResponse {
            header: Some(ResponseHeader {
                revision: sent.min(self.header.revision),
                ..self.header
            }),
            watch_id,
            ..Default::default()
        }
    }
}

impl Subscriber {
    pub(super) fn len(&self) -> usize {
        self.watches.len()
    }

    pub(super) fn has(&self, id: i64) -> bool {
        self.watches.contains_key(&id)
    }

    /// Adds a watch under the client's id, or under a new one if that is 0. Returns the id.
    pub(super) fn add(&mut self, id: i64, cursor: Cursor, charge: Charge) -> i64 {
        let id = if id == 0 { self.assign_id() } else { id };
        let watch = Watch {
            cursor,
            is_due: true,
            compacted: None,
            is_quiet: true,
            owes_progress: false,
            _charge: charge,
        };
        self.watches.insert(id, watch);
        self.due.push_back(id);
        id
    }

    /// Removes a watch, and returns the response that tells its client.
    pub(super) fn cancel(&mut self, id: i64, outlet: &Outlet) -> Option<WatchResponse> {
        let watch = self.watches.remove(&id)?;
        self.due.retain(|due| *due != id);
        let mut response = outlet.response(id, watch.cursor.next);
        response.canceled = true;
        if let Some(oldest) = watch.compacted {
            // The position may belong to another ring. etcd names no revision here either.
            response.header = outlet.response(id, Revision(0)).header;
            response.compact_revision = oldest.0.cast_signed().max(1);
        }
        Some(response)
    }

    /// Moves the watches that these changed keys do not concern to the new end of the window, and
    /// makes the others due. `None` means that any key may have changed. Returns whether a watch is
    /// due.
    pub(super) fn advance(&mut self, sorted_keys: Option<&[&Key]>, end: Revision) -> bool {
        self.update(&mut |watch| {
            let cursor = &mut watch.cursor;
            let is_concerned =
                cursor.next < end && sorted_keys.is_none_or(|keys| cursor.covers_any(keys));
            if !is_concerned && !watch.is_due {
                cursor.next = cursor.next.max(end);
            }
            is_concerned
        })
    }

    /// Marks one watch as having lost events, or all watches.
    pub(super) fn compact(&mut self, id: Option<i64>, oldest: Revision) {
        for (_, watch) in
            (self.watches.iter_mut()).filter(|(watch_id, _)| id.is_none_or(|id| id == **watch_id))
        {
            watch.compacted = Some(oldest);
        }
        self.progress_target = self.progress_target.filter(|_| id.is_some());
        self.update(&mut |watch| watch.compacted.is_some());
    }

    /// Ends a period of progress notifications.
    pub(super) fn notify_progress(&mut self) {
        self.update(&mut |watch| {
            let was_quiet = std::mem::replace(&mut watch.is_quiet, true);
            watch.owes_progress = watch.cursor.wants_progress && was_quiet;
            watch.owes_progress
        });
    }

    /// Serves the due watches in turn from the window, until one needs the stream.
    pub(super) fn step(&mut self, outlet: &Outlet) -> Step {
        while let Some((&id, watch)) =
            (self.due.front()).and_then(|id| self.watches.get_key_value(id))
        {
            if watch.compacted.is_some() {
                return self.cancel(id, outlet).map_or(Step::Idle, Step::Send);
            }
            let cursor = &watch.cursor;
            let Some(mut changes) = outlet.window.since(cursor.next) else {
                let query = EventQuery {
                    keys: cursor.keys.clone(),
                    start: cursor.next,
                    prev_kv: cursor.prev_kv,
                    wait: Default::default(),
                };
                return Step::Read(id, query);
            };
            let batch = cursor.select(&mut changes, outlet.window.next(), RESPONSE_BYTES);
            match self.deliver(id, batch, outlet) {
                Step::Idle => {}
                step => return step,
            }
        }
        self.answer_progress(outlet)
    }

    /// Serves a watch from the changes before `end` that it has read for itself. It never passes
    /// the end of the window, so that all watches that are up to date have the same position.
    pub(super) fn catch_up(
        &mut self,
        id: i64,
        changes: &[Change],
        end: Revision,
        outlet: &Outlet,
    ) -> Step {
        let Some(watch) = self.watches.get(&id).filter(|it| it.compacted.is_none()) else {
            return Step::Idle;
        };
        let end = end.min(outlet.window.next());
        if end <= watch.cursor.next {
            return Step::Pause;
        }
        let batch = watch.cursor.select(&mut changes.iter(), end, usize::MAX);
        self.deliver(id, batch, outlet)
    }

    /// Answers a progress request when no watch is due. Clients resume all their watches from the
    /// header, so as in etcd there is no answer while one starts in the future.
    fn answer_progress(&mut self, outlet: &Outlet) -> Step {
        let end = outlet.window.next();
        let is_reached = self
            .progress_target
            .take_if(|target| *target < end)
            .is_some();
        match is_reached && self.watches.values().all(|watch| watch.cursor.next == end) {
            true => Step::Send(outlet.response(NO_WATCH, end)),
            false => Step::Idle,
        }
    }

    /// Moves the first due watch past a batch, and lets the next one take its turn.
    fn deliver(&mut self, id: i64, batch: Batch, outlet: &Outlet) -> Step {
        if !(outlet.has_room_for)(batch.bytes) {
            return Step::Pause;
        }
        if roundel_base::HAS_ASSERTIONS {
            assert_eq!(self.due.front(), Some(&id));
        }
        self.due.pop_front();
        let Some(watch) = self.watches.get_mut(&id) else {
            return Step::Idle;
        };
        watch.cursor.next = batch.next;
        watch.is_due = batch.next < outlet.window.next();
        if watch.is_due {
            self.due.push_back(id);
        }
        // The client would resume a watch that starts in the future too early.
        let reports_progress =
            std::mem::take(&mut watch.owes_progress) && batch.next == outlet.window.next();
        if batch.events.is_empty() && !reports_progress {
            return Step::Idle;
        }
        watch.is_quiet &= batch.events.is_empty();
        Step::Send(WatchResponse {
            events: batch.events,
            ..outlet.response(id, batch.next)
        })
    }

    /// Visits every watch, and makes it due if `visit` returns true. Returns whether any is due.
    fn update(&mut self, visit: &mut dyn FnMut(&mut Watch) -> bool) -> bool {
        for (id, watch) in &mut self.watches {
            if visit(watch) && !watch.is_due {
                watch.is_due = true;
                self.due.push_back(*id);
            }
        }
        !self.due.is_empty()
    }

    fn assign_id(&mut self) -> i64 {
        while self.has(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }
}
