//! Reports the replicas that files lack because boards have no room for them.
//!
//! One alert stands for all full boards, and depends on the number of boards that have room.
//!
//! | Boards with room | Report |
//! |---|---|
//! | three or more | none |
//! | two | one notification; a problem only if the owner has asked for three replicas |
//! | one | a problem, also shortly before the second last board is full |
//! | none | the ring is full (`room`) |

use roundel_base::call::HealthProblem;
use roundel_base::integrity::{FileReplicaChoice, Finding};

use super::alert::{Alert, AlertKind, Subject};
use super::purchase::{Disks, amount};
use super::report::Report;

/// The prefix of the keys of notices, which are sent once and are no problems.
pub(crate) const NOTICE: &str = "notice ";
const SECOND_KEY: &str = "second replica";
const THIRD_KEY: &str = "third replica";

/// Removes the alerts of the boards that are full for files, and returns their names.
fn take_full_boards(report: &mut Report) -> Vec<String> {
    let is_full = |alert: &mut Alert| {
        let Some(HealthProblem::Data { finding, .. }) = &alert.source else {
            return false;
        };
        *finding == Finding::DiskFullForFiles
    };
    let name = |alert: Alert| match alert.subject {
        Subject::Board(name) => Some(name),
        _ => None,
    };
    let full = report.alerts.extract_if(.., is_full);
    full.filter_map(name).collect()
}

/// Replaces the alerts of the full boards by one about the files.
pub(super) fn add_alerts(report: &mut Report) {
    let keys = [SECOND_KEY, THIRD_KEY, &format!("{NOTICE}{THIRD_KEY}")].map(|it| format!("{it}$"));
    // An offline board reports nothing about its room.
    if !report.room.has_all_answers() {
        report.undecided.extend(keys);
    }
    let Some(files) = report.room.files().cloned() else {
        return;
    };
    let reported = take_full_boards(report);
    let (full, others): (Vec<_>, Vec<_>) =
        (files.boards.iter()).partition(|it| it.is_full || reported.contains(&it.name));
    let disks = Disks::of(&files);
    let advice = |describe: fn(&Disks<'_>) -> String| disks.as_ref().map(describe);
    let smallest = disks.as_ref().map(Disks::smallest);
    let Some(board) = smallest.or(full.first().map(|it| &*it.name)) else {
        return;
    };
    let alert = |key: &str, text: String, purchase: Option<String>| {
        let text = format!("{text} {}", purchase.as_deref().unwrap_or_default());
        let subject = Subject::Board(board.to_owned());
        Alert {
            details: purchase.map(|it| serde_json::json!({"purchase": it})),
            ..Alert::new(
                AlertKind::DiskSmall,
                subject,
                key.into(),
                text.trim().into(),
            )
        }
    };
    let remedy = format!("Give {board} a larger disk.");
    let copies = files.bytes_by_replicas.len();
    let second = match others[..] {
        [] => return report.room.note_no_room(),
        _ if copies < 2 => return,
        [only] => Some(format!(
            "New files get only one replica, because only {} has room for them. {remedy} Until \
             then, those files are lost if that one disk fails.",
            only.name
        )),
        _ if report.room.is_second_replica_short() => Some(format!(
            "New files will soon get only one replica, because only {} are left for files with \
             two. {remedy}",
            amount(report.room.two_replica_bytes())
        )),
        _ => None,
    };
    if let Some(text) = second {
        let purchase = advice(|it| it.for_second_replica());
        report.alerts.push(alert(SECOND_KEY, text, purchase));
    }
    if others.len() != 2 || copies < 3 {
        return;
    }
    let fact = "New files get two replicas instead of three, because only two boards have room.";
    let purchase = advice(|it| it.for_third_replica());
    if !reported.is_empty() {
        let text = format!(
            "{fact} {remedy} To accept two replicas instead, run `roundel check --file-replicas 2`."
        );
        report.alerts.push(alert(THIRD_KEY, text, purchase));
    } else if files.choice == FileReplicaChoice::Unset && report.room.has_all_answers() {
        let text =
            format!("{fact} You need not do anything, since they survive the loss of one disk.");
        (report.notices).push(alert(&format!("{NOTICE}{THIRD_KEY}"), text, purchase));
    }
}
