//! Fuzzes `xml` of `s3.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| roundel_fuzz::run("s3_xml", bytes));
