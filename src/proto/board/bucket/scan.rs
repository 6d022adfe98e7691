//! Listing the own bucket, and scanning the whole ring.
//!
//! A scan asks every live board that keeps copies for its next page in key order and merges them:
//! of several versions of a key the newest counts, tombstones hide what they removed, and the page
//! ends where the shortest complete answer ends, so that no key is passed over. A board that is
//! absent makes the page `degraded`; with N copies of each item that loses nothing while fewer
//! than N are.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::board::context::StrongPage;
use roundel_base::call::{CallError, CallId, PageRequest, Reply};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::store::{Load, Loaded, StoreError, Which};
use roundel_base::strong::is_strong;
use roundel_base::strong::request::Tenure;
use roundel_wire::peer::{RingCall, RingReply};

#[derive(Debug)]
struct Scan {
    call: CallId,
    request: PageRequest,
    waiting: BTreeSet<Id>,
    /// Boards that are asked once it is known what this one holds.
    others: Vec<Id>,
    newest: BTreeMap<Key, Item>,
    /// Up to here every answer is complete; none: to the end.
    horizon: Option<Key>,
    degraded: bool,
    /// Strong keys come from those who decide on them. What boards hold under such names is old,
    /// unless those say that it counts.
    has_strong: bool,
    old: BTreeMap<Key, Item>,
    ordinary: Vec<Key>,
    leased: BTreeMap<Key, Tenure>,
}

/// Stands for those who decide on strong keys among the boards of a scan.
const VOTERS: Id = Id::ZERO;

/// Scans under way.
#[derive(Debug, Default)]
pub(in crate::board) struct Scans {
    running: BTreeMap<u64, Scan>,
}

pub(super) fn page_of(request: &PageRequest) -> Load {
    Load::Page {
        after: request.after.clone(),
        prefix: request.prefix.clone(),
        which: Which::All,
        items_max: request.limit.clamp(1, limit::PAGE_ITEMS_MAX),
        bytes_max: limit::PAGE_BYTES_MAX,
    }
}

impl Bucket {
    pub(in crate::board) fn list(
        &mut self,
        cx: &mut Context,
        call: CallId,
        page: PageRequest,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_store()?;
        cx.load(page_of(&page), LoadPurpose::List(call));
        Ok(None)
    }

    pub(in crate::board) fn listed(
        &mut self,
        cx: &mut Context,
        call: CallId,
        result: Result<Loaded, StoreError>,
    ) {
        let result = match result {
            Ok(Loaded::Page { items, next }) => {
                let items = items
                    .into_iter()
                    .filter(|item| item.record.value.is_some())
                    .collect();
                Ok(Reply::Page {
                    items,
                    next,
                    degraded: false,
                    leased: BTreeMap::new(),
                })
            }
            Ok(_) => Err(CallError::Internal("a page was asked for".into())),
            Err(error) => Err(CallError::unavailable(error.to_string())),
        };
        cx.out.answer(call, result);
    }

    /// Asks all of these boards, and this one, for their page.
    pub(in crate::board) fn scan_of(
        &mut self,
        cx: &mut Context,
        id: u64,
        call: CallId,
        page: &PageRequest,
        others: Vec<Id>,
        (degraded, has_strong): (bool, bool),
    ) {
        let voters = has_strong.then_some(VOTERS);
        let scan = Scan {
            call,
            request: page.clone(),
            waiting: others
                .iter()
                .copied()
                .chain([cx.me])
                .chain(voters)
                .collect(),
            others,
            newest: BTreeMap::new(),
            horizon: None,
            degraded,
            has_strong,
            old: BTreeMap::new(),
            ordinary: Vec::new(),
            leased: BTreeMap::new(),
        };
        self.scans.running.insert(id, scan);
        cx.load(page_of(page), LoadPurpose::ScanLocal(id));
    }

