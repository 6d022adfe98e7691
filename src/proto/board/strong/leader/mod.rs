//! The leader: proposes writes, serves linearizable reads, and expires leases.
//!
//! A [`Leader`] exists from an election until this board loses the leadership. All of its state is
//! in memory, and the next leader rebuilds it from the log and from retried requests.
//!
//! A new leader keeps requests in a backlog until it is ready: it has applied all entries of
//! earlier leaders, ordinary items are adopted, and a second voter has had time to join. Then:
//!
//! ```text
//! write ─▶ quota and lock queue ─▶ proposed ─applied─▶ reply
//!            ╰─▶ deferred, until earlier entries are applied
//! read ─a quorum confirms the leader─▶ reply, or a wait as a watch or in a lock queue
//! ```
//!
//! A request without a reply after [`ACK_DELAY`] is acknowledged, so that the follower that
//! forwarded it does not start an election.

mod etcd;
mod large_reply;
mod lease;
mod lock_queue;
mod quota;
mod read;
mod reconfigure;
mod voter_set;
mod write;
mod write_time;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::strong::capacity::Usage;
use roundel_base::strong::request::Request;
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::strong::{ClientOp, ClientReply};

use self::large_reply::LargeReplies;
use self::lease::LeaseTimers;
use self::lock_queue::LockQueues;
use self::quota::Quota;
use self::read::Reads;
use self::reconfigure::Membership;
use self::write_time::WriteTimes;
use super::group::Shutdown;
use super::request::{PendingRequest, RequestId};
use super::storage::Voter;
use crate::board::context::Context;

/// A request is acknowledged after this time, unless it has been answered.
const ACK_DELAY: Duration = Duration::from_millis(150);
/// A sole voter waits this long for a second one, so that the first writes have two replicas.
const SECOND_VOTER_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a failed scan for ordinary items starts again.
const ADOPTION_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Writes that wait for the quota. One more is dropped, and its client retries.
const DEFERRED_MAX: usize = 4_096;

/// The state outside the leader that one of its steps uses.
pub(super) struct LeaderContext<'a> {
    pub(super) cx: &'a Context,
    pub(super) voter: &'a mut Voter,
    pub(super) shutdown: &'a Shutdown,
}

impl LeaderContext<'_> {
    fn now(&self) -> Time {
        self.cx.now.time
    }
}

/// A message or an event from the leader.
#[derive(Debug)]
pub(super) enum Output {
    Ack {
        to: Id,
        id: RequestId,
    },
    Reply {
        to: Id,
        id: RequestId,
        reply: ClientReply,
    },
    /// Number and propose a request of the leader itself, then call [`Leader::track_proposal`].
    Propose(Request, Purpose),
    /// These keys were removed because their leases expired.
    KeysExpired {
        keys: Vec<Key>,
        version: Version,
    },
    /// These keys were removed by a call of etcd's API.
    KeysRemoved {
        keys: Vec<Key>,
        version: Version,
    },
    /// Send the voter set to this board.
    AnnounceVoters(Id),
    /// Send the usage to those of these boards that have no vote.
    ReportUsage(Vec<Id>, Usage),
    /// Scan for the ordinary items that have to be adopted before requests are served.
    StartAdoption,
}

/// The reason for a proposal of the leader itself.
#[derive(Debug)]
pub(super) enum Purpose {
    /// Resets the recorded age of a lease. The renewal is answered when that is applied.
    Renewal(Box<PendingRequest>),
    /// Ends expired leases.
    Expiry,
    /// Records the age of long leases for the next leader.
    Checkpoint,
    /// Marks the raise of the ring in the log.
    Raise,
}

/// One copy of a request. A client that retries may reach the leader through several followers,
/// and each of them needs an acknowledgement or it starts an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Delivery {
    id: RequestId,
    from: Id,
}

impl Delivery {
    fn of(pending: &PendingRequest) -> Self {
        let (id, from) = (pending.id(), pending.from);
        Delivery { id, from }
    }
}

