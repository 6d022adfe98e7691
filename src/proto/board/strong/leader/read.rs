//! Requests that the leader answers from memory: reads, watches, renewals and positions in lock
//! queues.
//!
//! Each first waits until a quorum has confirmed that this board is still the leader, like Raft's
//! ReadIndex. That makes the reply linearizable without a log entry.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::PageRequest;
use roundel_base::limit;
use roundel_base::strong::etcd::{EtcdCall, EtcdResult};
use roundel_base::strong::request::{Request, Revision};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{ClientOp, ClientReply};

use super::{Delivery, Leader, LeaderContext, Output, Purpose};
use crate::board::strong::request::PendingRequest;
use crate::board::strong::storage::Voter;
use crate::consensus::state::{LeaseAge, State};

/// Watches that wait for a change. One more evicts the oldest.
const WATCHES_MAX: usize = 4_096;

#[derive(Debug)]
struct Watch {
    pending: PendingRequest,
    deadline: Time,
}

/// The reads that wait for a quorum, and the watches that wait for a change.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// By the number that consensus returns with the confirmation.
    unconfirmed: BTreeMap<u64, PendingRequest>,
    last_number: u64,
    /// Oldest first.
    watches: Vec<Watch>,
}

impl Reads {
    /// Asks consensus to confirm the leadership for this request.
    pub(super) fn start(&mut self, voter: &mut Voter, pending: PendingRequest) {
        self.last_number += 1;
        self.unconfirmed.insert(self.last_number, pending);
        voter.group.read(self.last_number);
    }

    /// Removes the watches whose keys have changed, and collects their replies.
    pub(super) fn trigger_watches(
        &mut self,
        state: &State,
        replies: &mut Vec<(Delivery, ClientReply)>,
    ) {
        self.watches.retain(|watch| {
            let ClientOp::Watch { prefix, since, .. } = &watch.pending.request.wish else {
                return true;
            };
            let page = state.changes(prefix, *since, limit::PAGE_BYTES_MAX);
            let has_changes = page.whole || !page.items.is_empty();
            if has_changes {
                replies.push((Delivery::of(&watch.pending), ClientReply::Seen(page)));
            }
            !has_changes
        });
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.watches.iter().map(|watch| watch.deadline).min()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unconfirmed.is_empty() && self.watches.is_empty()
    }

    /// Returns the unconfirmed reads and the watches.
    pub(super) fn into_pending(
        self,
    ) -> (
        impl Iterator<Item = PendingRequest>,
        impl Iterator<Item = PendingRequest>,
    ) {
        let watches = self.watches.into_iter().map(|watch| watch.pending);
        (self.unconfirmed.into_values(), watches)
    }

    /// Removes the watches of etcd's API that have a result. The others skip the changes so far.
    pub(super) fn take_ready_event_watches(&mut self, state: &State) -> Vec<PendingRequest> {
        let ready = self.watches.extract_if(.., |watch| {
            let ClientOp::Etcd(EtcdCall::Events(query)) = &mut watch.pending.request.wish else {
                return false;
            };
            state.skip_to_event(query)
        });
        ready.map(|watch| watch.pending).collect()
    }

    pub(super) fn watch(&mut self, pending: PendingRequest, deadline: Time) {
        // A client repeats a request that waits. Its first deadline is the one that counts.
        let delivery = Delivery::of(&pending);
        if self
            .watches
            .iter()
            .any(|it| Delivery::of(&it.pending) == delivery)
        {
            return;
        }
        if self.watches.len() >= WATCHES_MAX {
            self.watches.remove(0);
        }
        self.watches.push(Watch { pending, deadline });
    }
}

