//! A dry run: answers calls on keys as the ring would, without changing anything.
//!
//! The keys are in a voter's state machine ([`State`]), so conditions, transactions and leases
//! follow the same rules. Ordinary keys are there too, as keys without conditions. A dry run starts
//! empty. Before each call, the caller reads [`DryRun::missing_keys`] from the ring.
//!
//! A board cannot check a lease without renewing it. A lease from before the dry run is therefore
//! assumed to be valid.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::call::{Call, CallError, Coverage, PageRequest, Reply, StrongCall, StrongReply};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::strong::request::{
    Condition, LeaseBinding, LeaseInfo, Request, Revision, Step, Transaction,
};
use roundel_base::strong::{LOCKS, is_strong};
use roundel_base::time::Now;
use roundel_base::version::Version;
use roundel_wire::peer::strong::ClientOp;

use super::client::{self, ReplyKind};
use super::size;
use crate::consensus::state::State;

/// The highest epoch that fits a revision, so that a simulated lease exceeds every fencing token.
const DRY_RUN_EPOCH: u16 = 4_095;
/// The time to live, in seconds, that is assumed for a lease from before the dry run.
const ASSUMED_TTL_S: u32 = 15;

/// A private copy of the keys that a dry run has read or written.
#[derive(Debug)]
pub struct DryRun {
    state: State,
    /// The keys for which `state` is authoritative, including those that do not exist.
    keys: BTreeSet<Key>,
    /// The leases from before the dry run that were added to `state`.
    leases: BTreeSet<Revision>,
}

impl Default for DryRun {
    fn default() -> Self {
        DryRun {
            state: State::new(Revision::new(DRY_RUN_EPOCH, 0)),
            keys: BTreeSet::new(),
            leases: BTreeSet::new(),
        }
    }
}

