//! Tombstone collection. A removed key leaves a tombstone on each replica, which is eventually
//! dropped too.
//!
//! A tombstone may be dropped when no older version can come back. Every storage member, offline
//! ones included, must confirm that it holds this tombstone or nothing under the key. That includes
//! all replicas of the key. The check is repeated after the collection age, to rule out an older
//! version in flight. The key's primary queries the boards ([`RangePage::Tombstones`]), waits,
//! queries again, and then tells all of them to collect ([`RangePage::Collect`]). The process
//! restarts if the roster changes or a storage member goes down, so nothing is collected while one
//! is offline.
//!
//! In mode `partial` no board knows the whole roster, and the primary queries its neighbourhood.
//! The replicas and hints of a key lie within it (`View::substitutes`), and boards that end up
//! further away drop their leftover items (`bucket/stray.rs`). A board that is pushed out of the
//! neighbourhood while offline is removed after the grace time, so the collection age is at least
//! the grace time in this mode.
//!
//! A replica that misses the final message keeps its tombstone and offers it in the next
//! comparison. The tombstone is then collected again, which is wasteful but safe. A removed board
//! that returns must not offer its old items (`member/partition.rs`).
//!
//! A link that is stalled for twenty seconds is closed, so no message from before the first check
//! can still be in flight at the second.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::*;
use roundel_base::id::Id;
use roundel_base::item::{Head, Key};
use roundel_base::limit;
use roundel_base::store::{Batch, Change, ItemFilter, Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::{Message, PlacementDigest, RangePage};

/// Tombstones per query, chosen so that the list fits in a frame.
const PAGE_ITEMS: usize = 512;
/// Minimum interval between checks for tombstones.
const CHECK_INTERVAL: Duration = Duration::from_secs(8);
/// Time after which an incomplete query is abandoned.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct TombstoneQuery {
    items: Vec<(Key, Version)>,
    /// Boards that have not replied.
    waiting: BTreeSet<Id>,
    /// Positions at which some board holds a different version.
    conflicting: BTreeSet<u32>,
    sent_at: Time,
}

/// The tombstone collection state of a board.
#[derive(Debug, Default)]
pub(in crate::board) struct Collector {
    /// The digest of the roster for which the other fields are valid.
    agreed: PlacementDigest,
    /// Tombstones that every board has confirmed, with the time of the first confirmation.
    confirmed: BTreeMap<Key, (Version, Time)>,
    query: Option<(u64, TombstoneQuery)>,
    /// The key after which the next page of tombstones begins.
    after: Option<Key>,
    loading: bool,
    last_check: Option<Time>,
}

impl Repair {
    /// Discards all confirmations, after a board went down or the roster changed.
    pub(in crate::board) fn reset_collection(&mut self) {
        self.collector = Collector::default();
    }

    /// Starts a query for the next tombstones, if the roster is settled and all storage members are
    /// online.
    pub(in crate::board) fn collect_round(&mut self, cx: &mut Context) {
        let digest = cx.placement_digest();
        if self.collector.agreed != digest || !cx.offline_storage_peers().is_empty() {
            self.reset_collection();
            self.collector.agreed = digest;
        }
        let late =
            |(_, query): &(u64, TombstoneQuery)| cx.now.time.since(query.sent_at) >= QUERY_TIMEOUT;
        self.collector.query.take_if(|query| late(query));
        let early = self
            .collector
            .last_check
            .is_some_and(|at| cx.now.time.since(at) < CHECK_INTERVAL);
        let busy = self.collector.query.is_some() || self.collector.loading || early;
        if busy || !cx.offline_storage_peers().is_empty() || !self.is_settled_member(cx) {
            return;
        }
        self.collector.last_check = Some(cx.now.time);
        cx.load(Load::Tree, LoadPurpose::TombstoneCount);
        self.collector.loading = true;
    }

    fn is_settled_member(&self, cx: &Context) -> bool {
        cx.phase == Phase::Joined && !cx.is_behind() && !self.handoff.is_busy()
    }

    /// Loads a page of tombstones, unless the tree shows that there are none.
    pub(in crate::board) fn on_tombstone_count(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        self.collector.loading = false;
        if let Ok(Loaded::Tree { tombstones, .. }) = result
            && tombstones > 0
        {
            let load = Load::Heads {
                after: self.collector.after.take(),
                prefix: String::new(),
                which: ItemFilter::Tombstones,
                items_max: PAGE_ITEMS,
                whole_max: 0,
            };
            cx.load(load, LoadPurpose::TombstonePage);
            self.collector.loading = true;
        }
    }

