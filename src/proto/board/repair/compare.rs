//! Anti-entropy: compares replicas by hash tree (`base/tree.rs`).
//!
//! Two boards compare the items that both should hold: first the root, then the blocks, then the
//! cells of the differing blocks. The result is a set of cells, and each side offers only its items
//! in those cells (`pass.rs`). Equal replicas cost two small frames, regardless of their size.
//!
//! In a ring with files, boards also compare their key ranges, so that a pass reads only those that
//! differ. If one of them has no room for blocks, they compare everything else. The full board
//! may still have a block that the other lacks, so in a repair it offers all of its own.
//!
//! A board that returns or lags is compared at once ([`ComparePurpose::Repair`]). In addition,
//! every other board is compared once per [`ROUND_TIME`]. Writes in flight make cells differ
//! briefly, so this periodic comparison repairs only cells that differ twice in a row. Comparing
//! needs no disk access. A roster mismatch, a timeout or a store error ends a comparison without a
//! result, and it is repeated later.
//!
//! Nothing is compared while boards join or leave, because the handoff then offers everything. In
//! mode `partial` the rosters of neighbours differ at the far ends. There, a board periodically
//! compares with the boards that it shares keys with, provided that both place the shared cells
//! alike. A board that differs is offered everything that it should hold.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::digest::{compared_part, differing_blocks, range_digests, short};
use super::*;
use crate::placement::View;
use roundel_base::cell::{Cell, CellSet};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::tree::Tree;
use roundel_wire::peer::block::{BlockMessage, Blocks, Comparing};
use roundel_wire::peer::{Message, PlacementDigest, SyncRequest, SyncResponse};

/// Time within which every other board is compared once, in rings of up to a few dozen boards.
const ROUND_TIME: Duration = Duration::from_secs(50);
/// Minimum interval between periodic comparisons.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Maximum interval between timer runs, so that tombstone collection makes progress.
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// Delay before a difference from a periodic comparison is checked again.
const RECHECK_TIME: Duration = Duration::from_secs(1);
/// Timeout for one step of a comparison.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason for a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum ComparePurpose {
    /// The peer lags or has requested its ranges. Every difference is repaired.
    Repair,
    /// A periodic check.
    Periodic,
    /// This board is about to leave.
    Leave,
}

/// The reason why a comparison ended without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum CompareError {
    /// The rosters differ, or boards are joining or leaving.
    OtherView,
    /// The peer did not reply, or a store could not be read.
    Failed,
}

/// The cells of which two boards are both replicas.
#[derive(Debug)]
pub(in crate::board) struct SharedCells {
    pub(super) cells: CellSet,
    /// Both boards compute the same cells if they agree on this digest.
    pub(super) agreement: PlacementDigest,
}

#[derive(Debug)]
struct Comparison {
    peer: Id,
    purpose: ComparePurpose,
    /// The cells that both boards should hold.
    shared: Arc<SharedCells>,
    file_blocks: Blocks,
    tree: Tree,
    /// Blocks whose cells have not been compared yet.
    blocks_left: Vec<u8>,
    differing: Difference,
    last_progress: Time,
}

impl Comparison {
    fn send(&self, cx: &mut Context, operation: u64, body: SyncRequest) {
        if !cx.files.is_raised {
            return cx.send(&self.peer, &Message::SyncRequest { operation, body });
        }
        let ranges = match body {
            SyncRequest::Root { .. } => Vec::new(),
            SyncRequest::Cells { .. } => range_digests(&self.tree),
        };
        let blocks = self.file_blocks;
        let request = Comparing {
            body,
            blocks,
            ranges,
        };
        let message = BlockMessage::Compare { operation, request };
        cx.send(&self.peer, &Message::Block(message));
    }
}

