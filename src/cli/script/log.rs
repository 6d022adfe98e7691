//! `roundel script log`: merges the script logs of all boards.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use crate::client::args::ClientArgs;
use crate::client::roster::label_of;
use crate::client::rpc::{Client, Route, Routed};
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use roundel_base::time::WallTime;
use roundel_service::program::job::ScriptLog;
use roundel_service::program::log::{Run, RunStatus};

/// The polling interval of `--follow`.
const FOLLOW_PERIOD: Duration = Duration::from_secs(1);
const NO_RUNS: &str = "no runs have been logged since the boards started; `roundel script list` \
                       shows the definitions and when they run next";

/// A run and the board that executed it.
struct Record {
    board: String,
    /// The board's name.
    board_name: String,
    run: Run,
    lines: Vec<String>,
}

/// The runs of all boards, oldest first.
pub(super) struct Records {
    all: Vec<Record>,
    /// A message for each board whose log could not be fetched.
    pub(super) missing: Vec<String>,
}

impl Records {
    /// Calls `get_script_log` on every board with these parameters.
    pub(super) async fn fetch(client: &mut Client, params: &Value) -> Result<Self, Failure> {
        let route = Route {
            dest: Some("*".into()),
            forward: true,
            ..Route::default()
        };
        let cluster = client.cluster().await?;
        let reply = client.call_routed("get_script_log", params, &route).await?;
        let entries: Vec<Routed<ScriptLog>> =
            serde_json::from_str(reply.get()).map_err(|error| {
                Failure::failed(format!("cannot parse the boards' script logs: {error}"))
            })?;
        let (mut all, mut missing) = (Vec::new(), Vec::new());
        for entry in entries {
            let board_name = escaped(&label_of(&cluster, &entry.dest));
            let Some(log) = entry.result else {
                let reason = escaped(entry.error["data"]["reason"].as_str().unwrap_or_default());
                missing.push(format!(
                    "cannot get the script log of {board_name}: {reason}"
                ));
                continue;
            };
            for run in log.runs {
                let own = log.lines.iter().filter(|line| line.run == run.number);
                all.push(Record {
                    board: entry.dest.clone(),
                    board_name: board_name.clone(),
                    lines: own.map(|line| line.text.clone()).collect(),
                    run,
                });
            }
        }
        all.sort_by_key(|it| it.run.time_ms);
        Ok(Records { all, missing })
    }

    /// Describes the outcome and the board of a definition's last run.
    pub(super) fn last(&self, name: &str) -> Option<String> {
        let is_own = |it: &&Record| it.run.name == name || it.run.via.as_deref() == Some(name);
        let Record {
            board_name, run, ..
        } = self.all.iter().rfind(is_own)?;
        let reason = run.reason.as_ref().map(|it| format!(": {it}"));
        Some(format!(
            "{} on {board_name}{}",
            outcome(run),
            reason.unwrap_or_default()
        ))
    }
}

/// Prints the runs, oldest first. With `--follow`, a run in progress is printed once it has ended.
pub(super) async fn run(
    name: Option<&str>,
    follow: bool,
    args: &ClientArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    // The runs in each board's last reply. Numbers alone do not suffice: they restart at 1 when a
    // board restarts.
    let mut seen: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut missing = Vec::new();
    loop {
        let records = Records::fetch(&mut client, &json!({ "name": name })).await?;
        for sentence in records.missing.iter().filter(|it| !missing.contains(*it)) {
            note(sentence);
        }
        let mut current: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let is_printable = |it: &&Record| it.run.outcome != RunStatus::Running || !follow;
        for record in records.all.iter().filter(is_printable) {
            let run_id = format!("{} {:?}", record.run.number, record.run.time_ms);
            if seen
                .get(&record.board)
                .is_none_or(|it| !it.contains(&run_id))
            {
                print(record, args.json, out)?;
            }
            current
                .entry(record.board.clone())
                .or_default()
                .insert(run_id);
        }
        if !follow {
            if records.all.is_empty() && !args.json {
                note(NO_RUNS);
            }
            return Ok(());
        }
        seen.extend(current);
        missing = records.missing;
        out.flush()?;
        sleep(FOLLOW_PERIOD).await;
    }
}

fn outcome(run: &Run) -> String {
    json!(run.outcome).as_str().unwrap_or_default().to_owned()
}

fn print(record: &Record, json: bool, out: &mut Out) -> Result<(), Failure> {
    let Record {
        board,
        board_name,
        run,
        lines,
    } = record;
    if json {
        let mut run = json!(run);
        // The format of the line always has `reason`, and never the processor time.
        run["reason"] = json!(record.run.reason);
        run.as_object_mut().and_then(|it| it.remove("cpu_ms"));
        let line = json!({"board": board, "run": run, "lines": lines});
        return Ok(writeln!(out, "{line}")?);
    }
    let via = run.via.as_deref().map(|it| format!(", {}", escaped(it)));
    let via = via.unwrap_or_default();
    let time = run.time_ms.map(|ms| format!("{} UTC", WallTime(ms)));
    let time = time.as_deref().unwrap_or("no clock");
    let took = run.ms.map_or_else(String::new, |ms| format!(" in {ms} ms"));
    let reason = run.reason.as_deref().map(|it| format!(": {}", escaped(it)));
    writeln!(
        out,
        "{time}  {board_name}  {} ({}{via})  {}{took}{}",
        escaped(&run.name),
        escaped(&run.cause),
        outcome(run),
        reason.unwrap_or_default()
    )?;
    for line in lines {
        writeln!(out, "    {}", escaped(line))?;
    }
    Ok(())
}
