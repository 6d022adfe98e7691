//! Reports the replicas that files lack because boards have no room for them, and a full ring.
//!
//! One problem stands for all full boards, and depends on the number of boards that have room.
//!
//! | Boards with room | Report |
//! |---|---|
//! | three or more | none |
//! | two | one notification; a problem only if the owner has asked for three replicas |
//! | one | a problem, also shortly before the second last board is full |
//! | none | the ring is full (`room`) |

use roundel_base::integrity::FileReplicaChoice;

use super::purchase::Disks;
use super::report::Report;
use roundel_base::health::Board;
use roundel_base::health::{
    Disk, FULL_KEY, LOW_KEY, Lack, NEEDED_KEY, NOTICE, Problem, Room, SECOND_KEY, THIRD_KEY, Trash,
};

/// Adds the problems of the files, from the survey and from the boards that have reported full.
pub(super) fn add_problems(report: &mut Report) {
    let keys = [
        SECOND_KEY,
        THIRD_KEY,
        NEEDED_KEY,
        &format!("{NOTICE}{THIRD_KEY}"),
    ]
    .map(|it| format!("{it}$"));
    // An offline board reports nothing about its room.
    if !report.room.has_all_answers() {
        report.undecided.extend(keys);
    }
    let Some(files) = report.room.files().cloned() else {
        return;
    };
    let reported = Vec::from_iter(report.found.iter().filter_map(|it| match it {
        Problem::Disk(Disk::FullForFiles {
            board,
            costs_replicas: true,
        }) => Some(board.clone()),
        _ => None,
    }));
    let (full, others): (Vec<_>, Vec<_>) = (files.boards.iter())
        .partition(|it| it.is_full || reported.contains(&Board::parse(&it.name)));
    let disks = Disks::of(&files);
    let smallest = disks.as_ref().map(Disks::smallest);
    let Some(board) = smallest.or(full.first().map(|it| &*it.name)) else {
        return;
    };
    let problem = |lack, purchase: fn(&Disks<'_>) -> String| Room::Replicas {
        lack,
        board: Board::parse(board),
        purchase: disks.as_ref().map(purchase),
    };
    let copies = files.bytes_by_replicas.len();
    let second = match others[..] {
        [] => return report.room.note_no_room(),
        _ if copies < 2 => return,
        [only] => Some(Lack::Second(Board::parse(&only.name))),
        _ => (report.room.is_second_replica_short())
            .then(|| Lack::SecondSoon(report.room.two_replica_bytes())),
    };
    report.add_all(second.map(|lack| problem(lack, |it| it.for_second_replica())));
    if full.len() > 1 && others.len() > 1 && report.room.has_all_answers() {
        let boards = full.iter().map(|it| Board::parse(&it.name));
        report.add(Room::NeedsFullBoards(boards.collect()));
    }
    if others.len() != 2 || copies < 3 {
        return;
    }
    if !reported.is_empty() {
        report.add(problem(Lack::Third, |it| it.for_third_replica()));
    } else if files.choice == FileReplicaChoice::Unset && report.room.has_all_answers() {
        (report.notices).push(problem(Lack::ThirdUnasked, |it| it.for_third_replica()).into());
    }
}

/// Adds the problem of a ring that is full, or nearly so.
pub(super) fn add_shortage(report: &mut Report, trash: Option<Trash>) {
    if !report.room.is_ample {
        (report.undecided).extend([LOW_KEY, FULL_KEY].map(|key| format!("{key}$")));
    }
    let shortage = report
        .room
        .shortage(trash, report.overview.health.kept_bytes);
    report.add_all(shortage.map(Room::Short));
}
