//! `roundel top`, `roundel shell` and `roundel lock` on a terminal, with real boards.
//!
//! The tests hold the other end of a pseudo-terminal. Each runs in a network namespace of its own
//! with only `lo`, which needs root and says so.

mod board;
mod lock;
mod panic;
mod pty;
mod shell;
mod top;

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");
