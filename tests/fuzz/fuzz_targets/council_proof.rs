//! Fuzzes `proof` of `council.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("council_proof", bytes));
