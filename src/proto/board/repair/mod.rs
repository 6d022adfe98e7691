//! Handing over: every item ends up on its copies and nowhere else.
//!
//! One pass walks the board's own items in key order, a page at a time. An item that does not
//! belong here (a hint for an absent board, a range that moved, everything when leaving) is
//! offered to all of its copies; an item that does is offered to those copies that asked or are
//! known to lag. An offer is a list of keys and versions; the other names what it lacks; only
//! that is sent. What does not belong here is dropped once **every** copy has confirmed it; a hint
//! that is old also when a write quorum has (the absent copy is compared when it is back).
//!
//! A copy that lags or asks is first compared by hash tree (`compare.rs`), and then offered what
//! lies in cells that differ. A *survey* looks at every item; any other pass reads those cells
//! only. Where each board is a copy of everything, as in a home of two or three, a survey finds
//! nothing and none is made, however much is held. Where copies cannot be compared so (boards join
//! or leave, or the ring's mode is `partial`) it is offered everything it should hold.
//!
//! A board that leaves compares first and offers only what differs (`farewell.rs`).
//!
//! Start: a change of the roster, a board that is back, an ask, cells found to differ. Steady
//! state: no pass, no timer, no disk. Distress: a copy does not answer, its items stay, and the
//! pass is made again when it is back. End: the asker is told that this was all
//! ([`RangePage::Done`]), or the leave is complete.
//!
//! [`RangePage::Done`]: roundel_wire::peer::RangePage::Done

mod compare;
mod discard;
mod farewell;
mod offer;
mod pass;
#[cfg(test)]
mod tests;
mod tombstone;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use self::compare::{Aim, NoFinding};
use super::context::{
    Accepted, CONSIDER_PERIOD, Context, LoadPurpose, Notice, Phase, Returning, StorePurpose, Timer,
};
use crate::placement::View;
use crate::replication::needed;
use roundel_base::call::Consistency;
use roundel_base::cell::CellSet;
use roundel_base::id::Id;
use roundel_base::item::{Head, Item, Key, Record};
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::store::{Batch, Change, Load, Loaded, StoreError, Which};
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::{Message, RangePage, ReplicaWrite, WriteResult};

/// Causes within this time make one pass.
const GATHER_TIME: Duration = Duration::from_millis(30);
/// A pass in which nothing moves for so long goes on without the silent boards.
const STALL_TIME: Duration = Duration::from_secs(2);
/// A pass that left something undone with boards that are there is made again after this.
const RETRY_TIME: Duration = Duration::from_millis(500);
/// A pass that met another roster is made again after this: rosters are exchanged meanwhile. Should
/// they go on differing, the wait doubles.
const OTHER_VIEW_TIME: Duration = Duration::from_millis(100);
/// It does so up to this often: three seconds.
const OTHER_VIEW_DOUBLINGS_MAX: u32 = 5;
/// The wait doubles up to this often: half a minute.
const FUTILE_MAX: u32 = 7;
/// Items kept for absent boards are looked at again after this: some may have become too old.
const HINT_REVIEW_TIME: Duration = Duration::from_secs(600);
/// Causes for a repair within this time make one pass: a copy that is slow once often is again.
const REPAIR_GATHER_TIME: Duration = Duration::from_millis(200);
/// Items of one page: their offers fit a frame.
const PAGE_ITEMS: usize = 512;
/// A value of up to so many bytes is read with its version, one of more once a copy lacks it.
const WHOLE_MAX: usize = 2_048;

#[derive(Debug)]
struct Offered {
    key: Key,
    head: Head,
    displaced: bool,
    /// Nobody known here is to hold it.
    stray: bool,
    /// How many copies it is to have.
    copies: usize,
    unconfirmed: BTreeSet<Id>,
}

impl Offered {
    /// Bytes of the key and the value.
    fn bytes(&self) -> usize {
        self.key.as_str().len() + self.head.size.unwrap_or(0)
    }

    /// It does not belong here and may be dropped, also when some copies are absent if it is `old`.
    fn may_drop(&self, old: bool) -> bool {
        let confirmed = self.copies - self.unconfirmed.len();
        self.unconfirmed.is_empty()
            || (old && confirmed >= needed(self.copies, Consistency::Quorum))
    }
}

/// What a board is offered of the items it should hold.
#[derive(Debug)]
enum Scope {
    All,
    Cells(CellSet),
}

impl Scope {
    fn covers(&self, key: &Key) -> bool {
        match self {
            Scope::All => true,
            Scope::Cells(cells) => cells.contains(key.cell()),
        }
    }
}

