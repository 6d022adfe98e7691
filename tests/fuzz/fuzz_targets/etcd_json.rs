//! Fuzzes `json` of `etcd.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("etcd_json", bytes));
