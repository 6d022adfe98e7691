//! L0: plain value types that every layer may use.
//!
//! Nothing here owns a socket, a file, a clock or a random source, and nothing here imports
//! another layer.

pub mod access;
pub mod activity;
pub mod call;
pub mod capacity;
pub mod cell;
pub mod code;
pub mod endpoint;
pub mod expiry;
pub mod health;
pub mod hint;
pub mod id;
pub mod integrity;
pub mod item;
pub mod keys;
pub mod limit;
pub mod member;
pub mod merge;
mod migrate;
pub mod mount;
pub mod mtime;
pub mod object;
pub mod outsider;
pub mod owner;
pub mod pace;
pub mod pair;
pub mod pointer;
pub mod problem;
pub mod program;
pub mod range;
pub mod rate;
pub mod reading;
pub mod remark;
pub mod rng;
pub mod site;
pub mod store;
pub mod strong;
pub mod sync;
pub mod text;
pub mod time;
pub mod tree;
pub mod version;

/// Whether this build checks the invariants that are too costly for a release. Use it instead of
/// `debug_assert!`, which the profile `dev` leaves out in the other layers.
pub const HAS_ASSERTIONS: bool = cfg!(any(debug_assertions, feature = "assertions"));
