//! This board's share in a freeing cycle (`cycle`).
//!
//! ```text
//! Flushing ──earlier commits are done──▶ Scanning ──▶ Scanned ──Free──▶ Dropping
//! ```
//!
//! The filter lives in the context, where every write notes its extents. It keeps growing while
//! blocks are dropped, which protects the extents that began after the filters were collected. A
//! scan whose filter was discarded can only end.
//!
//! The scan also ends multipart uploads and parts that are older than seven days.

use std::time::Duration;

use super::{Files, delay};
use crate::board::context::{Context, LoadPurpose, Notice, Phase, StorePurpose};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::object::history;
use roundel_base::object::{ExtentFilter, key};
use roundel_base::store::{Batch, Change, ItemFilter, Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_wire::peer::PlacementDigest;
use roundel_wire::peer::block::FreeingStep;
use roundel_wire::peer::file::FileMessage;

/// Cycles in which a board takes part at once. Each costs a filter.
const SCANS_MAX: usize = 3;
/// A scan ends when its leader has been silent for the delay and this much more.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The age at which a multipart upload or a part is removed.
const UPLOAD_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Stands for the records that are set aside.
const ASIDE: &str = "";
/// The kinds of records that are scanned, in order.
const LETTERS: [&str; 7] = [
    ASIDE,
    key::UPLOADS,
    key::OBJECTS,
    key::PARTS,
    key::PARTIALS,
    history::TRASH,
    history::LOG,
];
/// Blocks that are examined, and at most dropped, in one step.
const PAGE_BLOCKS: usize = 256;

#[derive(Debug)]
enum Step {
    Flushing,
    /// Holds an index into [`LETTERS`].
    Scanning(usize),
    Scanned,
    /// Holds the key after which the next page begins; `None` after the last page.
    Dropping(Option<Key>),
}

/// This board's state in one cycle.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) cycle: u64,
    roster: PlacementDigest,
    step: Step,
    /// The number of parts of the union that were merged into the filter, in order.
    merged_parts: u8,
    began: Time,
    /// How long the scan took, and when the dropping began.
    scan_time: Duration,
    drop_began: Time,
    last_heard: Time,
}

impl Files {
    /// Returns whether this board can vouch for the extents in use under this roster.
    pub(super) fn may_take_part(&self, cx: &Context, roster: PlacementDigest) -> bool {
        cx.phase == Phase::Joined
            && cx.placement_digest() == roster
            && cx
                .roster
                .as_ref()
                .is_some_and(|it| it.is_settled() && it.has(&cx.me))
            && !(cx.is_behind() || cx.is_resyncing || cx.is_rejoining() || cx.is_discarding)
            && !cx.data.holds_blocks
            && self.awaited.active(cx).next().is_none()
    }

    /// Returns the scan of a leader's cycle, if it still has its filter.
    fn scan(&mut self, cx: &Context, leader: &Id, cycle: u64) -> Option<&mut Scan> {
        let scan = self
            .scans
            .get_mut(leader)
            .filter(|scan| scan.cycle == cycle);
        scan.filter(|_| cx.files.filters.contains_key(leader))
    }

    pub(super) fn begin_scan(
        &mut self,
        cx: &mut Context,
        (leader, cycle): (Id, u64),
        roster: PlacementDigest,
        parts: u8,
    ) {
        if let Some(scan) = self.scan(cx, &leader, cycle) {
            scan.last_heard = cx.now.time;
            if matches!(scan.step, Step::Scanned) {
                self.send(cx, leader, FileMessage::Scanned(cycle));
            }
            return;
        }
        let is_dropping = |scan: &Scan| matches!(scan.step, Step::Dropping(_));
        if self.scans.get(&leader).is_some_and(is_dropping) {
            // The leader repeats its request.
            return;
        }
        self.end_scan(cx, &leader);
        let fits = (1..=ExtentFilter::PARTS_MAX).contains(&parts);
        if !fits || self.scans.len() >= SCANS_MAX || !self.may_take_part(cx, roster) {
            self.send_awaited(cx, leader);
            return self.send(cx, leader, FileMessage::Abort(cycle));
        }
        let scan = Scan {
            cycle,
            roster,
            step: Step::Flushing,
            merged_parts: 0,
            began: cx.now.time,
            scan_time: Duration::ZERO,
            drop_began: cx.now.time,
            last_heard: cx.now.time,
        };
        self.scans.insert(leader, scan);
        cx.files
            .filters
            .insert(leader, ExtentFilter::with_parts(cycle, parts));
        // An empty batch writes nothing, and is answered after those that the filter has missed.
        cx.store(Batch::default(), StorePurpose::Scan { leader, cycle });
        self.tick_soon(cx);
    }

