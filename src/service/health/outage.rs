//! Says whether the ring still serves its files while boards are offline.

use roundel_base::activity::{Activity, Wait};
use roundel_base::call::Overview;
use roundel_base::member::Standing;
use roundel_base::pair::COUNTER_MANDATED;

use super::alert::{Alert, AlertKind, Severity, Subject};
use super::board::{name_of, own_name, prefix_of};
use super::report::{Report, counter};

pub(super) const KEY: &str = "backups";
pub(super) const REPOSITORY_KEY: &str = "repository";
const STOPPED: &str = "Backups have stopped, and so have restores and the drive";

/// Returns the sentence that follows the outage of a board, if the other one has taken over.
pub(crate) fn reassurance(overview: &Overview) -> &'static str {
    counter(overview, COUNTER_MANDATED).map_or("", |_| " Backups go on with the other board.")
}

/// Returns what to do about an offline board. Its removal is advised only if that loses nothing.
pub(crate) fn remedy(overview: &Overview, name: &str) -> String {
    match has_lost_all_replicas(overview) {
        true => "Check its power and cable.".to_owned(),
        false => super::data::outage_remedy(name),
    }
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

/// Returns whether as many boards are offline as a key has replicas.
pub(super) fn has_lost_all_replicas(overview: &Overview) -> bool {
    let members = overview.members.iter();
    let offline = members.filter(|it| !it.alive && it.standing.is_storage_member());
    (overview.cluster.as_ref()).is_some_and(|it| offline.count() >= it.copies.into())
}

/// Adds the alert of a ring that cannot list its files, or of a board that serves nothing.
pub(super) fn add_alerts(report: &mut Report) {
    let overview = &report.overview;
    let Activity::Waits(awaited) = Activity::of(&overview.counters) else {
        return;
    };
    let of_ring = |kind, text| Alert::new(kind, Subject::Ring, KEY.into(), text);
    let alert = match awaited {
        Wait::Data => {
            let holders = overview
                .members
                .iter()
                .filter(|it| matches!(it.standing, Standing::Member | Standing::Leaving));
            let offline = Vec::from_iter(holders.map(name_of));
            let (me, names) = (own_name(overview), offline.join(", "));
            let text = format!(
                "No board with all of the ring's data is online, so this one cannot serve it. \
                 Switch on one of these: {names}. If they are lost, erase no disk, and get the \
                 files from one with `roundel extract`."
            );
            let key = prefix_of(&me) + "NoData";
            Alert::new(AlertKind::Membership, Subject::Board(me), key, text)
        }
        Wait::Peer => {
            let text = format!(
                "{STOPPED}: the board that is left cannot tell whether the other has newer files. \
                 Get the other board working, or choose Continue with this board on the web page, \
                 or run `roundel nodes --carry-on`."
            );
            of_ring(AlertKind::BackupsStopped, text)
        }
        Wait::Comparison => {
            let text = "Both boards have changed files alone, and are comparing them. Files are \
                    unavailable meanwhile. If this lasts for an hour, switch one board off.";
            Alert {
                severity: Severity::Degraded,
                ..of_ring(AlertKind::Repairing, text.into())
            }
        }
        Wait::Quorum if has_lost_all_replicas(overview) => {
            let text = format!(
                "{STOPPED}: some keys and names of files may be only on the boards that are \
                 offline. Switch those boards on. If you remove them instead, such files are lost, \
                 even if their content is on the other boards."
            );
            of_ring(AlertKind::Membership, text)
        }
        Wait::Quorum => {
            let text = format!(
                "{STOPPED}: too few boards are online to list files. Switch the offline ones on, \
                 or remove those that have died with `roundel nodes --forget NAME`."
            );
            of_ring(AlertKind::Membership, text)
        }
        Wait::Ring | Wait::Acceptance | Wait::Decision => return,
    };
    // Its remedy is gentler than that of the offline board, so it comes first.
    report.alerts.insert(0, alert);
}
