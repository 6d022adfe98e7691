//! Fuzzes `compressed` of `restic.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("restic_compressed", bytes));
