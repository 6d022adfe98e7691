//! The methods that probe the disks, run the scrub and report damaged files.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::argument::{Args, flag};
use super::shape::{json, unexpected_reply};
use super::{Method, Outcome, Param, Run, Scope, Takes};
use crate::health::describe;
use crate::{Environment, Failure};
use roundel_base::call::{Call, Reply};
use roundel_base::health::{Board, Problem};
use roundel_base::integrity::{Action, BoardData, Finding, shown_name};
use roundel_base::item::{Item, Key};

/// Bytes of names in one result. Each board lists at most half as many.
const NAMES_BYTES_MAX: usize = 1_024 * 1_024;

/// The methods for the integrity of data.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "get_data_state",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[Param::optional(
            "cached",
            "true probes nothing, and so wakes no sleeping disk",
        )]),
        result: "{verified_ms, boards: [{id, name, state, reason?, busy, percent, verified_ms, \
                 damage_found, set_aside, kept, problems}]}",
        doc: "Probes the disk of every board, and reports the progress of its scrub.",
        run: Run::Board {
            call: |args| {
                let action = match flag(args, "cached")? {
                    true => Action::Report,
                    false => Action::Probe,
                };
                Ok(Call::Survey(action))
            },
            result,
        },
    },
    Method {
        name: "check_data",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::optional(
                "action",
                "\"list\" (the default), \"scrub\", \"accept\", \"aside\", \"restore\", \
                 \"resume\", \"carry_on\", \"file_replicas\" or \"dismiss\"",
            ),
            Param::optional(
                "prefix",
                "for restore: the start of a key or of ring:BUCKET/KEY",
            ),
            Param::optional("after", "for aside: the next of the previous page"),
            Param::optional("replicas", "for file_replicas: 2 or 3"),
            Param::optional(
                "report",
                "for dismiss: board, records, files, renamed or update",
            ),
        ]),
        result: "as get_data_state, with files?: [{name, lost}], offline_files?: [{name}]; for \
                 aside {records, next}",
        doc: "Lists damaged files, starts a scrub, decides about records that are set aside, \
              accepts two replicas for files, or lets one board of two carry on.",
        run: Run::Board { call, result },
    },
];

fn call(args: &Args<'_>) -> Result<Call, Failure> {
    let action = args.text_of("action")?;
    Ok(match action.as_deref().unwrap_or("list") {
        "list" => Call::Survey(Action::List),
        "scrub" => Call::Survey(Action::Scrub),
        "accept" => Call::Survey(Action::Accept),
        "restore" if args.text_of("prefix")?.is_none() => {
            return Err(Failure::params(
                "restore needs a 'prefix'; \"\" restores every record",
            ));
        }
        "restore" => Call::Survey(Action::Restore(args.prefix()?)),
        "aside" => {
            let invalid = || Failure::params("parameter 'after' must be the 'next' of a page");
            let after = args.base64("after")?;
            Call::ListAside(
                after
                    .map(|it| Key::from_bytes(&it).ok_or_else(invalid))
                    .transpose()?,
            )
        }
        "dismiss" if args.text_of("report")?.as_deref() == Some("renamed") => Call::DismissRemarks,
        "dismiss" => match serde_json::from_value(json!(args.text_of("report")?)) {
            Ok(event) => Call::Survey(Action::Dismiss(event)),
            Err(_) => {
                let reason = "dismiss needs a 'report': board, records, files, renamed or update";
                return Err(Failure::params(reason));
            }
        },
        "carry_on" => Call::CarryOn,
        "resume" => Call::Resume,
        "file_replicas" => match args.number("replicas", 2_u8, 3)? {
            Some(count) => Call::Survey(Action::AcceptTwoReplicas(count == 2)),
            None => return Err(Failure::params("file_replicas needs 'replicas': 2 or 3")),
        },
        _ => {
            return Err(Failure::params(
                "parameter 'action' must be list, scrub, dismiss, accept, aside, restore, \
                 resume, carry_on or file_replicas",
            ));
        }
    })
}

fn result(_: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    json(&match reply {
        Reply::Boards(boards) => survey(&boards),
        Reply::Page { items, next, .. } => {
            let row = |Item { key, record }: &Item| {
                Some(json!({"name": shown_name(key)?, "time_ms": record.version.stamp.wall_ms()}))
            };
            json!({"records": items.iter().filter_map(row).collect::<Value>(),
                "next": next.map(|key| STANDARD.encode(key.to_bytes()))})
        }
        Reply::Done => json!({}),
        _ => return Err(unexpected_reply()),
    })
}

fn survey(boards: &[BoardData]) -> Value {
    let verified = boards.iter().map(|it| it.state.as_ref().ok()?.verified_ms);
    let mut result = json!({"verified_ms": verified.min().flatten(),
        "boards": boards.iter().map(board_row).collect::<Value>()});
    let files = boards.iter().flat_map(|board| &board.files);
    let files: BTreeMap<_, _> = files.map(|file| (&file.name, &file.lost)).collect();
    let mut bytes = 0;
    let listed = files.into_iter().take_while(|(name, _)| {
        bytes += name.len();
        bytes <= NAMES_BYTES_MAX
    });
    let (offline, damaged): (Vec<_>, Vec<_>) = listed.partition(|it| it.1.is_empty());
    if !damaged.is_empty() {
        result["files"] = damaged
            .iter()
            .map(|(name, lost)| json!({"name": name, "lost": lost}))
            .collect();
    }
    if !offline.is_empty() {
        result["offline_files"] = offline.iter().map(|it| json!({"name": it.0})).collect();
    }
    result
}

fn board_row(board: &BoardData) -> Value {
    let (id, name) = (board.id.to_string(), &board.name);
    let data = match &board.state {
        Ok(data) => data,
        Err(reason) => return json!({"id": id, "name": name, "state": "unknown", "reason": reason}),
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
    json!({"id": id, "name": name, "state": state, "busy": data.is_busy,
        "percent": data.scrub_percent, "verified_ms": data.verified_ms,
        "damage_found": data.damage_count, "set_aside": data.aside_count,
        "kept": kept.map(text),
        "problems": problems.collect::<Value>()})
}
