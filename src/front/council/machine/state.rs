//! The state on which the council agrees: a pure function of the decided changes.
//!
//! A change that cannot take effect is decided too, with an [`Outcome`] that says why. Every
//! release must compute the same state, because its root is signed.
//!
//! A key belongs to the site that created it. Otherwise a dishonest site could overwrite a booking
//! without breaking the protocol.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::site::SiteName;

use super::verifier::quorum;
use crate::wire::{
    AMENDMENTS_MAX, Action, Change, Charter, ENTRIES_MAX, ENTRY_BYTES_MAX, Entry,
    OWN_AMENDMENTS_MAX, Octets, SEATS_MAX, Seat, Subject, VALUE_BYTES_MAX, encode,
};

/// The result of a decided change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The change has taken effect.
    Done,
    /// The key to remove does not exist.
    Missing,
    /// Another site holds the key, which has this version.
    Held(SiteName, u64),
    /// The key does not have the expected version. It has this one, or 0 if it does not exist.
    Unexpected(u64),
    /// The site would exceed its number of keys or bytes.
    Full,
    /// The site's agreement was counted. The motion has passed if enough sites have agreed.
    Counted {
        /// The motion's number.
        motion: u64,
        /// The sites that have agreed.
        agreed: u8,
        /// The sites that must agree.
        needed: u8,
    },
    /// No open motion has this number.
    NoMotion,
    /// No member has this name.
    NoSeat,
    /// The council would have no seat, or more than the limit.
    SeatCount,
    /// The charter, or this site's seat, has been changed as often as the limit allows.
    AmendmentCount,
}

/// The last decided change of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Receipt {
    pub(super) serial: u64,
    pub(super) ticket: u64,
    pub(super) outcome: Outcome,
}

/// The state of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    /// The height of the last motion that gave the seat its keys.
    pub(super) admitted: u64,
    /// The times that the site has replaced its keys since.
    pub(super) own_amendments: u8,
    /// The serial number that its next change must have.
    pub(super) serial: u64,
    pub(super) last: Option<Receipt>,
}

/// An open motion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Motion {
    /// The height at which it was opened.
    pub number: u64,
    /// The site that has opened it.
    pub by: SiteName,
    /// The proposed change of the charter.
    pub subject: Subject,
    /// The sites that have agreed.
    pub agreed: Vec<SiteName>,
}

/// The state apart from the entries and the charter. It is the last leaf of the tree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Members {
    pub(super) accounts: BTreeMap<SiteName, Account>,
    pub(super) motions: Vec<Motion>,
    pub(super) amendments: u32,
}

/// An entry with its hash.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Leaf {
    pub(super) entry: Entry,
    pub(super) hash: Id,
}

/// The entries by key. Copies of a state share them.
pub(super) type Entries = BTreeMap<Arc<str>, Arc<Leaf>>;

/// Adds or replaces an entry.
pub(super) fn insert(entries: &mut Entries, entry: Entry) {
    let hash = entry.leaf();
    entries.insert(entry.key.as_str().into(), Arc::new(Leaf { entry, hash }));
}

/// The state after a number of decisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) height: u64,
    /// The charter of the next height.
    pub(super) charter: Charter,
    pub(super) members: Members,
    pub(super) entries: Entries,
}

/// The result of one change.
pub(super) struct Transition {
    pub(super) state: State,
    pub(super) outcome: Outcome,
    /// The argument of [`Charter::amended`], if the charter has changed.
    pub(super) amendment: Option<Seat>,
}

impl State {
    /// Returns the state of a new council.
    pub(super) fn founded(charter: Charter) -> Self {
        let names = charter.seats.iter().map(|seat| seat.name.clone());
        State {
            height: 0,
            members: Members {
                accounts: names.map(|name| (name, Account::default())).collect(),
                ..Members::default()
            },
            charter,
            entries: Entries::new(),
        }
    }

