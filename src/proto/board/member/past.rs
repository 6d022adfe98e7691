//! A board whose card was put back from a copy, or has lost the end of its log: the others have
//! seen a later start of it than it remembers, or have its word for a write that its clock has
//! never reached.
//!
//! The second is told as the first, which boards of every release understand: its next start has
//! been seen already, and in another life.
//!
//! What it holds was true when the copy was made. Keys that were removed since would come back with
//! it, once the tombstones that tell of it have been collected. So it is in doubt from the moment
//! it learns of that start (`doubt.rs`), and it is told before anything else is said to it. Starts
//! are counted durably before a board says a word, so that a supply that flaps forgets none.

use super::*;

/// The mark of such a store, as its file says what was wrong.
const DAMAGE_PAST: &[u8] = b"it was put back from a copy";

impl Member {
    /// The board holds a write of this stamp on its medium, by its own word.
    pub(in crate::board) fn note_acknowledged(&mut self, by: &Id, stamp: Stamp) {
        let known = self.membership.acknowledged.entry(*by).or_default();
        *known = stamp.max(*known);
    }

    /// A board that has started anew does not remember what it acknowledged before.
    pub(in crate::board) fn has_forgotten_a_write(
        &mut self,
        cx: &mut Context,
        hello: &Hello,
    ) -> bool {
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
        // A clock that was far ahead is taken back, and its marks with it.
        if hello.high_water >= stamp || cx.is_future(stamp) || !cx.is_holder(&contact.id) {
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

    /// The board at the other end of a link, or the copy that its card was put back from, has
    /// forgotten a start of it that is known here.
    pub(in crate::board) fn has_forgotten_a_start(&self, cx: &Context, contact: &Contact) -> bool {
        let seen = cx.roster_contact(&contact.id);
        seen.is_some_and(|seen| {
            let is_later = (seen.boot, seen.renewal) >= (contact.boot, contact.renewal);
            seen.life != contact.life && is_later
        })
    }

    /// Others know a start of this board that is none of those it remembers. `seen` at its own
    /// address: whoever runs there with this card is this board.
    pub(in crate::board) fn is_of_the_past(&self, cx: &Context, seen: &Contact) -> bool {
        let is_other = seen.life != cx.settings.life;
        is_other && seen.boot >= self.membership.counted && !cx.is_diskless()
    }

    /// What another board knows of this one. A later start at another address may be that of a
    /// clone, which runs there still: if nobody answers there, this is the board that was put back.
    /// One that its ring has known in this start is not.
    pub(in crate::board) fn note_seen(&mut self, cx: &mut Context, seen: &Contact) {
        if seen.life == cx.settings.life {
            self.membership.is_known = true;
        } else if !self.membership.is_known && self.is_of_the_past(cx, seen) {
            self.membership.seen_elsewhere = Some(seen.clone());
        }
    }

    /// Nobody answers at this address, where a later start of this board was seen. Whether that
    /// makes it doubt itself.
    pub(in crate::board) fn nobody_is_elsewhere(
        &mut self,
        cx: &mut Context,
        remote: SocketAddr,
    ) -> bool {
        let seen = self
            .membership
            .seen_elsewhere
            .take_if(|it| it.endpoint == remote);
        let belongs = cx.phase == Phase::Joined;
        seen.filter(|_| belongs).is_some_and(|seen| {
            self.doubt_itself(cx, &seen);
            true
        })
    }

    /// A board that is in doubt already is told that it has forgotten a start: it counts on from
    /// there, or the others take what it sends for that of the start they know.
    pub(in crate::board) fn rise_in_doubt(&mut self, cx: &mut Context, told: &RosterState) {
        let seen = told.contacts.iter().find(|it| it.id == cx.me);
        let boot = cx.settings.boot;
        if !self.membership.is_in_doubt() || seen.is_none() {
            return;
        }
        self.rise_above(cx, seen);
        if cx.settings.boot > boot {
            self.membership.counted = cx.settings.boot;
            let contact = cx.my_contact();
            if let Some(roster) = cx.roster.as_mut() {
                roster.note_contact(contact);
            }
        }
    }

    /// This board holds its past: it belongs to its ring and answers nobody until it is empty.
    pub(in crate::board) fn doubt_itself(&mut self, cx: &mut Context, seen: &Contact) {
        cx.counters.count("starts_forgotten");
        cx.settings.boot = seen.boot + 1;
        self.membership.counted = cx.settings.boot;
        self.note_damage(cx, Some(Bytes::from_static(DAMAGE_PAST)));
        cx.notify(Notice::HandoverAbandoned);
        cx.notify(Notice::DropLinks);
        cx.phase = Phase::Alone;
        self.membership.established = None;
        self.membership.joining = None;
        cx.pointers = None;
        self.renew_detector(cx, 0);
        let contact = cx.my_contact();
        if let Some(roster) = cx.roster.as_mut() {
            roster.note_contact(contact);
        }
        self.persist_roster(cx);
        self.resume_after_damage(cx, DAMAGE_PAST);
        cx.rearm(cx.now.time, Timer::Consider);
    }
}
