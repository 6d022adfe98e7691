//! Boards with different rosters look for a key in different places. For example, one has admitted
//! a new board, of which the others have not heard yet.
//!
//! Roster gossip. Changes are pushed at once, and digests are compared when two boards connect and
//! periodically with a random member.
//!
//! The board that makes a change sends it to every online member. The receiver merges it and, if
//! the rosters still differ, replies with its whole state, so two boards converge in one exchange.
//! Each probe carries the sender's digest, so a board that missed a change notices within a probe
//! or two. A change is durable before any message that depends on it is sent (`Transmit::after`).
//!
//! In mode `partial` the rosters of neighbours differ by design. Digests in probes are ignored
//! there, and a board is sent only what its own neighbourhood lacks.

use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::detector::Peer;
use crate::migrate;
use crate::roster::{Changes, Roster};
use roundel_base::call::Event;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::member::{Cluster, Entry, RingMode, Standing};
use roundel_base::rng::RngExt;
use roundel_base::store::{Batch, Change, META_ROSTER, StoreError, StoreId};
use roundel_base::time::Time;
use roundel_wire::peer::{RingCall, RingReply, RosterDigest, RosterState};

/// Changes within this time are sent together.
const FLUSH_DELAY: Duration = Duration::from_millis(5);
/// Range of the interval between digest comparisons with a random member, in milliseconds.
const QUIET_PERIOD_MS: (u64, u64) = (8_000, 12_000);
/// The same range while boards are joining or leaving.
const BUSY_PERIOD_MS: (u64, u64) = (300, 600);
/// A probe with a different digest causes an exchange at most this often, and only if the local
/// roster has been stable for this long. An update may still be in flight.
const EXCHANGE_DELAY: Duration = Duration::from_millis(150);
/// Delay before a failed store of the roster is retried.
const PERSIST_RETRY_TIME: Duration = Duration::from_secs(1);

/// Returns the boards that arrive from another ring: they were members before, but not here.
fn merged_boards(roster: &Roster, state: &RosterState) -> Vec<Id> {
    let enters = |entry: &&Entry| {
        matches!(entry.standing, Standing::Joining | Standing::Diskless)
            && entry.generation > 1
            && roster.entry(&entry.id).is_none()
    };
    let entries = state.entries.iter().filter(enters);
    entries.map(|entry| entry.id).collect()
}

/// The state of roster gossip.
#[derive(Debug, Default)]
pub(in crate::board) struct Gossip {
    unsent: Changes,
    /// Time of the last roster change, or of the last exchange that a probe caused.
    last_change: Time,
}

impl Member {
    pub(in crate::board) fn roster_if_different(
        &self,
        cx: &Context,
        digest: RosterDigest,
        sender: Option<&Cluster>,
    ) -> RingReply {
        // This board is about to yield to the sender's ring, or to compare their weights.
        let merges = |mine: ClusterId| {
            sender.is_some_and(|theirs| theirs.id < mine || (theirs.id != mine && !cx.is_partial()))
        };
        match &cx.roster {
            Some(roster) if merges(roster.cluster().id) => RingReply::Same,
            Some(roster) if cx.phase == Phase::Joined && roster.knowledge() != digest => {
                RingReply::Roster(roster.state())
            }
            _ => RingReply::Same,
        }
    }

    /// Handles the roster digest in a probe.
    pub(in crate::board) fn handle_probe_digest(
        &mut self,
        cx: &mut Context,
        from: &Id,
        theirs: RosterDigest,
    ) {
        if cx.is_partial() {
            // The rosters of neighbours differ by design.
            return;
        }
        let due = cx.now.time.since(self.gossip.last_change) >= EXCHANGE_DELAY;
        if due && theirs != cx.gossip_digest() {
            self.gossip.last_change = cx.now.time;
            cx.counters.count("views_heard");
            cx.compare_rosters(from);
        }
    }

    pub(in crate::board) fn on_roster_reply(
        &mut self,
        cx: &mut Context,
        from: &Id,
        state: RosterState,
    ) {
        let digest = Roster::from_state(state.clone()).knowledge();
        self.handle_roster(cx, from, &state, digest, true);
    }

