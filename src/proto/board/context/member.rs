//! Who is in the ring, who of them is there, and what that makes of the placement.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::{Context, Linked, Phase};
use crate::board::outbox::LinkId;
use crate::placement::View;
use crate::replication::needed;
use crate::ring::Pointers;
use crate::roster::Roster;
use crate::session::{VERSION_ENCRYPTED, VERSION_HEADS};
use roundel_base::call::{Consistency, NodeRef};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::member::{ClusterId, Contact, Entry, RingMode, Standing};
use roundel_base::store::{Batch, Change};
use roundel_base::version::Version;
use roundel_wire::peer::{Agreement, Knowledge};

/// Of a ring of two the board that is left takes writes by itself after this: the other may just
/// have been started anew.
const ALONE_TIME: Duration = Duration::from_secs(3);

impl Context {
    /// A link to the board is up.
    pub(in crate::board) fn is_linked(&self, id: &Id) -> bool {
        self.linked.contains_key(id)
    }

    /// A link to the board is up, and it compares without sending values.
    pub(in crate::board) fn knows_heads(&self, id: &Id) -> bool {
        self.linked.get(id).is_some_and(|linked| linked.knows_heads)
    }

    /// Returns whether this board takes part in strong keys. It does not if it lists only the
    /// protocol of the first release, as a test does to stand in for that release.
    pub(in crate::board) fn supports_strong_keys(&self) -> bool {
        self.protocols.contains(&VERSION_HEADS)
    }

    /// Returns whether another board is linked and runs a release without strong keys.
    pub(in crate::board) fn lacks_strong_keys(&self, id: &Id) -> bool {
        self.linked
            .get(id)
            .is_some_and(|linked| !linked.knows_heads)
    }

    /// Returns whether a board lists protocol 5. Its hello is more recent than the roster.
    pub(in crate::board) fn lists_current_protocol(&self, id: &Id) -> bool {
        if *id == self.me {
            return self.protocols.contains(&VERSION_ENCRYPTED);
        }
        let linked = self.linked.get(id).map(|linked| &linked.contact);
        let contact = linked.or_else(|| self.roster.as_ref()?.contact(id));
        contact.is_some_and(|contact| contact.lists_protocol(VERSION_ENCRYPTED))
    }

    /// The link that frames for a board go by.
    pub(in crate::board) fn link_to(&self, id: &Id) -> Option<LinkId> {
        self.linked.get(id).map(|linked| linked.link)
    }

    /// How a linked board introduced itself.
    pub(in crate::board) fn introduced(&self, id: &Id) -> Option<Contact> {
        self.linked.get(id).map(|linked| linked.contact.clone())
    }

    /// A link to that address is up.
    pub(in crate::board) fn is_linked_at(&self, remote: &SocketAddr) -> bool {
        self.linked.values().any(|linked| linked.remote == *remote)
    }

    /// The board that answers at an address.
    pub(in crate::board) fn peer_at(&self, address: &SocketAddr) -> Option<Id> {
        let is_there = |linked: &Linked| [linked.remote, linked.contact.endpoint].contains(address);
        let mut linked = self.linked.iter();
        let there = linked.find(|(_, linked)| is_there(linked));
        there.map(|(id, _)| *id)
    }

    /// The board took a link of this one's making.
    pub(in crate::board) fn has_reached(&self, id: &Id) -> bool {
        self.reached.contains(id)
    }

    /// The board has its place among the pointers; always in mode `full`.
    pub(in crate::board) fn is_in_ring(&self) -> bool {
        !self.is_partial() || self.has_place
    }

    /// The boards to which links are up.
    pub(in crate::board) fn linked_peers(&self) -> Vec<Id> {
        self.linked.keys().copied().collect()
    }

