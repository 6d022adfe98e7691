//! The methods that probe the disks, run the scrub and report damaged files.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use roundel_base::call::{Call, Reply};
use roundel_base::health::{Board, Problem};
use roundel_base::integrity::{Action, BoardData, Finding, shown_name};
use roundel_base::item::{Item, Key};

use super::{Calls, Outcome, Prefix, unexpected_reply};
use crate::context::CallContext;
use crate::health::describe;
use crate::{Failure, methods, params};

/// Bytes of names in one result. Each board lists at most half as many.
const NAMES_BYTES_MAX: usize = 1_024 * 1_024;

methods! {
    /// Probes the disk of every board, and reports the progress of its scrub.
    get_data_state: Read, Board, Reads, Plain;
    /// Lists damaged files, starts a scrub, decides about records that are set aside, accepts two
    /// replicas for files, or lets one board of two carry on.
    check_data: Admin, Board, Changes, Plain;
}

params! {
    struct Probe {
        /// true probes nothing, and so wakes no sleeping disk
        cached: bool,
    }

    struct Check {
        /// "list" (the default), "scrub", "accept", "aside", "restore", "resume", "carry_on",
        /// "file_replicas" or "dismiss"
        action: Option<String>,
        /// for restore: the start of a key or of ring:BUCKET/KEY
        prefix: Option<Prefix>,
        /// for aside: the next of the previous page
        after: Option<Bytes>,
        /// for file_replicas: 2 or 3
        replicas: Option<u64> = 2..=3,
        /// for dismiss: board, records, files, renamed or update
        report: Option<String>,
    }
}

/// The result of `check_data`, which depends on the action.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Checked {
    Boards(DataState),
    Aside(AsideRecords),
    Done {},
}

/// The integrity of the data on every board.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DataState {
    pub boards: Vec<BoardState>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<DamagedFile>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offline_files: Vec<DamagedFile>,
    pub verified_ms: Option<u64>,
}

/// The state of one board's data. For a board that has not answered, only `reason` is known.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BoardState {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub busy: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damage_found: Option<u64>,
    pub id: String,
    pub kept: Option<String>,
    pub name: String,
    pub percent: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problems: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<u64>,
    pub state: String,
    pub verified_ms: Option<u64>,
}

/// A file that cannot be read whole.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DamagedFile {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<Range<u64>>,
    pub name: String,
}

/// One page of the records that are set aside.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AsideRecords {
    pub next: Option<String>,
    pub records: Vec<AsideRecord>,
}

/// A record that is set aside.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AsideRecord {
    pub name: String,
    pub time_ms: u64,
}

async fn get_data_state(
    calls: Calls<'_>,
    params: Probe,
    context: &CallContext,
) -> Outcome<DataState> {
    let action = match params.cached {
        true => Action::Report,
        false => Action::Probe,
    };
    match calls.call(Call::Survey(action), context).await? {
        Reply::Boards(boards) => Ok(survey(&boards)),
        _ => Err(unexpected_reply()),
    }
}

