//! Fuzzes `discovery` of `machine.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("discovery", bytes));
