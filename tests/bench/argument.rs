//! Command-line arguments of the benchmark.

use std::path::PathBuf;

use clap::Parser;

use crate::ROUNDEL;

/// Measures roundel against its peers and against bare servers, on this machine.
///
/// Systems take turns, each on a fresh data directory. Prints medians with the least and the most,
/// and how each goal is met; writes report.json, report.md and report.svg. Ends with 1 when a row
/// failed.
#[derive(Debug, Parser)]
#[command(name = "cargo bench --features bench --", max_term_width = 100)]
pub struct Args {
    /// Numbers of rows [default: all]; --list shows them.
    pub rows: Vec<u32>,
    /// Leave out these rows, and those that are measured together with them.
    #[arg(long, value_name = "ROW,...", value_delimiter = ',')]
    pub skip: Vec<u32>,
    /// List the rows and end.
    #[arg(long)]
    pub list: bool,
    /// How often each system is measured.
    #[arg(long, value_name = "N", default_value_t = 5,
          value_parser = clap::value_parser!(u32).range(1..=100))]
    pub reps: u32,
    /// The same for row 54, which takes minutes [default: --reps].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub growth_reps: Option<u32>,
    /// How long each load lasts.
    #[arg(long, value_name = "S", default_value_t = 10,
          value_parser = clap::value_parser!(u64).range(1..=600))]
    pub seconds: u64,
    /// How long idle nodes are watched; a busy machine's, half as long.
    #[arg(long, value_name = "S", default_value_t = 600,
          value_parser = clap::value_parser!(u64).range(10..=3_600))]
    pub idle_seconds: u64,
    /// The number of values in row 85. The default is a month of twenty sensors.
    #[arg(long, value_name = "N", default_value_t = 10_368_000,
          value_parser = clap::value_parser!(u64).range(60_000..))]
    pub readings: u64,
    /// Where the reports go, and the data while it runs (a real disk, not memory).
    #[arg(long, value_name = "DIR", default_value = concat!(env!("CARGO_MANIFEST_DIR"),
          "/target/bench"))]
    pub out: PathBuf,
    /// Measure this roundel. Cargo's own is built with what the bench needs besides, and unwinds;
    /// tests/bench/run names the one that is shipped.
    #[arg(long, value_name = "FILE", env = "ROUNDEL_BINARY",
          default_value = ROUNDEL)]
    pub binary: PathBuf,
    /// Show the changes against an earlier report.json.
    #[arg(long, value_name = "FILE")]
    pub baseline: Option<PathBuf>,
    /// The commit that is measured, for the report.
    #[arg(long, value_name = "HASH", env = "ROUNDEL_COMMIT", default_value = "")]
    pub commit: String,
    /// Cargo says so.
    #[arg(long, hide = true)]
    pub bench: bool,
    #[command(flatten)]
    pub files: FileArgs,
    #[command(flatten)]
    pub sites: SiteArgs,
}

/// Sizes and programs of the rows on files.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Files")]
pub struct FileArgs {
    /// The program of Garage 2.2.
    #[arg(long, value_name = "FILE", env = "GARAGE_BINARY")]
    pub garage: Option<PathBuf>,
    /// An earlier roundel, for rows 63, 64 and 68. It must be one that stores files.
    #[arg(long, value_name = "FILE")]
    pub previous_binary: Option<PathBuf>,
    /// The size of the large object in rows 31, 32, 37 to 39, 41, 56, 59, 63 and 67.
    #[arg(long, value_name = "MB", default_value_t = 100,
        value_parser = clap::value_parser!(u64).range(1..=5_000))]
    pub object_mb: u64,
    /// The number of objects that row 34 lists.
    #[arg(long, value_name = "N", default_value_t = 10_000,
        value_parser = clap::value_parser!(u64).range(1..))]
    pub listed_objects: u64,
    /// The size of the backup in rows 35, 57 and 77 to 80, and of the files in row 58.
    #[arg(long, value_name = "MB", default_value_t = 1_000,
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub backup_mb: u64,
    /// The size of each of the eight transfers in row 36. The disk needs 24 times as much.
    #[arg(long, value_name = "MB", default_value_t = 1_000,
        value_parser = clap::value_parser!(u64).range(1..=5_000))]
    pub transfer_mb: u64,
    /// The size of the huge object in row 42. The disk needs three times as much.
    #[arg(long, value_name = "MB", default_value_t = 5_000,
        value_parser = clap::value_parser!(u64).range(1..=5_000))]
    pub huge_mb: u64,
    /// The number of small objects in rows 42, 66 and 67.
    #[arg(long, value_name = "N", default_value_t = 100_000,
        value_parser = clap::value_parser!(u64).range(10..))]
    pub small_objects: u64,
    /// The number of blocks in row 62. Eight million are 4 TB, and their records need 3 GB.
    #[arg(long, value_name = "N", default_value_t = 8_000_000,
        value_parser = clap::value_parser!(u64).range(40_000..))]
    pub blocks: u64,
    /// The boards' setting of this name, for which row 38 waits.
    #[arg(long, value_name = "S", default_value_t = 600,
        value_parser = clap::value_parser!(u64).range(30..=86_400))]
    pub tombstone_age_s: u64,
}

/// Sizes of the rows on sites.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Sites")]
pub struct SiteArgs {
    /// The number of objects of 2 MB that row 70 copies. Each takes about ten seconds.
    #[arg(long, value_name = "N", default_value_t = 8,
        value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub site_photos: u64,
    /// The size of the object in row 71.
    #[arg(long, value_name = "MB", default_value_t = 100,
        value_parser = clap::value_parser!(u64).range(30..=5_000))]
    pub site_object_mb: u64,
    /// The number of equal objects in row 72.
    #[arg(long, value_name = "N", default_value_t = 10_000,
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub site_objects: u64,
    /// How long each series of calls in row 73 lasts. A second has about ten calls.
    #[arg(long, value_name = "S", default_value_t = 60,
        value_parser = clap::value_parser!(u64).range(10..=3_000))]
    pub site_call_seconds: u64,
    /// Force this congestion control on every connection over the line [default: CUBIC, as in
    /// Linux, unless the program selects another].
    #[arg(long, value_name = "NAME", value_parser = ["cubic", "bbr", "reno"])]
    pub congestion_control: Option<String>,
}
