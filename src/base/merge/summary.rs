//! The version of a merged record.
//!
//! The timestamp is that of the latest change. In place of a board's id, the version has:
//!
//! ```text
//! offset  0  a fixed marker, 6 bytes
//!         6  the type that is shown
//!         7  the first 5 bytes of the actor that made the latest change
//!        12  the latest `born` of a lane, u64 big-endian
//!        20  the first 12 bytes of the record's SHA-256
//! ```
//!
//! A version thus identifies its record, as the hash tree requires. Most decisions about a merged
//! record need only its version.

use super::actor::{WRITER_BYTES, prefix};
use super::{Kind, Merged};
use crate::id::Id;
use crate::version::{Stamp, Version};

const MARKER: [u8; 6] = *b"\xffmerge";

/// The facts that the version of a merged record holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The type that is shown.
    pub kind: Kind,
    /// A put or remove with this timestamp or a later one ends the whole value.
    pub born: Stamp,
    writer: [u8; WRITER_BYTES],
}

impl Summary {
    /// Returns the summary in a version, or `None` if that is of a plain value or a tombstone.
    #[inline]
    pub fn of(version: &Version) -> Option<Summary> {
        let rest = version.node.as_bytes().strip_prefix(&MARKER)?;
        Some(Summary {
            kind: *Kind::ALL.get(usize::from(rest[0]))?,
            writer: prefix(&rest[1..]),
            born: Stamp(u64::from_be_bytes(prefix(&rest[1 + WRITER_BYTES..]))),
        })
    }
}

/// Returns the version of a state and its encoding, or `None` if the state has no lane.
pub(super) fn version_of(state: &Merged, encoded: &[u8]) -> Option<Version> {
    let changes = state.parts.iter().flat_map(|part| {
        let lanes = part.lanes.iter();
        lanes.map(|lane| (lane.last, part.actor))
    });
    let (stamp, actor) = changes.max()?;
    let born = state.lanes().map(|lane| lane.born).max()?;
    let hash = Id::of(encoded);
    let node = [
        &MARKER[..],
        &[state.kind()? as u8],
        &actor.0[..WRITER_BYTES],
        &born.0.to_be_bytes(),
        hash.as_bytes(),
    ];
    let node = Id::from_bytes(prefix(&node.concat()));
    Some(Version { stamp, node })
}

/// Returns the type of the value with this version, or `None` if it is not merged.
#[inline]
pub fn kind_of(version: &Version) -> Option<Kind> {
    Summary::of(version).map(|summary| summary.kind)
}

/// Returns whether a board made the latest change of the record with this version.
#[inline]
pub fn is_written_by(version: &Version, board: &Id) -> bool {
    match (Summary::of(version), crate::expiry::writer_of(version)) {
        (Some(summary), _) => board.as_bytes().starts_with(&summary.writer),
        (_, Some(writer)) => board.as_bytes().starts_with(writer),
        (None, None) => version.node == *board,
    }
}

/// Returns whether it is certain that the record with version `other` would add nothing to the one
/// with version `one`.
#[inline]
pub fn includes(one: &Version, other: &Version) -> bool {
    match (Summary::of(one), Summary::of(other)) {
        (None, None) => one >= other,
        (None, Some(merged)) => one.stamp >= merged.born,
        (Some(_), _) => one == other,
    }
}
