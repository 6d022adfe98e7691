//! The forms in which released programs and boards exchange problems: `HealthProblem`, the counters
//! of an overview, and the keys that were made of a problem's first letters.

use std::time::Duration;

use roundel_base::activity::Activity;
use roundel_base::call::{HealthProblem, Overview};
use roundel_base::integrity::Finding;
use roundel_base::keys::COUNTER_AWAITS_ADMISSION;
use roundel_base::status::{BoardStatus, COUNTER_ROUTER_MISSES};

use super::alert::{Alert, AlertKind};
use super::board::{Board, Reader};
use super::problem::{
    Data, Disk, Membership, Offline, Outage, Problem, Release, Script, Strong, System,
};
use super::report::{Report, VERDICTS, counter, mib_or_free};
use super::wording::{Wording, sentences};

/// UPnP's events are computed from an overview, which carries these figures as counters.
const ROOM_COUNTER: &str = "file_room_bytes";
const VERDICT_COUNTER: &str = "verdict";

/// Describes a problem in one or more sentences.
pub fn describe_problem(problem: &HealthProblem) -> String {
    if let HealthProblem::Site(text) = problem {
        return text.clone();
    }
    let me = &Board::default();
    let describe = |it: Problem| it.describe(Reader { me, labels: None }).wording.text();
    sentences(convert(problem, me).into_iter().map(describe))
}

/// Describes a finding of the board with this name.
pub(crate) fn describe_finding(board: &str, finding: &Finding) -> String {
    let (board, finding) = (Some(board.to_owned()), finding.clone());
    describe_problem(&HealthProblem::Data { board, finding })
}

/// Returns the texts of the problems in an overview.
pub(crate) fn problems(overview: &Overview) -> Vec<String> {
    Vec::from_iter(overview.health.troubles.iter().map(describe_problem))
}

/// Returns the verdict of an overview, which may come straight from a board.
pub(crate) fn verdict(overview: &Overview) -> &'static str {
    let known = counter(overview, VERDICT_COUNTER).and_then(|it| VERDICTS.get(it as usize));
    known
        .copied()
        .unwrap_or_else(|| VERDICTS[report_of(overview).verdict()])
}

/// Returns a report of the problems of the board's state machine and store alone.
fn report_of(overview: &Overview) -> Report {
    let mut report = Report::new(overview.clone().into(), BoardStatus::default());
    for problem in &overview.health.troubles {
        report.add_all(convert(problem, &report.me));
    }
    report.finish();
    report
}

pub(crate) fn room_mib(overview: &Overview) -> u32 {
    mib_or_free(counter(overview, ROOM_COUNTER), overview)
}

/// Returns the part of a board's status that the methods show whose released call gives them only
/// an overview: `get_node_state` and `get_node_stats`.
pub(crate) fn status_of(overview: &Overview) -> BoardStatus {
    let mut status = BoardStatus {
        activity: Activity::of(&overview.counters),
        router_misses: counter(overview, COUNTER_ROUTER_MISSES),
        ..BoardStatus::default()
    };
    status.admission.is_asking = counter(overview, COUNTER_AWAITS_ADMISSION).is_some();
    status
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
        let is_its = |it: &&HealthProblem| {
            convert(it, &me)
                .iter()
                .any(|it| is_unwritable(it, &Board::of(voter)))
        };
        match overview.health.troubles.iter().find(is_its) {
            Some(problem) => texts.push(describe_problem(problem)),
            // Of two voters, only the first can commit alone.
            None => {
                working += usize::from(strong.voters.len() != 2 || strong.voters[0] == voter.id)
            }
        }
    }
    texts.retain(|_| working < strong.needed);
    texts
}

impl Report {
    /// Gives the problems to released callers. One that their type cannot express is a text.
    pub(super) fn fill_troubles(&mut self) {
        let troubles = self.entries.iter().map(|entry| {
            let text = entry.alert.wording.text();
            let source = entry
                .source
                .clone()
                .filter(|it| describe_problem(it) == text);
            source.unwrap_or(HealthProblem::Site(text))
        });
        self.overview.health.troubles = troubles.collect();
    }

    /// Returns the overview from which [`verdict`] and [`room_mib`] read this report.
    pub(super) fn into_evented(self) -> Box<Overview> {
        let (verdict, mut overview) = (self.verdict() as u64, self.overview);
        overview.counters.push((VERDICT_COUNTER, verdict));
        (overview.counters).extend(self.room.bytes().map(|it| (ROOM_COUNTER, it)));
        overview
    }
}

