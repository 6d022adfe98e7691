//! The real program on its own, against everything that is not meant for it: damaged datagrams
//! and streams, strangers with a key, bad requests, unusable data directories, a full card.
//!
//! Each test runs in a network and a mount namespace of its own with only `lo`, which needs root
//! and says so. Rings of several boards are the lab's (`tests/lan`).

mod access;
mod backup;
mod boundary;
mod datagram;
mod delay;
mod device;
mod disk;
mod dry;
mod hello;
mod keyed;
mod link;
mod lock;
mod log;
mod owner;
mod peer;
mod privilege;
mod process;
mod program;
mod request;
mod script;
mod script_limit;
mod start;
mod stop;
mod strong;
mod tls;
mod tolerant;
mod trigger;
mod unit;
mod watch;
mod worker;
mod zeromq;
mod zone;

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");
