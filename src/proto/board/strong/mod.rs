//! Strong keys: linearizable keys, transactions, leases and locks on top of [`crate::consensus`].
//!
//! Every board is a client. Up to five boards are voters, which replicate the log and apply it to
//! the keys, and one voter is the leader. Nothing runs until a client first uses a strong key.
//!
//! # The path of one strong put
//!
//! ```text
//! any board   Call::Put                      call.rs           checks that the board can serve it
//!               ▼
//!             ClientOp::Act + ReplyKind::Put client/           numbers it, retries until timeout
//!               ▼ Body::Ask(ClientRequest)
//! a voter     PendingRequest                 forward.rs        forwards it, or campaigns
//!               ▼ Body::Ask(ClientRequest), one more hop
//! the leader  PendingRequest                 leader/           checks duplicates, quota, locks
//!               ▼ request::Call, encoded
//! all voters  Entry with Command::Act        consensus         replicates it
//!               ▼ Write::Entry
//!             a row with a Segment           storage/          committed once a quorum stores it
//!               ▼
//!             AppliedRequest, Answer         storage/voter.rs  applies it to the keys
//!               ▼
//! the leader  ClientReply::Done              leader/           replies
//!               ▼ Body::Told, back over the same voter
//! any board   Reply::Written                 client/reply.rs
//! ```
//!
//! A board sends these messages even when it is the voter or the leader itself. They then go
//! through `Strong::loopback`.
//!
//! # Structure
//!
//! [`Client`], [`Leader`], [`Forwarder`] and [`SnapshotTransfer`] own their state. They return
//! messages and events, and never call each other or [`Strong`], which connects them.
//!
//! | Module | Role |
//! |---|---|
//! | `call`, `dispatch` | entry points for calls of clients and for messages of boards |
//! | `process` | the loop that runs after each input, and the flush of consensus |
//! | `output` | carries out the outputs of the client, the leader and the forwarder |
//! | `client/` | requests of this board: retries, timeouts, replies |
//! | `forward` | requests at a follower; starts elections |
//! | `leader/` | proposals, reads, watches, leases, lock queues, quota, large replies, the voters |
//! | `snapshot` | transfer of messages that exceed a frame |
//! | `storage/` | the log and the keys, on disk and in memory |
//! | `group/` | life cycle of the voter group: bootstrap, stop, leave, merge, recovery |
//! | `adoption`, `stray`, `scan` | take over ordinary items that are stored below `strong/` |
//! | `status` | the voters and problems as users see them |
//! | `dry_run` | answers calls from a private copy of the keys |
//! | `request`, `refusal`, `size` | values and checks that the client and the leader share |
//!
//! # Failures
//!
//! There are no heartbeats. A voter campaigns when the leader does not acknowledge a request in
//! time. After a failed write a voter is silent until it has reloaded its log from disk. If too
//! many logs are lost for any election, the best remaining log continues in a new epoch.

mod adoption;
mod call;
mod client;
mod dispatch;
mod dry_run;
mod forward;
mod group;
mod leader;
mod output;
mod process;
mod refusal;
mod request;
mod scan;
mod size;
mod snapshot;
mod status;
mod storage;
mod stray;

use std::collections::VecDeque;
use std::time::Duration;

use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Body, ClientOp};

use self::client::{Client, ReplyKind, Submission};
pub use self::dry_run::DryRun;
use self::forward::Forwarder;
use self::group::{Bootstrap, Leave, Recovery, Retirement, Shutdown};
use self::leader::Leader;
use self::snapshot::SnapshotTransfer;
pub use self::storage::stored_strong_keys;
use self::storage::{Loader, Storage, Voter};
use self::stray::StrayPuts;
use super::context::Context;

/// A starting voter asks the others for its last vote. After this time it stops waiting for
/// offline boards.
const CHECK_IN_OFFLINE_TIMEOUT: Duration = Duration::from_secs(2);
/// A starting voter stops waiting for any board after this time, even for one that is online.
const CHECK_IN_TIMEOUT: Duration = Duration::from_secs(5);
/// Range of the delay between a membership change and the check for a leader. Boards that start
/// together have connected by then, and the jitter keeps their elections apart.
const LEADER_CHECK_DELAY_MS: (u64, u64) = (6_000, 9_000);

