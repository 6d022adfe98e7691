//! Row 84: reading a day of one sensor, compared with a stream of NATS.
//! Row 85: the disk, the memory and the charts of a month of twenty sensors.
//!
//! A put cannot be backdated, so the values are written as fast as possible. The chart of a day
//! is that of a further sensor, which has only a day's values. No home writes at that rate, so for
//! the memory the boards are then restarted, and take durable readings one at a time.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;
use roundel::cli::bench::load::Operation;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Connection, ROUNDEL, SENSORS, Sensor, keep_history, sensor_key, temperature};
use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::fill_keys;
use crate::nats::Nats;
use crate::ours::Ring;
use crate::process::usage_of_all;
use crate::row::{Context, Row, rotated};

const DAY: u32 = 84;
const MONTH: u32 = 85;
/// One value every 5 s.
const VALUES_A_DAY: usize = 17_280;
const DAYS: usize = 30;
/// The puts of one request while a ring is filled.
const BATCH: usize = 60;
/// The durable readings of each sensor after the restart. They fill the memtables several times.
const LATER_VALUES: usize = 1_000;
/// The steps of a chart.
const STEPS: u64 = 360;

const NATS: &str = "NATS";
const EMPTY: &str = "empty ring";
const FILLED: &str = "after the filling";
const ONE_DAY: &str = "a day";

const READ: (&str, &str) = ("time to read 17,280 values", "ms");
const DISK: (&str, &str) = ("disk of a value on a board", "B");
const MEMORY: (&str, &str) = ("memory of a board", "MB");
const ANONYMOUS: (&str, &str) = ("anonymous memory of a board", "MB");
const CHART: (&str, &str) = ("time of a chart", "ms");

pub const DAY_ROW: Row = Row {
    numbers: &[DAY],
    name: "reading a day of one sensor",
    run: day,
    goals: &[Goal::at_most(DAY, READ.0, 0.5, NATS).when_quiet()],
};

pub const MONTH_ROW: Row = Row {
    numbers: &[MONTH],
    name: "a month of twenty sensors",
    run: month,
    goals: &[
        Goal::within(MONTH, DISK.0, 30.0),
        Goal::at_most(MONTH, MEMORY.0, 1.5, EMPTY),
        Goal::compare(MONTH, MEMORY.0, EMPTY).for_system(FILLED),
        Goal::compare(MONTH, ANONYMOUS.0, EMPTY),
        Goal::at_most(MONTH, CHART.0, 3.0, ONE_DAY).when_quiet(),
    ],
};

