//! Placement: computes the replicas of a key from the roster alone.
//!
//! Each board has a number of points on the ring (a ring parameter; 128 in mode `full`). The
//! replicas of a key are the first N distinct boards clockwise from the key's point, and the first
//! of them is the primary. A key lies at the start of its cell (`base/cell.rs`), so all keys of a
//! cell have the same replicas. Liveness has no influence. Otherwise the view would shrink with
//! every offline board, and both sides of a partition would believe that they hold everything.
//!
//! While boards join or leave there is an old and a new placement, and an operation needs a quorum
//! in **both** ([`View`]). A joiner becomes a member only after it has received its items
//! (`proto/board/repair`), so any two operations share a replica.
//!
//! A block of a file never changes and needs no quorum, so it may *overflow*: if a replica has no
//! room for it, the next board clockwise stores it instead (`View::overflow`).

mod circle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::circle::Circle;
use crate::roster::Roster;
use roundel_base::cell::{Cell, CellSet};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::{Entry, RingMode, Standing};
use roundel_wire::peer::PlacementDigest;

/// The placement for one state of the roster.
#[derive(Clone, Debug)]
pub struct View {
    digest: PlacementDigest,
    copies: usize,
    points: u32,
    old: Arc<Circle>,
    new: Option<Arc<Circle>>,
    /// Mode `partial`: each board's generation and standing, for per-key digests.
    ranks: Option<BTreeMap<Id, (u32, Standing)>>,
    /// Mode `partial`: the outermost known boards before and after this one.
    ends: Option<(Id, Id)>,
}

/// The replica sets of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopySets {
    /// The old and the new set while the key's replicas are changing, otherwise a single set.
    pub sets: Vec<Vec<Id>>,
}

impl CopySets {
    /// Returns the boards of all sets in order, without duplicates.
    pub fn all(&self) -> Vec<Id> {
        let mut all: Vec<Id> = Vec::new();
        for id in self.sets.iter().flatten() {
            if !all.contains(id) {
                all.push(*id);
            }
        }
        all
    }

    /// Returns the primary: the first replica of the newest set.
    pub fn owner(&self) -> Id {
        let newest = self.sets.last().expect("a view has at least one set");
        newest[0]
    }

    /// Returns the replicas that the key has once the roster is settled.
    pub fn target(&self) -> &[Id] {
        self.sets.last().expect("a view has at least one set")
    }
}

impl View {
    /// Computes the placement for a roster. Returns `None` if no board is a member or leaving.
    pub fn of(roster: &Roster) -> Option<Self> {
        Self::after(None, roster)
    }

    /// Like [`View::of`], but reuses the points already computed in `previous`.
    pub fn after(previous: Option<&View>, roster: &Roster) -> Option<Self> {
        let pick = |wanted: &[Standing]| -> BTreeSet<Id> {
            roster
                .holders()
                .filter(|e| wanted.contains(&e.standing))
                .map(|e| e.id)
                .collect()
        };
        let old = pick(&[Standing::Member, Standing::Leaving]);
        let new = pick(&[Standing::Member, Standing::Joining]);
        let cluster = roster.cluster();
        if old.is_empty() {
            return None;
        }
        let points = cluster.points;
        let known = previous.filter(|view| view.ranks.is_none() && view.points == points);
        let circle = |boards: BTreeSet<Id>| match (cluster.mode, known) {
            (RingMode::Partial, _) => Arc::new(Circle::of_ids(boards)),
            (RingMode::Full, None) => Arc::new(Circle::new(boards, points)),
            (RingMode::Full, Some(known)) => {
                let circle = known.new.as_ref().unwrap_or(&known.old);
                let mut circles = [&known.old, circle].into_iter();
                match circles.find(|circle| circle.boards().iter().eq(&boards)) {
                    Some(same) => same.clone(),
                    None => Arc::new(circle.with_boards(boards, points)),
                }
            }
        };
        let rank = |entry: &Entry| (entry.id, (entry.generation, entry.standing));
        let changes = !new.is_empty() && new != old;
        Some(View {
            digest: roster.digest(),
            copies: usize::from(cluster.copies),
            points,
            new: changes.then(|| circle(new)),
            old: circle(old),
            ranks: (cluster.mode == RingMode::Partial)
                .then(|| roster.holders().map(rank).collect()),
            ends: roster.ends(),
        })
    }

    /// Returns the digest of the roster that the view was computed from.
    pub fn digest(&self) -> PlacementDigest {
        self.digest
    }

