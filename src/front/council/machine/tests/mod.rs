//! Councils in virtual time: seeded worlds with faults and liars, and single scenarios.
//!
//! | Module | Purpose |
//! |---|---|
//! | `key` | cheap signatures that name their board |
//! | `world`, `board`, `client` | links and time; boards with their stores; polling clients |
//! | `liar` | the messages of lying sites |
//! | `oracle`, `model` | the invariants; a reference model of the state |
//! | `seed` | draws a world and its faults from a seed; the mutants |
//! | `scenario`, `state`, `storage` | tests of single cases |

mod board;
mod client;
mod key;
mod liar;
mod model;
mod oracle;
mod scenario;
mod seed;
mod state;
mod storage;
mod world;
