//! Says whether the ring still serves its files while boards are offline.

use std::time::Duration;

use roundel_base::call::{HealthProblem, NodeState, Overview};
use roundel_base::member::Standing;
use roundel_base::pair::{
    COUNTER_COMPARING, COUNTER_DECIDING, COUNTER_LOCKED_OUT, COUNTER_MARKED, COUNTER_WAITING,
};

use super::alert::{Alert, AlertKind, Severity, Subject};
use super::board::{name_of, own_name, prefix_of};
use super::report::{Report, counter};

/// One board of two knows by then whether it waits, which has a gentler remedy than a removal.
const DECISION_TIME: Duration = Duration::from_secs(5);
pub(super) const KEY: &str = "backups";
pub(super) const REPOSITORY_KEY: &str = "repository";
const STOPPED: &str = "Backups have stopped, and so have restores and the drive";

/// Returns the sentence that follows the outage of a board, if the other one has taken over.
pub(crate) fn reassurance(overview: &Overview) -> &'static str {
    counter(overview, COUNTER_MARKED).map_or("", |_| " Backups go on with the other board.")
}

/// Names the board in each step, since a notification does not show which board has sent it.
fn locked_out(me: &str) -> String {
    format!(
        "{me} may have been revoked, since another board has a different cluster key. It serves no \
         files and accepts no writes. If you revoked {me}, switch it off. What it has stored since \
         is only on its disk: see `roundel extract`. If all other boards are gone for good, \
         restart it and run `roundel nodes --carry-on`."
    )
}

/// Rewords an outage for a board that may be revoked. The boards that it misses may be healthy, and
/// it refuses to remove them.
fn withdraw_removal_advice(alert: &mut Alert) {
    alert.text = match &alert.source {
        Some(HealthProblem::Absent { names, .. }) => {
            alert.kind = AlertKind::Membership;
            let names = names.join(", ");
            format!("{names} may be working, but does not answer a board that may be revoked.")
        }
        Some(HealthProblem::VotersAbsent { .. } | HealthProblem::LogsAbsent(_)) => {
            "Strong keys and locks are unavailable on this board.".to_owned()
        }
        _ => return,
    };
    alert.source = None;
}

/// Returns the alert of a board that refuses snapshots of restic.
pub(super) fn broken_repository(overview: &Overview) -> Option<Alert> {
    counter(
        overview,
        roundel_base::integrity::COUNTER_BROKEN_REPOSITORIES,
    )?;
    let (key, text) = (REPOSITORY_KEY.into(), super::data::BROKEN_REPOSITORY.into());
    Some(Alert::new(
        AlertKind::ReplicasMissing,
        Subject::Ring,
        key,
        text,
    ))
}

/// Adds the alert of a ring that cannot list its files, or of a board that serves nothing.
pub(super) fn add_alerts(report: &mut Report) {
    let overview = &report.overview;
    let holders = overview
        .members
        .iter()
        .filter(|it| matches!(it.standing, Standing::Member | Standing::Leaving));
    let offline = Vec::from_iter(holders.clone().filter(|it| !it.alive).map(name_of));
    let is_recent = holders
        .clone()
        .any(|it| !it.alive && it.for_time < DECISION_TIME);
    let (count, has) = (holders.count(), |name| counter(overview, name).is_some());
    let of_ring = |kind, text| Alert::new(kind, Subject::Ring, KEY.into(), text);
    let is_running = overview.cluster.is_some() && overview.state != NodeState::Stop;
    let is_serving =
        has(COUNTER_MARKED) || has(COUNTER_DECIDING) || offline.len() <= usize::from(count > 2);
    let lacks_joiner = count == 1
        && overview.members.iter().any(|it| {
            it.standing == Standing::Joining && !it.alive && it.for_time >= DECISION_TIME
        });
    let alert = if is_running && offline.len() == count {
        let (me, names) = (own_name(overview), offline.join(", "));
        let text = format!(
            "No board with all of the ring's data is online, so this one cannot serve it. Switch \
             on one of these: {names}. If they are lost, erase no disk, and get the files from \
             one with `roundel extract`."
        );
        let key = prefix_of(&me) + "NoData";
        Alert::new(AlertKind::Membership, Subject::Board(me), key, text)
    } else if has(COUNTER_LOCKED_OUT) {
        let text = locked_out(&own_name(overview));
        report.alerts.iter_mut().for_each(withdraw_removal_advice);
        of_ring(AlertKind::Membership, text)
    } else if has(COUNTER_WAITING) {
        let text = format!(
            "{STOPPED}: the board that is left cannot tell whether the other has newer files. Get \
             the other board working, or choose Continue with this board on the web page, or run \
             `roundel nodes --carry-on`."
        );
        of_ring(AlertKind::BackupsStopped, text)
    } else if has(COUNTER_COMPARING) {
        let text = "Both boards have changed files alone, and are comparing them. Files are \
                    unavailable meanwhile. If this lasts for an hour, switch one board off.";
        Alert {
            severity: Severity::Degraded,
            ..of_ring(AlertKind::Repairing, text.into())
        }
    } else if (is_serving && !lacks_joiner) || (is_recent && count == 2) {
        return;
    } else if report.room.bytes().is_some() {
        let text = format!(
            "{STOPPED}: too few boards are online to list files. Switch the offline ones on, or \
             remove those that have died with `roundel nodes --forget NAME`."
        );
        of_ring(AlertKind::Membership, text)
    } else {
        return;
    };
    // Its remedy is gentler than that of the offline board, so it comes first.
    report.alerts.insert(0, alert);
}
