//! The boot report, after broken and ordinary boots. `boot_report.sh` has the steps.

use std::process::Command;

use crate::boot;

fn run(case: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/image/boot_report.sh");
    let mut command = Command::new(script);
    command.arg(boot::image()).arg(case).current_dir(&directory);
    let output = command.output().expect("the script runs");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn unusable_slots_are_reported() {
    run("unusable_slots");
}

#[test]
fn step_before_a_kernel_panic_is_reported() {
    run("kernel_panic");
}

#[test]
fn unusable_data_partition_is_reported() {
    run("unusable_data_partition");
}

#[test]
#[ignore = "boots twice: ./tests/run --long"]
fn only_the_first_boot_is_recorded_and_without_secrets() {
    run("ordinary_boots");
}
