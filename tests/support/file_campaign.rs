//! Crashes the boards of a ring of three while clients upload, overwrite, rename and delete files,
//! and compares every file with its model after each crash.
//!
//! A restart aborts the freeing of unused blocks. A long campaign therefore regularly lets the ring
//! run until it frees blocks, and crashes it at that moment. At its end all files are deleted, and
//! no block may be left. So its bucket has no trash, unlike that of a short one.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, setns};

use crate::client::Client;
use crate::file_model::{BLOCK_BYTES, Content, FileModel, Outcome, Random, Route, create_bucket};
use crate::wait;

/// The number of boards, and of concurrent clients.
pub const BOARDS: usize = 3;
/// The setting with which boards free blocks as early as they can.
pub const SETTINGS: &str = "tombstone_age_s = 30\n";
/// Deadline for unused blocks to be freed. Boards wait longer after each aborted attempt.
pub const FREEING_TIME_MAX: Duration = Duration::from_secs(600);
/// In a long campaign, one crash of this many strikes while blocks are freed.
const CRASHES_PER_FREEING: usize = 25;
/// The number of files that each client keeps overwriting.
const KEYS: usize = 6;
/// Operations that must be acknowledged before each crash.
const ACKNOWLEDGED_MIN: usize = 9;
/// Deadline for those operations, and for each step of a request.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A client's pause after a failure, and between operations that are not meant to be interrupted.
const PAUSE: Duration = Duration::from_millis(200);

/// A ring of [`BOARDS`] boards that run with [`SETTINGS`].
pub trait Boards {
    /// Returns where a board is. This does not change when it restarts.
    fn location(&self, board: usize) -> Location;
    /// Ends these boards at once.
    fn crash(&mut self, victims: &[usize]);
    /// Starts these boards again, and waits until all boards see each other.
    fn restart(&mut self, victims: &[usize]);
}

/// Where a board listens and stores its data.
#[derive(Clone, Debug)]
pub struct Location {
    /// The HTTP address.
    pub address: SocketAddr,
    /// The network namespace, unless it is the test's own.
    pub namespace: Option<String>,
    /// The data directory.
    pub data: PathBuf,
}

impl Location {
    /// Moves the calling thread to the board's host, where it needs no credentials.
    fn enter(&self) -> Client {
        if let Some(name) = &self.namespace {
            let file = File::open(format!("/run/netns/{name}")).expect("the namespace exists");
            setns(file, CloneFlags::CLONE_NEWNET).expect("root may enter a namespace");
        }
        Client::new(self.address, TIMEOUT)
    }
}

/// Counters and flags that the clients share with the campaign.
#[derive(Default)]
struct Progress {
    acknowledged: AtomicUsize,
    unknown: AtomicUsize,
    is_slow: AtomicBool,
    is_stopped: AtomicBool,
}

/// Stops the clients, also if the campaign panics.
struct StopOnDrop<'a>(&'a Progress);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Relaxed);
    }
}

/// A client with files of its own, which sends each operation to a random board.
struct Writer {
    number: usize,
    random: Random,
    model: FileModel,
}

impl Writer {
    fn run(&mut self, locations: &[Location], crash: usize, progress: &Progress) {
        while !progress.is_stopped.load(Relaxed) {
            let client = locations[self.random.below(BOARDS)].enter();
            let outcome = self.operate(client, crash);
            match outcome {
                Outcome::Acknowledged => _ = progress.acknowledged.fetch_add(1, Relaxed),
                Outcome::Unknown(_) => _ = progress.unknown.fetch_add(1, Relaxed),
                Outcome::NotFound | Outcome::NotSent => {}
            }
            let has_failed = matches!(outcome, Outcome::Unknown(_) | Outcome::NotSent);
            if has_failed || progress.is_slow.load(Relaxed) {
                thread::sleep(PAUSE);
            }
        }
    }

