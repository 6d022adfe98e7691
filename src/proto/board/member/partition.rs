//! A board that was cut off has both new writes and outdated items. For example, its cable is loose
//! for a day, while it stores a reading and the others remove a key. Only the reading may spread.
//!
//! This module tracks partitions from other members, and rejoins the ring after a removal.
//!
//! While all members are online and all replicas are confirmed, the ring has every item that this
//! board has, and nothing is recorded. When members go offline, the board records which and since
//! when. This partition record is stored with the roster, and is cleared once each of those members
//! has confirmed all local items. A starting board counts as partitioned from all others since its
//! last commit.
//!
//! The record determines what this board may offer if it was removed meanwhile: only writes that
//! are newer than its last complete sync and were made on its side of the partition. The ring may
//! have removed any other item and collected the tombstone.
//!
//! ```text
//! member ──learns of its removal──▶ Offering ──enough replicas confirm──▶ Discarding
//!    ▲                                                                        │ store is empty
//!    ╰──────────────── joins as new ◀── sends a join request ◀────────────────╯
//! ```
//!
//! A second record, held in memory, distinguishes the writes of the two sides of a partition. A key
//! that was written on both sides is reported as a conflict: the later write wins, and the event
//! names the other.

use std::collections::BTreeMap;

use super::*;
use crate::board::context::{PartitionRecord, Rejoin};
use roundel_base::item::Key;
use roundel_base::merge;
use roundel_base::version::{Stamp, Version};

/// Writes up to this long before a member was detected as offline may not have reached it.
const DETECTION_DELAY: Duration = Duration::from_secs(5);
/// Maximum number of conflicts remembered so that each is reported only once.
const CONFLICTS_MAX: usize = 1_024;

/// The range of timestamps in which a board could write without this one.
#[derive(Debug)]
struct PartitionSpan {
    since: Stamp,
    until: Stamp,
}

/// In-memory state about current and past partitions.
#[derive(Debug, Default)]
pub(super) struct PartitionState {
    /// Boards that have not yet confirmed all writes made during the partition.
    pub(super) unconfirmed: BTreeSet<Id>,
    spans: BTreeMap<Id, PartitionSpan>,
    conflicts: BTreeSet<(Key, Stamp)>,
}

impl PartitionState {
    /// Returns whether a board has yet to confirm the writes made while it was unreachable.
    pub(in crate::board) fn is_unconfirmed(&self, id: &Id) -> bool {
        self.unconfirmed.contains(id)
    }
}

impl Member {
    /// Restores the partition record that follows the stored roster. Older releases stored none.
    pub(in crate::board) fn restore_partition(&mut self, cx: &mut Context, bytes: &[u8]) {
        cx.partition = postcard::from_bytes(bytes).unwrap_or_default();
        let from = cx
            .partition
            .iter()
            .flat_map(|partition| partition.from.clone());
        self.membership.partition.unconfirmed = from.collect();
    }

    /// Records a partition from all members at startup, because new writes are made without them.
    pub(in crate::board) fn partition_at_start(&mut self, cx: &mut Context) {
        let others: BTreeSet<Id> = cx.member_ids().into_iter().collect();
        let since = cx.clock.high_water();
        self.record_partition(cx, others, since);
    }

    /// Records that a member went offline.
    pub(in crate::board) fn partition_from(&mut self, cx: &mut Context, id: Id) {
        let high_water = cx.clock.high_water();
        // A wall clock that is behind the issued timestamps does not show when they were issued.
        let wall_ms = cx.now.wall.0.max(high_water.wall_ms());
        let unnoticed = DETECTION_DELAY.as_millis() as u64;
        let since = high_water.min(Stamp::new(wall_ms.saturating_sub(unnoticed), 0));
        let offline = cx.offline_members().into_iter();
        let mut from: BTreeSet<Id> = offline.filter(|id| !cx.is_storage_member(id)).collect();
        from.insert(id);
        if self.record_partition(cx, from, since) {
            self.persist_roster(cx);
        }
        let since = Stamp::new(wall_ms, 0).max(high_water);
        self.record_span(cx, id, since, Stamp(u64::MAX));
    }

