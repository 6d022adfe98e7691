//! Drops all local items before a board that left or was removed joins again. Keys that were
//! removed meanwhile must not reappear with it.
//!
//! Each page is loaded and dropped, and the next is loaded once the drop is durable. The discard
//! ends when a walk from the first key to the last finds nothing. The blocks of files stay: they
//! cannot be outdated, and are visible only through a record.

use super::*;

/// Progress of emptying the store.
#[derive(Debug, Default)]
pub(in crate::board) struct Discard {
    after: Option<Key>,
    /// The current walk has found an item.
    found: bool,
}

impl Repair {
    /// Starts the discard unless it is running. [`Context::is_discarding`] is cleared when it ends.
    pub(in crate::board) fn discard_items(&mut self, cx: &mut Context) {
        if self.handoff.discard.is_none() {
            self.handoff.discard = Some(Discard::default());
            self.load_discard_page(cx);
        }
    }

    pub(in crate::board) fn load_discard_page(&mut self, cx: &mut Context) {
        let Some(discard) = &self.handoff.discard else {
            return;
        };
        let load = Load::Heads {
            after: discard.after.clone(),
            prefix: String::new(),
            which: ItemFilter::All,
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
        let Some(discard) = &mut self.handoff.discard else {
            return;
        };
        let Ok(Loaded::Heads { mut heads, next }) = result else {
            cx.rearm(cx.now.time + STALL_TIME, Timer::Discard);
            return;
        };
        // Blocks sort last.
        discard.after = next.filter(|next| !is_block(next));
        heads.retain(|(key, _)| !is_block(key));
        if heads.is_empty() {
            self.on_page_discarded(cx, true);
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

    /// Continues after a page was dropped. If the drop failed, restarts from the first key.
    pub(in crate::board) fn on_page_discarded(&mut self, cx: &mut Context, is_done: bool) {
        let Some(discard) = &mut self.handoff.discard else {
            return;
        };
        if !is_done {
            *discard = Discard::default();
            cx.rearm(cx.now.time + STALL_TIME, Timer::Discard);
        } else if discard.after.is_some() || std::mem::take(&mut discard.found) {
            self.load_discard_page(cx);
        } else {
            self.handoff.discard = None;
            cx.is_discarding = false;
            cx.rearm(cx.now.time, Timer::Bootstrap);
        }
    }
}
