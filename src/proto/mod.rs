//! L2: the protocol state machines. They take and return plain values, and own no socket, file,
//! clock, thread or random source. The architecture page (`src/lib.rs`) describes their contract.

// Unit tests of private code run boards in the driver of `tests/driver`, which refers to this crate
// by name.
#[cfg(test)]
extern crate self as roundel_proto;

pub mod admission;
pub mod board;
pub mod clock;
pub mod consensus;
pub mod detector;
pub mod fingerprint;
pub mod gena;
pub mod keyring;
pub mod mdns;
mod migrate;
pub mod object;
pub mod owner;
pub mod placement;
pub mod program;
pub mod relay;
pub mod replication;
pub mod ring;
pub mod roster;
pub mod schedule;
pub mod session;
pub mod ssdp;
pub mod zmtp;
pub mod zre;