    /// Records that this board comes from another ring, so that this ring has seen none of its
    /// items.
    pub(in crate::board) fn partition_from_ring(&mut self, cx: &mut Context, members: Vec<Id>) {
        if self.record_partition(cx, members.into_iter().collect(), Stamp(0)) {
            self.persist_roster(cx);
        }
    }

    /// Adds boards to the partition record, and returns whether it changed. Diskless boards confirm
    /// nothing, so they alone start no partition. They are still recorded, because the writes that
    /// they coordinate belong to their side.
    fn record_partition(&mut self, cx: &mut Context, mut from: BTreeSet<Id>, since: Stamp) -> bool {
        from.remove(&cx.me);
        let storage_members = from.iter().filter(|id| cx.is_storage_member(id));
        let storage_members: Vec<Id> = storage_members.copied().collect();
        let begins = cx.partition.is_none();
        if cx.is_diskless() || from.is_empty() || (begins && storage_members.is_empty()) {
            return false;
        }
        self.membership
            .partition
            .unconfirmed
            .extend(storage_members);
        let record = cx.partition.get_or_insert_with(|| PartitionRecord {
            since: since.0,
            from: BTreeSet::new(),
        });
        let before = (record.since, record.from.len());
        record.since = record.since.min(since.0);
        record.from.extend(from);
        before != (record.since, record.from.len()) || before.1 == 0
    }

    /// Ends the partition from a member that is online again. Its later writes see this side's
    /// writes.
    pub(in crate::board) fn end_partition_span(&mut self, cx: &mut Context, id: &Id) {
        let until = Stamp::new(cx.now.wall.0, u16::MAX).max(cx.clock.high_water());
        if let Some(span) = self.membership.partition.spans.get_mut(id) {
            span.until = span.until.min(until);
        }
    }

    /// Records that these boards have confirmed all local items that they should hold.
    pub(in crate::board) fn on_handoff_confirmed(&mut self, cx: &mut Context, by: &BTreeSet<Id>) {
        self.membership.resyncing.retain(|id| !by.contains(id));
        let partition = &mut self.membership.partition;
        partition.unconfirmed.retain(|id| !by.contains(id));
        self.clear_partition(cx);
    }

    /// Clears the partition record once the members have confirmed all local items.
    pub(in crate::board) fn clear_partition(&mut self, cx: &mut Context) {
        if cx.partition.is_none() || cx.is_rejoining() || cx.pair.written_without.is_some() {
            return;
        }
        let members: BTreeSet<Id> = cx.member_ids().into_iter().collect();
        let partition = &mut self.membership.partition;
        partition.unconfirmed.retain(|id| members.contains(id));
        let all_confirmed = partition.unconfirmed.is_empty() && cx.items_waiting == 0;
        if all_confirmed && !cx.is_behind() && cx.offline_storage_peers().is_empty() {
            cx.partition = None;
            self.persist_roster(cx);
        }
    }

    /// Advances a removed board through the [`Rejoin`] states, and then requests to join as a new
    /// member.
    pub(in crate::board) fn advance_rejoin(&mut self, cx: &mut Context) {
        if cx.rejoin != Rejoin::Discarding && self.reinstate(cx) {
            return;
        }
        match cx.rejoin {
            Rejoin::No => {
                cx.counters.count("returns");
                if cx.is_diskless() {
                    // A diskless board has nothing to offer.
                    cx.rejoin = Rejoin::Discarding;
                    cx.discard(AsideReason::Removed);
                    cx.rearm(cx.now.time, Timer::Bootstrap);
                    return;
                }
                cx.rejoin = Rejoin::Offering;
                cx.notify(Notice::HandoffAborted);
                cx.notify(Notice::HandoffUrgent);
            }
            Rejoin::Offering => {}
            Rejoin::Discarding if cx.is_discarding => {
                cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
            }
            Rejoin::Discarding => {
                let roster = cx.roster.as_ref();
                let belongs = |id: &Id| roster.is_some_and(|roster| roster.has(id));
                let sponsor = cx.linked_peers().into_iter().filter(belongs).min();
                if let Some(sponsor) = sponsor {
                    self.request_join(cx, &sponsor);
                }
                cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
            }
        }
    }

