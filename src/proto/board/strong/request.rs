//! A request that a voter has received, and the board to which its answer goes.

use roundel_base::id::Id;
use roundel_wire::peer::strong::Ask;

/// A wish, and the board that it came from.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) from: Id,
    pub(super) ask: Ask,
}

impl Asked {
    /// The same wish may come by two ways while another board begins to lead. The answer goes back
    /// by the shorter one: the other may lead over a board that has stopped.
    pub(super) fn is_nearer(&self, other: &Asked) -> bool {
        self.ask.hops < other.ask.hops
    }
}
