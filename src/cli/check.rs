//! `roundel check`: the scrub, damaged files, and the records that are set aside.

use std::io::Write;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, counted, escaped, format_bytes, note, table};
use crate::output::progress::StatusLine;
use roundel_base::time::{UNSET_BELOW_MS, WallTime};
use roundel_service::method::check::{AsideRecords, BoardState, DataState};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long to wait for a board that restarts or repairs itself after the scrub has found damage.
const REPAIR_TIME_MAX: Duration = Duration::from_secs(30);

/// Arguments of `roundel check`.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("action")
        .args(["now", "aside", "restore", "accept", "dismiss", "resume", "file_replicas"]),
    after_help = "\
Every board reads all its data once a month, and repairs what is damaged. This command shows the \
progress, and the files that no board has whole. Requires admin access: run it on a board, or add \
--key FILE.
Exit codes: 0 verified, 1 damaged, 4 not completely verified yet.
Examples:
  roundel check --now
  roundel check --restore ring:photos/2026/"
)]
pub(crate) struct Args {
    /// List only the damaged files in this bucket or folder.
    #[arg(value_name = "ring:BUCKET/PREFIX")]
    #[arg(conflicts_with_all = ["aside", "restore", "accept", "dismiss", "resume"])]
    #[arg(conflicts_with = "file_replicas")]
    location: Option<String>,
    /// Verify everything now, at full speed, and wait for the result.
    #[arg(long)]
    now: bool,
    /// List the records that this board has set aside.
    #[arg(long)]
    aside: bool,
    /// Bring back the keys and files that are set aside and whose names start with PREFIX.
    #[arg(long, value_name = "PREFIX")]
    restore: Option<String>,
    /// Stop reporting past losses, and delete what was kept for their recovery.
    #[arg(long)]
    accept: bool,
    /// Do not ask before --accept deletes.
    #[arg(long, requires = "accept")]
    yes: bool,
    /// End the report of a lost board, lost records, damaged or renamed files, or a failed update.
    #[arg(long, value_name = "REPORT")]
    #[arg(value_parser = ["board", "records", "files", "renamed", "update"])]
    dismiss: Option<String>,
    /// Make a board that waits for its ring continue with its own data.
    #[arg(long)]
    resume: bool,
    /// With 3, it is a problem if only two boards have room for files; with 2, it is none.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(2..=3))]
    file_replicas: Option<u8>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Describes when every board had last read all its data.
pub(crate) fn verified(state: &DataState) -> String {
    match (state.verified_ms, unknown(state).next()) {
        (_, Some(unknown)) => format!("unknown for {unknown}"),
        (None, None) => "not yet; the first check starts within an hour".to_owned(),
        (verified_ms, None) => date(verified_ms),
    }
}

/// Describes each board that gave no answer.
pub(crate) fn unknown(state: &DataState) -> impl Iterator<Item = String> {
    let describe =
        |it: &BoardState| Some(escaped(&format!("{}: {}", it.name, it.reason.as_ref()?)));
    state.boards.iter().filter_map(describe)
}

/// Describes the removed records that each board keeps.
pub(crate) fn kept(state: &DataState) -> impl Iterator<Item = String> {
    state
        .boards
        .iter()
        .filter_map(|it| it.kept.as_deref().map(escaped))
}

fn has(state: &DataState, word: &str) -> bool {
    state.boards.iter().any(|it| it.state == word)
}

fn date(time_ms: Option<u64>) -> String {
    match time_ms {
        None => "never".to_owned(),
        Some(..UNSET_BELOW_MS) => "while the clock was not set".to_owned(),
        Some(time_ms) => format!("{} UTC", WallTime(time_ms)),
    }
}

/// Runs the action, and prints the state of every board's data.
///
/// # Errors
/// Fails if data is damaged, and with "unavailable" if it has not all been verified.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let prefix = prefix_of(args.location.as_deref().unwrap_or("ring:"))?;
    let mut client = target::connect(&args.client).await?;
    if args.aside {
        return list_aside(&mut client, args.client.json, out).await;
    }
    if args.accept && !args.yes && crate::remove::can_ask() {
        confirm_deletion(&mut client).await?;
    }
    let (action, mut started) = (action_of(&args), DataState::default());
    if let Some(action) = &action {
        started = client.call_as("check_data", action).await?;
        if args.dismiss.is_none() {
            wait(&mut client, &started).await?;
        }
    }
    let mut result: Value = client.fetch("check_data").await?;
    let is_wanted = |it: &Value| {
        it["name"]
            .as_str()
            .is_some_and(|name| name.starts_with(&prefix))
    };
    for list in ["files", "offline_files"] {
        if let Some(Value::Array(files)) = result.get_mut(list) {
            files.retain(is_wanted);
        }
    }
    let state: DataState = serde_json::from_value(result.clone())
        .map_err(|_| Failure::failed("the board sent an invalid report"))?;
    match args.client.json {
        true => writeln!(out, "{result}")?,
        false => print(&state, out)?,
    }
    let is_for_all =
        args.file_replicas.is_some() || args.dismiss.as_ref().is_some_and(|it| it != "update");
    if let Some(board) = unknown(&started).next().filter(|_| is_for_all) {
        let next = "repeat the command while all boards are online and updated";
        Err(Failure::new(
            Kind::Unavailable,
            format!("no answer from {board}"),
            next,
        ))
    } else if action.is_some() && !args.now {
        if let Some(text) = confirmation(&args).filter(|_| !args.client.json) {
            note(&text);
        }
        Ok(())
    } else if has(&state, "damaged") || has(&state, "failed") {
        let next = "see \"Recovery\" in the manual";
        Err(Failure::new(
            Kind::Failed,
            "data or a disk is damaged",
            next,
        ))
    } else if state.boards.is_empty() || state.boards.iter().any(|it| it.state != "verified") {
        let next = "run `roundel check --now` while all boards are online";
        Err(Failure::new(
            Kind::Unavailable,
            "not all data has been verified",
            next,
        ))
    } else {
        Ok(())
    }
}

