//! Answers Chord's calls for lookups and ring pointers.
//!
//! In mode `full` every board knows the whole roster, so a lookup takes one hop: the path consists
//! of this board and the result. A lookup by id searches the ids of the online boards. A lookup by
//! key returns the key's replicas according to the roster, online or not. In mode `partial` the
//! pointers are learned, and a lookup takes several hops (`routing.rs`).
//!
//! The two lookups differ because routing needs boards that respond, whereas the replicas of a key
//! must not move when a board goes offline.

use crate::board::Board;
use crate::ring::structure::Row;
use roundel_base::call::{CallError, Finger, NodeRef, Rejection, Reply, Target, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;

impl Board {
    /// Describes the target of a pointer. A board that the detector does not watch is assumed to be
    /// online.
    pub(in crate::board) fn pointer_ref(&self, id: &Id) -> NodeRef {
        let node = self.cx.node_ref(id);
        match (self.cx.is_member(id), self.routing.contact(id)) {
            (false, Some(contact)) if *id != self.cx.me => NodeRef {
                name: Some(contact.name.clone()),
                endpoint: Some(contact.endpoint),
                alive: true,
                ..node
            },
            _ => node,
        }
    }

    /// Builds the reply to a successful join call.
    pub(in crate::board) fn joined_reply(&mut self) -> Reply {
        let (mut predecessor, mut successors) = self.own_pointers();
        if !self.cx.is_in_pointer_ring() {
            // The pointers are set up shortly. Until then the roster yields the same boards.
            let near = self.cx.pointers();
            predecessor = near.predecessor();
            successors = near.successors(limit::SUCCESSORS_MAX);
        }
        Reply::Joined {
            id: self.cx.me,
            predecessor: self.cx.node_ref(&predecessor),
            successors: self.cx.node_refs(&successors),
        }
    }

    pub(in crate::board) fn find(
        &mut self,
        target: Option<Target>,
        successor: bool,
    ) -> Result<Reply, CallError> {
        self.cx.check_ring()?;
        let pointers = self.cx.pointers();
        let me = self.cx.me;
        let (predecessor, successors) = self.own_pointers();
        let (node, copies) = match target {
            None if successor => (successors[0], Vec::new()),
            None => (predecessor, Vec::new()),
            Some(Target::Id(id)) if successor => (pointers.successor_of(&id), Vec::new()),
            Some(Target::Id(id)) => (pointers.predecessor_of(&id), Vec::new()),
            Some(Target::Key(key)) => {
                let view = self.cx.view().ok_or(Unavailability::NoRoster)?;
                let copies = view.copy_sets(&key.point()).target().to_vec();
                let primary = copies[0];
                let node = if successor {
                    primary
                } else {
                    pointers.predecessor_of(&primary)
                };
                (node, copies)
            }
        };
        let path = self.cx.settings.structure.path(&me, &node);
        let hops = path.len() - 1;
        let copies = self.cx.node_refs(&copies);
        Ok(Reply::Lookup {
            node: self.pointer_ref(&node),
            path,
            hops,
            copies,
        })
    }

    fn finger_rows(&mut self) -> Vec<Row> {
        if self.cx.is_partial() {
            return self.finger_rows_partial();
        }
        let pointers = self.cx.pointers();
        self.cx.settings.structure.rows(&self.cx.me, &pointers)
    }

    /// Returns the known fingers: those within the successor list, and those that were learned.
    fn finger_rows_partial(&self) -> Vec<Row> {
        let ring = &self.routing.ring;
        let fingers = ring.fingers();
        let node_of = |index: u32, start: &Id| {
            let mut near = ring.successors().iter();
            let within = near.find(|id| start.is_in_half_open(&self.cx.me, id));
            within.or_else(|| fingers.get(&index)).copied()
        };
        let rows = (0..Id::BITS).filter_map(|index| {
            let start = self.cx.me.plus_power_of_two(index);
            let node = match ring.successors().is_empty() {
                true => Some(self.cx.me),
                false => node_of(index, &start),
            };
            node.map(|node| Row { index, start, node })
        });
        rows.collect()
    }

    fn finger(&self, row: &Row) -> Finger {
        Finger {
            index: row.index,
            start: row.start,
            node: self.pointer_ref(&row.node),
        }
    }

    pub(in crate::board) fn fingers(&mut self) -> Result<Reply, CallError> {
        self.cx.check_ring()?;
        let (predecessor, successors) = self.own_pointers();
        let rows = self.finger_rows();
        Ok(Reply::Fingers {
            predecessor: self.pointer_ref(&predecessor),
            successors: successors.iter().map(|id| self.pointer_ref(id)).collect(),
            fingers: rows.iter().map(|row| self.finger(row)).collect(),
        })
    }

    /// In mode `full`, stabilising recomputes the pointers and compares rosters with the successor.
    pub(in crate::board) fn stabilize(&mut self) -> Result<Reply, CallError> {
        self.cx.check_ring()?;
        let before = self.cx.pointers();
        self.cx.pointers = None;
        let after = self.cx.pointers();
        let successor = after.clockwise(1);
        if successor != self.cx.me {
            self.cx.compare_rosters(&successor);
        }
        Ok(Reply::Stabilized {
            successors: self.cx.node_refs(&after.successors(limit::SUCCESSORS_MAX)),
            changed: before != after,
        })
    }

    pub(in crate::board) fn init_fingers(&mut self) -> Result<Reply, CallError> {
        self.cx.check_ring()?;
        self.cx.pointers = None;
        self.finger_next = 0;
        if self.cx.is_partial() {
            self.routing.ring.fix_every_finger();
        }
        Ok(Reply::FingersInitialized {
            count: self.finger_rows().len(),
        })
    }

    pub(in crate::board) fn fix_fingers(&mut self) -> Result<Reply, CallError> {
        self.cx.check_ring()?;
        let rows = self.finger_rows();
        if rows.is_empty() {
            return Err(Unavailability::NoFingers.into());
        }
        let row = rows[self.finger_next as usize % rows.len()];
        self.finger_next = self.finger_next.wrapping_add(1);
        Ok(Reply::FingerFixed(self.finger(&row)))
    }

    pub(in crate::board) fn handle_notify(&mut self, node: SocketAddr) -> Result<Reply, CallError> {
        self.cx.check_ring()?;
        let contacts = self
            .cx
            .roster
            .iter()
            .flat_map(|roster| roster.state().contacts);
        let learnt = self.routing.contact_at(&node).cloned();
        let known = contacts
            .into_iter()
            .chain(learnt)
            .find(|contact| contact.endpoint == node);
        let Some(known) = known else {
            return Err(Rejection::UnknownAddress(node).into());
        };
        if self.cx.is_partial() && known.id != self.cx.me {
            let notify = roundel_base::pointer::Request::Notify;
            self.routing.ring.handle_request(known.id, notify);
        }
        let (predecessor, _) = self.own_pointers();
        Ok(Reply::Notified {
            accepted: predecessor == known.id,
            predecessor: self.pointer_ref(&predecessor),
        })
    }
}
