//! Reports a board that keeps dropping out, and a router without which no board takes over.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use roundel_base::call::{MemberView, Overview};
use roundel_base::id::Id;
use roundel_base::pair::PairState;
use roundel_base::status::Uplink;
use roundel_base::time::Time;

use super::board::Board;
use super::problem::Network;
use super::report::Report;

/// A board is unstable if it has returned this often within [`WINDOW`], without a restart.
const RETURNS_MAX: usize = 4;
const WINDOW: Duration = Duration::from_secs(3_600);
/// The report ends once the board has stayed for this long.
const STEADY_TIME: Duration = Duration::from_secs(15 * 60);
/// The router is reported after this many probes in a row without an answer.
const MISSES_MAX: u64 = 3;
/// One board of two is named after it has seen this many dropouts of one kind, and fewer of the
/// other.
const DROPS_MIN: usize = 2;

/// The returns of one member since its last start.
#[derive(Default)]
struct Returns {
    boot: u64,
    is_offline: bool,
    /// At most [`RETURNS_MAX`], oldest first.
    times: VecDeque<Time>,
}

/// The returns of each member.
#[derive(Default)]
pub(super) struct Arrivals(BTreeMap<Id, Returns>);

impl Arrivals {
    pub(super) fn note(&mut self, now: Time, members: &[MemberView]) {
        let mut before = std::mem::take(&mut self.0);
        for member in members {
            let known = before
                .remove(&member.id)
                .filter(|it| it.boot == member.boot);
            if known.is_none() && !member.alive {
                continue;
            }
            let mut returns = known.unwrap_or_default();
            if returns.is_offline && member.alive {
                returns.times.push_back(now);
            }
            if returns.times.len() > RETURNS_MAX {
                returns.times.pop_front();
            }
            (returns.boot, returns.is_offline) = (member.boot, !member.alive);
            self.0.insert(member.id, returns);
        }
    }

    fn is_unstable(&self, now: Time, id: &Id) -> bool {
        self.0.get(id).is_some_and(|Returns { times, .. }| {
            let last = times.get(RETURNS_MAX - 1);
            last.is_some_and(|it| now.since(*it) < STEADY_TIME && it.since(times[0]) < WINDOW)
        })
    }

    /// Returns the boards to check. One that loses all others is the cause, unless there are two:
    /// then it is the one that loses the router too.
    fn unstable(&self, now: Time, overview: &Overview, uplink: Uplink) -> Vec<Network> {
        let (members, me) = (overview.members.iter(), Board::own(overview));
        let others = members.clone().filter(|it| it.id != overview.id);
        let lost = Vec::from_iter(
            others
                .clone()
                .filter(|it| self.is_unstable(now, &it.id))
                .map(Board::of),
        );
        let alone = |board| Network::Unstable {
            boards: vec![board],
            culprit: None,
        };
        match (&lost[..], others.count()) {
            ([peer], 1) => {
                let (own, theirs) = (uplink.own_drop_count, uplink.peer_drop_count);
                if own + theirs >= RETURNS_MAX && own.max(theirs) < RETURNS_MAX {
                    // Each board has had some of the dropouts.
                    return Vec::new();
                }
                let culprit = if own > theirs { me } else { peer.clone() };
                let culprit = (own != theirs && own.max(theirs) >= DROPS_MIN).then_some(culprit);
                vec![Network::Unstable {
                    boards: members.map(Board::of).collect(),
                    culprit,
                }]
            }
            ([_, _, ..], all) if lost.len() == all => vec![alone(me)],
            _ => lost.into_iter().map(alone).collect(),
        }
    }
}

pub(super) fn add_problems(report: &mut Report, arrivals: &Arrivals, now: Time) {
    report.add_all(arrivals.unstable(now, &report.overview, report.status.uplink));
    // Only two boards that work together judge their router, and that takes a few probes.
    let is_judging = matches!(report.status.router_misses, Some(1..MISSES_MAX));
    let has_outage = report.overview.members.iter().any(|it| !it.alive);
    if is_judging || has_outage || report.status.pair != PairState::Ordinary {
        report.undecided.push("router$".to_owned());
    }
    let is_silent = report.status.router_misses >= Some(MISSES_MAX);
    report.add_all(is_silent.then_some(Network::RouterSilent));
}
