//! Queries about membership, liveness and placement.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use super::{Context, LinkedPeer, Phase};
use crate::board::outbox::LinkId;
use crate::migrate::hello::predates_last_release;
use crate::placement::View;
use crate::replication::needed;
use crate::ring::Pointers;
use crate::roster::Roster;
use crate::session::Format;
use roundel_base::call::{Consistency, NodeRef};
use roundel_base::endpoint::SocketAddr;
use roundel_base::health;
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::member::{ClusterId, Contact, Entry, RingMode, Standing};
use roundel_base::object::extents_of;
use roundel_base::object::key::is_block;
use roundel_base::store::{Batch, Change};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::{PlacementDigest, RosterDigest};

/// A board is forgotten when it has sent no hello for this many of discovery's searches.
const SEARCHES_MISSED_MAX: u32 = 3;

impl Context {
    /// Returns whether a link to the board is up.
    pub(in crate::board) fn is_linked(&self, id: &Id) -> bool {
        self.linked.contains_key(id)
    }

    /// Returns the format of this board's store.
    pub(in crate::board) fn format(&self) -> Format {
        match (self.files.is_raised, self.files.has_history) {
            (false, _) => Format::Keys,
            (true, false) => Format::Files,
            (true, true) if self.files.has_readings => Format::Readings,
            (true, true) => Format::History,
        }
    }

    /// Returns that format and the later ones that the store may get.
    pub(in crate::board) fn formats(&self) -> RangeInclusive<Format> {
        match self.is_on_trial {
            true => self.format()..=self.format(),
            false => self.format()..=Format::Readings,
        }
    }

    /// Returns an online member that runs the last release, and so cannot parse newer messages.
    pub(in crate::board) fn outdated_member(&self) -> Option<Id> {
        let is_outdated = |id: &Id| {
            let linked = self.linked.get(id).map(|it| &it.contact);
            (linked.or_else(|| self.roster_contact(id)))
                .is_some_and(crate::migrate::hello::is_last_release)
        };
        self.online_peers().into_iter().find(is_outdated)
    }

    /// Returns a name for the stored ring on which its boards agree: that of the lowest id.
    pub(in crate::board) fn ring_label(&self) -> String {
        let first = self.storage_members().min().unwrap_or(self.me);
        let name = self.node_ref(&first).name;
        name.map_or_else(|| first.short(), |name| name.to_string())
    }

    /// Returns the link that carries frames to a board.
    pub(in crate::board) fn link_to(&self, id: &Id) -> Option<LinkId> {
        self.linked.get(id).map(|linked| linked.link)
    }

    /// Returns the contact from a linked board's hello.
    pub(in crate::board) fn linked_contact(&self, id: &Id) -> Option<Contact> {
        self.linked.get(id).map(|linked| linked.contact.clone())
    }

    /// Returns whether a link to this address is up.
    pub(in crate::board) fn is_linked_at(&self, remote: &SocketAddr) -> bool {
        self.linked.values().any(|linked| linked.remote == *remote)
    }

    /// Returns the id of the linked board at an address.
    pub(in crate::board) fn peer_at(&self, address: &SocketAddr) -> Option<Id> {
        let has_address =
            |linked: &LinkedPeer| [linked.remote, linked.contact.endpoint].contains(address);
        let mut linked = self.linked.iter();
        let found = linked.find(|(_, linked)| has_address(linked));
        found.map(|(id, _)| *id)
    }

    /// Returns whether the board has accepted an outgoing link from this one.
    pub(in crate::board) fn has_reached(&self, id: &Id) -> bool {
        self.reached.contains(id)
    }

    /// Returns whether this board has entered the pointer ring. Always true in mode `full`.
    pub(in crate::board) fn is_in_pointer_ring(&self) -> bool {
        !self.is_partial() || self.in_pointer_ring
    }

    /// Returns the boards to which a link is up.
    pub(in crate::board) fn linked_peers(&self) -> Vec<Id> {
        self.linked.keys().copied().collect()
    }

