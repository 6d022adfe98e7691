//! Reports a board that is revoked, was removed or has another cluster key, on both sides.

use roundel_base::activity::{
    Activity, COUNTER_BOARDS_EXCLUDED, ExcludedBoard, Exclusion, KeyCall, Wait,
};
use roundel_base::call::{Call, Overview, Reply};
use roundel_base::internal::{InternalCall, InternalReply};
use roundel_base::keys::COUNTER_AWAITS_ADMISSION;

use super::Health;
use super::alert::{Alert, AlertKind, Severity, Subject};
use super::board::{own_name, prefix_of};
use super::report::{Report, counter};

impl Health<'_> {
    /// Fetches the excluded boards that are running.
    pub(super) async fn list_excluded(&self, overview: &Overview) {
        let (mut running, call) = (
            Vec::new(),
            Call::Check(InternalCall::Key(KeyCall::Excluded)),
        );
        if counter(overview, COUNTER_BOARDS_EXCLUDED).is_some()
            && let Ok(Reply::Check(InternalReply::Excluded(boards))) =
                self.service.board.call(call).await
        {
            running.extend(boards.into_iter().filter(|board| board.is_running));
        }
        self.state().excluded = running;
    }
}

/// Adds the alerts about other boards. A board that is excluded itself reports only that, because
/// it knows nothing current about its ring.
pub(super) fn add_alerts(report: &mut Report, boards: &[ExcludedBoard]) {
    if let Some(alert) = own_alert(&report.overview) {
        (report.alerts, report.undecided) = (vec![alert], vec![String::new()]);
        return;
    } else if counter(&report.overview, COUNTER_AWAITS_ADMISSION).is_some() {
        return;
    }
    for board in boards {
        let id = board.id.short();
        let name = (board.name.as_ref()).map_or(id.clone(), |name| format!("{name} ({id})"));
        let (subject, key) = (Subject::Board(name.clone()), format!("excluded {id}"));
        if board.exclusion == Exclusion::Revoked {
            let text = format!(
                "The revoked board {name} is running on this network. Switch it off, or reset it \
                 on its own web page. It gets no data from this ring."
            );
            let alert = Alert::new(AlertKind::Membership, subject, key, text);
            report.alerts.push(Alert {
                severity: Severity::Degraded,
                ..alert
            });
        } else if board.exclusion == Exclusion::OtherKey {
            let text = format!(
                "{name} is running with a different cluster key. If you have imported a key, \
                 import it on every board and restart them. If you have revoked a board, switch \
                 that one off."
            );
            report
                .alerts
                .retain(|it| (it.kind, &it.subject) != (AlertKind::BoardOffline, &subject));
            report.undecided.push(format!("{}{name}", super::OUTAGE));
            report
                .alerts
                .insert(0, Alert::new(AlertKind::Membership, subject, key, text));
        }
    }
}

fn own_alert(overview: &Overview) -> Option<Alert> {
    let (kind, text) = match Activity::of(&overview.counters) {
        Activity::Out => (
            AlertKind::BoardRevoked,
            "This board was revoked, and serves nothing. Switch it off, or reset it to use it \
             again. Both keep its data. On this board, `roundel key reset --join` asks its ring to \
             accept it, and `roundel key reset` makes it a new ring."
                .to_owned(),
        ),
        Activity::Waits(Wait::Acceptance) => (
            AlertKind::BoardWaiting,
            format!(
                "This board was removed, and lacks the ring's new cluster key. Choose Accept on \
                 the web page of another board. Or run `roundel key accept {}` there.",
                overview.id.short()
            ),
        ),
        _ => return None,
    };
    let me = own_name(overview);
    let key = prefix_of(&me) + Activity::of(&overview.counters).as_str();
    Some(Alert::new(kind, Subject::Board(me), key, text))
}
