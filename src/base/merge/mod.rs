//! Merged values: counters, sets and maps whose replicas are joined instead of overwritten.
//!
//! A merged value is a state-based CRDT ([`Merged`]). It is stored as an ordinary binary record
//! whose version marks it as merged ([`Summary`]), so placement, quorums, hints and the hash tree
//! treat it like any other item. Two things differ:
//!
//! - Wherever two records of a key meet, [`join`] replaces the comparison of their versions.
//! - Clients are [`shown`] a plain number, array or object.
//!
//! A board changes a value by reading its record, applying a [`Mutation`], and writing the whole
//! record back. A put or remove of the key ends the value that existed at its timestamp, including
//! concurrent changes to that value. A value that is created later survives.
//!
//! The record that has seen the later remove does not win as a whole. A tombstone that one replica
//! failed to collect would otherwise discard the counts of a value that was created after it.

mod actor;
mod error;
mod kind;
mod mutation;
mod record;
mod state;
mod summary;
#[cfg(test)]
mod tests;
mod writer;

pub use actor::{Actor, BoardTag};
pub use error::MergeError;
pub use kind::Kind;
pub use mutation::Mutation;
pub use record::{apply_to_stored, imported, join, restamped, shown};
pub use state::{Entry, Field, Lane, Merged, Part};
pub use summary::{Summary, includes, is_written_by, kind_of};
pub use writer::{Applied, Writer};

/// The most elements or fields in one call.
pub const NAMES_MAX: usize = 64;
/// The longest element or field name, in bytes.
pub const NAME_BYTES_MAX: usize = 1_024;
/// The size in bytes beyond which a change may not grow a record. Every change rewrites the whole
/// record on each replica.
pub const RECORD_BYTES_MAX: usize = 64 * 1_024;
/// The size in bytes up to which a foreign delta or a restored backup is accepted. Replicas that
/// grew separately can exceed [`RECORD_BYTES_MAX`] together.
pub const JOINED_BYTES_MAX: usize = 256 * 1_024;
/// The largest magnitude of a counter. JavaScript represents all whole numbers up to it exactly.
pub const COUNT_MAX: i64 = 1 << 53;
/// The highest change number of a lane from outside. It leaves room for further changes.
pub const NUMBER_MAX: u64 = i64::MAX as u64;