/// The anti-entropy state of a board.
#[derive(Debug, Default)]
pub(in crate::board) struct AntiEntropy {
    running: BTreeMap<u64, Comparison>,
    /// The peer and cells that differed in a periodic comparison and await a recheck.
    suspected: Option<(Id, CellSet)>,
    /// Cache of the cells shared with each peer, valid for the roster with this digest.
    shared: (PlacementDigest, BTreeMap<Id, Arc<SharedCells>>),
    /// The peer and time of the last periodic comparison. The next peer follows in id order.
    last: Option<(Id, Time)>,
}

impl AntiEntropy {
    pub(in crate::board) fn check_invariants(&self) {
        assert!(
            self.running.len() <= limit::ROSTER_MAX,
            "one comparison a board at most"
        );
    }
}

impl Repair {
    /// Starts a comparison with a board. The result goes to the handler for its purpose.
    pub(in crate::board) fn compare_with(
        &mut self,
        cx: &mut Context,
        peer: Id,
        purpose: ComparePurpose,
    ) {
        let Some(view) = cx.view() else { return };
        let operation = cx.out.next_id();
        let shared = self.shared_with(cx, &view, &peer);
        let has_room = |id| !cx.data.without_room.contains(id);
        let file_blocks = match (has_room(&cx.me), has_room(&peer), purpose) {
            _ if !cx.files.is_raised => Blocks::Compared,
            (true, true, _) | (.., ComparePurpose::Leave) => Blocks::Compared,
            (true, false, ComparePurpose::Repair) => Blocks::Requested,
            _ => Blocks::Ignored,
        };
        let differing = Difference {
            has_all_blocks: file_blocks == Blocks::Ignored && has_room(&peer),
            ..Difference::default()
        };
        let comparison = Comparison {
            peer,
            purpose,
            shared,
            file_blocks,
            tree: Tree::default(),
            blocks_left: Vec::new(),
            differing,
            last_progress: cx.now.time,
        };
        self.anti_entropy.running.insert(operation, comparison);
        cx.counters.count("syncs");
        cx.load(Load::Tree, LoadPurpose::SyncBegin(operation));
        cx.arm(cx.now.time + STEP_TIMEOUT, Timer::Comparison(operation));
    }

    /// Returns the cells of which both boards are replicas.
    pub(super) fn shared_with(
        &mut self,
        cx: &mut Context,
        view: &View,
        peer: &Id,
    ) -> Arc<SharedCells> {
        let (digest, known) = &mut self.anti_entropy.shared;
        if *digest != view.digest() || known.len() >= limit::SHARED_CELLS_KEPT_MAX {
            *digest = view.digest();
            known.clear();
        }
        let me = cx.me;
        let shared = known.entry(*peer).or_insert_with(|| {
            let (cells, agreement) = view.shared_cells(&me, peer);
            Arc::new(SharedCells { cells, agreement })
        });
        shared.clone()
    }

    /// Sends the root hash once the tree is loaded.
    pub(in crate::board) fn on_tree_loaded(
        &mut self,
        cx: &mut Context,
        operation: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(comparison) = self.anti_entropy.running.get_mut(&operation) else {
            return;
        };
        let Ok(Loaded::Tree { tree, .. }) = result else {
            self.end_comparison(cx, operation, Err(CompareError::Failed));
            return;
        };
        comparison.tree = compared_part(tree, comparison.file_blocks);
        let blocks = comparison.tree.blocks(&comparison.shared.cells);
        let body = SyncRequest::Root {
            agreement: comparison.shared.agreement,
            root: Tree::root(&blocks),
        };
        comparison.send(cx, operation, body);
    }

