//! Bootstrap: a board discovers the voters, and the ring founds a group if it never had one.
//!
//! ```text
//! discovery ─a board names voters─▶ done
//!     ╰─a majority knows none─▶ the lowest id requests grants ─a majority─▶ it is the first voter
//! ```
//!
//! A ring must found only one group. The founder therefore needs grants from a majority of the
//! boards that store replicas. Each board has one grantee at a time, and stores it before it
//! answers. Two boards request grants at once only while they see different rings; the higher id
//! then yields.
//!
//! The group is founded when a strong key is first used. Founding it with the ring would write to
//! every SD card for a feature that few rings use.

use std::collections::BTreeSet;
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::rng::RngExt;
use roundel_base::strong::capacity::Usage;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{Ballot, LogId, LogPosition, RecoverySource};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{Body, Voters};

use super::origin::first_index;
use crate::board::context::{Context, StorePurpose};
use crate::board::strong::Strong;
use crate::board::strong::client::Client;
use crate::board::strong::storage::Metadata;
use crate::consensus::DurableState;
use crate::consensus::state::State;
use crate::roster::absence::majority;

/// A round of discovery waits this long for answers.
const DISCOVERY_TIMEOUT: Duration = Duration::from_millis(500);

/// The next step after an answer to a request for a grant.
#[derive(Debug)]
enum GrantResult {
    /// The answer names a grantee that has since yielded. Ask again, listing those that have.
    Retry(Vec<Id>),
    /// A majority has granted.
    Majority,
}

/// A new group whose log is being stored.
#[derive(Debug)]
pub(super) struct Founding {
    /// The metadata to restore if the write fails.
    pub(super) previous_meta: Metadata,
    pub(super) log: (DurableState, State),
    /// `None` for the first group of a ring.
    pub(super) recovered_from: Option<RecoverySource>,
}

/// The voters that other boards have announced, and the progress of discovery and founding.
#[derive(Debug, Default)]
pub(in crate::board) struct Bootstrap {
    /// The newest announced voter set, with its epoch.
    announced: Option<(u16, Voters)>,
    /// How full the strong keys were when the leader last reported it.
    usage: Usage,
    /// The start of the running round of discovery.
    round_started: Option<Time>,
    /// The boards that have answered it, and know no voters.
    answers: BTreeSet<Id>,
    /// The boards that allow this one to found the group. `None` unless it is requesting grants.
    grants: Option<BTreeSet<Id>>,
    founding: Option<Founding>,
}

impl Bootstrap {
    pub(in crate::board) fn due(&self) -> Option<Time> {
        self.round_started
            .map(|started| started + DISCOVERY_TIMEOUT)
    }

    pub(in crate::board) fn is_founding(&self) -> bool {
        self.founding.is_some()
    }

    pub(in crate::board) fn usage(&self) -> Usage {
        self.usage
    }

    pub(in crate::board) fn set_usage(&mut self, usage: Usage) {
        self.usage = usage;
    }

    pub(super) fn announced_voters(&self) -> Option<&Voters> {
        self.announced.as_ref().map(|(_, voters)| voters)
    }

    pub(super) fn forget_voters(&mut self) {
        self.announced = None;
    }

    pub(super) fn begin_founding(&mut self, founding: Founding) {
        self.founding = Some(founding);
    }

    pub(super) fn end_founding(&mut self) -> Option<Founding> {
        self.founding.take()
    }

    /// Starts a round of discovery. Returns `false` if one is running, or a group is being founded.
    fn start_round(&mut self, now: Time) -> bool {
        let starts = self.round_started.is_none() && self.founding.is_none();
        if starts {
            self.answers.clear();
            self.round_started = Some(now);
        }
        starts
    }

    /// Ends the round if all online boards have answered or its time is over. Returns the board
    /// that is to found the group, if there is none.
    fn finish_round(&mut self, cx: &Context, is_founded: bool) -> Option<Id> {
        let started = self.round_started?;
        let others = cx.online_storage_peers();
        let answered = others.iter().filter(|id| self.answers.contains(id)).count();
        if answered < others.len() && cx.now.time.since(started) < DISCOVERY_TIMEOUT {
            return None;
        }
        self.round_started = None;
        if is_founded {
            return None;
        }
        let needed = majority(cx.storage_member_ids().len());
        let ready = others.into_iter().filter(|id| self.answers.contains(id));
        let mut ready: BTreeSet<Id> = ready.chain([cx.me]).collect();
        ready.retain(|id| cx.standing_of(id) == Some(Standing::Member));
        ready.first().copied().filter(|_| ready.len() >= needed)
    }

    /// Keeps an announcement that has a newer voter set, or another leader of the same set. Returns
    /// whether it was kept.
    fn update_announced(&mut self, epoch: u16, voters: Voters) -> bool {
        let version = Some((epoch, voters.since));
        let known = self
            .announced
            .as_ref()
            .map(|(epoch, it)| (*epoch, it.since));
        let known_leader = self.announced_voters().and_then(|it| it.leader);
        let has_new_leader = voters.leader.is_some() && voters.leader != known_leader;
        let is_newer = known < version || known == version && has_new_leader;
        if is_newer {
            self.announced = Some((epoch, voters));
        }
        is_newer
    }

    /// Records that the grantee of board `from` is `grantee`.
    fn record_grant(&mut self, cx: &Context, from: Id, grantee: Id) -> Option<GrantResult> {
        let grants = self.grants.as_mut()?;
        if grantee != cx.me {
            let has_yielded = grants.contains(&grantee);
            return has_yielded.then(|| GrantResult::Retry(grants.iter().copied().collect()));
        }
        grants.insert(from);
        let storage_members = cx.storage_member_ids();
        let count = grants
            .iter()
            .filter(|id| storage_members.contains(id))
            .count();
        // This board's own grant has to be durable like all others.
        if !grants.contains(&cx.me) || count < majority(storage_members.len()) {
            return None;
        }
        self.grants = None;
        Some(GrantResult::Majority)
    }
}

