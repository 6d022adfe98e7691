//! The benchmark report, as JSON, as text and as Markdown.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::argument::Args;
use crate::fault::Fault;
use crate::figure::{Figure, find, format_number};
use crate::goal::GoalResult;
use crate::machine::{FOREIGN_QUIET, Machine, PROBE_QUIET_MS, Probe, probe, sample_foreign_share};
use crate::row::{Context, ROWS};
use crate::{ROUNDEL, drawing, table};

/// The results of a whole run.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Start of the run, in seconds since the Unix epoch.
    pub unix_time: u64,
    pub machine: Machine,
    /// The measured commit, or empty if none was given.
    pub commit: String,
    /// The kind and size of the measured binary.
    pub binary: String,
    /// Versions of roundel and of the systems that it is compared with.
    pub versions: Vec<String>,
    /// Number of repetitions.
    pub reps: u32,
    /// The same for the rows on growth.
    pub growth_reps: u32,
    /// Duration of each load.
    pub seconds: u64,
    /// How long idle boards were observed.
    pub idle_seconds: u64,
    /// Disk probe before the first row.
    pub probe_before: Probe,
    /// Disk probe after the last row.
    pub probe_after: Option<Probe>,
    /// Share of all cores that other processes used before the first row.
    pub foreign_cpu_share: f64,
    pub rows: Vec<RowReport>,
}

/// One row of the table, or several that are measured together.
#[derive(Debug, Serialize)]
pub struct RowReport {
    pub numbers: Vec<u32>,
    pub name: String,
    /// How long the measurement took.
    pub seconds: f64,
    /// Share of all cores that other processes used during the row.
    pub foreign_cpu_share: f64,
    /// The error message, if the row failed.
    pub failed: Option<String>,
    pub figures: Vec<Figure>,
    /// The outcome of each goal, once the run has ended.
    pub judged: Vec<GoalResult>,
}

/// The figures of an earlier run's report.json.
#[derive(Debug, Deserialize)]
pub struct Baseline {
    rows: Vec<BaselineRow>,
}

#[derive(Debug, Deserialize)]
struct BaselineRow {
    figures: Vec<Figure>,
}

impl Baseline {
    pub fn read(path: &Path) -> Result<Self, Fault> {
        let text =
            fs::read_to_string(path).map_err(|it| Fault::from(it).context(path.display()))?;
        serde_json::from_str(&text).map_err(|it| Fault::from(it).context(path.display()))
    }
}

impl Report {
    /// Starts a report with the machine's description, load and disk probe.
    pub fn begin(context: &Context, args: &Args) -> Result<Self, Fault> {
        // Otherwise the files of a build that has just ended are written during the disk probe.
        nix::unistd::syncfs(fs::File::open(context.dir())?)?;
        let foreign_cpu_share = sample_foreign_share()?;
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        Ok(Report {
            unix_time: since.map_or(0, |since| since.as_secs()),
            machine: Machine::detect()?,
            commit: args.commit.clone(),
            binary: describe_binary(&context.binary)?,
            versions: versions(&args.binary),
            reps: args.reps,
            growth_reps: context.growth_reps,
            seconds: args.seconds,
            idle_seconds: args.idle_seconds,
            probe_before: probe(context.dir())?,
            probe_after: None,
            foreign_cpu_share,
            rows: Vec::new(),
        })
    }

    /// Probes the disk again and evaluates the goals.
    pub fn end(&mut self, context: &Context) -> Result<(), Fault> {
        self.probe_after = Some(probe(context.dir())?);
        let quiet = self.is_quiet();
        for row in &mut self.rows {
            let quiet = quiet && row.foreign_cpu_share <= FOREIGN_QUIET;
            let goals = ROWS
                .iter()
                .find(|it| it.numbers == row.numbers)
                .map_or(&[][..], |row| row.goals);
            let judged = goals.iter().map(|goal| goal.judge(&row.figures, quiet));
            row.judged = judged.collect();
        }
        Ok(())
    }

    fn is_quiet(&self) -> bool {
        let probes = [Some(self.probe_before), self.probe_after];
        let mut probes = probes.iter().flatten();
        probes.all(|probe| probe.median_ms < PROBE_QUIET_MS)
            && self.foreign_cpu_share <= FOREIGN_QUIET
    }

    /// Describes the machine and its state before the first row.
    pub fn preamble(&self) -> String {
        let Machine {
            cpu,
            cores,
            memory_mb,
            kernel,
        } = &self.machine;
        let probe = self.probe_before;
        format!(
            "{cpu}, {cores} cores, {memory_mb} MB, Linux {kernel}\n{}\nmeasured: {}\n\
             probe: 4 KiB append + fdatasync, median {:.3} ms, p99 {:.3} ms; \
             others use {:.0} % of the cores{}\n\
             {} repetitions ({} for growth), loads of {} s, idle for {} s\n",
            self.versions.join("; "),
            self.binary,
            probe.median_ms,
            probe.p99_ms,
            self.foreign_cpu_share * 100.0,
            match self.is_quiet() {
                true => "",
                false => " — busy: times and rates will not be judged",
            },
            self.reps,
            self.growth_reps,
            self.seconds,
            self.idle_seconds,
        )
    }

