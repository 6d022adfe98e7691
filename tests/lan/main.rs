//! The LAN lab: real boards in network namespaces on one bridge. Needs root; no traffic leaves
//! through the host's interfaces. `./tests/run` runs three tests at a time. Measurements are
//! printed, and asserted at five times the goal.

mod access;
mod audit;
mod authority;
mod automation;
mod backup;
mod campaign;
mod card;
mod corruption;
mod council;
mod credential;
mod decube;
mod diskless;
mod etcd_client;
mod expansion;
mod failover;
mod fault;
mod file_crash;
mod flood;
mod forgery;
mod forming;
mod harness;
mod home;
mod http2;
mod joining;
mod keys;
mod link_local;
mod load;
mod login;
mod merged;
mod merging;
mod network;
mod offline;
mod ownership;
mod partial;
mod pending;
mod private;
mod queues;
mod relay;
mod script;
mod script_flood;
mod site;
mod strong;
mod third_party;
mod voters;
mod waits;
mod zre;
mod zre_load;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
