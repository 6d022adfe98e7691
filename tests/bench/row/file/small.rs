//! Rows 33, 34, 39 and 40: small objects. The rates of plain puts, conditional puts and a listing,
//! and the latency of small puts while a large upload runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::wait;
use serde_json::json;

use super::{SMALL_BYTES, check_count, put_small};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{Cluster, GARAGE, MB, POLL, ROUNDEL, S3Client};
use crate::goal::Goal;
use crate::measure::{key, value};
use crate::ours::call_method;
use crate::process::START_TIME_MAX;
use crate::row::{Context, Row, rotated};

const PUT: u32 = 33;
const LIST: u32 = 34;
const BESIDE: u32 = 39;
const CONDITIONAL: u32 = 40;
const PUTS: (&str, &str) = ("puts", "/s");
const LISTED: (&str, &str) = ("objects listed", "/s");
const OBJECT_P50: (&str, &str) = ("p50 of objects", "ms");
const KEY_P50: (&str, &str) = ("p50 of keys", "ms");
pub(super) const OBJECT_P99: (&str, &str) = ("p99 of objects", "ms");
pub(super) const KEY_P99: (&str, &str) = ("p99 of keys", "ms");
pub(super) const ALONE: &str = "roundel alone";
const PLAIN: &str = "roundel plain";
/// Unmeasured load at the start.
const WARM_UP: Duration = Duration::from_secs(1);

pub const PUTS_ROW: Row = Row {
    numbers: &[PUT, CONDITIONAL],
    name: "files: plain and conditional puts of 1 kB, 16 clients",
    run: run_puts,
    goals: &[
        Goal::at_least(PUT, PUTS.0, 2.0, GARAGE).when_quiet(),
        Goal::at_least(CONDITIONAL, PUTS.0, 0.2, PLAIN).when_quiet(),
    ],
};

pub const LIST_ROW: Row = Row {
    numbers: &[LIST],
    name: "files: a listing of many objects",
    run: run_list,
    goals: &[Goal::at_least(LIST, LISTED.0, 1.0, GARAGE).when_quiet()],
};

pub const BESIDE_ROW: Row = Row {
    numbers: &[BESIDE],
    name: "files: small puts beside an upload, one client",
    run: run_beside,
    goals: &[
        Goal::at_most(BESIDE, OBJECT_P99.0, 4.0, ALONE).when_quiet(),
        Goal::at_most(BESIDE, KEY_P99.0, 4.0, ALONE).when_quiet(),
    ],
};

fn run_puts(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, GARAGE], rep) {
            let cluster = Cluster::start(context, system)?;
            let rate = |prefix, put, time| -> Result<f64, Fault> {
                let start = Instant::now();
                let count = put_small(&cluster, prefix, put, |_| start.elapsed() < time)?;
                Ok(count as f64 / start.elapsed().as_secs_f64())
            };
            rate("warm-", S3Client::put, WARM_UP)?;
            let plain = rate("plain-", S3Client::put, context.time)?;
            figures.add(PUT, system, PUTS, plain);
            // Garage has no conditional writes.
            if *system == ROUNDEL {
                let mut attempts = 0;
                let once_voters_are_ready = || {
                    attempts += 1;
                    cluster.client(0)?.put_new(&format!("try-{attempts}"), 1)
                };
                wait::poll(START_TIME_MAX, POLL, once_voters_are_ready)?;
                let conditional = rate("new-", S3Client::put_new, context.time)?;
                figures.add(CONDITIONAL, ROUNDEL, PUTS, conditional);
                figures.add(CONDITIONAL, PLAIN, PUTS, plain);
            }
        }
    }
    Ok(figures.into_vec())
}