impl Leader {
    /// Serves the request for which a quorum has confirmed the leadership.
    pub(in crate::board) fn handle_read_confirmed(&mut self, lx: &mut LeaderContext, number: u64) {
        let Some(pending) = self.reads.unconfirmed.remove(&number) else {
            return;
        };
        let delivery = Delivery::of(&pending);
        let reply = match &pending.request.wish {
            ClientOp::Act(_) | ClientOp::Chunk { .. } => return,
            ClientOp::Queue { .. } => {
                if let Some(reply) = self.lock_queues.join(lx.now(), pending) {
                    self.reply(delivery, reply);
                }
                return self.advance_lock_queues(lx);
            }
            ClientOp::Read { key, .. } => {
                let replicas = lx.voter.group.log().voters().0.now.len().div_ceil(2);
                lx.voter.read(key, replicas as u8)
            }
            ClientOp::Renew(_) => return self.renew(lx, pending),
            ClientOp::Etcd(_) => return self.serve_etcd_read(lx, pending),
            ClientOp::Figures => ClientReply::Figures(lx.voter.stats()),
            ClientOp::ListReverse { prefix, before } => {
                let page = PageRequest {
                    prefix: prefix.clone(),
                    before: before.clone(),
                    is_reverse: true,
                    ..PageRequest::default()
                };
                ClientReply::Seen(lx.voter.state.list(&page, limit::PAGE_BYTES_MAX))
            }
            ClientOp::Watch {
                prefix,
                since,
                after,
                wait_ms,
            } => {
                let bytes_max = limit::PAGE_BYTES_MAX;
                let page = match after {
                    Some(_) => lx.voter.state.page(prefix, after.as_ref(), bytes_max),
                    None => lx.voter.state.changes(prefix, *since, bytes_max),
                };
                if !page.whole && page.items.is_empty() && *wait_ms > 0 {
                    let deadline = lx.now() + Duration::from_millis((*wait_ms).into());
                    return self.reads.watch(pending, deadline);
                }
                ClientReply::Seen(page)
            }
        };
        self.reply(delivery, reply);
    }

    /// Turns the watches that have timed out into reads. The new confirmation ensures that an empty
    /// reply means that nothing has changed, and not that this leader was deposed.
    pub(in crate::board) fn expire_watches(&mut self, lx: &mut LeaderContext) {
        let now = lx.now();
        let expired = self.reads.watches.extract_if(.., |it| it.deadline <= now);
        for Watch { mut pending, .. } in expired.collect::<Vec<_>>() {
            match &mut pending.request.wish {
                ClientOp::Watch { wait_ms, .. } => *wait_ms = 0,
                ClientOp::Etcd(EtcdCall::Events(query)) => query.wait = Duration::ZERO,
                _ => {}
            }
            self.reads.start(lx.voter, pending);
        }
    }

    /// Restarts the timer of a lease. If the log records that part of its time has passed, the
    /// reply waits until that is reset: the next leader would otherwise expire the lease early.
    pub(super) fn renew(&mut self, lx: &LeaderContext, pending: PendingRequest) {
        let (state, op) = (&lx.voter.state, &pending.request.wish);
        let lease = renewed_lease(state, op).filter(|lease| !self.leases.is_expiring(lease));
        let ttl_s = lease.and_then(|lease| state.lease(lease));
        if let Some((lease, ttl_s)) = lease.zip(ttl_s) {
            let has_checkpoint = self.leases.has_checkpoint(&lease);
            self.leases.start(lx.now(), lease, LeaseAge::new(ttl_s));
            if has_checkpoint {
                let reset = Request::Pass(vec![(lease, 0)]);
                let purpose = Purpose::Renewal(Box::new(pending));
                return self.outputs.push_back(Output::Propose(reset, purpose));
            }
        }
        self.reply(Delivery::of(&pending), renewal_reply(state, op, ttl_s));
    }
}

/// Returns the lease that an operation renews.
pub(super) fn renewed_lease(state: &State, op: &ClientOp) -> Option<Revision> {
    match op {
        ClientOp::Renew(lease) => Some(*lease),
        ClientOp::Etcd(EtcdCall::KeepAlive(id)) => state.find_lease(*id),
        _ => None,
    }
}

/// Returns the reply to a renewal, in the form of its operation.
pub(super) fn renewal_reply(state: &State, op: &ClientOp, ttl_s: Option<u32>) -> ClientReply {
    match op {
        ClientOp::Etcd(_) => ClientReply::Etcd(state.revision(), Ok(EtcdResult::KeptAlive(ttl_s))),
        _ => ClientReply::Lease(ttl_s),
    }
}
