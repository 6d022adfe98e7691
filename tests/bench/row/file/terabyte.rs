//! Row 62: a ring of two with the records of terabytes of files, and with a tenth of them.
//!
//! The records are written straight into the stopped boards' stores. Each block has four bytes of
//! content, which makes its record as large as that of a full block. Each size is measured once.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use roundel::base::id::Id;
use roundel::base::item::{Item, Key, Record, Value};
use roundel::base::object::{
    BLOCK_BYTES, BucketName, Content, Extent, Object, ObjectName, Part, Stored, key,
};
use roundel::base::store::{Batch, Change, StoreId};
use roundel::base::version::{Stamp, Version};
use roundel::runtime::store::{Options, Store, StoreReply};
use roundel_test_support::wait;
use serde_json::json;

use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{BUCKET, Cluster, MB, POLL, ROUNDEL, require_room};
use crate::goal::Goal;
use crate::ours::{Ring, call_method, wait_for_durable_put};
use crate::process::free_ports;
use crate::row::growth::{run_command, timed};
use crate::row::{Context, Row};

const NUMBER: u32 = 62;
const START: (&str, &str) = ("restart until the first durable put", "s");
const STATUS: (&str, &str) = ("time of `status`", "s");
const LIST: (&str, &str) = ("time to list 1,000 files", "s");
const KEPT: (&str, &str) = ("garbage left by one cycle", "%");
const CYCLE: (&str, &str) = ("restart until it is freed", "s");
const REPAIR: (&str, &str) = ("time to repair one block", "s");
const MEMORY: (&str, &str) = ("peak memory of a board", "MB");
const TENTH: &str = "a tenth of the blocks";

/// The blocks of a photo.
const BLOCKS_PER_FILE: u64 = 4;
const CONTENT: &[u8] = b"four";
/// One in this many extents has no record.
const GARBAGE_INTERVAL: u64 = 20;
const BATCH_ITEMS: usize = 20_000;
/// Timeout of each step but the cycle.
const TIME_MAX: Duration = Duration::from_secs(600);
/// Timeout of the cycle, which reads every record and can take ten minutes.
const CYCLE_TIME_MAX: Duration = Duration::from_secs(1_800);
/// A cycle has ended if nothing was freed for this long. The next one frees nothing for 30 s.
const QUIET_TIME: Duration = Duration::from_secs(3);

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "files: the records of terabytes",
    run,
    goals: &[
        Goal::at_most(NUMBER, START.0, 11.0, TENTH).when_quiet(),
        Goal::at_most(NUMBER, STATUS.0, 11.0, TENTH).when_quiet(),
        Goal::at_most(NUMBER, LIST.0, 11.0, TENTH).when_quiet(),
        Goal::at_most(NUMBER, CYCLE.0, 11.0, TENTH).when_quiet(),
        Goal::within(NUMBER, KEPT.0, 5.0),
        Goal::within(NUMBER, REPAIR.0, 5.0).when_quiet(),
        Goal::within(NUMBER, MEMORY.0, 100.0),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, blocks) = (Figures::default(), context.files.blocks);
    require_room(context, 400 * blocks)?;
    for (name, blocks) in [(TENTH, blocks / 10), (ROUNDEL, blocks)] {
        let mut add = |measure: (&str, &str), sample: f64| {
            eprintln!(
                "  {blocks} blocks: {}: {sample:.2} {}",
                measure.0, measure.1
            );
            figures.add(NUMBER, name, measure, sample);
        };
        measure(context, blocks / BLOCKS_PER_FILE, &mut add)
            .map_err(|fault| fault.context(format!("{blocks} blocks")))?;
    }
    Ok(figures.into_vec())
}

fn measure(
    context: &Context,
    extents: u64,
    add: &mut dyn FnMut((&str, &str), f64),
) -> Result<(), Fault> {
    let (ports, settings) = (free_ports::<2>()?, "tombstone_age_s = 30\n");
    let ring = Ring::start_program(context, &context.binary, &ports, settings)?;
    let mut cluster = Cluster::without_trash(ring)?;
    cluster.client(0)?.put("real", MB / 2)?;
    let ring = cluster.ring()?;
    ring.processes.clear();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let version = Version {
        stamp: Stamp::new(now.as_millis() as u64, 0),
        node: Id::of(b"bench"),
    };
    let stores = [1, 2].map(|node| ring.dir().join(format!("node-{node}/store")));
    super::in_parallel(2, |node| fill(&stores[node], extents, version))?;

    ring.spawn_nodes()?;
    wait::poll(TIME_MAX, POLL, || wait_for_durable_put(ring.addresses[0]))?;
    let age = |ring: &Ring| ring.processes[0].age().as_secs_f64();
    add(START, age(ring));
    ring.settle()?;
    let (full, output) = (stored_bytes(ring)?, ring.dir().join("output"));
    add(
        STATUS,
        timed(|| run_command(context, ring, "status", None, &output))?,
    );
    add(LIST, timed(|| super::check_count(&cluster, "0001-", 950))?);

    let ring = cluster.ring()?;
    let garbage = extents.div_ceil(GARBAGE_INTERVAL) * BLOCKS_PER_FILE * CONTENT.len() as u64;
    let freed = full.saturating_sub(wait_for_cycle(ring, full)?);
    add(CYCLE, age(ring) - QUIET_TIME.as_secs_f64());
    add(KEPT, 100.0 - 100.0 * freed as f64 / garbage as f64);
    add(REPAIR, timed(|| repair_block(&cluster, &stores[1]))?);
    add(MEMORY, cluster.peak_memory_mb()?);
    Ok(())
}

