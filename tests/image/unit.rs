//! The unit tests on the boards' architectures, under emulation.

use std::process::Command;
use std::time::Instant;

use crate::guest;

/// Number of cases per property test. An emulated CPU runs at a tenth of the speed.
const CASES: &str = "32";
/// Modules whose tests install a seccomp filter, which qemu-user does not support.
const NEED_SECCOMP: [&str; 2] = ["worker::tests::", "worker::inside::sandbox::"];

fn run(architecture: &str) {
    let emulator = match architecture {
        "armv7" => "qemu-arm",
        _ => "qemu-aarch64",
    };
    let built = guest::script("cross.sh", &[architecture, "--test"]);
    assert!(
        built.lines().count() > 1,
        "a program for each crate: {built}"
    );
    for tests in built.lines() {
        run_one(architecture, emulator, tests);
    }
}

fn run_one(architecture: &str, emulator: &str, tests: &str) {
    let start = Instant::now();
    let output = Command::new(emulator)
        .args([tests, "--include-ignored"])
        .args(NEED_SECCOMP.iter().flat_map(|module| ["--skip", module]))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env("PROPTEST_CASES", CASES)
        .output()
        .unwrap_or_else(|error| {
            panic!("{emulator} runs ({error}); tests/install.sh installs it");
        });
    let stdout = String::from_utf8_lossy(&output.stdout);
    let from = stdout.find("\nfailures:").unwrap_or(0);
    let counts = stdout
        .lines()
        .rfind(|line| line.starts_with("test result:"));
    assert!(output.status.success(), "{tests}: {}", &stdout[from..]);
    let counts = counts.unwrap_or_else(|| panic!("{stdout}"));
    println!("{architecture}, {:.0?}: {counts}", start.elapsed());
}

#[test]
#[ignore = "emulates two processors: ./tests/run --long"]
fn unit_tests_pass_on_board_architectures() {
    run("aarch64");
    run("armv7");
}
