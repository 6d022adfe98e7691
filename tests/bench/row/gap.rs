//! Row 16: quorum puts through two boards of three while the third is killed with SIGKILL. Measures
//! the number of failed puts and the longest time without an acknowledgement.
//!
//! Both survivors must sync each put, and they share a disk. So its slowest sync is measured too.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring;
use roundel_test_support::lab::writer::Load;

use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::lan::{FORM_TIME_MAX, Storage, catch_panic, form_ring, keyed_lab};
use crate::row::{Context, Row};

const NUMBER: u32 = 16;
const BOARDS: usize = 3;
const GAP: (&str, &str) = ("longest gap between acknowledged puts", "ms");
const SYNC: (&str, &str) = ("slowest sync of the disk meanwhile", "ms");
const FAILED: (&str, &str) = ("failed puts", "");
/// Duration of the load before and after the kill. The other boards detect the failure within
/// `AFTER`.
const BEFORE: Duration = Duration::from_secs(1);
const AFTER: Duration = Duration::from_secs(5);
const SYNC_INTERVAL: Duration = Duration::from_millis(20);

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "quorum puts across any one kill -9",
    run,
    goals: &[
        Goal::within(NUMBER, FAILED.0, 0.0),
        Goal::within(NUMBER, GAP.0, 100.0).when_quiet(),
    ],
};

/// Each repetition kills every board of the ring once, and yields the longest gap. Failed puts are
/// summed over the whole row, because a median would hide them.
fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    let mut failed = 0;
    for _ in context.repetitions() {
        let (mut gap_max, mut sync_max) = (Duration::ZERO, Duration::ZERO);
        catch_panic(|| {
            let lab = keyed_lab(context, "gap", BOARDS, Storage::Disk);
            let mut nodes = form_ring(&lab, BOARDS);
            for victim in 0..BOARDS {
                let survivors = (0..BOARDS).filter(|board| *board != victim);
                let survivors = survivors.map(|board| &nodes[board]);
                let load = Load::start(&format!("killing {victim}"), survivors);
                sync_max = sync_max.max(slowest_sync(lab.directory(), BEFORE)?);
                nodes[victim].kill();
                sync_max = sync_max.max(slowest_sync(lab.directory(), AFTER)?);
                let outcome = load.stop();
                failed += outcome.refused.values().sum::<usize>();
                gap_max = gap_max.max(outcome.gap_max);
                nodes[victim] = Node::start(&lab, victim);
                ring::wait_for_ring(&nodes, FORM_TIME_MAX);
                ring::wait_until_settled(&nodes);
            }
            Ok(())
        })?;
        figures.add(NUMBER, "roundel", GAP, gap_max.as_secs_f64() * 1e3);
        figures.add(NUMBER, "roundel", SYNC, sync_max.as_secs_f64() * 1e3);
    }
    figures.add(NUMBER, "roundel", FAILED, failed as f64);
    Ok(figures.into_vec())
}

/// Syncs a few bytes again and again for this long, and returns the time of the slowest sync.
fn slowest_sync(directory: &Path, time: Duration) -> io::Result<Duration> {
    let mut file = File::create(directory.join("probe"))?;
    let (end, mut slowest) = (Instant::now() + time, Duration::ZERO);
    while Instant::now() < end {
        let start = Instant::now();
        file.write_all(b"probe")?;
        file.sync_data()?;
        slowest = slowest.max(start.elapsed());
        thread::sleep(SYNC_INTERVAL);
    }
    Ok(slowest)
}
