//! Fuzzes `meter` of `http2.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("http2", bytes));
