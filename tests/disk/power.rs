//! Power cuts under load: every acknowledged write was synced and survives, and the board always
//! starts again.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::is_long;
use serde_json::json;

use crate::board::{self, READY_TIME_MAX, StoreModel, kill_board, launch};
use crate::card::Card;
use crate::io_error::Fault;

/// Number of concurrent clients, so that commits are grouped.
const CLIENTS: usize = 3;
/// Number of keys that each client overwrites.
const KEYS: u64 = 400;
/// Deadline for a board with 100 MB of data to respond after a power cut.
pub const RECOVERY_TIME_MAX: Duration = Duration::from_secs(2);

/// A deterministic pseudo-random number generator.
pub struct Lcg(pub u64);

impl Lcg {
    /// Returns the next number in `0..bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// The progress of a power cut.
#[derive(Default)]
struct PowerCut {
    /// The cut has begun. A sync in progress may then return success although its transaction was
    /// dropped (jbd2 finds it neither running nor committing). No process outlives a real cut, so
    /// later replies count as unacknowledged.
    has_begun: AtomicBool,
    is_done: AtomicBool,
}

/// Writes until the board stops responding or the power is off.
fn write(model: &mut StoreModel, board: &Daemon, client: usize, cut: u64, power: &PowerCut) {
    let mut rng = Lcg(cut * 100 + client as u64);
    let mut number = 0;
    while !power.is_done.load(Ordering::SeqCst) {
        number += 1;
        let key = format!("client {client} key {}", rng.below(KEYS));
        let filler = "x".repeat(rng.below(4_000) as usize);
        let value = (rng.below(5) > 0).then(|| format!("cut {cut} {number} {filler}"));
        let is_void = || power.has_begun.load(Ordering::SeqCst);
        if !model.write_unless(board.address, &key, value, "quorum", is_void) {
            break;
        }
    }
}

/// Starts a board. Returns it with the time until it answered its first read.
pub fn boot(data: &Path) -> (Daemon, Duration) {
    let board = launch(data).start(READY_TIME_MAX);
    let read = board.client().try_call("get", json!({"key": "nothing"}));
    assert!(
        matches!(read, Ok(Err(ref error)) if error["code"] == board::NOT_FOUND),
        "{read:?}"
    );
    let age = board.age();
    (board, age)
}

#[test]
fn power_cuts_lose_no_acknowledged_write() {
    let cuts = if is_long() { 1_000 } else { 50 };
    isolated(|| {
        let card = Card::new(1_024);
        let mut model: Vec<StoreModel> = (0..CLIENTS).map(|_| StoreModel::default()).collect();
        let mut rng = Lcg(7);
        let mut boots = Vec::new();
        let (mut board, _) = boot(&card.data());
        let start = Instant::now();
        for cut in 0..cuts {
            let power = PowerCut::default();
            thread::scope(|scope| {
                for (client, model) in model.iter_mut().enumerate() {
                    let (board, power) = (&board, &power);
                    scope.spawn(move || write(model, board, client, cut, power));
                }
                thread::sleep(Duration::from_millis(20 + rng.below(400)));
                power.has_begun.store(true, Ordering::SeqCst);
                card.cut_power();
                power.is_done.store(true, Ordering::SeqCst);
            });
            kill_board(board);
            card.remount();
            let age;
            (board, age) = boot(&card.data());
            boots.push(age);
            for model in &mut model {
                model.check(&board, &format!("cut {cut}"));
            }
        }
        boots.sort();
        let (median, slowest) = (boots[boots.len() / 2], boots[boots.len() - 1]);
        println!(
            "{cuts} power cuts in {:?}: {} writes acknowledged to {} keys, 0 lost; from the \
             start to the first answer {median:?} (median), {slowest:?} at most",
            start.elapsed(),
            model.iter().map(|model| model.acknowledged).sum::<usize>(),
            model.iter().map(StoreModel::len).sum::<usize>(),
        );
        assert!(
            median < RECOVERY_TIME_MAX,
            "half of the boots take {median:?}"
        );
        assert!(slowest < 5 * RECOVERY_TIME_MAX, "a boot took {slowest:?}");
    });
}

#[test]
fn power_cut_loses_writes_whose_sync_was_skipped() {
    isolated(|| {
        let card = Card::new(512);
        let (board, _) = boot(&card.data());
        let fake_sync = Fault::start(&board, "fdatasync:retval=0");
        let keys: Vec<_> = (0..20).map(|number| format!("key {number}")).collect();
        for key in &keys {
            let put = board
                .client()
                .try_call("put", json!({"key": key, "value": key}));
            assert!(matches!(put, Ok(Ok(_))), "{put:?}");
        }
        card.cut_power();
        drop(fake_sync);
        kill_board(board);
        card.remount();
        let (board, _) = boot(&card.data());
        let is_lost = |key: &&String| {
            let read = board.client().try_call("get", json!({"key": key}));
            matches!(read, Ok(Err(error)) if error["code"] == board::NOT_FOUND)
        };
        let lost = keys.iter().filter(is_lost).count();
        println!(
            "{lost} of {} writes are gone that were never synced",
            keys.len()
        );
        assert!(lost > 0, "a cut that loses nothing proves nothing");
    });
}

#[test]
fn board_with_100_mb_recovers_quickly_from_power_cut() {
    isolated(|| {
        let card = Card::new(2_048);
        let (board, _) = boot(&card.data());
        let mut model = StoreModel::default();
        for number in 0..1_000 {
            let value = format!("{number} {}", "x".repeat(100_000));
            assert!(model.write(board.address, &format!("key {number}"), Some(value)));
        }
        assert_eq!(model.acknowledged, 1_000);
        card.cut_power();
        kill_board(board);
        card.remount();
        let (board, age) = boot(&card.data());
        // Other processes do not add to the processor time.
        let cpu = board.cpu();
        println!("100 MB: the first answer came after {age:?}, and {cpu:?} of processor time");
        model.check(&board, "100 MB");
        assert!(cpu < RECOVERY_TIME_MAX, "it took {cpu:?}");
    });
}
