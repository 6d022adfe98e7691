//! Counts instructions. This program runs itself under callgrind twice, repeating a path N and 2N
//! times. The difference is the cost of N repetitions, without start-up and setup.

use std::env;
use std::fs;
use std::process::Command;

use crate::path::{PATHS, Path};

/// Environment variable that tells the child process the name of a path and its number of
/// repetitions.
const PATH_VARIABLE: &str = "ROUNDEL_INSTRUCTION";

/// Runs the requested path if this process is the child under callgrind. Returns false otherwise.
pub fn run_if_child() -> bool {
    let Ok(request) = env::var(PATH_VARIABLE) else {
        return false;
    };
    let found = request.split_once(' ').and_then(|(name, times)| {
        let path = PATHS.iter().find(|path| path.name == name)?;
        Some((path, times.parse().ok()?))
    });
    let (path, times) = found.unwrap_or_else(|| panic!("{PATH_VARIABLE}={request}: no such path"));
    (path.run)(times);
    true
}

/// Counts the instructions of one repetition.
///
/// # Panics
/// If valgrind is missing or the path fails.
pub fn per_repetition(path: &Path, test: &str) -> u64 {
    let once = total(path, path.times, test);
    let twice = total(path, 2 * path.times, test);
    (twice - once) / u64::from(path.times)
}

fn total(path: &Path, times: u32, test: &str) -> u64 {
    let directory = tempfile::tempdir().expect("a directory can be made");
    let out = directory.path().join("callgrind.out");
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet"])
        .arg(format!("--callgrind-out-file={}", out.display()))
        .arg(env::current_exe().expect("this program has a path"))
        // A single test runs on the main thread.
        .args(["--exact", test, "--test-threads=1", "--nocapture"])
        // The environment is on the stack and must not affect the count.
        .env_clear()
        .env(PATH_VARIABLE, format!("{} {times}", path.name))
        .output()
        .unwrap_or_else(|error| panic!("valgrind runs ({error}); tests/install.sh installs it"));
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{}: {stderr}", path.name);
    let text = fs::read_to_string(&out).expect("callgrind has written its file");
    let line = text.lines().find_map(|line| line.strip_prefix("summary: "));
    let count = line.and_then(|count| count.trim().parse().ok());
    count.unwrap_or_else(|| panic!("callgrind's file has no summary: {stderr}"))
}

/// The first line of a tool's `--version`.
pub fn version(tool: &str) -> String {
    let output = Command::new(tool).arg("--version").output();
    let output = output.unwrap_or_else(|error| panic!("{tool} runs ({error})"));
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().next().unwrap_or_default().trim().to_owned()
}
