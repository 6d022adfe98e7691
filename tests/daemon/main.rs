//! Tests of the real daemon, with a focus on bad input: malformed datagrams and streams,
//! non-members that hold the cluster key, invalid requests, unusable data directories and a full SD
//! card.
//!
//! Each test runs in its own network and mount namespaces with only `lo`. That needs root, and the
//! tests fail with a message otherwise. `tests/lan` covers rings of several boards on a LAN.

mod access;
mod account;
mod author;
mod backup;
mod boundary;
mod certificate;
mod copy;
mod council;
mod datagram;
mod decube;
mod delay;
mod device;
mod disk;
mod dry_run;
mod file;
mod gateway;
mod hello;
mod job;
mod keyed;
mod kv;
mod leak;
mod link;
mod lock;
mod log;
mod merge;
mod name;
mod object;
mod owner;
mod path;
mod peer;
mod privilege;
mod process;
mod program;
mod reading;
mod request;
mod restic;
mod ring_certificate;
mod script;
mod script_limit;
mod site;
mod start;
mod starved_script;
mod stop;
mod strong;
mod tls;
mod tolerant;
mod trigger;
mod unit;
mod verb;
mod verb_merge;
mod watch;
mod webhook;
mod worker;
mod zeromq;
mod zone;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
