//! The roster: the ring's membership list, a CRDT that every board persists.
//!
//! The founder's roster has the founder as its only member. Each change raises one entry's
//! (generation, standing), which never decreases. Rosters are merged entry by entry, so gossip may
//! arrive late, twice or out of order. An offline board keeps its entry: liveness never changes the
//! roster. `Left` and `Forgotten` entries remain, so that stale gossip cannot bring a board back. A
//! board returns with a higher generation.
//!
//! ```text
//! Joining ──▶ Member ──▶ Leaving ──▶ Left          one generation
//!    ╰──────────┴───────────┴──────▶ Forgotten
//! Diskless ─────────────────────────▶ Left         a board that cannot store replicas
//! Leaving, Left, Forgotten ──▶ Member or Joining   generation + 1
//! Left ─────────────────────▶ Diskless             generation + 1
//! ```
//!
//! Members are all boards that belong to the ring. *Storage members* (`holders` in the API) are
//! those that store replicas or are about to. Only they count in placement, quorums and majorities.
//!
//! In mode `partial` a board's roster holds only its neighbourhood ([`Roster::around`]): the
//! nearest members on each side, and the former members between them.
//!
//! Contacts (the boards' addresses) are gossiped with the entries, and the highest (boot, renewal)
//! wins. `proto/placement` derives the replicas from the roster.

pub mod absence;
pub(crate) mod side;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::migrate;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::{Cluster, Contact, Entry, RingMode, Standing};
use roundel_wire::peer::{PlacementDigest, RosterDigest, RosterState};

/// One board's view of the membership of a ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    cluster: Cluster,
    entries: BTreeMap<Id, Entry>,
    contacts: BTreeMap<Id, Contact>,
    /// Mode `partial`: only the neighbourhood of this board is kept.
    centre: Option<Id>,
    digest: PlacementDigest,
    knowledge: RosterDigest,
}

/// The changes that a merge made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Entries that were added or raised.
    pub entries: Vec<Entry>,
    /// Contacts that were added or replaced.
    pub contacts: Vec<Contact>,
}

impl Changes {
    /// Returns whether nothing changed.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.contacts.is_empty()
    }
}

/// The stored form of the roster: the layout version, then the state (postcard).
#[derive(Serialize, Deserialize)]
struct Stored {
    layout: u8,
    state: RosterState,
}

const LAYOUT: u8 = 2;

/// The reason why a stored roster cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RosterError {
    /// The bytes are not a valid roster.
    #[error("the stored member list is damaged")]
    Damaged,
    /// The roster was written by a newer release.
    #[error(
        "the stored member list has format version {got}, but this release reads only versions up \
         to {LAYOUT}"
    )]
    Newer {
        /// The layout version that was found.
        got: u8,
    },
}

impl Roster {
    /// Creates the roster of a new ring with the founder as its only member.
    pub fn found(cluster: Cluster, founder: Contact) -> Self {
        let mut roster = Roster::empty(cluster);
        roster.set(Entry {
            id: founder.id,
            generation: 1,
            standing: Standing::Member,
        });
        roster.note_contact(founder);
        roster
    }

    /// Creates a roster from a received or stored state.
    pub fn from_state(state: RosterState) -> Self {
        let mut roster = Roster::empty(state.cluster.clone());
        roster.merge(&state);
        roster
    }

    fn empty(cluster: Cluster) -> Self {
        let mut roster = Roster {
            cluster,
            entries: BTreeMap::new(),
            contacts: BTreeMap::new(),
            centre: None,
            digest: PlacementDigest::default(),
            knowledge: RosterDigest::default(),
        };
        roster.update_digests();
        roster
    }

    /// In mode `partial`, restricts the roster to the neighbourhood of `centre` from now on.
    pub fn around(mut self, centre: Id) -> Self {
        if self.cluster.mode == RingMode::Partial {
            self.centre = Some(centre);
            self.prune();
        }
        self
    }

    /// Drops the entries beyond the nearest members on each side. This changes no board's standing
    /// and is not gossiped.
    pub fn prune(&mut self) {
        let Some((first, last)) = self.ends() else {
            return;
        };
        let outside = |id: &Id| id.is_in_open(&last, &first);
        let before = self.entries.len();
        self.entries.retain(|id, _| !outside(id));
        if self.entries.len() == before {
            return;
        }
        self.contacts.retain(|id, _| !outside(id));
        self.update_digests();
    }

