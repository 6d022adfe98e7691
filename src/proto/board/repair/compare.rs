//! Comparing copies: anti-entropy by hash tree (`base/tree.rs`).
//!
//! Two boards compare what both should hold: first one root, then the blocks, then the cells of
//! those blocks that differ. What comes out is a set of cells; each side then offers what it holds
//! in them, and only that (`pass.rs`). Equal copies cost two small frames, whatever they hold.
//!
//! Start: a board that is back or lags is compared at once ([`Aim::Repair`]). Steady state: each
//! other board is compared in passing once in [`ROUND_TIME`]; writes on their way make cells differ
//! for a moment, so only what differs twice in a row is repaired. This touches no flash. Distress:
//! another roster, a silent board or an unreadable store ends a comparison without a finding; it
//! is made again.
//!
//! While boards join or leave nothing is compared: the hand-over offers everything then. In mode
//! `partial`, where two neighbours' rosters differ at the far ends, a board compares in passing
//! with those it shares keys with, when both place the shared cells alike; a board that differs is
//! offered everything it should hold.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::placement::View;
use roundel_base::cell::{Cell, CellSet};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_base::tree::{NodeDigest, Tree};
use roundel_wire::peer::{Agreement, BlockCells, Message, SyncRequest, SyncResponse};

/// Every other board is compared in passing within this, in rings up to a few dozen boards.
const ROUND_TIME: Duration = Duration::from_secs(50);
/// Between two comparisons in passing lies at least this.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// And at most this, so that tombstones are looked after.
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// What differed in passing is looked at again after this.
const RECHECK_TIME: Duration = Duration::from_secs(1);
/// One step of a comparison is answered within this.
const STEP_TIME: Duration = Duration::from_secs(2);

/// Why two boards are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum Aim {
    /// The other lags or asked: whatever differs is repaired.
    Repair,
    /// To be sure.
    Passing,
    /// This board is about to leave.
    Leave,
}

/// Why a comparison ended without a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum NoFinding {
    /// The rosters differ, or boards are joining or leaving.
    OtherView,
    /// No answer, or a store that cannot be read.
    Failed,
}

/// What two boards both hold.
#[derive(Debug)]
pub(in crate::board) struct Shared {
    pub(super) cells: CellSet,
    /// Both boards find these cells when they agree on this.
    agreement: Agreement,
}

#[derive(Debug)]
struct Comparison {
    peer: Id,
    aim: Aim,
    /// What both should hold.
    shared: Arc<Shared>,
    tree: Tree,
    /// Blocks whose cells have not been compared yet.
    left: Vec<u8>,
    differing: CellSet,
    moved: Time,
}

/// Comparisons of a board.
#[derive(Debug, Default)]
pub(in crate::board) struct Sync {
    running: BTreeMap<u64, Comparison>,
    /// What differed in passing, to be looked at again.
    suspected: Option<(Id, CellSet)>,
    /// What this board shares with others by the roster of this digest, as far as it was asked.
    shared: (Agreement, Table<Id, Arc<Shared>>),
    /// Who was compared in passing last, and when: the next in id order follows.
    last: Option<(Id, Time)>,
}

impl Sync {
    pub(in crate::board) fn check_invariants(&self) {
        assert!(
            self.running.len() <= limit::ROSTER_MAX,
            "one comparison a board at most"
        );
    }
}

impl Repair {
    /// Begins to compare with a board; ends in `compared_with` or `compared_in_passing`.
    pub(in crate::board) fn compare_with(&mut self, cx: &mut Context, peer: Id, aim: Aim) {
        let Some(view) = cx.view() else { return };
        let operation = cx.out.draw();
        let shared = self.shared_with(cx, &view, &peer);
        let comparison = Comparison {
            peer,
            aim,
            shared,
            tree: Tree::default(),
            left: Vec::new(),
            differing: CellSet::empty(),
            moved: cx.now.time,
        };
        self.sync.running.insert(operation, comparison);
        cx.counters.count("syncs");
        cx.load(Load::Tree, LoadPurpose::SyncBegin(operation));
        cx.arm(cx.now.time + STEP_TIME, Timer::Comparison(operation));
    }

    /// The cells that both boards hold copies of.
    fn shared_with(&mut self, cx: &mut Context, view: &View, peer: &Id) -> Arc<Shared> {
        let (digest, known) = &mut self.sync.shared;
        if *digest != view.digest() || known.len() >= limit::SHARED_CELLS_KEPT_MAX {
            *digest = view.digest();
            known.clear();
        }
        let me = cx.me;
        let shared = known.entry(*peer).or_insert_with(|| {
            let (cells, agreement) = view.shared_cells(&me, peer);
            Arc::new(Shared { cells, agreement })
        });
        shared.clone()
    }

    /// The tree is here: the root goes out.
    pub(in crate::board) fn sync_begins(
        &mut self,
        cx: &mut Context,
        operation: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(comparison) = self.sync.running.get_mut(&operation) else {
            return;
        };
        let Ok(Loaded::Tree { tree, .. }) = result else {
            self.end_comparison(cx, operation, Err(NoFinding::Failed));
            return;
        };
        comparison.tree = tree;
        let blocks = comparison.tree.blocks(&comparison.shared.cells);
        let body = SyncRequest::Root {
            agreement: comparison.shared.agreement,
            root: Tree::root(&blocks),
        };
        let peer = comparison.peer;
        cx.send(&peer, &Message::SyncRequest { operation, body });
    }

