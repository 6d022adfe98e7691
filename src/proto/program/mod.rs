//! The definitions of a ring, as every board stores them: a CRDT.
//!
//! In each slot the newest version wins, and a removed name leaves a tombstone with the version of
//! its removal. Two boards that exchange their entries therefore converge, whichever starts, and a
//! board that was offline cannot bring back a removed definition. Old tombstones are collected
//! into a `floor`, which has the same effect.
//!
//! A definition is opaque bytes here. One that a later release wrote is stored, included in the
//! digest and replicated like any other, and [`Definitions::program`] counts it as unreadable.
//!
//! [`Definitions::define`] enforces the limits on the owner. Merged rings may exceed them together,
//! so up to twice as much is stored. Beyond that the oldest versions are dropped, the same ones on
//! every board.

mod floor;

use std::collections::BTreeMap;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use roundel_base::call::CallError;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::program::{Definition, Namespace, Program, SHARE_SALT, Slot};
use roundel_base::version::Version;
use roundel_wire::peer::program::{Entry, WireSlot};

use crate::migrate;
use floor::Floor;

/// The format version: the first stored byte.
const LAYOUT: u8 = 1;
/// The factor by which merged rings may exceed the limits of one.
const MERGE_FACTOR: usize = 2;
/// The size limit in bytes of one message with definitions. Two of the longest definitions fit.
const PAGE_BYTES_MAX: usize = 2 * limit::DEFINITION_BYTES_MAX + 4 * 1_024;
/// Tombstones are collected from this number of entries on, which is before the owner is warned.
const COLLECT_FROM: usize = limit::DEFINED_NAMES_MAX * 3 / 4;
/// The newest tombstones stay, so that a floor is well below the changes that are under way.
const TOMBSTONES_KEPT: usize = 128;

/// The content of a slot: its version, and the definition's bytes unless it was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredEntry {
    version: Version,
    body: Option<Bytes>,
}

impl StoredEntry {
    fn bytes(&self) -> usize {
        self.body.as_ref().map_or(0, Bytes::len)
    }
}

/// The reason why stored bytes cannot be read as a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// A later release wrote the bytes, in this format version.
    #[error("the stored program has format version {0}, which this release cannot read")]
    Layout(u8),
    /// The bytes are damaged.
    #[error("the stored program is damaged")]
    Damaged,
}

/// All definitions and tombstones of a ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definitions {
    entries: BTreeMap<WireSlot, StoredEntry>,
}

/// Changes by the owner.
impl Definitions {
    /// Applies the changes atomically and returns the resulting entries. Each gets `version`, or a
    /// later one if its slot already has a later one.
    ///
    /// # Errors
    /// [`CallError::Invalid`] or [`CallError::TooLarge`] if the program would exceed a limit.
    /// Nothing has changed then.
    pub fn define(
        &mut self,
        changes: &[(Slot, Option<Definition>)],
        version: Version,
    ) -> Result<Vec<Entry>, CallError> {
        let mut changed: BTreeMap<WireSlot, StoredEntry> = BTreeMap::new();
        let floors = self.floors();
        for (slot, definition) in changes {
            let wire_slot = encode_slot(slot);
            check_name(&wire_slot.name)?;
            let current = self.entries.get(&wire_slot);
            let body = definition.as_ref().map(encode_body).transpose()?;
            if body.is_none() && current.is_none_or(|it| it.body.is_none()) {
                // The slot has no definition that could come back, so it needs no tombstone.
                changed.remove(&wire_slot);
                continue;
            }
            let above = current.map(|it| it.version.stamp.next());
            let stamp = above.unwrap_or_default().max(version.stamp);
            let covering = floors.iter().filter(|it| it.covers(&wire_slot, stamp));
            let stamp = covering.map(|it| it.stamp.next()).max().unwrap_or(stamp);
            let version = Version { stamp, ..version };
            changed.insert(wire_slot, StoredEntry { version, body });
        }
        let mut next = self.clone();
        next.entries.extend(changed.clone());
        // These may take rights away, which no limit must prevent.
        let is_exempt = |(slot, _): &(Slot, _)| {
            slot.shelf == Namespace::Setting
                && (slot.name == SHARE_SALT || self.version(slot).is_some())
        };
        if !changes.iter().all(is_exempt) {
            next.check_growth(self)?;
        }
        *self = next;
        Ok(changed.into_iter().map(entry_of).collect())
    }

    /// Returns whether so many names are in use that [`Definitions::collect`] is due.
    pub(crate) fn is_crowded(&self) -> bool {
        let tombstones = self.entries.values().filter(|it| it.body.is_none());
        self.entries.len() >= COLLECT_FROM && tombstones.count() > 2 * TOMBSTONES_KEPT
    }

