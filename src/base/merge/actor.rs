//! Actors: the writers whose changes a merged value keeps apart.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::Id;
use crate::member::ClusterId;
use crate::version::Stamp;

/// Bytes of a board's id with which its actors begin.
pub(super) const WRITER_BYTES: usize = 5;
const TAG_BYTES: usize = 10;

/// A writer of one merged value. Only the actor itself changes its lanes.
///
/// A board's actor is its [`BoardTag`] followed by a hash of the value's time of creation. The text
/// form is 32 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Actor(pub [u8; 16]);

impl Actor {
    /// Returns the actor with this text form. Any other text stands for the first 16 bytes of its
    /// SHA-256.
    pub fn named(name: &str) -> Self {
        let is_hex = name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        match u128::from_str_radix(name, 16) {
            Ok(number) if is_hex => Actor(number.to_be_bytes()),
            _ => Actor(prefix(Id::of(name.as_bytes()).as_bytes())),
        }
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// Identifies a board in one ring. After a move to another ring the board has a new tag, because
/// the replicas there need not have its earlier changes yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BoardTag([u8; TAG_BYTES]);

impl BoardTag {
    /// Returns the tag of a board in a ring.
    pub fn new(board: &Id, ring: ClusterId) -> Self {
        let hash = Id::of(&[&board.as_bytes()[..], &ring.0].concat());
        let mut tag: [u8; TAG_BYTES] = prefix(hash.as_bytes());
        tag[..WRITER_BYTES].copy_from_slice(&board.as_bytes()[..WRITER_BYTES]);
        BoardTag(tag)
    }

    /// Returns whether an actor is one of this board's.
    pub fn owns(&self, actor: &Actor) -> bool {
        actor.0.starts_with(&self.0)
    }

    /// Returns this board's actor for the value that was created at `born`.
    pub(super) fn actor(&self, born: Stamp) -> Actor {
        let mut actor: [u8; 16] = prefix(Id::of(&born.0.to_be_bytes()).as_bytes());
        actor[..TAG_BYTES].copy_from_slice(&self.0);
        Actor(actor)
    }
}

/// Returns the first bytes of a longer slice.
pub(super) fn prefix<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *bytes.first_chunk().expect("the slice is long enough")
}
