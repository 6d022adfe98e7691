//! Being apart from other members, and coming back after it.
//!
//! While every member is there and every copy is confirmed there is nothing to remember: whatever
//! this board holds the ring holds too. When members go missing the board notes since when, and
//! who; the note is on flash with the roster, and is cleared once everything here has been
//! confirmed by each of them. A board that starts has been apart from all since its last commit.
//!
//! The note answers one question: this board was given up or forgotten meanwhile, what may it
//! offer? Only writes newer than its last complete sync, and of those only the ones drawn on its
//! own side; the others are the ring's business, which may have removed them and forgotten that.
//!
//! ```text
//! member ──hears it was struck off──▶ Offering ──enough copies confirm──▶ Discarding
//!    ▲                                                                       │ store is empty
//!    ╰──────────────────── joins anew ◀── asks a member ◀────────────────────╯
//! ```
//!
//! A second note, in memory, tells writes of both sides of a split apart, so that a key written on
//! both is reported as a conflict: the later stands, the other is named.

use super::*;
use crate::board::context::{Apart, Returning};
use roundel_base::item::Key;
use roundel_base::table::Table;
use roundel_base::version::{Stamp, Version};

/// Writes up to this long before members were found missing may not have reached them.
const UNNOTICED_TIME: Duration = Duration::from_secs(5);
/// Conflicts that are remembered, so that each is told once.
const CONFLICTS_MAX: usize = 1_024;

/// When a board could write without this one, by stamp.
#[derive(Debug)]
struct Side {
    since: Stamp,
    until: Stamp,
}

/// What a board remembers of having been apart.
#[derive(Debug, Default)]
pub(super) struct Apartness {
    /// Boards that have not yet confirmed everything since.
    pub(super) unconfirmed: BTreeSet<Id>,
    sides: Table<Id, Side>,
    conflicts: BTreeSet<(Key, Stamp)>,
}

impl Apartness {
    /// It has yet to confirm what this board wrote while apart from it.
    pub(in crate::board) fn is_unconfirmed(&self, id: &Id) -> bool {
        self.unconfirmed.contains(id)
    }
}

impl Member {
    /// Reads the note that follows the roster on flash; a roster of a release that had none has
    /// nothing there.
    pub(in crate::board) fn restore_apart(&mut self, cx: &mut Context, bytes: &[u8]) {
        cx.apart = postcard::from_bytes(bytes).unwrap_or_default();
        let from = cx.apart.iter().flat_map(|apart| apart.from.clone());
        self.membership.apart.unconfirmed = from.collect();
    }

    /// This start's first look: writes from here on are made without the others.
    pub(in crate::board) fn apart_at_start(&mut self, cx: &mut Context) {
        let others: BTreeSet<Id> = cx.member_ids().into_iter().collect();
        let since = cx.clock.high_water();
        self.note_apart(cx, others, since);
    }

    /// A member is missing.
    pub(in crate::board) fn apart_from(&mut self, cx: &mut Context, id: Id) {
        let drawn = cx.clock.high_water();
        // A clock that is behind its own stamps says nothing about when they were drawn.
        let wall_ms = cx.now.wall.0.max(drawn.wall_ms());
        let unnoticed = UNNOTICED_TIME.as_millis() as u64;
        let since = drawn.min(Stamp::new(wall_ms.saturating_sub(unnoticed), 0));
        let without_copies = cx.absent_members().into_iter();
        let mut from: BTreeSet<Id> = without_copies.filter(|id| !cx.is_holder(id)).collect();
        from.insert(id);
        if self.note_apart(cx, from, since) {
            self.persist_roster(cx);
        }
        let since = Stamp::new(wall_ms, 0).max(drawn);
        self.note_side(cx, id, since, Stamp(u64::MAX));
    }

    /// This board comes from another ring: all it holds is news to this one.
    pub(in crate::board) fn apart_from_ring(&mut self, cx: &mut Context, members: Vec<Id>) {
        if self.note_apart(cx, members.into_iter().collect(), Stamp(0)) {
            self.persist_roster(cx);
        }
    }

    /// Whether that changed the note. Boards without copies confirm nothing, and being apart from
    /// them alone is being apart from nobody; what they write for others on their side is theirs.
    fn note_apart(&mut self, cx: &mut Context, mut from: BTreeSet<Id>, since: Stamp) -> bool {
        from.remove(&cx.me);
        let holders = from.iter().filter(|id| cx.is_holder(id));
        let holders: Vec<Id> = holders.copied().collect();
        let begins = cx.apart.is_none();
        if cx.is_diskless() || from.is_empty() || (begins && holders.is_empty()) {
            return false;
        }
        self.membership.apart.unconfirmed.extend(holders);
        let note = cx.apart.get_or_insert_with(|| Apart {
            since: since.0,
            from: BTreeSet::new(),
        });
        let before = (note.since, note.from.len());
        note.since = note.since.min(since.0);
        note.from.extend(from);
        before != (note.since, note.from.len()) || before.1 == 0
    }

