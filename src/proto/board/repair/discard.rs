//! Dropping all that is held here, before a board that left its ring or was struck off joins again:
//! what was removed meanwhile must not come back with it.
//!
//! A page is read, dropped, and the next one read when the drop is durable. It ends once a walk
//! from the first key to the last has found nothing.

use super::*;

/// How far the store has been emptied.
#[derive(Debug, Default)]
pub(in crate::board) struct Discard {
    after: Option<Key>,
    /// This walk has found something.
    found: bool,
}

impl Repair {
    /// Begins, or goes on; [`Context::is_discarding`] says until when.
    pub(in crate::board) fn discard_items(&mut self, cx: &mut Context) {
        if self.handover.discard.is_none() {
            self.handover.discard = Some(Discard::default());
            self.load_to_discard(cx);
        }
    }

    pub(in crate::board) fn load_to_discard(&mut self, cx: &mut Context) {
        let Some(discard) = &self.handover.discard else {
            return;
        };
        let load = Load::Heads {
            after: discard.after.clone(),
            prefix: String::new(),
            which: Which::All,
            items_max: PAGE_ITEMS,
            whole_max: 0,
        };
        cx.load(load, LoadPurpose::Discard);
    }

    pub(in crate::board) fn discard_page(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(discard) = &mut self.handover.discard else {
            return;
        };
        let Ok(Loaded::Heads { heads, next }) = result else {
            cx.rearm(cx.now.time + STALL_TIME, Timer::Discard);
            return;
        };
        discard.after = next;
        if heads.is_empty() {
            self.page_discarded(cx, true);
            return;
        }
        discard.found = true;
        let changes = heads.into_iter().map(|(key, head)| Change::Drop {
            key,
            version: head.version,
        });
        let batch = Batch {
            changes: changes.collect(),
            high_water: None,
            patient: true,
        };
        cx.store(batch, StorePurpose::Discarded);
    }

    /// A page is gone from flash; or not, then all is looked at again.
    pub(in crate::board) fn page_discarded(&mut self, cx: &mut Context, is_done: bool) {
        let Some(discard) = &mut self.handover.discard else {
            return;
        };
        if !is_done {
            *discard = Discard::default();
            cx.rearm(cx.now.time + STALL_TIME, Timer::Discard);
        } else if discard.after.is_some() || std::mem::take(&mut discard.found) {
            self.load_to_discard(cx);
        } else {
            self.handover.discard = None;
            cx.is_discarding = false;
            cx.rearm(cx.now.time, Timer::Consider);
        }
    }
}
