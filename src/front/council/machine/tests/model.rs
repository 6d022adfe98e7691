//! A reference model of the council's state, written from the manual. It has no limits on sizes,
//! which worlds do not reach.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::site::SiteName;

use crate::machine::Outcome;
use crate::wire::{Action, Change, Entry, Octets, Seat, Subject};

#[derive(Clone, Debug)]
struct Motion {
    by: SiteName,
    subject: Subject,
    agreed: BTreeSet<SiteName>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) height: u64,
    pub(super) seats: BTreeMap<SiteName, Vec<Octets>>,
    pub(super) entries: BTreeMap<String, Entry>,
    motions: BTreeMap<u64, Motion>,
}

impl Model {
    pub(super) fn new(founder: Seat) -> Self {
        Model {
            seats: BTreeMap::from([(founder.name, founder.keys)]),
            ..Model::default()
        }
    }

    pub(super) fn is_quorum(&self, sites: usize) -> bool {
        3 * sites > 2 * self.seats.len()
    }

    pub(super) fn apply(&mut self, change: &Change) -> Outcome {
        let site = &change.site;
        self.height += 1;
        match &change.action {
            Action::Nothing => Outcome::Done,
            Action::Write { key, value, expect } => self.write(site, key, value.clone(), *expect),
            Action::Move(Subject::Dismiss(name)) if !self.seats.contains_key(name) => {
                Outcome::NoSeat
            }
            Action::Move(subject) => {
                let same = self.motions.iter().find(|it| it.1.subject == *subject);
                let number = same.map_or(self.height, |it| *it.0);
                if number == self.height {
                    let motion = Motion {
                        by: site.clone(),
                        subject: subject.clone(),
                        agreed: BTreeSet::new(),
                    };
                    self.motions.retain(|_, it| it.by != *site);
                    self.motions.insert(number, motion);
                }
                self.agree(site, number)
            }
            Action::Agree(number) => self.agree(site, *number),
            Action::SetKeys(keys) => {
                self.seats.insert(site.clone(), keys.clone());
                Outcome::Done
            }
            Action::Leave => {
                self.pass(&Subject::Dismiss(site.clone()));
                Outcome::Done
            }
        }
    }

    fn write(
        &mut self,
        site: &SiteName,
        key: &str,
        value: Option<(bool, Octets)>,
        expect: Option<u64>,
    ) -> Outcome {
        let old = self.entries.get(key).cloned();
        let version = old.as_ref().map_or(0, |it| it.version);
        match (old, value) {
            (Some(old), _) if old.by != *site => return Outcome::Held(old.by, version),
            _ if expect.unwrap_or(version) != version => return Outcome::Unexpected(version),
            (None, None) => return Outcome::Missing,
            (Some(_), None) => self.entries.remove(key),
            (_, Some((is_json, value))) => {
                let entry = Entry {
                    key: key.to_owned(),
                    by: site.clone(),
                    version: self.height,
                    is_json,
                    value,
                };
                self.entries.insert(key.to_owned(), entry)
            }
        };
        Outcome::Done
    }

    fn agree(&mut self, site: &SiteName, number: u64) -> Outcome {
        let needed = (1..).find(|sites| self.is_quorum(*sites)).unwrap();
        let Some(motion) = self.motions.get_mut(&number) else {
            return Outcome::NoMotion;
        };
        motion.agreed.insert(site.clone());
        let (agreed, subject) = (motion.agreed.len(), motion.subject.clone());
        if agreed >= needed {
            self.pass(&subject);
        }
        Outcome::Counted {
            motion: number,
            agreed: agreed as u8,
            needed: needed as u8,
        }
    }

    fn pass(&mut self, subject: &Subject) {
        let site = concerned(subject);
        if let Subject::Admit(seat) = subject {
            self.seats.insert(site.clone(), seat.keys.clone());
        } else {
            self.seats.remove(site);
            self.entries.retain(|_, it| it.by != *site);
        }
        self.motions.retain(|_, it| {
            it.agreed.remove(site);
            it.by != *site && concerned(&it.subject) != site
        });
    }
}

fn concerned(subject: &Subject) -> &SiteName {
    match subject {
        Subject::Admit(seat) => &seat.name,
        Subject::Dismiss(name) => name,
    }
}
