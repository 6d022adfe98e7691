//! Fuzzes `frame` of `decube.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("decube_frame", bytes));