    /// Continues after the flush, or after a page of blocks was dropped.
    pub(in crate::board) fn on_scan_stored(
        &mut self,
        cx: &mut Context,
        (leader, cycle): (Id, u64),
        is_stored: bool,
    ) {
        let Some(scan) = self.scan(cx, &leader, cycle).filter(|_| is_stored) else {
            return self.fail_scan(cx, leader, cycle);
        };
        match &mut scan.step {
            Step::Flushing => {
                scan.step = Step::Scanning(0);
                load_records(cx, (leader, cycle), LETTERS[0], None);
            }
            Step::Dropping(next) => match next.take() {
                Some(after) => load_blocks(cx, (leader, cycle), after),
                None => {
                    let began = scan.began;
                    let read_time = scan.scan_time + cx.now.time.since(scan.drop_began);
                    self.trigger.complete(cx, began, read_time);
                    self.end_scan(cx, &leader);
                }
            },
            Step::Scanning(_) | Step::Scanned => {}
        }
    }

    /// Handles a page of records or of blocks.
    pub(in crate::board) fn on_scan_loaded(
        &mut self,
        cx: &mut Context,
        (leader, cycle): (Id, u64),
        result: Result<Loaded, StoreError>,
    ) {
        let Some(scan) = self.scan(cx, &leader, cycle) else {
            return self.fail_scan(cx, leader, cycle);
        };
        match (&mut scan.step, result) {
            (Step::Scanning(letter), Ok(Loaded::Page { items, next })) => {
                let is_live = LETTERS[*letter] != ASIDE;
                for item in &items {
                    if is_live || !cx.data.keeps_blocks_apart {
                        cx.files.note_item(&item.key, item.record.value.as_ref());
                    }
                }
                *letter += usize::from(next.is_none());
                match LETTERS.get(*letter) {
                    Some(letter) => load_records(cx, (leader, cycle), letter, next),
                    None => {
                        scan.step = Step::Scanned;
                        scan.scan_time = cx.now.time.since(scan.began);
                        self.send(cx, leader, FileMessage::Scanned(cycle));
                    }
                }
                if is_live {
                    self.expire_uploads(cx, items);
                }
            }
            (Step::Dropping(after), Ok(Loaded::Heads { heads, next })) => {
                *after = next;
                scan.last_heard = cx.now.time;
                let in_use = cx.files.filters.get(&leader);
                let is_unused = |key: &Key| {
                    key::extent_of(key)
                        .zip(in_use)
                        .is_some_and(|(it, all)| !all.may_contain(it))
                };
                // No record on any member refers to these extents, nor can one arrive (`cycle`).
                let unused = heads.into_iter().filter(|(key, _)| is_unused(key));
                let changes = unused.map(|(key, head)| Change::Drop {
                    key,
                    version: head.version,
                });
                let batch = Batch::new(changes.collect());
                cx.counters
                    .count_many("blocks_freed", batch.changes.len() as u64);
                cx.store(batch, StorePurpose::Scan { leader, cycle });
            }
            _ => self.fail_scan(cx, leader, cycle),
        }
    }

    /// Removes the old uploads and parts among `items` of which this board is the primary.
    fn expire_uploads(&mut self, cx: &mut Context, items: Vec<Item>) {
        let (Some(view), Some(now_ms)) = (cx.view(), cx.median_ms()) else {
            return;
        };
        let is_expired = |Item { key, record }: &Item| {
            let age = Duration::from_millis(now_ms.saturating_sub(record.version.stamp.wall_ms()));
            age > UPLOAD_AGE_MAX
                && record.value.is_some()
                && key::rest(key, key::UPLOADS)
                    .or(key::rest(key, key::PARTS))
                    .is_some()
                && view.target(&key.point()).first() == Some(&cx.me)
        };
        let expired = items.into_iter().filter(is_expired);
        let expired: Vec<_> = expired
            .map(|item| (item.key, item.record.version))
            .collect();
        if !expired.is_empty() {
            cx.notify(Notice::UploadsExpired(expired));
            self.note_garbage(cx);
        }
    }