    /// Returns whether the primary of these keys places them as this board does, as far as this
    /// board can tell.
    pub(in crate::board) fn may_confirm(
        &mut self,
        theirs: PlacementDigest,
        items: &[(Key, Version)],
    ) -> bool {
        let points: Vec<Id> = items.iter().map(|(key, _)| key.point()).collect();
        let Some(mine) = self.view() else {
            return false;
        };
        // At the far end of the primary's neighbourhood, the replicas of the keys are not known.
        !points.iter().all(|point| mine.reaches(point)) || mine.agreement(&points) == theirs
    }

    /// Builds the batch that stores an item, for both local and remote coordinators.
    pub(in crate::board) fn item_batch(&mut self, item: Item, defer_sync: bool) -> Batch {
        self.files.note_item(&item.key, item.record.value.as_ref());
        self.data.has_records = true;
        let value = item.record.value.as_ref().filter(|_| item.key.is_own());
        if value
            .and_then(|it| extents_of(&item.key, it))
            .is_none_or(|it| it.is_empty())
        {
            self.pace.note_small_write(self.now.time);
        } else if !is_block(&item.key) {
            self.pace.note_record(self.now.time);
        }
        Batch {
            changes: vec![Change::Merge(item)],
            high_water: Some(self.clock.high_water()),
            patient: defer_sync,
        }
    }

    /// Returns whether this board is in no ring, or is the only member of its ring.
    pub(in crate::board) fn is_alone(&self) -> bool {
        let roster = self.roster.as_ref().filter(|_| self.phase == Phase::Joined);
        roster.is_none_or(|roster| roster.members().count() <= 1)
    }

    /// Returns whether this board is in the ring with this id.
    pub(in crate::board) fn is_own_ring(&self, id: &ClusterId) -> bool {
        self.ring_id() == Some(*id)
    }

    /// Returns the id of the ring that this board is in.
    pub(in crate::board) fn ring_id(&self) -> Option<ClusterId> {
        let roster = self.roster.as_ref().filter(|_| self.phase == Phase::Joined);
        roster.map(|roster| roster.cluster().id)
    }

    pub(in crate::board) fn is_member(&self, id: &Id) -> bool {
        self.roster.as_ref().is_some_and(|roster| roster.has(id))
    }

    /// Returns the placement for the current roster, computed on first use.
    pub(in crate::board) fn view(&mut self) -> Option<Arc<View>> {
        self.current_view().cloned()
    }

    /// Like [`Context::view`], but borrows the placement.
    pub(in crate::board) fn current_view(&mut self) -> Option<&Arc<View>> {
        let roster = self.roster.as_ref()?;
        if self
            .view
            .as_ref()
            .is_none_or(|view| view.digest() != roster.digest())
        {
            self.view = View::after(self.view.as_deref(), roster).map(Arc::new);
        }
        self.view.as_ref()
    }

