//! Crash points: enumerated with strace, which then kills the process at each of them.
//!
//! strace counts each system call separately for each thread, so a crash point is a pair (call, n).
//! The first thread to reach its n-th such call is killed before making it, and the process with
//! it.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::is_long;

/// System calls that can change the disk. Writes to sockets and pipes match too, and are valid
/// crash points.
const CALLS: &str = "write,pwrite64,writev,pwritev,fdatasync,fsync,sync_file_range,rename,\
                     renameat,renameat2,ftruncate,fallocate,unlink,unlinkat,mkdir,mkdirat,openat";
/// Number of boards that run in parallel. A run mostly waits.
pub const WORKERS: usize = 4;

/// A crash just before a thread's `at`-th `call`.
#[derive(Clone, Debug)]
pub struct CrashPoint {
    call: String,
    at: usize,
}

impl CrashPoint {
    /// Returns whether the call makes an earlier write durable, or replaces a file.
    pub fn is_sync_or_rename(&self) -> bool {
        self.call.ends_with("sync") || self.call.starts_with("rename")
    }

    /// Runs `workload` with an strace command that kills it at this point, and returns its result.
    pub fn kill<T>(&self, workload: impl FnOnce(&[&str]) -> T) -> T {
        let inject = format!("inject={}:signal=KILL:when={}", self.call, self.at);
        let calls = format!("trace={}", self.call);
        let strace = ["strace", "-f", "-qq", "-o", "/dev/null", "-e", &calls, "-e"];
        workload(&[&strace[..], &[&inject]].concat())
    }
}

/// Returns every crash point of `workload`, which is run once under the given strace command and
/// returns whether it completed. Each call has as many points as the busiest thread made such
/// calls.
pub fn enumerate(workload: impl FnOnce(&[&str]) -> bool) -> Vec<CrashPoint> {
    let trace = tempfile::NamedTempFile::new().expect("a file");
    let path = trace.path().display().to_string();
    let calls = format!("trace={CALLS}");
    let strace = ["strace", "-f", "-qq", "-o", &path, "-e", &calls];
    assert!(workload(&strace), "an undisturbed life comes to its end");
    let text = fs::read_to_string(trace.path()).expect("strace wrote it");
    let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for line in text.lines().filter(|line| !line.contains(" resumed>")) {
        let Some((thread, rest)) = line.split_once(' ') else {
            continue;
        };
        if let Some((call, _)) = rest.trim_start().split_once('(') {
            *counts.entry((thread, call)).or_default() += 1;
        }
    }
    let mut most: BTreeMap<&str, usize> = BTreeMap::new();
    for ((_, call), count) in counts {
        let most = most.entry(call).or_default();
        *most = count.max(*most);
    }
    let points = most.into_iter().flat_map(|(call, count)| {
        let point = move |at| CrashPoint {
            call: call.to_owned(),
            at,
        };
        (1..=count).map(point)
    });
    points.collect()
}

/// Tries points on `workers` threads, each point in its own network namespace. Tries all with
/// ROUNDEL_LONG, otherwise an even sample of `count_in_ci`.
pub fn try_all<P: Sync, T: Send>(
    points: Vec<P>,
    (count_in_ci, workers): (usize, usize),
    attempt: impl Fn(&P) -> T + Sync,
) -> Vec<T> {
    let step = match is_long() {
        true => 1,
        false => points.len().div_ceil(count_in_ci),
    };
    let chosen: Vec<_> = points.into_iter().step_by(step).collect();
    let (next, results) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                while let Some(point) = chosen.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = isolated(|| attempt(point));
                    results
                        .lock()
                        .expect("no worker panics with it")
                        .push(result);
                }
            });
        }
    });
    results.into_inner().expect("the workers have ended")
}
