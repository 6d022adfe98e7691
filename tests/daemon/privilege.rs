//! The privileges that a board keeps after starting as root, and the systemd unit that starts it
//! unprivileged.

use std::fs;
use std::process::Command;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;

use crate::ROUNDEL;
use crate::process::{assert_healthy, start_board};

/// Returns a field of /proc/PID/status, such as a capability set, for every thread.
fn thread_status(daemon: &Daemon, field: &str) -> Vec<String> {
    let tasks = fs::read_dir(format!("/proc/{}/task", daemon.pid())).expect("it runs");
    let read = |path| fs::read_to_string(path).expect("it runs");
    let all = tasks.map(|task| read(task.expect("a task").path().join("status")));
    let value = |status: String| {
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        line.expect("the kernel tells it").trim().to_owned()
    };
    all.map(value).collect()
}

#[test]
fn root_board_drops_all_capabilities() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        assert_healthy(&mut daemon);
        for field in ["CapPrm:", "CapEff:", "CapInh:", "CapAmb:", "CapBnd:"] {
            let threads = thread_status(&daemon, field);
            assert!(threads.len() > 1, "the store has threads of its own");
            for value in threads {
                let bits = u64::from_str_radix(&value, 16).expect("a bit set");
                assert_eq!(bits, 0, "{field} {value}");
            }
        }
        assert!(
            thread_status(&daemon, "NoNewPrivs:")
                .iter()
                .all(|value| value == "1")
        );
    });
}

#[test]
fn foreign_data_directory_keeps_file_capabilities() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let nobody = Some(65_534);
        std::os::unix::fs::chown(data.path(), nobody, nobody).expect("we are root");
        let mut daemon = start_board(data.path(), &[]);
        assert_healthy(&mut daemon);
        // CAP_DAC_OVERRIDE and CAP_FOWNER.
        let expected = format!("{:016x}", (1 << 1) | (1 << 3));
        assert!(
            thread_status(&daemon, "CapEff:")
                .iter()
                .all(|value| *value == expected)
        );
    });
}

/// systemd accepts the unit, and its sandbox allows little beyond network access.
#[test]
fn systemd_unit_is_valid_and_sandboxed() {
    let unit = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/board/common/systemd/roundel.service"
    );
    let directory = tempfile::tempdir().expect("a directory");
    let copy = directory.path().join("roundel.service");
    let text = fs::read_to_string(unit).expect("the unit");
    // The binary may not be installed where the unit expects it.
    let here = text.replace("/usr/bin/roundel", ROUNDEL);
    fs::write(&copy, here).expect("our file");
    let analyze = |arguments: &[&str]| {
        let output = Command::new("systemd-analyze")
            .args(arguments)
            .arg(&copy)
            .env("SYSTEMD_PAGER", "cat")
            .output()
            .expect("systemd-analyze is there (Debian: systemd); tests/install.sh installs it");
        let text = [output.stdout, output.stderr].concat();
        (output.status, String::from_utf8_lossy(&text).into_owned())
    };
    let (status, report) = analyze(&["verify", "--man=no"]);
    assert!(status.success() && report.is_empty(), "{report}");
    // An exposure of 10 means no sandbox. The threshold is in tenths.
    let (status, report) = analyze(&["security", "--offline=true", "--threshold=20"]);
    let overall = report.lines().find(|line| line.contains("Overall"));
    println!("{}", overall.unwrap_or_default());
    assert!(status.success(), "{report}");
}
