//! Uses a log of all disk writes to rebuild the states that a power cut can leave. In each state
//! the board must start and have everything that it had acknowledged by then.
//!
//! In the `power` tests the kernel decides what is lost. Here every flush is a crash point, and so
//! are random subsets of the writes between two flushes. Started by `log_writes.sh`.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{isolated, run};
use serde_json::json;

use crate::board;
use crate::board::kill_board;
use crate::card::Card;
use crate::power::{self, Lcg, RECOVERY_TIME_MAX};
use crate::recording::{self, CLIENTS, Recording};
use crate::write_log::{Event, WriteLog};

/// Environment variable with the number of points to try, or `all`.
const POINTS: &str = "ROUNDEL_POINTS";
const POINTS_DEFAULT: usize = 300;
/// Number of flushes, with their data, that each planted fault drops.
const FLUSHES_DROPPED: usize = 10;
/// Number of planted faults.
const PLANTED_FAULTS: usize = 5;
/// Number of points tried in parallel. A start mostly waits.
const WORKERS: usize = 2;

/// A power cut, as positions in the write log.
#[derive(Clone, Copy, Debug)]
struct Point {
    /// All events before this one are on disk.
    durable: usize,
    /// Of the events from `durable` up to this one, random blocks are on disk.
    torn: usize,
    /// Writes acknowledged before this event must survive.
    acknowledged: usize,
}

/// Returns the latest position after each flush at which nothing more has been written. The most
/// writes are acknowledged there.
fn flush_positions(log: &WriteLog) -> Vec<usize> {
    let mut moments = Vec::new();
    let mut is_flushed = false;
    for (index, event) in log.events.iter().enumerate() {
        match event {
            Event::Mark(_) => {}
            Event::Write { is_barrier, .. } => {
                if is_flushed {
                    moments.push(index);
                }
                is_flushed = *is_barrier;
            }
        }
    }
    moments.push(log.events.len());
    moments
}

/// Chooses the points to try, in log order, half exact and half torn. The first flushes, during
/// which the store is created, are all tried. The rest are spread over the log.
fn plan(moments: &[usize], wanted: usize) -> Vec<Point> {
    let wanted = wanted.div_ceil(2).clamp(1, moments.len());
    let first = wanted / 6;
    let spread = |index| first + index * (moments.len() - first) / (wanted - first);
    let chosen = (0..first).chain((0..wanted - first).map(spread));
    let points = chosen.flat_map(|moment| {
        let durable = moments[moment];
        let next = *moments.get(moment + 1).unwrap_or(&durable);
        [durable, next].map(|torn| Point {
            durable,
            torn,
            acknowledged: durable,
        })
    });
    points.collect()
}

/// Returns points that expect more than is on disk, as if the disk had acknowledged flushes and
/// dropped them. The check must fail at these.
fn planted_faults(moments: &[usize]) -> Vec<Point> {
    let last = moments.len() - 1;
    let plant = |number: usize| {
        let claimed = last - (PLANTED_FAULTS - number) * (last / (2 * PLANTED_FAULTS));
        let durable = moments[claimed - FLUSHES_DROPPED];
        Point {
            durable,
            torn: durable,
            acknowledged: moments[claimed],
        }
    };
    (0..PLANTED_FAULTS).map(plant).collect()
}

/// The values that the keys may have at a point.
#[derive(Default)]
struct Expected {
    /// For each key, the client and number of its last acknowledged write.
    keys: BTreeMap<String, (usize, usize)>,
    /// Number of acknowledged writes of each client. Its next write may also have happened.
    counts: [usize; CLIENTS],
}

impl Expected {
    fn at(log: &WriteLog, end: usize) -> Self {
        let mut expected = Expected::default();
        for event in &log.events[..end] {
            let Event::Mark(mark) = event else { continue };
            if let Some((client, number)) = recording::acknowledged(mark) {
                let (key, _) = recording::write(client, number);
                expected.keys.insert(key, (client, number));
                assert_eq!(expected.counts[client], number, "no mark is missing");
                expected.counts[client] = number + 1;
            }
        }
        expected
    }

    /// Describes each key whose value is not allowed.
    fn lost(&self, board: &Daemon) -> Vec<String> {
        let mut lost = Vec::new();
        for (key, &(client, number)) in &self.keys {
            let read = board.client().try_call("get", json!({"key": key}));
            let found = match &read {
                Ok(Ok(read)) => read["value"].as_str().map(str::to_owned),
                Ok(Err(error)) if error["code"] == board::NOT_FOUND => None,
                other => {
                    lost.push(format!("{key}: {other:?}"));
                    continue;
                }
            };
            let (_, acknowledged) = recording::write(client, number);
            let (in_flight, next) = recording::write(client, self.counts[client]);
            if found != acknowledged && (in_flight != *key || found != next) {
                let found = found.as_deref().map(|value| &value[..value.len().min(24)]);
                lost.push(format!(
                    "{key}: holds {found:?}, not that of write {number}"
                ));
            }
        }
        lost
    }
}

/// The result of trying one point.
struct Outcome {
    recovery: Duration,
    keys: usize,
    lost: Vec<String>,
}

/// A disk image with a prefix of the log applied.
struct Replay<'a> {
    recording: &'a Recording,
    image: PathBuf,
    applied: usize,
}

impl<'a> Replay<'a> {
    fn new(recording: &'a Recording, image: PathBuf) -> Self {
        copy(&recording.disk, &image);
        Replay {
            recording,
            image,
            applied: 0,
        }
    }