/// The state of this board while it is the leader.
#[derive(Debug, Default)]
pub(super) struct Leader {
    elected_at: Time,
    /// Requests are served. Once set, this stays set.
    is_ready: bool,
    /// Requests that arrived before the leader was ready, or while the board is stopping.
    backlog: Vec<PendingRequest>,
    /// Writes that are proposed and not yet applied.
    proposed: BTreeMap<Delivery, PendingRequest>,
    /// Writes that wait for earlier entries: the entry `Raise`, or those that the quota depends on.
    deferred: BTreeMap<Delivery, PendingRequest>,
    /// This leader has proposed the entry `Raise`.
    has_proposed_raise: bool,
    reads: Reads,
    large_replies: LargeReplies,
    quota: Quota,
    lock_queues: LockQueues,
    leases: LeaseTimers,
    write_times: WriteTimes,
    /// Renewals that wait for a proposal of the leader, by the number of that proposal.
    renewals: BTreeMap<u64, PendingRequest>,
    /// The numbers of the proposals that end expired leases, until they are applied.
    expiries: BTreeSet<u64>,
    /// Requests that have neither a reply nor an acknowledgement yet.
    unacked: BTreeSet<Delivery>,
    /// When each request is to be acknowledged if it is still in `unacked`, earliest first.
    ack_queue: VecDeque<(Time, Delivery)>,
    /// This leader has started to adopt ordinary items, and has not failed.
    is_adopting: bool,
    adoption_retry_at: Option<Time>,
    membership: Membership,
    outputs: VecDeque<Output>,
}

impl Leader {
    pub(super) fn new(now: Time) -> Self {
        let mut leader = Leader {
            elected_at: now,
            ..Leader::default()
        };
        leader.schedule_reconfigure(now);
        leader
    }

    pub(super) fn handle_request(&mut self, lx: &mut LeaderContext, pending: PendingRequest) {
        let delivery = Delivery::of(&pending);
        if !self.is_ready || lx.shutdown.is_stopping() {
            self.backlog.push(pending);
        } else if let ClientOp::Act(request) = &pending.request.wish {
            if let Some(reply) = write::immediate_reply(lx.voter, &pending.request, request) {
                return self.reply(delivery, reply);
            }
            if self.is_proposed(delivery.id)
                || !self.awaits_raise(lx, request) && self.propose(lx.voter, &pending, request)
            {
                self.proposed.insert(delivery, pending);
            } else if self.deferred.len() < DEFERRED_MAX {
                self.deferred.insert(delivery, pending);
            }
        } else if let Some(reply) = self.unconfirmed_reply(lx, &pending) {
            self.reply(delivery, reply);
            return self.resume_large_reads(lx);
        } else {
            self.reads.start(lx.voter, pending);
        }
        self.unacked.insert(delivery);
        self.ack_queue.push_back((lx.now() + ACK_DELAY, delivery));
    }

    /// Takes over the leases of earlier leaders, and announces the voters. Runs after each input.
    pub(super) fn maintain(&mut self, lx: &mut LeaderContext) {
        if lx.voter.is_up_to_date_leader() {
            self.leases.take_over(lx.now(), &lx.voter.state);
            self.announce_voters(lx);
        }
    }

    /// Serves the backlog if the leader is ready, or starts the adoption that it waits for.
    /// `is_scanning`: a scan for adoption is running. Returns whether anything happened.
    pub(super) fn serve_backlog(&mut self, lx: &mut LeaderContext, is_scanning: bool) -> bool {
        if self.backlog.is_empty() || !lx.voter.is_up_to_date_leader() || lx.shutdown.is_stopping()
        {
            return false;
        }
        if !lx.voter.state.has_adopted() {
            let starts = !self.is_adopting && !is_scanning && self.adoption_retry_at.is_none();
            if starts {
                self.outputs.push_back(Output::StartAdoption);
            }
            return starts;
        }
        let is_sole_voter = lx.voter.group.log().voters().0.now.len() < 2;
        let is_new = lx.now().since(self.elected_at) < SECOND_VOTER_TIMEOUT;
        if !self.is_ready && is_sole_voter && is_new && lx.shutdown.has_staying_peer(lx.cx) {
            return false;
        }
        self.is_ready = true;
        for pending in std::mem::take(&mut self.backlog) {
            self.handle_request(lx, pending);
        }
        true
    }

