//! Lists this board's items, and scans the whole ring.
//!
//! A scan requests the next page, in key order, from every online storage member and merges the
//! pages. The newest version of a key wins, and tombstones hide the values that they removed. The
//! merged page ends where the shortest reply ends, so that no key is skipped. An offline board
//! makes the page `degraded`. With N replicas of each item, nothing is missed while fewer than N
//! boards are offline. A page of own keys is `degraded` only if it could miss an acknowledged
//! write.
//!
//! Replicas must send their tombstones, so one such round may yield few items or none. The scan
//! then continues with larger rounds, until the page is full or [`FILL_TIME`] has passed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::*;
use crate::board::context::{Notice, StrongPage};
use roundel_base::call::{CallError, CallId, PageRequest, Reply, Unavailability, directed};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::store::{Loaded, StoreError};
use roundel_base::strong::is_strong;
use roundel_base::strong::request::LeaseInfo;
use roundel_base::time::Time;
use roundel_wire::peer::{RingCall, RingReply};

/// A scan starts no further round after this time, and returns the items that it has.
const FILL_TIME: Duration = Duration::from_secs(1);
/// Each round requests this many times the items of the one before. A few tombstones then cost
/// little, and many take few rounds.
const ROUND_GROWTH: usize = 16;

/// The form in which a page lists its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum Form {
    /// The values as clients see them.
    Shown,
    /// The stored records, with tombstones and without strong keys.
    Stored,
    /// Like `Shown`, for the items of this board alone. An error of the store fails the call.
    Local,
}

#[derive(Debug)]
struct Scan {
    call: CallId,
    form: Form,
    /// The request of the current round.
    request: PageRequest,
    /// The items that the caller wants at most.
    limit: usize,
    started: Time,
    /// The boards to query, without those that have failed.
    boards: Vec<Id>,
    /// The items of the completed rounds.
    items: Vec<Item>,
    waiting: BTreeSet<Id>,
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

impl Bucket {
    pub(in crate::board) fn list(
        &mut self,
        cx: &mut Context,
        call: CallId,
        page: PageRequest,
    ) -> Result<Option<Reply>, CallError> {
        cx.check_store()?;
        let (id, boards) = (cx.out.next_id(), vec![cx.me]);
        self.start_scan(cx, id, (call, Form::Local), &page, boards, (Some(0), false));
        Ok(None)
    }

    /// Answers a call with a page of records that are set aside.
    pub(in crate::board) fn on_list_loaded(
        &mut self,
        cx: &mut Context,
        call: CallId,
        result: Result<Loaded, StoreError>,
    ) {
        let result = match result {
            Ok(Loaded::Page {
                items: records,
                next,
            }) => {
                let mut items = Vec::new();
                let next =
                    fill_page(cx, &mut items, records, limit::PAGE_ITEMS_MAX, Form::Shown).or(next);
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
        if page.is_reverse
            && form != Form::Local
            && let Some(outdated) = cx.outdated_member()
        {
            let reason = Unavailability::NeedsRelease(cx.name_of(&outdated));
            return cx.out.answer(call, Err(reason.into()));
        }
        let limit = page.limit.clamp(1, limit::PAGE_ITEMS_MAX);
        let scan = Scan {
            call,
            form,
            request: PageRequest {
                limit,
                ..page.clone()
            },
            limit,
            started: cx.now.time,
            boards,
            items: Vec::new(),
            waiting: BTreeSet::new(),
            newest: BTreeMap::new(),
            horizon: None,
            spare,
            has_strong,
            old: BTreeMap::new(),
            ordinary: Vec::new(),
            leased: BTreeMap::new(),
        };
        self.start_round(cx, id, scan);
    }

    /// Loads the local page. The other boards are queried once it is loaded.
    fn start_round(&mut self, cx: &mut Context, id: u64, mut scan: Scan) {
        scan.waiting.extend(&scan.boards);
        if scan.has_strong {
            scan.waiting.insert(VOTERS);
            let page = scan.request.clone();
            cx.notify(Notice::StrongPageWanted { scan: id, page });
        }
        let load = scan.boards.contains(&cx.me).then(|| scan.request.load());
        self.scans.running.insert(id, scan);
        match load {
            Some(load) => cx.load(load, LoadPurpose::ScanLocal(id)),
            None => {
                let (items, next) = (Vec::new(), None);
                self.on_local_page(cx, id, Ok(Loaded::Page { items, next }));
            }
        }
    }

    pub(in crate::board) fn on_local_page(
        &mut self,
        cx: &mut Context,
        scan: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let me = cx.me;
        let Some(running) = self.scans.running.get(&scan) else {
            return;
        };
        let page = match result {
            Ok(Loaded::Page { items, next }) => Some((items, next)),
            Err(error) if running.form == Form::Local => {
                cx.out
                    .answer(running.call, Err(CallError::unavailable(error.to_string())));
                self.scans.running.remove(&scan);
                return;
            }
            _ => None,
        };
        let mut body = None;
        for other in running.boards.iter().filter(|it| **it != me) {
            let body = body.get_or_insert_with(|| peer_request(&running.request, page.as_ref()));
            cx.call(other, body.clone(), CallPurpose::List { scan });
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
                scan.leased.extend(page.leased);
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
                        Some(horizon) => std::cmp::min_by(horizon, last, |one, other| {
                            scan.request.compare(one, other)
                        }),
                        None => last,
                    });
                }
                if scan.has_strong && from != VOTERS {
                    let old = items.extract_if(.., |item| is_strong(&item.key));
                    merge_items(&mut scan.old, old.collect());
                }
                merge_items(&mut scan.newest, items);
            }
            None => {
                scan.spare = scan.spare.and_then(|spare| spare.checked_sub(1));
                scan.boards.retain(|board| *board != from);
            }
        }
        if scan.waiting.is_empty()
            && let Some(mut scan) = self.scans.running.remove(&id)
        {
            match scan.end_round(cx) {
                (Some(next), false) if cx.now.time.since(scan.started) < FILL_TIME => {
                    scan.request.advance(next);
                    scan.request.limit =
                        limit::PAGE_ITEMS_MAX.min(scan.request.limit * ROUND_GROWTH);
                    self.start_round(cx, id, scan);
                }
                (next, _) => {
                    let reply = Reply::Page {
                        items: scan.items,
                        next,
                        degraded: scan.spare.is_none(),
                        leased: scan.leased,
                    };
                    cx.out.answer(scan.call, Ok(reply));
                }
            }
        }
    }
}

