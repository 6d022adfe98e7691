//! What this board holds, for another that scans the ring.
//!
//! The other tells what it holds itself, and is sent the rest. So where every board holds every
//! item, as in a home of two or three, keys are compared and no value is read or sent.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use roundel_base::call::PageRequest;
use roundel_base::store::Which;
use roundel_base::tree::item_digest;
use roundel_wire::peer::RingReply;

/// A value of up to so many bytes is read with its version, one of more once it is wanted.
const WHOLE_MAX: usize = 2_048;

/// A page that waits for large values.
#[derive(Debug)]
struct Listing {
    from: Id,
    call: u64,
    /// What there is, by its place in the page.
    items: BTreeMap<usize, Item>,
    waiting: usize,
    next: Option<Key>,
}

/// Pages under way.
#[derive(Debug, Default)]
pub(super) struct Listings {
    tasks: BTreeMap<u64, Listing>,
}

/// What tells an item from all others, as a scan lists it.
pub(super) fn mark(item: &Item) -> [u8; 8] {
    mark_of(&item.key, item.record.version)
}

fn mark_of(key: &Key, version: Version) -> [u8; 8] {
    let digest = item_digest(key, version).to_be_bytes();
    digest[..8].try_into().expect("eight bytes of sixteen")
}

impl Bucket {
    /// A board of an older release wants everything.
    pub(in crate::board) fn load_list(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        page: &PageRequest,
    ) {
        cx.load(scan::page_of(page), LoadPurpose::PeerList { from, call });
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
            Ok(_) => RingReply::Refused("a page was asked for".into()),
            Err(error) => RingReply::Refused(error.to_string()),
        };
        cx.send(&from, &Message::RingReply { call, body });
    }

    /// A board wants what it does not hold itself.
    pub(in crate::board) fn load_differing(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        page: PageRequest,
        held: Held,
    ) {
        let load = Load::Heads {
            after: page.after,
            prefix: page.prefix,
            which: Which::All,
            items_max: page.limit.clamp(1, limit::PAGE_ITEMS_MAX),
            whole_max: WHOLE_MAX,
        };
        let purpose = LoadPurpose::PeerDiffering { from, call, held };
        cx.load(load, purpose);
    }

    /// What this board holds is known: what the other lacks of it is gathered.
    pub(in crate::board) fn list_differing(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        held: Held,
        result: Result<Loaded, StoreError>,
    ) {
        let (heads, mut next) = match result {
            Ok(Loaded::Heads { heads, next }) => (heads, next),
            Ok(_) => return refuse(cx, &from, call, "heads were asked for"),
            Err(error) => return refuse(cx, &from, call, &error.to_string()),
        };
        let marks: BTreeSet<[u8; 8]> = held.marks.into_iter().collect();
        let task = cx.out.draw();
        let mut items = BTreeMap::new();
        let (mut bytes, mut waiting, mut last) = (0, 0, None);
        for (position, (key, head)) in heads.into_iter().enumerate() {
            if held.until.as_ref().is_some_and(|until| key > *until) {
                next = None;
                break;
            }
            if marks.contains(&mark_of(&key, head.version)) {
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
                let purpose = LoadPurpose::PeerDiffers {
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

    /// A large value that the other lacks.
    pub(in crate::board) fn listed_value(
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
            // It went meanwhile, or nobody can read it.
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
        let is_whole = |listing: &Listing| listing.waiting == 0;
        if !self.listings.tasks.get(&task).is_some_and(is_whole) {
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