    /// Queries the other boards about the loaded tombstones of which this board is the primary.
    pub(in crate::board) fn on_tombstone_page(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        self.collector.loading = false;
        let Ok(Loaded::Heads { heads, next }) = result else {
            return;
        };
        // Blocks sort last, and have no tombstones.
        self.collector.after = next.filter(|next| !is_block(next));
        let Some(view) = cx
            .view()
            .filter(|view| view.digest() == self.collector.agreed)
        else {
            return;
        };
        let age = self.collection_age(cx);
        let due = |key: &Key, version: &Version| match self.collector.confirmed.get(key) {
            Some((stored, since)) => stored != version || cx.now.time.since(*since) >= age,
            None => self.collector.confirmed.len() < limit::COLLECTED_MAX,
        };
        let mine = |(key, head): &(Key, Head)| {
            let primary = view.target(&key.point()).first().copied();
            head.size.is_none() && primary == Some(cx.me)
        };
        let items: Vec<(Key, Version)> = heads
            .into_iter()
            .filter(mine)
            .map(|(key, head)| (key, head.version))
            .filter(|(key, version)| due(key, version))
            .collect();
        if items.is_empty() {
            return;
        }
        let operation = cx.out.next_id();
        let others = cx.online_storage_peers();
        let query = TombstoneQuery {
            items: items.clone(),
            waiting: others.iter().copied().collect(),
            conflicting: BTreeSet::new(),
            sent_at: cx.now.time,
        };
        self.collector.query = Some((operation, query));
        let points: Vec<Id> = items.iter().map(|(key, _)| key.point()).collect();
        let message = Message::RangePage(RangePage::Tombstones {
            operation,
            agreement: view.agreement(&points),
            items,
        });
        for other in others {
            cx.send(&other, &message);
        }
        self.finish_query(cx);
    }

    /// Handles a reply that lists the positions with a different version. Returns false if it
    /// belongs to no tombstone query.
    pub(in crate::board) fn on_tombstone_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        stored: Option<&[u32]>,
    ) -> bool {
        let Some((query_id, query)) = self.collector.query.as_mut() else {
            return false;
        };
        if *query_id != operation {
            return false;
        }
        match stored {
            Some(stored) if query.waiting.remove(&from) => query.conflicting.extend(stored),
            Some(_) => {}
            None => self.collector.query = None,
        }
        self.finish_query(cx);
        true
    }

    /// Once all boards have replied, collects the tombstones that were confirmed long enough ago
    /// and records the others.
    fn finish_query(&mut self, cx: &mut Context) {
        let answered = |(_, query): &mut (u64, TombstoneQuery)| query.waiting.is_empty();
        let Some((_, query)) = self.collector.query.take_if(|q| answered(q)) else {
            return;
        };
        // A board may have gone offline while a slow SD card was loading the query's page.
        if self.collector.agreed != cx.placement_digest() || !cx.offline_storage_peers().is_empty()
        {
            return;
        }
        let age = self.collection_age(cx);
        let mut expired = Vec::new();
        for (position, (key, version)) in query.items.into_iter().enumerate() {
            if query.conflicting.contains(&(position as u32)) {
                self.collector.confirmed.remove(&key);
                continue;
            }
            match self.collector.confirmed.get(&key) {
                Some((stored, since)) if *stored == version => {
                    if cx.now.time.since(*since) >= age {
                        self.collector.confirmed.remove(&key);
                        expired.push((key, version));
                    }
                }
                _ => {
                    self.collector.confirmed.insert(key, (version, cx.now.time));
                }
            }
        }
        if expired.is_empty() {
            return;
        }
        let message = Message::RangePage(RangePage::Collect {
            agreement: cx.agreement(expired.iter().map(|(key, _)| key)),
            items: expired.clone(),
        });
        for other in cx.online_storage_peers() {
            cx.send(&other, &message);
        }
        self.drop_tombstones(cx, expired);
    }

    /// Returns how long a tombstone must have been confirmed before it is collected.
    fn collection_age(&self, cx: &Context) -> Duration {
        let age = cx.settings.tombstone_age;
        match cx.is_partial() {
            true => age.max(cx.settings.grace_time),
            false => age,
        }
    }

    /// Handles the primary's instruction to collect these tombstones.
    pub(in crate::board) fn handle_collect(
        &mut self,
        cx: &mut Context,
        from: &Id,
        agreement: PlacementDigest,
        items: Vec<(Key, Version)>,
    ) {
        if !cx.may_confirm(agreement, &items) {
            return;
        }
        let Some(mine) = cx.view() else {
            return;
        };
        let is_primary = |key: &Key| mine.target(&key.point()).first() == Some(from);
        let items = items
            .into_iter()
            .filter(|(key, _)| is_primary(key))
            .collect();
        self.drop_tombstones(cx, items);
    }

    fn drop_tombstones(&mut self, cx: &mut Context, items: Vec<(Key, Version)>) {
        if items.is_empty() {
            return;
        }
        cx.counters
            .count_many("tombstones_collected", items.len() as u64);
        // A later write of a given version must stay above what the tombstone has hidden.
        let stamps = items.iter().map(|(_, version)| version.stamp);
        if let Some(newest) = stamps.filter(|it| !cx.is_future(*it)).max() {
            cx.clock.observe_high_water(newest);
        }
        let changes = items
            .into_iter()
            .map(|(key, version)| Change::Drop { key, version })
            .collect();
        cx.store(Batch::deferred(changes), StorePurpose::Collected);
    }
}
