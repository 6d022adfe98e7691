//! Fuzzes `grpc` of `etcd.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("etcd_grpc", bytes));
