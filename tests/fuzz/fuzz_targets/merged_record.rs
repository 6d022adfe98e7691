//! Fuzzes `record` of `decube.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("merged_record", bytes));
