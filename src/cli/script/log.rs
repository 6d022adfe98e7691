//! `roundel script log`: the records of all boards in one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Route};
use crate::client::shape::{ClusterState, Node, short};
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, note, shown};
use roundel_base::time::WallTime;

/// `--follow` asks this often.
const FOLLOW_PERIOD: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
struct Entry {
    dest: String,
    result: Option<Told>,
    #[serde(default)]
    error: Value,
}

#[derive(Deserialize)]
struct Told {
    runs: Vec<Run>,
    lines: Vec<Line>,
}

#[derive(Clone, Deserialize, serde::Serialize)]
struct Run {
    number: u64,
    name: String,
    cause: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    via: Option<String>,
    time_ms: Option<u64>,
    ms: Option<u64>,
    outcome: String,
    reason: Option<String>,
    wrote: u32,
}

#[derive(Clone, Deserialize)]
struct Line {
    run: u64,
    text: String,
}

/// A run, and where it was.
struct Record {
    board: String,
    /// The board's name.
    place: String,
    run: Run,
    lines: Vec<String>,
}

/// The records of the ring, oldest first.
pub(super) struct Records {
    all: Vec<Record>,
    /// A sentence for each board whose record is not among them.
    pub(super) missing: Vec<String>,
}

impl Records {
    /// Asks every board, with these parameters of `get_script_log`.
    pub(super) async fn fetch(client: &mut Client, params: &Value) -> Result<Self, Failure> {
        let route = Route {
            dest: Some("*".into()),
            forward: true,
            ..Route::default()
        };
        let state: ClusterState = client.call_as("get_cluster_state", &json!({})).await?;
        let answer = client.call_routed("get_script_log", params, &route).await?;
        let entries: Vec<Entry> = serde_json::from_str(answer.get()).map_err(|error| {
            Failure::failed(format!("the boards' records cannot be read: {error}"))
        })?;
        let (mut all, mut missing) = (Vec::new(), Vec::new());
        for entry in entries {
            let node = state.cluster.nodes.iter().find(|it| it.hash == entry.dest);
            let place = shown(&node.map_or_else(|| short(&entry.dest), Node::called));
            let Some(told) = entry.result else {
                let reason = shown(entry.error["data"]["reason"].as_str().unwrap_or_default());
                missing.push(format!("the runs of {place} are missing: {reason}"));
                continue;
            };
            for run in told.runs {
                let own = told.lines.iter().filter(|line| line.run == run.number);
                all.push(Record {
                    board: entry.dest.clone(),
                    place: place.clone(),
                    lines: own.map(|line| line.text.clone()).collect(),
                    run,
                });
            }
        }
        all.sort_by_key(|it| it.run.time_ms);
        Ok(Records { all, missing })
    }

    /// How the last run of a definition went, and where.
    pub(super) fn last(&self, name: &str) -> Option<String> {
        let is_own = |it: &&Record| it.run.name == name || it.run.via.as_deref() == Some(name);
        let Record { place, run, .. } = self.all.iter().rfind(is_own)?;
        let reason = run.reason.as_ref().map(|it| format!(": {it}"));
        Some(format!(
            "{} on {place}{}",
            run.outcome,
            reason.unwrap_or_default()
        ))
    }
}

/// Prints what has run, oldest first. A run that is under way is printed once it has ended.
pub(super) async fn run(
    name: Option<&str>,
    follow: bool,
    args: &ClientArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    // The runs in each board's last answer. A board that starts counts from 1 again.
    let mut seen: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut missing = Vec::new();
    loop {
        let records = Records::fetch(&mut client, &json!({ "name": name })).await?;
        for sentence in records.missing.iter().filter(|it| !missing.contains(*it)) {
            note(sentence);
        }
        let mut answered: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let is_told = |it: &&Record| it.run.outcome != "runs" || !follow;
        for record in records.all.iter().filter(is_told) {
            let mark = format!("{} {:?}", record.run.number, record.run.time_ms);
            if seen.get(&record.board).is_none_or(|it| !it.contains(&mark)) {
                print(record, args.json, out)?;
            }
            answered
                .entry(record.board.clone())
                .or_default()
                .insert(mark);
        }
        if !follow {
            return Ok(());
        }
        seen.extend(answered);
        missing = records.missing;
        out.flush()?;
        sleep(FOLLOW_PERIOD).await;
    }
}

fn print(record: &Record, json: bool, out: &mut Out) -> Result<(), Failure> {
    let Record {
        board,
        place,
        run,
        lines,
    } = record;
    if json {
        let line = json!({"board": board, "run": run, "lines": lines});
        return Ok(writeln!(out, "{line}")?);
    }
    let via = run.via.as_deref().map(|it| format!(", {}", shown(it)));
    let via = via.unwrap_or_default();
    let time = run.time_ms.map(|ms| WallTime(ms).to_string());
    let time = time.as_deref().unwrap_or("no clock");
    let took = run.ms.map_or_else(String::new, |ms| format!(" in {ms} ms"));
    let reason = run.reason.as_deref().map(|it| format!(": {}", shown(it)));
    writeln!(
        out,
        "{time}  {place}  {} ({}{via})  {}{took}{}",
        shown(&run.name),
        shown(&run.cause),
        shown(&run.outcome),
        reason.unwrap_or_default()
    )?;
    for line in lines {
        writeln!(out, "    {}", shown(line))?;
    }
    Ok(())
}
