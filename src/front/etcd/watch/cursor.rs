//! One watch: what it selects, and how far its client has been served.

use roundel_base::item::Key;
use roundel_base::strong::etcd::{KeyRange, etcd_key};
use roundel_base::strong::request::Revision;

use super::window::{Change, event_bytes};
use crate::error::COMPACTED;
use crate::request::key_range;
use crate::wire::{self as wire, EventType, FilterType, WatchCreateRequest};

/// The selection and the position of a watch.
pub(super) struct Cursor {
    pub(super) keys: KeyRange,
    /// The first revision whose events have not been sent. 0 until the watch is registered, if it
    /// starts at the current revision.
    pub(super) next: Revision,
    pub(super) prev_kv: bool,
    skips_puts: bool,
    skips_deletes: bool,
    /// The client wants an empty response now and then if there are no events.
    pub(super) wants_progress: bool,
}

/// The events of one response.
pub(super) struct Batch {
    pub(super) events: Vec<wire::Event>,
    pub(super) bytes: usize,
    /// The position of the watch once they are sent.
    pub(super) next: Revision,
}

impl Cursor {
    /// Creates the cursor that a client asks for.
    ///
    /// # Errors
    /// etcd's `cancel_reason` if the request is invalid.
    pub(super) fn new(request: &WatchCreateRequest) -> Result<Self, &'static str> {
        let key: &[u8] = if request.key.is_empty() {
            &[0]
        } else {
            &request.key
        };
        let start = u64::try_from(request.start_revision).map_err(|_| COMPACTED)?;
        if !matches!(request.range_end[..], [] | [0]) && key >= &request.range_end[..] {
            return Err("mvcc: watcher range is empty");
        }
        let has_filter = |filter: FilterType| request.filters.contains(&filter.into());
        Ok(Cursor {
            keys: key_range(key, &request.range_end),
            next: Revision(start),
            prev_kv: request.prev_kv,
            skips_puts: has_filter(FilterType::Noput),
            skips_deletes: has_filter(FilterType::Nodelete),
            wants_progress: request.progress_notify,
        })
    }

    /// Returns whether the watch covers any of these keys, which must be in ascending order.
    pub(super) fn covers_any(&self, keys: &[&Key]) -> bool {
        let is_before = |key: &&Key| self.keys.key > etcd_key(key).unwrap_or_default().as_bytes();
        let first = keys.get(keys.partition_point(is_before));
        first.is_some_and(|key| self.keys.contains(key))
    }

    /// Selects the next response from `changes`, which must have every change of the watched keys
    /// in `self.next..end`. It ends with the revision that brings it to `bytes_max`.
    pub(super) fn select(
        &self,
        changes: &mut dyn Iterator<Item = &Change>,
        end: Revision,
        bytes_max: usize,
    ) -> Batch {
        let mut batch = Batch {
            events: Vec::new(),
            bytes: 0,
            next: end.max(self.next),
        };
        let mut last = None;
        for change in changes.take_while(|change| change.revision < end) {
            if batch.bytes >= bytes_max && last != Some(change.revision) {
                batch.next = change.revision;
                break;
            }
            if self.selects(change) {
                let event = wire::Event {
                    r#type: change.event.r#type,
                    kv: change.event.kv.clone(),
                    prev_kv: (change.event.prev_kv.as_ref())
                        .filter(|_| self.prev_kv)
                        .cloned(),
                };
                batch.bytes += event_bytes(&event);
                batch.events.push(event);
                last = Some(change.revision);
            }
        }
        batch
    }

    fn selects(&self, change: &Change) -> bool {
        let is_skipped = match change.event.r#type == i32::from(EventType::Put) {
            true => self.skips_puts,
            false => self.skips_deletes,
        };
        !is_skipped && self.keys.contains(&change.key)
    }
}
