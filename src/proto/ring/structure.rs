//! The routing strategies, which define how a board addresses its neighbours.
//!
//! `chord` has a finger at id + 2^i for each bit (Chord 2001 Table 1). `mesh` addresses the other
//! boards as +1, +2, … in ring order (pzog's full mesh). In mode `full` both reach any board in one
//! hop; they differ in the routing table that a board reports and in which board it contacts first.

use super::Pointers;
use roundel_base::id::Id;

/// One row of a board's routing table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// Chord: the exponent i, 0 to 255. Mesh: k for the board at +k, from 1.
    pub index: u32,
    /// The point on the ring at which the row starts.
    pub start: Id,
    /// The first live board at or after `start`.
    pub node: Id,
}

/// A routing strategy.
pub trait Structure: Send + Sync {
    /// Returns the strategy's name in the configuration.
    fn name(&self) -> &'static str;
    /// Returns the routing table.
    fn rows(&self, me: &Id, ring: &Pointers) -> Vec<Row>;
    /// Returns the boards on the path of a lookup, from this one to `goal`.
    fn path(&self, me: &Id, goal: &Id) -> Vec<Id> {
        if me == goal {
            vec![*me]
        } else {
            vec![*me, *goal]
        }
    }
}

/// Routing by Chord's finger table.
pub struct Chord;

/// Routing by pzog's full mesh.
pub struct Mesh;

impl Structure for Chord {
    fn name(&self) -> &'static str {
        "chord"
    }

    fn rows(&self, me: &Id, ring: &Pointers) -> Vec<Row> {
        (0..Id::BITS)
            .map(|index| {
                let start = me.plus_power_of_two(index);
                Row {
                    index,
                    start,
                    node: ring.successor_of(&start),
                }
            })
            .collect()
    }
}

impl Structure for Mesh {
    fn name(&self) -> &'static str {
        "mesh"
    }

    fn rows(&self, _me: &Id, ring: &Pointers) -> Vec<Row> {
        (1..=ring.others())
            .map(|k| {
                let node = ring.clockwise(k);
                Row {
                    index: k as u32,
                    start: node,
                    node,
                }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingers_are_the_successors_of_their_starts() {
        let ids: Vec<Id> = (0..9u8).map(|i| Id::of(&[i])).collect();
        let ring = Pointers::new(ids[0], ids.clone());
        let rows = Chord.rows(&ids[0], &ring);
        assert_eq!(rows.len(), 256);
        for row in rows {
            assert_eq!(row.start, ids[0].plus_power_of_two(row.index));
            let nearest = ids
                .iter()
                .min_by_key(|id| (**id < row.start, **id))
                .unwrap();
            assert_eq!(row.node, *nearest);
        }
    }

    #[test]
    fn mesh_numbers_the_others_in_ring_order() {
        let ids: Vec<Id> = (0..5u8).map(|i| Id::of(&[i])).collect();
        let ring = Pointers::new(ids[0], ids.clone());
        let rows = Mesh.rows(&ids[0], &ring);
        assert_eq!(
            rows.iter().map(|r| r.index).collect::<Vec<_>>(),
            vec![1, 2, 3, 4]
        );
        assert_eq!(rows[0].node, ring.successors(1)[0]);
        assert_eq!(rows[3].node, ring.predecessor());
    }
}