#[derive(Deserialize)]
struct Answer {
    result: Page,
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    readings: Vec<Reading>,
    #[serde(default)]
    steps: Vec<Step>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Reading {
    time_ms: u64,
    value: f64,
}

#[derive(Deserialize)]
struct Step {
    count: usize,
}

/// Reads all pages of a query, checks their number of values, and returns the milliseconds taken.
async fn query(ring: &Ring, mut params: Value, expected: usize) -> Result<f64, Fault> {
    let mut connection = Connection::open(ring.addresses[1]).await?;
    let (start, mut count) = (Instant::now(), 0);
    for _ in 0..expected {
        let call = roundel_test_support::client::request("get_key_history", params.clone());
        let answer: Answer = serde_json::from_slice(connection.send(&call.to_string()).await?)?;
        let Page {
            readings,
            steps,
            next,
        } = answer.result;
        count += readings
            .iter()
            .filter(|it| it.time_ms > 0 && it.value > 0.0)
            .count();
        count += steps.iter().map(|it| it.count).sum::<usize>();
        let Some(next) = next else { break };
        params["before"] = json!(next);
    }
    check_count(ROUNDEL, count, expected).map(|()| start.elapsed().as_secs_f64() * 1e3)
}

fn check_count(system: &str, count: usize, expected: usize) -> Result<(), Fault> {
    let fault = || Fault::new(format!("{system} returned {count} values, not {expected}"));
    (count == expected).then_some(()).ok_or_else(fault)
}

/// Fills each system once, and then reads from them in turn.
fn day(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (ring, nats) = (Ring::of_three(context)?, Nats::start(context)?);
    keep_history(&ring, "sensor/", 0)?;
    event_loop(async {
        let sensor = Sensor::all(&ring, 1, 1, BATCH).await?;
        fill_keys(sensor, VALUES_A_DAY / BATCH).await?;
        let (stream, mut random) = (nats.stream("sensor").await?, StdRng::seed_from_u64(0));
        let values = (0..VALUES_A_DAY).map(|_| temperature(&mut random));
        stream.append("sensor.room", values).await?;
        let mut figures = Figures::default();
        for rep in context.repetitions() {
            for system in rotated(&[ROUNDEL, NATS], rep) {
                let start = Instant::now();
                let time_ms = match *system {
                    ROUNDEL => query(&ring, json!({"key": sensor_key(0)}), VALUES_A_DAY).await?,
                    _ => {
                        check_count(NATS, stream.read("sensor.room").await?.len(), VALUES_A_DAY)?;
                        start.elapsed().as_secs_f64() * 1e3
                    }
                };
                figures.add(DAY, system, READ, time_ms);
            }
        }
        Ok(figures.into_vec())
    })
}

fn month(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut ring, mut figures) = (Ring::of_three(context)?, Figures::default());
    add_memory(&mut figures, EMPTY, &ring)?;
    keep_history(&ring, "sensor/", 1)?;
    let batches_a_day = context.readings as usize / DAYS / SENSORS / BATCH;
    let days_of = |sensor: usize| if sensor < SENSORS { DAYS } else { 1 };
    let start = Instant::now();
    event_loop(async {
        let sensors = Sensor::all(&ring, SENSORS + 1, SENSORS + 1, BATCH).await?;
        let reports = sensors.into_iter().enumerate();
        let reports = reports.map(|(at, it)| fill_keys(vec![it], batches_a_day * days_of(at)));
        futures_util::future::try_join_all(reports).await
    })?;
    let step_ms = start.elapsed().as_millis() as u64 / STEPS + 1;
    // The buffers are written, and the compactions end.
    std::thread::sleep(Duration::from_secs(10));
    let chart = |ring: &Ring, sensor: usize, later: usize| {
        let params = json!({"key": sensor_key(sensor), "step_ms": step_ms});
        let count = batches_a_day * BATCH * days_of(sensor) + later;
        event_loop(query(ring, params, count))
    };
    for rep in context.repetitions() {
        for (system, sensor) in rotated(&[(ROUNDEL, rep % SENSORS), (ONE_DAY, SENSORS)], rep) {
            figures.add(MONTH, system, CHART, chart(&ring, *sensor, 0)?);
        }
    }
    add_memory(&mut figures, FILLED, &ring)?;
    let values = batches_a_day * BATCH * (DAYS * SENSORS + 1);
    let bytes = disk_bytes(&ring.dir().join("node-1"))?;
    figures.add(MONTH, ROUNDEL, DISK, bytes as f64 / values as f64);
    ring.kill_and_restart()?;
    ring.settle()?;
    keep_history(&ring, "sensor/", 0)?;
    let report = async {
        let mut sensors = Sensor::all(&ring, SENSORS, SENSORS, 1).await?;
        for number in 0..LATER_VALUES * SENSORS {
            sensors[number % SENSORS].once(0).await?;
        }
        Ok::<_, Fault>(())
    };
    event_loop(report)?;
    for rep in context.repetitions() {
        chart(&ring, rep % SENSORS, LATER_VALUES)?;
        std::thread::sleep(Duration::from_secs(1));
        add_memory(&mut figures, ROUNDEL, &ring)?;
    }
    Ok(figures.into_vec())
}

fn add_memory(figures: &mut Figures, system: &str, ring: &Ring) -> Result<(), Fault> {
    let usage = usage_of_all(&ring.processes)?;
    let each_mb = |bytes: f64| bytes / 1e6 / ring.processes.len() as f64;
    figures.add(MONTH, system, MEMORY, each_mb(usage.rss_bytes));
    figures.add(MONTH, system, ANONYMOUS, each_mb(usage.anon_bytes));
    Ok(())
}

/// Returns the space that is allocated to the files below a folder.
fn disk_bytes(folder: &Path) -> std::io::Result<u64> {
    let size = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry?;
        match entry.metadata()? {
            data if data.is_dir() => disk_bytes(&entry.path()),
            data => Ok(data.blocks() * 512),
        }
    };
    fs::read_dir(folder)?.map(size).sum()
}
