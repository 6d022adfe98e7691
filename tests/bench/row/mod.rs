//! The table of benchmark rows, and the context in which they run.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use tempfile::TempDir;

use crate::argument::{Args, FileArgs, SiteArgs};
use crate::fault::Fault;
use crate::figure::Figure;
use crate::goal::Goal;

mod arm;
mod count;
mod datagram;
mod file;
mod forming;
mod gap;
mod get;
mod growth;
mod grpc;
mod idle;
mod kill;
mod lookup;
mod put;
mod reading;
mod script;
mod share;
mod site;
mod start;
mod strong;

/// A measurement that gives the figures of one or more rows of the table of goals.
pub struct Row {
    /// Row numbers in the table of goals.
    pub numbers: &'static [u32],
    /// Description of the measurement.
    pub name: &'static str,
    /// Runs the measurement. An error in any system fails the row.
    pub run: fn(&Context) -> Result<Vec<Figure>, Fault>,
    pub goals: &'static [Goal],
}

/// Every row, in the order in which they run.
pub const ROWS: &[Row] = &[
    put::MANY_CLIENTS,
    put::ONE_CLIENT,
    put::SLOW_MANY_CLIENTS,
    put::SLOW_ONE_CLIENT,
    get::ROW,
    strong::MANY_CLIENTS,
    strong::ONE_CLIENT,
    strong::LEADER,
    script::FUNCTION,
    script::ENDLESS,
    script::TRIGGERED,
    datagram::ROW,
    idle::ROW,
    forming::ROW,
    kill::ROW,
    gap::ROW,
    lookup::ROW,
    arm::ROW,
    start::ROW,
    share::ROW,
    file::transfer::LARGE,
    file::small::PUTS_ROW,
    file::small::LIST_ROW,
    file::transfer::RESTIC,
    file::memory::TRANSFERS_ROW,
    file::disk::WRITES_ROW,
    file::disk::ROOM_ROW,
    file::small::BESIDE_ROW,
    file::disk::RETURN_ROW,
    file::memory::LIMITED_ROW,
    file::slow::UPLOAD_ROW,
    file::slow::RESTIC_ROW,
    file::slow::REFILL_ROW,
    file::slow::BESIDE_ROW,
    file::terabyte::ROW,
    file::history::RATES_ROW,
    file::history::ATTACK_ROW,
    file::history::PASS_ROW,
    file::drive::ROW,
    file::previous::ROW,
    file::slow::PHOTOS_ROW,
    file::opened::ROW,
    file::opened::index::ROW,
    grpc::MANY_CLIENTS,
    grpc::EVENT,
    grpc::WATCHES,
    count::MANY_KEYS,
    count::ONE_KEY,
    reading::write::PUTS_ROW,
    reading::write::BUFFERED_ROW,
    reading::past::DAY_ROW,
    reading::past::MONTH_ROW,
    reading::follow::ROW,
    growth::ROW,
    site::copy::FIRST_ROW,
    site::copy::CUT_ROW,
    site::copy::PASS_ROW,
    site::link::CALLS_ROW,
    site::link::IDLE_ROW,
    site::council::ROW,
];

/// Settings and working directory shared by all rows.
pub struct Context {
    /// Number of times that each system is measured.
    pub reps: u32,
    /// The same for the rows on growth.
    pub growth_reps: u32,
    /// Duration of each load.
    pub time: Duration,
    /// How long idle nodes are observed.
    pub idle: Duration,
    /// The number of values that row 85 stores.
    pub readings: u64,
    /// The roundel binary under test.
    pub binary: PathBuf,
    /// The benchmark's own executable, which also provides the bare servers.
    pub bench_exe: PathBuf,
    /// Sizes and programs of the rows on files.
    pub files: FileArgs,
    /// Sizes of the rows on sites.
    pub sites: SiteArgs,
    /// Number of syncs that slow storage has delayed so far.
    pub delayed_syncs: AtomicU64,
    data: TempDir,
}

impl Context {
    /// Creates the context and the data directory of this run.
    pub fn new(args: &Args) -> Result<Self, Fault> {
        std::fs::create_dir_all(&args.out)
            .map_err(|error| Fault::from(error).context(args.out.display()))?;
        let data = tempfile::Builder::new()
            .prefix("data-")
            .tempdir_in(&args.out)?;
        Ok(Context {
            reps: args.reps,
            growth_reps: args.growth_reps.unwrap_or(args.reps),
            time: Duration::from_secs(args.seconds),
            idle: Duration::from_secs(args.idle_seconds),
            readings: args.readings,
            // The path must be absolute, because servers run in their own directories.
            binary: args
                .binary
                .canonicalize()
                .map_err(|error| Fault::from(error).context(args.binary.display()))?,
            bench_exe: std::env::current_exe()?,
            files: args.files.clone(),
            sites: args.sites.clone(),
            delayed_syncs: AtomicU64::new(0),
            data,
        })
    }

    /// The directory that contains all data of this run.
    pub fn dir(&self) -> &Path {
        self.data.path()
    }

    /// Creates an empty directory that is removed on drop.
    pub fn temp_dir(&self, name: &str) -> Result<TempDir, Fault> {
        let created = tempfile::Builder::new().prefix(name).tempdir_in(self.dir());
        created.map_err(Fault::from)
    }

    /// Iterates over the repetitions of a row.
    pub fn repetitions(&self) -> impl Iterator<Item = usize> {
        announced(self.reps)
    }
}

/// Iterates over `reps` repetitions and prints each number to standard error as it begins.
fn announced(reps: u32) -> impl Iterator<Item = usize> {
    (0..reps as usize).inspect(move |rep| eprintln!("  repetition {} of {reps}", rep + 1))
}

/// Rotates the order of the systems for each repetition, so that each goes first equally often.
pub fn rotated<T>(systems: &[T], rep: usize) -> impl Iterator<Item = &T> {
    let (after, before) = systems.split_at(rep % systems.len().max(1));
    before.iter().chain(after)
}

impl Row {
    /// Formats the row numbers, as in `1, 2, 8`.
    pub fn format_numbers(&self) -> String {
        let numbers = self.numbers.iter().map(u32::to_string);
        numbers.collect::<Vec<_>>().join(", ")
    }
}

/// Returns the rows with these numbers, or all rows if `numbers` is empty, except the `skipped`.
///
/// # Errors
/// A number matches no row.
pub fn select(numbers: &[u32], skipped: &[u32]) -> Result<Vec<&'static Row>, Fault> {
    let known = |number: &&u32| ROWS.iter().any(|row| row.numbers.contains(number));
    if let Some(unknown) = numbers.iter().chain(skipped).find(|number| !known(number)) {
        return Err(Fault::new(format!(
            "there is no row {unknown}; --list shows them"
        )));
    }
    let is_among = |row: &Row, list: &[u32]| row.numbers.iter().any(|it| list.contains(it));
    let wanted =
        |row: &&Row| (numbers.is_empty() || is_among(row, numbers)) && !is_among(row, skipped);
    Ok(ROWS.iter().filter(wanted).collect())
}
