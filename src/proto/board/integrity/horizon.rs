//! Once a tombstone is collected, a removed record looks like one that never arrived. For example,
//! B returns with a key from Monday that A lacks. If A had received all of B's records up to
//! Tuesday, the key was removed.
//!
//! Sync horizons: for each other board, the timestamp up to which this one has received its
//! records. A replica that lacks a record below its horizon is a *witness* of its removal.
//!
//! | Event | This board's horizon for X |
//! |---|---|
//! | X confirms that it has sent everything, or joins as a new board | [`IN_SYNC`] |
//! | X goes offline or leaves; either restarts; this board fails a write | the newest timestamp |
//! | a board with a later horizon for X has sent everything | that horizon |
//! | this board's store is damaged | none |
//!
//! The witness keeps the horizon, because the store of a damaged board cannot be trusted to. A
//! board confirms nothing while it has undecided records, so horizons never pass over those.
//!
//! Two stores can have the same board's identity, for example a card and its clone. A's horizon for
//! B may come from the clone, and then says nothing about the records of the original. So B trusts
//! it only for the records of which its own store has seen A's confirmation.
//!
//! Only a witness proves a removal. Any other replica that lacks a record may be blank or behind.

use super::{Integrity, replica_count};
use crate::board::context::{AsideReason, Context, Phase};
use roundel_base::id::Id;
use roundel_base::integrity::{Finding, Probe};
use roundel_base::limit;
use roundel_base::member::{Contact, Entry, Standing};
use roundel_base::version::Stamp;

/// The horizon for a board whose writes this one currently receives.
pub(super) const IN_SYNC: Stamp = Stamp(u64::MAX);
/// Stands for no horizon, which only that board itself can replace.
pub(super) const VOID: Stamp = Stamp(1);
/// Horizons that are kept. The oldest make room.
const HORIZONS_MAX: usize = 2 * limit::ROSTER_MAX;

/// What a peer can say about the records that this board had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Testimony {
    /// It is offline, or has not reported.
    Unknown,
    /// It is no witness.
    Nothing,
    /// It has received them up to this timestamp.
    Until(Stamp),
}

impl Testimony {
    pub(super) fn covers(self, stamp: Stamp) -> bool {
        matches!(self, Testimony::Until(horizon) if stamp <= horizon)
    }
}

impl Integrity {
    /// Ends the horizon for a board that has gone offline.
    pub(super) fn end_horizon(&mut self, cx: &mut Context, id: &Id) {
        if self.ledger.horizons.get(id) == Some(&IN_SYNC) {
            self.ledger.horizons.insert(*id, cx.clock.high_water());
            self.save(cx);
        }
    }

    /// Ends the horizon for a board that is linked in another incarnation, before its clock is
    /// adopted. It may be a clone, with records that the earlier one never had.
    pub(in crate::board) fn on_link(&mut self, cx: &mut Context, peer: &Contact) {
        self.linked_lives.retain(|id, _| cx.is_member(id));
        let earlier = self.linked_lives.insert(peer.id, peer.life);
        if earlier.is_some_and(|life| life != peer.life) {
            self.end_horizon(cx, &peer.id);
        }
    }

    /// Ends every open horizon at `stamp`. Returns whether there was one.
    pub(super) fn end_all_horizons(&mut self, stamp: Stamp) -> bool {
        let mut has_changed = false;
        for horizon in self.ledger.horizons.values_mut() {
            if *horizon == IN_SYNC {
                (*horizon, has_changed) = (stamp, true);
            }
        }
        has_changed
    }

    /// Handles a batch that the store refused. `stamp` is that of its item, if it had one.
    pub(in crate::board) fn on_store_failed(&mut self, cx: &mut Context, stamp: Option<Stamp>) {
        if cx.is_diskless() {
            return;
        }
        if stamp.is_some_and(|it| self.end_all_horizons(Stamp(it.0.saturating_sub(1)))) {
            self.synced_since_start.clear();
            self.save(cx);
            self.broadcast(cx);
        }
        self.probe(cx, Probe::Space);
    }

