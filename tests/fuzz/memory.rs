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

/// Returns the heap that a target may take for any input, however short.
fn fixed_bytes(target: &str) -> usize {
    match target {
        // Their parsers expand namespaces, pointers or compressed data up to a limit of 1 MiB.
        "xml" | "soap" | "description" | "dav" | "device" | "mdns" | "decube_frame" => 4 * MIB,
        _ => MIB / 4,
    }
}

/// Runs a target on an input of `input_bytes` bytes, and panics if it has exceeded the limit.
pub fn check(target: &str, input_bytes: usize, run: impl FnOnce()) {
    let before = HEAP.current_usage();
    HEAP.reset_peak_usage();
    run();
    let peak = HEAP.peak_usage().saturating_sub(before);
    let max = fixed_bytes(target) + BYTES_PER_INPUT_BYTE_MAX * input_bytes;
    assert!(
        peak <= max,
        "{target} took {peak} bytes for an input of {input_bytes}; the limit is {max}"
    );
}