/// The part of a board that serves strong keys.
#[derive(Debug, Default)]
pub(super) struct Strong {
    storage: Storage,
    loader: Loader,
    /// A newer release wrote the stored state or a log entry, so this board must not take part.
    needs_update: bool,
    /// This board's replica of the log and the keys, if it has one.
    voter: Option<Box<Voter>>,
    /// Set while this board is the leader, which implies that `voter` is set.
    leader: Option<Leader>,
    forwarder: Forwarder,
    client: Client,
    snapshots: SnapshotTransfer,
    bootstrap: Bootstrap,
    shutdown: Shutdown,
    leave: Leave,
    retirement: Retirement,
    recovery: Recovery,
    strays: StrayPuts,
    /// The former identity of this board, while the log that it wrote is being loaded.
    former: Option<Id>,
    /// This board founds a ring of its own, which has no other copy of that log.
    needs_former_log: bool,
    /// The log that is being loaded is to be retired, because this board has parted from its side.
    has_parted: bool,
    /// The running scan for ordinary items to adopt. It may outlive the leader that started it.
    adoption_scan: Option<CallId>,
    /// Messages from this board to itself.
    loopback: VecDeque<Body>,
    /// When consensus messages without an answer are sent again.
    resend_at: Option<Time>,
    /// When [`CHECK_IN_TIMEOUT`] ends.
    check_in_deadline: Option<Time>,
    /// When this board checks that there is a leader.
    leader_check_at: Option<Time>,
    /// The time for which the board's timer is armed.
    timer_at: Option<Time>,
    /// The time of the last input, if consensus may have output to flush.
    unflushed: Option<Now>,
}

impl Strong {
    /// Handles a board that has gone offline or cannot be reached.
    pub(super) fn handle_offline(&mut self, cx: &mut Context, id: &Id) {
        if self.is_unused() {
            return;
        }
        self.redirect_requests(cx, id);
        if self.forwarder.handle_offline(id) {
            self.campaign(cx);
        }
        self.with_leader(cx, |leader, lx| leader.skip_waiters(lx, id));
        if let Some(leader) = &mut self.leader {
            // That dials a board that still counts as online, and a refusal leads straight here.
            let pause = process::RESEND_INTERVAL * u32::from(cx.is_online(id));
            leader.schedule_reconfigure(cx.now.time + pause);
        }
        // A check may dial an offline follower, which must not schedule the next check.
        if self
            .known_voters()
            .leader
            .is_none_or(|leader| leader == *id)
        {
            self.schedule_leader_check(cx);
        }
        let voter = self.voter.as_ref().filter(|voter| voter.has_vote());
        let was_leader = voter.and_then(|voter| voter.group.leader()) == Some(*id);
        let has_leases = voter.is_some_and(|voter| voter.state.leases().next().is_some());
        if was_leader && has_leases {
            self.ensure_leader(cx);
        }
        self.process(cx);
    }

    /// Handles a board that is online again, or a change of the roster.
    pub(super) fn handle_membership_change(&mut self, cx: &mut Context) {
        self.recovery.handle_membership_change(cx);
        if self.is_unused() {
            return;
        }
        self.follow_ring(cx);
        self.schedule_reconfigure(cx);
        self.schedule_leader_check(cx);
        if let Some(voter) = &mut self.voter {
            // The check-in at startup did not reach boards that were offline.
            voter.group.send_check_in([]);
            voter.group.retransmit();
        }
        self.process(cx);
    }

    /// Runs everything that is due.
    pub(super) fn handle_timeout(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        self.timer_at = None;
        self.loader.handle_timeout(cx);
        self.with_client(cx, Client::handle_timeout);
        self.finish_discovery(cx);
        if self.forwarder.handle_timeout(now) {
            self.campaign(cx);
        }
        self.leader_timeout(cx);
        self.finish_leave(cx);
        if self.retirement.take_due(now) {
            self.offer_retired_keys(cx);
        }
        self.finish_recovery_round(cx);
        self.leader_check_timeout(cx);
        self.strays.handle_timeout(cx, self.storage.meta.is_founded);
        self.consensus_timeout(cx);
        self.process(cx);
    }

