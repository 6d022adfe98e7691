//! A board cannot tell by itself that its store is old, for example after the owner has written
//! last month's image to its card.
//!
//! This module detects a rollback: a board whose SD card was restored from a backup, or that lost
//! the end of its log. Either the others have seen a later start than the board remembers, or it
//! has acknowledged a write with a timestamp that its clock has never reached.
//!
//! The second case is reported as the first: the board is told
//! that its boot count was already seen, with another incarnation.
//!
//! The board's items were current when the backup was made. Keys that were removed since would
//! reappear once their tombstones are collected. So the board is quarantined as soon as it learns
//! of that start (`quarantine.rs`), and peers report it before sending anything else. A board
//! persists its boot count before it sends anything, so unstable power cannot make it forget a
//! start.

use super::*;

/// The damage flag of a store that was rolled back.
const DAMAGE_ROLLBACK: &[u8] = b"it was put back from a copy";

/// Returns whether a damage flag may have been set by the store itself.
pub(in crate::board) fn is_corruption(flag: &[u8]) -> bool {
    flag != DAMAGE_ROLLBACK && flag != DAMAGE_EMPTIED
}

impl Member {
    /// Records that a board has acknowledged storing a write with this timestamp.
    pub(in crate::board) fn note_acknowledged(&mut self, by: &Id, stamp: Stamp) {
        let known = self.membership.acknowledged.entry(*by).or_default();
        *known = stamp.max(*known);
    }

    /// Returns whether a restarted peer has lost a write that it acknowledged, and records that in
    /// the roster.
    pub(in crate::board) fn detect_lost_write(&mut self, cx: &mut Context, hello: &Hello) -> bool {
        let contact = &hello.contact;
        let Some(stamp) = self.membership.acknowledged.get(&contact.id).copied() else {
            return false;
        };
        let seen = cx.roster_contact(&contact.id);
        let Some(life) = seen
            .map(|seen| seen.life)
            .filter(|life| *life != contact.life)
        else {
            return false;
        };
        self.membership.acknowledged.remove(&contact.id);
        // A clock that was far ahead is set back, and its high-water mark with it.
        if hello.high_water >= stamp || cx.is_future(stamp) || !cx.is_storage_member(&contact.id) {
            return false;
        }
        cx.counters.count("writes_forgotten");
        let seen = Contact {
            life,
            ..contact.clone()
        };
        if let Some(roster) = cx.roster.as_mut() {
            roster.note_contact(seen);
        }
        self.persist_roster(cx);
        true
    }

    /// Returns whether a peer has forgotten one of its starts that this board knows of, as happens
    /// when its SD card is restored from a backup.
    pub(in crate::board) fn has_lost_start(&self, cx: &Context, contact: &Contact) -> bool {
        let seen = cx.roster_contact(&contact.id);
        seen.is_some_and(|seen| {
            let is_later = (seen.boot, seen.renewal) >= (contact.boot, contact.renewal);
            seen.life != contact.life && is_later
        })
    }

    /// Returns whether `seen` is a start of this board that it does not remember. At this board's
    /// own address, such a start cannot have been a clone's.
    pub(in crate::board) fn is_forgotten_start(&self, cx: &Context, seen: &Contact) -> bool {
        let is_other = seen.life != cx.settings.life;
        is_other && seen.boot >= self.membership.own_boot && !cx.is_diskless()
    }

    /// Records another board's contact for this one. A later start at another address may belong to
    /// a clone that still runs there. If nothing answers there, this board was rolled back. That
    /// cannot be the case once the ring has listed this incarnation.
    pub(in crate::board) fn note_own_contact(&mut self, cx: &mut Context, seen: &Contact) {
        if seen.life == cx.settings.life {
            self.membership.is_known = true;
            return;
        }
        self.membership.rival_contact = Some(seen.clone());
        if !self.membership.is_known && self.is_forgotten_start(cx, seen) {
            self.membership.seen_elsewhere = Some(seen.clone());
        }
    }

    /// Handles an address at which no clone of this board runs: nothing answers there, or another
    /// board. Returns whether that proves a rollback.
    pub(in crate::board) fn rule_out_clone_at(
        &mut self,
        cx: &mut Context,
        remote: SocketAddr,
    ) -> bool {
        if self.confirm_rollback(cx, remote) {
            return true;
        }
        self.membership.clone_probe.take_if(|at| *at == remote);
        let rival = self
            .membership
            .rival_contact
            .take_if(|it| it.endpoint == remote);
        let known = cx.roster_contact(&cx.me).cloned();
        for clone in known.into_iter().chain(rival) {
            if clone.endpoint == remote && remote != cx.settings.endpoint {
                // The others would keep looking for this board at that address.
                self.supersede_clone(cx, &clone);
            }
        }
        false
    }

    /// Quarantines this board if a later start of it was seen at an address at which nothing
    /// answers. Returns whether it did.
    fn confirm_rollback(&mut self, cx: &mut Context, remote: SocketAddr) -> bool {
        let seen = self
            .membership
            .seen_elsewhere
            .take_if(|it| it.endpoint == remote);
        let belongs = cx.phase == Phase::Joined;
        seen.filter(|_| belongs).is_some_and(|seen| {
            self.enter_quarantine(cx, &seen);
            true
        })
    }

    /// Raises the boot count of a board that is already quarantined and learns of a forgotten
    /// start. Otherwise the others would attribute its messages to the start that they know.
    pub(in crate::board) fn raise_boot_in_quarantine(
        &mut self,
        cx: &mut Context,
        state: &RosterState,
    ) {
        let seen = state.contacts.iter().find(|it| it.id == cx.me);
        let boot = cx.settings.boot;
        if !self.membership.is_quarantined() || seen.is_none() {
            return;
        }
        self.raise_boot_above(cx, seen);
        if cx.settings.boot > boot {
            self.membership.own_boot = cx.settings.boot;
            let contact = cx.my_contact();
            if let Some(roster) = cx.roster.as_mut() {
                roster.note_contact(contact);
            }
        }
    }

    /// Quarantines this board after a rollback. It stays in the roster but serves no requests until
    /// it is empty.
    pub(in crate::board) fn enter_quarantine(&mut self, cx: &mut Context, seen: &Contact) {
        cx.counters.count("starts_forgotten");
        cx.settings.boot = seen.boot + 1;
        self.membership.own_boot = cx.settings.boot;
        self.store_damage_flag(cx, Some(Bytes::from_static(DAMAGE_ROLLBACK)));
        cx.notify(Notice::Data(DataEvent::Damaged));
        cx.notify(Notice::Data(DataEvent::RolledBack));
        cx.notify(Notice::HandoffAborted);
        cx.notify(Notice::DropLinks);
        cx.phase = Phase::Alone;
        self.membership.joining = None;
        cx.pointers = None;
        self.reset_detector(cx, 0);
        let contact = cx.my_contact();
        if let Some(roster) = cx.roster.as_mut() {
            roster.note_contact(contact);
        }
        self.persist_roster(cx);
        self.resume_after_damage(cx, DAMAGE_ROLLBACK);
        cx.rearm(cx.now.time, Timer::Bootstrap);
    }
}