/// Says what an action has done, if the table does not show that.
fn confirmation(args: &Args) -> Option<String> {
    let resumed =
        "asked the board not to wait for its ring; `roundel status` says if it still does";
    match args.file_replicas {
        Some(count) => Some(format!(
            "files with fewer than {count} replicas are now a problem"
        )),
        None if args.dismiss.is_some() => Some("dismissed; nothing was deleted".to_owned()),
        None => args.resume.then(|| resumed.to_owned()),
    }
}

/// Returns the parameters of `check_data`, unless the command only reports.
fn action_of(args: &Args) -> Option<Value> {
    match (&args.restore, args.file_replicas, &args.dismiss) {
        (Some(prefix), ..) => Some(json!({"action": "restore", "prefix": prefix})),
        (_, Some(count), _) => Some(json!({"action": "file_replicas", "replicas": count})),
        (.., Some(report)) => Some(json!({"action": "dismiss", "report": report})),
        _ => [
            (args.now, "scrub"),
            (args.accept, "accept"),
            (args.resume, "resume"),
        ]
        .into_iter()
        .find_map(|(is_set, action)| is_set.then(|| json!({"action": action}))),
    }
}

/// Shows what `--accept` would delete on each board, and asks.
async fn confirm_deletion(client: &mut Client) -> Result<(), Failure> {
    for board in client.fetch::<DataState>("check_data").await?.boards {
        let records = counted(board.set_aside.unwrap_or(0), "record");
        let kept = match (board.reason, board.damage_found.unwrap_or(0)) {
            (Some(reason), _) => format!("unknown, because {reason}"),
            (None, 0) => format!("{records} set aside"),
            (None, _) => format!(
                "{records} set aside, its damaged databases, and content that has lost its name"
            ),
        };
        note(&escaped(&format!("kept on {}: {kept}", board.name)));
    }
    note("--aside lists the records; --dismiss ends a report and deletes nothing");
    crate::remove::ask("Delete what is kept for a recovery? This cannot be undone.")
}