#[derive(Debug)]
struct Pass {
    view: Arc<View>,
    after: Option<Key>,
    more: bool,
    /// Every item is looked at, and the figures are made anew.
    survey: bool,
    /// The figures are known without that: every board of the ring is to hold every item.
    holds_all: bool,
    targets: Table<Id, Scope>,
    /// Targets that have everything they should of this board once the pass has ended.
    whole: BTreeSet<Id>,
    failed: BTreeSet<Id>,
    /// Some board's roster differed: that passes soon.
    other_view: bool,
    /// Boards that refused a stamp as far in the future: they lack what this board holds.
    refusing: BTreeSet<Id>,
    page: Vec<Offered>,
    offers: BTreeMap<u64, (Id, Vec<usize>)>,
    queue: VecDeque<(Id, usize)>,
    pushes: BTreeMap<u64, (Id, usize)>,
    dropping: bool,
    displaced_left: u64,
    under_replicated: u64,
    moved: Time,
}

/// Hand-over of a board.
#[derive(Debug, Default)]
pub(in crate::board) struct Handover {
    wanted: bool,
    pass: Option<Pass>,
    discard: Option<discard::Discard>,
    askers: Table<Id, u64>,
    /// Boards to be compared with.
    lagging: BTreeSet<Id>,
    /// Those that are being compared.
    comparing: BTreeSet<Id>,
    /// Those that could not be compared this time.
    not_compared: Table<Id, NoFinding>,
    /// Those that were compared, all cells of them, for the next pass.
    compared: BTreeSet<Id>,
    /// What boards were found to differ in.
    differing: Table<Id, CellSet>,
    /// The next pass is a survey.
    survey: bool,
    /// Items kept for absent boards since the last survey.
    hints_kept: u64,
    displaced_left: u64,
    under_replicated: u64,
    transferred: u64,
    takers: BTreeSet<Id>,
    /// Passes in a row that left something undone.
    futile: u32,
    /// Passes in a row that met another roster.
    differing_views: u32,
    /// It is leaving.
    farewell: Option<farewell::Farewell>,
}

/// What keeps every item on its copies: hand-over, comparison, and the collection of tombstones.
#[derive(Debug, Default)]
pub(in crate::board) struct Repair {
    pub(super) handover: Handover,
    sync: compare::Sync,
    collect: tombstone::Collect,
}

impl Repair {
    pub(in crate::board) fn check_invariants(&self) {
        self.sync.check_invariants();
    }
}

impl Handover {
    pub(super) fn transferred(&self) -> (u64, Vec<Id>) {
        (self.transferred, self.takers.iter().copied().collect())
    }

    /// Counts what is handed over from here on.
    pub(super) fn begin_counting(&mut self) {
        self.transferred = 0;
        self.takers.clear();
    }

    pub(super) fn is_full_of_hints(&self) -> bool {
        self.displaced_left + self.hints_kept >= limit::HINTS_KEPT_MAX
    }

    /// Items that wait for their copies, and items one of whose copies is not known to hold them.
    pub(super) fn pending(&self) -> (u64, u64) {
        (self.displaced_left + self.hints_kept, self.under_replicated)
    }

    /// A pass is under way or asked for, so that the figures are about to change.
    pub(super) fn is_busy(&self) -> bool {
        self.wanted || self.pass.is_some() || !self.comparing.is_empty()
    }

    /// It asked for all that it should hold, and was not told yet that it has that.
    pub(super) fn is_asked_by(&self, board: &Id) -> bool {
        self.askers.contains_key(board)
    }

    pub(super) fn is_discarding(&self) -> bool {
        self.discard.is_some()
    }

    /// The board is compared with in the next pass.
    pub(super) fn note_lagging(&mut self, board: Id) {
        self.lagging.insert(board);
    }
}

impl Repair {
    /// A board that went down may have left writes on some copies only: every copy is compared.
    pub(super) fn suspect_copies(&mut self, cx: &mut Context) {
        let others = cx.present_holders();
        self.handover.lagging.extend(others);
    }

    /// The others are to know how many items wait for their copies.
    fn tell_waiting(&self, cx: &mut Context) {
        cx.items_waiting = self.handover.pending().0;
    }

    /// Asks for a survey soon.
    pub(super) fn want_handover(&mut self, cx: &mut Context) {
        self.handover.wanted = true;
        self.handover.survey = true;
        if self.handover.pass.is_none() && !cx.is_armed(Timer::Handover) {
            cx.arm(cx.now.time + GATHER_TIME, Timer::Handover);
        }
    }

    /// Asks for a pass as soon as may be: something changed that ends any waiting.
    pub(super) fn hurry_handover(&mut self, cx: &mut Context) {
        self.handover.wanted = true;
        self.handover.survey = true;
        self.handover.futile = 0;
        let soon = cx.now.time + GATHER_TIME;
        // Changes that keep coming must not put the pass off for ever.
        let is_soon = |(at, timer): &(Time, Timer)| *timer == Timer::Handover && *at <= soon;
        if self.handover.pass.is_none() && !cx.timers.iter().any(is_soon) {
            cx.rearm(soon, Timer::Handover);
        }
    }

