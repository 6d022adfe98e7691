//! Decides which boards are trusted.

pub(super) mod code;
pub(super) mod exclusion;
pub(super) mod fingerprint;
pub(super) mod hello;
pub(super) mod identity;
pub(super) mod key;
pub(super) mod outsider;
pub(super) mod owner;
pub(super) mod privacy;
pub(super) mod release;
pub(super) mod reset;
pub(super) mod rotation;
pub(super) mod separation;
pub(super) mod waiting;
