//! The usage of the strong keys, and how much a transaction would add.

use std::collections::BTreeMap;

use roundel_base::strong::capacity::Usage;
use roundel_base::strong::request::{LeaseBinding, Step, Transaction};

use super::{State, size};

impl State {
    /// The keys, bytes and leases in use.
    pub fn usage(&self) -> Usage {
        Usage {
            keys: self.items.len() as u64,
            bytes: self.bytes as u64,
            leases: self.leases.len() as u64,
        }
    }

    /// Returns the steps that a transaction would run now.
    pub fn branch<'a>(&self, transaction: &'a Transaction) -> &'a [Step] {
        let mut conditions = transaction.conditions.iter().cloned();
        match conditions.find_map(|condition| self.unmet(condition)) {
            None => &transaction.then,
            Some(_) => &transaction.otherwise,
        }
    }

    /// Returns how much these steps would add now, after deducting what they replace or remove.
    pub fn growth(&self, steps: &[Step]) -> Usage {
        let mut written = BTreeMap::new();
        let (mut added, mut freed) = (Usage::default(), Usage::default());
        for step in steps {
            match step {
                Step::Put(key, value, binding) => {
                    written.insert(key, (Some(size(key, value)), *binding));
                    added.leases |= u64::from(matches!(binding, LeaseBinding::Granted(_)));
                }
                Step::Remove(key) => drop(written.insert(key, (None, LeaseBinding::Free))),
                Step::Get(_) => {}
            }
        }
        for (key, (bytes, binding)) in written {
            added.keys += u64::from(bytes.is_some());
            added.bytes += bytes.unwrap_or(0) as u64;
            let Some(item) = self.items.get(key) else {
                continue;
            };
            let left = item
                .lease
                .filter(|lease| binding != LeaseBinding::Lease(*lease));
            let ended = left.and_then(|lease| self.leases.get(&lease));
            freed.keys += 1;
            freed.bytes += item.bytes(key) as u64;
            freed.leases += u64::from(ended.is_some_and(|lease| lease.key() == Some(key)));
        }
        added.minus(freed)
    }
}
