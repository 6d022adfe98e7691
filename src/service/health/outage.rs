//! Finds the problems of the board's state machine, and what boards that are offline stop.

use roundel_base::activity::{Activity, Wait};
use roundel_base::call::{MemberView, Overview};
use roundel_base::member::Standing;
use roundel_base::pair::PairState;

use super::report::Report;
use roundel_base::health::{Board, OUTAGE};
use roundel_base::health::{Disk, Impact, Offline, Outage, Problem};

/// Formats the local time at which a member went offline, if that is known.
pub(super) type Clock<'a> = &'a dyn Fn(&MemberView) -> Option<String>;

/// Adds the problem of a ring that cannot list its files, or of a board that serves nothing.
pub(super) fn add_stoppage(report: &mut Report) {
    let (overview, Activity::Waits(awaited)) = (&report.overview, report.overview.activity) else {
        return;
    };
    report.add(match awaited {
        Wait::Data => {
            let is_holder =
                |it: &&MemberView| matches!(it.standing, Standing::Member | Standing::Leaving);
            Outage::NoData(
                overview
                    .members
                    .iter()
                    .filter(is_holder)
                    .map(Board::of)
                    .collect(),
            )
        }
        Wait::Peer => Outage::AwaitsPeer,
        Wait::Comparison => Outage::Comparing,
        Wait::Quorum if has_lost_all_replicas(overview) => Outage::AllReplicasOffline,
        Wait::Quorum => Outage::NoQuorum,
        Wait::Ring | Wait::Acceptance | Wait::Choice | Wait::Decision => return,
    });
}

/// Adds the problems of the overview, with what only the whole report shows of them.
pub(super) fn add_board_problems(report: &mut Report, clock: Clock<'_>) {
    for problem in report.overview.health.problems.clone() {
        let problem = complete(problem, report, clock);
        if let Problem::Disk(Disk::Missing { board, former, .. }) = &problem
            && let Some(name) = &former.as_ref().unwrap_or(board).name
        {
            // The failure of the disk is not resolved when the earlier identity is removed.
            report
                .undecided
                .extend([format!("{OUTAGE}{name} ("), format!("board {name} (")]);
        }
        report.add(problem);
    }
}

/// Adds the boards that were removed without a report, and still hold up the freeing of space.
pub(super) fn add_awaited(report: &mut Report) {
    for (id, name) in report.room.awaited().to_vec() {
        let is_reported = |it: &Problem| match it {
            Problem::Outage(Outage::Removed { board, .. }) => board.is(&id),
            _ => false,
        };
        let is_member = report.overview.members.iter().any(|it| it.id == id);
        if !is_member && !report.found.iter().any(is_reported) {
            report.add(Outage::Awaited(Board::parse(&name)));
        }
    }
}

fn complete(problem: Problem, report: &Report, clock: Clock<'_>) -> Problem {
    let members = || report.overview.members.iter();
    let member = |board: &Board| members().find(|it| board.is(&it.id));
    match problem {
        Problem::Outage(Outage::Offline(it)) => {
            let member = member(&it.board);
            Outage::Offline(Offline {
                is_indispensable: has_lost_all_replicas(&report.overview),
                impact: member.map(|member| impact(report, clock(member))),
                ..it
            })
            .into()
        }
        Problem::Outage(Outage::Removed { board, .. }) => Outage::Removed {
            replicas: Some(if report.room.has_single_replicas() {
                1
            } else {
                report.online_replicas()
            }),
            is_awaited: report.room.awaited().iter().any(|it| board.is(&it.0)),
            has_successor: members().any(|it| it.alive && it.standing == Standing::Joining),
            is_revoked: report.revoked.iter().any(|it| board.is(it)),
            board,
        }
        .into(),
        Problem::Disk(Disk::Missing { board, reason, .. }) => {
            let at_its_address = |running: &MemberView| {
                members().find(|it| !it.alive && it.endpoint == running.endpoint)
            };
            let former = member(&board).and_then(at_its_address).map(Board::of);
            Disk::Missing {
                board,
                reason,
                former,
            }
            .into()
        }
        other => other,
    }
}

fn impact(report: &Report, since: Option<String>) -> Impact {
    let (overview, file_replicas) = (&report.overview, report.room.file_replicas());
    let stores = overview
        .members
        .iter()
        .filter(|it| it.standing.is_storage_member());
    let copies = overview.cluster.as_ref().map_or(1, |it| it.copies.into());
    let replicas_wanted = stores.clone().count().min(copies);
    let left = replicas_wanted.saturating_sub(stores.clone().filter(|it| !it.alive).count());
    Impact {
        since,
        replicas_left: left.min(file_replicas.unwrap_or(left)),
        replicas_wanted,
        is_total: stores.count() <= replicas_wanted && file_replicas.is_none(),
        has_failed_over: matches!(report.overview.pair, PairState::Mandated(_)),
        stops_strong_keys: overview.strong.problem(Board::unnamed).is_some(),
    }
}

/// Returns whether as many boards are offline as a key has replicas.
fn has_lost_all_replicas(overview: &Overview) -> bool {
    let members = overview.members.iter();
    let offline = members.filter(|it| !it.alive && it.standing.is_storage_member());
    (overview.cluster.as_ref()).is_some_and(|it| offline.count() >= it.copies.into())
}
