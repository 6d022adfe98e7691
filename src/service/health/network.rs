//! Reports a board that keeps dropping out, and a router without which no board takes over.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use roundel_base::call::{MemberView, Overview};
use roundel_base::id::Id;
use roundel_base::pair::COUNTER_ROUTER_MISSES;
use roundel_base::time::Time;

use super::alert::{Alert, AlertKind, Severity, Subject};
use super::board::{name_of, own_name};
use super::report::{Report, counter};

/// The key of the alert of a card that has no address from its router.
pub(crate) const NO_ROUTER_KEY: &str = "no router";
/// A board is unstable if it has returned this often within [`WINDOW`], without a restart.
const RETURNS_MAX: usize = 4;
const WINDOW: Duration = Duration::from_secs(3_600);
/// The report ends once the board has stayed for this long.
const STEADY_TIME: Duration = Duration::from_secs(15 * 60);
/// The router is reported after this many probes in a row without an answer.
const MISSES_MAX: u64 = 3;
const SILENT_ROUTER: &str = "The router does not answer the boards. If one of the two dies now, \
    the other cannot take over by itself, and backups stop. Check that the router is on, and that \
    its firewall allows ping from your own network.";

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

    /// Names the boards to check. One that loses all others is the cause, unless there are two.
    fn culprits(&self, now: Time, overview: &Overview) -> Vec<String> {
        let members = overview.members.iter();
        let others = members.clone().filter(|it| it.id != overview.id);
        let names = Vec::from_iter(
            others
                .clone()
                .filter(|it| self.is_unstable(now, &it.id))
                .map(name_of),
        );
        match (names.len(), others.count()) {
            (1, 1) => vec![Vec::from_iter(members.map(name_of)).join(" or ")],
            (unstable @ 2.., all) if unstable == all => vec![own_name(overview)],
            _ => names,
        }
    }
}

pub(super) fn add_alerts(report: &mut Report, arrivals: &Arrivals, now: Time) {
    let overview = &report.overview;
    let unstable = arrivals.culprits(now, overview).into_iter().map(|name| {
        let text = format!(
            "{name} keeps dropping out of the network. Replace its cable, \
             try another port of the router, or improve its Wi-Fi signal. This report ends after \
             15 minutes without a dropout."
        );
        (format!("unstable {name}"), text)
    });
    let is_silent = counter(overview, COUNTER_ROUTER_MISSES) >= Some(MISSES_MAX);
    let silent = is_silent.then(|| ("router".to_owned(), SILENT_ROUTER.to_owned()));
    report
        .alerts
        .extend(unstable.chain(silent).map(|(key, text)| Alert {
            severity: Severity::Degraded,
            ..Alert::new(AlertKind::Network, Subject::Ring, key, text)
        }));
}
