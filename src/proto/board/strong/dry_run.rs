//! A rehearsal: calls on keys are answered as the ring would answer them, and change nothing.
//!
//! The keys are those of a voter ([`State`]), so conditions, transactions and leases have the same
//! rules and refusals. Ordinary keys lie among them, as keys without conditions. A rehearsal begins
//! empty: its caller reads from the ring each key that a call [lacks](Rehearsal::lacks).
//!
//! No board can ask whether a lease runs without renewing it. So a lease from before the rehearsal
//! is taken to run.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::call::{Call, CallError, Coverage, PageRequest, Reply, StrongCall, StrongReply};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::strong::request::{Condition, Request, Revision, Step, Tenure, Tie, Transaction};
use roundel_base::strong::{LOCKS, is_strong};
use roundel_base::time::Now;
use roundel_base::version::Version;
use roundel_wire::peer::strong::Wish;

use super::form::{self, Form};
use super::size;
use crate::consensus::state::State;

/// The last epoch that a revision has room for: a rehearsed lease is higher than any that fenced.
const EPOCH: u16 = 4_095;
/// Seconds that a lease from before is said to run.
const ASSUMED_TTL_S: u32 = 15;

/// See the module.
#[derive(Debug)]
pub struct Rehearsal {
    state: State,
    /// Keys of which `state` has the last word, also that there is none.
    keys: BTreeSet<Key>,
    /// Leases from before that it has heard of.
    leases: BTreeSet<Revision>,
}

impl Default for Rehearsal {
    fn default() -> Self {
        Rehearsal {
            state: State::new(Revision::new(EPOCH, 0)),
            keys: BTreeSet::new(),
            leases: BTreeSet::new(),
        }
    }
}

impl Rehearsal {
    /// The keys to [`learn`](Self::learn) before this call can be answered.
    pub fn lacks(&self, call: &Call) -> BTreeSet<Key> {
        let keys = match call {
            Call::Remove { key, .. } | Call::Strong(StrongCall::Lock { key, .. }) => vec![key],
            Call::Strong(StrongCall::Write { conditions, step }) => keys_of(conditions, [step]),
            Call::Strong(StrongCall::Transact(it)) => {
                keys_of(&it.conditions, it.then.iter().chain(&it.otherwise))
            }
            _ => Vec::new(),
        };
        let keys = keys.into_iter().filter(|key| !self.keys.contains(*key));
        keys.cloned().collect()
    }

    /// The ring has this under a key.
    pub fn learn(&mut self, key: Key, found: Option<(Value, Version)>) {
        let is_new = self.keys.insert(key.clone());
        let Some((value, version)) = found.filter(|_| is_new) else {
            return;
        };
        let revision = Revision::from(version);
        if key.as_str().starts_with(LOCKS) {
            self.hear_of(revision);
            if self.state.lease(revision).is_none() {
                return;
            }
        }
        // An ordinary key is read only to be removed, and its value may be large.
        let value = match is_strong(&key) {
            true => value,
            false => Value::Binary(Default::default()),
        };
        self.state.assume(key, value, revision);
    }

    /// What board `me` would reply; none: the call is not on a key that the rehearsal knows.
    pub fn answer(&mut self, me: Id, now: Now, call: &Call) -> Option<Result<Reply, CallError>> {
        let (form, wish) = match call.clone() {
            Call::Get { key, .. } if self.keys.contains(&key) => return Some(self.get(&key)),
            Call::Put { key, value, .. } => (Form::Put, form::put(key, value)),
            Call::Remove { key, .. } => (Form::Remove, form::remove(key)),
            Call::Strong(call) => {
                let (form, wish, _) = form::wish_of(call, now);
                (form, wish)
            }
            _ => return None,
        };
        let request = match wish {
            Wish::Act(request) => request,
            Wish::Renew(lease) => return Some(self.renew(lease)),
            _ => return None,
        };
        if let Err(error) = size::check(&request) {
            return Some(Err(error));
        }
        for lease in leases_of(&request) {
            self.hear_of(lease);
        }
        self.state.pass(Revision(self.state.revision().0 + 1));
        let reply = form::done(me, &form, self.state.act(request), Coverage::default());
        if let (Call::Put { key, .. }, Ok(_)) = (call, &reply) {
            self.keys.insert(key.clone());
        }
        Some(reply)
    }

