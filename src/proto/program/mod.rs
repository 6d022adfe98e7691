//! The definitions of a ring, as every board keeps them: a CRDT.
//!
//! Of each place the newest version stands, and a name that was removed leaves a mark with the
//! version of its removal. So two boards that tell each other what they hold end with the same,
//! whoever begins, and nothing that was removed comes back from a board that was away.
//!
//! A definition is a string of bytes here. One that a later release wrote is kept, counted in the
//! digest and passed on like any other, and [`Definitions::program`] counts it as unreadable.
//!
//! [`Definitions::define`] holds an owner to the limits. Rings that meet may have more together:
//! twice as much is kept. Of what goes beyond that the oldest versions go, on every board alike.

mod compatibility;

use std::collections::BTreeMap;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use roundel_base::call::CallError;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::program::{Definition, Program, Shelf, Slot};
use roundel_base::version::Version;
use roundel_wire::peer::program::{Entry, Place};

pub use compatibility::{is_plain_rule, new_feature};

/// The first byte on flash.
const LAYOUT: u8 = 1;
/// What rings that meet may have together, in limits of one.
const TOGETHER: usize = 2;
/// Bytes of a message with definitions: two of the longest fit.
const PAGE_BYTES_MAX: usize = 2 * limit::DEFINITION_BYTES_MAX + 4 * 1_024;

/// Of a place: its version, and the definition's bytes unless it was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Kept {
    version: Version,
    body: Option<Bytes>,
}

impl Kept {
    fn bytes(&self) -> usize {
        self.body.as_ref().map_or(0, Bytes::len)
    }
}

/// Why what lies on flash is no program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// A later release wrote it.
    #[error("the program on flash has layout {0}, which this release does not know")]
    Layout(u8),
    /// It is damaged.
    #[error("the program on flash is damaged")]
    Damaged,
}

/// All that is defined.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definitions {
    entries: BTreeMap<Place, Kept>,
}

/// What an owner does.
impl Definitions {
    /// Takes all of these changes or none, and answers the entries that came of them. Each has this
    /// version, or a later one where a later one stands.
    ///
    /// # Errors
    /// [`CallError::Invalid`] and [`CallError::TooLarge`] when the program would pass a limit;
    /// nothing has changed then.
    pub fn define(
        &mut self,
        changes: &[(Slot, Option<Definition>)],
        version: Version,
    ) -> Result<Vec<Entry>, CallError> {
        let mut made: BTreeMap<Place, Kept> = BTreeMap::new();
        for (slot, definition) in changes {
            let place = place_of(slot);
            check_name(&place.name)?;
            let stands = self.entries.get(&place);
            let body = definition.as_ref().map(body_of).transpose()?;
            if body.is_none() && stands.is_none_or(|it| it.body.is_none()) {
                // Nothing stands there that could come back.
                made.remove(&place);
                continue;
            }
            let above = stands.map(|it| it.version.stamp.next());
            let stamp = above.unwrap_or_default().max(version.stamp);
            let version = Version { stamp, ..version };
            made.insert(place, Kept { version, body });
        }
        let mut next = self.clone();
        next.entries.extend(made.clone());
        next.check_growth(self)?;
        *self = next;
        Ok(made.into_iter().map(entry_of).collect())
    }

    /// Whoever has too much may still remove and replace.
    fn check_growth(&self, before: &Definitions) -> Result<(), CallError> {
        let grows = |count: fn(&Definitions) -> usize, max| {
            let now = count(self);
            (now > max && now > count(before)).then_some(now)
        };
        if grows(Definitions::count, limit::DEFINITIONS_MAX).is_some() {
            return Err(CallError::Invalid(format!(
                "the program would have more than {} definitions; remove some that nothing uses",
                limit::DEFINITIONS_MAX
            )));
        }
        if grows(|it| it.entries.len(), limit::DEFINED_NAMES_MAX).is_some() {
            return Err(CallError::Invalid(
                "the program has had 1,024 names, and removed ones count, so that they do not come \
                 back; take one of those again"
                    .into(),
            ));
        }
        match grows(Definitions::bytes, limit::PROGRAM_BYTES_MAX) {
            Some(bytes) => Err(CallError::Invalid(format!(
                "the program would have {bytes} bytes, and {} fit: shorten or remove some of it, \
                 and keep data under keys",
                limit::PROGRAM_BYTES_MAX
            ))),
            None => Ok(()),
        }
    }
}