    /// Checks the invariants of all components.
    ///
    /// # Panics
    /// If an invariant is broken.
    pub(super) fn check_invariants(&self) {
        if let Some(voter) = &self.voter {
            voter.group.check_invariants();
        }
        if let Some(leader) = &self.leader {
            assert!(self.voter.is_some(), "a leader has a log");
            leader.check_invariants();
        }
        self.client.check_invariants();
        self.forwarder.check_invariants();
        self.loader.check_invariants();
        self.shutdown.check_invariants();
        self.retirement.check_invariants();
    }

    fn leader_timeout(&mut self, cx: &mut Context) {
        // Separate steps: expired leases are proposed before the watches start their reads.
        self.with_leader(cx, Leader::handle_timeout);
        self.with_leader(cx, Leader::expire_watches);
        let leader = self.leader.as_mut();
        if leader.is_some_and(|leader| leader.take_reconfigure_due(cx.now.time)) {
            let stopping = self.shutdown.stopping(cx, self.known_voters().boards.len());
            self.with_leader(cx, |leader, lx| leader.reconfigure(lx, stopping));
        }
    }

    /// Retransmits, and ends the check-in. Consensus has no clock of its own.
    fn consensus_timeout(&mut self, cx: &Context) {
        let now = cx.now.time;
        let is_resend_due = self.resend_at.take_if(|at| *at <= now).is_some();
        let is_check_in_over = self.check_in_deadline.take_if(|at| *at <= now).is_some();
        let Some(voter) = &mut self.voter else {
            return;
        };
        if is_resend_due {
            if voter.group.is_checking_in() {
                let is_late = now.since(voter.started) >= CHECK_IN_OFFLINE_TIMEOUT;
                match is_late && !voter.group.awaited_boards().any(|id| cx.is_online(&id)) {
                    true => voter.group.stop_waiting_for_offline(),
                    false => voter.group.send_check_in([]),
                }
            }
            voter.group.retransmit();
        }
        if is_check_in_over {
            voter.group.end_check_in();
        }
    }

    /// Causes an election if there is no leader, by sending a read as a client would. Only a
    /// leader expires leases and changes the voters.
    fn ensure_leader(&mut self, cx: &mut Context) {
        let read =
            Submission::internal(ReplyKind::Raw, ClientOp::Figures, limit::OPERATION_TIME_MAX);
        // If the client is busy, its other requests cause the election.
        let _ = self.submit(cx, read);
    }

    /// Schedules a check that there is a leader. Only a leader refills a new or damaged log, and
    /// clients may not need one for years.
    fn schedule_leader_check(&mut self, cx: &mut Context) {
        if self.leader_check_at.is_none() {
            let delay = cx.jitter_ms(LEADER_CHECK_DELAY_MS.0, LEADER_CHECK_DELAY_MS.1);
            self.leader_check_at = Some(cx.now.time + delay);
        }
    }

    /// Runs the leader check if it is due. It is skipped without a quorum, because an election that
    /// cannot be won only wears the SD card.
    fn leader_check_timeout(&mut self, cx: &mut Context) {
        let is_due = self.leader_check_at.take_if(|at| *at <= cx.now.time);
        let is_voter = is_due.is_some() && cx.ring_id().is_some() && self.has_vote(cx);
        if is_voter && self.voters_view(cx).can_decide {
            self.ensure_leader(cx);
        }
    }

    fn schedule_reconfigure(&mut self, cx: &Context) {
        if let Some(leader) = &mut self.leader {
            leader.schedule_reconfigure(cx.now.time);
        }
    }

    /// Returns the leader according to this board's own log.
    fn current_leader(&self) -> Option<Id> {
        self.voter.as_ref()?.group.leader()
    }

    /// Returns whether this board's ring has used strong keys.
    pub(super) fn is_founded(&self) -> bool {
        self.storage.meta.is_founded
    }

    /// Returns the bytes of the strong keys, if this board is a voter.
    pub(super) fn stored_bytes(&self) -> usize {
        self.voter.as_ref().map_or(0, |voter| voter.state.size().1)
    }

    fn is_unused(&self) -> bool {
        self.voter.is_none()
            && self.client.is_idle()
            && !self.retirement.has_keys()
            && !self.storage.meta.is_founded
    }
}