    /// Returns the outermost neighbours before and after the centre, or `None` if the roster may
    /// contain the whole ring.
    pub fn ends(&self) -> Option<(Id, Id)> {
        let centre = self.centre?;
        let others = |entry: &&Entry| entry.standing.belongs() && entry.id != centre;
        let ids: Vec<Id> = self.entries.values().filter(others).map(|e| e.id).collect();
        let side = limit::NEIGHBOURS_PER_SIDE;
        let after = ids.partition_point(|id| *id < centre);
        let first = (after + ids.len()).checked_sub(side)?;
        (ids.len() >= 2 * side)
            .then(|| (ids[first % ids.len()], ids[(after + side - 1) % ids.len()]))
    }

    /// Returns whether `board`, whose roster is `state`, lacks something from this roster that
    /// concerns it.
    pub fn has_news_for(&self, board: &Id, state: &RosterState) -> bool {
        let theirs = Roster::from_state(state.clone()).around(*board);
        !{ theirs }.merge(&self.state()).is_empty()
    }

    /// Parses the output of [`Roster::to_bytes`], and also returns the bytes that follow it.
    ///
    /// # Errors
    /// [`RosterError`] if the bytes are damaged or too new. The caller must not overwrite them.
    pub fn from_bytes(bytes: &[u8]) -> Result<(Self, &[u8]), RosterError> {
        match bytes.first() {
            Some(&LAYOUT) => {}
            Some(&migrate::roster::LAYOUT_V1) => {
                let (state, rest) =
                    migrate::roster::decode_v1(bytes).ok_or(RosterError::Damaged)?;
                return Ok((Roster::from_state(state), rest));
            }
            Some(&got) if got > LAYOUT => return Err(RosterError::Newer { got }),
            _ => return Err(RosterError::Damaged),
        }
        let (stored, rest) =
            postcard::take_from_bytes::<Stored>(bytes).map_err(|_| RosterError::Damaged)?;
        Ok((Roster::from_state(stored.state), rest))
    }

    /// Encodes the roster for storage.
    pub fn to_bytes(&self) -> Vec<u8> {
        postcard::to_vec(&Stored {
            layout: LAYOUT,
            state: self.state(),
        })
        .expect("a roster's lengths are known")
    }

    /// Returns the complete state, for a message.
    pub fn state(&self) -> RosterState {
        RosterState {
            cluster: self.cluster.clone(),
            entries: self.entries.values().cloned().collect(),
            contacts: self.contacts.values().cloned().collect(),
        }
    }

    /// Returns a state with only these changes, for a message.
    pub fn delta(&self, changes: &Changes) -> RosterState {
        RosterState {
            cluster: self.cluster.clone(),
            entries: changes.entries.clone(),
            contacts: changes.contacts.clone(),
        }
    }

    /// Returns the ring's id and parameters.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the digest of the entries. Equal digests mean equal placement. Diskless members are
    /// excluded, so their joining disturbs no operation.
    pub fn digest(&self) -> PlacementDigest {
        self.digest
    }

    /// Returns the digest of everything that is gossiped: all entries and the versions of their
    /// contacts. Boards with equal digests have nothing to exchange.
    pub fn knowledge(&self) -> RosterDigest {
        self.knowledge
    }

    /// Returns a board's entry.
    pub fn entry(&self, id: &Id) -> Option<&Entry> {
        self.entries.get(id)
    }

    /// Returns a board's last known contact.
    pub fn contact(&self, id: &Id) -> Option<&Contact> {
        self.contacts.get(id)
    }

    /// Returns the members in id order.
    pub fn members(&self) -> impl Iterator<Item = &Entry> {
        self.entries
            .values()
            .filter(|entry| entry.standing.belongs())
    }

    /// Returns the storage members, which store replicas or are about to, in id order.
    pub fn holders(&self) -> impl Iterator<Item = &Entry> {
        self.entries
            .values()
            .filter(|entry| entry.standing.is_storage_member())
    }

    /// Returns the number of boards that were removed while they were offline.
    pub(crate) fn forgotten_count(&self) -> usize {
        self.entries
            .values()
            .filter(|it| it.standing == Standing::Forgotten)
            .count()
    }

