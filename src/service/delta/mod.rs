//! Deltas: foreign peers merge their state with the ring's, in DeCube's wire format.
//!
//! Both ways in, frames and `/crdt/delta`, make their calls through the typed entry, so the rights,
//! limits and triggers of the built-in methods apply.
//!
//! | Module | Purpose |
//! |---|---|
//! | `frame` | authenticates and answers one frame |
//! | `apply` | checks deltas, and applies them |
//! | `sync` | pages of signed deltas, Merkle roots, and the rate of syncs |
//! | `error` | errors as JSON-RPC codes, and as frames |
//!
//! `http/delta` has the HTTP resource.

mod apply;
mod error;
mod frame;
mod sync;

pub use error::error_frame;
pub use frame::{FrameAnswer, FrameRequest};
pub(crate) use sync::SyncState;
