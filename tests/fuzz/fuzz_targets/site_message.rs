//! Fuzzes `message` of `site.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("site_message", bytes));
