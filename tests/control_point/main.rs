//! Real UPnP control points and JSON-RPC libraries against real boards, over a bridge and on `lo`:
//! what they find, call and hear. Needs root; the lab is that of `tests/lan`, and nothing leaves by
//! the host's own interfaces. `./tests/run` installs the control points and runs these against the
//! release binary: figures are asserted at five times the goal, and printed.

mod action;
mod client;
mod conflict;
mod device;
mod event;
mod finding;
mod library;
mod light;
mod name;
mod question;
mod search;
mod timing;
mod zeromq;
mod zre;

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");
