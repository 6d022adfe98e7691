//! The reasons for which a change of a merged value is refused. Nothing is written in any case.

use super::{COUNT_MAX, Kind, NAME_BYTES_MAX, NAMES_MAX};

/// Why a [`Mutation`](super::Mutation) was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeError {
    /// The key holds a value of another type.
    #[error(
        "the key holds {}, not {}; use another key, or remove this one first",
        .found.map_or("a plain value", Kind::description),
        .wanted.description()
    )]
    WrongType {
        /// The key's type, or `None` for a plain value.
        found: Option<Kind>,
        /// The type that the change applies to.
        wanted: Kind,
    },
    /// The record would exceed its limit.
    #[error(
        "the {} would take {got} bytes, and the limit is {max}; {}",
        .kind.noun(),
        remedy(*.kind)
    )]
    TooLarge {
        /// The value's type.
        kind: Kind,
        /// The size that the record would have, in bytes.
        got: usize,
        /// The limit.
        max: usize,
    },
    /// The total of a counter would leave its range.
    #[error(
        "a counter must stay between -{COUNT_MAX} and {COUNT_MAX}; count in larger units, or \
         remove the key to start again"
    )]
    OutOfRange,
    /// A call has no element or field, or too many.
    #[error(
        "a call takes 1 to {NAMES_MAX} elements or fields, not {0}; send more in several calls"
    )]
    NameCount(usize),
    /// An element or a field name is empty or too long.
    #[error(
        "an element or a field name must be 1 to {NAME_BYTES_MAX} bytes of text, not {0}; leave \
         out empty ones, and shorten long ones"
    )]
    NameLength(usize),
    /// The value of a typed put does not fit its type.
    #[error("the value of {} must be {}", .0.description(), shape(*.0))]
    WrongShape(Kind),
    /// A record from outside breaks this rule.
    #[error("invalid delta: {0}")]
    InvalidDelta(&'static str),
    /// A timestamp from outside is too far ahead.
    #[error(
        "the timestamp is more than five minutes ahead of the ring's clock; set the sender's \
         clock, and send nanoseconds since 1970"
    )]
    Future,
    /// The key is a strong key.
    #[error(
        "keys below strong/ do not merge; use another key, or a put with a condition on its version"
    )]
    StrongKey,
    /// The ring runs in mode partial.
    #[error(
        "merged values and deltas need a ring in mode \"full\"; this one runs in mode \"partial\""
    )]
    NeedsFullMode,
    /// The stored record cannot be decoded.
    #[error("this release cannot read the key's record; update this board, or remove the key")]
    Unreadable,
}

fn remedy(kind: Kind) -> &'static str {
    match kind {
        Kind::Counter => "reconnect or remove the offline boards, so that its history is compacted",
        Kind::Set => "discard some elements, or use a separate key for each",
        Kind::Map => "remove some fields, or use a separate key for each",
    }
}

fn shape(kind: Kind) -> &'static str {
    match kind {
        Kind::Counter => "a whole number",
        Kind::Set => "an array of texts",
        Kind::Map => "an object",
    }
}
