//! Handoff: moves every item to its replicas and removes it from all other boards.
//!
//! A pass walks the local items in key order, one page at a time. A displaced item (a hint for an
//! offline board, a range that has moved, or any item during a leave) is offered to all its
//! replicas. Any other item is offered to the replicas that requested it or are known to lag. An
//! offer lists keys and versions, the peer replies with those that it lacks, and only these are
//! sent. A displaced item is dropped once **every** replica has confirmed it. An old hint is
//! dropped once a write quorum has, and anti-entropy repairs the offline replica when it returns.
//!
//! A replica that reports no room is sent no blocks of files, and counts as up to date without
//! them. A block belongs on the first three boards clockwise that have it or have room for it
//! (`item.rs`). Hash trees do not cover a block on any other board than its replicas, so surveys
//! repair those. An offline board counts as having room.
//!
//! A replica that lags or requests items is first compared by hash tree (`compare.rs`), and is then
//! offered the items in the cells that differ. A *survey* is a pass over every item; other passes
//! read only their key ranges. If every board is a replica of every key, as in a ring of two or
//! three, a survey could find nothing and is skipped, however many items there are. If hash trees
//! cannot be compared (boards are joining or leaving, or the mode is `partial`), the replica is
//! offered everything that it should hold.
//!
//! A leaving board compares first and offers only the differences (`pre_leave.rs`).
//!
//! A pass is triggered by a roster change, a returning board, a range request or differing cells.
//! Otherwise there is no pass, timer or disk access. If a replica does not reply, its items stay,
//! and the pass is repeated when it returns. At the end, the requester receives
//! [`RangePage::Done`], or the leave completes.
//!
//! [`RangePage::Done`]: roundel_wire::peer::RangePage::Done

