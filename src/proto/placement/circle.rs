//! The consistent-hashing circle: the boards' points, and clockwise walks over them.

use std::collections::BTreeSet;

use roundel_base::id::Id;

/// The sorted points of a set of boards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Circle {
    pub(super) points: Vec<(Id, u16)>,
    boards: Vec<Id>,
}

impl Circle {
    /// Creates a circle with `points` points for each board.
    pub fn new(boards: BTreeSet<Id>, points: u32) -> Self {
        let empty = Circle {
            points: Vec::new(),
            boards: Vec::new(),
        };
        empty.with_boards(boards, points)
    }

    /// Creates a circle for `boards`, computing only the points of boards that are not on this
    /// circle. `points` must equal this circle's points per board.
    pub(super) fn with_boards(&self, boards: BTreeSet<Id>, points: u32) -> Self {
        let boards: Vec<Id> = boards.into_iter().collect();
        let stays = |id| boards.binary_search(id).ok().map(|board| board as u16);
        let stay: Vec<Option<u16>> = self.boards.iter().map(stays).collect();
        let mut added = Vec::new();
        for (board, id) in boards.iter().enumerate() {
            if self.boards.binary_search(id).is_err() {
                added.extend((0..points).map(|index| (id.point(index), board as u16)));
            }
        }
        // The static binary's sort is built for size, and gains nothing from the sorted points.
        added.sort();
        let mut added = added.into_iter().peekable();
        let mut circle = Vec::with_capacity(boards.len() * points as usize);
        let reused = self.points.iter();
        for kept in reused.filter_map(|&(point, board)| Some((point, stay[usize::from(board)]?))) {
            while let Some(earlier) = added.next_if(|new| *new < kept) {
                circle.push(earlier);
            }
            circle.push(kept);
        }
        circle.extend(added);
        Circle {
            points: circle,
            boards,
        }
    }

    /// Creates a circle on which each board's only point is its id (mode `partial`).
    pub fn of_ids(boards: BTreeSet<Id>) -> Self {
        let boards: Vec<Id> = boards.into_iter().collect();
        let points = boards.iter().enumerate();
        Circle {
            points: points.map(|(board, id)| (*id, board as u16)).collect(),
            boards,
        }
    }

    /// Returns the boards in id order.
    pub fn boards(&self) -> &[Id] {
        &self.boards
    }

    /// Returns every board once, in clockwise order from `point`.
    pub fn walk(&self, point: &Id) -> impl Iterator<Item = Id> + '_ {
        let mut seen = vec![false; self.boards.len()];
        let mut left = self.boards.len();
        let mut ahead = self.boards_from(self.index_of(point));
        std::iter::from_fn(move || {
            while left > 0 {
                let board = usize::from(ahead.next()?);
                if !std::mem::replace(&mut seen[board], true) {
                    left -= 1;
                    return Some(self.boards[board]);
                }
            }
            None
        })
    }

    /// Returns at most `copies` replicas of the key at `point`, the primary first.
    pub fn copies(&self, point: &Id, copies: usize) -> Vec<Id> {
        self.copies_from(self.index_of(point), copies)
    }

    /// Returns whether all replicas of some range are among these boards.
    pub(crate) fn has_range_within(&self, boards: &BTreeSet<Id>, copies: usize) -> bool {
        let mut ranges = (0..self.points.len()).map(|index| self.copies_from(index, copies));
        ranges.any(|replicas| replicas.iter().all(|id| boards.contains(id)))
    }

    /// Returns the replicas of the range that ends at the point with this index.
    pub(super) fn copies_from(&self, index: usize, copies: usize) -> Vec<Id> {
        let copies = copies.min(self.boards.len());
        let mut found = Vec::with_capacity(copies);
        let mut ahead = self.boards_from(index);
        while found.len() < copies {
            let Some(board) = ahead.next() else { break };
            let id = self.boards[usize::from(board)];
            if !found.contains(&id) {
                found.push(id);
            }
        }
        found
    }

    /// Returns the index of the first point at or after `point`, or the number of points if there
    /// is none before the circle wraps.
    pub(super) fn index_of(&self, point: &Id) -> usize {
        self.points.partition_point(|(at, _)| at < point)
    }

    /// Returns the board index of each point, once round the circle from `index`.
    pub(super) fn boards_from(&self, index: usize) -> impl Iterator<Item = u16> + '_ {
        let ahead = self.points[index..].iter().chain(&self.points[..index]);
        ahead.map(|(_, board)| *board)
    }
}