    /// Merges another board's roster, or changes to it. `digest` covers its whole roster. With
    /// `push`, the sender is sent what it lacks.
    pub(in crate::board) fn handle_roster(
        &mut self,
        cx: &mut Context,
        from: &Id,
        state: &RosterState,
        digest: RosterDigest,
        push: bool,
    ) {
        if cx.phase == Phase::Departed || state.cluster.name != cx.settings.cluster_name {
            return;
        }
        match cx.roster.as_ref().filter(|_| cx.phase == Phase::Joined) {
            None if self.is_left_ring(cx, state.cluster.id) => {}
            None => {
                self.raise_boot_in_quarantine(cx, state);
                self.request_join(cx, from);
            }
            Some(roster) if roster.cluster().id == state.cluster.id => {
                let pair = [cx.me, *from];
                if migrate::roster::is_mutual_removal(
                    &pair.map(|it| roster.entry(&it)),
                    state,
                    pair,
                ) {
                    return;
                }
                let seen = state.contacts.iter().find(|c| c.id == cx.me);
                if let Some(seen) = seen {
                    if seen.endpoint == cx.settings.endpoint && self.is_forgotten_start(cx, seen) {
                        self.enter_quarantine(cx, seen);
                        return;
                    }
                    self.note_own_contact(cx, seen);
                }
                let Some(roster) = cx.roster.as_mut() else {
                    return;
                };
                let merged_boards = merged_boards(roster, state);
                let changes = roster.merge(state);
                self.note_merged_boards(cx, &merged_boards);
                if let Some(contact) = state.contacts.iter().find(|c| c.id == cx.me) {
                    if contact.endpoint == cx.settings.endpoint {
                        // This board does not remember that start at its address. Its counters were
                        // lost, or it had raised its boot count above a clone's only in memory.
                        self.supersede_clone(cx, contact);
                    }
                    self.probe_for_clone(cx, contact.endpoint);
                }
                let Some(roster) = &cx.roster else {
                    return;
                };
                // In mode `partial`, the rosters of neighbours differ at the far ends.
                let differs = match roster.cluster().mode {
                    RingMode::Full => roster.knowledge() != digest,
                    RingMode::Partial => push && roster.has_news_for(from, state),
                };
                self.roster_changed(cx, changes, false);
                self.on_member_reply(cx, from);
                if differs && push {
                    cx.push_roster(from, CallPurpose::Exchange);
                }
            }
            Some(roster) => {
                let (mine, theirs) = (roster.cluster().clone(), state.cluster.clone());
                self.meet_full_member(cx, from, state);
                self.handle_other_ring(cx, from, &mine, &theirs);
            }
        }
    }