    /// Replaces the older tombstones with a floor by the board `node`, and returns that.
    pub(crate) fn collect(&mut self, node: Id) -> Vec<Entry> {
        let (mut removed, kept): (Vec<_>, Vec<_>) =
            self.entries.iter().partition(|it| it.1.body.is_none());
        removed.sort_by_key(|it| it.1.version);
        let mut floor = Floor::default();
        for (wire_slot, it) in removed.iter().rev().skip(TOMBSTONES_KEPT) {
            floor.add(wire_slot, it.version.stamp);
        }
        kept.iter().for_each(|it| floor.spare(it.0));
        let (stamp, body) = (floor.stamp, floor.encode());
        let (shelf, name) = (floor::SHELF, Id::of(&body).to_string());
        let (place, version) = (WireSlot { shelf, name }, Version { stamp, node });
        self.merge((!floor.is_empty()).then_some(Entry {
            place,
            version,
            body: Some(body),
        }))
    }

    fn floors(&self) -> Vec<Floor> {
        let stored = self.entries.iter().filter(|it| it.0.shelf == floor::SHELF);
        (stored.filter_map(|it| Floor::decode(it.1.body.as_ref()?))).collect()
    }

    /// Checks the limits. A program that already exceeds one may still shrink or be edited.
    fn check_growth(&self, before: &Definitions) -> Result<(), CallError> {
        let grows = |count: fn(&Definitions) -> usize, max| {
            let now = count(self);
            (now > max && now > count(before)).then_some(now)
        };
        if grows(Definitions::count, limit::DEFINITIONS_MAX).is_some() {
            return Err(CallError::Invalid(format!(
                "the program would exceed the limit of {} definitions; remove unused ones",
                limit::DEFINITIONS_MAX
            )));
        }
        if grows(|it| it.entries.len(), limit::DEFINED_NAMES_MAX).is_some() {
            return Err(CallError::Invalid(
                "the program has reached the limit of 1,024 names, which includes the names of \
                 removed definitions; those are freed once every board is online"
                    .into(),
            ));
        }
        match grows(Definitions::bytes, limit::PROGRAM_BYTES_MAX) {
            Some(bytes) => Err(CallError::Invalid(format!(
                "the program would be {bytes} bytes, but the limit is {}; shorten or remove \
                 definitions, and store data in keys instead",
                limit::PROGRAM_BYTES_MAX
            ))),
            None => Ok(()),
        }
    }
}

/// Replication between boards.
impl Definitions {
    /// Whether nothing was ever defined.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Merges the entries that are newer than the local ones, and returns them.
    pub fn merge(&mut self, entries: impl IntoIterator<Item = Entry>) -> Vec<Entry> {
        let mut newer = Vec::new();
        for entry in entries {
            let current = self.entries.get(&entry.place);
            if current.is_none_or(|it| it.version < entry.version) && is_valid(&entry) {
                let Entry {
                    place: wire_slot,
                    version,
                    body,
                } = entry.clone();
                self.entries
                    .insert(wire_slot, StoredEntry { version, body });
                newer.push(entry);
            }
        }
        if !newer.is_empty() {
            for floor in self.floors() {
                // A covered entry is a collected tombstone, or a version that one had replaced.
                (self.entries).retain(|wire_slot, it| !floor.covers(wire_slot, it.version.stamp));
            }
            self.trim();
            newer.retain(|entry| self.entries.contains_key(&entry.place));
        }
        newer
    }

    /// Drops the oldest entries beyond the limits for merged rings. Whether an entry is dropped
    /// depends only on newer ones, so boards that receive the same entries in any order converge.
    fn trim(&mut self) {
        let names_max = MERGE_FACTOR * limit::DEFINED_NAMES_MAX;
        let bytes_max = MERGE_FACTOR * limit::PROGRAM_BYTES_MAX;
        if self.entries.len() <= names_max && self.bytes() <= bytes_max {
            return;
        }
        // Floors are dropped last.
        let rank = |slot: &WireSlot, it: &StoredEntry| (slot.shelf == floor::SHELF, it.version);
        let entries = self.entries.iter();
        let mut newest: Vec<(_, &WireSlot, usize)> = entries
            .map(|(wire_slot, it)| (rank(wire_slot, it), wire_slot, it.bytes()))
            .collect();
        newest.sort_unstable_by(|one, other| other.cmp(one));
        let mut bytes = 0;
        let fits = |(_, _, more): &&(_, &WireSlot, usize)| {
            bytes += more;
            bytes <= bytes_max
        };
        let stored = newest.iter().take(names_max).take_while(fits).last();
        let oldest = stored.map(|(least, wire_slot, _)| (*least, (*wire_slot).clone()));
        self.entries.retain(|wire_slot, it| {
            let oldest = oldest.as_ref();
            oldest.is_some_and(|(least, last)| (rank(wire_slot, it), wire_slot) >= (*least, last))
        });
    }