    pub(in crate::board) fn on_sync_response(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        body: SyncResponse,
    ) {
        let Some(comparison) = self.anti_entropy.running.get_mut(&operation) else {
            return;
        };
        if comparison.peer != from {
            return;
        }
        comparison.last_progress = cx.now.time;
        match body {
            SyncResponse::Same => {
                cx.counters.count("syncs_equal");
                self.compare_more(cx, operation);
            }
            SyncResponse::Blocks(theirs) => {
                let mine = comparison.tree.blocks(&comparison.shared.cells);
                comparison.blocks_left = differing_blocks(&mine, &theirs);
                self.compare_more(cx, operation);
            }
            SyncResponse::Differ(cells) => {
                self.on_cells_differ(cx, (from, operation), cells, KeyRange::all().collect());
            }
            SyncResponse::OtherView => {
                if !cx.is_partial() {
                    cx.compare_rosters(&from);
                }
                self.end_comparison(cx, operation, Err(CompareError::OtherView));
            }
            SyncResponse::Failed(reason) => {
                tracing::debug!(peer = %from.short(), reason, "replica comparison skipped");
                self.end_comparison(cx, operation, Err(CompareError::Failed));
            }
        }
    }

    /// Handles the response to a step that compared cells.
    pub(in crate::board) fn on_cells_differ(
        &mut self,
        cx: &mut Context,
        (from, operation): (Id, u64),
        cells: Vec<Cell>,
        ranges: Vec<KeyRange>,
    ) {
        let comparison = self.anti_entropy.running.get_mut(&operation);
        let Some(comparison) = comparison.filter(|it| it.peer == from) else {
            return;
        };
        comparison.last_progress = cx.now.time;
        if !cells.is_empty() {
            comparison
                .differing
                .cells
                .extend(&cells.into_iter().collect());
            comparison.differing.ranges.extend(ranges);
        }
        self.compare_more(cx, operation);
    }

    /// Sends the cells of the next differing blocks, or ends the comparison.
    fn compare_more(&mut self, cx: &mut Context, operation: u64) {
        let suspected = self.anti_entropy.suspected.as_ref().map(|(peer, _)| *peer);
        let Some(comparison) = self.anti_entropy.running.get_mut(&operation) else {
            return;
        };
        let rest = comparison
            .blocks_left
            .len()
            .saturating_sub(limit::SYNC_BLOCKS_MAX);
        let blocks = comparison.blocks_left.split_off(rest);
        if blocks.is_empty() {
            let differing = std::mem::take(&mut comparison.differing);
            self.end_comparison(cx, operation, Ok(differing));
            return;
        }
        let low = |(cell, sum): (Cell, u128)| (cell.0 as u8, short(&sum.to_be_bytes()));
        let cells = |block: u8| comparison.tree.cells_of(block, &comparison.shared.cells);
        let peer = comparison.peer;
        let body = SyncRequest::Cells {
            agreement: comparison.shared.agreement,
            repair: comparison.purpose == ComparePurpose::Repair || suspected == Some(peer),
            blocks: blocks
                .into_iter()
                .map(|block| (block, cells(block).into_iter().map(low).collect()))
                .collect(),
        };
        comparison.send(cx, operation, body);
    }

    fn end_comparison(
        &mut self,
        cx: &mut Context,
        operation: u64,
        result: Result<Difference, CompareError>,
    ) {
        let Some(comparison) = self.anti_entropy.running.remove(&operation) else {
            return;
        };
        if let Ok(Difference { cells, .. }) = &result {
            cx.counters
                .count_many("cells_differing", cells.len() as u64);
        }
        match comparison.purpose {
            ComparePurpose::Repair => self.on_repair_compared(cx, comparison.peer, result),
            ComparePurpose::Periodic => self.on_periodic_compared(cx, comparison.peer, result),
            ComparePurpose::Leave => {
                self.on_leave_compared(cx, comparison.peer, &comparison.shared, result);
            }
        }
    }

