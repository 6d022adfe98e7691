//! Serves pages of this board's items to a board that scans the ring.
//!
//! The scanning board sends digests of the items that it holds, and receives only the others. In a
//! ring of two or three, where every board holds every item, no values need to be read or sent.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use roundel_base::call::PageRequest;
use roundel_base::store::ItemFilter;
use roundel_base::tree::item_digest;
use roundel_wire::peer::RingReply;

/// Values up to this size in bytes are loaded with their versions. Larger ones are loaded on
/// demand.
const INLINE_BYTES_MAX: usize = 2_048;
/// Heads that are loaded beyond the number that the peer's page has.
const SURPLUS_ITEMS: usize = 32;

/// A page that waits for large values to load.
#[derive(Debug)]
struct Listing {
    from: Id,
    call: u64,
    /// The items loaded so far, by position in the page.
    items: BTreeMap<usize, Item>,
    waiting: usize,
    next: Option<Key>,
}

/// Pages in progress.
#[derive(Debug, Default)]
pub(super) struct Listings {
    tasks: BTreeMap<u64, Listing>,
}

/// Returns the short digest that identifies an item's key and version in a scan.
pub(super) fn short_digest(item: &Item) -> [u8; 8] {
    short_digest_of(&item.key, item.record.version).to_be_bytes()
}

/// Returns the first eight bytes of the item's digest as an integer, which is faster to compare.
fn short_digest_of(key: &Key, version: Version) -> u64 {
    (item_digest(key, version) >> 64) as u64
}

impl Bucket {
    /// Loads a complete page for another board.
    pub(in crate::board) fn load_list(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        page: &PageRequest,
    ) {
        cx.load(page.load(), LoadPurpose::PeerList { from, call });
    }

    pub(in crate::board) fn answer_list(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let body = match result {
            Ok(Loaded::Page { items, next }) => {
                let more = next.is_some();
                RingReply::Items { items, more }
            }
            Ok(_) => RingReply::Refused(
                "unexpected reply from the store: expected a page of \
                items"
                    .into(),
            ),
            Err(error) => RingReply::Refused(error.to_string()),
        };
        cx.send(&from, &Message::RingReply { call, body });
    }

    /// Loads the heads of a page for a board that wants only the items that it lacks.
    pub(in crate::board) fn load_differing(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        page: PageRequest,
        peer_page: PeerPage,
    ) {
        // The peer's page may have ended early because of large values. This one should end there
        // too.
        let items_max = match peer_page.until {
            Some(_) => page.limit.min(peer_page.digests.len() + SURPLUS_ITEMS),
            None => page.limit,
        };
        let load = Load::Heads {
            which: ItemFilter::for_listing(page.after.as_ref()),
            after: page.after,
            prefix: page.prefix,
            items_max: items_max.clamp(1, limit::PAGE_ITEMS_MAX),
            whole_max: INLINE_BYTES_MAX,
        };
        let purpose = LoadPurpose::PeerDiffering {
            from,
            call,
            peer_page,
        };
        cx.load(load, purpose);
    }

    /// Compares the loaded heads with the peer's digests, and collects the items that the peer
    /// lacks.
    pub(in crate::board) fn on_heads_loaded(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        peer_page: PeerPage,
        result: Result<Loaded, StoreError>,
    ) {
        let (heads, mut next) = match result {
            Ok(Loaded::Heads { heads, next }) => (heads, next),
            Ok(_) => {
                return refuse(
                    cx,
                    &from,
                    call,
                    "unexpected reply from the store: expected \
                item versions",
                );
            }
            Err(error) => return refuse(cx, &from, call, &error.to_string()),
        };
        let digests = peer_page.digests.into_iter().map(u64::from_be_bytes);
        let digests: BTreeSet<u64> = digests.collect();
        let task = cx.out.next_id();
        let mut items = BTreeMap::new();
        let (mut bytes, mut waiting, mut last) = (0, 0, None);
        for (position, (key, head)) in heads.into_iter().enumerate() {
            if peer_page.until.as_ref().is_some_and(|until| key > *until) {
                next = None;
                break;
            }
            if digests.contains(&short_digest_of(&key, head.version)) {
                last = Some(key);
                continue;
            }
            bytes += key.as_str().len() + head.size.unwrap_or(0);
            if bytes > limit::PAGE_BYTES_MAX && waiting + items.len() > 0 {
                next = last;
                break;
            }
            last = Some(key.clone());
            if head.value.is_none() && head.size.is_some() {
                let load = Load::Item(key.clone());
                let purpose = LoadPurpose::PeerValue {
                    task,
                    position,
                    key,
                };
                cx.load(load, purpose);
                waiting += 1;
            } else {
                let record = Record {
                    version: head.version,
                    value: head.value,
                };
                items.insert(position, Item { key, record });
            }
        }
        let listing = Listing {
            from,
            call,
            items,
            waiting,
            next,
        };
        self.listings.tasks.insert(task, listing);
        self.end_listing(cx, task);
    }

    /// Adds a loaded large value to its page.
    pub(in crate::board) fn on_value_loaded(
        &mut self,
        cx: &mut Context,
        task: u64,
        position: usize,
        key: Key,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(listing) = self.listings.tasks.get_mut(&task) else {
            return;
        };
        listing.waiting -= 1;
        match result {
            Ok(Loaded::Item(Some(record))) => {
                listing.items.insert(position, Item { key, record });
            }
            // The item was dropped meanwhile, or is corrupt.
            Ok(_) | Err(StoreError::Corrupt(_)) => {}
            Err(error) => {
                let (from, call) = (listing.from, listing.call);
                self.listings.tasks.remove(&task);
                return refuse(cx, &from, call, &error.to_string());
            }
        }
        self.end_listing(cx, task);
    }

    fn end_listing(&mut self, cx: &mut Context, task: u64) {
        let is_complete = |listing: &Listing| listing.waiting == 0;
        if !self.listings.tasks.get(&task).is_some_and(is_complete) {
            return;
        }
        if let Some(listing) = self.listings.tasks.remove(&task) {
            let (mut bytes, mut next) = (0, listing.next);
            let mut items: Vec<Item> = Vec::with_capacity(listing.items.len());
            for item in listing.items.into_values() {
                bytes += item.bytes();
                if bytes > limit::PAGE_BYTES_MAX && !items.is_empty() {
                    // Values have grown since their sizes were read.
                    next = items.last().map(|item| item.key.clone());
                    break;
                }
                items.push(item);
            }
            let body = RingReply::Differing { items, next };
            let call = listing.call;
            cx.send(&listing.from, &Message::RingReply { call, body });
        }
    }
}

fn refuse(cx: &mut Context, from: &Id, call: u64, reason: &str) {
    let body = RingReply::Refused(reason.to_owned());
    cx.send(from, &Message::RingReply { call, body });
}
