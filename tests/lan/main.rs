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
mod http;
mod keys;
mod lab;
mod load;
mod netns;
mod network;
mod node;
mod outsider;
mod partial;
mod private;
mod queues;
mod relay;
mod ring;
mod script;
mod script_flood;
mod strong;
mod switch;
mod table;
mod voters;
mod wait;
mod waits;
mod writer;
mod zre;
mod zre_load;
