//! Reports about boards that use this cluster name but are not members of this ring.
//!
//! They come from hellos that are not authenticated. `proto/board/trust/outsider` collects them.

use crate::endpoint::{Name, SocketAddr};
use crate::id::Id;
use crate::member::ClusterId;

/// A ring of this cluster name that has its own cluster key, and does not ask to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherRing {
    /// The ring's id.
    pub ring: ClusterId,
    /// The id of one of its boards.
    pub board: Id,
    /// The name of `board`.
    pub name: Name,
    /// The address of `board`.
    pub endpoint: SocketAddr,
    /// The step that makes the two rings one.
    pub step: MergeStep,
}

/// The step that makes two rings one. Only a board that is alone can ask to join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeStep {
    /// This board should ask: the other ring has several boards, or only that one has data.
    JoinHere,
    /// The other board should ask, for the same reasons.
    JoinThere,
    /// Both are alone, and only the owner knows which one is being added.
    JoinEither,
    /// Both have several boards, so those of one ring must import the key of the other.
    ImportEverywhere,
    /// This board is the one to ask, but cannot, because its configuration sets its key.
    Import,
}