impl DryRun {
    /// Returns the keys to pass to [`load_key`](Self::load_key) before this call can be answered.
    pub fn missing_keys(&self, call: &Call) -> BTreeSet<Key> {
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

    /// Records the value that the ring has for a key, unless the dry run already knows the key.
    pub fn load_key(&mut self, key: Key, found: Option<(Value, Version)>) {
        let is_new = self.keys.insert(key.clone());
        let Some((value, version)) = found.filter(|_| is_new) else {
            return;
        };
        let revision = Revision::from(version);
        if key.as_str().starts_with(LOCKS) {
            self.assume_lease(revision);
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

    /// Returns the reply that board `me` would give, or `None` if the ring has to answer the call.
    pub fn answer(&mut self, me: Id, now: Now, call: &Call) -> Option<Result<Reply, CallError>> {
        let (kind, op) = match call.clone() {
            Call::Get { key, .. } if self.keys.contains(&key) => return Some(self.get(&key)),
            Call::Put { key, value, .. } => (ReplyKind::Put, client::put_op(key, value)),
            Call::Remove { key, .. } => (ReplyKind::Remove, client::remove_op(key)),
            Call::Strong(StrongCall::Etcd(_)) => return None,
            Call::Strong(call) => {
                let (kind, op, _) = client::strong_op(call, now);
                (kind, op)
            }
            _ => return None,
        };
        let request = match op {
            ClientOp::Act(request) => request,
            ClientOp::Renew(lease) => return Some(self.renew(lease)),
            _ => return None,
        };
        if let Err(error) = size::check(&request) {
            return Some(Err(error));
        }
        for lease in leases_of(&request) {
            self.assume_lease(lease);
        }
        self.state.skip_entry(Revision(self.state.revision().0 + 1));
        let reply =
            client::write_reply(me, &kind, self.state.execute(request), Coverage::default());
        if let (Call::Put { key, .. }, Ok(_)) = (call, &reply) {
            self.keys.insert(key.clone());
        }
        Some(reply)
    }

    /// Returns the page to request from the ring, enlarged by the number of removed keys.
    pub fn widen_page(&self, page: &PageRequest) -> PageRequest {
        let removed = self
            .keys_in(page)
            .filter(|key| self.state.get(key).is_none());
        PageRequest {
            limit: (page.limit + removed.count()).min(limit::PAGE_ITEMS_MAX),
            ..page.clone()
        }
    }

    /// Applies the changes of the dry run to a page from the ring that ends with `next`.
    pub fn overlay_page(&self, page: &PageRequest, items: &mut Vec<Item>, next: &mut Option<Key>) {
        items.retain(|item| !self.keys.contains(&item.key));
        let own = self.keys_in(page);
        let own = own.filter(|key| {
            next.as_ref()
                .is_none_or(|last| page.compare(key, last).is_le())
        });
        items.extend(own.filter_map(|key| {
            let (value, revision) = self.state.get(key)?;
            let (key, version, value) = (key.clone(), revision.into(), Some(value.clone()));
            let record = Record { version, value };
            Some(Item { key, record })
        }));
        items.sort_by(|one, other| page.compare(&one.key, &other.key));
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

    /// Replaces the leases of the items that the dry run has written by the simulated ones.
    pub fn overlay_leases(&self, items: &[Item], leased: &mut BTreeMap<Key, LeaseInfo>) {
        for Item { key, .. } in items {
            if self.state.get(key).is_some_and(|(_, at)| is_simulated(at)) {
                leased.remove(key);
                leased.extend(self.state.lease_info(key).map(|it| (key.clone(), it)));
            }
        }
    }

    fn keys_in<'a>(&'a self, page: &'a PageRequest) -> impl Iterator<Item = &'a Key> {
        self.keys.iter().filter(|key| page.contains(key))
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
        self.assume_lease(lease);
        let ttl_s = self.state.lease(lease).ok_or(CallError::Over(lease.0))?;
        Ok(Reply::Strong(StrongReply::Lease { lease, ttl_s }))
    }

    fn assume_lease(&mut self, lease: Revision) {
        if !is_simulated(lease) && self.leases.insert(lease) {
            // The key of its lock is unknown until it is loaded, and is then found by its version.
            let unknown = Key::new(LOCKS).expect("the prefix of locks is a valid key");
            self.state.assume_lease(lease, ASSUMED_TTL_S, unknown);
        }
    }
}

fn is_simulated(revision: Revision) -> bool {
    revision > Revision::new(DRY_RUN_EPOCH, 0)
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
        Request::Adopt { .. }
        | Request::Inherit(_)
        | Request::Pass(_)
        | Request::Raise
        | Request::Etcd(_) => return Vec::new(),
    };
    let checked = conditions.iter().filter_map(|condition| match condition {
        Condition::Held(lease) => Some(*lease),
        Condition::Version(..) => None,
    });
    let attached = then.iter().chain(otherwise).filter_map(|step| match step {
        Step::Put(_, _, LeaseBinding::Lease(lease)) => Some(*lease),
        _ => None,
    });
    checked.chain(attached).collect()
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

    /// Answers a call against a ring in which every key exists at revision 7.
    fn run(dry_run: &mut DryRun, call: &Call) -> Result<Reply, CallError> {
        for key in dry_run.missing_keys(call) {
            dry_run.load_key(key, Some((value(1), Revision(7).into())));
        }
        let reply = dry_run.answer(Id::ZERO, Now::default(), call).unwrap();
        dry_run.state.check_invariants();
        reply
    }

    fn put(name: &str, bytes: usize) -> Call {
        Call::Put {
            key: key(name),
            value: value(bytes),
            consistency: Consistency::Quorum,
            ttl_s: None,
        }
    }

    fn remove(name: &str) -> Call {
        Call::Remove {
            key: key(name),
            consistency: Consistency::Quorum,
        }
    }

    /// Returns the pages of a scan, each as the concatenation of its one-letter keys.
    fn pages(dry_run: &DryRun, ring: &[&str], limit: usize) -> Vec<String> {
        let (prefix, after) = (String::new(), None);
        let mut page = PageRequest {
            prefix,
            after,
            limit,
            ..PageRequest::default()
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
            let wanted = dry_run.widen_page(&page).limit;
            let mut items: Vec<_> = rest.by_ref().take(wanted).map(item).collect();
            let mut next = rest.next().and(items.last()).map(|item| item.key.clone());
            dry_run.overlay_page(&page, &mut items, &mut next);
            pages.push(items.iter().map(|item| item.key.as_str()).collect());
            page.after = next;
            if page.after.is_none() {
                break;
            }
        }
        pages
    }

    #[test]
    fn pages_are_full_and_list_each_key_once() {
        let mut dry_run = DryRun::default();
        for call in [
            remove("b"),
            remove("d"),
            put("a", 1),
            put("f", 1),
            put("z", 1),
        ] {
            run(&mut dry_run, &call).unwrap();
        }
        let ring = ["b", "d", "f", "h", "j"];
        assert_eq!(pages(&dry_run, &ring, 2), ["af", "hj", "z"]);
        assert_eq!(pages(&dry_run, &ring, 1), ["a", "f", "h", "j", "z"]);
        run(&mut dry_run, &put("g", limit::PAGE_BYTES_MAX)).unwrap();
        assert_eq!(pages(&dry_run, &ring, 9), ["af", "g", "hjz"]);
    }

    #[test]
    fn existing_lock_is_free_once_its_lease_has_ended() {
        let take = Call::Strong(StrongCall::Lock {
            key: key("strong/lock/a"),
            value: value(1),
            ttl_s: 5,
            wait: Duration::ZERO,
        });
        for is_read_first in [true, false] {
            let mut dry_run = DryRun::default();
            if is_read_first {
                let refused = run(&mut dry_run, &take);
                assert!(matches!(refused, Err(CallError::Unmet { .. })));
            }
            let renew = Call::Strong(StrongCall::Renew(Revision(7)));
            run(&mut dry_run, &renew).unwrap();
            run(&mut dry_run, &Call::Strong(StrongCall::End(Revision(7)))).unwrap();
            assert_eq!(run(&mut dry_run, &renew), Err(CallError::Over(7)));
            let Ok(Reply::Strong(StrongReply::Lease { lease, .. })) = run(&mut dry_run, &take)
            else {
                panic!("the lock is free");
            };
            assert!(lease > Revision(7) && lease.0 < 1 << 53, "{lease:?}");
        }
    }
}
