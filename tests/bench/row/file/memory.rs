//! Rows 36 and 42: the peak memory of the busiest node, during eight transfers at once, and on
//! boards with 128 MB that store one huge object or very many small ones.

use super::{check_count, in_parallel, put_small};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{Cluster, GARAGE, MB, MemoryLimit, REPLICAS, ROUNDEL, S3Client, require_room};
use crate::goal::Goal;
use crate::ours::Ring;
use crate::process::free_ports;
use crate::row::{Context, Row};

const TRANSFERS: u32 = 36;
const LIMITED: u32 = 42;
const TRANSFER_COUNT: usize = 8;
const LIMIT_MB: u64 = 128;
const PEAK: (&str, &str) = ("peak memory", "MB");
const HUGE_TENTH: (&str, &str) = ("huge, a tenth", "MB");
const HUGE: (&str, &str) = ("huge object", "MB");
const MANY_TENTH: (&str, &str) = ("many, a tenth", "MB");
const MANY: (&str, &str) = ("many objects", "MB");
const BOARDS_LIMITED: (&str, &str) = ("in a cgroup", "");

pub const TRANSFERS_ROW: Row = Row {
    numbers: &[TRANSFERS],
    name: "files: peak memory with eight transfers",
    run: run_transfers,
    goals: &[Goal::at_most(TRANSFERS, PEAK.0, 0.6, GARAGE)],
};

pub const LIMITED_ROW: Row = Row {
    numbers: &[LIMITED],
    name: "files: peak memory of boards that are limited to 128 MB",
    run: run_limited,
    goals: &[
        Goal::within(LIMITED, HUGE.0, LIMIT_MB as f64),
        Goal::within(LIMITED, MANY.0, LIMIT_MB as f64),
    ],
};

/// One node takes eight uploads at once, and then eight downloads. There are no repetitions,
/// because a peak over thousands of blocks varies little.
fn run_transfers(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, bytes) = (Figures::default(), context.files.transfer_mb * MB);
    require_room(context, REPLICAS * TRANSFER_COUNT as u64 * bytes)?;
    for system in [ROUNDEL, GARAGE] {
        let cluster = Cluster::start(context, system)?;
        for transfer in [S3Client::put, S3Client::get] {
            in_parallel(TRANSFER_COUNT, |number| {
                transfer(&mut cluster.client(0)?, &format!("large-{number}"), bytes)
            })?;
        }
        figures.add(TRANSFERS, system, PEAK, cluster.peak_memory_mb()?);
    }
    Ok(figures.into_vec())
}

/// Each load also runs at a tenth of its size, which shows whether memory grows with it.
fn run_limited(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (bytes, count) = (context.files.huge_mb * MB, context.files.small_objects);
    require_room(context, REPLICAS * bytes)?;
    let mut figures = Figures::default();
    for (measure, bytes) in [(HUGE_TENTH, bytes / 10), (HUGE, bytes)] {
        with_limit(context, &mut figures, |cluster, figures| {
            cluster.client(0)?.put("huge", bytes)?;
            cluster.client(1)?.get("huge", bytes)?;
            figures.add(LIMITED, ROUNDEL, measure, cluster.peak_memory_mb()?);
            Ok(())
        })?;
    }
    with_limit(context, &mut figures, |cluster, figures| {
        let steps = [
            (MANY_TENTH, "a-", count / 10),
            (MANY, "b-", count - count / 10),
        ];
        for (measure, prefix, count) in steps {
            put_small(cluster, prefix, S3Client::put, |number| number < count)?;
            check_count(cluster, prefix, count)?;
            figures.add(LIMITED, ROUNDEL, measure, cluster.peak_memory_mb()?);
        }
        Ok(())
    })?;
    Ok(figures.into_vec())
}

/// Runs `work` on a new ring whose boards each have [`LIMIT_MB`], if the machine allows that.
fn with_limit(
    context: &Context,
    figures: &mut Figures,
    work: impl FnOnce(&Cluster, &mut Figures) -> Result<(), Fault>,
) -> Result<(), Fault> {
    // Declared before the ring, so that the groups are removed after the boards have ended.
    let mut limits = Vec::new();
    let ring = Ring::start(context, &free_ports::<3>()?)?;
    for process in &ring.processes {
        match MemoryLimit::apply(process.pid(), LIMIT_MB * MB) {
            Ok(limit) => limits.push(limit),
            Err(error) => eprintln!("  memory is measured but not limited: no cgroup: {error}"),
        }
    }
    figures.add(LIMITED, ROUNDEL, BOARDS_LIMITED, limits.len() as f64);
    let cluster = Cluster::of_ring(ring)?;
    work(&cluster, figures)
}
