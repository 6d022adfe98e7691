//! The quota of the strong keys: the leader reserves a part of each limit for locks.
//!
//! The limits themselves are enforced when an entry is applied, which every release must do in the
//! same way. The reserve is therefore enforced before a request is proposed. Entries that are
//! proposed and not yet applied count as well, so that a burst of puts cannot use the reserve.

use std::collections::VecDeque;

use roundel_base::strong::LOCKS;
use roundel_base::strong::capacity::{Limit, Usage};
use roundel_base::strong::etcd::{Compare, CompareTarget, EtcdCall, PutLease};
use roundel_base::strong::request::{Answer, LeaseBinding, Request, Step, Transaction};

use crate::board::strong::refusal::Refusal;
use crate::consensus::state::State;

/// The longest default lease of the locks of etcd's clients, in seconds.
const LOCK_TTL_S_MAX: i64 = 60;
/// The bytes of the key and value of such a lock.
const LOCK_BYTES_MAX: u64 = 1_024;

/// The decision about a request.
#[derive(Debug)]
pub(super) enum Admission {
    /// The request can be proposed, and adds at most this much.
    Fits(Usage),
    /// The request does not fit.
    Exceeds(Limit),
    /// Whether it fits depends on entries that are not applied yet.
    Undecided,
}

/// The growth that proposed entries may cause, and the warnings that were reported.
#[derive(Debug, Default)]
pub(super) struct Quota {
    /// The log index of each entry that is not applied yet, and the most that it adds.
    pending: VecDeque<(u64, Usage)>,
    /// The sum of `pending`.
    pending_total: Usage,
    /// The last warning for each limit that was sent to the boards without a vote.
    reported: [Option<u64>; Limit::ALL.len()],
}

impl Quota {
    /// Decides whether a request fits. Acquiring a lock may use the reserve.
    pub(super) fn admit(&self, state: &State, request: &Request) -> Admission {
        let expected = state.usage().plus(self.pending_total);
        // Far from the limits no key has to be looked up.
        let bound = match request {
            Request::Transact(transaction) => upper_bound(transaction),
            Request::Etcd(call) => etcd_upper_bound(call),
            _ => Usage::default(),
        };
        if exceeded(expected, bound, Limit::reserved).is_none() {
            return Admission::Fits(bound);
        }
        let growth = match request {
            Request::Transact(transaction) => {
                let steps = state.branch(transaction);
                if is_lock(steps) {
                    return Admission::Fits(state.growth(steps));
                }
                state.growth(steps)
            }
            Request::Etcd(call) => state.etcd_growth(call),
            _ => Usage::default(),
        };
        // etcd's locks are known only by their shape, so half of the reserve is kept from them.
        let is_etcd_lock = matches!(request, Request::Etcd(call) if is_for_lock(call));
        let reserve = |limit: Limit| limit.reserved() / if is_etcd_lock { 2 } else { 1 };
        match exceeded(state.usage(), growth, reserve) {
            Some(limit) => Admission::Exceeds(limit),
            None if exceeded(expected, growth, reserve).is_some() => Admission::Undecided,
            None => Admission::Fits(growth),
        }
    }

    /// Records that the entry at `index` adds at most `growth`.
    pub(super) fn proposed(&mut self, index: u64, growth: Usage) {
        self.pending.push_back((index, growth));
        self.pending_total = self.pending_total.plus(growth);
    }

    /// Records that all entries up to `index` are applied.
    pub(super) fn applied(&mut self, index: u64) {
        while let Some((_, growth)) = self.pending.front().filter(|(at, _)| *at <= index) {
            self.pending_total = self.pending_total.minus(*growth);
            self.pending.pop_front();
        }
    }

    /// Returns whether a warning about a limit has begun, changed or ended since the last call.
    pub(super) fn update_warnings(&mut self, usage: Usage) -> bool {
        let warnings = Limit::ALL.map(|limit| usage.warning(limit));
        std::mem::replace(&mut self.reported, warnings) != warnings
    }

    pub(super) fn check_invariants(&self) {
        assert!(
            !self.pending.is_empty() || self.pending_total == Usage::default(),
            "only entries that are not applied count against the quota"
        );
    }
}

/// Returns the limit that made a request fail with this answer, if one did.
pub(super) fn limit_of(state: &State, request: &Request, answer: &Answer) -> Option<Limit> {
    let no_conditions = Transaction::default();
    let transaction = match request {
        Request::Transact(transaction) => transaction,
        Request::Etcd(_) => &no_conditions,
        _ => return None,
    };
    match answer {
        Answer::Done {
            unmet: Some((unmet, _)),
            ..
        } if !transaction.conditions.contains(unmet) => match Refusal::from_condition(unmet)? {
            Refusal::NoRoom(limit) => Some(limit),
            Refusal::OutOfTurn => None,
        },
        Answer::Full => {
            let growth = state.growth(state.branch(transaction));
            exceeded(state.usage(), growth, |_| 0)
        }
        _ => None,
    }
}

/// Returns a limit of which less than `reserve` would be left after `growth`.
fn exceeded(used: Usage, growth: Usage, reserve: impl Fn(Limit) -> u64) -> Option<Limit> {
    let after = used.plus(growth);
    let is_exceeded = |limit: &Limit| after.of(*limit) > limit.max() - reserve(*limit);
    let mut growing = Limit::ALL.into_iter().filter(|it| growth.of(*it) > 0);
    growing.find(is_exceeded)
}

/// Returns the most that a transaction can add, whichever keys exist.
fn upper_bound(transaction: &Transaction) -> Usage {
    let mut bound = Usage::default();
    for step in transaction.then.iter().chain(&transaction.otherwise) {
        if let Step::Put(key, value, binding) = step {
            bound.keys += 1;
            bound.bytes += (key.as_str().len() + value.bytes().len()) as u64;
            bound.leases |= u64::from(matches!(binding, LeaseBinding::Granted(_)));
        }
    }
    bound
}

/// Like [`upper_bound`], for a call of etcd's API.
fn etcd_upper_bound(call: &EtcdCall) -> Usage {
    let mut bound = Usage::default();
    match call {
        EtcdCall::Txn(txn) => {
            for put in txn.puts() {
                let value = put.value.as_ref().map_or(0, |value| value.bytes().len());
                bound.keys += 1;
                bound.bytes += (put.key.as_str().len() + value) as u64;
            }
        }
        EtcdCall::Grant { .. } => bound.leases = 1,
        _ => {}
    }
    bound
}

/// Returns whether a call is one with which etcd's clients take a lock: it grants a short lease, or
/// creates one small key with a lease if that key is absent.
fn is_for_lock(call: &EtcdCall) -> bool {
    let EtcdCall::Txn(txn) = call else {
        return matches!(
            call,
            EtcdCall::Grant {
                ttl_s: ..=LOCK_TTL_S_MAX,
                ..
            }
        );
    };
    let ([Compare { keys, target, .. }], [put]) = (&txn.compare[..], &txn.puts()[..]) else {
        return false;
    };
    matches!(target, CompareTarget::Create(0) | CompareTarget::Version(0))
        && keys.contains(&put.key)
        && matches!(put.lease, PutLease::Attach(_))
        && etcd_upper_bound(call).bytes <= LOCK_BYTES_MAX
}

fn is_lock(steps: &[Step]) -> bool {
    match steps {
        [Step::Put(key, _, LeaseBinding::Granted(_))] => key.as_str().starts_with(LOCKS),
        _ => false,
    }
}