    /// Returns whether a board is removed, or has ever been by hand.
    pub(crate) fn has_removals(&self) -> bool {
        (self.entries.values())
            .any(|it| it.standing == Standing::Forgotten || it.hand_removals() > 0)
    }

    /// Returns whether a board is a storage member.
    pub fn is_holder(&self, id: &Id) -> bool {
        self.entry(id)
            .is_some_and(|entry| entry.standing.is_storage_member())
    }

    /// Returns whether a board is a member.
    pub fn has(&self, id: &Id) -> bool {
        self.entry(id).is_some_and(|entry| entry.standing.belongs())
    }

    /// Returns whether no storage member is joining or leaving.
    pub fn is_settled(&self) -> bool {
        self.holders()
            .all(|entry| entry.standing == Standing::Member)
    }

    /// Sets an entry if it ranks higher than the current one. Returns whether the roster changed.
    pub fn set(&mut self, entry: Entry) -> bool {
        let changed = self.merge_entry(entry);
        if changed {
            self.update_digests();
        }
        changed
    }

    fn merge_entry(&mut self, entry: Entry) -> bool {
        let rank = |entry: &Entry| (entry.generation, entry.standing);
        let higher = self
            .entries
            .get(&entry.id)
            .is_none_or(|old| rank(old) < rank(&entry));
        if higher
            && (self.entries.len() < limit::ROSTER_MAX * 2 || self.entries.contains_key(&entry.id))
        {
            self.entries.insert(entry.id, entry);
            return true;
        }
        false
    }

    /// Stores a contact if it is newer than the current one. Returns whether it was.
    pub fn note_contact(&mut self, contact: Contact) -> bool {
        let newer = self.merge_contact(contact);
        if newer {
            self.update_digests();
        }
        newer
    }

    fn merge_contact(&mut self, contact: Contact) -> bool {
        let newer = self
            .contacts
            .get(&contact.id)
            .is_none_or(|old| (old.boot, old.renewal) < (contact.boot, contact.renewal));
        if newer {
            self.contacts.insert(contact.id, contact);
        }
        newer
    }

    /// Merges another board's state into this roster. The caller must check that it is of the same
    /// ring.
    pub fn merge(&mut self, other: &RosterState) -> Changes {
        let mut changes = Changes::default();
        for entry in &other.entries {
            if self.merge_entry(entry.clone()) {
                changes.entries.push(entry.clone());
            }
        }
        for contact in &other.contacts {
            if self.entries.contains_key(&contact.id) && self.merge_contact(contact.clone()) {
                changes.contacts.push(contact.clone());
            }
        }
        if !changes.is_empty() {
            self.prune();
            changes
                .entries
                .retain(|entry| self.entries.contains_key(&entry.id));
            changes
                .contacts
                .retain(|contact| self.contacts.contains_key(&contact.id));
            self.update_digests();
        }
        changes
    }

    fn update_digests(&mut self) {
        let mut bytes = Vec::with_capacity(16 + self.entries.len() * 37);
        bytes.extend_from_slice(&self.cluster.id.0);
        let (diskless, placed): (Vec<&Entry>, Vec<&Entry>) =
            (self.entries.values()).partition(|entry| entry.standing == Standing::Diskless);
        for entry in placed {
            push_entry(&mut bytes, entry);
        }
        self.digest = PlacementDigest(first_bytes(&bytes));
        for entry in diskless {
            push_entry(&mut bytes, entry);
        }
        let known = self.contacts.values();
        // A contact without an entry is not accepted by other boards.
        for contact in known.filter(|contact| self.entries.contains_key(&contact.id)) {
            bytes.extend_from_slice(contact.id.as_bytes());
            bytes.extend_from_slice(&contact.boot.to_be_bytes());
            bytes.extend_from_slice(&contact.renewal.to_be_bytes());
        }
        self.knowledge = RosterDigest(first_bytes(&bytes));
    }
}

fn push_entry(bytes: &mut Vec<u8>, entry: &Entry) {
    bytes.extend_from_slice(entry.id.as_bytes());
    bytes.extend_from_slice(&entry.generation.to_be_bytes());
    bytes.push(entry.standing as u8);
}

fn first_bytes(bytes: &[u8]) -> u64 {
    let hash = Id::of(bytes);
    let first = hash.as_bytes().first_chunk();
    u64::from_be_bytes(*first.expect("an id has eight bytes"))
}

#[cfg(test)]
mod tests;