    /// The page to ask the ring for: it is full without the keys that the rehearsal has removed.
    pub fn widen(&self, page: &PageRequest) -> PageRequest {
        let removed = self
            .keys_in(page)
            .filter(|key| self.state.get(key).is_none());
        PageRequest {
            limit: (page.limit + removed.count()).min(limit::PAGE_ITEMS_MAX),
            ..page.clone()
        }
    }

    /// Has a page of the ring, which ends with `next`, show what the rehearsal did.
    pub fn amend(&self, page: &PageRequest, items: &mut Vec<Item>, next: &mut Option<Key>) {
        items.retain(|item| !self.keys.contains(&item.key));
        let own = self.keys_in(page);
        let own = own.filter(|key| next.as_ref().is_none_or(|last| *key <= last));
        items.extend(own.filter_map(|key| {
            let (value, revision) = self.state.get(key)?;
            let (key, version, value) = (key.clone(), revision.into(), Some(value.clone()));
            let record = Record { version, value };
            Some(Item { key, record })
        }));
        items.sort_by(|one, other| one.key.cmp(&other.key));
        let mut bytes = 0;
        let fitting = items.iter().take(page.limit).take_while(|item| {
            bytes += item.bytes();
            bytes <= limit::PAGE_BYTES_MAX
        });
        let count = fitting.count().max(1);
        if count < items.len() {
            items.truncate(count);
            *next = items.last().map(|item| item.key.clone());
        }
    }

    /// Has the items that the rehearsal has put go with its own leases.
    pub fn amend_leases(&self, items: &[Item], leased: &mut BTreeMap<Key, Tenure>) {
        for Item { key, .. } in items {
            if self.state.get(key).is_some_and(|(_, at)| is_rehearsed(at)) {
                leased.remove(key);
                leased.extend(self.state.tenure(key).map(|it| (key.clone(), it)));
            }
        }
    }

    fn keys_in<'a>(&'a self, page: &'a PageRequest) -> impl Iterator<Item = &'a Key> {
        let keys = self.keys.iter();
        keys.filter(|key| {
            key.as_str().starts_with(&page.prefix) && Some(*key) > page.after.as_ref()
        })
    }

    fn get(&self, key: &Key) -> Result<Reply, CallError> {
        let (value, revision) = self.state.get(key).ok_or(CallError::NotFound)?;
        Ok(Reply::Value {
            value: value.clone(),
            version: revision.into(),
            coverage: Coverage::default(),
        })
    }

    fn renew(&mut self, lease: Revision) -> Result<Reply, CallError> {
        self.hear_of(lease);
        let ttl_s = self.state.lease(lease).ok_or(CallError::Over(lease.0))?;
        Ok(Reply::Strong(StrongReply::Lease { lease, ttl_s }))
    }

    fn hear_of(&mut self, lease: Revision) {
        if !is_rehearsed(lease) && self.leases.insert(lease) {
            // Its lock has the lease for a version, and is told by that once it is read.
            let unknown = Key::new(LOCKS).expect("the folder of locks is short");
            self.state.assume_lease(lease, ASSUMED_TTL_S, unknown);
        }
    }
}

fn is_rehearsed(revision: Revision) -> bool {
    revision > Revision::new(EPOCH, 0)
}

fn keys_of<'a>(
    conditions: &'a [Condition],
    steps: impl IntoIterator<Item = &'a Step>,
) -> Vec<&'a Key> {
    let compared = conditions.iter().filter_map(|condition| match condition {
        Condition::Version(key, _) => Some(key),
        Condition::Held(_) => None,
    });
    let steps = steps.into_iter();
    let touched = steps.map(|(Step::Put(key, ..) | Step::Get(key) | Step::Remove(key))| key);
    compared.chain(touched).collect()
}