    /// The owner of these keys lays them out as this board does, as far as this board knows.
    pub(in crate::board) fn may_confirm(
        &mut self,
        theirs: Agreement,
        items: &[(Key, Version)],
    ) -> bool {
        let points: Vec<Id> = items.iter().map(|(key, _)| key.point()).collect();
        let Some(mine) = self.view() else {
            return false;
        };
        // At the far end of the owner's neighbourhood the keys' copies are not known.
        !points.iter().all(|point| mine.reaches(point)) || mine.agreement(&points) == theirs
    }

    /// The batch every write of an item becomes, here and for others.
    pub(in crate::board) fn item_batch(&self, item: Item, patient: bool) -> Batch {
        Batch {
            changes: vec![Change::Merge(item)],
            high_water: Some(self.clock.high_water()),
            patient,
        }
    }

    /// It is in a ring of others.
    pub(in crate::board) fn is_alone(&self) -> bool {
        let roster = self.roster.as_ref().filter(|_| self.phase == Phase::Joined);
        roster.is_none_or(|roster| roster.members().count() <= 1)
    }

    /// It is in this ring.
    pub(in crate::board) fn is_ring(&self, id: &ClusterId) -> bool {
        self.ring() == Some(*id)
    }

    /// The ring that it is in.
    pub(in crate::board) fn ring(&self) -> Option<ClusterId> {
        let roster = self.roster.as_ref().filter(|_| self.phase == Phase::Joined);
        roster.map(|roster| roster.cluster().id)
    }

    pub(in crate::board) fn is_member(&self, id: &Id) -> bool {
        self.roster.as_ref().is_some_and(|roster| roster.has(id))
    }

    /// The placement of the roster as it is, laid out when first asked for.
    pub(in crate::board) fn view(&mut self) -> Option<Arc<View>> {
        let roster = self.roster.as_ref()?;
        if self
            .view
            .as_ref()
            .is_none_or(|view| view.digest() != roster.digest())
        {
            self.view = View::after(self.view.as_deref(), roster).map(Arc::new);
        }
        self.view.clone()
    }