    /// Sends the acknowledgements that are due, advances the lock queues, and expires leases.
    pub(super) fn handle_timeout(&mut self, lx: &mut LeaderContext) {
        let now = lx.now();
        while let Some((due, delivery)) = self.ack_queue.front().copied()
            && due <= now
        {
            self.ack_queue.pop_front();
            if self.unacked.remove(&delivery) {
                let Delivery { id, from: to } = delivery;
                self.outputs.push_back(Output::Ack { to, id });
            }
        }
        self.advance_lock_queues(lx);
        self.large_replies.expire(now);
        self.resume_large_reads(lx);
        let due = self.leases.take_due(now, &lx.voter.state);
        if !due.expired.is_empty() {
            self.outputs
                .push_back(Output::Propose(Request::End(due.expired), Purpose::Expiry));
        }
        if !due.checkpoints.is_empty() {
            let request = Request::Pass(due.checkpoints);
            self.outputs
                .push_back(Output::Propose(request, Purpose::Checkpoint));
        }
        self.adoption_retry_at.take_if(|at| *at <= now);
    }

    /// Records the number under which an [`Output::Propose`] entered the log.
    pub(super) fn track_proposal(&mut self, number: u64, purpose: Purpose) {
        match purpose {
            Purpose::Renewal(pending) => _ = self.renewals.insert(number, *pending),
            Purpose::Expiry => _ = self.expiries.insert(number),
            Purpose::Checkpoint | Purpose::Raise => {}
        }
    }

    /// Drops the acknowledgement of a request that has been answered.
    pub(super) fn cancel_ack(&mut self, id: RequestId, from: Id) {
        self.unacked.remove(&Delivery { id, from });
        // Otherwise every answered request would wake the board once more.
        while let Some((_, first)) = self.ack_queue.front()
            && !self.unacked.contains(first)
        {
            self.ack_queue.pop_front();
        }
    }

    /// Skips the clients of an offline board in all lock queues.
    pub(super) fn skip_waiters(&mut self, lx: &mut LeaderContext, board: &Id) {
        self.lock_queues.skip_board(lx.now(), board);
        self.advance_lock_queues(lx);
    }

    pub(super) fn begin_adoption(&mut self) {
        self.is_adopting = true;
    }

    pub(super) fn retry_adoption_later(&mut self, now: Time) {
        self.is_adopting = false;
        self.adoption_retry_at = Some(now + ADOPTION_RETRY_DELAY);
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(super) fn due(&self) -> Option<Time> {
        let deadlines = [
            self.leases.due(),
            self.reads.due(),
            self.large_replies.due(),
            self.membership.due(),
            self.adoption_retry_at,
            self.lock_queues.due(),
            self.ack_queue.front().map(|(due, _)| *due),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns all unanswered requests, for the next leader. Waiters for locks come first, in
    /// order.
    pub(super) fn into_pending(self) -> impl Iterator<Item = PendingRequest> {
        let (reads, watches) = self.reads.into_pending();
        self.lock_queues
            .into_pending()
            .chain(self.backlog)
            .chain(self.proposed.into_values())
            .chain(reads)
            .chain(self.large_replies.into_waiting())
            .chain(self.renewals.into_values())
            .chain(self.deferred.into_values())
            .chain(watches)
    }

    pub(super) fn check_invariants(&self) {
        assert!(
            self.outputs.is_empty(),
            "the leader's outputs are carried out at once"
        );
        assert!(
            self.is_ready || self.proposed.is_empty() && self.reads.is_empty(),
            "a leader serves no request before it is ready"
        );
        assert!(
            self.unacked.len() <= self.ack_queue.len(),
            "each request gets a reply or an acknowledgement"
        );
        assert!(
            self.deferred.len() <= DEFERRED_MAX,
            "deferred writes are bounded"
        );
        self.leases.check_invariants();
        self.lock_queues.check_invariants();
        self.quota.check_invariants();
    }

    fn reply(&mut self, delivery: Delivery, reply: ClientReply) {
        let Delivery { id, from: to } = delivery;
        self.cancel_ack(id, to);
        self.outputs.push_back(Output::Reply { to, id, reply });
    }

    /// Replies to the waiters whose turn has come or whose wait is over.
    fn advance_lock_queues(&mut self, lx: &LeaderContext) {
        if self.lock_queues.is_empty() {
            return;
        }
        let is_proposed = |id| write::find_delivery(&self.proposed, id).is_some();
        for pending in self
            .lock_queues
            .advance(lx.now(), &lx.voter.state, is_proposed)
        {
            self.reply(Delivery::of(&pending), ClientReply::Turn);
        }
    }
}