/// What boards tell each other.
impl Definitions {
    /// Nothing was ever defined.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Takes what is newer than what stands here, and answers that.
    pub fn merge(&mut self, entries: impl IntoIterator<Item = Entry>) -> Vec<Entry> {
        let mut news = Vec::new();
        for entry in entries {
            let stands = self.entries.get(&entry.place);
            if stands.is_none_or(|it| it.version < entry.version) && is_sound(&entry) {
                let Entry {
                    place,
                    version,
                    body,
                } = entry.clone();
                self.entries.insert(place, Kept { version, body });
                news.push(entry);
            }
        }
        if !news.is_empty() && self.trim() {
            news.retain(|entry| self.entries.contains_key(&entry.place));
        }
        news
    }

    /// Drops the oldest of what is far too much. Whether something goes depends only on what is
    /// newer, so boards that hear the same in another order keep the same.
    fn trim(&mut self) -> bool {
        let names_max = TOGETHER * limit::DEFINED_NAMES_MAX;
        let bytes_max = TOGETHER * limit::PROGRAM_BYTES_MAX;
        if self.entries.len() <= names_max && self.bytes() <= bytes_max {
            return false;
        }
        let entries = self.entries.iter();
        let mut newest: Vec<(Version, &Place, usize)> = entries
            .map(|(place, it)| (it.version, place, it.bytes()))
            .collect();
        newest.sort_unstable_by(|one, other| other.cmp(one));
        let mut bytes = 0;
        let fits = |(_, _, more): &&(Version, &Place, usize)| {
            bytes += more;
            bytes <= bytes_max
        };
        let kept = newest.iter().take(names_max).take_while(fits).last();
        let oldest = kept.map(|(version, place, _)| (*version, (*place).clone()));
        self.entries.retain(|place, it| {
            let oldest = oldest.as_ref();
            oldest.is_some_and(|(version, last)| (it.version, place) >= (*version, last))
        });
        true
    }

    /// The version of what stands in a place; none: nothing does.
    pub fn version(&self, slot: &Slot) -> Option<Version> {
        let kept = self.entries.get(&place_of(slot))?;
        kept.body.as_ref().map(|_| kept.version)
    }

    /// Differs between boards that hold different definitions.
    pub fn digest(&self) -> [u8; 16] {
        let mut hash = Sha256::new();
        for (place, it) in &self.entries {
            hash.update([place.shelf]);
            hash.update((place.name.len() as u64).to_be_bytes());
            hash.update(&place.name);
            hash.update(it.version.stamp.0.to_be_bytes());
            hash.update(it.version.node.as_bytes());
        }
        let hash = hash.finalize();
        let (half, _) = hash.as_slice().split_at(16);
        half.try_into().expect("it was split there")
    }

    /// Places and versions.
    pub fn held(&self) -> Vec<(Place, Version)> {
        let entries = self.entries.iter();
        entries
            .map(|(place, it)| (place.clone(), it.version))
            .collect()
    }

    /// What another board lacks, and what this one does, as the other says what it holds.
    pub fn compare(&self, theirs: Vec<(Place, Version)>) -> (Vec<Entry>, Vec<Place>) {
        let theirs: BTreeMap<Place, Version> = theirs.into_iter().collect();
        let news = self.entries.iter().filter(|(place, it)| {
            let there = theirs.get(place);
            there.is_none_or(|there| *there < it.version)
        });
        let news = news.map(|(place, it)| entry_of((place.clone(), it.clone())));
        let news = news.collect();
        let lacks = theirs.into_iter().filter(|(place, version)| {
            let here = self.entries.get(place);
            here.is_none_or(|here| here.version < *version)
        });
        (news, lacks.map(|(place, _)| place).collect())
    }