    /// What the boards that operate on these keys together must agree on.
    pub(in crate::board) fn agreement<'a>(
        &mut self,
        keys: impl IntoIterator<Item = &'a Key>,
    ) -> Agreement {
        let points: Vec<Id> = keys.into_iter().map(Key::point).collect();
        match self.view() {
            Some(view) => view.agreement(&points),
            None => self.roster_digest(),
        }
    }

    pub(in crate::board) fn roster_digest(&self) -> Agreement {
        self.roster
            .as_ref()
            .map_or_else(Agreement::default, Roster::digest)
    }

    /// What [`Roster::knowledge`] says; 0 without a roster.
    pub(in crate::board) fn knowledge(&self) -> Knowledge {
        self.roster
            .as_ref()
            .map_or_else(Knowledge::default, Roster::knowledge)
    }

    pub(in crate::board) fn my_contact(&self) -> Contact {
        let mut version = self.settings.version.clone();
        if self.protocols.contains(&VERSION_ENCRYPTED) {
            version += &format!("{}{VERSION_ENCRYPTED}", Contact::PROTOCOLS_MARK);
        }
        Contact {
            id: self.me,
            name: self.settings.name.clone(),
            boot: self.settings.boot,
            life: self.settings.life,
            renewal: self.detector.me().renewal,
            endpoint: self.settings.endpoint,
            version,
        }
    }

    /// Belongs to the roster and is alive.
    pub(in crate::board) fn is_present(&self, id: &Id) -> bool {
        let belongs = self.roster.as_ref().is_some_and(|roster| roster.has(id));
        // Members answer no probes of a board that was struck off, but speak with it on links.
        let speaks = self.is_returning() && self.is_linked(id);
        belongs && (self.detector.is_alive(id) || speaks)
    }

    pub(in crate::board) fn member_ids(&self) -> Vec<Id> {
        self.roster
            .iter()
            .flat_map(Roster::members)
            .map(|entry| entry.id)
            .collect()
    }

    /// Every other member that is alive.
    pub(in crate::board) fn present_others(&self) -> Vec<Id> {
        let others = self.member_ids();
        others
            .into_iter()
            .filter(|id| *id != self.me && self.is_present(id))
            .collect()
    }

    pub(in crate::board) fn absent_members(&self) -> BTreeSet<Id> {
        self.member_ids()
            .into_iter()
            .filter(|id| !self.is_present(id))
            .collect()
    }

    /// The board holds copies, or is about to: it counts in quorums and majorities.
    pub(in crate::board) fn is_holder(&self, id: &Id) -> bool {
        self.roster.as_ref().is_some_and(|r| r.is_holder(id))
    }

    pub(in crate::board) fn holder_ids(&self) -> Vec<Id> {
        self.roster
            .iter()
            .flat_map(Roster::holders)
            .map(|entry| entry.id)
            .collect()
    }

    /// Every other holder that is alive.
    pub(in crate::board) fn present_holders(&self) -> Vec<Id> {
        let mut present = self.present_others();
        present.retain(|id| self.is_holder(id));
        present
    }

    pub(in crate::board) fn absent_holders(&self) -> BTreeSet<Id> {
        let mut absent = self.absent_members();
        absent.retain(|id| self.is_holder(id));
        absent
    }

    /// Boards that, when absent together, may have acknowledged a write among themselves.
    pub(in crate::board) fn write_quorum(&self) -> usize {
        let copies = self
            .roster
            .as_ref()
            .map_or(1, |r| usize::from(r.cluster().copies));
        needed(copies.min(self.holder_ids().len()), Consistency::Quorum)
    }

    /// This board has nothing to keep copies on.
    pub(in crate::board) fn is_diskless(&self) -> bool {
        self.settings.diskless.is_some()
    }

    /// It keeps nothing, and none that does is there: it stands for no ring.
    pub(in crate::board) fn is_stranded(&self) -> bool {
        self.is_diskless() && self.present_holders().is_empty()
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

    /// This board may lay out operations on the key: it holds a copy, or knows the whole roster.
    pub(in crate::board) fn knows_copies(&mut self, key: &Key) -> bool {
        let me = self.me;
        self.view()
            .is_some_and(|view| view.is_known_to(&me, &key.point()))
    }

    /// The other board of a ring of two is gone, and has been for a while. Both would refuse every
    /// write otherwise, and no third is there that could have more. What each of them is given
    /// until they are together again has one copy; of two writes of a key the later one stands.
    pub(in crate::board) fn is_left_alone(&self) -> bool {
        let holders = match self.settings.writes_alone && !self.is_partial() {
            true => self.holder_ids(),
            false => return false,
        };
        let is_gone =
            |id: &Id| *id != self.me && self.counters.is_down_for(self.now.time, id, ALONE_TIME);
        holders.len() == 2 && holders.contains(&self.me) && holders.iter().any(is_gone)
    }

    /// The live boards around this one that keep copies.
    pub(in crate::board) fn pointers(&mut self) -> Arc<Pointers> {
        match &self.pointers {
            Some(pointers) => pointers.clone(),
            None => {
                let alive = match self.phase {
                    Phase::Joined => self.present_holders(),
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
            alive: mine || self.is_present(id),
        }
    }

    pub(in crate::board) fn node_refs(&self, ids: &[Id]) -> Vec<NodeRef> {
        ids.iter().map(|id| self.node_ref(id)).collect()
    }

    /// A board's name with the start of its id, for messages to people.
    pub(in crate::board) fn name_of(&self, id: &Id) -> String {
        match self.node_ref(id).name {
            Some(name) => format!("{name} ({})", id.short()),
            None => id.short(),
        }
    }

    /// The board's ring runs in mode `partial`.
    pub(in crate::board) fn is_partial(&self) -> bool {
        let mode = self.roster.as_ref().map(|roster| roster.cluster().mode);
        mode == Some(RingMode::Partial)
    }
}