/// Stores the blocks of this many extents, and a file for most of them.
fn fill(path: &Path, extents: u64, version: Version) -> Result<(), Fault> {
    let bucket = BucketName::new(BUCKET)?;
    let extent = |number: u128| Extent((u128::MAX / u128::from(extents) * number).to_be_bytes());
    let file = |number: u64| {
        let name = format!("{:04}-{number:08}.jpg", number / 1_000);
        let name = ObjectName::new(bucket.clone(), &name).expect("the name is valid");
        let part = Part {
            extent: extent(number.into()),
            size: BLOCKS_PER_FILE * BLOCK_BYTES as u64,
        };
        let object = Object {
            time_ms: version.stamp.wall_ms(),
            md5: *Id::of(&part.extent.0)
                .as_bytes()
                .first_chunk()
                .expect("32 bytes"),
            upload: None,
            metadata: vec![("content-type".into(), "image/jpeg".into())],
            checksum: None,
            content: Content::Parts(vec![part]),
        };
        (key::object(&name), object.to_value())
    };
    let block = |number: u64| {
        let (of, position) = (number / BLOCKS_PER_FILE, number % BLOCKS_PER_FILE);
        let key = key::block(extent(of.into()), position as u32);
        (key, Value::Binary(Bytes::from_static(CONTENT)))
    };
    let files = (0..extents).filter(|it| it % GARBAGE_INTERVAL != 0);
    let blocks = (0..extents * BLOCKS_PER_FILE).map(block);
    store_all(path, version, files.map(file).chain(blocks))
}

fn store_all(
    path: &Path,
    version: Version,
    items: impl Iterator<Item = (Key, Value)>,
) -> Result<(), Fault> {
    let mut changes = items.map(|(key, value)| {
        let value = Some(value);
        let record = Record { version, value };
        Change::Merge(Item { key, record })
    });
    let (sender, mut replies) = tokio::sync::mpsc::unbounded_channel();
    let store = Store::open(path, Options::default(), sender);
    loop {
        match replies.blocking_recv() {
            Some(StoreReply::Opened(Ok(_)) | StoreReply::Stored(_, Ok(_))) => {}
            other => return Err(Fault::new(format!("the store replies {other:?}"))),
        }
        let batch = Batch {
            changes: changes.by_ref().take(BATCH_ITEMS).collect(),
            high_water: Some(version.stamp),
            patient: false,
        };
        if batch.changes.is_empty() {
            return Ok(());
        }
        store.commit(StoreId(1), batch);
    }
}

/// Returns the bytes of files on the board that has most.
fn stored_bytes(ring: &Ring) -> Result<u64, Fault> {
    let ask = || call_method(ring.addresses[0], "get_file_state", &json!({}));
    let state = wait::poll(TIME_MAX, POLL, ask)?;
    (state["bytes"].as_u64()).ok_or_else(|| Fault::new(format!("no bytes in {state}")))
}

/// Waits until one cycle has freed blocks, and returns the bytes that are left.
fn wait_for_cycle(ring: &Ring, full: u64) -> Result<u64, Fault> {
    let (start, mut last) = (Instant::now(), (full, Instant::now()));
    while start.elapsed() < CYCLE_TIME_MAX {
        match stored_bytes(ring)? {
            bytes if bytes != last.0 => last = (bytes, Instant::now()),
            bytes if bytes < full && last.1.elapsed() >= QUIET_TIME => return Ok(bytes),
            _ => thread::sleep(POLL),
        }
    }
    Err(Fault::new("no cycle has ended"))
}

/// Deletes the second board's only file of a block, lets a download notice that, and waits until
/// the block is back.
fn repair_block(cluster: &Cluster, store: &Path) -> Result<(), Fault> {
    let only = |directory: &Path| -> Result<_, Fault> {
        let entry = fs::read_dir(directory)?.next();
        Ok(entry
            .ok_or_else(|| Fault::new("no block is a file"))??
            .path())
    };
    let block = only(&only(&store.join("large"))?)?;
    fs::remove_file(&block)?;
    cluster.client(1)?.get("real", MB / 2)?;
    wait::poll(TIME_MAX, POLL / 10, || fs::metadata(&block))?;
    Ok(())
}