    /// A copy missed a write that nobody keeps a hint of: it is offered that key's cell.
    pub(super) fn copy_lags(&mut self, cx: &mut Context, copy: Id, key: &Key) {
        self.repair_cells(cx, copy, &CellSet::from_iter([key.cell()]));
    }

    /// These cells differ from another board's: it is offered what is in them.
    pub(super) fn repair_cells(&mut self, cx: &mut Context, peer: Id, cells: &CellSet) {
        let differing = &mut self.handover.differing;
        let known = differing.entry(peer).or_insert_with(CellSet::empty);
        known.extend(cells);
        self.handover.wanted = true;
        if self.handover.pass.is_none() && !cx.is_armed(Timer::Handover) {
            cx.arm(cx.now.time + REPAIR_GATHER_TIME, Timer::Handover);
        }
    }

    /// A write is on flash: a hint, or an item whose place moved meanwhile, is to be handed over.
    /// A pass made before would not have seen it.
    pub(super) fn item_stored(&mut self, cx: &mut Context, accepted: Accepted) {
        self.handover.note_touched(&accepted.key);
        if accepted.agreement != cx.agreement([&accepted.key]) {
            self.want_handover(cx);
        }
        if accepted.hint {
            self.hint_kept(cx, &accepted.key);
        }
    }

    /// An item is kept here for an absent board. There is nothing to do until that is back, unless
    /// it is not absent to this board.
    pub(super) fn hint_kept(&mut self, cx: &mut Context, key: &Key) {
        cx.counters.count("hints_kept");
        self.handover.hints_kept += 1;
        self.tell_waiting(cx);
        let Some(view) = cx.view() else { return };
        let copies = view.target(&key.point());
        if copies.iter().all(|id| cx.is_present(id)) {
            self.want_handover(cx);
        }
    }

    /// What comparing with a board came to: it is offered what differs, or is up to date.
    pub(super) fn compared_with(
        &mut self,
        cx: &mut Context,
        peer: Id,
        finding: Result<CellSet, NoFinding>,
    ) {
        if !self.handover.comparing.remove(&peer) {
            return;
        }
        match finding {
            Ok(cells) => {
                self.handover.lagging.remove(&peer);
                self.handover.compared.insert(peer);
                let known = self.handover.differing.entry(peer);
                known.or_insert_with(CellSet::empty).extend(&cells);
            }
            Err(why) => {
                self.handover.not_compared.insert(peer, why);
            }
        }
        if self.handover.comparing.is_empty() && self.handover.pass.is_none() {
            self.handover.wanted = true;
            cx.rearm(cx.now.time, Timer::Handover);
        }
    }

    /// A copy asks for everything it should have.
    pub(super) fn asked(&mut self, cx: &mut Context, from: Id, operation: u64) {
        self.handover.askers.insert(from, operation);
        self.handover.lagging.insert(from);
        self.hurry_handover(cx);
    }

    pub(super) fn start_handover(&mut self, cx: &mut Context) {
        if self.handover.is_discarding() || cx.phase != Phase::Joined {
            return;
        }
        if let Some(pass) = &self.handover.pass {
            if cx.now.time.since(pass.moved) >= STALL_TIME {
                let silent: BTreeSet<Id> = pass
                    .offers
                    .values()
                    .map(|(peer, _)| *peer)
                    .chain(pass.pushes.values().map(|(peer, _)| *peer))
                    .collect();
                for peer in silent {
                    self.handover_failed(cx, &peer);
                }
            }
            cx.rearm(cx.now.time + STALL_TIME, Timer::Handover);
            return;
        }
        if !self.handover.wanted || !self.handover.comparing.is_empty() {
            return;
        }
        if cx.waits_for_a_word() {
            cx.rearm(cx.now.time + GATHER_TIME, Timer::Handover);
            return;
        }
        let Some(view) = cx.view() else { return };
        let boards = view.new_boards();
        self.handover.lagging.retain(|id| boards.contains(id));
        self.handover.differing.retain(|id, _| boards.contains(id));
        if cx.is_returning() {
            // It is no copy of anything, so there is nobody to be compared with.
            self.handover.lagging.clear();
            self.handover.differing.clear();
            self.handover.not_compared.clear();
        }
        if view.is_comparable() && self.compare_lagging(cx) {
            return;
        }
        self.handover.wanted = false;
        self.begin_pass(cx, view);
    }

    /// Compares with the boards that lag and have not been compared; false when there are none.
    fn compare_lagging(&mut self, cx: &mut Context) -> bool {
        let lagging = self.handover.lagging.iter();
        let open = lagging.filter(|id| {
            cx.is_present(id) && **id != cx.me && !self.handover.not_compared.contains_key(id)
        });
        let open: Vec<Id> = open.copied().collect();
        self.handover.comparing.extend(open.iter().copied());
        for peer in &open {
            self.compare_with(cx, *peer, Aim::Repair);
        }
        !open.is_empty()
    }
}