    pub(super) fn send_filter(&mut self, cx: &mut Context, (leader, cycle): (Id, u64), part: u8) {
        let scan = self.scan(cx, &leader, cycle);
        let roster = scan
            .filter(|it| matches!(it.step, Step::Scanned))
            .map(|it| it.roster);
        let filter = cx.files.filters.get(&leader);
        match (
            roster,
            filter.and_then(|it| Some((it.parts(), it.part(part)?))),
        ) {
            (Some(roster), Some((parts, bits))) if self.may_take_part(cx, roster) => {
                self.send_step(cx, leader, (cycle, parts), FreeingStep::InUse(part, bits));
            }
            _ => self.fail_scan(cx, leader, cycle),
        }
    }

    /// Merges a part of the union of all filters. After the last one, begins to drop blocks.
    pub(super) fn on_union(
        &mut self,
        cx: &mut Context,
        (leader, cycle): (Id, u64),
        part: u8,
        bits: &[u8],
    ) {
        if let Some(scan) = self.scan(cx, &leader, cycle)
            && matches!(scan.step, Step::Scanned)
            && scan.merged_parts == part
            && let Some(filter) = cx.files.filters.get_mut(&leader)
            && filter.merge_part(part, bits)
        {
            (scan.merged_parts, scan.last_heard) = (part + 1, cx.now.time);
            if scan.merged_parts == filter.parts() {
                (scan.step, scan.drop_began) = (Step::Dropping(None), cx.now.time);
                cx.files.is_freeing = true;
                load_blocks(cx, (leader, cycle), key::before(key::BLOCKS));
            }
        } else {
            self.note_garbage(cx);
        }
    }

    pub(super) fn tick_scans(&mut self, cx: &mut Context) {
        let is_over = |(leader, scan): &(&Id, &Scan)| {
            !cx.files.filters.contains_key(*leader)
                || cx.now.time.since(scan.last_heard) > delay(cx) + SILENCE_MAX
        };
        let over = self.scans.iter().filter(is_over);
        for (leader, cycle) in Vec::from_iter(over.map(|(leader, scan)| (*leader, scan.cycle))) {
            self.fail_scan(cx, leader, cycle);
        }
    }

    /// Ends this board's share in a cycle, and tells the leader. A later cycle does the work.
    fn fail_scan(&mut self, cx: &mut Context, leader: Id, cycle: u64) {
        if self
            .scans
            .get(&leader)
            .is_some_and(|scan| scan.cycle == cycle)
        {
            self.end_scan(cx, &leader);
            self.note_garbage(cx);
        }
        self.send(cx, leader, FileMessage::Abort(cycle));
    }

    pub(super) fn end_scan(&mut self, cx: &mut Context, leader: &Id) {
        self.scans.remove(leader);
        cx.files.filters.remove(leader);
        let is_dropping = |scan: &Scan| matches!(scan.step, Step::Dropping(_));
        cx.files.is_freeing = self.scans.values().any(is_dropping);
    }
}

fn load_records(cx: &mut Context, (leader, cycle): (Id, u64), letter: &str, after: Option<Key>) {
    let load = match letter {
        ASIDE => Load::Aside {
            after: after.or_else(|| Some(key::before(key::BUCKETS))),
            items_max: limit::PAGE_ITEMS_MAX,
        },
        _ => Load::Page {
            after: after.or_else(|| Some(key::before(letter))),
            prefix: letter.to_owned(),
            which: ItemFilter::Own,
            items_max: limit::PAGE_ITEMS_MAX,
            bytes_max: limit::PAGE_BYTES_MAX,
        },
    };
    cx.load(load, LoadPurpose::Scan { leader, cycle });
}

fn load_blocks(cx: &mut Context, (leader, cycle): (Id, u64), after: Key) {
    let load = Load::Heads {
        after: Some(after),
        prefix: key::BLOCKS.to_owned(),
        which: ItemFilter::Own,
        items_max: PAGE_BLOCKS,
        whole_max: 0,
    };
    cx.load(load, LoadPurpose::Scan { leader, cycle });
}
