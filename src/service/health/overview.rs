//! The problems of an overview, for readers that have no report.

use roundel_base::call::Overview;
use roundel_base::health::{Board, Disk, Problem, Reader};

/// Describes a problem that the board `me` has found, in one or more sentences.
pub fn describe(problem: &Problem, me: &Board) -> String {
    problem.describe(Reader { me, labels: None }).wording.text()
}

/// Returns the texts of the problems in an overview.
pub(crate) fn problems(overview: &Overview) -> Vec<String> {
    let me = Board::own(overview);
    Vec::from_iter(overview.health.problems.iter().map(|it| describe(it, &me)))
}

/// Describes the full or failed disks of voters, if too few are left to write strong keys.
pub fn unwritable_voters(overview: &Overview) -> Vec<String> {
    let (strong, me) = (&overview.strong, Board::own(overview));
    let is_unwritable = |problem: &Problem, voter: &Board| match problem {
        Problem::Disk(Disk::Full(board) | Disk::Failed(board, _)) => board == voter,
        Problem::Disk(Disk::OwnFull { .. } | Disk::StoreLimited { .. }) => *voter == me,
        _ => false,
    };
    let (mut texts, mut working) = (Vec::new(), 0);
    let online = overview.members.iter().filter(|it| it.alive);
    for voter in online.filter(|it| strong.voters.contains(&it.id)) {
        let is_its = |it: &&Problem| is_unwritable(it, &Board::of(voter));
        match overview.health.problems.iter().find(is_its) {
            Some(problem) => texts.push(describe(problem, &me)),
            // Of two voters, only the first can commit alone.
            None => {
                working += usize::from(strong.voters.len() != 2 || strong.voters[0] == voter.id)
            }
        }
    }
    texts.retain(|_| working < strong.needed);
    texts
}