    fn on_periodic_compared(
        &mut self,
        cx: &mut Context,
        peer: Id,
        result: Result<Difference, CompareError>,
    ) {
        let before = self.anti_entropy.suspected.take();
        let Ok(Difference { cells, ranges, .. }) = result else {
            return;
        };
        if cells.is_empty() {
            if !self.handoff.is_busy() {
                cx.notify(Notice::Data(DataEvent::Equal(peer)));
            }
            return;
        }
        match before.filter(|(suspect, _)| *suspect == peer) {
            Some((_, before)) => {
                let cells: CellSet = cells.iter().filter(|c| before.contains(*c)).collect();
                if !cells.is_empty() {
                    self.repair(
                        cx,
                        peer,
                        &Difference {
                            cells,
                            ranges,
                            has_all_blocks: false,
                        },
                    );
                }
            }
            None => {
                self.anti_entropy.suspected = Some((peer, cells));
                cx.rearm(cx.now.time + RECHECK_TIME, Timer::AntiEntropy);
            }
        }
    }

    /// Fails a comparison whose current step has timed out.
    pub(in crate::board) fn on_comparison_timer(&mut self, cx: &mut Context, operation: u64) {
        let Some(comparison) = self.anti_entropy.running.get(&operation) else {
            return;
        };
        let due = comparison.last_progress + STEP_TIMEOUT;
        if due <= cx.now.time {
            self.end_comparison(cx, operation, Err(CompareError::Failed));
        } else {
            cx.arm(due, Timer::Comparison(operation));
        }
    }

    /// Drops the repair comparisons whose results are not used yet, so that they are repeated.
    pub(in crate::board) fn abandon_comparisons(&mut self) {
        let (running, handoff) = (&mut self.anti_entropy.running, &mut self.handoff);
        running.retain(|_, it| it.purpose != ComparePurpose::Repair);
        handoff.lagging.append(&mut handoff.comparing);
        handoff.lagging.append(&mut handoff.compared);
    }

    /// Fails all comparisons with an unreachable board.
    pub(in crate::board) fn fail_comparisons(&mut self, cx: &mut Context, peer: &Id) {
        let running = self.anti_entropy.running.iter();
        let with_peer = running.filter(|(_, comparison)| comparison.peer == *peer);
        for operation in with_peer.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end_comparison(cx, operation, Err(CompareError::Failed));
        }
    }

    /// Runs tombstone collection, and starts the next periodic comparison if it is due.
    pub(in crate::board) fn anti_entropy_round(&mut self, cx: &mut Context) {
        let mut others = cx.online_storage_peers();
        let view = cx.view().filter(|view| view.is_settled());
        if cx.is_partial()
            && let Some(view) = &view
        {
            let partners = view.partners(&cx.me);
            others.retain(|id| partners.contains(id));
        }
        let share = (ROUND_TIME / others.len().max(1) as u32).max(INTERVAL_MIN);
        let wait_ms = interval(share).as_millis() as u64;
        let wait = cx.jitter_ms(wait_ms * 9 / 10, wait_ms);
        cx.rearm(cx.now.time + wait, Timer::AntiEntropy);
        let active = cx.phase == Phase::Joined && !cx.is_diskless() && !cx.files.is_freeing;
        if view.is_none() || !active {
            self.anti_entropy.suspected = None;
            return;
        }
        self.collect_round(cx);
        let again = self.anti_entropy.suspected.as_ref().map(|(peer, _)| *peer);
        if let Some(peer) = again.filter(|peer| others.contains(peer)) {
            self.compare_with(cx, peer, ComparePurpose::Periodic);
            return;
        }
        self.anti_entropy.suspected = None;
        let last = self.anti_entropy.last;
        if last.is_some_and(|(_, at)| cx.now.time.since(at) < share * 4 / 5) {
            return;
        }
        let after = others
            .iter()
            .find(|id| last.is_none_or(|(last, _)| **id > last));
        if let Some(peer) = after.or(others.first()).copied() {
            self.anti_entropy.last = Some((peer, cx.now.time));
            self.compare_with(cx, peer, ComparePurpose::Periodic);
        }
    }
}

/// Divides one board's share of a round into equal intervals of at most [`INTERVAL_MAX`].
fn interval(share: Duration) -> Duration {
    let parts = share.as_millis().div_ceil(INTERVAL_MAX.as_millis());
    share / parts as u32
}
