//! A damaged store can look valid, but be old. For example, a bad sector hides the last week of its
//! log, with the removal of a key.
//!
//! Quarantine of a board whose log was damaged in the middle, so that its store opened in an
//! earlier state.
//!
//! The items in such a store may since have been overwritten or removed, and their tombstones may
//! have been collected everywhere. Serving reads would resurrect them. The ring therefore treats
//! the board as lost, which counts as one of the board losses that an acknowledged write survives.
//! The board sets its items aside and is resynchronised by the others. It keeps its id and its
//! roster entry. `integrity` later restores the items that the others turn out not to have had.
//!
//! ```text
//! opens damaged ──▶ Searching ──meets a board of a ring──▶ Discarding ──empty──▶ member, no vote
//!                      │  so many are quarantined that they           until every board that may
//!                      │  may hold the only replicas, or no           hold its items has synced
//!                      ▼  board is met within the grace time
//!                   member with its items
//! ```
//!
//! A quarantined board stays in the roster but serves no requests. A board that is alone in its
//! roster keeps its items: no board could resynchronise it, and no tombstones were collected
//! without it. But if the store records that there were other storage members, that roster is out
//! of date. Such a board is quarantined too, and joins as a new board once it is empty.

use bytes::Bytes;

use super::*;
use roundel_base::store::{Batch, Change, DAMAGE_EMPTIED, META_DAMAGE, META_OTHERS, META_ROSTER};

/// Time that a quarantined board looks for other quarantined boards before it drops anything. A
/// shared power failure may have damaged many logs at once.
const DISCOVERY_WINDOW: Duration = Duration::from_secs(3);
/// Interval between attempts to connect to the members.
const CONNECT_PERIOD: Duration = Duration::from_secs(1);

/// Progress of the quarantine.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Quarantine {
    /// The board is not quarantined.
    #[default]
    No,
    /// The board is looking for other boards.
    Searching {
        since: Time,
        /// Members that are quarantined too.
        others: BTreeSet<Id>,
        /// A board that is in a ring has been found.
        found_ring: bool,
        /// Time of the next attempt to connect to the members.
        next_connect: Time,
    },
    /// The board is setting its items aside.
    Discarding,
}

impl Quarantine {
    /// Returns whether the local items must not be served or trusted.
    pub(in crate::board) fn is_active(&self) -> bool {
        matches!(self, Quarantine::Searching { .. } | Quarantine::Discarding)
    }
}

impl Member {
    /// Returns whether this board still holds outdated items, which its hello announces.
    pub(in crate::board) fn has_outdated_store(&self) -> bool {
        matches!(self.membership.quarantine, Quarantine::Searching { .. })
    }

    /// Resumes a board that is a member by its stored roster and whose store has the damage flag
    /// `flag`.
    pub(in crate::board) fn resume_after_damage(&mut self, cx: &mut Context, flag: &[u8]) {
        cx.counters.count("logs_damaged");
        let is_alone = self.is_alone_in_roster(cx) && !self.membership.had_others;
        if is_alone || cx.is_diskless() {
            self.end_quarantine(cx);
            self.resume(cx);
        } else if flag == DAMAGE_EMPTIED {
            cx.is_resyncing = true;
            self.resume(cx);
        } else {
            cx.is_resyncing = false;
            self.membership.quarantine = Quarantine::Searching {
                since: cx.now.time,
                others: BTreeSet::new(),
                found_ring: false,
                next_connect: cx.now.time,
            };
        }
    }

    /// Returns whether the roster lists no other storage member. In a damaged store it may predate
    /// the others.
    fn is_alone_in_roster(&self, cx: &Context) -> bool {
        cx.storage_member_ids() == [cx.me]
    }

    /// Returns the change that records, along with the roster, whether other storage members exist.
    /// A quarantined board has an outdated roster and records nothing.
    pub(in crate::board) fn others_meta(&mut self, cx: &mut Context) -> Option<Change> {
        if self.membership.quarantine.is_active() {
            return None;
        }
        self.membership.had_others = cx.storage_member_ids().iter().any(|id| *id != cx.me);
        Some(Change::Meta {
            name: META_OTHERS,
            value: self.membership.had_others.then(Bytes::new),
        })
    }

    /// Discards the items of a damaged board that has left or was removed, because it may offer
    /// none.
    pub(in crate::board) fn discard_damaged(&mut self, cx: &mut Context) {
        cx.counters.count("logs_damaged");
        cx.partition = None;
        self.membership.partition.unconfirmed.clear();
        self.persist_roster(cx);
        cx.discard(AsideReason::Damaged);
    }

    /// Makes a board whose store is that of its former identity join as a new one once it is empty.
    pub(in crate::board) fn prepare_takeover(&mut self) {
        self.membership.quarantine = Quarantine::Discarding;
        self.membership.brings_items = false;
    }

    /// Records that a peer without a ring is quarantined too.
    pub(in crate::board) fn on_quarantined_peer(&mut self, cx: &mut Context, peer: &Id) {
        let belongs = self.belongs(cx, peer) || self.is_alone_in_roster(cx);
        if let Quarantine::Searching { others, .. } = &mut self.membership.quarantine
            && belongs
        {
            others.insert(*peer);
            cx.rearm(cx.now.time, Timer::Bootstrap);
        }
    }

