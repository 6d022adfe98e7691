//! The in-memory driver: runs many boards in one process, and does for each what `runtime::driver`
//! and the persistent store do on a device.
//!
//! | Module | Contents |
//! |---|---|
//! | `process` | one board: the order of its outputs, its streams, messages that wait for a store |
//! | `storage`, `listing` | the store |
//! | `lan`, `node`, `client`, `fault` | many boards on one network, in virtual time |
//!
//! The scenarios, the unit tests of the board's parts and the instruction counts run boards in a
//! [`World`]. The simulator has its own network, disks and clocks, which fail at random, so it uses
//! only `process` and `listing`.

mod client;
mod fault;
mod lan;
mod listing;
mod node;
mod process;
mod recovery;
mod storage;
pub mod task;

pub use self::fault::Captured;
pub use self::lan::World;
#[allow(unused_imports, reason = "only the scenarios add boards later")]
pub use self::node::{Node, SMALL_BLOCK_BYTES};
pub use self::storage::MemoryStore;
