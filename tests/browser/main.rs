//! Tests of a board's web page in headless Chromium, driven over WebDriver.
//!
//! Boards, driver and browser run in a network namespace with only `lo`, so nothing can reach the
//! outside. Tests run one at a time because some measure timing. Screenshots are saved in
//! `target/browser`. Needs root, iproute2, chromium, chromium-headless-shell and chromium-driver,
//! and fails if any is missing.

mod access;
mod backup;
mod bucket;
mod canned;
mod check;
mod client;
mod damage;
mod family;
mod file;
mod fire;
mod first_hour;
mod history;
mod hostile;
mod job;
mod large;
mod layout;
mod machine;
mod mark;
mod merged;
mod message;
mod name;
mod opened;
mod owner;
mod phone;
mod photo;
mod process;
mod remote;
mod ring;
mod script;
mod site;
mod trash;
mod update;
mod voter;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