    /// Records that a board in a ring was found. Returns whether this board is quarantined and must
    /// not join yet.
    pub(in crate::board) fn note_ring_found(&mut self) -> bool {
        if let Quarantine::Searching { found_ring, .. } = &mut self.membership.quarantine {
            *found_ring = true;
        }
        self.membership.quarantine.is_active()
    }

    /// Runs the next step of the quarantine.
    pub(in crate::board) fn advance_quarantine(&mut self, cx: &mut Context) {
        let lost_max = cx.write_quorum().saturating_sub(1);
        match &self.membership.quarantine {
            Quarantine::No => return,
            Quarantine::Searching {
                since,
                others,
                found_ring,
                ..
            } => {
                let waited = cx.now.time.since(*since);
                if others.len() + 1 > lost_max.max(1) || waited >= cx.settings.grace_time {
                    return self.resume_with_items(cx);
                }
                if *found_ring && waited >= DISCOVERY_WINDOW {
                    self.membership.quarantine = Quarantine::Discarding;
                    cx.discard(AsideReason::Damaged);
                }
            }
            Quarantine::Discarding if cx.is_discarding => {}
            Quarantine::Discarding => {
                cx.counters.count("stores_emptied");
                if cx.roster_entry(&cx.me).is_none() || self.is_alone_in_roster(cx) {
                    return self.drop_roster(cx);
                }
                self.membership.quarantine = Quarantine::No;
                cx.is_resyncing = true;
                self.store_damage_flag(cx, Some(Bytes::from_static(DAMAGE_EMPTIED)));
                self.resume_linked(cx);
                return;
            }
        }
        self.connect_to_members(cx);
        cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
    }

    /// Ends the search, and serves the items although they may be outdated.
    pub(super) fn resume_with_items(&mut self, cx: &mut Context) {
        cx.counters.count("doubts_dismissed");
        cx.notify(Notice::Data(DataEvent::DamageKept));
        self.end_quarantine(cx);
        self.resume_linked(cx);
    }

    /// Drops a roster that lists no board to resynchronise from. The board then joins a ring that
    /// it discovers.
    fn drop_roster(&mut self, cx: &mut Context) {
        cx.roster = None;
        cx.view = None;
        cx.pointers = None;
        cx.partition = None;
        self.membership.partition = Default::default();
        self.membership.quarantine = Quarantine::No;
        // Setting the records aside may have taken longer than hints last.
        for discovered in self.membership.discovered.values_mut() {
            discovered.last_seen = cx.now.time;
        }
        // In a ring of its own, this board would report that nobody has its records.
        self.membership.since = cx.now.time + DISCOVERY_WINDOW;
        self.membership.has_met_ring = true;
        self.store_metas(cx, &[(META_ROSTER, None), (META_DAMAGE, None)]);
        cx.notify(Notice::DropLinks);
        cx.rearm(cx.now.time, Timer::Bootstrap);
    }

    /// Opens links to discovered boards and to members.
    fn connect_to_members(&mut self, cx: &mut Context) {
        match &mut self.membership.quarantine {
            Quarantine::Searching { next_connect, .. } if *next_connect <= cx.now.time => {
                *next_connect = cx.now.time + CONNECT_PERIOD
            }
            _ => return,
        }
        let discovered = self.membership.discovered.iter();
        let discovered: Vec<(Id, SocketAddr)> =
            discovered.map(|(id, h)| (*id, h.endpoint)).collect();
        let known = cx.roster.iter().flat_map(|roster| roster.state().contacts);
        let known: Vec<(Id, SocketAddr)> = known.map(|c| (c.id, c.endpoint)).collect();
        for (id, endpoint) in discovered.into_iter().chain(known) {
            if id != cx.me && !cx.is_linked(&id) {
                cx.open_link_unless_busy(endpoint, Some(id), PROBES_MAX);
            }
        }
    }

    /// Resumes membership while links are already up.
    fn resume_linked(&mut self, cx: &mut Context) {
        self.resume(cx);
        for peer in cx.linked_peers() {
            // A peer that considers this board offline does not send first.
            if let Some(contact) = cx.linked_contact(&peer).filter(|_| self.belongs(cx, &peer)) {
                self.on_member_up(cx, &contact);
            }
            cx.push_roster(&peer, CallPurpose::Exchange);
        }
    }

    fn belongs(&self, cx: &Context, id: &Id) -> bool {
        cx.roster.as_ref().is_some_and(|roster| roster.has(id))
    }

    /// Ends the quarantine or resynchronisation, and clears the damage flag.
    pub(in crate::board) fn end_quarantine(&mut self, cx: &mut Context) {
        self.membership.quarantine = Quarantine::No;
        cx.is_resyncing = false;
        self.store_damage_flag(cx, None);
    }

    pub(in crate::board) fn store_damage_flag(&mut self, cx: &mut Context, value: Option<Bytes>) {
        self.store_metas(cx, &[(META_DAMAGE, value)]);
    }

    fn store_metas(&mut self, cx: &mut Context, metas: &[(&'static str, Option<Bytes>)]) {
        let change = |(name, value): &(&'static str, Option<Bytes>)| Change::Meta {
            name,
            value: value.clone(),
        };
        let batch = Batch::new(metas.iter().map(change).collect());
        cx.store(batch, StorePurpose::DamageFlag);
    }
}