    /// Keeps only the definitions whose slots are wanted, and no tombstone or floor.
    pub(crate) fn retain(&mut self, is_wanted: &dyn Fn(&Slot) -> bool) {
        self.entries.retain(|wire_slot, it| {
            it.body.is_some() && decode_slot(wire_slot).is_some_and(|slot| is_wanted(&slot))
        });
    }

    /// Like [`Definitions::retain`], but keeps what was revoked or withdrawn. Each credential
    /// becomes the revocation of its earlier versions, which it may have replaced.
    pub(crate) fn retain_with_revocations(&mut self, is_wanted: &dyn Fn(&Slot) -> bool) {
        self.entries
            .retain(|wire_slot, it| match decode_slot(wire_slot) {
                Some(slot) if slot.is_credential() => {
                    if it.body.take().is_some() {
                        it.version.stamp.0 = it.version.stamp.0.saturating_sub(1);
                    }
                    true
                }
                Some(slot) if it.body.is_none() => slot.is_publication(),
                slot => slot.is_some_and(|it| is_wanted(&it)),
            });
    }

    /// Returns the version of a slot's definition, or `None` if it has none.
    pub fn version(&self, slot: &Slot) -> Option<Version> {
        let stored = self.entries.get(&encode_slot(slot))?;
        stored.body.as_ref().map(|_| stored.version)
    }

    /// Returns a digest that differs between boards with different definitions.
    pub fn digest(&self) -> [u8; 16] {
        let mut hash = Sha256::new();
        for (wire_slot, it) in &self.entries {
            hash.update([wire_slot.shelf]);
            hash.update((wire_slot.name.len() as u64).to_be_bytes());
            hash.update(&wire_slot.name);
            hash.update(it.version.stamp.0.to_be_bytes());
            hash.update(it.version.node.as_bytes());
        }
        let hash = hash.finalize();
        let (half, _) = hash.as_slice().split_at(16);
        half.try_into().expect("the slice has 16 bytes")
    }

    /// Returns all slots with their versions.
    pub fn versions(&self) -> Vec<(WireSlot, Version)> {
        let entries = self.entries.iter();
        entries
            .map(|(wire_slot, it)| (wire_slot.clone(), it.version))
            .collect()
    }

    /// Compares with another board's versions. Returns the entries that it lacks, and the slots
    /// that this board lacks.
    pub fn compare(&self, theirs: Vec<(WireSlot, Version)>) -> (Vec<Entry>, Vec<WireSlot>) {
        let theirs: BTreeMap<WireSlot, Version> = theirs.into_iter().collect();
        let newer = self.entries.iter().filter(|(wire_slot, it)| {
            let there = theirs.get(wire_slot);
            there.is_none_or(|there| *there < it.version)
        });
        let newer = newer.map(|(wire_slot, it)| entry_of((wire_slot.clone(), it.clone())));
        let (newer, floors) = (Vec::from_iter(newer), self.floors());
        let lacks = theirs.into_iter().filter(|(wire_slot, version)| {
            let here = self.entries.get(wire_slot);
            here.is_none_or(|it| it.version < *version)
                && !floors.iter().any(|it| it.covers(wire_slot, version.stamp))
        });
        (newer, lacks.map(|(wire_slot, _)| wire_slot).collect())
    }

    /// Returns the entries in these slots.
    pub fn entries(&self, wire_slots: Vec<WireSlot>) -> Vec<Entry> {
        let here = wire_slots.into_iter().filter_map(|wire_slot| {
            let stored = self.entries.get(&wire_slot)?.clone();
            Some(entry_of((wire_slot, stored)))
        });
        here.collect()
    }
}

/// Persistence and decoding.
impl Definitions {
    /// Encodes the definitions for storage.
    pub fn to_bytes(&self) -> Bytes {
        let entries = self.entries.clone().into_iter();
        let entries: Vec<Entry> = entries.map(entry_of).collect();
        let bytes = postcard::to_vec(&(LAYOUT, entries));
        bytes.expect("postcard can encode every entry").into()
    }

