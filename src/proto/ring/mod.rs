//! The ring's pointers in mode `full`. They are computed from the live members, so they are ideal
//! as soon as the roster has converged (Chord 2001 §4, with every node known).
//!
//! A board's id is its position on the ring. Successor, predecessor and fingers consider only live
//! boards. Key placement follows the roster instead (`proto/placement`), which does not shrink when
//! a board is offline. `partial/` implements mode `partial`: classical Chord with learned pointers.

pub mod partial;
pub mod structure;

use roundel_base::id::Id;

/// One board's view of the live boards, from which its pointers are computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointers {
    me: Id,
    /// The boards at which a lookup can end, in id order; never empty.
    targets: Vec<Id>,
    /// All live boards including this one, in id order.
    live: Vec<Id>,
}

impl Pointers {
    /// Builds the pointers from the live boards, adding this one if it is missing.
    pub fn new(me: Id, alive: impl IntoIterator<Item = Id>) -> Self {
        let mut live: Vec<Id> = alive.into_iter().chain([me]).collect();
        live.sort_unstable();
        live.dedup();
        Pointers {
            me,
            targets: live.clone(),
            live,
        }
    }

    /// Builds the pointers of a board that stores no data. It has neighbours like any other, but no
    /// lookup ends at it unless it is the only live board.
    pub fn beside(me: Id, alive: impl IntoIterator<Item = Id>) -> Self {
        let mut pointers = Pointers::new(me, alive);
        if pointers.live.len() > 1 {
            pointers.targets.retain(|id| *id != me);
        }
        pointers
    }

    /// Returns the first live board at or clockwise after `point` (Chord's successor).
    pub fn successor_of(&self, point: &Id) -> Id {
        let at = self.targets.partition_point(|id| id < point);
        self.targets[at % self.targets.len()]
    }

    /// Returns the last live board strictly before `point`.
    pub fn predecessor_of(&self, point: &Id) -> Id {
        let at = self.targets.partition_point(|id| id < point);
        self.targets[(at + self.targets.len() - 1) % self.targets.len()]
    }

    /// Returns the k-th live board clockwise from this one. 0 and every full turn yield this board.
    pub fn clockwise(&self, k: usize) -> Id {
        let here = self.live.partition_point(|id| *id < self.me);
        self.live[(here + k) % self.live.len()]
    }

    /// Returns the number of other live boards.
    pub fn others(&self) -> usize {
        self.live.len() - 1
    }

    /// Returns this board's predecessor, or itself if it is alone.
    pub fn predecessor(&self) -> Id {
        self.clockwise(self.others())
    }

    /// Returns up to `max` nearest boards clockwise, or this board if it is alone.
    pub fn successors(&self, max: usize) -> Vec<Id> {
        match self.others() {
            0 => vec![self.me],
            others => (1..=others).take(max).map(|k| self.clockwise(k)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn id(value: u8) -> Id {
        let mut bytes = [0; 32];
        bytes[0] = value;
        Id::from_bytes(bytes)
    }

    proptest! {
        #[test]
        fn successor_and_predecessor_enclose_the_point(
            ids in proptest::collection::btree_set(any::<u8>(), 1..12),
            point: u8,
        ) {
            let me = id(*ids.first().unwrap());
            let ring = Pointers::new(me, ids.iter().map(|v| id(*v)));
            let (before, after) = (ring.predecessor_of(&id(point)), ring.successor_of(&id(point)));
            prop_assert!(id(point).is_in_half_open(&before, &after));
            for other in &ids {
                let lone = ids.len() == 1 || before == after;
                prop_assert!(lone || !id(*other).is_in_open(&before, &after));
            }
        }
    }

    #[test]
    fn board_alone_is_its_own_neighbour() {
        let ring = Pointers::new(id(5), []);
        assert_eq!(ring.successors(8), vec![id(5)]);
        assert_eq!(ring.predecessor(), id(5));
        assert_eq!(ring.successor_of(&id(200)), id(5));
    }

    #[test]
    fn lookups_never_end_at_a_board_beside_the_ring() {
        let ring = Pointers::beside(id(20), [id(10), id(30)]);
        assert_eq!(ring.successor_of(&id(15)), id(30));
        assert_eq!(ring.predecessor_of(&id(25)), id(10));
        assert_eq!(ring.successors(8), vec![id(30), id(10)]);
        assert_eq!((ring.predecessor(), ring.others()), (id(10), 2));
        let alone = Pointers::beside(id(20), []);
        assert_eq!(alone.successor_of(&id(15)), id(20));
    }

    #[test]
    fn successors_go_clockwise_and_wrap() {
        let ring = Pointers::new(id(20), [id(10), id(30)]);
        assert_eq!(ring.successors(8), vec![id(30), id(10)]);
        assert_eq!(ring.predecessor(), id(10));
    }
}
