//! Third-party UPnP control points and JSON-RPC libraries against real boards, over a bridge and on
//! `lo`: discovery, actions and events. Needs root. Uses the lab of `tests/lan`, so no traffic
//! leaves through the host's interfaces. `./tests/run` installs the control points and runs these
//! tests against the release binary. Measurements are printed, and asserted at five times the goal.

mod action;
mod client;
mod conflict;
mod device;
mod discovery;
mod event;
mod library;
mod light;
mod mdns;
mod multicast;
mod recipe;
mod search;
mod timing;
mod zeromq;
mod zre;

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");
