//! The benchmark report, as JSON and as human-readable text.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::argument::Args;
use crate::drawing;
use crate::fault::Fault;
use crate::figure::{Figure, find, format_number};
use crate::goal::{GoalResult, Judgement};
use crate::machine::{
    FOREIGN_QUIET, LOAD_QUIET, Machine, PROBE_QUIET_MS, Probe, load_average, probe,
};
use crate::row::{Context, ROWS};

/// The results of a whole run.
#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    /// Start of the run, in seconds since the Unix epoch.
    pub unix_time: u64,
    pub machine: Machine,
    /// The measured commit, or empty if none was given.
    pub commit: String,
    /// Versions of roundel and of the systems that it is compared with.
    pub versions: Vec<String>,
    /// Number of repetitions.
    pub reps: u32,
    /// Duration of each load.
    pub seconds: u64,
    /// Disk probe before the first row.
    pub probe_before: Probe,
    /// Disk probe after the last row.
    pub probe_after: Option<Probe>,
    /// Load average before the first row.
    pub load_average: f64,
    pub rows: Vec<RowReport>,
    /// The outcome of each goal.
    pub judged: Vec<GoalResult>,
}

/// One row of the table, or several that are measured together.
#[derive(Debug, Serialize, Deserialize)]
pub struct RowReport {
    pub numbers: Vec<u32>,
    pub name: String,
    /// Share of all cores that other processes used during the row.
    pub foreign_cpu_share: f64,
    /// The error message, if the row failed.
    pub failed: Option<String>,
    pub figures: Vec<Figure>,
}

impl Report {
    /// Starts a report with the machine's description, load and disk probe.
    pub fn begin(context: &Context, args: &Args) -> Result<Self, Fault> {
        let load_average = load_average()?;
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        Ok(Report {
            unix_time: since.map_or(0, |since| since.as_secs()),
            machine: Machine::detect()?,
            commit: args.commit.clone(),
            versions: versions(&args.binary),
            reps: args.reps,
            seconds: args.seconds,
            probe_before: probe(context.dir())?,
            probe_after: None,
            load_average,
            rows: Vec::new(),
            judged: Vec::new(),
        })
    }

    /// Reads the report of an earlier run.
    pub fn read(path: &Path) -> Result<Self, Fault> {
        let text =
            fs::read_to_string(path).map_err(|it| Fault::from(it).context(path.display()))?;
        serde_json::from_str(&text).map_err(|it| Fault::from(it).context(path.display()))
    }

    /// Probes the disk again and evaluates the goals.
    pub fn end(&mut self, context: &Context) -> Result<(), Fault> {
        self.probe_after = Some(probe(context.dir())?);
        for row in &self.rows {
            let quiet = self.is_quiet() && row.foreign_cpu_share <= FOREIGN_QUIET;
            let goals = ROWS
                .iter()
                .find(|it| it.numbers == row.numbers)
                .map_or(&[][..], |row| row.goals);
            let judged = goals.iter().map(|goal| goal.judge(&row.figures, quiet));
            self.judged.extend(judged);
        }
        Ok(())
    }

    fn is_quiet(&self) -> bool {
        let probes = [Some(self.probe_before), self.probe_after];
        let mut probes = probes.iter().flatten();
        probes.all(|probe| probe.median_ms < PROBE_QUIET_MS)
            && self.load_average <= LOAD_QUIET * self.machine.cores as f64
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
            "{cpu}, {cores} cores, {memory_mb} MB, Linux {kernel}\n{}\n\
             probe: 4 KiB append + fdatasync, median {:.3} ms, p99 {:.3} ms; load average {:.2}{}\n\
             {} repetitions, loads of {} s\n",
            self.versions.join("; "),
            probe.median_ms,
            probe.p99_ms,
            self.load_average,
            match self.is_quiet() {
                true => "",
                false => " — busy: times and rates will not be judged",
            },
            self.reps,
            self.seconds,
        )
    }

    /// Formats all figures and goal outcomes, with the changes since `baseline`.
    pub fn text(&self, baseline: Option<&Report>) -> String {
        let mut text = String::new();
        for row in &self.rows {
            row.write(&mut text, baseline);
        }
        if let Some(probe) = self.probe_after {
            let _ = writeln!(text, "probe after: median {:.3} ms", probe.median_ms);
        }
        let _ = writeln!(text, "\nGoals");
        for judged in &self.judged {
            let word = match judged.judgement {
                Judgement::Met => "met",
                Judgement::Missed => "MISSED",
                Judgement::NotJudged => "not judged (busy)",
                Judgement::Unmeasured => "not measured",
            };
            let reached = judged.reached.map_or("–".to_owned(), format_number);
            let GoalResult { row, goal, .. } = judged;
            let _ = writeln!(text, "  {row:>2}  {goal:<52} {reached:>9}  {word}");
        }
        text
    }

    /// Writes report.json and report.svg.
    pub fn write(&self, dir: &Path) -> Result<(), Fault> {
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
    fn write(&self, text: &mut String, baseline: Option<&Report>) {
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
                "  {:>2}  {:<22} {:<16} {:>10} {:<4} ({} – {})",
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
            "  others used {foreign:.0} % of the cores meanwhile\n"
        );
    }
}

/// Formats the change of a median relative to the baseline.
fn change(figure: &Figure, median: f64, baseline: &Report) -> Option<String> {
    let before: Vec<Figure> = baseline.figures().cloned().collect();
    let before = find(&before, figure.row, &figure.system, &figure.measure)?;
    let before = before.summary()?.median;
    let percent = (median / before - 1.0) * 100.0;
    percent
        .is_finite()
        .then(|| format!("  {percent:+.0} % (was {})", format_number(before)))
}

/// Returns the versions of roundel and of the other systems. A system that is not installed is
/// omitted here, and its row reports the error.
fn versions(binary: &Path) -> Vec<String> {
    let programs = [
        ("roundel", binary.as_os_str(), "--version"),
        ("etcd", "etcd".as_ref(), "--version"),
        ("redis", "redis-server".as_ref(), "--version"),
        ("serf", "serf".as_ref(), "version"),
    ];
    // Each program prints its version in its own format: take the first word that starts with a
    // digit.
    let version = |(name, program, argument): &(&str, &std::ffi::OsStr, &str)| {
        let output = Command::new(program).arg(argument).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        let mut words = text
            .split_whitespace()
            .map(|word| word.trim_start_matches("v="));
        let found = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()))?;
        Some(format!("{name} {found}"))
    };
    programs.iter().filter_map(version).collect()
}
