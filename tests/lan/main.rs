//! The LAN lab: real nodes in network namespaces on one bridge. Needs root; nothing leaves by the
//! host's own interfaces. `./tests/run` runs it against the release binary, three tests at a time,
//! and those that fail once more alone. Figures are asserted at five times the goal, and printed.

mod absence;
mod audit;
mod automation;
mod backup;
mod caller;
mod campaign;
mod card;
mod damage;
mod diskless;
mod failing;
mod failover;
mod flood;
mod forgery;
mod forming;
mod harness;
mod home;
mod keys;
mod load;
mod network;
mod outsider;
mod partial;
mod private;
mod queues;
mod relay;
mod script;
mod script_flood;
mod strong;
mod table;
mod voters;
mod waits;
mod zre;
mod zre_load;

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");