    pub(super) fn on_entry_changed(&mut self, cx: &mut Context, entry: &Entry) {
        let is_known = self.ledger.horizons.contains_key(&entry.id);
        self.note_departure(cx, entry, is_known);
        let (own, ledger) = (cx.standing_of(&cx.me), &mut self.ledger);
        match entry.standing {
            _ if entry.id == cx.me || cx.is_partial() => return,
            // A board that was never in a ring brings no records.
            Standing::Joining if entry.generation == 1 && !cx.is_behind() => {
                ledger.horizons.insert(entry.id, IN_SYNC);
                self.synced_since_start.insert(entry.id);
            }
            // A board leaves only once every replica has confirmed its records.
            Standing::Left if is_known && own == Some(Standing::Member) && !cx.is_behind() => {
                let now = Stamp::new(cx.now.wall.0, 0).max(cx.clock.high_water());
                ledger.horizons.insert(entry.id, now);
            }
            Standing::Forgotten => {
                let is_undecided = own == Some(Standing::Member) && ledger.undecided.is_some();
                if own == Some(Standing::Forgotten) || is_undecided {
                    ledger.removed_meanwhile.insert(entry.id);
                }
                self.end_horizon(cx, &entry.id);
                self.note_removal(cx, entry.id);
                self.audit.request(cx);
            }
            Standing::Left => self.end_horizon(cx, &entry.id),
            _ => return,
        }
        self.save_soon(cx);
    }

    /// Returns whether a peer that has all of this board's items has everything that it ever had.
    pub(super) fn may_announce_sync(&self, cx: &Context) -> bool {
        let ledger = &self.ledger;
        ledger.undecided.is_none() && ledger.unrepaired.is_none() && !cx.is_rejoining()
    }

    /// Tells a peer that it has all of this board's items.
    pub(super) fn announce_sync(&mut self, cx: &mut Context, to: Id) {
        if cx.is_partial() {
            return;
        }
        let mut report = self.report_for(cx, &to);
        if self.may_announce_sync(cx) && !cx.data.withholds_blocks {
            // In a larger ring the peer has only part of this board's items, and hears from each
            // member itself.
            let (is_whole, newest) = (cx.is_fully_replicated(), cx.clock.high_water());
            let horizons = self.ledger.horizons.iter();
            let shared = horizons.filter(|(id, _)| is_whole || !cx.is_member(id));
            let ended = |stamp: Stamp| if stamp == IN_SYNC { newest } else { stamp };
            report.synced = Some(shared.map(|(id, stamp)| (*id, ended(*stamp))).collect());
        }
        self.send_report(cx, to, report);
    }

    /// Handles a peer's confirmation that this board has all of its records.
    pub(super) fn on_synced(&mut self, cx: &mut Context, from: Id, inherited: Vec<(Id, Stamp)>) {
        // A confirmation that does not follow this board's own request may predate its restart.
        let is_current = cx.is_online(&from) && !cx.unsynced.contains(&from) && !cx.data.has_failed;
        if !is_current || cx.phase != Phase::Joined || cx.is_partial() || cx.is_discarding {
            return;
        }
        let horizons = &mut self.ledger.horizons;
        for (id, stamp) in inherited.into_iter().take(HORIZONS_MAX) {
            let is_later = horizons
                .get(&id)
                .is_none_or(|it| *it != VOID && *it < stamp);
            if id != cx.me && ![VOID, IN_SYNC].contains(&stamp) && is_later {
                horizons.insert(id, stamp);
            }
        }
        let is_news = horizons.insert(from, IN_SYNC) != Some(IN_SYNC);
        while horizons.len() > HORIZONS_MAX
            && let Some((&oldest, _)) = horizons.iter().min_by_key(|(_, stamp)| **stamp)
        {
            horizons.remove(&oldest);
            self.synced_since_start.remove(&oldest);
        }
        self.synced_since_start.insert(from);
        self.save_soon(cx);
        if is_news {
            self.send_report(cx, from, self.report_for(cx, &from));
        }
    }

    /// Returns whether a peer has reported that it receives all of this board's writes.
    pub(super) fn is_known_in_sync(&self, cx: &Context, id: &Id) -> bool {
        let report = self.reports.current(cx, id);
        report.is_some_and(|it| it.horizon == Some(IN_SYNC))
    }

    /// Returns whether this board is in the ring of its origin.
    pub(super) fn is_at_origin(&self, cx: &Context) -> bool {
        let origin = self.ledger.origin.as_ref();
        origin.is_some_and(|it| cx.is_own_ring(&it.ring))
    }

    fn is_new_here(&self, cx: &Context) -> bool {
        cx.roster_entry(&cx.me).is_none_or(|it| it.generation <= 1) && !self.is_at_origin(cx)
    }

    /// Remembers an admission as a new board, which a later merge of rings would hide.
    pub(super) fn note_admission(&mut self, cx: &mut Context) {
        let needs_witness = self.ledger.undecided.is_some() || self.ledger.unrepaired.is_some();
        if needs_witness && cx.phase == Phase::Joined && self.is_new_here(cx) {
            self.ledger.was_taken_for_new = true;
            self.ledger.is_only_rolled_back = false;
            self.save(cx);
        }
    }