    fn operate(&mut self, client: Client, crash: usize) -> Outcome {
        let (number, random) = (self.number, &mut self.random);
        let index = random.below(KEYS);
        let key = format!("busy/{number}/{index}");
        let route = [Route::Files, Route::Rpc][random.below(2)];
        let (route, bytes) = match random.below(20) {
            0..3 => return self.model.delete(client, route, &key),
            3..6 => {
                let to = format!("busy/{number}/{}", (index + 1) % KEYS);
                return self.model.rename(client, route, &key, &to);
            }
            // This file stays to the end, and its blocks must outlive the name that wrote them.
            6 => {
                let to = format!("kept/{crash}/{number}");
                return self.model.rename(client, route, &key, &to);
            }
            // Inline; one block in the database; one block in a file; several blocks.
            7..10 => (route, random.below(4_097)),
            10..12 => (route, 4_097 + random.below(60_000)),
            12..15 => (route, 65_536 + random.below(BLOCK_BYTES - 65_535)),
            15 => (Route::Files, 2 * BLOCK_BYTES),
            _ => (Route::Files, BLOCK_BYTES + random.below(3 * BLOCK_BYTES)),
        };
        let seed = random.next_u64();
        self.model.put(client, route, &key, Content { seed, bytes })
    }
}

struct Campaign {
    locations: Vec<Location>,
    writers: Vec<Writer>,
    progress: Progress,
    random: Random,
    compared_files: usize,
    compared_bytes: usize,
}

impl Campaign {
    /// Crashes and restarts boards under load.
    fn crash(&mut self, boards: &mut dyn Boards, crash: usize, awaits_freeing: bool) {
        let (locations, progress, random) = (&self.locations, &self.progress, &mut self.random);
        // In turn: all boards, as when the mains fail; one; all; two.
        let (first, count) = (random.below(BOARDS), [BOARDS, 1, BOARDS, 2][crash % 4]);
        let victims: Vec<_> = (first..first + count).map(|it| it % BOARDS).collect();
        progress.is_stopped.store(false, Relaxed);
        progress.is_slow.store(awaits_freeing, Relaxed);
        thread::scope(|scope| {
            let _stop = StopOnDrop(progress);
            let wanted = progress.acknowledged.load(Relaxed) + ACKNOWLEDGED_MIN;
            for writer in &mut self.writers {
                scope.spawn(move || writer.run(locations, crash, progress));
            }
            wait::until_true("operations are acknowledged", TIMEOUT, || {
                progress.acknowledged.load(Relaxed) >= wanted
            });
            match awaits_freeing {
                true => wait_until_freeing(&locations[first].data),
                false => thread::sleep(Duration::from_millis(random.below(200) as u64)),
            }
            boards.crash(&victims);
            progress.is_slow.store(true, Relaxed);
            // A single board restarts before, while or after the others detect its failure.
            if count == 1 {
                thread::sleep(Duration::from_millis([700, 0, 3_000][crash / 4 % 3]));
            }
            boards.restart(&victims);
        });
    }

    /// Compares the files whose keys begin with one of `prefixes`, at boards that take turns.
    fn check(&mut self, prefixes: &[&str], what: &str) {
        let first = self.random.below(BOARDS);
        let lengths = on_own_thread(|| {
            let mut lengths = Vec::new();
            for writer in &self.writers {
                let mut keys = writer.model.keys();
                keys.retain(|key| prefixes.iter().any(|prefix| key.starts_with(prefix)));
                for (index, key) in keys.iter().enumerate() {
                    let client = self.locations[(first + index) % BOARDS].enter();
                    lengths.extend(writer.model.check(client, key, what));
                }
            }
            lengths
        });
        self.compared_files += lengths.len();
        self.compared_bytes += lengths.iter().sum::<usize>();
    }

