//! Rows 37, 38 and 41: the bytes that files cost. Disk writes for each byte stored, the room that a
//! delete returns, and the traffic to a board that was removed and returns.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;

use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{
    Cluster, GARAGE, MB, POLL, REPLICAS, REPLICATION_TIME_MAX, ROUNDEL, S3Client, create_bucket,
    disk_bytes, fill, make_key, status_field,
};
use crate::goal::Goal;
use crate::lan::{Storage, catch_panic, form_ring, keyed_lab};
use crate::ours::Ring;
use crate::process::{free_ports, usage, usage_of_all};
use crate::row::{Context, Row, rotated};

const WRITES: u32 = 37;
const ROOM: u32 = 38;
const RETURN: u32 = 41;
const WRITTEN: (&str, &str) = ("written per byte", "B");
const KEPT: (&str, &str) = ("room not back", "%");
const FREED_AFTER: (&str, &str) = ("95 % back after", "s");
const RECEIVED: (&str, &str) = ("received per changed byte", "B");
const PLAIN: &str = "plain files";
/// The size of each plain file: that of a block.
const PLAIN_FILE_BYTES: u64 = 512 * 1_024;
/// Time for the writes and messages that follow the last block.
const AFTERMATH: Duration = Duration::from_secs(2);

pub const WRITES_ROW: Row = Row {
    numbers: &[WRITES],
    name: "files: bytes written for each byte and replica",
    run: run_writes,
    goals: &[Goal::at_most(WRITES, WRITTEN.0, 1.1, PLAIN)],
};

pub const ROOM_ROW: Row = Row {
    numbers: &[ROOM],
    name: "files: room that is back 1.2 tombstone ages after a delete",
    run: run_room,
    goals: &[Goal::within(ROOM, KEPT.0, 5.0)],
};

pub const RETURN_ROW: Row = Row {
    numbers: &[RETURN],
    name: "files: bytes sent to a removed board that returns",
    run: |context| catch_panic(|| run_return(context)),
    goals: &[Goal::within(RETURN, RECEIVED.0, 1.1)],
};

fn run_writes(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, bytes) = (Figures::default(), context.files.object_mb * MB);
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, GARAGE, PLAIN], rep) {
            let written = match *system {
                PLAIN => write_plain_files(context.temp_dir("plain-")?.path(), bytes)?,
                _ => {
                    let cluster = Cluster::start(context, system)?;
                    let before = usage_of_all(cluster.processes())?.written_bytes;
                    store(&cluster, bytes)?;
                    (usage_of_all(cluster.processes())?.written_bytes - before) / REPLICAS as f64
                }
            };
            figures.add(WRITES, system, WRITTEN, written / bytes as f64);
        }
    }
    Ok(figures.into_vec())
}

/// Uploads the object `large`, and waits until all nodes have stored it.
fn store(cluster: &Cluster, bytes: u64) -> Result<(), Fault> {
    let empty = cluster.disk_bytes();
    cluster.client(0)?.put("large", bytes)?;
    cluster.wait_for_replicas(&empty, bytes)?;
    thread::sleep(AFTERMATH);
    Ok(())
}

/// Stores `bytes` in synced files, and returns the bytes that this wrote to the disk.
fn write_plain_files(directory: &Path, bytes: u64) -> Result<f64, Fault> {
    let before = usage(std::process::id())?.written_bytes;
    for offset in (0..bytes).step_by(PLAIN_FILE_BYTES as usize) {
        let name = offset.to_string();
        let mut file = File::create(directory.join(&name))?;
        let length = PLAIN_FILE_BYTES.min(bytes - offset);
        fill(&name, length, |piece| Ok(file.write_all(piece)?))?;
        file.sync_data()?;
        File::open(directory)?.sync_all()?;
    }
    Ok(usage(std::process::id())?.written_bytes - before)
}

