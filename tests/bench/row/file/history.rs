//! Rows 63 to 66: buckets with history. Their rates, the undo of an attack, and a pass.

use std::fs::{self, File};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use nix::fcntl::{FallocateFlags, fallocate};
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait;
use serde_json::{Value, json};

use super::{CLIENTS, SMALL_BYTES, check_count, in_parallel, put_small};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{BUCKET, Cluster, Disk, MB, POLL, REPLICAS, ROUNDEL, S3Client, status_field};
use crate::goal::Goal;
use crate::ours::{Ring, call_method};
use crate::process::free_ports;
use crate::row::{Context, Row, rotated};

const WRITE: u32 = 63;
const READ: u32 = 64;
const ATTACK: u32 = 65;
const PASS: u32 = 66;
const PLAIN: &str = "roundel without history";
const PREVIOUS: &str = "previous";
const PUTS: (&str, &str) = ("puts of 1 kB", "/s");
const UPLOAD: (&str, &str) = ("upload", "MB/s");
const GETS: (&str, &str) = ("gets", "/s");
const LISTINGS: (&str, &str) = ("listings", "/s");
const UNDO_TIME: (&str, &str) = ("time of the undo", "s");
const FIRST_TIME: (&str, &str) = ("time of the first pass", "s");
const PASS_TIME: (&str, &str) = ("time of a later pass", "s");
const PASS_MEMORY: (&str, &str) = ("memory of a later pass", "MiB");

/// The names that are read, and the versions of each.
const NAMES: u64 = 20;
const VERSIONS: u64 = 1_000;
/// The files that are attacked, and their size.
const FILES: u64 = 10_000;
const FILE_BYTES: u64 = 8_000;
/// Leaves room for both versions of those files and some junk, beside the reserves.
const FREE_BYTES: u64 = 1_800 * MB;
const TIME_MAX: Duration = Duration::from_secs(600);

pub const RATES_ROW: Row = Row {
    numbers: &[WRITE, READ],
    name: "history: puts, and reads of names with 1,000 versions",
    run: run_rates,
    goals: &[
        Goal::at_least(WRITE, PUTS.0, 0.7, PLAIN).when_quiet(),
        Goal::at_least(WRITE, UPLOAD.0, 0.95, PLAIN).when_quiet(),
        Goal::at_least(WRITE, PUTS.0, 0.9, PREVIOUS)
            .for_system(PLAIN)
            .when_quiet(),
        Goal::at_least(READ, GETS.0, 0.9, PREVIOUS).when_quiet(),
        Goal::at_least(READ, LISTINGS.0, 0.9, PREVIOUS).when_quiet(),
    ],
};

pub const ATTACK_ROW: Row = Row {
    numbers: &[ATTACK],
    name: "history: 10,000 files are overwritten, and the ring is filled",
    run: |context| isolated(|| run_attack(context)),
    goals: &[Goal::within(ATTACK, UNDO_TIME.0, 120.0).when_quiet()],
};

pub const PASS_ROW: Row = Row {
    numbers: &[PASS],
    name: "history: a pass over many files",
    run: run_pass,
    goals: &[
        Goal::within(PASS, FIRST_TIME.0, 60.0).when_quiet(),
        Goal::within(PASS, PASS_TIME.0, 60.0).when_quiet(),
        Goal::within(PASS, PASS_MEMORY.0, 8.0),
    ],
};

/// Switches history on, or asks for a pass. Waits for that pass, and returns the bucket's state.
fn pass(cluster: &Cluster) -> Result<Value, Fault> {
    let (board, keep) = (
        cluster.addresses[0],
        json!({"bucket": BUCKET, "keep_s": 86_400}),
    );
    call_method(board, "set_history", &keep)?;
    wait::poll(TIME_MAX, POLL, || {
        let state = call_method(board, "get_history", &json!({}))?["buckets"][0].take();
        match state["counting"] == false && state["error"].is_null() {
            true => Ok(state),
            false => Err(Fault::new(format!("the pass has not ended: {state}"))),
        }
    })
}

/// Runs [`CLIENTS`] clients, which take the numbers from 0 until `goes_on` refuses one. Returns the
/// rate.
fn load(
    cluster: &Cluster,
    goes_on: impl Fn(u64, Duration) -> bool + Sync,
    request: impl Fn(&mut S3Client, u64) -> Result<(), Fault> + Sync,
) -> Result<f64, Fault> {
    let (next, start) = (AtomicU64::new(0), Instant::now());
    in_parallel(CLIENTS, |index| {
        let (mut client, numbers) = (cluster.client(index)?, || {
            next.fetch_add(1, Ordering::Relaxed)
        });
        let mut numbers =
            std::iter::repeat_with(numbers).take_while(|it| goes_on(*it, start.elapsed()));
        numbers.try_for_each(|number| request(&mut client, number))
    })?;
    Ok((next.into_inner() - CLIENTS as u64) as f64 / start.elapsed().as_secs_f64())
}

