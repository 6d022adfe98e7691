//! JSON-RPC 2.0 with Round's extra members: parses and encodes requests and responses.
//!
//! A single pass checks the grammar, the depth and the uniqueness of member names, and splits the
//! envelope into borrowed slices. Ids, params and values keep the exact text that was sent. `bson`
//! converts BSON to JSON first. `service/method` implements the methods.
//!
//! Source: JSON-RPC 2.0 specification (2013-01-04), RFC 8259, RFC 7493 §2.3 (no duplicate names).

pub mod bson;
mod code;
mod digest;
mod query;
mod request;
mod response;
mod scan;
pub mod tree;
mod vts;

pub use code::Code;
pub use digest::digest_member;
pub use query::{Query, QueryError};
pub use request::{Dest, Invalid, Message, Params, Request, nearest};
pub use response::{ErrorObject, Response, ResponseError};
pub use scan::{Fault, Json};
pub use vts::{BOARDS_MAX, Stamps};
