//! The client that the verbs use to talk to a board.
//!
//! | Module | |
//! |---|---|
//! | [`args`], [`target`] | the shared arguments; the board that they select |
//! | [`rpc`], [`credential`] | JSON-RPC over HTTP and TLS; authentication |
//! | [`fleet`], `feed` | failover to another board of the ring; the changes of a watch |
//! | `login`, `sudo` | the stored boards and token; the account that they are stored for |
//! | `authority`, `proof` | the ring's certificate authority; the board that may get a token |
//! | `zone` | the interfaces of link-local IPv6 addresses |
//! | `roster`, [`pages`] | the names and addresses of boards; pagination |

pub(crate) mod address;
pub mod args;
pub(crate) mod authority;
pub mod credential;
pub(crate) mod feed;
pub mod fleet;
pub(crate) mod item;
pub(crate) mod login;
pub mod pages;
pub(crate) mod proof;
pub(crate) mod rings;
pub(crate) mod roster;
pub mod rpc;
pub(crate) mod sudo;
pub mod target;
pub(crate) mod zone;