    /// Writes the disk's state at `point` to `image`. Points must come in log order.
    fn image_at(&mut self, point: Point, image: &Path) {
        let log = &self.recording.log;
        let open = |path: &Path| File::options().write(true).open(path).expect("our image");
        let base = open(&self.image);
        for event in &log.events[self.applied..point.durable] {
            log.apply(event, &base);
        }
        self.applied = point.durable;
        copy(&self.image, image);
        let mut rng = Lcg(point.torn as u64);
        let eighths = [1, 4, 7][rng.below(3) as usize];
        let torn = open(image);
        for event in &log.events[point.durable..point.torn] {
            log.apply_some(event, &torn, || rng.below(8) < eighths);
        }
    }
}

fn copy(from: &Path, to: &Path) {
    let [from, to] = [from, to].map(|path| path.display().to_string());
    run("cp", &["--sparse=always", &from, &to]);
}

/// Starts a board on the image of a point and reads every key.
///
/// # Panics If the image cannot be mounted or is inconsistent, or the board does not start.
fn try_point(expected: &Expected, directory: &Path) -> Outcome {
    let card = Card::open(directory);
    let (board, recovery) = power::boot(&card.data());
    let lost = expected.lost(&board);
    kill_board(board);
    card.check();
    Outcome {
        recovery,
        keys: expected.keys.len(),
        lost,
    }
}

/// Tries every point. An outcome is `None` if the board did not start.
fn try_all(
    recording: &Recording,
    points: &[Point],
    scratch: &Path,
) -> Vec<(Point, Option<Outcome>)> {
    let replay = Replay::new(recording, scratch.join("replayed"));
    let next = Mutex::new((replay, points.iter()));
    let outcomes = Mutex::new(Vec::new());
    let work = || {
        let directory = tempfile::tempdir_in(scratch).expect("a directory");
        let image = directory.path().join("image");
        loop {
            let point = {
                let (replay, points) = &mut *next.lock().expect("no worker has panicked");
                let Some(&point) = points.next() else { break };
                replay.image_at(point, &image);
                point
            };
            let expected = Expected::at(&recording.log, point.acknowledged);
            let attempt = || try_point(&expected, directory.path());
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(attempt)).ok();
            let mut outcomes = outcomes.lock().expect("no worker has panicked");
            outcomes.push((point, outcome));
        }
    };
    thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| isolated(work));
        }
    });
    outcomes.into_inner().expect("no worker has panicked")
}

/// Tries points that must lose nothing, and prints a summary.
///
/// # Panics If a point loses data or its board does not start.
fn assert_no_loss(recording: &Recording, points: &[Point], scratch: &Path) {
    let start = Instant::now();
    let (mut lost, mut unusable, mut reads) = (0, 0, 0);
    let mut recoveries = Vec::new();
    for (point, outcome) in try_all(recording, points, scratch) {
        let Some(outcome) = outcome else {
            println!("no board started at {point:?}");
            unusable += 1;
            continue;
        };
        for what in &outcome.lost {
            println!("LOST at {point:?}: {what}");
        }
        lost += outcome.lost.len();
        reads += outcome.keys;
        recoveries.push(outcome.recovery);
    }
    recoveries.sort();
    let slowest = recoveries.last().copied().unwrap_or_default();
    println!(
        "{} points tried in {:?}: {reads} acknowledged records read, {lost} lost, {unusable} \
         points without a board; the slowest recovery took {slowest:?}, the median {:?}",
        points.len(),
        start.elapsed(),
        recoveries
            .get(recoveries.len() / 2)
            .copied()
            .unwrap_or_default(),
    );
    assert_eq!((lost, unusable), (0, 0), "lost, and without a board");
    assert!(
        slowest < 5 * RECOVERY_TIME_MAX,
        "a recovery took {slowest:?}"
    );
}

/// Returns the number of points requested with ROUNDEL_POINTS.
fn points_wanted() -> usize {
    match std::env::var(POINTS).as_deref() {
        Err(_) => POINTS_DEFAULT,
        Ok("all") => usize::MAX,
        Ok(count) => count
            .parse()
            .unwrap_or_else(|_| panic!("{POINTS} is `{count}`: give a number, or `all`")),
    }
}

#[test]
#[ignore = "needs user-mode-linux: tests/disk/log_writes.sh, or ./tests/run --long disk"]
fn every_prefix_of_the_write_log_holds_what_was_acknowledged() {
    if recording::is_guest() {
        return recording::run_guest();
    }
    let wanted = points_wanted();
    let scratch = tempfile::tempdir().expect("a directory");
    let start = Instant::now();
    let this = "log_writes::every_prefix_of_the_write_log_holds_what_was_acknowledged";
    let recording = Recording::record(scratch.path(), this);
    let events = &recording.log.events;
    let moments = flush_positions(&recording.log);
    println!(
        "recorded in {:?}: {} acknowledged writes, {} events in the log, {} flushes",
        start.elapsed(),
        Expected::at(&recording.log, events.len())
            .counts
            .iter()
            .sum::<usize>(),
        events.len(),
        moments.len(),
    );
    let caught = try_all(&recording, &planted_faults(&moments), scratch.path());
    let caught = caught.iter().filter_map(|(_, outcome)| outcome.as_ref());
    let caught = caught.filter(|outcome| !outcome.lost.is_empty()).count();
    println!(
        "planted: {FLUSHES_DROPPED} flushes dropped, noticed {caught} times of {PLANTED_FAULTS}"
    );
    assert_eq!(
        caught, PLANTED_FAULTS,
        "a check that cannot fail proves nothing"
    );
    assert_no_loss(&recording, &plan(&moments, wanted), scratch.path());
}