/// Returns the key that earlier releases make of a problem which they have only as this text.
pub fn key_of_text(text: &str) -> String {
    text.chars()
        .filter(char::is_ascii_alphabetic)
        .take(48)
        .collect()
}

impl Problem {
    /// Returns the key under which an earlier release has sent it, if that was another one.
    pub(super) fn former_key(&self, me: &Board) -> Option<String> {
        let text = match self {
            Problem::System(System::Line(line)) => line.to_string(),
            Problem::System(System::NoScripts(reason)) => {
                format!("No script can run on this board {reason}")
            }
            Problem::System(System::ForeignStore) => {
                "The files in store previous of this board's data directory are".to_owned()
            }
            _ => return None,
        };
        Some(me.key_prefix() + &key_of_text(&text))
    }
}

impl Board {
    /// Parses the form "attic (7002aaed)", in which the state machine and the keys name a board.
    /// The name or the id may be missing.
    pub(crate) fn parse(text: &str) -> Self {
        let is_id = |it: &str| it.len() == 8 && it.bytes().all(|it| it.is_ascii_hexdigit());
        let (name, short_id) = match text.strip_suffix(')').and_then(|it| it.rsplit_once(" (")) {
            Some((name, id)) if is_id(id) => (Some(name), Some(id)),
            _ if is_id(text) => (None, Some(text)),
            _ => (Some(text), None),
        };
        Board {
            name: name.map(str::to_owned),
            short_id: short_id.map(str::to_owned),
        }
    }
}

/// Splits a problem of several offline boards into one for each.
pub(super) fn split(problem: &HealthProblem) -> Vec<HealthProblem> {
    let &HealthProblem::Absent {
        ref names,
        alone,
        giving_up,
        holders,
    } = problem
    else {
        return vec![problem.clone()];
    };
    let one = |name: &String| HealthProblem::Absent {
        names: vec![name.clone()],
        alone,
        giving_up,
        holders,
    };
    names.iter().map(one).collect()
}