impl Scan {
    /// Adds the items of this round to the page. Returns the key at which to continue, and
    /// whether the page is full.
    fn end_round(&mut self, cx: &Context) -> (Option<Key>, bool) {
        let mut old = std::mem::take(&mut self.old);
        let ordinary = self.ordinary.drain(..);
        self.newest
            .extend(ordinary.filter_map(|key| old.remove_entry(&key)));
        let (request, mut next) = (&self.request, self.horizon.take());
        let is_within = |item: &Item| {
            next.as_ref()
                .is_none_or(|last| request.compare(&item.key, last).is_le())
        };
        let records = std::mem::take(&mut self.newest).into_values();
        let mut records = directed(records, request.is_reverse)
            .take_while(is_within)
            .collect();
        request.clip(&mut records, &mut next);
        let rest = fill_page(cx, &mut self.items, records, self.limit, self.form);
        let is_full = rest.is_some()
            || self.items.len() == self.limit
            // Another round of large values would mostly be discarded.
            || self.items.iter().map(Item::bytes).sum::<usize>() >= limit::PAGE_BYTES_MAX / 2;
        (rest.or(next), is_full)
    }
}

/// Returns the request for another board's page, given this board's own.
fn peer_request(request: &PageRequest, local: Option<&(Vec<Item>, Option<Key>)>) -> RingCall {
    let PageRequest {
        prefix,
        after,
        before,
        limit,
        is_reverse,
    } = request.clone();
    let limit = limit as u32;
    if is_reverse {
        return RingCall::ListReverse {
            prefix,
            after,
            before,
            limit,
        };
    }
    let held = local.iter().flat_map(|(items, _)| items);
    RingCall::Differing {
        prefix,
        after,
        until: local.and_then(|(_, next)| next.clone()),
        limit,
        held: held.map(listing::short_digest).collect(),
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

/// Adds sorted records to a page of at most `limit` items. If not all fit, returns the key at which
/// to continue.
fn fill_page(
    cx: &Context,
    items: &mut Vec<Item>,
    records: Vec<Item>,
    limit: usize,
    form: Form,
) -> Option<Key> {
    let mut bytes: usize = items.iter().map(Item::bytes).sum();
    let mut last = items.last().map(|item| item.key.clone());
    items.reserve(records.len().min(limit));
    for mut item in records {
        let Record { version, value } = &mut item.record;
        let is_listed = match form {
            Form::Shown | Form::Local => {
                *value = value.take().map(|value| merge::shown(value, version));
                value.is_some() && !cx.is_expired(version)
            }
            Form::Stored => !is_strong(&item.key),
        };
        let key = item.key.clone();
        if is_listed {
            bytes += item.bytes();
            if items.len() >= limit || (!items.is_empty() && bytes > limit::PAGE_BYTES_MAX) {
                return last;
            }
            items.push(item);
        }
        last = Some(key);
    }
    None
}
