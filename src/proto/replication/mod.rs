//! Replication: decides when a write is durable enough, and what a read can conclude.
//!
//! There are two pure state machines, one for reads and one for writes. Each receives the replies
//! of the replicas, and returns the boards to contact next and the outcome. They send nothing;
//! `proto/board/bucket` sends their requests.
//!
//! A write needs W replicas of **each** set of the placement (old and new while boards join or
//! leave). A durable hint on another board may replace an offline replica, but at least one replica
//! of each set must store the write itself. So a side of a partition without a replica of a key
//! cannot write it, and the side with a read quorum knows when the other side may have written (see
//! [`read`]).

pub mod read;
pub mod write;

use roundel_base::call::Consistency;

/// Returns how many of `copies` replicas must reply at this consistency level.
pub fn needed(copies: usize, consistency: Consistency) -> usize {
    match consistency {
        Consistency::One => 1.min(copies),
        Consistency::Quorum => copies / 2 + 1,
        Consistency::All => copies,
    }
}
