//! Reports a board that waits to be accepted, on that board and in the ring that it asks.

use std::time::Duration;

use roundel_base::call::{Call, HealthProblem, Overview, Reply};
use roundel_base::id::Id;
use roundel_base::keys::{
    COUNTER_AWAITS_ADMISSION, COUNTER_BOARDS_WAITING, COUNTER_LEFT_BEHIND, JoinRequestView,
};

use super::Health;
use super::alert::{Alert, AlertKind, Subject};
use super::board::{own_name, prefix_of};
use super::report::{Report, counter};

/// The number of boards that the alert lists; the rest are only counted.
const NAMED_MAX: usize = 4;
/// The warning about a board of an earlier release that has data. It brings its files and its
/// removals along, and of two with one name the later wins. It may have to discard its S3 keys.
const TRIAL_BACKUP: &str = "Update it first if you can. Never erase a board that has your real \
    backups. If you have tried a backup on it under the \
    exact name of a real one, erase that board first: copy any other files and keys that you need \
    to your computer, then flash its SD card again, or stop it and empty its data directory. The \
    trial could spoil the real backup, even if you delete it. Backups with other names are kept: \
    set them up again once the board has joined.";
/// The alerts that follow from a member that seems offline, because another ring has accepted it.
const OUTAGE_KINDS: [AlertKind; 6] = [
    AlertKind::BackupsStopped,
    AlertKind::BoardOffline,
    AlertKind::BoardRemoved,
    AlertKind::Membership,
    AlertKind::ReplicasMissing,
    AlertKind::StrongKeys,
];

impl Health<'_> {
    /// Fetches the boards that wait for this ring.
    pub(super) async fn list_waiting(&self, overview: &Overview) {
        let mut boards = Vec::new();
        if counter(overview, COUNTER_BOARDS_WAITING).is_some()
            && let Ok(Reply::Keys(view)) = self.service.board.call(Call::KeyState).await
        {
            boards = view.asking;
        }
        self.state().waiting = boards;
    }

    pub(super) fn add_waiting(&self, report: &mut Report) {
        let state = self.state();
        add_alerts(report, &state.waiting, &state.outsiders.older);
    }
}

/// Adds the alerts of both sides. `boards` wait for this ring, and the `older` ones need a warning.
/// A board that is waiting itself does not advise accepting them, because they would form a second
/// ring with it.
fn add_alerts(report: &mut Report, boards: &[JoinRequestView], older: &[Id]) {
    let has = |name| counter(&report.overview, name).is_some();
    if has(COUNTER_AWAITS_ADMISSION) {
        if has(COUNTER_LEFT_BEHIND) {
            report.alerts.retain(|it| !OUTAGE_KINDS.contains(&it.kind));
        }
        let (me, text) = (own_name(&report.overview), describe_own(&report.overview));
        let key = prefix_of(&me) + "waiting";
        let alert = Alert::new(AlertKind::BoardWaiting, Subject::Board(me), key, text);
        report.alerts.insert(0, alert);
    } else if !boards.is_empty() {
        // A board that waits is here, and needs no plugging in.
        let missing = [AlertKind::BoardAwaited, AlertKind::BoardRemoved];
        let is_waiting = |text: &str| boards.iter().any(|it| text.contains(&it.id.short()));
        (report.alerts).retain(|it| !missing.contains(&it.kind) || !is_waiting(&it.text));
        let has_new_disk = (report.overview.health.troubles.iter()).any(
            |it| matches!(it, HealthProblem::AwaitsRing { wait, .. } if *wait == Duration::MAX),
        );
        let (key, text) = ("waiting".to_owned(), describe(boards, has_new_disk));
        let mut alert = Alert::new(AlertKind::BoardWaiting, Subject::Ring, key, text);
        if let Some(warning) = warn_of_older(boards, older) {
            alert.text = format!("{} {warning}", alert.text);
            alert.details = Some(serde_json::json!({"older": older, "warning": warning}));
        }
        report.alerts.push(alert);
    }
}

fn warn_of_older(boards: &[JoinRequestView], older: &[Id]) -> Option<String> {
    let older = boards.iter().filter(|it| older.contains(&it.id));
    let names = Vec::from_iter(older.map(|it| format!("{} ({})", it.name, it.id.short())));
    let subject = match &names[..] {
        [] => return None,
        [name] => name.clone(),
        _ => format!("Each of {}", names.join(", ")),
    };
    Some(format!(
        "{subject} runs an earlier release, and brings data. {TRIAL_BACKUP}"
    ))
}

/// Describes this board and those that it has paired with, which the owner should accept together.
fn describe_own(overview: &Overview) -> String {
    let others = overview.members.iter();
    let others = others.filter(|it| it.alive && it.id != overview.id);
    let ids = Vec::from_iter([overview.id].into_iter().chain(others.map(|it| it.id)));
    let what = match ids.len() {
        1 => "it with its data, choose Accept".to_owned(),
        count => format!("all {count} new boards with their data, choose Accept all"),
    };
    let ids = Vec::from_iter(ids.iter().map(|id| id.short())).join(" ");
    format!(
        "A board is waiting: this one, {}, has found a ring on this network. To add {what} on the \
         web page of that ring, or run `roundel key accept {ids}` on one of its boards.",
        own_name(overview)
    )
}

/// The command has ids, because a board chooses its own name.
fn describe(boards: &[JoinRequestView], has_new_disk: bool) -> String {
    let named = &boards[..boards.len().min(NAMED_MAX)];
    let ids = Vec::from_iter(named.iter().map(|it| it.id.short())).join(" ");
    let name =
        |it: &JoinRequestView| format!("{} ({}) at {}", it.name, it.id.short(), it.endpoint.ip());
    let mut names = Vec::from_iter(named.iter().map(name)).join(", ");
    if boards.len() > named.len() {
        names += &format!(" and {} more", boards.len() - named.len());
    }
    let (headline, they_are) = match boards.len() {
        1 => ("A board is".to_owned(), "it is"),
        count => (format!("{count} boards are"), "they are"),
    };
    let advice = match has_new_disk {
        true => "A new board can be accepted once the boards with your data are back. If one of \
                 those is waiting here, because it has missed a new cluster key, run `roundel \
                 check --resume` and then accept it."
            .to_owned(),
        false => format!(
            "If {they_are} yours, choose Accept on the web page, or run `roundel key accept \
             {ids}`. Otherwise choose Refuse."
        ),
    };
    format!("{headline} waiting to join this ring: {names}. {advice}")
}
