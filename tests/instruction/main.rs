//! Counts the instructions of the hot paths with callgrind, and compares them with the baseline in
//! `counts.toml`. A change of more than two per cent either way fails.
//!
//! Unlike times, instruction counts are the same on a busy machine. Valgrind presents every x86-64
//! processor with AVX2 as the same model, so code that dispatches on CPU features (hashes, string
//! functions) takes the same path. Other processors have no baseline. The baseline holds for one
//! compiler and one lock file; renew it when they change:
//!
//! ```text
//! ROUNDEL_RENEW=1 ./tests/run instruction
//! ```
//!
//! Each count includes a little overhead of the harness: formatting a request's text and, for
//! boards in memory, the maps that stand in for their storage.

#[path = "../driver/mod.rs"]
#[allow(dead_code, unused_imports)]
mod driver;
#[path = "../conformance/environment.rs"]
mod environment;
#[path = "../conformance/fake.rs"]
#[allow(dead_code)]
mod fake;

mod baseline;
mod count;
mod path;
mod ring;

use baseline::{Baseline, RENEW, change_percent};
use path::PATHS;

/// Name of the test that runs itself under callgrind. It must match the function's name.
const COUNTED_TEST: &str = "hot_paths_cost_the_instructions_that_are_kept";

/// Decodes a line of hex digits.
fn hex(line: &str) -> Vec<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(16).expect("a hex digit") as u8;
    let pairs = line.as_bytes().chunks(2);
    pairs
        .map(|pair| digit(pair[0]) << 4 | digit(pair[1]))
        .collect()
}

/// Whether this processor has a baseline. Valgrind presents one without AVX2 as another model.
fn has_counts() -> bool {
    #[cfg(target_arch = "x86_64")]
    let known = std::arch::is_x86_feature_detected!("avx2");
    #[cfg(not(target_arch = "x86_64"))]
    let known = false;
    known
}

#[test]
fn hot_paths_cost_the_instructions_that_are_kept() {
    let is_release = !std::hint::black_box(roundel_base::HAS_ASSERTIONS);
    assert!(
        is_release,
        "a release build is counted: ./tests/run instruction"
    );
    if count::run_if_child() {
        return;
    }
    assert!(
        has_counts(),
        "counts are kept for x86-64 with AVX2 only, which this machine is not; run it elsewhere"
    );
    let fresh = Baseline {
        compiler: count::version("rustc"),
        valgrind: count::version("valgrind"),
        instructions: PATHS
            .iter()
            .map(|path| {
                (
                    path.name.to_owned(),
                    count::per_repetition(path, COUNTED_TEST),
                )
            })
            .collect(),
    };
    let renew = std::env::var_os(RENEW).is_some();
    let before = Baseline::read();
    for (name, count) in &fresh.instructions {
        let baseline = before.as_ref().ok();
        match baseline.and_then(|baseline| baseline.instructions.get(name)) {
            Some(baseline) => println!(
                "{name}: {count} ({:+.2} %)",
                change_percent(*baseline, *count)
            ),
            None => println!("{name}: {count}"),
        }
    }
    if renew {
        fresh.write();
        return;
    }
    let before = before.unwrap_or_else(|error| panic!("tests/instruction/counts.toml: {error}"));
    let found = before.differences(&fresh);
    assert!(
        found.is_empty(),
        "{}\nwhen this is meant, keep the fresh counts: {RENEW}=1 ./tests/run instruction",
        found.join("\n")
    );
}
