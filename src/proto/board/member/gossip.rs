//! How rosters travel: pushed when they change, compared by digest when two boards meet, and
//! compared with a random member now and then.
//!
//! Whoever makes a change sends it to every live member. Whoever is told something merges it; if
//! the two rosters still differ the answer is its whole state, so a pair of boards converges in
//! one exchange. Each probe carries the sender's digest, so that a board that missed a change
//! finds out within a probe or two. A change is on this board's flash before any message that
//! follows from it leaves (`after` of a transmit).
//!
//! In mode `partial` neighbours' rosters differ by design: digests in probes say nothing there, and
//! a board is told only what its own neighbourhood lacks.

use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::detector::Peer;
use crate::roster::{Changes, Roster};
use roundel_base::call::Event;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::member::{Cluster, Entry, RingMode, Standing};
use roundel_base::rng::RngExt;
use roundel_base::store::{Batch, Change, META_ROSTER, StoreError, StoreId};
use roundel_base::time::Time;
use roundel_wire::peer::{Knowledge, RingCall, RingReply, RosterState};

/// Changes made within this time travel together.
const FLUSH_DELAY: Duration = Duration::from_millis(5);
/// A random member's digest is compared this often when all is quiet.
const QUIET_PERIOD_MS: (u64, u64) = (8_000, 12_000);
/// And this often while boards are joining or leaving.
const BUSY_PERIOD_MS: (u64, u64) = (300, 600);
/// A probe that shows another roster makes the two be exchanged, when this board's has not changed
/// for so long (news may be on its way) and no more often.
const HEARD_DELAY: Duration = Duration::from_millis(150);
/// A roster that could not be stored is stored again after this.
const PERSIST_RETRY_TIME: Duration = Duration::from_secs(1);

/// Boards that enter this ring from another: they have been members before, and not here.
fn strangers(roster: &Roster, state: &RosterState) -> Vec<Id> {
    let enters = |entry: &&Entry| {
        matches!(entry.standing, Standing::Joining | Standing::Diskless)
            && entry.generation > 1
            && roster.entry(&entry.id).is_none()
    };
    let entries = state.entries.iter().filter(enters);
    entries.map(|entry| entry.id).collect()
}

/// Roster traffic of a board.
#[derive(Debug, Default)]
pub(in crate::board) struct Gossip {
    unsent: Changes,
    /// When the roster last changed, or was last exchanged because a probe showed another.
    moved: Time,
}

impl Member {
    pub(in crate::board) fn state_unless(
        &self,
        cx: &Context,
        digest: Knowledge,
        theirs: Option<&Cluster>,
    ) -> RingReply {
        match &cx.roster {
            // The lower cluster survives: a board of the higher one is about to ask to join.
            Some(roster) if theirs.is_some_and(|it| it.id < roster.cluster().id) => RingReply::Same,
            Some(roster) if cx.phase == Phase::Joined && roster.knowledge() != digest => {
                RingReply::Roster(roster.state())
            }
            _ => RingReply::Same,
        }
    }

    /// A probe says which roster its sender has.
    pub(in crate::board) fn knowledge_heard(
        &mut self,
        cx: &mut Context,
        from: &Id,
        theirs: Knowledge,
    ) {
        if cx.is_partial() {
            // Neighbours' rosters differ by design.
            return;
        }
        let due = cx.now.time.since(self.gossip.moved) >= HEARD_DELAY;
        if due && theirs != cx.knowledge() {
            self.gossip.moved = cx.now.time;
            cx.counters.count("views_heard");
            cx.compare_rosters(from);
        }
    }

    pub(in crate::board) fn roster_answered(
        &mut self,
        cx: &mut Context,
        from: &Id,
        state: RosterState,
    ) {
        let digest = Roster::from_state(state.clone()).knowledge();
        self.roster_heard(cx, from, &state, digest, true);
    }

