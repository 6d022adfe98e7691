//! The status of the strong keys as users see it: the voters, problems, and why a call timed out.

use roundel_base::call::{
    CallError, QuorumTimeout, QuorumTimeoutCause, Reply, StrongReply, StrongView, Unavailability,
    VotersView, WriteOutcome,
};
use roundel_base::health::{self, Problem};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::strong::capacity::Limit;
use roundel_wire::peer::strong::Stats;

use super::Strong;
use crate::board::context::Context;
use crate::consensus::Log;
use crate::consensus::state::State;
use crate::roster::absence::majority;

/// The maximum number of keys that are named in [`health::Strong::NotConverted`].
const NAMED_KEYS_MAX: usize = 3;

impl Strong {
    pub(in crate::board) fn replica(&self) -> Option<(&Log, &State)> {
        let voter = self.voter.as_ref()?;
        Some((voter.group.log(), &voter.state))
    }

    /// Returns the voters, and whether enough of them are online to commit.
    pub(in crate::board) fn voters_view(&self, cx: &Context) -> VotersView {
        let voters = self.known_voters();
        let is_offline = |id: &&Id| **id != cx.me && !cx.is_online(id);
        let offline: Vec<Id> = voters.boards.iter().filter(is_offline).copied().collect();
        let online = voters.boards.len() - offline.len();
        // Of two voters the first has the casting vote.
        let needed = match voters.boards.len() {
            2 => 1,
            count => majority(count),
        };
        let has_casting_vote = voters.boards.len() != 2 || !offline.contains(&voters.boards[0]);
        let has_quorum = !voters.boards.is_empty() && online >= needed && has_casting_vote;
        let missing = self.recovery.missing();
        // If an offline voter blocks recovery, the lack of a quorum is explanation enough.
        let is_explained = !has_quorum && missing.iter().any(|id| offline.contains(id));
        let lacks_logs = !missing.is_empty() && !is_explained;
        VotersView {
            can_decide: has_quorum && !lacks_logs,
            lacks_logs,
            needed,
            leader: voters.leader.filter(|id| *id == cx.me || cx.is_online(id)),
            epoch: self.storage.meta.epoch,
            voters: voters.boards,
            absent: if lacks_logs {
                missing.to_vec()
            } else {
                offline
            },
        }
    }

    /// Returns whether this board is the only voter, and so has the only replica of the keys.
    pub(in crate::board) fn is_sole_voter(&self, cx: &Context) -> bool {
        self.known_voters().boards == [cx.me]
    }

    /// Returns the problems of the strong keys, for the board's status.
    pub(in crate::board) fn problems(&self, cx: &Context) -> impl Iterator<Item = Problem> {
        let offline = self.voters_view(cx).problem(|id| cx.named(id));
        let blocked = self.retirement.blocked_keys().map(health::Strong::Waiting);
        let ordinary = self.voter.as_ref().and_then(|voter| {
            let keys = voter.state.ordinary();
            let count = keys.len();
            let names = keys.take(NAMED_KEYS_MAX).map(Key::to_string).collect();
            (count > 0).then_some(health::Strong::NotConverted(names, count))
        });
        let voter = self.voter.as_ref().filter(|_| self.has_vote(cx));
        let usage = voter.map_or(self.bootstrap.usage(), |voter| voter.state.usage());
        let near_limits = Limit::ALL.into_iter().filter_map(move |limit| {
            let percent = usage.warning(limit)?;
            Some(health::Strong::NearLimit(limit, percent))
        });
        let others = blocked
            .into_iter()
            .chain(ordinary)
            .chain(self.strays.problem(cx.now.time))
            .chain(near_limits);
        offline.into_iter().chain(others.map(Problem::from))
    }

    /// Returns the times of these keys, which only the leader knows.
    pub(in crate::board) fn times_reply(&self, cx: &Context, keys: Vec<Key>) -> Reply {
        let times_of = |key| {
            let (leader, voter) = (self.leader.as_ref()?, self.voter.as_ref()?);
            leader.times_of(cx.now.time, &voter.state, key)
        };
        Reply::Strong(StrongReply::Times {
            leader: self.voters_view(cx).leader,
            keys: keys.into_iter().filter_map(times_of).collect(),
        })
    }

    /// Returns the reply to a call for the state of the strong keys.
    pub(super) fn state_reply(&self, cx: &Context, stats: Stats) -> Reply {
        Reply::Strong(StrongReply::State(Box::new(StrongView {
            voters: self.voters_view(cx),
            election: cx.settings.election.as_str(),
            revision: stats.revision,
            items: stats.items,
            bytes: stats.bytes,
            leases: stats.leases,
        })))
    }
}

/// Returns the error for a request that has timed out, with the likely cause and a remedy.
pub(super) fn timeout_error(
    cx: &Context,
    view: VotersView,
    is_founded: bool,
    outcome: Option<WriteOutcome>,
) -> CallError {
    let (needed, absent, online) = match view.voters.is_empty() {
        _ if view.lacks_logs => (view.needed, view.absent, 0),
        true => {
            let storage_members = cx.storage_member_ids();
            let absent: Vec<Id> = cx.offline_storage_peers().into_iter().collect();
            let online = storage_members.len() - absent.len();
            (majority(storage_members.len()), absent, online)
        }
        false => {
            let online = view.voters.len() - view.absent.len();
            (view.needed, view.absent, online)
        }
    };
    let cause = match (view.voters.len(), view.can_decide) {
        _ if view.lacks_logs => QuorumTimeoutCause::LogsOffline,
        (0, _) if is_founded && !absent.is_empty() => QuorumTimeoutCause::AllVotersOffline,
        (0, _) if online < needed => QuorumTimeoutCause::TooFewToBootstrap { online },
        // One of the offline boards may hold the grants to found a group.
        (0, _) if !absent.is_empty() => QuorumTimeoutCause::BootstrapBlocked,
        (0, _) => QuorumTimeoutCause::Bootstrapping,
        (_, true) => QuorumTimeoutCause::NoAnswer,
        (2, false) => QuorumTimeoutCause::CastingVoteOffline,
        (voters, false) => QuorumTimeoutCause::TooFewVoters { online, voters },
    };
    let timeout = QuorumTimeout {
        cause,
        needed,
        offline_names: names_of(cx, &absent),
        offline: absent,
    };
    CallError::NotServed {
        reason: match cause {
            QuorumTimeoutCause::NoAnswer | QuorumTimeoutCause::Bootstrapping
                if !cx.data.unwritable.is_empty() =>
            {
                Unavailability::DisksUnwritable(names_of(cx, &cx.data.unwritable))
            }
            _ => Unavailability::NoQuorum(Box::new(timeout)),
        },
        outcome,
    }
}

fn names_of(cx: &Context, ids: &[Id]) -> Vec<String> {
    ids.iter().map(|id| cx.name_of(id)).collect()
}
