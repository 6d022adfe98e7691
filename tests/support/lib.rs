//! Shared code of the tests and the bench that run the `roundel` program.
//!
//! Cargo gives the path of the program only to test targets, as `CARGO_BIN_EXE_roundel`. Each
//! target keeps it in a constant `ROUNDEL` and passes it to the functions here.

pub mod http;
pub mod lab;
pub mod namespace;
pub mod wait;