    /// Returns what a peer can say about the records that this board had in its origin.
    pub(super) fn testimony(&self, cx: &Context, id: &Id) -> Testimony {
        let mut known = self.ledger.origin.iter().flat_map(|it| &it.members);
        match self.ledger.was_taken_for_new && !known.any(|it| it.id == *id) {
            true => Testimony::Nothing,
            false => self.testimony_on_last_store(cx, id),
        }
    }

    /// Returns what a peer can say about the last store that it met with this board's identity.
    pub(super) fn testimony_on_last_store(&self, cx: &Context, id: &Id) -> Testimony {
        if self.is_new_here(cx) {
            return Testimony::Nothing;
        } else if !cx.is_online(id) {
            return Testimony::Unknown;
        } else if cx.is_partial() {
            // Neighbours change too often for horizons.
            return Testimony::Until(IN_SYNC);
        }
        let horizon = match self.reports.current(cx, id) {
            Some(report) => report.horizon.filter(|_| !report.is_undecided),
            None => return Testimony::Unknown,
        };
        horizon.map_or(Testimony::Nothing, Testimony::Until)
    }

    /// Returns what a peer can say about the records that are set aside.
    pub(super) fn testimony_on_aside(&self, cx: &Context, id: &Id) -> Testimony {
        let (says, confirmed) = match self.ledger.taken_from {
            Some((board, until)) if board == cx.me => (self.testimony(cx, id), Some(until)),
            Some((board, until)) => (self.inherited_testimony(cx, id, &board), Some(until)),
            None => (self.testimony(cx, id), self.confirmed_by(cx, id)),
        };
        match (says, confirmed) {
            (Testimony::Until(horizon), Some(until)) => Testimony::Until(horizon.min(until)),
            _ => says,
        }
    }

    /// Returns the timestamp after which this store was cut off from a peer, if it was.
    fn confirmed_by(&self, cx: &Context, id: &Id) -> Option<Stamp> {
        let origin = self.ledger.origin.as_ref().filter(|_| !cx.is_partial())?;
        let partition = origin.partition.as_ref()?;
        let was_linked =
            origin.members.iter().any(|it| it.id == *id) && !partition.from.contains(id);
        // In the other cases this very store has just handed over its records.
        let is_damaged =
            self.ledger.undecided == Some(AsideReason::Damaged) || self.ledger.unrepaired.is_some();
        (is_damaged && !was_linked).then_some(Stamp(partition.since))
    }

    /// Returns the horizon for a third board that came with a peer's items.
    fn inherited_testimony(&self, cx: &Context, id: &Id, board: &Id) -> Testimony {
        let horizon = self
            .ledger
            .horizons
            .get(board)
            .filter(|_| cx.is_fully_replicated());
        // The horizon may be that of a clone. Only another member has confirmed this very store.
        let mut members = self.ledger.origin.iter().flat_map(|it| &it.members);
        let has_confirmed = members.any(|it| it.id != *board && cx.is_online(&it.id));
        match horizon.filter(|_| has_confirmed) {
            _ if !cx.is_online(id) => Testimony::Unknown,
            Some(until) => Testimony::Until(*until),
            None => Testimony::Nothing,
        }
    }

    /// Returns the time up to which the online boards have every write of the ring, if some storage
    /// member is offline and they have a complete replica of everything.
    pub(super) fn survivor_ms(&self, cx: &Context) -> Option<u64> {
        let offline = cx.offline_storage_peers();
        let is_repairing = |it: &(Id, Finding)| {
            matches!(
                it.1,
                Finding::Repairing | Finding::Undecided | Finding::DiskFailed(_)
            )
        };
        let has_every_range = !cx.is_partial()
            && offline.len() < replica_count(cx)
            && !self.all_findings(cx).iter().any(is_repairing);
        let is_complete = cx.phase == Phase::Joined
            && cx.standing_of(&cx.me) == Some(Standing::Member)
            && (cx.is_fully_replicated() || has_every_range)
            && self.may_announce_sync(cx)
            && !cx.is_resyncing;
        let oldest = offline.iter().map(|id| self.ledger.horizons.get(id)).min();
        let oldest = *oldest.flatten().filter(|it| is_complete && **it != VOID)?;
        Some(oldest.min(cx.clock.high_water()).wall_ms())
    }
}