    /// Returns whether the view covers only a neighbourhood (mode `partial`). Otherwise
    /// [`View::agreement`] and [`View::is_known_to`] do not depend on the key.
    pub(crate) fn is_partial(&self) -> bool {
        self.ranks.is_some()
    }

    /// Returns whether hash tree comparison alone can repair replicas. This requires that no board
    /// is joining or leaving, and that all boards place every cell by the same roster, which is not
    /// so in mode `partial`.
    pub fn is_comparable(&self) -> bool {
        self.is_settled() && self.ranks.is_none()
    }

    /// Returns the boards that may share keys with `board`. In mode `full` these are all others.
    pub fn partners(&self, board: &Id) -> BTreeSet<Id> {
        let circles = [&self.old].into_iter().chain(&self.new);
        let mut partners = BTreeSet::new();
        for circle in circles {
            let boards = circle.boards();
            let reach = match self.ranks {
                None => boards.len(),
                Some(_) => self.copies.min(boards.len()),
            };
            let at = boards.partition_point(|id| id < board);
            for k in 0..reach {
                partners.insert(boards[(at + k) % boards.len()]);
                partners.insert(boards[(at + boards.len() - k) % boards.len()]);
            }
        }
        partners.remove(board);
        partners
    }

    /// Returns the digest that two boards must agree on to operate together on the keys at
    /// `points`. In mode `full` it is the roster's digest. In mode `partial`, where the rosters of
    /// neighbours differ at the far ends, it covers each key's replicas with their standing and
    /// generation.
    pub fn agreement<'a>(&self, points: impl IntoIterator<Item = &'a Id>) -> PlacementDigest {
        let Some(ranks) = &self.ranks else {
            return self.digest;
        };
        let mut digest = 0u64;
        let mut bytes = Vec::new();
        for point in points {
            bytes.clear();
            bytes.extend_from_slice(&digest.to_be_bytes());
            for set in self.copy_sets(point).sets {
                bytes.push(set.len() as u8);
                for id in set {
                    let (generation, standing) = ranks[&id];
                    bytes.extend_from_slice(id.as_bytes());
                    bytes.extend_from_slice(&generation.to_be_bytes());
                    bytes.push(standing as u8);
                }
            }
            let hash = Id::of(&bytes);
            let first = hash.as_bytes().first_chunk().expect("an id has 32 bytes");
            digest = u64::from_be_bytes(*first);
        }
        PlacementDigest(digest)
    }

    /// Returns whether this view is authoritative for a key. It always is in mode `full`. In mode
    /// `partial`, `board`, whose neighbourhood the view covers, must be a replica itself.
    pub fn is_known_to(&self, board: &Id, point: &Id) -> bool {
        self.ranks.is_none() || self.copy_sets(point).all().contains(board)
    }

    /// Returns whether all of a key's replicas are among the known boards. Always true in mode
    /// `full`.
    pub fn reaches(&self, point: &Id) -> bool {
        let Some((first, last)) = self.ends else {
            return true;
        };
        let within = |id: &Id| id.is_in_half_open(&first, &last);
        let sets = self.copy_sets(point).sets;
        // A walk past the last known board would wrap around to the first.
        within(point) && sets.iter().flatten().all(within)
    }

    /// Returns whether the old boards in `answered` form a read quorum for every range that
    /// `joiner` will hold.
    pub fn is_covered_for(&self, joiner: &Id, answered: &BTreeSet<Id>) -> bool {
        if self.ranks.is_none() {
            return self.is_covered_by(answered);
        }
        let new = self.new.as_ref().unwrap_or(&self.old);
        let mut ends = self.old.points.iter().chain(&new.points);
        ends.all(|(point, _)| {
            let copies = self.old.copies(point, self.copies);
            let replies = copies.iter().filter(|id| answered.contains(id)).count();
            replies > copies.len() / 2 || !new.copies(point, self.copies).contains(joiner)
        })
    }

    /// Returns whether no board is joining or leaving.
    pub fn is_settled(&self) -> bool {
        self.new.is_none()
    }

    /// Returns the boards of the placement before the pending membership change.
    pub fn old_boards(&self) -> &[Id] {
        self.old.boards()
    }

    /// Returns the boards of the placement after the pending membership change.
    pub fn new_boards(&self) -> &[Id] {
        self.new.as_ref().unwrap_or(&self.old).boards()
    }

    /// Returns the replica sets of the key at `point`.
    pub fn copy_sets(&self, point: &Id) -> CopySets {
        let old = self.old.copies(point, self.copies);
        match &self.new {
            None => CopySets { sets: vec![old] },
            Some(circle) => {
                let new = circle.copies(point, self.copies);
                let sets = if new == old {
                    vec![old]
                } else {
                    vec![old, new]
                };
                CopySets { sets }
            }
        }
    }

    /// Returns the first board of [`View::target`].
    pub(crate) fn primary(&self, point: &Id) -> Option<Id> {
        let circle = self.new.as_ref().unwrap_or(&self.old);
        let board = circle.boards_from(circle.index_of(point)).next()?;
        Some(circle.boards()[usize::from(board)])
    }

    /// Returns a key's replicas after the pending membership change.
    pub fn target(&self, point: &Id) -> Vec<Id> {
        self.new
            .as_ref()
            .unwrap_or(&self.old)
            .copies(point, self.copies)
    }

    /// Returns the cells of which both boards are replicas after the pending membership change, and
    /// the digest that they must agree on to compute the same cells ([`View::agreement`]).
    pub fn shared_cells(&self, a: &Id, b: &Id) -> (CellSet, PlacementDigest) {
        let circle = self.new.as_ref().unwrap_or(&self.old);
        let both = |copies: &[Id]| copies.contains(a) && copies.contains(b);
        if circle.boards().len() <= self.copies {
            let shared = match both(circle.boards()) {
                true => CellSet::full(),
                false => CellSet::empty(),
            };
            return (shared, self.agreement([&Id::ZERO]));
        }
        let mut shared = CellSet::empty();
        let mut runs = Vec::new();
        let mut first = 0;
        // The cells after the one that contains a point, up to the one that contains the next
        // point, have the same replicas. A point is below the start of every cell after its own.
        for index in 0..=circle.points.len() {
            let point = circle.points.get(index);
            let last = point.map_or(u16::MAX, |(point, _)| Cell::of(point).0);
            if first > u32::from(last) {
                continue;
            }
            let start = Cell(first as u16).start();
            if both(&circle.copies_from(index, self.copies)) && self.reaches(&start) {
                runs.push(start);
                shared.insert_run(Cell(first as u16), Cell(last));
            }
            first = u32::from(last) + 1;
        }
        (shared, self.agreement(&runs))
    }

    /// Returns the boards that may store a hint for a key: the non-replicas in clockwise order. In
    /// mode `partial` the list ends where boards no longer know the key's replicas and could not
    /// hand the hint off.
    pub fn substitutes<'a>(&'a self, point: &Id, sets: &CopySets) -> Vec<Id> {
        let replicas = sets.all();
        let circle: &'a Circle = self.new.as_ref().unwrap_or(&self.old);
        let near = match self.ranks {
            None => circle.boards().len(),
            Some(_) => limit::NEIGHBOURS_PER_SIDE,
        };
        circle
            .walk(point)
            .take(near)
            .filter(|id| !replicas.contains(id))
            .collect()
    }

    /// Returns the boards that store a block in place of replicas without room, in order.
    pub(crate) fn overflow(&self, point: &Id) -> impl Iterator<Item = Id> {
        let circle = self.new.as_ref().unwrap_or(&self.old);
        circle.walk(point).skip(self.copies)
    }

    /// Like [`View::copy_sets`] for a block, which only a board that `has_room` can store. A
    /// set is smaller if there are few of them, and is left out if there is none.
    pub(crate) fn block_sets(&self, point: &Id, has_room: impl Fn(&Id) -> bool) -> CopySets {
        let set = |circle: &Circle| {
            let boards = circle.walk(point).filter(&has_room);
            Vec::from_iter(boards.take(self.copies))
        };
        let mut sets = Vec::from_iter([&self.old].into_iter().chain(&self.new).map(|it| set(it)));
        sets.retain(|it| !it.is_empty());
        sets.dedup();
        CopySets { sets }
    }

    /// Returns whether the old boards in `answered` form a read quorum for every range.
    pub fn is_covered_by(&self, answered: &BTreeSet<Id>) -> bool {
        let unanswered = self
            .old
            .boards()
            .iter()
            .filter(|id| !answered.contains(id))
            .count();
        let quorum = |n: usize| n / 2 + 1;
        let n = self.copies.min(self.old.boards().len());
        if unanswered <= n - quorum(n) {
            return true;
        }
        self.old.points.iter().all(|(point, _)| {
            let copies = self.old.copies(point, self.copies);
            copies.iter().filter(|id| answered.contains(id)).count() >= quorum(copies.len())
        })
    }
}

#[cfg(test)]
mod tests;