    /// What stands in these places.
    pub fn entries(&self, places: Vec<Place>) -> Vec<Entry> {
        let here = places.into_iter().filter_map(|place| {
            let kept = self.entries.get(&place)?.clone();
            Some(entry_of((place, kept)))
        });
        here.collect()
    }
}

/// What is kept, and read.
impl Definitions {
    /// The bytes for flash.
    pub fn to_bytes(&self) -> Bytes {
        let entries = self.entries.clone().into_iter();
        let entries: Vec<Entry> = entries.map(entry_of).collect();
        let bytes = postcard::to_allocvec(&(LAYOUT, entries));
        bytes.expect("definitions have a layout").into()
    }

    /// Reads what [`Definitions::to_bytes`] made.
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

    /// The program, as this release understands it.
    pub fn program(&self, older: Vec<Id>) -> Program {
        let mut program = Program {
            older,
            ..Program::default()
        };
        for (place, it) in &self.entries {
            let definition = match &it.body {
                Some(body) => read_body(body).map(Some),
                None => Some(None),
            };
            match (slot_of(place), definition) {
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
        let entries = self.entries.values();
        entries.filter(|it| it.body.is_some()).count()
    }

    fn bytes(&self) -> usize {
        self.entries.values().map(Kept::bytes).sum()
    }
}

/// Splits entries so that each part fits a message.
pub fn pages(entries: Vec<Entry>) -> Vec<Vec<Entry>> {
    let mut pages: Vec<Vec<Entry>> = Vec::new();
    let mut room = 0;
    for entry in entries {
        // Names and versions take some as well.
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

fn entry_of((place, kept): (Place, Kept)) -> Entry {
    let Kept { version, body } = kept;
    Entry {
        place,
        version,
        body,
    }
}

fn place_of(slot: &Slot) -> Place {
    let shelf = match slot.shelf {
        Shelf::Named => 0,
        Shelf::Route => 1,
        Shelf::Device => 2,
        Shelf::Setting => 3,
    };
    let name = slot.name.clone();
    Place { shelf, name }
}

fn slot_of(place: &Place) -> Option<Slot> {
    let shelf = match place.shelf {
        0 => Shelf::Named,
        1 => Shelf::Route,
        2 => Shelf::Device,
        3 => Shelf::Setting,
        _ => return None,
    };
    let name = place.name.clone();
    Some(Slot { shelf, name })
}

fn body_of(definition: &Definition) -> Result<Bytes, CallError> {
    let mut body = postcard::to_allocvec(definition).expect("a definition has a layout");
    if new_feature(definition).is_some() {
        body.push(compatibility::MARK);
    }
    match body.len() <= limit::DEFINITION_BYTES_MAX {
        true => Ok(body.into()),
        false => Err(CallError::TooLarge {
            what: "the definition",
            got: body.len(),
            max: limit::DEFINITION_BYTES_MAX,
        }),
    }
}

/// None: a later release wrote it.
fn read_body(body: &[u8]) -> Option<Definition> {
    match postcard::take_from_bytes(body) {
        Ok((definition, [] | [compatibility::MARK])) => Some(definition),
        _ => None,
    }
}

fn check_name(name: &str) -> Result<(), CallError> {
    match is_name(name) {
        true => Ok(()),
        false => Err(CallError::Invalid(format!(
            "a name in the program has 1 to {} bytes",
            limit::DEFINED_NAME_BYTES_MAX
        ))),
    }
}

fn is_name(name: &str) -> bool {
    (1..=limit::DEFINED_NAME_BYTES_MAX).contains(&name.len())
}

/// No board of ours sends anything larger.
fn is_sound(entry: &Entry) -> bool {
    let bytes = entry.body.as_ref().map_or(0, Bytes::len);
    is_name(&entry.place.name) && bytes <= limit::DEFINITION_BYTES_MAX
}

#[cfg(test)]
mod tests;