    /// Formats all figures and goal outcomes, with the changes since `baseline`.
    pub fn text(&self, baseline: Option<&Baseline>) -> String {
        let mut text = String::new();
        for row in &self.rows {
            row.write(&mut text, baseline);
        }
        if let Some(probe) = self.probe_after {
            let _ = writeln!(text, "probe after: median {:.3} ms", probe.median_ms);
        }
        let _ = writeln!(text, "\nGoals");
        for judged in self.rows.iter().flat_map(|row| &row.judged) {
            let reached = judged.reached.map_or("–".to_owned(), format_number);
            let reference = judged.reference.as_deref().unwrap_or("");
            let goal = format!("{} {} {reference}", judged.measure, judged.limit);
            let (row, outcome) = (judged.row, judged.judgement.label());
            let _ = writeln!(text, "  {row:>2}  {goal:<64} {reached:>9}  {outcome}");
        }
        text
    }

    /// Formats the conditions of the run, and the goals as one table.
    fn markdown(&self) -> String {
        let mut text = String::new();
        for line in self.preamble().lines() {
            let _ = writeln!(text, "- {line}");
        }
        let _ = write!(text, "\n{}", table::HEAD);
        for row in &self.rows {
            text.push_str(&table::section(&row.name, &row.judged));
        }
        text
    }

    /// Writes report.json, report.md and report.svg.
    pub fn write(&self, dir: &Path) -> Result<(), Fault> {
        fs::write(dir.join("report.md"), self.markdown())?;
        let json = serde_json::to_string_pretty(self)?;
        fs::write(dir.join("report.json"), json + "\n")?;
        let figures: Vec<Figure> = self.figures().cloned().collect();
        let caption = format!(
            "{}, {} cores; medians of {}, lines from least to most",
            self.machine.cpu, self.machine.cores, self.reps
        );
        fs::write(dir.join("report.svg"), drawing::svg(&figures, &caption))?;
        Ok(())
    }

    fn figures(&self) -> impl Iterator<Item = &Figure> {
        self.rows.iter().flat_map(|row| &row.figures)
    }
}

impl RowReport {
    fn write(&self, text: &mut String, baseline: Option<&Baseline>) {
        let numbers: Vec<_> = self.numbers.iter().map(u32::to_string).collect();
        let _ = writeln!(text, "Row {}: {}", numbers.join(", "), self.name);
        if let Some(failed) = &self.failed {
            let _ = writeln!(text, "  FAILED: {failed}\n");
            return;
        }
        for figure in &self.figures {
            let Some(summary) = figure.summary() else {
                continue;
            };
            let line = format!(
                "  {:>2}  {:<22} {:<32} {:>10} {:<4} ({} – {})",
                figure.row,
                figure.system,
                figure.measure,
                format_number(summary.median),
                figure.unit,
                format_number(summary.min),
                format_number(summary.max)
            );
            let change = baseline.and_then(|baseline| change(figure, summary.median, baseline));
            let _ = writeln!(text, "{line}{}", change.unwrap_or_default());
        }
        let foreign = self.foreign_cpu_share * 100.0;
        let _ = writeln!(
            text,
            "  took {:.0} s; others used {foreign:.0} % of the cores meanwhile\n",
            self.seconds
        );
    }
}

/// Formats the change of a median relative to the baseline.
fn change(figure: &Figure, median: f64, baseline: &Baseline) -> Option<String> {
    let mut rows = baseline.rows.iter();
    let before =
        rows.find_map(|row| find(&row.figures, figure.row, &figure.system, &figure.measure))?;
    let before = before.summary()?.median;
    let percent = (median / before - 1.0) * 100.0;
    percent
        .is_finite()
        .then(|| format!("  {percent:+.0} % (was {})", format_number(before)))
}

/// Names the build that `binary` comes from, with its linkage and size.
fn describe_binary(binary: &Path) -> Result<String, Fault> {
    /// A dynamically linked program names its loader within this many bytes.
    const HEADER_BYTES: usize = 4_096;
    let bytes = fs::read(binary)?;
    let mut header = bytes.windows(4).take(HEADER_BYTES);
    let is_static = !header.any(|window| window == b"/ld-");
    let kind = if is_static && binary.ends_with("board/roundel") {
        "the shipped binary, from image/cross.sh"
    } else if Path::new(ROUNDEL)
        .canonicalize()
        .is_ok_and(|it| it == binary)
    {
        "Cargo's build, not the shipped binary"
    } else {
        "a binary given by --binary or ROUNDEL_BINARY"
    };
    let linkage = if is_static { "static" } else { "dynamic" };
    let mb = bytes.len() as f64 / 1e6;
    Ok(format!("{kind} ({linkage}, {mb:.1} MB)"))
}

/// Returns the versions of roundel and of the other systems. A system that is not installed is
/// omitted here, and its row reports the error.
fn versions(binary: &Path) -> Vec<String> {
    let programs = [
        ("roundel", binary.as_os_str(), "--version"),
        ("etcd", "etcd".as_ref(), "--version"),
        ("redis", "redis-server".as_ref(), "--version"),
        ("serf", "serf".as_ref(), "version"),
        ("rclone", "rclone".as_ref(), "version"),
    ];
    // Each program prints its version in its own format: take the first word that starts with a
    // digit.
    let version = |(name, program, argument): &(&str, &std::ffi::OsStr, &str)| {
        let output = Command::new(program).arg(argument).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        let mut words = text
            .split_whitespace()
            .map(|word| word.trim_start_matches(['v', '=']));
        let found = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()))?;
        Some(format!("{name} {found}"))
    };
    programs.iter().filter_map(version).collect()
}