fn leases_of(request: &Request) -> Vec<Revision> {
    let Transaction {
        conditions,
        then,
        otherwise,
    } = match request {
        Request::Transact(transaction) => transaction,
        Request::End(leases) => return leases.clone(),
        Request::Adopt { .. } | Request::Inherit(_) | Request::Pass(_) => return Vec::new(),
    };
    let held = conditions.iter().filter_map(|condition| match condition {
        Condition::Held(lease) => Some(*lease),
        Condition::Version(..) => None,
    });
    let tied = then.iter().chain(otherwise).filter_map(|step| match step {
        Step::Put(_, _, Tie::Lease(lease)) => Some(*lease),
        _ => None,
    });
    held.chain(tied).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use roundel_base::call::Consistency;

    use super::*;

    fn key(name: &str) -> Key {
        Key::new(name).unwrap()
    }

    fn value(bytes: usize) -> Value {
        Value::Binary(vec![0; bytes].into())
    }

    /// Answers a call beside a ring that has each key it is asked for, since revision 7.
    fn ask(rehearsal: &mut Rehearsal, call: &Call) -> Result<Reply, CallError> {
        for key in rehearsal.lacks(call) {
            rehearsal.learn(key, Some((value(1), Revision(7).into())));
        }
        let reply = rehearsal.answer(Id::ZERO, Now::default(), call).unwrap();
        rehearsal.state.check_invariants();
        reply
    }

    fn put(name: &str, bytes: usize) -> Call {
        Call::Put {
            key: key(name),
            value: value(bytes),
            consistency: Consistency::Quorum,
        }
    }

    fn remove(name: &str) -> Call {
        Call::Remove {
            key: key(name),
            consistency: Consistency::Quorum,
        }
    }

    /// The pages of a scan, as the first letters of their keys.
    fn pages(rehearsal: &Rehearsal, ring: &[&str], limit: usize) -> Vec<String> {
        let (prefix, after) = (String::new(), None);
        let mut page = PageRequest {
            prefix,
            after,
            limit,
        };
        let mut pages = Vec::new();
        for _ in 0..10 {
            let rest = ring.iter().map(|name| key(name));
            let mut rest = rest.filter(|key| Some(key) > page.after.as_ref());
            let item = |key| {
                let (version, value) = (Revision(7).into(), Some(value(1)));
                let record = Record { version, value };
                Item { key, record }
            };
            let wanted = rehearsal.widen(&page).limit;
            let mut items: Vec<_> = rest.by_ref().take(wanted).map(item).collect();
            let mut next = rest.next().and(items.last()).map(|item| item.key.clone());
            rehearsal.amend(&page, &mut items, &mut next);
            pages.push(items.iter().map(|item| item.key.as_str()).collect());
            page.after = next;
            if page.after.is_none() {
                break;
            }
        }
        pages
    }

    #[test]
    fn pages_are_full_and_show_each_key_once() {
        let mut rehearsal = Rehearsal::default();
        for call in [
            remove("b"),
            remove("d"),
            put("a", 1),
            put("f", 1),
            put("z", 1),
        ] {
            ask(&mut rehearsal, &call).unwrap();
        }
        let ring = ["b", "d", "f", "h", "j"];
        assert_eq!(pages(&rehearsal, &ring, 2), ["af", "hj", "z"]);
        assert_eq!(pages(&rehearsal, &ring, 1), ["a", "f", "h", "j", "z"]);
        ask(&mut rehearsal, &put("g", limit::PAGE_BYTES_MAX)).unwrap();
        assert_eq!(pages(&rehearsal, &ring, 9), ["af", "g", "hjz"]);
    }

    #[test]
    fn a_lock_from_before_is_free_once_its_lease_has_ended() {
        let take = Call::Strong(StrongCall::Lock {
            key: key("strong/lock/a"),
            value: value(1),
            ttl_s: 5,
            wait: Duration::ZERO,
        });
        for is_read_first in [true, false] {
            let mut rehearsal = Rehearsal::default();
            if is_read_first {
                let refused = ask(&mut rehearsal, &take);
                assert!(matches!(refused, Err(CallError::Unmet { .. })));
            }
            let renew = Call::Strong(StrongCall::Renew(Revision(7)));
            ask(&mut rehearsal, &renew).unwrap();
            ask(&mut rehearsal, &Call::Strong(StrongCall::End(Revision(7)))).unwrap();
            assert_eq!(ask(&mut rehearsal, &renew), Err(CallError::Over(7)));
            let Ok(Reply::Strong(StrongReply::Lease { lease, .. })) = ask(&mut rehearsal, &take)
            else {
                panic!("the lock is free");
            };
            assert!(lease > Revision(7) && lease.0 < 1 << 53, "{lease:?}");
        }
    }
}
