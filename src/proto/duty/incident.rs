//! Incidents: occasions that did not run once and to their end, noted for the record of runs.

use std::collections::BTreeMap;

use super::{Duties, On, Split};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::program::occasion::{Incident, Mishap};
use roundel_base::time::Now;

impl Duties {
    /// The next incident for the record.
    pub fn poll_incident(&mut self) -> Option<Incident> {
        self.incidents.pop_front()
    }

    /// Counts an occasion that does not run. Without a mishap the record has the reason already.
    pub(super) fn skip(&mut self, name: &str, mishap: Option<Mishap>) {
        if let Some(defined) = self.defined.get_mut(name) {
            defined.skipped += 1;
        }
        if let Some(mishap) = mishap {
            self.report(name, mishap);
        }
    }

    pub(super) fn report(&mut self, name: &str, mishap: Mishap) {
        if self.incidents.len() < limit::SCRIPT_RUNS_KEPT_MAX {
            let name = name.to_owned();
            self.incidents.push_back(Incident { name, mishap });
        }
    }

    /// A board that is back without a new start was behind a split, and ran what was due there.
    pub(super) fn report_splits(&mut self, now: Now, before: &BTreeMap<Id, u64>) {
        for (id, start) in before {
            let is_gone = *id != self.me && !self.boards.contains_key(id);
            if is_gone && self.apart.len() < limit::ROSTER_MAX {
                self.apart.push((*id, *start, now.time));
            }
        }
        for (id, start, since) in std::mem::take(&mut self.apart) {
            let Some(present) = self.boards.get(&id) else {
                self.apart.push((id, start, since));
                continue;
            };
            let ran = self.defined.iter().filter(|(_, it)| {
                let is_shared = it.duty.on == On::One && it.duty.split == Split::Both;
                *present == start && is_shared && it.began >= Some(since)
            });
            let names: Vec<String> = ran.map(|(name, _)| name.clone()).collect();
            for name in names {
                self.report(&name, Mishap::Split(id));
            }
        }
    }
}