    /// Returns the leaves of the tree: the entries by key, and then the members.
    pub(super) fn leaves(&self) -> Vec<Id> {
        let members = Id::of(&[&[0, 1][..], &encode(&self.members)].concat());
        let entries = self.entries.values().map(|leaf| leaf.hash);
        entries.chain([members]).collect()
    }

    /// Returns whether changes can have led to this state. A quorum that lies can sign any root,
    /// and a newcomer's only source may be such a quorum.
    pub(super) fn is_possible(&self, amendments: usize) -> bool {
        let (seats, members) = (self.charter.seats.iter(), &self.members);
        let is_valid =
            |entry: &Entry| Key::new(&entry.key).is_ok() && entry.value.len() <= VALUE_BYTES_MAX;
        seats.map(|seat| &seat.name).eq(members.accounts.keys())
            && members.amendments as usize == amendments
            && self.entries.values().all(|leaf| is_valid(&leaf.entry))
    }

    /// Returns whether a change is the next one of a member.
    pub(super) fn is_next(&self, change: &Change) -> bool {
        let account = self.members.accounts.get(&change.site);
        account.is_some_and(|account| account.serial == change.serial)
    }

    /// Returns the state after a change, unless it is not the next one of a member.
    pub(super) fn apply(&self, change: &Change) -> Option<Transition> {
        let height = self
            .height
            .checked_add(1)
            .filter(|_| self.is_next(change))?;
        let mut next = Transition {
            state: State {
                height,
                ..self.clone()
            },
            outcome: Outcome::Done,
            amendment: None,
        };
        let site = &change.site;
        next.outcome = match &change.action {
            Action::Nothing => Outcome::Done,
            Action::Write { key, value, expect } => next.write(site, key, value.as_ref(), *expect),
            Action::Move(subject) => next.open_motion(site, subject),
            Action::Agree(number) => next.agree(site, *number),
            Action::SetKeys(keys) => next.set_keys(site, keys),
            Action::Leave => next.decree(&Subject::Dismiss(site.clone())),
        };
        if let Some(account) = next.state.members.accounts.get_mut(site) {
            account.serial = height;
            account.last = Some(Receipt {
                serial: change.serial,
                ticket: change.ticket,
                outcome: next.outcome.clone(),
            });
        }
        Some(next)
    }

    /// Returns the reason why the charter cannot be changed like this.
    fn objection(&self, subject: &Subject) -> Option<Outcome> {
        let seats = self.charter.seats.len();
        let is_member = |name| self.charter.seat(name).is_some();
        match subject {
            Subject::Dismiss(name) if !is_member(name) => Some(Outcome::NoSeat),
            Subject::Dismiss(_) if seats == 1 => Some(Outcome::SeatCount),
            Subject::Admit(seat) if !is_member(&seat.name) && seats == SEATS_MAX => {
                Some(Outcome::SeatCount)
            }
            _ if self.members.amendments as usize == AMENDMENTS_MAX => {
                Some(Outcome::AmendmentCount)
            }
            _ => None,
        }
    }
}

impl Transition {
    fn write(
        &mut self,
        site: &SiteName,
        key: &str,
        value: Option<&(bool, Octets)>,
        expect: Option<u64>,
    ) -> Outcome {
        let entries = &mut self.state.entries;
        let old = entries.get(key).map(|leaf| &leaf.entry);
        let version = old.map_or(0, |old| old.version);
        if let Some(old) = old.filter(|old| old.by != *site) {
            return Outcome::Held(old.by.clone(), version);
        } else if expect.is_some_and(|expect| expect != version) {
            return Outcome::Unexpected(version);
        }
        let Some((is_json, value)) = value else {
            return entries
                .remove(key)
                .map_or(Outcome::Missing, |_| Outcome::Done);
        };
        let others = entries.values().map(|leaf| &leaf.entry);
        let others = others.filter(|entry| entry.by == *site && entry.key != key);
        let sizes: Vec<usize> = others
            .map(|entry| entry.key.len() + entry.value.len())
            .collect();
        let bytes = sizes.iter().sum::<usize>() + key.len() + value.len();
        if sizes.len() >= ENTRIES_MAX || bytes > ENTRY_BYTES_MAX {
            return Outcome::Full;
        }
        let entry = Entry {
            key: key.to_owned(),
            by: site.clone(),
            version: self.state.height,
            is_json: *is_json,
            value: value.clone(),
        };
        insert(entries, entry);
        Outcome::Done
    }