/// Converts a problem of the state machine or the store of the board `me`. The result has one
/// element for each of `split`.
// Long function: one arm for each problem.
pub fn convert(problem: &HealthProblem, me: &Board) -> Vec<Problem> {
    use HealthProblem as H;
    let boards = |names: &[String]| Vec::from_iter(names.iter().map(|it| Board::parse(it)));
    vec![match problem.clone() {
        H::Absent {
            names,
            alone,
            giving_up,
            holders,
        } => {
            let votes = giving_up.filter(|it| it.present < it.needed && holders > 2);
            let offline = |board| Offline {
                board,
                stores_data: true,
                is_minority: names.len() * 2 <= holders,
                leaves_one: alone,
                votes: votes.map(|it| [it.present, holders, it.needed]),
                ..Offline::default()
            };
            return Vec::from_iter(
                boards(&names)
                    .into_iter()
                    .map(|it| Outage::Offline(offline(it)).into()),
            );
        }
        H::Site(text) => {
            let key = key_of_text(&text);
            let wording = Wording::new("A site has a problem", "See Sites on the web page.", text);
            Alert::new("site_problem", AlertKind::Site, key, wording).into()
        }
        H::Data { board, finding } => {
            convert_finding(board.map_or(me.clone(), |it| Board::parse(&it)), finding)
        }
        H::Replaced { old, new } => Outage::Replaced {
            old: Board::parse(&old),
            new: Board::parse(&new),
        }
        .into(),
        H::Lacking(count) => Outage::KeysLackReplicas(count).into(),
        H::Diskless(reason) => Disk::Missing {
            board: me.clone(),
            reason: Some(reason),
            former: None,
        }
        .into(),
        H::DisklessMember(name) => Disk::Missing {
            board: Board::parse(&name),
            reason: None,
            former: None,
        }
        .into(),
        H::Store { state, reason } => Disk::StoreLimited { state, reason }.into(),
        H::StoreUnusable(reason) => Disk::StoreUnusable(reason).into(),
        H::RosterNotStored(reason) => Disk::RosterNotSaved(reason).into(),
        H::KeysNotStored(reason) => Disk::KeysNotSaved(reason).into(),
        H::MediumFull {
            free_bytes,
            needed_bytes,
        } => Disk::OwnFull {
            free_bytes,
            needed_bytes,
        }
        .into(),
        H::Corrupt(count) => Data::Corrupt(count).into(),
        H::Damaged { lost: true } => Data::Lost {
            board: me.clone(),
            is_at_start: true,
        }
        .into(),
        H::Damaged { lost: false } => Data::Resynchronising {
            board: me.clone(),
            is_at_start: true,
        }
        .into(),
        H::InDoubt => Membership::Quarantined.into(),
        H::AwaitsRing {
            wait: Duration::MAX,
            ..
        } => Membership::AwaitsRingEmpty.into(),
        H::AwaitsRing { names, wait } => Membership::AwaitsRing(boards(&names), wait).into(),
        H::NoRing => Membership::NoRing.into(),
        H::NoRingToFound => Membership::NoRingToFound.into(),
        H::Left { handed_over } => Membership::Left {
            has_handed_over: handed_over,
        }
        .into(),
        H::NotAdmitted(reason) => Membership::NotAdmitted(reason).into(),
        H::Clone(endpoint) => Membership::Cloned(endpoint).into(),
        H::Unreached { name, id, endpoint } => {
            Membership::Unreached(Board::new(id, Some(name.as_str())), endpoint).into()
        }
        H::ApartFromFiles(reason) => Release::CannotMerge(reason).into(),
        H::ProgramPassedOver(names) => Release::WithoutScripts(boards(&names)).into(),
        H::DefinitionsUnreadable {
            boards: names,
            definitions,
        } => match definitions == [roundel_base::program::CERTIFICATE] {
            true => Release::WithoutCertificate(boards(&names)).into(),
            false => Release::WithoutDefinitions(boards(&names), definitions).into(),
        },
        H::StrongKeysPassedOver(names) => Release::WithoutStrongKeys(boards(&names)).into(),
        H::Unencrypted(name) => Release::WithoutEncryption(Board::parse(name.as_str())).into(),
        H::CannotStoreFiles(name) => Release::WithoutFormat(Board::parse(name.as_str())).into(),
        H::VotersAbsent {
            names,
            voters,
            needed,
        } => Strong::VotersOffline {
            offline: boards(&names),
            voter_count: voters,
            needed,
        }
        .into(),
        H::LogsAbsent(names) => Strong::LogsOffline(boards(&names)).into(),
        H::StrongKeysWait(count) => Strong::Waiting(count).into(),
        H::StrongKeysOrdinary { names, count } => Strong::NotConverted(names, count).into(),
        H::StrongPutsNotAdopted { names, count } => Strong::NotAdopted(names, count).into(),
        H::StrongKeysNearLimit { limit, percent } => Strong::NearLimit(limit, percent).into(),
        H::ScriptFails {
            name,
            failures,
            wait,
        } => Script::Fails {
            name,
            failures,
            wait,
        }
        .into(),
        H::TriggerOverflowed(name) => Script::DropsChanges(name).into(),
        H::NamesUnknown(lacking) => Script::NamesUnknown(lacking).into(),
    }]
}

fn convert_finding(board: Board, finding: Finding) -> Problem {
    let is_at_start = false;
    match finding {
        Finding::BoardRemoved(name) => {
            let board = Board::parse(&name);
            Outage::Removed {
                board,
                replicas: None,
                is_awaited: false,
                has_successor: false,
            }
            .into()
        }
        Finding::FilesOffline(count) => Outage::FilesOffline(count).into(),
        Finding::FilesDamaged(count) => Data::FilesDamaged(count).into(),
        Finding::Kept(count, bytes) => Data::Kept {
            board,
            count,
            bytes,
        }
        .into(),
        Finding::Repairing => Data::Resynchronising { board, is_at_start }.into(),
        Finding::RecordsLost => Data::Lost { board, is_at_start }.into(),
        Finding::Undecided => Data::Undecided(board).into(),
        Finding::Restored(count) => Data::Restored(board, count).into(),
        Finding::Unverified => Data::Unverified(board).into(),
        Finding::DiskFailed(reason) => Disk::Failed(board, reason).into(),
        Finding::DiskFull => Disk::Full(board).into(),
        Finding::DiskFullForFiles => Disk::FullForFiles {
            board,
            costs_replicas: true,
        }
        .into(),
        Finding::FullAsAccepted => Disk::FullForFiles {
            board,
            costs_replicas: false,
        }
        .into(),
    }
}