    /// Another board's roster (whose digest is given), or changes to it. `push` when it is to be
    /// told what it lacks.
    pub(in crate::board) fn roster_heard(
        &mut self,
        cx: &mut Context,
        from: &Id,
        state: &RosterState,
        digest: Knowledge,
        push: bool,
    ) {
        if cx.phase == Phase::Departed || state.cluster.name != cx.settings.cluster_name {
            return;
        }
        match cx.roster.as_ref().filter(|_| cx.phase == Phase::Joined) {
            None => {
                self.rise_in_doubt(cx, state);
                self.ask_to_join(cx, from);
            }
            Some(roster) if roster.cluster().id == state.cluster.id => {
                let seen = state.contacts.iter().find(|c| c.id == cx.me);
                if let Some(seen) = seen {
                    if seen.endpoint == cx.settings.endpoint && self.is_of_the_past(cx, seen) {
                        self.doubt_itself(cx, seen);
                        return;
                    }
                    self.note_seen(cx, seen);
                }
                let Some(roster) = cx.roster.as_mut() else {
                    return;
                };
                let strangers = strangers(roster, state);
                let changes = roster.merge(state);
                self.note_strangers(cx, &strangers);
                if let Some(contact) = state.contacts.iter().find(|c| c.id == cx.me) {
                    if contact.endpoint == cx.settings.endpoint {
                        // A start here that this board does not remember: its counters were
                        // lost, or it had counted on from a clone's in memory only.
                        self.outlast_clone(cx, contact);
                    }
                    self.look_for_clone(cx, contact.endpoint);
                }
                let Some(roster) = &cx.roster else {
                    return;
                };
                // Neighbours' rosters differ at the far ends in mode `partial`.
                let differs = match roster.cluster().mode {
                    RingMode::Full => roster.knowledge() != digest,
                    RingMode::Partial => push && roster.has_news_for(from, state),
                };
                self.roster_changed(cx, changes, false);
                self.met_in_ring(cx, from);
                if differs && push {
                    cx.push_roster(from, CallPurpose::Exchange);
                }
            }
            Some(roster) => {
                let (mine, theirs) = (roster.cluster().clone(), state.cluster.clone());
                self.meet_other_cluster(cx, from, &mine, &theirs);
            }
        }
    }

    /// This board belongs to one cluster, the other board to another of the same name.
    pub(in crate::board) fn meet_other_cluster(
        &mut self,
        cx: &mut Context,
        from: &Id,
        mine: &Cluster,
        theirs: &Cluster,
    ) {
        if theirs.mode != mine.mode || theirs.name != mine.name {
            cx.counters.count("merges_refused");
        } else if theirs.id < mine.id || cx.is_stranded() {
            self.ask_to_join(cx, from);
        } else if !cx.is_diskless() {
            cx.push_roster(from, CallPurpose::Exchange);
        }
    }

    /// Everything that follows from a change of the roster. `own` changes are sent to everybody.
    pub(in crate::board) fn roster_changed(
        &mut self,
        cx: &mut Context,
        changes: Changes,
        own: bool,
    ) {
        if changes.is_empty() {
            return;
        }
        for entry in &changes.entries {
            self.entry_changed(cx, entry);
        }
        // Its entry and its contact may come separately, in either order.
        let entries = changes.entries.iter().map(|entry| entry.id);
        for id in entries.chain(changes.contacts.iter().map(|contact| contact.id)) {
            self.watch_member(cx, &id);
        }
        if cx.is_partial() {
            cx.notify(Notice::NeighbourhoodChanged);
        }
        self.persist_roster(cx);
        if own {
            self.gossip
                .unsent
                .entries
                .extend(changes.entries.iter().cloned());
            self.gossip
                .unsent
                .contacts
                .extend(changes.contacts.iter().cloned());
            if !cx.is_armed(Timer::Flush) {
                cx.arm(cx.now.time + FLUSH_DELAY, Timer::Flush);
            }
        }
        if !changes.entries.is_empty() {
            self.gossip.moved = cx.now.time;
            cx.pointers = None;
            cx.notify(Notice::EntriesChanged);
            cx.notify(Notice::HandoverHurried);
            self.hurry_gossip(cx);
            self.count_absence(cx);
            self.own_standing(cx);
        }
    }

    /// Has the detector probe a member whose address is known.
    pub(in crate::board) fn watch_member(&mut self, cx: &mut Context, id: &Id) {
        let roster = cx.roster.as_ref().filter(|roster| roster.has(id));
        let contact = roster.and_then(|roster| roster.contact(id));
        if let Some(contact) = contact.filter(|contact| contact.id != cx.me) {
            cx.detector.add(cx.now.time, Peer::from(contact));
        }
    }

    /// Asks who is there when the others know this board at another address: it was there before,
    /// or a clone of its card is there.
    fn look_for_clone(&mut self, cx: &mut Context, known_at: SocketAddr) {
        if known_at != cx.settings.endpoint {
            cx.open_link(known_at, None);
        }
    }

    fn entry_changed(&mut self, cx: &mut Context, entry: &Entry) {
        let event = match entry.standing {
            Standing::Joining | Standing::Diskless => Some(Event::NodeAdded(entry.id)),
            Standing::Left | Standing::Forgotten => {
                Some(Event::NodeRemoved(entry.id, entry.standing))
            }
            Standing::Member | Standing::Leaving => None,
        };
        cx.out.events.extend(event);
        if !entry.standing.belongs() && entry.id != cx.me {
            cx.detector.remove(cx.now.time, &entry.id);
            self.heard_enough(cx);
        }
        if entry.standing == Standing::Forgotten && cx.phase == Phase::Joined {
            // It took copies with it: each board asks the others for what it is to hold now.
            self.catch_up(cx);
            cx.rearm(cx.now.time, Timer::Ask);
        }
    }