    fn open_motion(&mut self, site: &SiteName, subject: &Subject) -> Outcome {
        if let Some(objection) = self.state.objection(subject) {
            return objection;
        }
        let (motions, height) = (&mut self.state.members.motions, self.state.height);
        let same = motions.iter().find(|motion| motion.subject == *subject);
        let number = same.map_or(height, |motion| motion.number);
        if number == height {
            motions.retain(|it| it.by != *site);
            motions.push(Motion {
                number,
                by: site.clone(),
                subject: subject.clone(),
                agreed: Vec::new(),
            });
        }
        self.agree(site, number)
    }

    fn agree(&mut self, site: &SiteName, number: u64) -> Outcome {
        let needed = quorum(self.state.charter.seats.len());
        let motions = &mut self.state.members.motions;
        let Some(index) = motions.iter().position(|it| it.number == number) else {
            return Outcome::NoMotion;
        };
        if !motions[index].agreed.contains(site) {
            motions[index].agreed.push(site.clone());
        }
        let agreed = motions[index].agreed.len();
        if agreed >= needed {
            let subject = motions.remove(index).subject;
            match self.decree(&subject) {
                Outcome::Done => {}
                objection => return objection,
            }
        }
        Outcome::Counted {
            motion: number,
            agreed: agreed as u8,
            needed: needed as u8,
        }
    }

    /// Admits or removes a site. Whatever the seat's former boards have agreed to is void.
    fn decree(&mut self, subject: &Subject) -> Outcome {
        if let Some(objection) = self.state.objection(subject) {
            return objection;
        }
        let (members, height) = (&mut self.state.members, self.state.height);
        let seat = match subject {
            Subject::Admit(seat) => {
                let account = members.accounts.entry(seat.name.clone());
                let account = account.or_insert(Account {
                    serial: height,
                    ..Account::default()
                });
                (account.admitted, account.own_amendments) = (height, 0);
                seat.clone()
            }
            Subject::Dismiss(name) => {
                members.accounts.remove(name);
                (self.state.entries).retain(|_, leaf| leaf.entry.by != *name);
                Seat {
                    name: name.clone(),
                    keys: Vec::new(),
                }
            }
        };
        members.motions.retain_mut(|motion| {
            let (Subject::Admit(Seat { name, .. }) | Subject::Dismiss(name)) = &motion.subject;
            motion.agreed.retain(|site| *site != seat.name);
            motion.by != seat.name && *name != seat.name
        });
        self.amend(seat)
    }

    fn set_keys(&mut self, site: &SiteName, keys: &[Octets]) -> Outcome {
        let seat = self.state.charter.seat(site);
        if seat.is_some_and(|it| it.keys == keys) {
            return Outcome::Done;
        }
        let members = &mut self.state.members;
        let has_room = (members.amendments as usize) < AMENDMENTS_MAX;
        match members.accounts.get_mut(site) {
            Some(account) if has_room && account.own_amendments < OWN_AMENDMENTS_MAX => {
                account.own_amendments += 1;
                self.amend(Seat {
                    name: site.clone(),
                    keys: keys.to_vec(),
                })
            }
            _ => Outcome::AmendmentCount,
        }
    }

    fn amend(&mut self, seat: Seat) -> Outcome {
        self.state.charter = self.state.charter.amended(&seat);
        self.state.members.amendments += 1;
        self.amendment = Some(seat);
        Outcome::Done
    }
}