mod answer;
mod compare;
mod difference;
mod digest;
mod discard;
mod item;
mod offer;
mod pass;
mod pre_leave;
#[cfg(test)]
mod tests;
mod tombstone;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use self::compare::{CompareError, ComparePurpose};
use self::difference::Difference;
use self::item::OfferedItem;
use super::context::{
    AcceptedWrite, AsideReason, BOOTSTRAP_PERIOD, Context, DataEvent, LoadPurpose, Notice, Phase,
    Rejoin, StorePurpose, Timer,
};
use crate::placement::View;
use roundel_base::cell::CellSet;
use roundel_base::id::Id;
use roundel_base::item::{Head, Item, Key, Record};
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::object::BLOCK_BYTES;
use roundel_base::object::key::is_block;
use roundel_base::range::KeyRange;
use roundel_base::store::{Batch, Change, ItemFilter, Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::{Message, RangePage, ReplicaWrite, WriteResult};

/// Triggers within this time are combined into one pass.
const DEBOUNCE_TIME: Duration = Duration::from_millis(30);
/// A pass without progress for this long continues without the unresponsive boards.
const STALL_TIME: Duration = Duration::from_secs(2);
/// The same while blocks of files are in flight, which a slow SD card takes seconds to write.
const BLOCK_STALL_TIME: Duration = Duration::from_secs(15);
/// In the rate limit, blocks of files are charged this fraction of their size: 8 MiB/s while
/// clients are served. Their files are written beside the commits of clients, and not before them.
const BLOCK_DISCOUNT: usize = 16;
/// Blocks in flight while clients are served. A dozen then share the receiver's syncs while the
/// next dozen travels.
const WINDOW_BLOCKS: usize = 24;
/// Blocks in flight while no client waits, from one board and from all that may refill the same
/// board. They leave room for an upload in the queues of the link and of the receiver's store.
const IDLE_WINDOW_BLOCKS: (usize, usize) = (64, 128);
/// A refused offer of blocks is repeated after this time, at most this often for one page. Another
/// board is usually sending them, and a new pass would first offer all earlier pages again.
const REOFFER_TIME: Duration = Duration::from_millis(250);
const REOFFERS_MAX: u32 = 240;
/// Initial delay before a pass is repeated that left work undone with online boards.
const RETRY_TIME: Duration = Duration::from_millis(500);
/// Delay before a pass is repeated after a roster mismatch, while the rosters are exchanged. It
/// doubles if they still differ.
const OTHER_VIEW_TIME: Duration = Duration::from_millis(100);
/// Maximum number of doublings of that delay, which caps it at three seconds.
const OTHER_VIEW_DOUBLINGS_MAX: u32 = 5;
/// Maximum count of failed passes for the backoff, which caps the retry delay at half a minute.
const FAILED_PASSES_MAX: u32 = 7;
/// Interval at which hints are reviewed, because some may have become old enough to drop.
const HINT_REVIEW_TIME: Duration = Duration::from_secs(600);
/// Repair triggers within this time are combined into one pass. A replica that is slow once is
/// often slow again.
const REPAIR_DEBOUNCE_TIME: Duration = Duration::from_millis(200);
/// Items per page, chosen so that an offer fits in a frame.
const PAGE_ITEMS: usize = 512;
/// Values up to this size in bytes are loaded with their versions. Larger ones are loaded when a
/// replica lacks them.
const INLINE_BYTES_MAX: usize = 2_048;

/// The subset of its items that a board is offered.
#[derive(Debug)]
enum OfferScope {
    All,
    Differing(Difference),
}

impl OfferScope {
    fn covers(&self, key: &Key) -> bool {
        match self {
            OfferScope::All => true,
            OfferScope::Differing(difference) => difference.covers(key),
        }
    }
}

#[derive(Debug)]
struct Pass {
    view: Arc<View>,
    after: Option<Key>,
    more: bool,
    /// The pass visits every item and recomputes the statistics.
    survey: bool,
    /// Every board is a replica of every item, so the statistics are known without a survey.
    holds_all: bool,
    targets: BTreeMap<Id, OfferScope>,
    /// Targets that will have all their items from this board when the pass ends.
    complete: BTreeSet<Id>,
    failed: BTreeSet<Id>,
    /// A peer had a different roster, which is a temporary condition.
    other_view: bool,
    /// Boards that refused a future timestamp, and so lack an item of this board.
    refusing: BTreeSet<Id>,
    page: Vec<OfferedItem>,
    offers: BTreeMap<u64, (Id, Vec<usize>)>,
    /// The pass has more than one page.
    is_long: bool,
    /// A block of this page has yet to be offered to the board after one without room.
    has_overflow: bool,
    /// The time at which the refused offers of this page are repeated, and how often they were.
    reoffer: (Option<Time>, u32),
    queue: VecDeque<(Id, usize)>,
    pushes: BTreeMap<u64, (Id, usize)>,
    displaced_left: u64,
    /// The blocks among those.
    blocks_left: u64,
    under_replicated: Lacking,
    started: Time,
    last_progress: Time,
}

/// The handoff state of a board.
#[derive(Debug, Default)]
pub(in crate::board) struct Handoff {
    wanted: bool,
    pass: Option<Pass>,
    discard: Option<discard::Discard>,
    requesters: BTreeMap<Id, u64>,
    /// Boards that need a comparison.
    lagging: BTreeSet<Id>,
    /// Boards whose comparison is in progress.
    comparing: BTreeSet<Id>,
    /// Boards whose comparison failed in this round.
    not_compared: BTreeMap<Id, CompareError>,
    /// Boards that were compared in all cells, for the next pass.
    compared: BTreeSet<Id>,
    /// The keys in which each board differs.
    differing: BTreeMap<Id, Difference>,
    /// The next pass is a survey.
    survey: bool,
    /// Number of hints stored since the last survey.
    new_hints: u64,
    displaced_left: u64,
    /// The blocks among those. Only the disk limits them: while a full board is offline, all that
    /// have overflowed from it count.
    blocks_left: u64,
    under_replicated: Lacking,
    transferred: u64,
    recipients: BTreeSet<Id>,
    /// Number of consecutive passes that left work undone.
    failed_passes: u32,
    /// Number of consecutive passes with a roster mismatch.
    differing_views: u32,
    /// The comparisons before a leave, while the board is leaving.
    pre_leave: Option<pre_leave::PreLeave>,
}

/// The repair part of a board: handoff, anti-entropy and tombstone collection.
#[derive(Debug, Default)]
pub(in crate::board) struct Repair {
    pub(super) handoff: Handoff,
    anti_entropy: compare::AntiEntropy,
    collector: tombstone::Collector,
}

impl Repair {
    pub(in crate::board) fn check_invariants(&self) {
        self.anti_entropy.check_invariants();
    }
}

impl Handoff {
    pub(super) fn transferred(&self) -> (u64, Vec<Id>) {
        (self.transferred, self.recipients.iter().copied().collect())
    }

    /// Resets the statistics of transferred items.
    pub(super) fn begin_counting(&mut self) {
        self.transferred = 0;
        self.recipients.clear();
    }

    pub(super) fn is_full_of_hints(&self) -> bool {
        self.displaced_left - self.blocks_left + self.new_hints >= limit::HINTS_KEPT_MAX
    }

    /// Returns the number of items that await handoff, and the number that some replica is not
    /// known to hold.
    pub(super) fn pending(&self) -> (u64, Lacking) {
        (self.displaced_left + self.new_hints, self.under_replicated)
    }

    /// Returns whether a pass is running or requested, so that the statistics are about to change.
    pub(super) fn is_busy(&self) -> bool {
        self.wanted || self.pass.is_some() || !self.comparing.is_empty()
    }

    /// Returns whether a board has requested its ranges and has not yet been sent `Done`.
    pub(super) fn is_requested_by(&self, board: &Id) -> bool {
        self.requesters.contains_key(board)
    }

    pub(super) fn is_discarding(&self) -> bool {
        self.discard.is_some()
    }

    /// Schedules a comparison with the board for the next pass.
    pub(super) fn note_lagging(&mut self, board: Id) {
        self.lagging.insert(board);
    }
}

impl Repair {
    /// Schedules a comparison with every replica. A failed coordinator may have left writes on only
    /// some of them.
    pub(super) fn compare_all_replicas(&mut self, cx: &mut Context) {
        let others = cx.online_storage_peers();
        self.handoff.lagging.extend(others);
    }

    /// Publishes the number of items that await handoff to the other parts.
    fn publish_pending(&self, cx: &mut Context) {
        cx.items_waiting = self.handoff.pending().0;
    }

    /// Schedules a survey.
    pub(super) fn request_handoff(&mut self, cx: &mut Context) {
        self.handoff.wanted = true;
        self.handoff.survey = true;
        if self.handoff.pass.is_none() && !cx.is_armed(Timer::Handoff) {
            cx.arm(cx.now.time + DEBOUNCE_TIME, Timer::Handoff);
        }
    }

    /// Schedules a survey and resets the backoff, after a change that makes waiting pointless.
    pub(super) fn hurry_handoff(&mut self, cx: &mut Context) {
        self.handoff.wanted = true;
        self.handoff.survey = true;
        self.handoff.failed_passes = 0;
        let soon = cx.now.time + DEBOUNCE_TIME;
        // A stream of changes must not postpone the pass forever.
        let is_soon = |(at, timer): &(Time, Timer)| *timer == Timer::Handoff && *at <= soon;
        if self.handoff.pass.is_none() && !cx.timers.iter().any(is_soon) {
            cx.rearm(soon, Timer::Handoff);
        }
    }

    /// Offers a key's cell to a replica that missed a write for which no hint is stored.
    pub(super) fn on_replica_lag(&mut self, cx: &mut Context, replica: Id, key: &Key) {
        if !cx.lacks_room_for(&replica, key) {
            self.repair(cx, replica, &Difference::of(key));
        }
    }

    /// Schedules a comparison and a survey for a replica. Earlier ones no longer show that it is up
    /// to date: they may have left out the blocks, or the writes that were made without it.
    pub(super) fn resync(&mut self, cx: &mut Context, replica: Id) {
        self.abandon_comparisons();
        if let Some(pass) = &mut self.handoff.pass {
            pass.complete.remove(&replica);
        }
        self.handoff.lagging.insert(replica);
        self.hurry_handoff(cx);
    }

    /// Schedules a comparison with a board, and the repair of what differs.
    pub(super) fn compare_soon(&mut self, cx: &mut Context, peer: Id) {
        self.handoff.lagging.insert(peer);
        self.handoff.wanted = true;
        if self.handoff.pass.is_none() && !cx.is_armed(Timer::Handoff) {
            cx.arm(cx.now.time + DEBOUNCE_TIME, Timer::Handoff);
        }
    }

    /// Schedules a pass that offers a peer the items in which it differs.
    fn repair(&mut self, cx: &mut Context, peer: Id, difference: &Difference) {
        let known = self.handoff.differing.entry(peer).or_default();
        known.extend(difference);
        self.handoff.wanted = true;
        if self.handoff.pass.is_none() && !cx.is_armed(Timer::Handoff) {
            cx.arm(cx.now.time + REPAIR_DEBOUNCE_TIME, Timer::Handoff);
        }
    }

    /// Schedules a handoff if a stored write is a hint or its placement has changed meanwhile. An
    /// earlier pass would have missed it.
    pub(super) fn on_item_stored(&mut self, cx: &mut Context, accepted: AcceptedWrite) {
        self.handoff.note_touched(&accepted.key);
        if accepted.agreement != cx.agreement([&accepted.key]) {
            self.request_handoff(cx);
        }
        if accepted.hint {
            self.on_hint_stored(cx, &accepted.key);
        }
    }

    /// Counts a stored hint. Its handoff waits until the replica returns, unless this board sees
    /// all replicas online.
    pub(super) fn on_hint_stored(&mut self, cx: &mut Context, key: &Key) {
        cx.counters.count("hints_kept");
        self.handoff.new_hints += 1;
        self.publish_pending(cx);
        let Some(view) = cx.view() else { return };
        let replicas = view.target(&key.point());
        if replicas.iter().all(|id| cx.is_online(id)) {
            self.request_handoff(cx);
        }
    }

    /// Records the result of a repair comparison. The next pass offers the differing cells, if any.
    pub(super) fn on_repair_compared(
        &mut self,
        cx: &mut Context,
        peer: Id,
        result: Result<Difference, CompareError>,
    ) {
        if !self.handoff.comparing.remove(&peer) {
            return;
        }
        match result {
            Ok(difference) => {
                self.handoff.lagging.remove(&peer);
                self.handoff.compared.insert(peer);
                let known = self.handoff.differing.entry(peer);
                known.or_default().extend(&difference);
            }
            Err(why) => {
                self.handoff.not_compared.insert(peer, why);
            }
        }
        if self.handoff.comparing.is_empty() && self.handoff.pass.is_none() {
            self.handoff.wanted = true;
            cx.rearm(cx.now.time, Timer::Handoff);
        }
    }

    /// Handles a replica's request for all items that it should hold.
    pub(super) fn handle_range_request(&mut self, cx: &mut Context, from: Id, operation: u64) {
        self.handoff.requesters.insert(from, operation);
        self.handoff.lagging.insert(from);
        self.hurry_handoff(cx);
    }

    pub(super) fn start_handoff(&mut self, cx: &mut Context) {
        if self.handoff.is_discarding() || cx.phase != Phase::Joined || cx.pair.is_guarded {
            return;
        }
        if let Some(pass) = &self.handoff.pass {
            let has_blocks = pass
                .pushes
                .values()
                .any(|(_, at)| is_block(&pass.page[*at].key));
            let stall_time = if has_blocks {
                BLOCK_STALL_TIME
            } else {
                STALL_TIME
            };
            if cx.now.time.since(pass.last_progress) >= stall_time {
                let silent: BTreeSet<Id> = pass
                    .offers
                    .values()
                    .map(|(peer, _)| *peer)
                    .chain(pass.pushes.values().map(|(peer, _)| *peer))
                    .collect();
                for peer in silent {
                    self.on_handoff_peer_failed(cx, &peer);
                }
            }
            cx.rearm(cx.now.time + STALL_TIME, Timer::Handoff);
            return;
        }
        if !self.handoff.wanted || !self.handoff.comparing.is_empty() {
            return;
        }
        if cx.awaits_rollback_check() || cx.awaits_clone_check() {
            cx.rearm(cx.now.time + DEBOUNCE_TIME, Timer::Handoff);
            return;
        }
        let Some(view) = cx.view() else { return };
        let boards = view.new_boards();
        self.handoff.lagging.retain(|id| boards.contains(id));
        self.handoff.differing.retain(|id, _| boards.contains(id));
        if cx.is_rejoining() {
            // A removed board is not a replica of any key, so it has no cells to compare.
            self.handoff.lagging.clear();
            self.handoff.differing.clear();
            self.handoff.not_compared.clear();
        }
        if view.is_comparable() && self.compare_lagging(cx) {
            return;
        }
        self.handoff.wanted = false;
        self.begin_pass(cx, view);
    }

    /// Starts comparisons with lagging boards that have not been compared. Returns false if there
    /// are none.
    fn compare_lagging(&mut self, cx: &mut Context) -> bool {
        let lagging = self.handoff.lagging.iter();
        let to_compare = lagging.filter(|id| {
            cx.is_online(id) && **id != cx.me && !self.handoff.not_compared.contains_key(id)
        });
        let to_compare: Vec<Id> = to_compare.copied().collect();
        self.handoff.comparing.extend(to_compare.iter().copied());
        for peer in &to_compare {
            self.compare_with(cx, *peer, ComparePurpose::Repair);
        }
        !to_compare.is_empty()
    }
}

/// The local items that lack a replica. `EVERY_ITEM` stands for all of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lacking {
    pub(super) items: u64,
    /// Those that are keys, and no records or blocks of files.
    pub(super) keys: u64,
}