    /// Makes this board a member again if the last ones have removed each other. Returns whether it
    /// did.
    fn reinstate(&mut self, cx: &mut Context) -> bool {
        let mine = cx
            .roster_entry(&cx.me)
            .filter(|it| it.standing == Standing::Forgotten);
        let Some(generation) = mine.map(|it| it.generation + 1) else {
            return false;
        };
        let (id, standing) = (cx.me, Standing::Member);
        if cx.is_partial() || cx.view().is_some() {
            return false;
        }
        // The other board has declared this identity down.
        self.reset_detector(cx, cx.detector.me().renewal + 1);
        self.contact_changed(cx);
        self.change_entry(
            cx,
            Entry {
                id,
                generation,
                standing,
            },
        );
        for peer in cx.linked_peers() {
            cx.push_roster(&peer, CallPurpose::Exchange);
        }
        true
    }

    /// Ends the rejoin, if any, now that this board is a member.
    pub(in crate::board) fn end_rejoin(&mut self, cx: &mut Context) {
        if cx.is_rejoining() {
            cx.rejoin = Rejoin::No;
            cx.partition = None;
            self.membership.partition.unconfirmed.clear();
        }
    }

    /// Handles a stored roster in which this board is removed. The board first offers the writes
    /// that the ring cannot have seen, and sets the rest aside.
    pub(in crate::board) fn start_as_removed(&mut self, cx: &mut Context) {
        match cx.partition.is_some() || (cx.view().is_none() && !cx.data.awaits_ring) {
            true => {
                cx.phase = Phase::Joined;
                self.apply_own_standing(cx);
            }
            false => cx.discard(AsideReason::Removed),
        }
    }

    /// Records that these boards, which come from another ring, could write without this one until
    /// now.
    pub(in crate::board) fn note_merged_boards(&mut self, cx: &mut Context, boards: &[Id]) {
        let until = Stamp::new(cx.now.wall.0, u16::MAX).max(cx.clock.high_water());
        for id in boards {
            self.record_span(cx, *id, Stamp(0), until);
        }
    }

    fn record_span(&mut self, cx: &mut Context, id: Id, since: Stamp, until: Stamp) {
        let spans = &mut self.membership.partition.spans;
        if id != cx.me && (spans.len() < limit::ROSTER_MAX * 2 || spans.contains_key(&id)) {
            spans.insert(id, PartitionSpan { since, until });
        }
    }

    /// Reports a conflict if the two versions were written on opposite sides during a partition, so
    /// that neither writer can have seen the other's.
    pub(in crate::board) fn check_conflict(
        &mut self,
        cx: &mut Context,
        key: &Key,
        a: Version,
        b: Version,
    ) {
        let Some((kept, lost)) = winner_and_loser(a, b) else {
            return;
        };
        let spans = &self.membership.partition.spans;
        let within =
            |span: &PartitionSpan, v: &Version| v.stamp > span.since && v.stamp <= span.until;
        let partition = |v: &Version| {
            let writer = spans.iter().find(|(id, _)| merge::is_written_by(v, id));
            writer.map(|(_, span)| span).filter(|span| within(span, v))
        };
        let is_conflict = match (partition(&a), partition(&b)) {
            (Some(span), None) => within(span, &b),
            (None, Some(span)) => within(span, &a),
            _ => false,
        };
        if !is_conflict {
            return;
        }

        let conflicts = &mut self.membership.partition.conflicts;
        if conflicts.len() >= CONFLICTS_MAX {
            conflicts.pop_first();
        }
        if let Some(shown) = roundel_base::object::key::shown_in_conflict(key)
            && conflicts.insert((key.clone(), lost.stamp))
        {
            cx.counters.count("conflicts");
            let key = shown;
            cx.out.events.push_back(Event::Conflict { key, kept, lost });
        }
    }
}

/// Returns which of two versions is shown once they meet, and which is not. `None` if they merge.
fn winner_and_loser(a: Version, b: Version) -> Option<(Version, Version)> {
    let is_first = match (merge::kind_of(&a), merge::kind_of(&b)) {
        (Some(one), Some(other)) if one == other => return None,
        (Some(one), Some(other)) => one > other,
        (None, _) => merge::includes(&a, &b),
        (Some(_), None) => !merge::includes(&b, &a),
    };
    Some(if is_first { (a, b) } else { (b, a) })
}