/// There are no repetitions, because the row waits for a timer of many minutes.
fn run_room(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, bytes) = (Figures::default(), context.files.object_mb * MB);
    let age = Duration::from_secs(context.files.tombstone_age_s);
    let settings = format!("tombstone_age_s = {}\n", age.as_secs());
    let ring = Ring::start_program(context, &context.binary, &free_ports::<3>()?, &settings)?;
    let cluster = Cluster::without_trash(ring)?;
    let used = || cluster.disk_bytes().iter().sum::<u64>() as f64;
    let empty = used();
    store(&cluster, bytes)?;
    let full = used();
    cluster.client(0)?.delete("large")?;
    let (start, mut kept_percent) = (Instant::now(), 100.0);
    while start.elapsed() < 3 * age {
        let percent = (used() - empty).max(0.0) / (full - empty) * 100.0;
        if start.elapsed() <= age.mul_f64(1.2) {
            kept_percent = percent;
        }
        if percent <= 5.0 {
            figures.add(ROOM, ROUNDEL, FREED_AFTER, start.elapsed().as_secs_f64());
            break;
        }
        thread::sleep(POLL);
    }
    figures.add(ROOM, ROUNDEL, KEPT, kept_percent);
    Ok(figures.into_vec())
}

/// The ring stores a large object, removes a killed board, and stores a quarter as much again. The
/// figure counts all that the board's interface receives, with records and packet headers.
fn run_return(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (old_bytes, new_bytes) = (
        context.files.object_mb * MB,
        context.files.object_mb * MB / 4,
    );
    let lab = keyed_lab(context, "file-return", 3, Storage::Disk);
    for board in 1..=3 {
        let path = lab.directory().join(format!("n{board}.toml"));
        fs::write(path, "grace_time_s = 6\n")?;
    }
    let mut nodes = form_ring(&lab, 3);
    let (first, host) = (nodes[0].endpoint(), lab.board(0).agent());
    let credentials = host.run(move || {
        let credentials = make_key(first)?;
        create_bucket(&[first], &credentials).map(|()| credentials)
    })?;
    let put = |key: &'static str, bytes| {
        let credentials = credentials.clone();
        host.run(move || S3Client::connect(first, &credentials)?.put(key, bytes))
    };
    put("old", old_bytes)?;
    wait_until_replicated(&lab, &nodes, old_bytes);

    nodes[2].kill();
    wait::until_true("the board is removed", 2 * ring::SETTLE_TIMEOUT, || {
        let has_two = |node: &Node| node.members().is_ok_and(|members| members.len() == 2);
        nodes[..2].iter().all(has_two)
    });
    put("new", new_bytes)?;
    let received = || {
        let read = || status_field(&PathBuf::from("/proc/thread-self/net/dev"), "eth0:");
        let bytes = lab.board(2).agent().run(read);
        bytes.ok_or_else(|| Fault::new("the board's host has no eth0"))
    };
    let before = received()?;
    nodes[2] = Node::start(&lab, 2);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    ring::wait_until_settled(&nodes);
    wait_until_replicated(&lab, &nodes, old_bytes + new_bytes);

    let mut figures = Figures::default();
    let share = (received()? - before) as f64 / new_bytes as f64;
    figures.add(RETURN, ROUNDEL, RECEIVED, share);
    Ok(figures.into_vec())
}

/// Waits until the last board has `bytes` in blocks, and reports that no replica is missing.
fn wait_until_replicated(lab: &Lab, nodes: &[Node], bytes: u64) {
    let blocks = lab.directory().join("data3/store/large");
    let replicated = wait::poll(REPLICATION_TIME_MAX, POLL, || {
        let state = nodes[2].call("get_file_state", json!({}));
        let is_whole = (state.as_ref()).is_ok_and(|state| state["under_replicated_bytes"] == 0);
        // A short last block is in the database.
        let has_blocks = disk_bytes(&blocks) + PLAIN_FILE_BYTES / 8 >= bytes;
        (is_whole && has_blocks).then_some(()).ok_or(state)
    });
    replicated.expect("every board gets its replicas");
    thread::sleep(AFTERMATH);
}
