//! Finds the boards that wait to be accepted or are excluded, and other rings of this cluster name.

use roundel_base::activity::{Activity, ExcludedBoard, Exclusion, Wait};
use roundel_base::call::{Call, Overview, Reply};
use roundel_base::id::Id;
use roundel_base::keys::JoinRequestView;
use roundel_base::outsider::OtherRing;

use super::Health;
use super::report::Report;
use crate::online_others;
use roundel_base::health::{Board, OUTAGE};
use roundel_base::health::{Membership, Waiter};

/// The boards on the LAN that are outside this ring.
#[derive(Clone, Default)]
pub(super) struct Visitors {
    waiting: Vec<JoinRequestView>,
    /// The excluded boards that are running.
    excluded: Vec<ExcludedBoard>,
    revoked: Vec<Id>,
    other_rings: Vec<OtherRing>,
}

impl Health<'_> {
    /// Fetches the lists of which the overview has counted any members.
    pub(super) async fn list_visitors(&self, overview: &Overview) {
        let counts = overview.admission;
        let (mut visitors, board) = (Visitors::default(), &self.service.board);
        if counts.waiting_count + overview.revoked_count > 0
            && let Ok(Reply::Keys(view)) = board.call(Call::KeyState).await
        {
            (visitors.waiting, visitors.revoked) = (view.asking, view.revoked);
        }
        if counts.other_ring_count > 0
            && let Ok(Reply::OtherRings(listed)) = board.call(Call::OtherRings).await
        {
            visitors.other_rings = listed;
        }
        if counts.excluded_count > 0
            && let Ok(Reply::Excluded(boards)) = board.call(Call::Excluded).await
        {
            visitors
                .excluded
                .extend(boards.into_iter().filter(|it| it.is_running));
        }
        self.state().visitors = visitors;
    }
}

/// Adds the problem of a board that is outside its ring itself.
pub(super) fn add_own(report: &mut Report) {
    let overview = &report.overview;
    let problem = match overview.activity {
        Activity::Out => Membership::Revoked,
        Activity::Waits(Wait::Acceptance) => Membership::LacksKey,
        _ if overview.admission.is_asking => {
            let companions = online_others(overview).map(Board::of).collect();
            return report.add(Membership::Asking {
                companions,
                is_left_behind: overview.admission.is_left_behind,
            });
        }
        _ => return,
    };
    report.undecided.push(String::new());
    report.add(problem);
}

impl Visitors {
    /// Adds the problems of the other boards. `separate` has the rings that the owner keeps apart.
    pub(super) fn add_problems(&self, report: &mut Report, separate: &[String]) {
        report.revoked.clone_from(&self.revoked);
        for it in &self.excluded {
            let board = Board::new(it.id, it.name.as_ref().map(|it| it.as_str()));
            match it.exclusion {
                Exclusion::Revoked => report.add(Membership::RevokedBoardRuns(board)),
                Exclusion::OtherKey => {
                    report.undecided.push(format!("{OUTAGE}{board}"));
                    report.add(Membership::OtherKey(board));
                }
                Exclusion::Removed => {}
            }
        }
        let waiter = |it: &JoinRequestView| Waiter {
            board: Board::new(it.id, Some(it.name.as_str())),
            address: it.endpoint.ip(),
        };
        let (separated, waiting): (Vec<_>, Vec<_>) =
            self.waiting.iter().partition(|it| it.stops.is_some());
        if let Some(first) = separated.first() {
            let boards = Vec::from_iter(separated.iter().copied().map(waiter));
            (report.undecided).extend(boards.iter().map(|it| format!("{OUTAGE}{}", it.board)));
            report.add(Membership::Separated {
                boards,
                stops: first.stops.clone().unwrap_or_default(),
                is_waiting: report.overview.activity == Activity::Waits(Wait::Choice),
            });
        }
        if !waiting.is_empty() {
            let problems = &report.overview.health.problems;
            let has_empty_disk = problems.contains(&Membership::AwaitsRingEmpty.into());
            report.add(Membership::Waiting {
                boards: waiting.into_iter().map(waiter).collect(),
                has_empty_disk,
            });
        }
        for other in &self.other_rings {
            match separate.contains(&other.ring.to_string()) {
                true => report.is_kept_apart = true,
                false => report.add(Membership::OtherRing(other.clone())),
            }
        }
    }
}