    /// Another board compares itself with this one: its answer needs the tree.
    pub(in crate::board) fn sync_asked(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        body: SyncRequest,
    ) {
        let purpose = LoadPurpose::SyncAnswer {
            from,
            operation,
            body: Box::new(body),
        };
        cx.load(Load::Tree, purpose);
    }

    pub(in crate::board) fn answer_sync(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        body: &SyncRequest,
        result: Result<Loaded, StoreError>,
    ) {
        let (SyncRequest::Root {
            agreement: theirs, ..
        }
        | SyncRequest::Cells {
            agreement: theirs, ..
        }) = body;
        let joined = cx.phase == Phase::Joined;
        let view = cx.view().filter(|view| joined && view.is_settled());
        let shared = view.map(|view| self.shared_with(cx, &view, &from));
        let agreed = shared.filter(|shared| shared.agreement == *theirs);
        let body = match (agreed, result) {
            (None, _) => SyncResponse::OtherView,
            (Some(shared), Ok(Loaded::Tree { tree, .. })) => match body {
                SyncRequest::Root { root, .. } => compare_roots(&tree, &shared.cells, root),
                SyncRequest::Cells { repair, blocks, .. } => {
                    let differing = compare_cells(&tree, &shared.cells, blocks);
                    if *repair && !differing.is_empty() {
                        self.repair_cells(cx, from, &differing.iter().copied().collect());
                    }
                    SyncResponse::Differ(differing)
                }
            },
            (Some(_), Ok(_)) => SyncResponse::Failed("the store did not answer a tree".into()),
            (Some(_), Err(error)) => SyncResponse::Failed(error.to_string()),
        };
        cx.send(&from, &Message::SyncResponse { operation, body });
    }

    pub(in crate::board) fn sync_answered(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        body: SyncResponse,
    ) {
        let Some(comparison) = self.sync.running.get_mut(&operation) else {
            return;
        };
        if comparison.peer != from {
            return;
        }
        comparison.moved = cx.now.time;
        match body {
            SyncResponse::Same => {
                cx.counters.count("syncs_equal");
                self.end_comparison(cx, operation, Ok(CellSet::empty()));
            }
            SyncResponse::Blocks(theirs) => {
                let mine = comparison.tree.blocks(&comparison.shared.cells);
                comparison.left = differing_blocks(&mine, &theirs);
                self.compare_more(cx, operation);
            }
            SyncResponse::Differ(cells) => {
                comparison.differing.extend(&cells.into_iter().collect());
                self.compare_more(cx, operation);
            }
            SyncResponse::OtherView => {
                if !cx.is_partial() {
                    cx.compare_rosters(&from);
                }
                self.end_comparison(cx, operation, Err(NoFinding::OtherView));
            }
            SyncResponse::Failed(reason) => {
                tracing::debug!(peer = %from.short(), reason, "not compared");
                self.end_comparison(cx, operation, Err(NoFinding::Failed));
            }
        }
    }

    /// Sends the cells of the next blocks, or ends.
    fn compare_more(&mut self, cx: &mut Context, operation: u64) {
        let suspected = self.sync.suspected.as_ref().map(|(peer, _)| *peer);
        let Some(comparison) = self.sync.running.get_mut(&operation) else {
            return;
        };
        let rest = comparison.left.len().saturating_sub(limit::SYNC_BLOCKS_MAX);
        let blocks = comparison.left.split_off(rest);
        if blocks.is_empty() {
            let differing = std::mem::replace(&mut comparison.differing, CellSet::empty());
            self.end_comparison(cx, operation, Ok(differing));
            return;
        }
        let low = |(cell, sum): (Cell, u128)| (cell.0 as u8, short(&sum.to_be_bytes()));
        let cells = |block: u8| comparison.tree.cells_of(block, &comparison.shared.cells);
        let peer = comparison.peer;
        let body = SyncRequest::Cells {
            agreement: comparison.shared.agreement,
            repair: comparison.aim == Aim::Repair || suspected == Some(peer),
            blocks: blocks
                .into_iter()
                .map(|block| (block, cells(block).into_iter().map(low).collect()))
                .collect(),
        };
        cx.send(&peer, &Message::SyncRequest { operation, body });
    }

    fn end_comparison(
        &mut self,
        cx: &mut Context,
        operation: u64,
        finding: Result<CellSet, NoFinding>,
    ) {
        let Some(comparison) = self.sync.running.remove(&operation) else {
            return;
        };
        if let Ok(cells) = &finding {
            cx.counters
                .count_many("cells_differing", cells.len() as u64);
        }
        match comparison.aim {
            Aim::Repair => self.compared_with(cx, comparison.peer, finding),
            Aim::Passing => self.compared_in_passing(cx, comparison.peer, finding),
            Aim::Leave => {
                self.compared_to_leave(cx, comparison.peer, &comparison.shared, finding);
            }
        }
    }