    /// Decodes the result of [`Definitions::to_bytes`].
    ///
    /// # Errors
    /// Any [`ReadError`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Definitions, ReadError> {
        match bytes.first() {
            Some(&LAYOUT) => {}
            Some(&other) => return Err(ReadError::Layout(other)),
            None => return Err(ReadError::Damaged),
        }
        let entries = postcard::from_bytes::<Vec<Entry>>(&bytes[1..]);
        let mut definitions = Definitions::default();
        definitions.merge(entries.map_err(|_| ReadError::Damaged)?);
        Ok(definitions)
    }

    /// Returns the program, as this release understands it.
    pub fn program(&self) -> Program {
        let mut program = Program::default();
        for (wire_slot, it) in self.entries.iter().filter(|it| it.0.shelf != floor::SHELF) {
            let definition = match &it.body {
                Some(body) => decode_body(body).map(Some),
                None => Some(None),
            };
            match (decode_slot(wire_slot), definition) {
                (Some(slot), Some(definition)) => {
                    let version = it.version;
                    let entry = roundel_base::program::Entry {
                        version,
                        definition,
                    };
                    program.entries.insert(slot, entry);
                }
                _ => program.unreadable += usize::from(it.body.is_some()),
            }
        }
        program
    }

    fn count(&self) -> usize {
        let entries = self.entries.iter().filter(|it| it.0.shelf != floor::SHELF);
        entries.filter(|it| it.1.body.is_some()).count()
    }

    fn bytes(&self) -> usize {
        self.entries.values().map(StoredEntry::bytes).sum()
    }
}

/// Splits entries so that each part fits a message.
pub fn pages(entries: Vec<Entry>) -> Vec<Vec<Entry>> {
    let mut pages: Vec<Vec<Entry>> = Vec::new();
    let mut room = 0;
    for entry in entries {
        // Names and versions take space as well.
        let bytes = entry.body.as_ref().map_or(0, Bytes::len) + entry.place.name.len() + 64;
        match pages.last_mut().filter(|_| bytes <= room) {
            Some(page) => page.push(entry),
            None => {
                room = PAGE_BYTES_MAX;
                pages.push(vec![entry]);
            }
        }
        room = room.saturating_sub(bytes);
    }
    pages
}

fn entry_of((wire_slot, stored): (WireSlot, StoredEntry)) -> Entry {
    let StoredEntry { version, body } = stored;
    Entry {
        place: wire_slot,
        version,
        body,
    }
}

fn encode_slot(slot: &Slot) -> WireSlot {
    let shelf = match slot.shelf {
        Namespace::Named => 0,
        Namespace::Route => 1,
        Namespace::Device => 2,
        Namespace::Setting => 3,
    };
    let name = slot.name.clone();
    WireSlot { shelf, name }
}

fn decode_slot(wire_slot: &WireSlot) -> Option<Slot> {
    let shelf = match wire_slot.shelf {
        0 => Namespace::Named,
        1 => Namespace::Route,
        2 => Namespace::Device,
        3 => Namespace::Setting,
        _ => return None,
    };
    let name = wire_slot.name.clone();
    Some(Slot { shelf, name })
}

fn encode_body(definition: &Definition) -> Result<Bytes, CallError> {
    let body = postcard::to_vec(definition).expect("postcard can encode every definition");
    match body.len() <= limit::DEFINITION_BYTES_MAX {
        true => Ok(body.into()),
        false => Err(CallError::TooLarge {
            what: "the definition",
            got: body.len(),
            max: limit::DEFINITION_BYTES_MAX,
        }),
    }
}

/// Decodes a definition. Returns `None` if a later release wrote it.
fn decode_body(body: &[u8]) -> Option<Definition> {
    match postcard::take_from_bytes(body) {
        Ok((definition, rest)) if rest.is_empty() || migrate::is_definition_trailer(rest) => {
            Some(definition)
        }
        _ => None,
    }
}

fn check_name(name: &str) -> Result<(), CallError> {
    match is_name(name) {
        true => Ok(()),
        false => Err(CallError::Invalid(format!(
            "a name in the program must be 1 to {} bytes long",
            limit::DEFINED_NAME_BYTES_MAX
        ))),
    }
}

fn is_name(name: &str) -> bool {
    (1..=limit::DEFINED_NAME_BYTES_MAX).contains(&name.len())
}

/// Whether an entry is within the limits, as all entries from correct boards are.
fn is_valid(entry: &Entry) -> bool {
    let bytes = entry.body.as_ref().map_or(0, Bytes::len);
    is_name(&entry.place.name) && bytes <= limit::DEFINITION_BYTES_MAX
}

#[cfg(test)]
mod tests;
