//! Reports a board that keeps dropping out, and a router without which no board takes over.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use roundel_base::activity::Uplink;
use roundel_base::call::{MemberView, Overview};
use roundel_base::id::Id;
use roundel_base::pair::PairState;
use roundel_base::time::Time;

use super::report::Report;
use roundel_base::health::Board;
use roundel_base::health::Network;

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
/// A board that returns may spread an old report that another is offline, which that one refutes at
/// once. Such an outage is shorter than this.
const OUTAGE_TIME_MIN: Duration = Duration::from_secs(1);
/// Members that go offline within this time of each other were lost together.
const TOGETHER_TIME_MAX: Duration = Duration::from_secs(15);

/// The returns of one member since its last start.
#[derive(Default)]
struct Returns {
    boot: u64,
    /// While it is offline: when that was last seen, and how long it had lasted by then.
    outage: Option<(Time, Duration)>,
    /// This board has lost it together with all others, so the fault is this board's own.
    is_lost_with_all: bool,
    /// At most [`RETURNS_MAX`], oldest first.
    times: VecDeque<Time>,
}

impl Returns {
    fn add(&mut self, now: Time) {
        self.times.push_back(now);
        if self.times.len() > RETURNS_MAX {
            self.times.pop_front();
        }
    }
}

/// The returns of each member, including this board.
#[derive(Default)]
pub(super) struct Arrivals {
    returns: BTreeMap<Id, Returns>,
    /// This board has lost several peers at once, and has had none since.
    is_alone: bool,
}

impl Arrivals {
    pub(super) fn note(&mut self, now: Time, overview: &Overview) {
        let others = || overview.members.iter().filter(|it| it.id != overview.id);
        let latest = others().map(|it| it.for_time).min().unwrap_or_default();
        let is_recent = |it: &MemberView| it.for_time <= latest + TOGETHER_TIME_MAX;
        let is_alone =
            others().all(|it| !it.alive) && others().filter(|it| is_recent(it)).count() > 1;
        let (mut before, mut has_returned) = (std::mem::take(&mut self.returns), false);
        for member in &overview.members {
            let known = before.remove(&member.id);
            let known = known.filter(|it| it.boot == member.boot);
            if known.is_none() && !member.alive {
                continue;
            }
            let mut returns = known.unwrap_or_default();
            if let Some((seen, length)) = returns.outage.filter(|_| member.alive) {
                let length = (length + now.since(seen)).saturating_sub(member.for_time);
                match returns.is_lost_with_all {
                    true => has_returned = true,
                    false if length >= OUTAGE_TIME_MIN => returns.add(now),
                    false => {}
                }
            }
            returns.boot = member.boot;
            returns.outage = (!member.alive).then_some((now, member.for_time));
            returns.is_lost_with_all =
                !member.alive && (returns.is_lost_with_all || is_alone && is_recent(member));
            self.returns.insert(member.id, returns);
        }
        if has_returned && std::mem::take(&mut self.is_alone) {
            self.returns.entry(overview.id).or_default().add(now);
        }
        self.is_alone |= is_alone;
    }

    fn is_unstable(&self, now: Time, id: &Id) -> bool {
        self.returns.get(id).is_some_and(|Returns { times, .. }| {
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
            _ if self.is_unstable(now, &overview.id) => vec![alone(me)],
            _ => lost.into_iter().map(alone).collect(),
        }
    }
}

pub(super) fn add_problems(report: &mut Report, arrivals: &Arrivals, now: Time) {
    report.add_all(arrivals.unstable(now, &report.overview, report.overview.uplink));
    // Only two boards that work together judge their router, and that takes a few probes.
    let is_judging = matches!(report.overview.router_misses, Some(1..MISSES_MAX));
    let has_outage = report.overview.members.iter().any(|it| !it.alive);
    if is_judging || has_outage || report.overview.pair != PairState::Ordinary {
        report.undecided.push("router$".to_owned());
    }
    let is_silent = report.overview.router_misses >= Some(MISSES_MAX);
    report.add_all(is_silent.then_some(Network::RouterSilent));
}
