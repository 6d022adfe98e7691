//! Iterative lookups: the originator contacts each board on the path itself.
//!
//! The search is best-first: query the known board that most closely precedes the point. When a
//! board reports successors at or after the point, the first of them that replies must confirm that
//! it is the point's successor, or name a nearer board. A board that does not reply counts as dead
//! for this lookup only, so a lookup succeeds while pointers still refer to failed boards.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::id::Id;
use roundel_base::pointer::{Reply, Request};

/// The limit on requests per lookup. It allows for a whole successor list and finger table to be
/// dead several times over.
const REQUESTS_MAX: u32 = 512;

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The point that was looked up.
    pub point: Id,
    /// The point's successor.
    pub owner: Id,
    /// The predecessor of `owner`, as that board reports it.
    pub predecessor: Option<Id>,
    /// The boards that replied, from the originator to `owner`.
    pub path: Vec<Id>,
}

impl Found {
    /// Returns the number of boards on the path after the originator.
    pub fn hops(&self) -> usize {
        self.path.len() - 1
    }
}

/// The next action of a lookup.
#[derive(Debug)]
pub(super) enum LookupAction {
    Send(Id, Request),

    Failed,
}

#[derive(Clone, Debug)]
pub(super) struct Lookup {
    point: Id,
    path: Vec<Id>,
    /// Boards not yet queried, by their distance to the point.
    frontier: BTreeMap<Id, Id>,
    seen: BTreeSet<Id>,
    dead: BTreeSet<Id>,
    /// Candidates for the point's successor; the last is queried next.
    candidates: Vec<Id>,
    /// The board that named a nearer successor. It is the result if that one is dead.
    fallback: Option<Id>,
    in_flight: Option<(Id, bool)>,
    requests: u32,
}

impl Lookup {
    pub(super) fn new(originator: Id, point: Id, from: impl IntoIterator<Item = Id>) -> Self {
        let mut lookup = Lookup {
            point,
            path: vec![originator],
            frontier: BTreeMap::new(),
            seen: BTreeSet::new(),
            dead: BTreeSet::new(),
            candidates: Vec::new(),
            fallback: None,
            in_flight: None,
            requests: 0,
        };
        from.into_iter().for_each(|id| lookup.add_to_frontier(id));
        lookup
    }

    fn add_to_frontier(&mut self, id: Id) {
        if self.seen.insert(id) {
            self.frontier.insert(distance(&id, &self.point), id);
        }
    }

    pub(super) fn next(&mut self) -> LookupAction {
        if self.requests >= REQUESTS_MAX {
            return LookupAction::Failed;
        }
        self.requests += 1;
        if let Some(owner) = self.candidates.pop() {
            self.in_flight = Some((owner, true));
            return LookupAction::Send(owner, Request::Confirm(self.point));
        }
        match self.frontier.pop_first() {
            Some((_, id)) => {
                self.in_flight = Some((id, false));
                LookupAction::Send(id, Request::Step(self.point))
            }
            None => LookupAction::Failed,
        }
    }

    /// Handles the reply to the request from [`Lookup::next`]; `None` means a timeout.
    pub(super) fn handle(&mut self, reply: Option<Reply>) -> Option<Found> {
        let (peer, confirming) = self.in_flight.take()?;
        match reply {
            Some(Reply::Step { owners, closer }) if !confirming => {
                self.extend_path(peer);
                closer.into_iter().for_each(|id| self.add_to_frontier(id));
                let alive = owners.into_iter().filter(|id| !self.dead.contains(id));
                self.candidates = alive.collect();
                self.candidates.reverse();
                None
            }
            Some(Reply::Mine(predecessor)) if confirming => Some(self.finish(peer, predecessor)),
            Some(Reply::Earlier(nearer)) if confirming => {
                if self.dead.contains(&nearer) || !self.is_nearer(&nearer, &peer) {
                    return Some(self.finish(peer, None));
                }
                self.fallback = Some(peer);
                self.candidates = vec![nearer];
                None
            }
            _ => {
                self.dead.insert(peer);
                let fallback = self.fallback.take().filter(|_| confirming)?;
                Some(self.finish(fallback, None))
            }
        }
    }

    fn is_nearer(&self, id: &Id, than: &Id) -> bool {
        distance(&self.point, id) < distance(&self.point, than)
    }

    fn extend_path(&mut self, id: Id) {
        if self.path.last() != Some(&id) {
            self.path.push(id);
        }
    }

    fn finish(&mut self, owner: Id, predecessor: Option<Id>) -> Found {
        self.extend_path(owner);
        Found {
            point: self.point,
            owner,
            predecessor,
            path: std::mem::take(&mut self.path),
        }
    }
}

/// Returns the clockwise distance from `a` to `b`.
pub(super) fn distance(a: &Id, b: &Id) -> Id {
    let mut bytes = [0; Id::BYTES];
    let mut borrow = 0;
    for position in (0..Id::BYTES).rev() {
        let left = i16::from(b.as_bytes()[position]);
        let difference = left - i16::from(a.as_bytes()[position]) - borrow;
        borrow = i16::from(difference < 0);
        bytes[position] = difference as u8;
    }
    Id::from_bytes(bytes)
}
