//! The ways in which the read of an object ends.

use std::pin::Pin;

use roundel_proto::object::ObjectError;

use super::Stop;
use crate::wire::{Chunk, Refusal};

/// The reason why an object was not copied.
pub(super) enum Miss {
    /// The source no longer has it, so the copy does not lack it.
    Removed,
    /// The source or the copy has another version, which the next pass finds.
    Changed,
    /// Its content is wrong.
    Invalid,
    /// The source cannot read it now, for this reason. The blocks so far are kept.
    Unreadable(String),
    Stop(Stop),
}

impl From<Refusal> for Miss {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Removed => Miss::Removed,
            Refusal::Changed => Miss::Changed,
            Refusal::Closed | Refusal::NotShared => Miss::Stop(refusal.into()),
            Refusal::Unavailable(reason) => Miss::Unreadable(reason),
            Refusal::Busy | Refusal::TooLarge | Refusal::Preparing { .. } => Miss::Invalid,
        }
    }
}

impl From<ObjectError> for Miss {
    fn from(error: ObjectError) -> Self {
        match error {
            ObjectError::PreconditionFailed => Miss::Changed,
            error => Miss::Stop(error.into()),
        }
    }
}

/// The pending response to a read.
pub(super) type Reading = Pin<Box<dyn Future<Output = Result<Chunk, Miss>> + Send>>;