/// Both systems are filled once and then listed in turn, since filling takes far longer.
fn run_list(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, count) = (Figures::default(), context.files.listed_objects);
    let mut clusters = Vec::new();
    for system in [ROUNDEL, GARAGE] {
        let cluster = Cluster::start(context, system)?;
        put_small(&cluster, "list-", S3Client::put, |number| number < count)?;
        check_count(&cluster, "list-", count)?;
        clusters.push((system, cluster));
    }
    for rep in context.repetitions() {
        for (system, cluster) in rotated(&clusters, rep) {
            let start = Instant::now();
            check_count(cluster, "list-", count)?;
            let rate = count as f64 / start.elapsed().as_secs_f64();
            figures.add(LIST, system, LISTED, rate);
        }
    }
    Ok(figures.into_vec())
}

fn run_beside(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for names in rotated(&[(ROUNDEL, ALONE), (GARAGE, "garage alone")], rep) {
            let cluster = Cluster::start(context, names.0)?;
            measure_beside(context, &cluster, BESIDE, *names, &mut figures)?;
        }
    }
    Ok(figures.into_vec())
}

/// Adds the latencies beside an upload to the figures of `system`, and those at rest to `alone`.
pub(super) fn measure_beside(
    context: &Context,
    cluster: &Cluster,
    row: u32,
    names: (&str, &str),
    figures: &mut Figures,
) -> Result<(), Fault> {
    let upload = |is_done: &AtomicBool| upload_until(context, cluster, is_done);
    measure_during(context, cluster, row, names, figures, upload)
}

/// Like [`measure_beside`], with any load that runs until its flag is set.
pub(super) fn measure_during(
    context: &Context,
    cluster: &Cluster,
    row: u32,
    (system, alone): (&str, &str),
    figures: &mut Figures,
    load: impl FnOnce(&AtomicBool) -> Result<(), Fault> + Send,
) -> Result<(), Fault> {
    let has_keys = system == ROUNDEL;
    let without = latencies(cluster, "alone-", has_keys, context.time)?;
    let is_done = AtomicBool::new(false);
    let beside = thread::scope(|scope| {
        let load = scope.spawn(|| load(&is_done));
        let beside = latencies(cluster, "beside-", has_keys, context.time);
        is_done.store(true, Ordering::Relaxed);
        load.join().expect("a client does not panic").and(beside)
    })?;
    for (name, latencies) in [(system, beside), (alone, without)] {
        let measures = [(OBJECT_P50, OBJECT_P99), (KEY_P50, KEY_P99)];
        for ((p50, p99), times) in measures.into_iter().zip(latencies) {
            if !times.is_empty() {
                let (median, slow) = wait::median_and_p99(times);
                figures.add(row, name, p50, median.as_secs_f64() * 1e3);
                figures.add(row, name, p99, slow.as_secs_f64() * 1e3);
            }
        }
    }
    Ok(())
}

fn upload_until(context: &Context, cluster: &Cluster, is_done: &AtomicBool) -> Result<(), Fault> {
    let mut client = cluster.client(0)?;
    for number in (0_u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        client.put(&format!("large-{number}"), context.files.object_mb * MB)?;
    }
    Ok(())
}

/// Puts small objects and, if the system has them, keys in turn. Returns the latencies of each.
pub(super) fn latencies(
    cluster: &Cluster,
    prefix: &str,
    has_keys: bool,
    time: Duration,
) -> Result<[Vec<Duration>; 2], Fault> {
    let (mut objects, mut keys) = (Vec::new(), Vec::new());
    let (mut client, end) = (cluster.client(0)?, Instant::now() + time);
    for number in (0..).take_while(|_| Instant::now() < end) {
        let start = Instant::now();
        client.put(&format!("{prefix}{number}"), SMALL_BYTES)?;
        objects.push(start.elapsed());
        if has_keys {
            let params = json!({"key": key(number), "value": value(number as u64)});
            let start = Instant::now();
            call_method(cluster.addresses[0], "put", &params)?;
            keys.push(start.elapsed());
        }
    }
    Ok([objects, keys])
}
