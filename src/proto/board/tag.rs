//! The tag of a write, which a replica echoes in its reply.
//!
//! Clients' writes and handoffs get the same kind of reply, so both must use this format.

const TAG_BITS: u32 = 16;
/// Maximum number of write attempts of one operation. With differing rosters, every exchange may
/// cause a retry, possibly over a hundred a second. If the number wrapped around, a reply to an old
/// attempt, whose item may have been overwritten since, would count for the latest.
pub(super) const ATTEMPTS_MAX: u32 = (1 << TAG_BITS) - 1;

/// Packs an operation id and an attempt number into the tag that a replica echoes.
pub(super) fn tag(operation: u64, attempt: u32) -> u64 {
    operation << TAG_BITS | u64::from(attempt)
}

/// Returns the operation id and the attempt number of a tag.
pub(super) fn untag(tag: u64) -> (u64, u32) {
    (tag >> TAG_BITS, tag as u32 & ATTEMPTS_MAX)
}
