//! What the last release, 0.2.0, needs in the hello of a site, and what it sends.

use crate::wire::{Hello, VERSION};

/// Marks the first hello of that release, from which it leaves out the parts of a whole ring.
const ABRIDGED: u8 = 4;

/// Returns the versions to list. That release requires 1, and 2 for the history of a copy.
pub(crate) fn versions() -> Vec<u8> {
    vec![1, 2, VERSION]
}

impl Hello {
    /// Returns whether the lists are incomplete. A complete hello follows at once.
    pub(crate) fn is_abridged(&self) -> bool {
        self.versions.contains(&ABRIDGED)
    }
}
