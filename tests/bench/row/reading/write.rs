//! Row 82: puts with a history, compared with those without.
//! Row 83: the bytes that twenty sensors write with a buffer, compared with plain puts.

use std::time::Duration;

use futures_util::future::try_join_all;
use roundel::cli::bench::load::Operation;
use roundel::cli::bench::workload::{Mix, Task};

use super::{ROUNDEL, SENSORS, Sensor, keep_history};
use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{clients, measure_load};
use crate::ours::Ring;
use crate::process::usage_of_all;
use crate::row::{Context, Row, rotated};

const PUTS: u32 = 82;
const BUFFERED: u32 = 83;
const CLIENTS: usize = 64;
const BUFFER_S: u64 = 60;
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Three times the buffer.
const OBSERVED: Duration = Duration::from_secs(3 * BUFFER_S);

const PLAIN: &str = "without history";
const DURABLE: &str = "without a buffer";

const MANY_KEYS: (&str, &str) = ("puts on 10,240 keys", "/s");
const FEW_KEYS: (&str, &str) = ("puts of 20 sensors", "/s");
const MANY_KEYS_CPU: (&str, &str) = ("CPU of 1,000 puts on 10,240 keys", "s");
const FEW_KEYS_CPU: (&str, &str) = ("CPU of 1,000 puts of 20 sensors", "s");
const DISK: (&str, &str) = ("disk writes of a reading", "B");

pub const PUTS_ROW: Row = Row {
    numbers: &[PUTS],
    name: "puts with a history",
    run: puts,
    goals: &[
        Goal::at_least(PUTS, MANY_KEYS.0, 0.9, PLAIN).when_quiet(),
        Goal::at_least(PUTS, FEW_KEYS.0, 0.9, PLAIN).when_quiet(),
    ],
};

pub const BUFFERED_ROW: Row = Row {
    numbers: &[BUFFERED],
    name: "disk writes of 240 readings a minute, buffered for 60 s",
    run: buffered,
    goals: &[
        Goal::at_most(BUFFERED, DISK.0, 0.1, PLAIN),
        Goal::compare(BUFFERED, DISK.0, PLAIN).for_system(DURABLE),
    ],
};

/// Starts a ring with a history of `prefix`. A plain ring has one of an unused prefix, so that both
/// have the same store format.
fn start(context: &Context, system: &str, prefix: &str, buffer_s: u64) -> Result<Ring, Fault> {
    let ring = Ring::of_three(context)?;
    let prefix = if system == PLAIN { "unused/" } else { prefix };
    keep_history(&ring, prefix, buffer_s)?;
    Ok(ring)
}

fn puts(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, PLAIN], rep) {
            let ring = start(context, system, "bench/", 0)?;
            let clients = clients(&ring.addresses, CLIENTS, Task::Random(Mix::Put), None);
            let (_, many) = event_loop(measure_load(context, clients, &ring.processes))?;
            figures.add(PUTS, system, MANY_KEYS, many.per_second);
            figures.add(PUTS, system, MANY_KEYS_CPU, many.cpu_s_per_1000);
            drop(ring);
            let ring = start(context, system, "sensor/", 0)?;
            let (_, few) = event_loop(async {
                let sensors = Sensor::all(&ring, SENSORS, SENSORS, 1).await?;
                measure_load(context, sensors, &ring.processes).await
            })?;
            figures.add(PUTS, system, FEW_KEYS, few.per_second);
            figures.add(PUTS, system, FEW_KEYS_CPU, few.cpu_s_per_1000);
        }
    }
    Ok(figures.into_vec())
}

/// Observes the three rings at the same time, and only once, because that takes minutes.
fn buffered(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut rings = Vec::new();
    for (system, buffer_s) in [(ROUNDEL, BUFFER_S), (DURABLE, 0), (PLAIN, 0)] {
        rings.push((system, start(context, system, "sensor/", buffer_s)?));
    }
    let written = event_loop(try_join_all(rings.iter().map(|it| written_bytes(&it.1))))?;
    let mut figures = Figures::default();
    for ((system, _), bytes) in rings.iter().zip(written) {
        figures.add(BUFFERED, system, DISK, bytes);
    }
    Ok(figures.into_vec())
}

/// Returns the bytes that all boards write for a reading. The first round of reports is left out,
/// so that the observed time has three flushes.
async fn written_bytes(ring: &Ring) -> Result<f64, Fault> {
    let mut sensors = Sensor::all(ring, SENSORS, SENSORS, 1).await?;
    let mut ticks = tokio::time::interval(REPORT_INTERVAL / SENSORS as u32);
    let rounds = OBSERVED.as_secs() / REPORT_INTERVAL.as_secs();
    let mut totals = Vec::new();
    for _ in 0..=rounds {
        for sensor in &mut sensors {
            ticks.tick().await;
            sensor.once(0).await?;
        }
        totals.push(usage_of_all(&ring.processes)?.written_bytes);
    }
    Ok((totals[totals.len() - 1] - totals[0]) / (rounds as f64 * SENSORS as f64))
}