    /// Makes a change of this board's own and tells everybody.
    pub(in crate::board) fn change_entry(&mut self, cx: &mut Context, entry: Entry) -> bool {
        let Some(roster) = cx.roster.as_mut() else {
            return false;
        };
        if !roster.set(entry.clone()) {
            return false;
        }
        roster.prune();
        let changes = Changes {
            entries: vec![entry],
            contacts: vec![],
        };
        self.roster_changed(cx, changes, true);
        true
    }

    /// This board's address or renewal changed.
    pub(in crate::board) fn contact_changed(&mut self, cx: &mut Context) {
        let contact = cx.my_contact();
        let newer = cx
            .roster
            .as_mut()
            .is_some_and(|r| r.note_contact(contact.clone()));
        if newer && cx.phase == Phase::Joined {
            self.roster_changed(
                cx,
                Changes {
                    entries: vec![],
                    contacts: vec![contact],
                },
                true,
            );
        }
    }

    pub(in crate::board) fn flush_changes(&mut self, cx: &mut Context) {
        let changes = std::mem::take(&mut self.gossip.unsent);
        let Some(roster) = &cx.roster else {
            return;
        };
        let mut delta = roster.delta(&changes);
        // A new entry is of use only to those who know where the board is.
        for entry in &changes.entries {
            let known = delta.contacts.iter().any(|contact| contact.id == entry.id);
            if !known && let Some(contact) = roster.contact(&entry.id) {
                delta.contacts.push(contact.clone());
            }
        }
        let digest = roster.knowledge();
        for member in cx.present_others() {
            let body = RingCall::Roster {
                state: delta.clone(),
                digest,
            };
            cx.call(&member, body, CallPurpose::Exchange);
        }
    }

    pub(in crate::board) fn gossip_round(&mut self, cx: &mut Context) {
        self.own_standing(cx);
        let known = cx.roster_contact(&cx.me);
        if let Some(endpoint) = known.map(|contact| contact.endpoint) {
            self.look_for_clone(cx, endpoint);
        }
        let others = cx.present_others();
        if cx.phase == Phase::Joined && !others.is_empty() {
            let pick = cx.rng.random_range(0..others.len());
            cx.compare_rosters(&others[pick]);
            cx.notify(Notice::TellOwner(others[pick]));
        }
        self.ask_a_stranger(cx);
        let settled = cx.roster.as_ref().is_none_or(Roster::is_settled);
        let (low, high) = if settled {
            QUIET_PERIOD_MS
        } else {
            BUSY_PERIOD_MS
        };
        let wait = cx.jitter_ms(low, high);
        cx.rearm(cx.now.time + wait, Timer::Gossip);
    }

    /// A board that this one has a link with and does not count: it may have joined another ring
    /// since the link was made, or not have been able to merge then.
    fn ask_a_stranger(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined {
            return;
        }
        let mut linked = cx.linked_peers();
        linked.retain(|id| cx.roster.as_ref().is_none_or(|roster| !roster.has(id)));
        if !linked.is_empty() {
            let pick = cx.rng.random_range(0..linked.len());
            cx.compare_rosters(&linked[pick]);
        }
    }

    pub(in crate::board) fn hurry_gossip(&mut self, cx: &mut Context) {
        let wait = cx.jitter_ms(BUSY_PERIOD_MS.0, BUSY_PERIOD_MS.1);
        cx.rearm(cx.now.time + wait, Timer::Gossip);
    }

    /// Puts the roster on flash. What is told of it from here on waits for this store, so one that
    /// is on its way already is not waited for; the medium makes them durable together.
    pub(in crate::board) fn persist_roster(&mut self, cx: &mut Context) {
        let Some(roster) = &cx.roster else {
            return;
        };
        let mut bytes = roster.to_bytes();
        bytes.extend(cx.apart_bytes());
        let value = Some(Bytes::from(bytes));
        let mut changes = vec![Change::Meta {
            name: META_ROSTER,
            value,
        }];
        changes.extend(self.note_others(cx));
        let batch = Batch {
            changes,
            high_water: Some(cx.clock.high_water()),
            patient: false,
        };
        let id = cx.store(batch, StorePurpose::Roster);
        cx.roster_storing = Some(id);
    }

    pub(in crate::board) fn roster_stored(
        &mut self,
        cx: &mut Context,
        store: StoreId,
        result: Result<(), StoreError>,
    ) {
        if cx.roster_storing != Some(store) {
            // A newer one follows, which has everything.
            return;
        }
        cx.roster_storing = None;
        if let Err(error) = result {
            cx.counters.problem_with_roster(&error);
            if self.founding_failed(cx) {
                cx.rearm(cx.now.time + PERSIST_RETRY_TIME, Timer::Consider);
            } else {
                cx.rearm(cx.now.time + PERSIST_RETRY_TIME, Timer::Persist);
            }
            return;
        }
        cx.counters.roster_is_stored();
        self.roster_is_durable(cx);
    }
}
