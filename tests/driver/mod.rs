//! The in-memory driver: many boards in one process, with what `runtime::driver` and the flash
//! store do for one board on a device.
//!
//! | | |
//! |---|---|
//! | `process` | one board: its outputs in order, its streams, what must follow a store |
//! | `medium`, `listing` | the store |
//! | `lan`, `node`, `client`, `fault` | many boards on one network, in virtual time |
//!
//! The scenarios, the tests of the board's private parts and the counts of instructions run boards
//! in a [`World`]. The simulator has a network, disks and clocks that fail by the throw of dice: it
//! takes `process` and `listing` alone.

mod client;
mod fault;
mod lan;
mod listing;
mod medium;
mod node;
mod process;

pub use self::fault::Captured;
pub use self::lan::World;
pub use self::medium::Medium;
