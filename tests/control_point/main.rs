//! Third-party UPnP control points, JSON-RPC libraries and S3 clients against real boards, over a
//! bridge and on `lo`. Needs root. Uses the lab of `tests/lan`, so no traffic leaves through the
//! host's interfaces. `tests/install.sh` installs the clients. Measurements are printed, and
//! asserted at five times the goal.

mod action;
mod client;
mod conflict;
mod device;
mod discovery;
mod event;
mod last_change;
mod library;
mod light;
mod link;
mod maker;
mod mdns;
mod media;
mod multicast;
mod oracle;
mod recipe;
mod s3;
mod search;
mod timing;
mod zeromq;
mod zre;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
