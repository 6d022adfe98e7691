//! Zave's operations Join, StabilizeFromSuccessor, StabilizeFromPredecessor and Rectify. Also the
//! graceful leave, which tells the neighbours what they would otherwise discover by stabilising.

use super::lookup::Found;
use super::{Event, Partial, Purpose};
use roundel_base::id::Id;
use roundel_base::pointer::{Reply, Request};

/// Builds a successor list for `me` from the longest prefix of `ids` that runs strictly clockwise
/// without wrapping around. Input from a peer can therefore never disorder a list.
pub(super) fn in_order(me: Id, ids: impl IntoIterator<Item = Id>, length: usize) -> Vec<Id> {
    let mut before = me;
    let ordered = ids.into_iter().take_while(|id| {
        let follows = id.is_in_open(&before, &me);
        before = *id;
        follows
    });
    ordered.take(length).collect()
}

impl Partial {
    /// Join: handles the result of looking up this board's own id.
    pub(super) fn handle_join_lookup(&mut self, found: Option<Found>) {
        let at = found.map(|found| found.predecessor.unwrap_or(found.owner));
        match at.filter(|at| *at != self.me) {
            Some(at) => self.send_request(at, Request::State, Purpose::JoinAt(at)),
            None => self.events.push_back(Event::JoinFailed),
        }
    }

    /// Join: handles m's pointers. The board joins only if it lies between m and m's first
    /// successor.
    pub(super) fn handle_join_state(&mut self, at: Id, reply: Option<Reply>) {
        let Some(Reply::State { successors, .. }) = reply else {
            return self.events.push_back(Event::JoinFailed);
        };
        let first = successors.first().copied().unwrap_or(at);
        if !self.me.is_in_open(&at, &first) {
            return self.events.push_back(Event::JoinFailed);
        }
        // A list shorter than r covers the whole ring except m itself.
        let list = in_order(self.me, successors.into_iter().chain([at]), self.length);
        self.joining = Some(list);
        self.predecessor = Some(at);
        self.send_request(first, Request::Ping, Purpose::JoinBefore);
    }

    /// Join: completes if m's first successor replied, and fails otherwise.
    pub(super) fn handle_join_ping(&mut self, replied: bool) {
        match self.joining.take().filter(|_| replied) {
            Some(list) => {
                self.successors = list;
                self.is_member = true;
                self.events.push_back(Event::Joined);
                self.stabilise();
            }
            None => {
                self.predecessor = None;
                self.events.push_back(Event::JoinFailed);
            }
        }
    }

    /// Starts a round of stabilisation, unless one is in progress.
    pub(super) fn stabilise(&mut self) {
        if self.stabilising {
            return;
        }
        // The founder of a ring learns of its second board by being notified.
        let Some(first) = self.successor().or(self.predecessor) else {
            return;
        };
        if self.successors.is_empty() {
            self.successors.push(first);
        }
        self.stabilising = true;
        self.send_request(first, Request::State, Purpose::Successor(first));
    }

    /// StabilizeFromSuccessor: handles the first successor's pointers or its timeout.
    pub(super) fn handle_successor(&mut self, peer: Id, reply: Option<Reply>) {
        self.stabilising = false;
        if !self.is_member || self.successor() != Some(peer) {
            return;
        }
        let Some(Reply::State {
            predecessor,
            successors,
        }) = reply
        else {
            self.successors.remove(0);
            if self.predecessor == Some(peer) {
                self.predecessor = None;
            }
            if self.successors.is_empty() {
                return self.events.push_back(Event::Isolated);
            }
            return self.stabilise();
        };
        self.successors = in_order(self.me, [peer].into_iter().chain(successors), self.length);
        match predecessor.filter(|between| between.is_in_open(&self.me, &peer)) {
            Some(between) => {
                self.stabilising = true;
                self.send_request(between, Request::State, Purpose::Between(between));
            }
            None => self.send_request(peer, Request::Notify, Purpose::Notification),
        }
    }

    /// StabilizeFromPredecessor: handles the reply or timeout of a board that lies before the first
    /// successor.
    pub(super) fn handle_between(&mut self, peer: Id, reply: Option<Reply>) {
        self.stabilising = false;
        let Some(first) = self.successor().filter(|_| self.is_member) else {
            return;
        };
        if let Some(Reply::State { successors, .. }) = reply
            && peer.is_in_open(&self.me, &first)
        {
            self.successors = in_order(self.me, [peer].into_iter().chain(successors), self.length);
            // If many boards joined at once, another may lie before this one. Continue until all
            // are passed.
            return self.stabilise();
        }
        self.send_request(first, Request::Notify, Purpose::Notification);
    }

    /// Rectify: accepts a strictly closer predecessor immediately, and any other only if the old
    /// one does not reply.
    pub(super) fn rectify(&mut self, from: Id) {
        match self.predecessor {
            _ if from == self.me => {}
            Some(old) if old == from => {}
            Some(old) if !from.is_in_open(&old, &self.me) => {
                if !self.rectifying {
                    self.rectifying = true;
                    self.send_request(old, Request::Ping, Purpose::Rectify { old, new: from });
                }
            }
            _ => self.predecessor = Some(from),
        }
    }

    /// Rectify: handles the reply or timeout of the old predecessor.
    pub(super) fn handle_rectify(&mut self, old: Id, new: Id, replied: bool) {
        self.rectifying = false;
        if self.is_member && !replied && self.predecessor == Some(old) {
            self.predecessor = Some(new);
        }
    }

    /// Handles a neighbour's graceful leave.
    pub(super) fn handle_leaving(&mut self, from: Id, predecessor: Option<Id>, list: &[Id]) {
        if self.predecessor == Some(from) {
            self.predecessor = predecessor.filter(|id| *id != self.me);
        }
        if self.successor() == Some(from) && self.successors.len() > 1 {
            let rest = self.successors[1..].to_vec();
            let beyond = list.iter().filter(|id| !rest.contains(id)).copied();
            self.successors = in_order(self.me, rest.iter().copied().chain(beyond), self.length);
        } else if self.successors == [from] {
            self.successors = in_order(self.me, list.iter().copied(), self.length);
        }
        self.fingers.retain(|_, id| *id != from);
    }
}