    /// Returns the placement digest that boards must agree on to operate on these keys together.
    pub(in crate::board) fn agreement<'a>(
        &mut self,
        keys: impl IntoIterator<Item = &'a Key>,
    ) -> PlacementDigest {
        match self.current_view() {
            Some(view) if view.is_partial() => {
                let points: Vec<Id> = keys.into_iter().map(Key::point).collect();
                view.agreement(&points)
            }
            _ => self.placement_digest(),
        }
    }

    pub(in crate::board) fn placement_digest(&self) -> PlacementDigest {
        self.roster
            .as_ref()
            .map_or_else(PlacementDigest::default, Roster::digest)
    }

    /// Returns the digest of the whole roster ([`Roster::knowledge`]), or 0 without a roster.
    pub(in crate::board) fn gossip_digest(&self) -> RosterDigest {
        self.roster
            .as_ref()
            .map_or_else(RosterDigest::default, Roster::knowledge)
    }

    pub(in crate::board) fn my_contact(&self) -> Contact {
        Contact {
            id: self.me,
            name: self.settings.name.clone(),
            boot: self.settings.boot,
            life: self.settings.life,
            renewal: self.detector.me().renewal,
            endpoint: self.settings.endpoint,
            version: crate::migrate::hello::version_string(&self.settings.version),
        }
    }

    /// Returns whether a board is a member and online.
    pub(in crate::board) fn is_online(&self, id: &Id) -> bool {
        let belongs = self.roster.as_ref().is_some_and(|roster| roster.has(id));
        // Members ignore the probes of a removed board, but still talk to it over links.
        let is_reachable = self.is_rejoining() && self.is_linked(id);
        belongs && (self.detector.is_alive(id) || is_reachable)
    }

    pub(in crate::board) fn member_ids(&self) -> Vec<Id> {
        self.roster
            .iter()
            .flat_map(Roster::members)
            .map(|entry| entry.id)
            .collect()
    }

    /// Returns all other members that are online.
    pub(in crate::board) fn online_peers(&self) -> Vec<Id> {
        let others = self.member_ids();
        others
            .into_iter()
            .filter(|id| *id != self.me && self.is_online(id))
            .collect()
    }

    pub(in crate::board) fn offline_members(&self) -> BTreeSet<Id> {
        self.member_ids()
            .into_iter()
            .filter(|id| !self.is_online(id))
            .collect()
    }

    /// Returns whether a board stores replicas or is about to. Only such boards count in quorums
    /// and majorities.
    pub(in crate::board) fn is_storage_member(&self, id: &Id) -> bool {
        self.roster.as_ref().is_some_and(|r| r.is_holder(id))
    }

    pub(in crate::board) fn storage_member_ids(&self) -> Vec<Id> {
        self.storage_members().collect()
    }

    pub(in crate::board) fn storage_members(&self) -> impl Iterator<Item = Id> {
        self.roster
            .iter()
            .flat_map(Roster::holders)
            .map(|entry| entry.id)
    }

    /// Returns all other storage members that are online.
    pub(in crate::board) fn online_storage_peers(&self) -> Vec<Id> {
        let mut online = self.online_peers();
        online.retain(|id| self.is_storage_member(id));
        online
    }

    pub(in crate::board) fn offline_storage_peers(&self) -> BTreeSet<Id> {
        self.storage_members()
            .filter(|id| !self.is_online(id))
            .collect()
    }

    /// Returns the size of a write quorum. This many offline boards may have acknowledged a write
    /// among themselves.
    pub(in crate::board) fn write_quorum(&self) -> usize {
        let copies = self
            .roster
            .as_ref()
            .map_or(1, |r| usize::from(r.cluster().copies));
        needed(
            copies.min(self.storage_member_ids().len()),
            Consistency::Quorum,
        )
    }

    /// Returns whether this board has no storage for replicas.
    pub(in crate::board) fn is_diskless(&self) -> bool {
        self.settings.diskless.is_some()
    }

    /// Returns whether this board is diskless and no storage member is online. Such a board does
    /// not represent a ring.
    pub(in crate::board) fn is_stranded(&self) -> bool {
        self.is_diskless() && self.online_storage_peers().is_empty()
    }

    /// The roster's entry for a board. `None` if there is no roster or no such entry.
    pub(in crate::board) fn roster_entry(&self, id: &Id) -> Option<&Entry> {
        self.roster.as_ref()?.entry(id)
    }

    /// The roster's contact for a board. `None` if there is no roster or no such contact.
    pub(in crate::board) fn roster_contact(&self, id: &Id) -> Option<&Contact> {
        self.roster.as_ref()?.contact(id)
    }

    pub(in crate::board) fn standing_of(&self, id: &Id) -> Option<Standing> {
        self.roster_entry(id).map(|entry| entry.standing)
    }

    /// Returns whether this board can coordinate operations on a key: it is a replica, or knows the
    /// whole roster.
    pub(in crate::board) fn knows_replicas(&mut self, key: &Key) -> bool {
        let me = self.me;
        self.current_view()
            .is_some_and(|view| !view.is_partial() || view.is_known_to(&me, &key.point()))
    }

    /// Returns whether every storage member is a replica of every key.
    pub(in crate::board) fn is_fully_replicated(&self) -> bool {
        let copies = self.roster.as_ref().map_or(1, |it| it.cluster().copies);
        !self.is_partial() && self.storage_members().nth(copies.into()).is_none()
    }

    /// Returns the ring pointers over the online storage members.
    pub(in crate::board) fn pointers(&mut self) -> Arc<Pointers> {
        match &self.pointers {
            Some(pointers) => pointers.clone(),
            None => {
                let alive = match self.phase {
                    Phase::Joined => self.online_storage_peers(),
                    _ => Vec::new(),
                };
                let pointers = Arc::new(match self.is_diskless() {
                    true => Pointers::beside(self.me, alive),
                    false => Pointers::new(self.me, alive),
                });
                self.pointers = Some(pointers.clone());
                pointers
            }
        }
    }

    pub(in crate::board) fn node_ref(&self, id: &Id) -> NodeRef {
        let contact = self.roster_contact(id);
        let mine = *id == self.me;
        NodeRef {
            id: *id,
            name: match mine {
                true => Some(self.settings.name.clone()),
                false => contact.map(|contact| contact.name.clone()),
            },
            endpoint: match mine {
                true => Some(self.settings.endpoint),
                false => contact.map(|contact| contact.endpoint),
            },
            alive: mine || self.is_online(id),
        }
    }

    pub(in crate::board) fn node_refs(&self, ids: &[Id]) -> Vec<NodeRef> {
        ids.iter().map(|id| self.node_ref(id)).collect()
    }

    /// Returns a board as a problem names it.
    pub(in crate::board) fn named(&self, id: &Id) -> health::Board {
        health::Board::new(*id, self.node_ref(id).name.as_ref().map(|it| it.as_str()))
    }

    /// Returns a board's name and short id, for messages to users.
    pub(in crate::board) fn name_of(&self, id: &Id) -> String {
        self.named(id).to_string()
    }

    /// Returns the offline boards and the removed one, if some records of a ring with files have
    /// replicas only on them.
    pub(in crate::board) fn only_holders(&self, removed: Id) -> Option<BTreeSet<Id>> {
        let roster = self.roster.as_ref()?;
        let copies = usize::from(roster.cluster().copies);
        let placed = roster
            .holders()
            .filter(|it| it.standing != Standing::Joining);
        let boards: BTreeSet<Id> = placed.map(|it| it.id).chain([removed]).collect();
        let offline = BTreeSet::from_iter(boards.iter().copied().filter(|id| !self.is_online(id)));
        let is_possible = self.files.is_raised && boards.len() > copies && offline.len() >= copies;
        let circle =
            is_possible.then(|| crate::placement::Circle::new(boards, roster.cluster().points))?;
        circle.has_range_within(&offline, copies).then_some(offline)
    }

    /// Returns whether a board whose last hello came at this time still counts as running.
    pub(in crate::board) fn is_recent(&self, at: Time) -> bool {
        // Discovery searches less often in a large ring.
        let boards = self.roster.iter().flat_map(|it| it.members()).count();
        let interval = Duration::from_secs(boards as u64).max(limit::SSDP_SEARCH_INTERVAL_MIN);
        self.now.time.since(at) < interval * SEARCHES_MISSED_MAX
    }

    /// Returns whether a member still runs, but is refused. The roster must confirm what its hello
    /// says, because this stops its removal and rolls an update back.
    pub(in crate::board) fn runs_too_old(&self, id: &Id) -> bool {
        let is_running = |at| self.is_online(id) || self.is_recent(at);
        (self.too_old.iter()).any(|it| it.0 == *id && is_running(it.2))
            && self.is_member(id)
            && self.roster_contact(id).is_some_and(predates_last_release)
    }

    /// Returns whether the ring may have another side (`trust/separation`).
    pub(in crate::board) fn has_removals(&self) -> bool {
        !self.is_partial() && self.roster.as_ref().is_some_and(Roster::has_removals)
    }

    /// Returns whether the board's ring runs in mode `partial`.
    pub(in crate::board) fn is_partial(&self) -> bool {
        let mode = self.roster.as_ref().map(|roster| roster.cluster().mode);
        mode == Some(RingMode::Partial)
    }
}
