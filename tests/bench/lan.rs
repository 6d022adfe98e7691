//! Rings in the LAN lab of `tests/lan` (boards in network namespaces on one bridge), observed
//! through their logs. The lab panics on failure; here a panic becomes an error of the row.

use std::any::Any;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use roundel::security::key::ClusterKey;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};

use crate::fault::Fault;
use crate::row::Context;
use crate::{ROUNDEL, ours};

/// Number of boards in a large ring.
pub const BOARDS: usize = 30;
/// Timeout for a large ring to form, for roundel and serf alike.
pub const FORM_TIME_MAX: Duration = Duration::from_secs(90);
/// Interval between reads of the logs.
const POLL: Duration = Duration::from_millis(5);

/// Runs `job` and converts a panic of the lab into an error.
///
/// # Errors
/// The error of `job`, or its panic message.
pub fn catch_panic<T>(job: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
    let caught = catch_unwind(AssertUnwindSafe(job));
    caught.unwrap_or_else(|panic| Err(Fault::new(panic_message(&*panic))))
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("the lab panicked").to_owned()
}

/// Where the boards store their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// For rows that measure writes.
    Disk,
    /// For large rings: thirty boards on one disk would measure the disk.
    Memory,
}

/// Creates a LAN for `boards` boards, each with the cluster key in a file, as an owner would
/// provide it.
pub fn keyed_lab(context: &Context, name: &str, boards: usize, storage: Storage) -> Lab {
    let mut lab = match storage {
        Storage::Disk => Lab::new(ROUNDEL, name, boards),
        Storage::Memory => Lab::in_memory(ROUNDEL, name, boards),
    };
    lab.program = context.binary.clone().into();
    let secret = ours::random().expect("the system draws random bytes");
    let key = ClusterKey::new(0, secret).to_text();
    for board in 1..=boards {
        let data = lab.directory().join(format!("data{board}"));
        fs::create_dir_all(&data).expect("the lab's directory is there");
        let file = data.join("cluster.key");
        ours::write_private(&file, &key).expect("the lab's directory is there");
    }
    lab
}

/// Starts a node on every board of the lab and waits until all have joined one ring.
pub fn form_ring(lab: &Lab, boards: usize) -> Vec<Node<'_>> {
    ring::form(lab, 0..boards)
}

/// Incremental reader of a growing log file.
pub struct Log {
    path: PathBuf,
    offset: usize,
}

impl Log {
    /// Starts reading at the current end of the file.
    pub fn from_end(path: PathBuf) -> Self {
        let offset = fs::metadata(&path).map_or(0, |it| it.len() as usize);
        Log { path, offset }
    }

    /// Starts reading at the beginning of the file.
    pub fn from_start(path: PathBuf) -> Self {
        Log { path, offset: 0 }
    }

    /// Returns the complete lines appended since the last call.
    pub fn lines(&mut self) -> Vec<String> {
        let Ok(length) = fs::metadata(&self.path).map(|it| it.len() as usize) else {
            return Vec::new();
        };
        if length == self.offset {
            return Vec::new();
        }
        let bytes = fs::read(&self.path).unwrap_or_default();
        let fresh = &bytes[self.offset.min(bytes.len())..];
        let whole = fresh
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |at| at + 1);
        self.offset += whole;
        let text = String::from_utf8_lossy(&fresh[..whole]);
        text.lines().map(str::to_owned).collect()
    }
}

/// Returns, for each log, the time from `start` until a line matched `wanted`.
///
/// # Errors
/// A log has no matching line by the deadline.
pub fn time_until_logged(
    logs: &mut [Log],
    start: Instant,
    deadline: Duration,
    wanted: impl Fn(&str) -> bool,
) -> Result<Vec<Duration>, Fault> {
    let mut times = vec![None; logs.len()];
    loop {
        for (log, times) in logs.iter_mut().zip(&mut times) {
            if times.is_none() && log.lines().iter().any(|line| wanted(line)) {
                *times = Some(start.elapsed());
            }
        }
        if let Some(all) = times.iter().copied().collect::<Option<Vec<_>>>() {
            return Ok(all);
        }
        if start.elapsed() > deadline {
            let missing = times.iter().filter(|times| times.is_none()).count();
            return Err(Fault::new(format!(
                "{missing} of {} boards say nothing of it in {deadline:?}",
                times.len()
            )));
        }
        std::thread::sleep(POLL);
    }
}
