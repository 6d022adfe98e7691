//! Answers Chord's calls for lookups and ring pointers.
//!
//! In mode `full` every board knows the whole roster, so a lookup takes one hop: the path consists
//! of this board and the result. A lookup by id searches the ids of the online boards. A lookup by
//! key returns the key's replicas according to the roster, online or not. In mode `partial` the
//! pointers are learned, and a lookup takes several hops (`routing.rs`).
//!
//! The two lookups differ because routing needs boards that respond, whereas the replicas of a key
//! must not move when a board goes offline.

use super::Chord;
use crate::board::context::Context;
use crate::ring::structure::Row;
use roundel_base::call::{CallError, Finger, NodeRef, Rejection, Reply, Target, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;

impl Chord {
    /// Describes the target of a pointer. A board that the detector does not watch is assumed to be
    /// online.
    pub(super) fn pointer_ref(&self, cx: &Context, id: &Id) -> NodeRef {
        let node = cx.node_ref(id);
        match (cx.is_member(id), self.learnt.get(id)) {
            (false, Some(contact)) if *id != cx.me => NodeRef {
                name: Some(contact.name.clone()),
                endpoint: Some(contact.endpoint),
                alive: true,
                ..node
            },
            _ => node,
        }
    }

    /// Builds the reply to a successful join call.
    pub(in crate::board) fn joined_reply(&mut self, cx: &mut Context) -> Reply {
        let (mut predecessor, mut successors) = self.own_pointers(cx);
        if !cx.is_in_pointer_ring() {
            // The pointers are set up shortly. Until then the roster yields the same boards.
            let near = cx.pointers();
            predecessor = near.predecessor();
            successors = near.successors(limit::SUCCESSORS_MAX);
        }
        Reply::Joined {
            id: cx.me,
            predecessor: cx.node_ref(&predecessor),
            successors: cx.node_refs(&successors),
        }
    }

    pub(in crate::board) fn find(
        &mut self,
        cx: &mut Context,
        target: Option<Target>,
        successor: bool,
    ) -> Result<Reply, CallError> {
        cx.check_ring()?;
        let pointers = cx.pointers();
        let me = cx.me;
        let (predecessor, successors) = self.own_pointers(cx);
        let (node, copies) = match target {
            None if successor => (successors[0], Vec::new()),
            None => (predecessor, Vec::new()),
            Some(Target::Id(id)) if successor => (pointers.successor_of(&id), Vec::new()),
            Some(Target::Id(id)) => (pointers.predecessor_of(&id), Vec::new()),
            Some(Target::Key(key)) => {
                let view = cx.view().ok_or(Unavailability::NoRoster)?;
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
        let path = cx.settings.structure.path(&me, &node);
        let hops = path.len() - 1;
        let copies = cx.node_refs(&copies);
        Ok(Reply::Lookup {
            node: self.pointer_ref(cx, &node),
            path,
            hops,
            copies,
        })
    }

    fn finger_rows(&mut self, cx: &mut Context) -> Vec<Row> {
        if cx.is_partial() {
            return self.finger_rows_partial(cx);
        }
        let pointers = cx.pointers();
        cx.settings.structure.rows(&cx.me, &pointers)
    }

    /// Returns the known fingers: those within the successor list, and those that were learned.
    fn finger_rows_partial(&self, cx: &Context) -> Vec<Row> {
        let ring = &self.ring;
        let fingers = ring.fingers();
        let node_of = |index: u32, start: &Id| {
            let mut near = ring.successors().iter();
            let within = near.find(|id| start.is_in_half_open(&cx.me, id));
            within.or_else(|| fingers.get(&index)).copied()
        };
        let rows = (0..Id::BITS).filter_map(|index| {
            let start = cx.me.plus_power_of_two(index);
            let node = match ring.successors().is_empty() {
                true => Some(cx.me),
                false => node_of(index, &start),
            };
            node.map(|node| Row { index, start, node })
        });
        rows.collect()
    }

    fn finger(&self, cx: &Context, row: &Row) -> Finger {
        Finger {
            index: row.index,
            start: row.start,
            node: self.pointer_ref(cx, &row.node),
        }
    }

    pub(in crate::board) fn fingers(&mut self, cx: &mut Context) -> Result<Reply, CallError> {
        cx.check_ring()?;
        let (predecessor, successors) = self.own_pointers(cx);
        let rows = self.finger_rows(cx);
        Ok(Reply::Fingers {
            predecessor: self.pointer_ref(cx, &predecessor),
            successors: successors
                .iter()
                .map(|id| self.pointer_ref(cx, id))
                .collect(),
            fingers: rows.iter().map(|row| self.finger(cx, row)).collect(),
        })
    }

    pub(in crate::board) fn init_fingers(&mut self, cx: &mut Context) -> Result<Reply, CallError> {
        cx.check_ring()?;
        cx.pointers = None;
        self.finger_next = 0;
        if cx.is_partial() {
            self.ring.fix_every_finger();
        }
        Ok(Reply::FingersInitialized {
            count: self.finger_rows(cx).len(),
        })
    }

    pub(in crate::board) fn fix_fingers(&mut self, cx: &mut Context) -> Result<Reply, CallError> {
        cx.check_ring()?;
        let rows = self.finger_rows(cx);
        if rows.is_empty() {
            return Err(Unavailability::NoFingers.into());
        }
        let row = rows[self.finger_next as usize % rows.len()];
        self.finger_next = self.finger_next.wrapping_add(1);
        Ok(Reply::FingerFixed(self.finger(cx, &row)))
    }

    pub(in crate::board) fn handle_notify(
        &mut self,
        cx: &mut Context,
        node: SocketAddr,
    ) -> Result<Reply, CallError> {
        cx.check_ring()?;
        let contacts = cx.roster.iter().flat_map(|it| it.state().contacts);
        let mut known = contacts.chain(self.learnt.values().cloned());
        let Some(known) = known.find(|contact| contact.endpoint == node) else {
            return Err(Rejection::UnknownAddress(node).into());
        };
        if cx.is_partial() && known.id != cx.me {
            let notify = roundel_base::pointer::Request::Notify;
            self.ring.handle_request(known.id, notify);
        }
        let (predecessor, _) = self.own_pointers(cx);
        Ok(Reply::Notified {
            accepted: predecessor == known.id,
            predecessor: self.pointer_ref(cx, &predecessor),
        })
    }
}

/// In mode `full`, stabilising recomputes the pointers and compares rosters with the successor.
pub(in crate::board) fn stabilize(cx: &mut Context) -> Result<Reply, CallError> {
    cx.check_ring()?;
    let before = cx.pointers();
    cx.pointers = None;
    let after = cx.pointers();
    let successor = after.clockwise(1);
    if successor != cx.me {
        cx.compare_rosters(&successor);
    }
    Ok(Reply::Stabilized {
        successors: cx.node_refs(&after.successors(limit::SUCCESSORS_MAX)),
        changed: before != after,
    })
}