fn run_rates(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut programs = vec![
        (ROUNDEL, context.binary.clone()),
        (PLAIN, context.binary.clone()),
    ];
    if let Some(previous) = &context.files.previous_binary {
        programs.push((PREVIOUS, previous.canonicalize()?));
    }
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for (system, program) in rotated(&programs, rep) {
            let ring = Ring::start_program(context, program, &free_ports::<3>()?, "")?;
            let cluster = &match *system {
                ROUNDEL => Cluster::of_ring(ring)?,
                _ => Cluster::without_trash(ring)?,
            };
            let (name, in_time) = (
                |it| format!("old-{}", it % NAMES),
                |_, time| time < context.time,
            );
            load(
                cluster,
                |it, _| it < NAMES * VERSIONS,
                |client, it| client.put(&name(it), SMALL_BYTES),
            )?;
            let gets = load(cluster, in_time, |client, it| {
                client.get(&name(it), SMALL_BYTES)
            })?;
            check_count(cluster, "old-", NAMES)?;
            let listings = load(cluster, in_time, |client, _| client.count("old-").map(drop))?;
            let (start, megabytes) = (Instant::now(), context.files.object_mb);
            cluster.client(0)?.put("large", megabytes * MB)?;
            figures.add(
                WRITE,
                system,
                UPLOAD,
                megabytes as f64 / start.elapsed().as_secs_f64(),
            );
            let puts = load(cluster, in_time, |client, it| {
                client.put(&format!("new-{it}"), SMALL_BYTES)
            })?;
            figures.add(WRITE, system, PUTS, puts);
            figures.add(READ, system, GETS, gets);
            figures.add(READ, system, LISTINGS, listings);
        }
    }
    Ok(figures.into_vec())
}

fn small_disk(context: &Context) -> Result<Disk, Fault> {
    let disk = Disk::new(context)?;
    let stats = nix::sys::statvfs::statvfs(&disk.path())?;
    let length = stats.blocks_available() * stats.fragment_size() - FREE_BYTES;
    fallocate(
        File::create(disk.path().join("ballast"))?,
        FallocateFlags::empty(),
        0,
        length as i64,
    )?;
    Ok(disk)
}

/// Fails unless there is a warning, and the undo restores every file.
fn run_attack(context: &Context) -> Result<Vec<Figure>, Fault> {
    let disks: Vec<Disk> = (0..REPLICAS)
        .map(|_| small_disk(context))
        .collect::<Result<_, _>>()?;
    let cluster = &Cluster::start_on(context, ROUNDEL, &disks)?;
    let (name, all) = (|it| format!("file-{it}"), |it, _| it < FILES);
    pass(cluster)?;
    for bytes in [FILE_BYTES, FILE_BYTES + 16] {
        load(cluster, all, |client, it| client.put(&name(it), bytes))?;
        std::thread::sleep(POLL);
    }
    for bytes in [20 * MB, MB / 10, SMALL_BYTES] {
        let put = |it| cluster.client(0)?.put(&format!("junk-{bytes}-{it}"), bytes);
        match (0..FILES).find_map(|it| put(it).err()) {
            Some(refusal) if refusal.to_string().contains(" 507 ") => {}
            other => return Err(Fault::new(format!("the ring does not fill: {other:?}"))),
        }
    }
    let time_ms = pass(cluster)?["warning"]["time_ms"].as_u64();
    let time_ms = time_ms.ok_or_else(|| Fault::new("there is no warning"))?;
    let (start, mut params) = (Instant::now(), json!({"bucket": BUCKET, "as_of": time_ms}));
    for _ in 0..FILES {
        params["after"] =
            call_method(cluster.addresses[0], "undo_objects", &params)?["next"].take();
        if params["after"].is_null() {
            break;
        }
    }
    let mut figures = Figures::default();
    figures.add(ATTACK, ROUNDEL, UNDO_TIME, start.elapsed().as_secs_f64());
    load(cluster, all, |client, it| client.get(&name(it), FILE_BYTES))?;
    Ok(figures.into_vec())
}

/// The first pass logs every file. A later one only reads.
fn run_pass(context: &Context) -> Result<Vec<Figure>, Fault> {
    let ring = Ring::start(context, &free_ports::<3>()?)?;
    let (cluster, mut figures) = (Cluster::without_trash(ring)?, Figures::default());
    put_small(&cluster, "file-", S3Client::put, |it| {
        it < context.files.small_objects
    })?;
    let process = Path::new("/proc").join(cluster.processes()[0].pid().to_string());
    let peak_mib = || status_field(&process.join("status"), "VmHWM:").unwrap_or(0) as f64 / 1_024.0;
    for measure in [FIRST_TIME, PASS_TIME] {
        // This resets the peak to the present size.
        fs::write(process.join("clear_refs"), "5")?;
        let (start, before_mib) = (Instant::now(), peak_mib());
        pass(&cluster)?;
        figures.add(PASS, ROUNDEL, measure, start.elapsed().as_secs_f64());
        if measure == PASS_TIME {
            figures.add(PASS, ROUNDEL, PASS_MEMORY, peak_mib() - before_mib);
        }
    }
    Ok(figures.into_vec())
}