fn prefix_of(location: &str) -> Result<String, Failure> {
    match location.strip_prefix("ring:") {
        Some(bucket) if !bucket.is_empty() && !bucket.contains('/') => Ok(format!("{bucket}/")),
        Some(prefix) => Ok(prefix.to_owned()),
        None => Err(Failure::usage(
            format!("'{}' is not a place in the ring", escaped(location)),
            "write it as ring:BUCKET or ring:BUCKET/PREFIX",
        )),
    }
}

/// Waits until the boards that accepted an action have finished it.
async fn wait(client: &mut Client, started: &DataState) -> Result<(), Failure> {
    let (mut line, mut last_busy) = (StatusLine::default(), Instant::now());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_overdue = last_busy.elapsed() > REPAIR_TIME_MAX;
        let state: DataState = match client.fetch("get_data_state").await {
            Err(_) if !is_overdue => continue,
            state => state?,
        };
        let busy = state
            .boards
            .iter()
            .filter(|it| it.busy == Some(true) && it.state != "failed");
        if let Some(percent) = busy.map(|it| it.percent.unwrap_or(0)).min() {
            line.show(&format!(
                "checking: {percent} % (the boards go on after Ctrl-C)"
            ));
            last_busy = Instant::now();
            continue;
        }
        let is_settling = has(&state, "repairing")
            || has(&state, "failed") != has(started, "failed")
            || unknown(&state).count() > unknown(started).count();
        if !is_settling || is_overdue {
            return Ok(());
        }
    }
}

fn print(state: &DataState, out: &mut Out) -> Result<(), Failure> {
    let header = [
        "BOARD",
        "STATE",
        "LAST COMPLETE PASS",
        "THIS PASS",
        "DAMAGE FOUND",
        "SET ASIDE",
    ];
    let mut rows = Vec::new();
    for board in &state.boards {
        let known = |text: String| {
            if board.reason.is_some() {
                "-".to_owned()
            } else {
                text
            }
        };
        rows.push(vec![
            escaped(&board.name),
            escaped(&board.state),
            known(date(board.verified_ms)),
            board.percent.map_or("-".to_owned(), |it| format!("{it} %")),
            known(board.damage_found.unwrap_or(0).to_string()),
            known(board.set_aside.unwrap_or(0).to_string()),
        ]);
    }
    writeln!(out, "{}", table(&header, rows, out.paint).trim_end())?;
    let problems = state
        .boards
        .iter()
        .flat_map(|it| it.problems.iter().flatten())
        .map(|it| escaped(it));
    let problems: std::collections::BTreeSet<String> = problems.chain(unknown(state)).collect();
    for problem in problems.into_iter().chain(kept(state)) {
        writeln!(out, "{problem}")?;
    }
    for file in &state.offline_files {
        writeln!(out, "offline: ring:{}", escaped(&file.name))?;
    }
    for file in &state.files {
        let bytes = file.lost.iter().map(|it| it.end.saturating_sub(it.start));
        let bytes = format_bytes(bytes.fold(0, u64::saturating_add));
        writeln!(out, "damaged: ring:{} ({bytes} lost)", escaped(&file.name))?;
    }
    Ok(())
}

async fn list_aside(client: &mut Client, is_json: bool, out: &mut Out) -> Result<(), Failure> {
    let (mut params, mut count) = (json!({"action": "aside"}), 0);
    loop {
        let page: Parsed<AsideRecords> = client.call_as("check_data", &params).await?;
        for (index, it) in page.typed.records.iter().enumerate() {
            count += 1;
            match is_json {
                true => writeln!(out, "{}", page.json["records"][index])?,
                false => writeln!(out, "{}\t{}", WallTime(it.time_ms), escaped(&it.name))?,
            }
        }
        match page.typed.next.filter(|next| params["after"] != *next) {
            Some(next) => params["after"] = next.into(),
            None => break,
        }
    }
    if !is_json {
        note(&format!(
            "{} set aside on this board",
            counted(count, "record")
        ));
    }
    Ok(())
}