    fn compared_in_passing(
        &mut self,
        cx: &mut Context,
        peer: Id,
        finding: Result<CellSet, NoFinding>,
    ) {
        let before = self.sync.suspected.take();
        let Ok(cells) = finding else { return };
        if cells.is_empty() {
            return;
        }
        match before.filter(|(suspect, _)| *suspect == peer) {
            Some((_, before)) => {
                let twice: CellSet = cells.iter().filter(|c| before.contains(*c)).collect();
                if !twice.is_empty() {
                    self.repair_cells(cx, peer, &twice);
                }
            }
            None => {
                self.sync.suspected = Some((peer, cells));
                cx.rearm(cx.now.time + RECHECK_TIME, Timer::AntiEntropy);
            }
        }
    }

    /// A step was not answered in time.
    pub(in crate::board) fn comparison_late(&mut self, cx: &mut Context, operation: u64) {
        let Some(comparison) = self.sync.running.get(&operation) else {
            return;
        };
        let due = comparison.moved + STEP_TIME;
        if due <= cx.now.time {
            self.end_comparison(cx, operation, Err(NoFinding::Failed));
        } else {
            cx.arm(due, Timer::Comparison(operation));
        }
    }

    /// The board cannot be reached: nothing is found out about it.
    pub(in crate::board) fn fail_comparisons(&mut self, cx: &mut Context, peer: &Id) {
        let running = self.sync.running.iter();
        let with_it = running.filter(|(_, comparison)| comparison.peer == *peer);
        for operation in with_it.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end_comparison(cx, operation, Err(NoFinding::Failed));
        }
    }

    /// Compares with the next board in passing, when that is due.
    pub(in crate::board) fn sync_round(&mut self, cx: &mut Context) {
        let mut others = cx.present_holders();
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
        let active = cx.phase == Phase::Joined && !cx.is_diskless();
        if view.is_none() || !active {
            self.sync.suspected = None;
            return;
        }
        self.collect_round(cx);
        let again = self.sync.suspected.as_ref().map(|(peer, _)| *peer);
        if let Some(peer) = again.filter(|peer| others.contains(peer)) {
            self.compare_with(cx, peer, Aim::Passing);
            return;
        }
        self.sync.suspected = None;
        let last = self.sync.last;
        if last.is_some_and(|(_, at)| cx.now.time.since(at) < share * 4 / 5) {
            return;
        }
        let after = others
            .iter()
            .find(|id| last.is_none_or(|(last, _)| **id > last));
        if let Some(peer) = after.or(others.first()).copied() {
            self.sync.last = Some((peer, cx.now.time));
            self.compare_with(cx, peer, Aim::Passing);
        }
    }
}

/// The share of a round that one board has, in equal parts no longer than [`INTERVAL_MAX`].
fn interval(share: Duration) -> Duration {
    let parts = share.as_millis().div_ceil(INTERVAL_MAX.as_millis());
    share / parts as u32
}

/// What travels of a digest below the root: should two differ in what does not, the roots go on
/// differing, and a later write finds it out.
type Short = [u8; 8];

fn short(digest: &[u8]) -> Short {
    *digest.first_chunk().expect("a digest has eight bytes")
}

fn short_blocks(blocks: &[(u8, NodeDigest)]) -> Vec<(u8, Short)> {
    let shorten = |(block, digest): &(u8, NodeDigest)| (*block, short(digest));
    blocks.iter().map(shorten).collect()
}

fn compare_roots(tree: &Tree, shared: &CellSet, root: &NodeDigest) -> SyncResponse {
    let blocks = tree.blocks(shared);
    match Tree::root(&blocks) == *root {
        true => SyncResponse::Same,
        false => SyncResponse::Blocks(short_blocks(&blocks)),
    }
}

/// Cells of these blocks that are not the same here.
fn compare_cells(tree: &Tree, shared: &CellSet, theirs: &[BlockCells]) -> Vec<Cell> {
    let mut differing = Vec::new();
    for (block, cells) in theirs.iter().take(limit::SYNC_BLOCKS_MAX) {
        let cell = |low: u8| Cell(u16::from(*block) << 8 | u16::from(low));
        let theirs: Table<Cell, Short> =
            cells.iter().map(|(low, sum)| (cell(*low), *sum)).collect();
        let numbers = (0..=u8::MAX).map(cell);
        differing.extend(numbers.filter(|cell| {
            let theirs = theirs.get(cell).copied().unwrap_or_default();
            shared.contains(*cell) && theirs != short(&tree.cell(*cell).to_be_bytes())
        }));
    }
    differing
}

/// Blocks that one side lacks or has another digest of.
fn differing_blocks(mine: &[(u8, NodeDigest)], theirs: &[(u8, Short)]) -> Vec<u8> {
    let mine: Table<u8, Short> = short_blocks(mine).into_iter().collect();
    let theirs: Table<u8, Short> = theirs.iter().copied().collect();
    let all = 0..=u8::MAX;
    all.filter(|block| mine.get(block) != theirs.get(block))
        .collect()
}