    /// Deletes every file, and waits until no board has the file of a block.
    fn delete_all(&mut self) {
        on_own_thread(|| {
            let client = self.locations[0].enter();
            for writer in &mut self.writers {
                for key in writer.model.keys() {
                    wait::until(&format!("{key} is deleted"), TIMEOUT, || {
                        match writer.model.delete(client, Route::Files, &key) {
                            Outcome::Acknowledged | Outcome::NotFound => Ok(()),
                            outcome => Err(format!("{outcome:?}")),
                        }
                    });
                }
            }
        });
        let start = Instant::now();
        let freed = wait::poll(FREEING_TIME_MAX, PAUSE, || {
            let left = self.locations.iter().flat_map(|it| block_files(&it.data));
            let left: Vec<_> = left.collect();
            left.first()
                .map_or(Ok(()), |it| Err((left.len(), it.clone())))
        });
        assert_eq!(freed, Ok(()), "blocks are left: their number, and one");
        println!("no block is left {:?} after the deletes", start.elapsed());
    }
}

/// Runs a campaign of `crashes` crashes, and prints its counts.
///
/// # Panics
/// If an acknowledged operation is lost, a file is torn, or the ring does not recover.
pub fn run(boards: &mut dyn Boards, crashes: usize, what: &str) {
    let writer = |number| Writer {
        number,
        random: Random((number as u64 + 1) << 32),
        model: FileModel::default(),
    };
    let mut campaign = Campaign {
        locations: (0..BOARDS).map(|board| boards.location(board)).collect(),
        writers: (0..BOARDS).map(writer).collect(),
        progress: Progress::default(),
        random: Random(0),
        compared_files: 0,
        compared_bytes: 0,
    };
    on_own_thread(|| {
        let client = campaign.locations[0].enter();
        if wait::is_long() {
            wait::until("new buckets keep no trash", TIMEOUT, || {
                let none = serde_json::json!({"default": true, "keep_s": 0});
                (client.call("set_history", none)).map_err(|it| it.to_string())
            });
        }
        create_bucket(client);
    });
    let (start, mut freeings) = (Instant::now(), 0);
    for crash in 0..crashes {
        let awaits_freeing = (crash + 1) % CRASHES_PER_FREEING == 0;
        campaign.crash(boards, crash, awaits_freeing);
        let what = format!("{what}: after number {crash}");
        if awaits_freeing || crash + 1 == crashes {
            campaign.check(&[""], &what);
            println!("{what}: all files are intact at {:?}", start.elapsed());
        } else {
            campaign.check(&["busy/", &format!("kept/{crash}/")], &what);
        }
        freeings += usize::from(awaits_freeing);
    }
    println!(
        "{crashes} {what} in {:?}, {freeings} of them while blocks were freed: {} operations \
         acknowledged, {} with an unknown outcome; {} files of {} MB compared, 0 lost, 0 torn",
        start.elapsed(),
        campaign.progress.acknowledged.load(Relaxed),
        campaign.progress.unknown.load(Relaxed),
        campaign.compared_files,
        campaign.compared_bytes / 1_000_000,
    );
    assert!(campaign.compared_files > 0, "no file was compared");
    if wait::is_long() {
        campaign.delete_all();
    }
}

/// Returns the files of the large blocks below a data directory, without temporary ones.
pub fn block_files(data: &Path) -> BTreeSet<PathBuf> {
    let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let files = entries(data.join("store/large")).flat_map(|folder| entries(folder.path()));
    let paths = files.map(|file| file.path());
    paths.filter(|path| path.extension().is_none()).collect()
}

/// Waits until a board removes one of the blocks that it has now.
fn wait_until_freeing(data: &Path) {
    let (before, start) = (block_files(data), Instant::now());
    let is_freeing = || before.iter().any(|path| !path.exists());
    let began = wait::poll(FREEING_TIME_MAX, Duration::from_millis(50), || {
        is_freeing().then_some(()).ok_or(())
    });
    assert!(began.is_ok(), "no block is freed in {FREEING_TIME_MAX:?}");
    println!("blocks are being freed after {:?}", start.elapsed());
}

/// Runs `work` on another thread, so that the test's thread keeps its network namespace.
fn on_own_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let joined = thread::scope(|scope| scope.spawn(work).join());
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
