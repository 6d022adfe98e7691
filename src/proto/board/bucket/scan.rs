//! Lists this board's items, and scans the whole ring.
//!
//! A scan requests the next page, in key order, from every online storage member and merges the
//! pages. The newest version of a key wins, and tombstones hide the values that they removed. The
//! merged page ends where the shortest reply ends, so that no key is skipped. An offline board
//! makes the page `degraded`. With N replicas of each item, nothing is missed while fewer than N
//! boards are offline. A page of own keys is `degraded` only if it could miss an acknowledged
//! write.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::board::context::StrongPage;
use roundel_base::call::{CallError, CallId, PageRequest, Reply};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::store::{ItemFilter, Load, Loaded, StoreError};
use roundel_base::strong::is_strong;
use roundel_base::strong::request::LeaseInfo;
use roundel_wire::peer::{RingCall, RingReply};

/// The form in which a page lists its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum Form {
    /// The values as clients see them.
    Shown,
    /// The stored records, with tombstones and without strong keys.
    Stored,
}

#[derive(Debug)]
struct Scan {
    call: CallId,
    form: Form,
    request: PageRequest,
    waiting: BTreeSet<Id>,
    /// Boards to query once the local page is loaded.
    others: Vec<Id>,
    newest: BTreeMap<Key, Item>,
    /// Every reply is complete up to this key. `None` means to the end.
    horizon: Option<Key>,
    /// The boards that may still fail before the page is degraded; `None` if it is.
    spare: Option<usize>,
    /// Strong keys come from the voters. Ordinary items under such names are stale, unless the
    /// voters list them as ordinary.
    has_strong: bool,
    old: BTreeMap<Key, Item>,
    ordinary: Vec<Key>,
    leased: BTreeMap<Key, LeaseInfo>,
}

/// Placeholder for the voters among the boards that a scan waits for.
const VOTERS: Id = Id::ZERO;

/// Scans in progress.
#[derive(Debug, Default)]
pub(in crate::board) struct Scans {
    running: BTreeMap<u64, Scan>,
}

pub(super) fn page_load(request: &PageRequest) -> Load {
    Load::Page {
        after: request.after.clone(),
        prefix: request.prefix.clone(),
        which: ItemFilter::for_listing(request.after.as_ref()),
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
        cx.load(page_load(&page), LoadPurpose::List(call));
        Ok(None)
    }

    pub(in crate::board) fn on_list_loaded(
        &mut self,
        cx: &mut Context,
        call: CallId,
        result: Result<Loaded, StoreError>,
    ) {
        let result = match result {
            Ok(Loaded::Page { items, next }) => {
                let (items, next) = to_page(cx, items, next, limit::PAGE_ITEMS_MAX, Form::Shown);
                Ok(Reply::Page {
                    items,
                    next,
                    degraded: false,
                    leased: BTreeMap::new(),
                })
            }
            Ok(_) => Err(CallError::Internal(
                "unexpected reply from the store: expected a page of \
                items"
                    .into(),
            )),
            Err(error) => Err(CallError::unavailable(error.to_string())),
        };
        cx.out.answer(call, result);
    }

    /// Starts a scan of these boards.
    pub(in crate::board) fn start_scan(
        &mut self,
        cx: &mut Context,
        id: u64,
        (call, form): (CallId, Form),
        page: &PageRequest,
        boards: Vec<Id>,
        (spare, has_strong): (Option<usize>, bool),
    ) {
        let voters = has_strong.then_some(VOTERS);
        let scan = Scan {
            call,
            form,
            request: page.clone(),
            waiting: boards.iter().copied().chain(voters).collect(),
            others: boards.iter().copied().filter(|it| *it != cx.me).collect(),
            newest: BTreeMap::new(),
            horizon: None,
            spare,
            has_strong,
            old: BTreeMap::new(),
            ordinary: Vec::new(),
            leased: BTreeMap::new(),
        };
        self.scans.running.insert(id, scan);
        match boards.contains(&cx.me) {
            true => cx.load(page_load(page), LoadPurpose::ScanLocal(id)),
            false => self.on_local_page(
                cx,
                id,
                Ok(Loaded::Page {
                    items: Vec::new(),
                    next: None,
                }),
            ),
        }
    }

    pub(in crate::board) fn on_local_page(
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
        let local = page
            .iter()
            .flat_map(|(items, _)| items)
            .map(listing::short_digest);
        let local: Vec<[u8; 8]> = local.collect();
        let until = page.as_ref().and_then(|(_, next)| next.clone());
        let PageRequest {
            prefix,
            after,
            limit,
        } = running.request.clone();
        let limit = limit.clamp(1, limit::PAGE_ITEMS_MAX) as u32;
        for other in std::mem::take(&mut running.others) {
            let (prefix, after) = (prefix.clone(), after.clone());
            let body = RingCall::Differing {
                prefix,
                after,
                until: until.clone(),
                limit,
                held: local.clone(),
            };
            cx.call(&other, body, CallPurpose::List { scan });
        }
        self.merge_page(cx, scan, me, page);
    }

    pub(in crate::board) fn on_remote_page(
        &mut self,
        cx: &mut Context,
        from: Id,
        scan: u64,
        reply: Option<RingReply>,
    ) {
        match reply {
            Some(RingReply::Items { items, more }) => {
                let next = items.last().map(|item| item.key.clone()).filter(|_| more);
                self.merge_page(cx, scan, from, Some((items, next)))
            }
            Some(RingReply::Differing { items, next }) => {
                self.merge_page(cx, scan, from, Some((items, next)))
            }
            _ => self.merge_page(cx, scan, from, None),
        }
    }

    /// Handles the page of strong keys, which is `None` if no voter could provide it.
    pub(in crate::board) fn on_strong_page(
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
        self.merge_page(cx, scan, VOTERS, page);
    }

    fn merge_page(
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
            Some((mut items, next)) => {
                if let Some(last) = next {
                    scan.horizon = Some(match scan.horizon.take() {
                        Some(horizon) => horizon.min(last),
                        None => last,
                    });
                }
                if scan.has_strong && from != VOTERS {
                    let old = items.extract_if(.., |item| is_strong(&item.key));
                    merge_items(&mut scan.old, old.collect());
                }
                merge_items(&mut scan.newest, items);
            }
            None => scan.spare = scan.spare.and_then(|spare| spare.checked_sub(1)),
        }
        if scan.waiting.is_empty()
            && let Some(mut scan) = self.scans.running.remove(&id)
        {
            for key in std::mem::take(&mut scan.ordinary) {
                let item = scan.old.remove_entry(&key);
                scan.newest.extend(item);
            }
            let reply = scan.page(cx);
            cx.out.answer(scan.call, Ok(reply));
        }
    }
}

