//! Sets all local records aside before a board that was damaged, left or was removed serves its
//! ring again. Keys that were removed meanwhile must not reappear with it, but it may also have the
//! last replica of others. `integrity/aside.rs` tells them apart later.
//!
//! Each page is moved in one batch, and the next is loaded once that is durable. The discard ends
//! when a walk from the first key to the last finds nothing. The blocks of files stay: they cannot
//! be outdated, and are visible only through a record.

use super::*;

/// Progress of emptying the store.
#[derive(Debug)]
pub(in crate::board) struct Discard {
    after: Option<Key>,
    /// The current walk has found an item.
    found: bool,
}

impl Repair {
    /// Starts the discard unless it is running. [`Context::is_discarding`] is cleared when it ends.
    pub(in crate::board) fn discard_items(&mut self, cx: &mut Context) {
        if self.handoff.discard.is_none() {
            self.handoff.discard = Some(Discard {
                after: None,
                found: false,
            });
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
        let mut bytes = 0;
        let last = heads.iter().position(|(_, head)| {
            bytes += head.size.unwrap_or(0);
            bytes >= limit::PAGE_BYTES_MAX
        });
        if let Some(last) = last {
            heads.truncate(last + 1);
            discard.after = Some(heads[last].0.clone());
        }
        let Some(newest) = heads.iter().map(|(_, head)| head.version.stamp).max() else {
            return self.on_page_discarded(cx, true);
        };
        discard.found = true;
        cx.notify(Notice::Data(DataEvent::SetAside(newest)));
        let changes = heads
            .into_iter()
            .map(|(key, Head { version, .. })| Change::SetAside { key, version });
        let batch = Batch::deferred(changes.collect());
        cx.store(batch, StorePurpose::Discarded);
    }

    /// Continues after a page was moved. If that failed, restarts from the first key.
    pub(in crate::board) fn on_page_discarded(&mut self, cx: &mut Context, is_done: bool) {
        let Some(discard) = &mut self.handoff.discard else {
            return;
        };
        if !is_done {
            (discard.after, discard.found) = (None, false);
            cx.rearm(cx.now.time + STALL_TIME, Timer::Discard);
        } else if discard.after.is_some() || std::mem::take(&mut discard.found) {
            self.load_discard_page(cx);
        } else {
            self.handoff.discard = None;
            (cx.is_discarding, cx.data.has_records) = (false, false);
            cx.rearm(cx.now.time, Timer::Bootstrap);
        }
    }
}