    /// Applies the consequences of a roster change. Changes that are this board's `own` are
    /// broadcast.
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
        // A board's entry and contact may arrive separately, in either order.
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
            if !cx.is_armed(Timer::FlushGossip) {
                cx.arm(cx.now.time + FLUSH_DELAY, Timer::FlushGossip);
            }
        }
        if !changes.entries.is_empty() {
            self.gossip.last_change = cx.now.time;
            cx.pointers = None;
            cx.notify(Notice::EntriesChanged);
            cx.notify(Notice::HandoffUrgent);
            self.hurry_gossip(cx);
            self.update_offline(cx);
            self.apply_own_standing(cx);
        }
    }

    /// Adds a member to the failure detector if its address is known.
    pub(in crate::board) fn watch_member(&mut self, cx: &mut Context, id: &Id) {
        let roster = cx.roster.as_ref().filter(|roster| roster.has(id));
        let contact = roster.and_then(|roster| roster.contact(id));
        if let Some(contact) = contact.filter(|contact| contact.id != cx.me) {
            cx.detector.add(cx.now.time, Peer::from(contact));
        }
    }

    /// Probes the address at which other boards know this one, if it differs. It is either a former
    /// address or that of a clone.
    fn probe_for_clone(&mut self, cx: &mut Context, known_at: SocketAddr) {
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
        if entry.standing == Standing::Joining {
            self.membership.last_admission = cx.now.time;
        }
        cx.notify(Notice::Data(DataEvent::Entry(entry.clone())));
        if !entry.standing.belongs() && entry.id != cx.me {
            cx.detector.remove(cx.now.time, &entry.id);
            self.check_caught_up(cx);
        }
        if entry.standing == Standing::Forgotten && entry.hand_removals() > 0 {
            // If it runs, it is in another ring (`trust/separation`).
            cx.notify(Notice::DropLinksTo(entry.id));
        }
        if entry.standing == Standing::Forgotten && cx.phase == Phase::Joined {
            // Replicas were lost with the board, so each board requests the items that it must now
            // hold.
            self.begin_catch_up(cx);
            cx.rearm(cx.now.time, Timer::RequestRanges);
        }
    }

    /// Changes an entry and broadcasts the change. Returns whether the roster changed.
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

    /// Publishes a change of this board's address or renewal count.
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
        // A new entry is useless without the board's address.
        for entry in &changes.entries {
            let known = delta.contacts.iter().any(|contact| contact.id == entry.id);
            if !known && let Some(contact) = roster.contact(&entry.id) {
                delta.contacts.push(contact.clone());
            }
        }
        let digest = roster.knowledge();
        let has_joined = matches!(&changes.entries[..],
            [entry] if entry.id == cx.me && entry.standing == Standing::Member);
        for member in cx.online_peers() {
            // Boards that join together learn of each other's progress from their sponsor and by
            // gossip. A handshake and three rosters for each pair would delay them all.
            let is_joining = cx.standing_of(&member) == Some(Standing::Joining);
            if has_joined && is_joining && !cx.is_linked(&member) {
                continue;
            }
            let body = RingCall::Roster {
                state: delta.clone(),
                digest,
            };
            cx.call(&member, body, CallPurpose::Exchange);
        }
    }

    pub(in crate::board) fn gossip_round(&mut self, cx: &mut Context) {
        self.apply_own_standing(cx);
        let known = cx.roster_contact(&cx.me);
        if let Some(endpoint) = known.map(|contact| contact.endpoint) {
            self.probe_for_clone(cx, endpoint);
        }
        let others = cx.online_peers();
        if cx.phase == Phase::Joined && !others.is_empty() {
            let pick = cx.rng.random_range(0..others.len());
            cx.compare_rosters(&others[pick]);
            cx.notify(Notice::GossipWith(others[pick]));
        }
        self.gossip_with_non_member(cx);
        let settled = cx.roster.as_ref().is_none_or(Roster::is_settled);
        let (low, high) = if settled {
            QUIET_PERIOD_MS
        } else {
            BUSY_PERIOD_MS
        };
        let wait = cx.jitter_ms(low, high);
        cx.rearm(cx.now.time + wait, Timer::Gossip);
    }

    /// Compares rosters with a random linked non-member. It may have joined another ring since the
    /// link came up, or a merge may have been impossible then.
    fn gossip_with_non_member(&mut self, cx: &mut Context) {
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

    /// Stores the roster. Later messages about it wait for this store. It does not wait for a store
    /// that is already pending; both are made durable together.
    pub(in crate::board) fn persist_roster(&mut self, cx: &mut Context) {
        let Some(roster) = &cx.roster else {
            return;
        };
        self.membership.has_new_disk = false;
        let mut bytes = roster.to_bytes();
        bytes.extend(cx.partition_bytes());
        let value = Some(Bytes::from(bytes));
        let mut changes = vec![Change::Meta {
            name: META_ROSTER,
            value,
        }];
        changes.extend(self.others_meta(cx));
        let batch = Batch::new(changes).with_high_water(cx.clock.high_water());
        let id = cx.store(batch, StorePurpose::Roster);
        cx.roster_storing = Some(id);
    }

    pub(in crate::board) fn on_roster_stored(
        &mut self,
        cx: &mut Context,
        store: StoreId,
        result: Result<(), StoreError>,
    ) {
        if cx.roster_storing != Some(store) {
            // A newer store is pending and includes these changes.
            return;
        }
        cx.roster_storing = None;
        if let Err(error) = result {
            cx.counters.set_roster_problem(&error);
            if self.abort_founding(cx) {
                cx.rearm(cx.now.time + PERSIST_RETRY_TIME, Timer::Bootstrap);
            } else {
                cx.rearm(cx.now.time + PERSIST_RETRY_TIME, Timer::PersistRoster);
            }
            return;
        }
        cx.counters.clear_roster_problem();
        self.on_roster_durable(cx);
    }
}
