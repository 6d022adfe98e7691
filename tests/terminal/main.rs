//! `roundel top`, `shell`, `lock` and the verbs that ask, on a terminal, with real boards.
//!
//! The tests control the master side of a pseudo-terminal. Each runs in its own network namespace
//! with only `lo`. That needs root, and the tests fail with a message otherwise.

mod board;
mod history;
mod lock;
mod panic;
mod path;
mod pty;
mod replace;
mod shell;
mod top;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
