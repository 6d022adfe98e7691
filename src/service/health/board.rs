//! Converts the problems that the board's state machine and its store report.

use roundel_base::call::{HealthProblem, MemberView, Overview};
use roundel_base::integrity::Finding;

use super::alert::{Alert, AlertKind, Severity, Subject};
use super::data::describe_finding;
use super::outage;
use super::text::describe_problem;

/// The prefix of the keys of offline and removed boards.
pub(crate) const OUTAGE: &str = "offline ";

/// Returns a board's name as problems have it.
pub(crate) fn name_of(member: &MemberView) -> String {
    let id = member.id.short();
    (member.name.as_ref()).map_or(id.clone(), |name| format!("{name} ({id})"))
}

/// Returns the name of the board that made an overview.
pub(super) fn own_name(overview: &Overview) -> String {
    format!("{} ({})", overview.name, overview.id.short())
}

/// Returns the prefix of the keys of one board's own problems.
pub(crate) fn prefix_of(board: &str) -> String {
    format!("board {board}/")
}

/// Like [`prefix_of`], for all identities of a board. It has another one while it lacks its disk.
pub(crate) fn prefix_of_namesakes(board: &str) -> String {
    match board.rsplit_once(" (") {
        Some((name, _)) => format!("board {name} ("),
        None => prefix_of(board),
    }
}

/// Returns an alert for each problem of an overview, and for each offline board.
pub(super) fn alerts(overview: &Overview) -> Vec<Alert> {
    use HealthProblem as P;
    let (me, mut alerts) = (own_name(overview), Vec::new());
    // A board without a disk has a temporary identity, which ends when it is repaired.
    let offline = overview.members.iter().filter(|it| !it.alive);
    let outages = Vec::from_iter(
        offline
            .filter(|it| it.standing.is_storage_member())
            .map(name_of),
    );
    for problem in &overview.health.troubles {
        if let &P::Absent {
            ref names,
            alone,
            giving_up,
            holders,
        } = problem
        {
            for name in names {
                let one = P::Absent {
                    names: vec![name.clone()],
                    alone,
                    giving_up,
                    holders,
                };
                let mut alert = convert(&one, &me);
                if giving_up.is_none() && outage::has_lost_all_replicas(overview) {
                    alert.text = format!("{name} is offline. {}", outage::remedy(overview, name));
                    alert.source = None;
                }
                if names.len() * 2 <= holders {
                    alert.severity = Severity::Degraded;
                }
                alert.is_sent = outages.contains(name);
                alerts.push(alert);
            }
            continue;
        }
        let mut alert = convert(problem, &me);
        match problem {
            P::Lacking(_) => {
                (alert.severity, alert.is_sent) = (Severity::Degraded, outages.is_empty())
            }
            P::VotersAbsent { .. } | P::LogsAbsent(_) => alert.is_sent = outages.is_empty(),
            // Every board starts like this, and founds a ring if it finds none.
            P::NoRing => alert.severity = Severity::Degraded,
            // This follows from the missing disk.
            P::NoRingToFound => (alert.severity, alert.is_sent) = (Severity::Degraded, false),
            _ => {}
        }
        alerts.push(alert);
    }
    alerts
}

/// The kind, the subject and the key of an alert.
struct Identity(AlertKind, Subject, String);

impl Identity {
    fn of_board(kind: AlertKind, board: &str, word: &str) -> Self {
        Identity(kind, Subject::Board(board.into()), prefix_of(board) + word)
    }

    fn of_outage(kind: AlertKind, board: &str) -> Self {
        Identity(
            kind,
            Subject::Board(board.into()),
            format!("{OUTAGE}{board}"),
        )
    }
}