    /// A member is there again: what it writes from here on it writes knowing this side.
    pub(in crate::board) fn together_with(&mut self, cx: &mut Context, id: &Id) {
        let until = Stamp::new(cx.now.wall.0, u16::MAX).max(cx.clock.high_water());
        if let Some(side) = self.membership.apart.sides.get_mut(id) {
            side.until = side.until.min(until);
        }
    }

    /// These boards have confirmed everything they should hold of what is here.
    pub(in crate::board) fn pass_confirmed(&mut self, cx: &mut Context, by: &BTreeSet<Id>) {
        self.membership.doubted.retain(|id| !by.contains(id));
        let apart = &mut self.membership.apart;
        apart.unconfirmed.retain(|id| !by.contains(id));
        self.end_apart(cx);
    }

    /// The note is cleared when nothing here is unknown to any member.
    pub(in crate::board) fn end_apart(&mut self, cx: &mut Context) {
        if cx.apart.is_none() || cx.is_returning() {
            return;
        }
        let members: BTreeSet<Id> = cx.member_ids().into_iter().collect();
        let apart = &mut self.membership.apart;
        apart.unconfirmed.retain(|id| members.contains(id));
        let whole = apart.unconfirmed.is_empty() && cx.items_waiting == 0;
        if whole && !cx.is_behind() && cx.absent_holders().is_empty() {
            cx.apart = None;
            self.persist_roster(cx);
        }
    }

    /// This board was struck off: it goes through [`Returning`] and then asks to join anew.
    pub(in crate::board) fn come_back(&mut self, cx: &mut Context) {
        match cx.returning {
            Returning::No => {
                cx.counters.count("returns");
                if cx.is_diskless() {
                    // It has nothing to offer.
                    cx.returning = Returning::Discarding;
                    cx.discard();
                    cx.rearm(cx.now.time, Timer::Consider);
                    return;
                }
                cx.returning = Returning::Offering;
                cx.notify(Notice::HandoverAbandoned);
                cx.notify(Notice::HandoverHurried);
            }
            Returning::Offering => {}
            Returning::Discarding if cx.is_discarding => {
                cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
            }
            Returning::Discarding => {
                let roster = cx.roster.as_ref();
                let belongs = |id: &Id| roster.is_some_and(|roster| roster.has(id));
                let sponsor = cx.linked_peers().into_iter().filter(belongs).min();
                if let Some(sponsor) = sponsor {
                    self.ask_to_join(cx, &sponsor);
                }
                cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
            }
        }
    }

    /// This board belongs: it has come back, or was never away.
    pub(in crate::board) fn is_back(&mut self, cx: &mut Context) {
        if cx.is_returning() {
            cx.returning = Returning::No;
            cx.apart = None;
            self.membership.apart.unconfirmed.clear();
        }
    }

    /// Struck off as far as the roster on flash says. What the ring cannot know is offered first,
    /// the rest is dropped.
    pub(in crate::board) fn struck_off_at_start(&mut self, cx: &mut Context) {
        match cx.apart {
            Some(_) => {
                cx.phase = Phase::Joined;
                self.own_standing(cx);
            }
            None => cx.discard(),
        }
    }

    /// These boards could write without this one until now, from that stamp on.
    pub(in crate::board) fn note_strangers(&mut self, cx: &mut Context, strangers: &[Id]) {
        let until = Stamp::new(cx.now.wall.0, u16::MAX).max(cx.clock.high_water());
        for id in strangers {
            self.note_side(cx, *id, Stamp(0), until);
        }
    }

    fn note_side(&mut self, cx: &mut Context, id: Id, since: Stamp, until: Stamp) {
        let sides = &mut self.membership.apart.sides;
        if id != cx.me && (sides.len() < limit::ROSTER_MAX * 2 || sides.contains_key(&id)) {
            sides.insert(id, Side { since, until });
        }
    }

    /// Two versions of a key met. They are in conflict when one was drawn on either side of a
    /// split while that lasted, so that neither writer can have known of the other's.
    pub(in crate::board) fn note_versions(
        &mut self,
        cx: &mut Context,
        key: &Key,
        a: Version,
        b: Version,
    ) {
        let sides = &self.membership.apart.sides;
        let within = |side: &Side, v: &Version| v.stamp > side.since && v.stamp <= side.until;
        let apart = |v: &Version| sides.get(&v.node).filter(|side| within(side, v));
        let is_conflict = match (apart(&a), apart(&b)) {
            (Some(side), None) => within(side, &b),
            (None, Some(side)) => within(side, &a),
            _ => false,
        };
        if !is_conflict {
            return;
        }
        let (kept, lost) = (a.max(b), a.min(b));
        let conflicts = &mut self.membership.apart.conflicts;
        if conflicts.len() >= CONFLICTS_MAX {
            conflicts.pop_first();
        }
        if conflicts.insert((key.clone(), lost.stamp)) {
            cx.counters.count("conflicts");
            let key = key.clone();
            cx.out.events.push_back(Event::Conflict { key, kept, lost });
        }
    }
}
