//! Messages for rings with many blocks of files: comparisons by key range or
//! without blocks, and freeing with a filter of several parts.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{PlacementDigest, REPLICA_WRITE, ReplicaWrite, SyncRequest};
use crate::frame::HEADER_BYTES;
use roundel_base::cell::Cell;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::object::BLOCK_BYTES;
use roundel_base::object::key::is_block;
use roundel_base::range::KeyRange;

/// A message of frame type 0x0b.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlockMessage {
    /// A step of a comparison. It is answered like [`super::Message::SyncRequest`], except that
    /// [`BlockMessage::Differ`] names the differing cells.
    Compare {
        /// The requester's operation number.
        operation: u64,
        /// The step.
        request: Comparing,
    },
    /// The result of a step that compares cells.
    Differ {
        /// The requester's operation number.
        operation: u64,
        /// The cells that differ.
        cells: Vec<Cell>,
        /// The key ranges that may differ.
        ranges: Vec<KeyRange>,
    },
    /// A step of the freeing cycle with this number.
    Freeing(u64, FreeingStep),
}

/// A step of a comparison, with what it covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparing {
    /// The step.
    pub body: SyncRequest,
    /// How the pass treats the blocks of files.
    pub blocks: Blocks,
    /// The first eight bytes of each key range's digest. Empty if they are not compared.
    pub ranges: Vec<[u8; 8]>,
}

/// The role of the blocks of files in a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Blocks {
    /// They count like other items.
    Compared,
    /// They are left out, because one of the boards has no room for more.
    Ignored,
    /// They are left out, and the receiver offers all that it has.
    Requested,
}

/// The messages of a freeing cycle that depend on the parts of its filter. For a filter of one
/// part, boards send the [`FileMessage`](super::file::FileMessage) of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreeingStep {
    /// Begins the cycle.
    Begin {
        /// The sender's placement digest.
        roster: PlacementDigest,
        /// The number of parts.
        parts: u8,
    },
    /// Asks for this part of the receiver's filter.
    Collect(u8),
    /// A part of the sender's filter.
    InUse(u8, Bytes),
    /// A part of the union of all filters.
    Free(u8, Bytes),
}

/// The fields of a [`ReplicaWrite`] up to its item's key.
type Start = (u64, PlacementDigest, [bool; 3], Key);

/// Decodes the write of a full block, whose value then shares the payload's buffer. Returns `None`
/// for any other payload.
pub(super) fn decode_block_write(payload: &Bytes) -> Option<ReplicaWrite> {
    /// The encoding of `Some(Value::Binary(_))` before the bytes.
    const SOME_BINARY: [u8; 2] = [1, 1];
    let payload = Some(payload).filter(|it| it.len() > BLOCK_BYTES)?;
    let Ok(((start, version, SOME_BINARY, bytes), [])) = postcard::take_from_bytes(payload) else {
        return None;
    };
    let (operation, agreement, [hint, taken, patient], key): Start = start;
    let value = Some(Value::Binary(payload.slice_ref(bytes)));
    let item = Item {
        key,
        record: Record { version, value },
    };
    (bytes.len() == BLOCK_BYTES && is_block(&item.key)).then_some(ReplicaWrite {
        operation,
        agreement,
        hint,
        taken,
        patient,
        item,
        segment: None,
    })
}

/// Returns whether an encoded frame is the write of a block. Blocks never change, so other frames
/// may overtake it.
pub fn is_block_write(frame: &[u8]) -> bool {
    let payload = frame
        .get(HEADER_BYTES..)
        .filter(|_| frame[1] == REPLICA_WRITE);
    let start = payload.and_then(|it| postcard::from_bytes::<Start>(it).ok());
    start.is_some_and(|(.., key)| is_block(&key))
}