/// Discovery.
impl Strong {
    /// Asks all boards that store replicas for the voters.
    pub(in crate::board::strong) fn discover_voters(&mut self, cx: &mut Context) {
        if self.bootstrap.start_round(cx.now.time) {
            for id in cx.online_storage_peers() {
                self.send(cx, id, Body::Who);
            }
            self.finish_discovery(cx);
        }
    }

    /// Handles an answer to discovery, an announcement of the leader, or a redirect.
    pub(in crate::board::strong) fn handle_voters(
        &mut self,
        cx: &mut Context,
        from: Id,
        epoch: u16,
        voters: Voters,
    ) {
        if voters.boards.is_empty() {
            self.bootstrap.answers.insert(from);
            return self.finish_discovery(cx);
        }
        if epoch < self.storage.meta.epoch {
            return;
        }
        let has_log = self.voter.is_some() || self.storage.damaged_log.is_some();
        if epoch > self.storage.meta.epoch && has_log {
            self.enter_epoch(cx, epoch);
        }
        self.storage.record_group(cx, epoch);
        if self.bootstrap.update_announced(epoch, voters) {
            self.recovery.clear_missing();
            self.redirect_requests(cx, &from);
        }
        self.bootstrap.grants = None;
        // If all voters are offline, the next round waits for the timeout. Otherwise each of the
        // many answers to a round would start another one.
        if !self.request_targets(cx).is_empty() {
            self.bootstrap.round_started = None;
            self.with_client(cx, Client::send_unsent);
        }
    }

    /// Acts on the round of discovery, if it is complete.
    pub(in crate::board::strong) fn finish_discovery(&mut self, cx: &mut Context) {
        match self
            .bootstrap
            .finish_round(cx, self.storage.meta.is_founded)
        {
            Some(id) if id == cx.me => self.request_grants(cx),
            Some(id) => self.send(cx, id, Body::Found),
            None => {}
        }
    }
}

/// Founding.
impl Strong {
    /// Handles the result of storing this board's grant to itself.
    pub(in crate::board) fn handle_grant_stored(
        &mut self,
        cx: &mut Context,
        grantee: Id,
        is_durable: bool,
    ) {
        match is_durable {
            true => self.handle_grant(cx, cx.me, grantee),
            // The next request for grants stores it again.
            false => self.bootstrap.grants = None,
        }
        self.process(cx);
    }

    /// Handles a board's request for a grant to found the group. The boards in `yielded` have
    /// already given it theirs.
    pub(in crate::board::strong) fn handle_grant_request(
        &mut self,
        cx: &mut Context,
        from: Id,
        yielded: &[Id],
    ) {
        let is_founded = self.storage.meta.is_founded || self.bootstrap.is_founding();
        if is_founded || self.bootstrap.announced.is_some() {
            return self.send_known_voters(cx, from);
        }
        let is_released = |grantee: &Id| match *grantee == cx.me {
            true => from < cx.me,
            false => {
                *grantee == from || yielded.contains(grantee) || !cx.is_storage_member(grantee)
            }
        };
        match self.storage.meta.grantee.filter(|it| !is_released(it)) {
            Some(grantee) => self.send(cx, from, Body::Granted(grantee)),
            None => {
                self.bootstrap.grants = None;
                self.storage.meta.grantee = Some(from);
                self.strays.expect_adoption();
                let store = self.storage.save_meta(cx, StorePurpose::StrongMeta);
                self.send_after(cx, from, Body::Granted(from), Some(store));
            }
        }
    }

    pub(in crate::board::strong) fn handle_grant(
        &mut self,
        cx: &mut Context,
        from: Id,
        grantee: Id,
    ) {
        match self.bootstrap.record_grant(cx, from, grantee) {
            Some(GrantResult::Retry(yielded)) => self.send(cx, from, Body::Begin { with: yielded }),
            // A founding that reported a failure may have been stored, which a reload then finds.
            Some(GrantResult::Majority) if self.storage.meta.is_founded => {}
            Some(GrantResult::Majority) if !self.loader.is_loaded() => {}
            Some(GrantResult::Majority) => self.found_group(cx),
            None => {}
        }
    }

    fn request_grants(&mut self, cx: &mut Context) {
        if self.bootstrap.grants.is_none() {
            self.bootstrap.grants = Some(BTreeSet::new());
            self.storage.meta.grantee = Some(cx.me);
            self.strays.expect_adoption();
            self.storage.save_meta(cx, StorePurpose::StrongGrant(cx.me));
        }
        for id in cx.online_storage_peers() {
            self.send(cx, id, Body::Begin { with: Vec::new() });
        }
    }

    /// Founds the group with this board as its only voter.
    fn found_group(&mut self, cx: &mut Context) {
        let (board, log_id) = (cx.me, LogId(cx.rng.random()));
        let ballot = Ballot { round: 1, board };
        let index = first_index(cx.now.wall, log_id);
        let durable = DurableState::sole_voter(
            log_id,
            LogPosition {
                ballot,
                place: index,
            },
        );
        let epoch = self.storage.meta.epoch.saturating_add(1);
        let mut state = State::new(Revision::new(epoch, index));
        // The new log replaces the retired one on disk, so its keys must be in the same write.
        if let Some(keys) = self.retirement.take_all() {
            let inherited = state.inherit(keys);
            assert!(
                inherited.is_some(),
                "a new group has room for all keys of a ring"
            );
        }
        self.start_epoch(cx, epoch, (durable, state), None);
    }
}
