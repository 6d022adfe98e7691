//! Tests of integrity with boards in memory: `scenario` has chosen faults, and `campaign` has pairs
//! of faults drawn from a seed. `returns` and `copies` do the same for old and small disks.
//! `blank` replaces a dead disk, and `separation` removes boards by hand.

mod blank;
mod campaign;
mod copies;
mod returns;
mod scenario;
mod separation;

use std::time::Duration;

use bytes::Bytes;

use crate::board::world::{MemoryStore, World};
use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::health::Problem;
use roundel_base::integrity::{Action, BoardData, Finding};
use roundel_base::item::{Key, Value};
use roundel_base::object::{Content, Extent, FileCall, Object, Part, Stored, key};
use roundel_base::version::Version;

const SECOND: Duration = Duration::from_secs(1);
const GRACE_TIME: Duration = Duration::from_secs(40);

fn identity(number: usize) -> Vec<u8> {
    let mut lines = include_str!("../../../../../tests/sim/identity.txt")
        .lines()
        .cycle();
    hex::decode(lines.nth(number).unwrap()).unwrap().to_vec()
}

/// Starts a raised ring whose boards have the identities from `first` on.
fn formed_with(boards: usize, first: usize) -> World {
    let mut world = World::with_keys(&Vec::from_iter((first..first + boards).map(identity)));
    (world.grace_time, world.tombstone_age) = (GRACE_TIME, SECOND * 10);
    world.start_all();
    world.converge(&Vec::from_iter(0..boards), SECOND * 10);
    world.request(0, Call::File(FileCall::Raise)).unwrap();
    world.run_for(SECOND);
    world
}

fn file_key(number: u8) -> Key {
    Key::own(&format!("oalbum/{number}")).unwrap()
}

fn block_key(number: u8) -> Key {
    key::block(Extent([number; 16]), 0)
}

/// Puts a value, or removes the key.
fn write(
    world: &mut World,
    at: usize,
    key: Key,
    value: Option<Value>,
) -> Result<Version, CallError> {
    let consistency = Consistency::Quorum;
    let call = match value {
        Some(value) => Call::Put {
            key,
            value,
            consistency,
            ttl_s: None,
        },
        None => Call::Remove { key, consistency },
    };
    match world.request_within(at, call, SECOND * 30)? {
        Reply::Written { version, .. } => Ok(version),
        other => panic!("{other:?}"),
    }
}

/// Writes a file of one block. Returns the versions of the block and of the record.
fn put_file(world: &mut World, at: usize, number: u8) -> Result<[Version; 2], CallError> {
    // Large enough that a handoff reads the block by itself, and so meets its damage.
    put_sized(world, at, number, 2_100)
}

fn put_sized(
    world: &mut World,
    at: usize,
    number: u8,
    size: u64,
) -> Result<[Version; 2], CallError> {
    let extent = Extent([number; 16]);
    let object = Object {
        time_ms: 0,
        md5: [0; 16],
        upload: None,
        metadata: Vec::new(),
        checksum: None,
        content: Content::Parts(vec![Part { extent, size }]),
    };
    let block = write(
        world,
        at,
        block_key(number),
        Some(Value::Binary(Bytes::from(vec![number; size as usize]))),
    )?;
    Ok([
        block,
        write(world, at, file_key(number), Some(object.to_value()))?,
    ])
}

fn read(world: &mut World, at: usize, key: Key) -> Result<Version, CallError> {
    let consistency = Consistency::Quorum;
    match world.request_within(at, Call::Get { key, consistency }, SECOND * 30)? {
        Reply::Value { version, .. } => Ok(version),
        other => panic!("{other:?}"),
    }
}

fn survey(world: &mut World, at: usize, action: Action) -> Vec<BoardData> {
    match world.request(at, Call::Survey(action)) {
        Ok(Reply::Boards(boards)) => boards,
        other => panic!("{other:?}"),
    }
}

/// Returns the findings that a board reports as problems.
fn findings(world: &mut World, at: usize) -> Vec<Finding> {
    let mut problems = world.overview(at).health.problems;
    let board = world.board(at);
    let shown = board
        .integrity
        .all_findings(&board.cx)
        .into_iter()
        .filter(|(id, finding)| {
            let problem = Problem::of_finding(board.cx.named(id), finding.clone());
            let position = problems.iter().position(|it| *it == problem);
            position.map(|it| problems.remove(it)).is_some()
        });
    shown.map(|it| it.1).collect()
}

/// Stops a board as SIGTERM does.
fn terminate(world: &mut World, board: usize) {
    world.stop(board, SECOND * 2);
    world.run_for(SECOND * 3);
    world.kill(board);
}

/// Stops a board, and damages its journal so that it loses one record.
fn lose_record(world: &mut World, board: usize, key: &Key) {
    world.kill(board);
    let mut store = world.nodes[board].storage.clone();
    store.items.remove(key);
    world.damage(board, store);
}

/// Runs `count` seeds and the regressions, 10,000 with `ROUNDEL_LONG`, or only `ROUNDEL_SEED`.
/// `ROUNDEL_SEEDS` sets another count.
fn run_seeds(count: u64, regressions: &[u64], run: fn(u64)) {
    let count = std::env::var_os("ROUNDEL_LONG").map_or(count, |_| 10_000);
    let count = std::env::var("ROUNDEL_SEEDS").map_or(count, |it| it.parse().unwrap());
    let seeds = match std::env::var("ROUNDEL_SEED") {
        Ok(seed) => vec![seed.parse().unwrap()],
        Err(_) => regressions
            .iter()
            .copied()
            .filter(|it| *it >= count)
            .chain(0..count)
            .collect(),
    };
    let failed = seeds.into_iter().filter(|seed| {
        println!("seed {seed}");
        std::panic::catch_unwind(|| run(*seed)).is_err()
    });
    assert_eq!(
        Vec::from_iter(failed.take(40)),
        [0; 0],
        "replay one with ROUNDEL_SEED=N"
    );
}

/// Stops a board and gives it another disk, which it returns. The SD card has the boot count.
fn swap_disk(world: &mut World, board: usize, disk: MemoryStore) -> MemoryStore {
    world.kill(board);
    let storage = &mut world.nodes[board].storage;
    std::mem::replace(
        storage,
        MemoryStore {
            boot: storage.boot,
            ..disk
        },
    )
}

/// Gives a board a new SD card, which finds the previous store on its disk.
fn replace_card_only(world: &mut World, board: usize, identity: Vec<u8>) {
    world.kill(board);
    let previous = Box::new(world.nodes[board].storage.clone());
    world.change_identity(board, identity);
    world.nodes[board].storage.previous = Some(previous);
    world.start(board);
}
