//! DeCube's wire format, with which foreign peers exchange deltas: frames, and JSON messages.
//!
//! `docs/reference/decube.md` specifies it. Signatures are only taken apart here; `front/decube`
//! verifies and creates them.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`frame`] | the header, and compression |
//! | `delta` | parses a delta, and encodes the deltas of a stored item |
//! | `state` | the lanes and entries of a merged value |
//! | `message` | batches and sync requests |
//! | `signature` | the bytes that a signature covers |
//! | `object` | typed access to the members of a JSON object |
//!
//! Source: DeCube's network protocol, "Gossip Protocol" and "Message Formats".

mod delta;
mod message;
mod object;
mod signature;
mod state;
#[cfg(test)]
mod tests;

pub use delta::{Change, Delta, emit_deltas};
pub use message::{Batch, SyncRequest, operations, token};
pub use object::MessageError;
pub use roundel_wire::foreign as frame;
pub use signature::{Sender, Signed};