fn convert(problem: &HealthProblem, me: &str) -> Alert {
    use {AlertKind as K, HealthProblem as P};
    let own = |kind, word| Identity::of_board(kind, me, word);
    let ring = |kind, key: &str| Identity(kind, Subject::Ring, key.into());
    let Identity(kind, subject, key) = match problem {
        P::Site(text) => return Alert::of_sentence(K::Site, Subject::Ring, "", text.clone()),
        P::Data { board, finding } => identify(finding, board.as_deref().unwrap_or(me)),
        P::Absent { names, .. } => Identity::of_outage(K::BoardOffline, &names.join(", ")),
        P::Replaced { old, .. } => Identity(
            K::BoardReplaced,
            Subject::Board(old.clone()),
            format!("Replaced {old}"),
        ),
        P::DisklessMember(name) => Identity::of_board(K::DiskFailed, name, "disk"),
        P::Diskless(_) | P::Store { .. } | P::StoreUnusable(_) => own(K::DiskFailed, "disk"),
        P::RosterNotStored(_) => own(K::DiskFailed, "RosterNotStored"),
        P::KeysNotStored(_) => own(K::DiskFailed, "KeysNotStored"),
        P::MediumFull { .. } => own(K::DiskFull, "full"),
        P::Corrupt(_) => own(K::Repairing, "Corrupt"),
        P::Damaged { lost: true } => own(K::RecordsLost, "Damaged"),
        P::Damaged { lost: false } => own(K::Repairing, "Damaged"),
        P::Lacking(_) => own(K::ReplicasMissing, "Lacking"),
        P::InDoubt => own(K::RingAwaited, "InDoubt"),
        P::AwaitsRing { .. } => own(K::RingAwaited, "AwaitsRing"),
        P::NoRing => own(K::Membership, "NoRing"),
        P::NoRingToFound => own(K::Membership, "NoRingToFound"),
        P::Left { .. } => own(K::Membership, "Left"),
        P::NotAdmitted(_) => own(K::Membership, "NotAdmitted"),
        P::Clone(_) => own(K::Membership, "Clone"),
        P::ApartFromFiles(_) => own(K::Membership, "ApartFromFiles"),
        P::Unreached { .. } => ring(K::Membership, "Unreached"),
        P::ProgramPassedOver(_) => own(K::OldRelease, "ProgramPassedOver"),
        P::DefinitionsUnreadable { .. } => own(K::OldRelease, "DefinitionsUnreadable"),
        P::StrongKeysPassedOver(_) => own(K::OldRelease, "StrongKeysPassedOver"),
        P::Unencrypted(_) => own(K::OldRelease, "Unencrypted"),
        P::CannotStoreFiles(_) => own(K::OldRelease, "CannotStoreFiles"),
        P::VotersAbsent { .. } => own(K::StrongKeys, "VotersAbsent"),
        P::LogsAbsent(_) => own(K::StrongKeys, "LogsAbsent"),
        P::StrongKeysWait(_) => own(K::StrongKeys, "StrongKeysWait"),
        P::StrongKeysOrdinary { .. } => own(K::StrongKeys, "StrongKeysOrdinary"),
        P::StrongPutsNotAdopted { .. } => own(K::StrongKeys, "StrongPutsNotAdopted"),
        P::StrongKeysNearLimit { .. } => ring(K::NearLimit, "StrongKeysNearLimit"),
        P::ScriptFails { name, .. } => ring(K::Script, &format!("ScriptFails {name}")),
        P::TriggerOverflowed(name) => ring(K::Script, &format!("TriggerOverflowed {name}")),
        P::NamesUnknown(_) => ring(K::Script, "NamesUnknown"),
    };
    let source = Some(problem.clone());
    Alert {
        source,
        ..Alert::new(kind, subject, key, describe_problem(problem))
    }
}

fn identify(finding: &Finding, board: &str) -> Identity {
    use {AlertKind as K, Finding as F};
    let of = |kind, word| Identity::of_board(kind, board, word);
    match finding {
        F::BoardRemoved(name) => Identity::of_outage(K::BoardRemoved, name),
        F::FilesDamaged(_) => Identity(K::FilesDamaged, Subject::Ring, "FilesDamaged".into()),
        F::FilesOffline(_) => Identity(K::ReplicasMissing, Subject::Ring, "FilesOffline".into()),
        F::Kept(..) => of(K::RoomLow, "Kept"),
        F::DiskFailed(_) => of(K::DiskFailed, "disk"),
        F::DiskFull | F::DiskFullForFiles | F::FullAsAccepted => of(K::DiskFull, "full"),
        F::Repairing => of(K::Repairing, "Repairing"),
        F::Undecided => of(K::Repairing, "Undecided"),
        F::Restored(_) => of(K::RecordsLost, "Restored"),
        F::RecordsLost => of(K::RecordsLost, "RecordsLost"),
        F::Unverified => of(K::Unverified, "Unverified"),
    }
}

impl Alert {
    /// Returns the text for a reader who does not know which board is "this board". `label` gives
    /// the owner's name for a board.
    pub(crate) fn text_from(&self, overview: &Overview, label: impl Fn(&str) -> String) -> String {
        let me = own_name(overview);
        let is_own = match (&self.source, &self.subject) {
            (Some(HealthProblem::Data { finding, .. }), Subject::Board(board)) => {
                return describe_finding(Some(&label(board)), finding);
            }
            _ if self.kind == AlertKind::DiskSmall => false,
            (_, Subject::Board(board)) => *board == me && !self.text.starts_with(board),
            (source, _) => matches!(source, Some(HealthProblem::Unreached { .. })),
        };
        match is_own {
            true => format!("{}: {}", label(&me), self.text),
            false => self.text.clone(),
        }
    }
}

/// Describes the full or failed disks of voters, if too few are left to write strong keys.
pub fn unwritable_voters(overview: &Overview) -> Vec<String> {
    use HealthProblem::{Data, MediumFull, Store};
    let (strong, mut alerts) = (&overview.strong, alerts(overview));
    alerts.retain(|it| match &it.source {
        Some(Data { finding, .. }) => matches!(finding, Finding::DiskFull | Finding::DiskFailed(_)),
        source => matches!(source, Some(MediumFull { .. } | Store { .. })),
    });
    let (mut texts, mut working) = (Vec::new(), 0);
    let online = overview.members.iter().filter(|it| it.alive);
    for voter in online.filter(|it| strong.voters.contains(&it.id)) {
        match alerts
            .iter()
            .find(|it| it.subject == Subject::Board(name_of(voter)))
        {
            Some(alert) => texts.push(alert.text.clone()),
            // Of two voters, only the first can commit alone.
            None => {
                working += usize::from(strong.voters.len() != 2 || strong.voters[0] == voter.id)
            }
        }
    }
    texts.retain(|_| working < strong.needed);
    texts
}
