//! The host machine: its hardware, its background load and its fsync latency.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use serde::{Deserialize, Serialize};

use crate::fault::Fault;

/// Number of appends in the disk probe.
const PROBE_WRITES: usize = 300;
/// Size of each append.
const PROBE_BYTES: usize = 4_096;
/// The disk counts as quiet if the probe's median is below this.
pub const PROBE_QUIET_MS: f64 = 0.5;
/// Highest share of all cores that other processes may use on a quiet machine, before the run and
/// during each row. The share includes the kernel's work for the benchmark's sockets and files.
pub const FOREIGN_QUIET: f64 = 0.15;
/// How long the other processes are observed before the run.
const FOREIGN_SAMPLE_TIME: Duration = Duration::from_secs(2);
/// Unit of the times in /proc/stat.
const TICKS_PER_SECOND: f64 = 100.0;

/// Hardware and kernel of the host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Machine {
    /// Processor model.
    pub cpu: String,
    pub cores: usize,
    pub memory_mb: u64,
    /// Kernel release.
    pub kernel: String,
}

impl Machine {
    pub fn detect() -> Result<Self, Fault> {
        let cpus = fs::read_to_string("/proc/cpuinfo")?;
        // ARM kernels do not report a model name there.
        let model = cpus
            .lines()
            .find_map(|line| line.strip_prefix("model name"))
            .map(|line| line.trim_start_matches([' ', '\t', ':']).to_owned());
        let memory = fs::read_to_string("/proc/meminfo")?;
        let kib: u64 = memory
            .lines()
            .find_map(|line| line.strip_prefix("MemTotal:"))
            .and_then(|line| line.split_whitespace().next()?.parse().ok())
            .ok_or_else(|| Fault::new("/proc/meminfo has no MemTotal"))?;
        Ok(Machine {
            cpu: model.unwrap_or_else(|| std::env::consts::ARCH.to_owned()),
            cores: std::thread::available_parallelism()?.get(),
            memory_mb: kib * 1_024 / 1_000_000,
            kernel: fs::read_to_string("/proc/sys/kernel/osrelease")?
                .trim()
                .to_owned(),
        })
    }
}

/// Latency of an append followed by fdatasync.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Probe {
    pub median_ms: f64,
    pub p99_ms: f64,
}

/// Measures 300 synced appends of 4 KiB in `dir`.
pub fn probe(dir: &Path) -> Result<Probe, Fault> {
    let path = dir.join("probe");
    let mut file = OpenOptions::new().create(true).append(true).open(&path)?;
    let block = [0x5a; PROBE_BYTES];
    let mut times = Vec::with_capacity(PROBE_WRITES);
    for _ in 0..PROBE_WRITES {
        let start = Instant::now();
        file.write_all(&block)?;
        File::sync_data(&file)?;
        times.push(start.elapsed().as_secs_f64() * 1e3);
    }
    fs::remove_file(&path)?;
    times.sort_by(f64::total_cmp);
    Ok(Probe {
        median_ms: times[PROBE_WRITES / 2],
        p99_ms: times[PROBE_WRITES * 99 / 100],
    })
}

/// Measures the share of all cores that other processes use now. The load average would also count
/// the build that has just ended.
pub fn sample_foreign_share() -> Result<f64, Fault> {
    let monitor = CpuMonitor::begin()?;
    std::thread::sleep(FOREIGN_SAMPLE_TIME);
    monitor.foreign_share()
}

/// Tracks CPU time from a starting point, to detect load from other processes.
pub struct CpuMonitor {
    busy_s: f64,
    own_s: f64,
    start: Instant,
}

impl CpuMonitor {
    pub fn begin() -> Result<Self, Fault> {
        Ok(CpuMonitor {
            busy_s: busy_s()?,
            own_s: own_s()?,
            start: Instant::now(),
        })
    }

    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns the share of all cores used by other processes. Servers of the benchmark that are
    /// still running count as other processes.
    pub fn foreign_share(&self) -> Result<f64, Fault> {
        let cores = std::thread::available_parallelism()?.get() as f64;
        let foreign = (busy_s()? - self.busy_s) - (own_s()? - self.own_s);
        Ok((foreign / self.elapsed().as_secs_f64() / cores).max(0.0))
    }
}

/// Non-idle seconds of all cores since boot (proc_stat(5)).
fn busy_s() -> Result<f64, Fault> {
    let text = fs::read_to_string("/proc/stat")?;
    let line = text.lines().next().unwrap_or("");
    let ticks: Vec<f64> = line
        .split_whitespace()
        .skip(1)
        .filter_map(|it| it.parse().ok())
        .collect();
    // user nice system idle iowait irq softirq steal; guests are within user and nice.
    match ticks.get(..8) {
        Some(all) => Ok((all.iter().sum::<f64>() - all[3] - all[4]) / TICKS_PER_SECOND),
        None => Err(Fault::new("/proc/stat has another form")),
    }
}

/// CPU seconds used by this process and its reaped children.
fn own_s() -> Result<f64, Fault> {
    let mut seconds = 0.0;
    for who in [UsageWho::RUSAGE_SELF, UsageWho::RUSAGE_CHILDREN] {
        let usage = getrusage(who)?;
        let us = usage.user_time().num_microseconds() + usage.system_time().num_microseconds();
        seconds += us as f64 / 1e6;
    }
    Ok(seconds)
}
