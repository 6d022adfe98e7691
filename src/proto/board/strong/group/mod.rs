//! The life cycle of the voter group.
//!
//! | Module | Event |
//! |---|---|
//! | `bootstrap` | a board looks for the voters, and the ring founds a group if there is none |
//! | `shutdown` | a voter stops for a while, and hands over the leadership |
//! | `leave` | a voter leaves the ring, and gives up its vote first |
//! | `retire` | a ring merges into another one, which inherits its keys |
//! | `recovery` | too many logs are lost, and the best one continues in a new epoch |
//!
//! This file has the steps that they share: which voters a board knows, and the start of an epoch.

mod bootstrap;
mod leave;
mod origin;
mod recovery;
mod retire;
mod shutdown;

use roundel_base::call::Event;
use roundel_base::id::Id;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{Command, RecoverySource};
use roundel_wire::peer::strong::Voters;

pub(super) use self::bootstrap::Bootstrap;
use self::bootstrap::Founding;
pub(super) use self::leave::Leave;
pub(super) use self::recovery::Recovery;
pub(super) use self::retire::Retirement;
pub(super) use self::shutdown::Shutdown;
use super::Strong;
use super::client::Client;
use super::forward::Forwarder;
use super::storage::{Voter, store};
use crate::board::context::{Context, StorePurpose};
use crate::consensus::state::State;
use crate::consensus::{DurableState, Log};

impl Strong {
    /// Starts the voter of a new group once its log is durable.
    pub(in crate::board) fn handle_group_stored(&mut self, cx: &mut Context, is_durable: bool) {
        let Some(founding) = self.bootstrap.end_founding() else {
            return;
        };
        if !is_durable {
            (self.storage.meta, self.storage.header) = (founding.previous_meta, None);
            return self.loader.invalidate();
        }
        if let Some(from) = founding.recovered_from {
            let (keys, _) = founding.log.1.size();
            cx.out.events.push_back(Event::Recovered { from, keys });
        }
        let voter = Voter::start(cx, founding.log, self.storage.meta.epoch, []);
        self.voter = Some(Box::new(voter));
        self.bootstrap.forget_voters();
        self.campaign(cx);
        self.with_client(cx, Client::send_unsent);
        self.process(cx);
    }

    /// Returns the newest voter set that this board knows, from its log or from an announcement.
    pub(super) fn known_voters(&self) -> Voters {
        let own = self.voter.as_ref().map(|voter| {
            let (voters, since) = voter.group.log().voters();
            Voters {
                boards: voters.now.iter().map(|voter| voter.board).collect(),
                since,
                leader: voter.group.leader(),
            }
        });
        let own = own.filter(|own| !own.boards.is_empty());
        match (own, self.bootstrap.announced_voters()) {
            (Some(own), Some(announced)) if own.since < announced.since => announced.clone(),
            (own, announced) => own.or_else(|| announced.cloned()).unwrap_or_default(),
        }
    }

    /// Returns whether this board is a voter. Its log alone cannot tell: a board that was removed
    /// may not have received the entry that removed it.
    pub(super) fn has_vote(&self, cx: &Context) -> bool {
        let log_has_vote = self.voter.as_ref().is_some_and(|voter| voter.has_vote());
        log_has_vote && self.known_voters().boards.contains(&cx.me)
    }

    /// Returns the online voters to which the client can send, the preferred one first.
    pub(super) fn request_targets(&self, cx: &Context) -> Vec<Id> {
        if self.has_vote(cx) {
            return vec![cx.me];
        }
        let announced = self.bootstrap.announced_voters().into_iter();
        let voters = announced.flat_map(|it| it.leader.iter().chain(&it.boards));
        voters
            .copied()
            .filter(|id| *id != cx.me && cx.is_online(id))
            .collect()
    }

    /// Drops this board's log, because the group has continued in a later epoch.
    pub(super) fn enter_epoch(&mut self, cx: &mut Context, epoch: u16) {
        assert!(
            epoch > self.storage.meta.epoch,
            "only a later epoch voids a log"
        );
        self.step_down(cx);
        self.voter = None;
        self.bootstrap.forget_voters();
        (self.storage.meta.epoch, self.storage.meta.is_founded) = (epoch, true);
        self.storage.clear(cx);
    }

    /// Returns whether a quorum may need this board: it is a voter, or its removal is uncommitted.
    fn counts_for_quorum(&self, cx: &Context) -> bool {
        let voter = self.voter.as_ref().filter(|voter| voter.has_vote());
        let since = voter.map(|voter| voter.group.log().voters().1);
        self.has_vote(cx) || since == Some(self.known_voters().since)
    }

    /// Forgets what is known only about the current ring.
    fn reset_ring_state(&mut self) {
        self.forwarder = Forwarder::default();
        self.bootstrap = Bootstrap::default();
        self.recovery.reset();
    }

    /// Stores the log of a new epoch. Its voter starts only when that is durable, because other
    /// boards drop their logs as soon as they learn of a later epoch.
    fn start_epoch(
        &mut self,
        cx: &mut Context,
        epoch: u16,
        mut log: (DurableState, State),
        recovered_from: Option<RecoverySource>,
    ) {
        let previous_meta = self.storage.meta.clone();
        (self.storage.meta.is_founded, self.storage.meta.epoch) = (true, epoch);
        let changes = self.storage.replace(&log.0, &mut log.1);
        self.bootstrap.begin_founding(Founding {
            previous_meta,
            log,
            recovered_from,
        });
        store(cx, changes, StorePurpose::StrongFounded);
    }
}

/// Applies the whole log to the keys, including uncommitted entries: the group has ended, and any
/// of them may have been committed without this board's knowledge.
fn apply_whole_log(state: &mut State, log: &Log, epoch: u16) {
    let applied = state.revision();
    let start = log.start().end.place;
    for (index, entry) in (start + 1..).zip(log.after(start).into_iter().flatten()) {
        let revision = Revision::new(epoch, index);
        if let Command::Act(call) = &entry.command
            && revision > applied
        {
            // An entry that this release cannot decode is skipped.
            let _ = state.apply(revision, call);
        }
    }
}
