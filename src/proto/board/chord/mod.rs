//! The ring pointers, and the lookups that follow them.

pub(super) mod pointers;
pub(super) mod routing;
pub(super) mod walk;