    pub(in crate::board) fn scanned_here(
        &mut self,
        cx: &mut Context,
        scan: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let me = cx.me;
        let page = match result {
            Ok(Loaded::Page { items, next }) => Some((items, next)),
            _ => None,
        };
        let Some(running) = self.scans.running.get_mut(&scan) else {
            return;
        };
        let held = page.iter().flat_map(|(items, _)| items).map(listing::mark);
        let held: Vec<[u8; 8]> = held.collect();
        let until = page.as_ref().and_then(|(_, next)| next.clone());
        let PageRequest {
            prefix,
            after,
            limit,
        } = running.request.clone();
        let limit = limit.clamp(1, limit::PAGE_ITEMS_MAX) as u32;
        for other in std::mem::take(&mut running.others) {
            let (prefix, after) = (prefix.clone(), after.clone());
            let body = match cx.knows_heads(&other) {
                true => RingCall::Differing {
                    prefix,
                    after,
                    until: until.clone(),
                    limit,
                    held: held.clone(),
                },
                false => RingCall::List {
                    prefix,
                    after,
                    limit,
                },
            };
            cx.call(&other, body, CallPurpose::List { scan });
        }
        self.scanned(cx, scan, me, page);
    }

    pub(in crate::board) fn scanned_there(
        &mut self,
        cx: &mut Context,
        from: Id,
        scan: u64,
        reply: Option<RingReply>,
    ) {
        match reply {
            Some(RingReply::Items { items, more }) => {
                let next = items.last().map(|item| item.key.clone()).filter(|_| more);
                self.scanned(cx, scan, from, Some((items, next)))
            }
            Some(RingReply::Differing { items, next }) => {
                self.scanned(cx, scan, from, Some((items, next)))
            }
            _ => self.scanned(cx, scan, from, None),
        }
    }

    /// The page of strong keys, or none: nobody could say.
    pub(in crate::board) fn scanned_strong(
        &mut self,
        cx: &mut Context,
        scan: u64,
        page: Option<StrongPage>,
    ) {
        let page = page.map(|page| {
            if let Some(scan) = self.scans.running.get_mut(&scan) {
                scan.ordinary = page.ordinary;
                scan.leased = page.leased;
            }
            (page.items, page.next)
        });
        self.scanned(cx, scan, VOTERS, page);
    }

    fn scanned(
        &mut self,
        cx: &mut Context,
        id: u64,
        from: Id,
        page: Option<(Vec<Item>, Option<Key>)>,
    ) {
        let Some(scan) = self.scans.running.get_mut(&id) else {
            return;
        };
        if !scan.waiting.remove(&from) {
            return;
        }
        match page {
            Some((items, next)) => {
                if let Some(last) = next {
                    scan.horizon = Some(match scan.horizon.take() {
                        Some(horizon) => horizon.min(last),
                        None => last,
                    });
                }
                for item in items {
                    let is_old = scan.has_strong && from != VOTERS && is_strong(&item.key);
                    let among = match is_old {
                        true => &mut scan.old,
                        false => &mut scan.newest,
                    };
                    let held = among.get(&item.key);
                    if held.is_none_or(|held| held.record.version < item.record.version) {
                        among.insert(item.key.clone(), item);
                    }
                }
            }
            None => scan.degraded = true,
        }
        if scan.waiting.is_empty()
            && let Some(mut scan) = self.scans.running.remove(&id)
        {
            for key in std::mem::take(&mut scan.ordinary) {
                let item = scan.old.remove_entry(&key);
                scan.newest.extend(item);
            }
            let reply = scan.page();
            cx.out.answer(scan.call, Ok(reply));
        }
    }
}

impl Scan {
    fn page(&mut self) -> Reply {
        let limit = self.request.limit.clamp(1, limit::PAGE_ITEMS_MAX);
        let within = |key: &Key| self.horizon.as_ref().is_none_or(|horizon| key <= horizon);
        let mut items = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        let mut cut = false;
        for (key, item) in self.newest.iter().filter(|(key, _)| within(key)) {
            if let Some(value) = &item.record.value {
                let size = key.as_str().len() + value.bytes().len();
                cut = items.len() >= limit
                    || (!items.is_empty() && bytes + size > limit::PAGE_BYTES_MAX);
                if cut {
                    break;
                }
                bytes += size;
                items.push(item.clone());
            }
            last = Some(key.clone());
        }
        let next = if cut { last } else { self.horizon.clone() };
        Reply::Page {
            items,
            next,
            degraded: self.degraded,
            leased: std::mem::take(&mut self.leased),
        }
    }
}
