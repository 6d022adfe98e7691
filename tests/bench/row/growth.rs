//! Row 54: how times and memory grow with ten times the keys.
//!
//! Scan, export and import run the program's own commands. The import goes into an empty ring.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use roundel_test_support::process::bound_command;
use roundel_test_support::wait;
use serde_json::json;

use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{fill_clients, fill_keys, key};
use crate::ours::{Ring, call_method, wait_for_durable_put};
use crate::process::usage_of_all;
use crate::row::{Context, Row, announced, rotated};

const GROWTH: u32 = 54;

const PUT: (&str, &str) = ("time to put all keys", "s");
const SCAN: (&str, &str) = ("time to scan", "s");
const EXPORT: (&str, &str) = ("time to export", "s");
const IMPORT: (&str, &str) = ("time to import", "s");
const START: (&str, &str) = ("restart until the first durable put", "s");
const MEMORY: (&str, &str) = ("memory of a board", "MB");
const ANONYMOUS: (&str, &str) = ("anonymous memory of a board", "MB");

const CLIENTS: usize = 64;
const FEW_KEYS: usize = 20_480;
const MANY_KEYS: usize = 10 * FEW_KEYS;
/// The names of the figures with `FEW_KEYS` and with `MANY_KEYS`.
const FEW: &str = "20,480 keys";
const MANY: &str = "roundel";

pub const ROW: Row = Row {
    numbers: &[GROWTH],
    name: "growth: a ring with 204,800 keys",
    run,
    goals: &[
        Goal::at_most(GROWTH, PUT.0, 11.0, FEW).when_quiet(),
        Goal::at_most(GROWTH, SCAN.0, 11.0, FEW).when_quiet(),
        Goal::at_most(GROWTH, EXPORT.0, 11.0, FEW).when_quiet(),
        Goal::at_most(GROWTH, IMPORT.0, 11.0, FEW).when_quiet(),
        Goal::at_most(GROWTH, START.0, 11.0, FEW).when_quiet(),
        Goal::at_most(GROWTH, MEMORY.0, 1.5, FEW),
        Goal::compare(GROWTH, ANONYMOUS.0, FEW),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in announced(context.growth_reps) {
        for (name, keys) in rotated(&[(FEW, FEW_KEYS), (MANY, MANY_KEYS)], rep) {
            measure(context, name, *keys, &mut figures)
                .map_err(|fault| fault.context(format!("{keys} keys")))?;
        }
    }
    Ok(figures.into_vec())
}

fn measure(context: &Context, name: &str, keys: usize, figures: &mut Figures) -> Result<(), Fault> {
    let mut add = |measure, sample| figures.add(GROWTH, name, measure, sample);
    let dir = context.temp_dir("growth-")?;
    let [output, export] = ["output", "export.jsonl"].map(|file| dir.path().join(file));

    let mut ring = Ring::of_three(context)?;
    let clients = fill_clients(&ring.addresses, CLIENTS, keys);
    let put_s = timed(|| event_loop(fill_keys(clients, keys)).map(drop))?;
    add(PUT, put_s);
    let (usage, boards) = (usage_of_all(&ring.processes)?, ring.processes.len() as f64);
    add(MEMORY, usage.rss_bytes / 1e6 / boards);
    add(ANONYMOUS, usage.anon_bytes / 1e6 / boards);

    for (measure, command, file) in [(SCAN, "scan", &output), (EXPORT, "export", &export)] {
        let seconds = timed(|| run_command(context, &ring, command, None, file))?;
        let lines = fs::read_to_string(file)?.lines().count();
        if lines != keys {
            return Err(Fault::new(format!("{command} printed {lines} lines")));
        }
        add(measure, seconds);
    }

    ring.kill_and_restart()?;
    wait_for_durable_put(ring.addresses[0])?;
    add(START, ring.processes[0].age().as_secs_f64());
    check_last_key(&ring, keys)?;
    drop(ring);

    let ring = Ring::of_three(context)?;
    let import_s = timed(|| run_command(context, &ring, "import", Some(&export), &output))?;
    check_last_key(&ring, keys)?;
    add(IMPORT, import_s);
    Ok(())
}

/// Returns the seconds that `work` takes.
pub(super) fn timed(work: impl FnOnce() -> Result<(), Fault>) -> Result<f64, Fault> {
    let start = Instant::now();
    work()?;
    Ok(start.elapsed().as_secs_f64())
}

/// Runs a client command against the first board, with its standard output in the file `output`.
pub(super) fn run_command(
    context: &Context,
    ring: &Ring,
    command: &str,
    input: Option<&Path>,
    output: &Path,
) -> Result<(), Fault> {
    let outcome = bound_command(&context.binary)
        .args([command, "--node", &ring.addresses[0].to_string()])
        .args(input)
        .env_remove("ROUNDEL_KEY_FILE")
        .env_remove("ROUNDEL_TLS")
        .env_remove("ROUNDEL_TOKEN")
        .stdout(File::create(output)?)
        .output()?;
    if outcome.status.success() {
        return Ok(());
    }
    let (status, errors) = (outcome.status, String::from_utf8_lossy(&outcome.stderr));
    Err(Fault::new(format!(
        "{command} ended with {status}: {errors}"
    )))
}

/// Waits for the last key. After a restart, boards answer gets only once they have caught up.
fn check_last_key(ring: &Ring, keys: usize) -> Result<(), Fault> {
    let params = json!({"key": key(keys - 1)});
    let get = || call_method(ring.addresses[0], "get", &params).map(drop);
    wait::poll(Duration::from_secs(30), Duration::from_millis(50), get)
}