async fn check_data(calls: Calls<'_>, params: Check, context: &CallContext) -> Outcome<Checked> {
    let call = match params.action.as_deref().unwrap_or("list") {
        "list" => Call::Survey(Action::List),
        "scrub" => Call::Survey(Action::Scrub),
        "accept" => Call::Survey(Action::Accept),
        "restore" if params.prefix.is_none() => {
            return Err(Failure::params(
                "restore needs a 'prefix'; \"\" restores every record",
            ));
        }
        "restore" => Call::Survey(Action::Restore(params.prefix.unwrap_or_default().0)),
        "aside" => {
            let invalid = || Failure::params("parameter 'after' must be the 'next' of a page");
            let after = params
                .after
                .map(|it| Key::from_bytes(&it).ok_or_else(invalid));
            Call::ListAside(after.transpose()?)
        }
        "dismiss" if params.report.as_deref() == Some("renamed") => Call::DismissRemarks,
        "dismiss" => match serde_json::from_value(json!(params.report)) {
            Ok(event) => Call::Survey(Action::Dismiss(event)),
            Err(_) => {
                let reason = "dismiss needs a 'report': board, records, files, renamed or update";
                return Err(Failure::params(reason));
            }
        },
        "carry_on" => Call::CarryOn,
        "resume" => Call::Resume,
        "file_replicas" => match params.replicas {
            Some(count) => Call::Survey(Action::AcceptTwoReplicas(count == 2)),
            None => return Err(Failure::params("file_replicas needs 'replicas': 2 or 3")),
        },
        _ => {
            return Err(Failure::params(
                "parameter 'action' must be list, scrub, dismiss, accept, aside, restore, \
                 resume, carry_on or file_replicas",
            ));
        }
    };
    let row = |Item { key, record }: &Item| {
        Some(AsideRecord {
            name: shown_name(key)?,
            time_ms: record.version.stamp.wall_ms(),
        })
    };
    match calls.call(call, context).await? {
        Reply::Boards(boards) => Ok(Checked::Boards(survey(&boards))),
        Reply::Page { items, next, .. } => Ok(Checked::Aside(AsideRecords {
            next: next.map(|key| STANDARD.encode(key.to_bytes())),
            records: items.iter().filter_map(row).collect(),
        })),
        Reply::Done => Ok(Checked::Done {}),
        _ => Err(unexpected_reply()),
    }
}

fn survey(boards: &[BoardData]) -> DataState {
    let verified = boards.iter().map(|it| it.state.as_ref().ok()?.verified_ms);
    let files = boards.iter().flat_map(|board| &board.files);
    let files: BTreeMap<_, _> = files.map(|file| (&file.name, &file.lost)).collect();
    let mut bytes = 0;
    let listed = files.into_iter().take_while(|(name, _)| {
        bytes += name.len();
        bytes <= NAMES_BYTES_MAX
    });
    let listed = listed.map(|(name, lost)| DamagedFile {
        lost: lost.clone(),
        name: name.clone(),
    });
    let (offline_files, files) = listed.partition(|it| it.lost.is_empty());
    DataState {
        boards: boards.iter().map(board_row).collect(),
        files,
        offline_files,
        verified_ms: verified.min().flatten(),
    }
}

fn board_row(board: &BoardData) -> BoardState {
    let (id, name) = (board.id.to_string(), &board.name);
    let data = match &board.state {
        Ok(data) => data,
        Err(reason) => {
            return BoardState {
                id,
                name: name.clone(),
                reason: Some(reason.to_string()),
                state: "unknown".into(),
                ..BoardState::default()
            };
        }
    };
    let has = |is_wanted: fn(&Finding) -> bool| data.findings.iter().any(is_wanted);
    let state = if has(|it| matches!(it, Finding::DiskFailed(_))) {
        "failed"
    } else if has(|it| matches!(it, Finding::FilesDamaged(_) | Finding::RecordsLost)) {
        "damaged"
    } else if has(|it| matches!(it, Finding::Repairing)) {
        "repairing"
    } else if has(|it| matches!(it, Finding::Undecided | Finding::Unverified))
        || data.is_incomplete
        || data.verified_ms.is_none()
    {
        "incomplete"
    } else {
        "verified"
    };
    let text = |it: &Finding| {
        let problem = Problem::of_finding(Board::parse(name), it.clone());
        describe(&problem, &Board::default())
    };
    let problems = data
        .findings
        .iter()
        .filter(|it| !matches!(it, Finding::FullAsAccepted | Finding::Kept(..)))
        .map(text);
    let kept = data
        .findings
        .iter()
        .find(|it| matches!(it, Finding::Kept(..)));
    BoardState {
        busy: Some(data.is_busy),
        damage_found: Some(data.damage_count),
        id,
        kept: kept.map(text),
        name: name.clone(),
        percent: data.scrub_percent,
        problems: Some(problems.collect()),
        reason: None,
        set_aside: Some(data.aside_count),
        state: state.into(),
        verified_ms: data.verified_ms,
    }
}
