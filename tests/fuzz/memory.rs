//! The limit on the heap that a fuzz target may take: a multiple of its input, plus a fixed amount.
//!
//! It covers all that the target holds at once, often a parsed value, its encoding and a second
//! parsed value. All threads count, so only one target may run at a time.

use peak_alloc::PeakAlloc;

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

const MIB: usize = 1 << 20;
/// A list doubles its capacity as it grows, and one byte can stand for an empty string of 24.
pub const BYTES_PER_INPUT_BYTE_MAX: usize = 64;

/// The inputs of these targets are lists of events or of damage, which they carry out one by one.
pub const SCRIPTED: [&str; 8] = [
    "board",
    "council_machine",
    "discovery",
    "extract",
    "messaging",
    "session",
    "site_link",
    "store",
];

/// Returns the heap that a target may take for any input, however short.
fn fixed_bytes(target: &str) -> usize {
    match target {
        // Their parsers expand namespaces, pointers or compressed data up to a limit of 1 MiB.
        "xml" | "soap" | "description" | "dav" | "device" | "mdns" | "decube_frame" => 4 * MIB,
        // A frame may ask for a window of 128 MiB, of which only the output is ever touched.
        "restic_compressed" => 264 * MIB,
        // These open a store or run state machines with buffers of their own.
        _ if SCRIPTED.contains(&target) => 16 * MIB,
        _ => MIB / 4,
    }
}

/// Runs a target on an input of `input_bytes` bytes, and panics if it has exceeded the limit.
pub fn check(target: &str, input_bytes: usize, run: impl FnOnce()) {
    let before = HEAP.current_usage();
    HEAP.reset_peak_usage();
    run();
    let peak = HEAP.peak_usage().saturating_sub(before);
    // This target holds two parsed states while a join parses both again.
    let copies = if target == "merged_record" { 4 } else { 1 };
    let max = fixed_bytes(target) + copies * BYTES_PER_INPUT_BYTE_MAX * input_bytes;
    assert!(
        peak <= max,
        "{target} took {peak} bytes for an input of {input_bytes}; the limit is {max}"
    );
}