impl Scan {
    fn page(&mut self, cx: &Context) -> Reply {
        let limit = self.request.limit.clamp(1, limit::PAGE_ITEMS_MAX);
        let horizon = self.horizon.take();
        let within = |item: &Item| horizon.as_ref().is_none_or(|horizon| item.key <= *horizon);
        let items = std::mem::take(&mut self.newest).into_values();
        let items = items.take_while(within).collect();
        let (items, next) = to_page(cx, items, horizon, limit, self.form);
        Reply::Page {
            items,
            next,
            degraded: self.spare.is_none(),
            leased: std::mem::take(&mut self.leased),
        }
    }
}

/// Adds the items of one board, whose keys are distinct, to those of the boards before it.
fn merge_items(merged: &mut BTreeMap<Key, Item>, items: Vec<Item>) {
    // The first page is most of the result. A map is built from sorted items without a search.
    if merged.is_empty() {
        *merged = items
            .into_iter()
            .map(|item| (item.key.clone(), item))
            .collect();
        return;
    }
    for item in items {
        match merged.entry(item.key.clone()) {
            Entry::Occupied(known) => {
                let known = known.into_mut();
                known.record = merge::join(&known.record, &item.record);
            }
            Entry::Vacant(entry) => {
                entry.insert(item);
            }
        }
    }
}

/// Converts sorted records to a page of at most `limit` items. Returns it with the key to continue
/// after, which is `next` if all fit.
fn to_page(
    cx: &Context,
    records: Vec<Item>,
    next: Option<Key>,
    limit: usize,
    form: Form,
) -> (Vec<Item>, Option<Key>) {
    let (mut items, mut bytes, mut last) = (Vec::with_capacity(records.len().min(limit)), 0, None);
    for mut item in records {
        let Record { version, value } = &mut item.record;
        let is_listed = match form {
            Form::Shown => {
                *value = value.take().map(|value| merge::shown(value, version));
                value.is_some() && !cx.is_expired(version)
            }
            Form::Stored => !is_strong(&item.key),
        };
        let key = item.key.clone();
        if is_listed {
            bytes += item.bytes();
            if items.len() >= limit || (!items.is_empty() && bytes > limit::PAGE_BYTES_MAX) {
                return (items, last);
            }
            items.push(item);
        }
        last = Some(key);
    }
    (items, next)
}
