//! The ring pointers of Chord, and the lookups that follow them.
//!
//! | Module | Job |
//! |---|---|
//! | `pointers` | answers the calls for lookups and pointers |
//! | `routing` | maintains the pointers in mode `partial` |
//! | `walk` | finds all boards before a scan in that mode |

mod pointers;
mod routing;
mod walk;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::pointers::stabilize;
use self::routing::LookupPurpose;
pub(super) use self::walk::Walk;
use super::context::{CallPurpose, Context};
use crate::ring::partial::Partial;
use roundel_base::call::CallId;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Contact;
use roundel_base::pointer::Request;

/// A step that another part takes before this one continues.
#[derive(Debug)]
pub(super) enum Output {
    /// Send a pointer request to this board.
    Ask(Id, Request, CallPurpose),
    /// This board has entered the pointer ring.
    Joined,
    /// The lookup for an operation has ended.
    PrimaryFound { operation: u64, primary: Option<Id> },
    /// The walk for the scan with this number has found all boards.
    Walked(u64, Walk),
}

/// A board's ring pointers, and the requests that wait for them.
#[derive(Debug)]
pub(super) struct Chord {
    ring: Partial,
    learnt: BTreeMap<Id, Contact>,
    lookups: BTreeMap<u64, LookupPurpose>,
    /// Pending stabilise calls, each with the successor list from before the round.
    rounds: Vec<(CallId, Vec<Id>)>,
    /// The roster's members as last passed to the failure detector.
    watched: BTreeSet<Id>,
    /// Ring walks in progress, one for each scan.
    walks: BTreeMap<u64, Walk>,
    finger_next: u32,
}

impl Chord {
    pub(super) fn new(me: Id) -> Self {
        Chord {
            ring: Partial::new(me, limit::SUCCESSORS_MAX),
            learnt: BTreeMap::new(),
            lookups: BTreeMap::new(),
            rounds: Vec::new(),
            watched: BTreeSet::new(),
            walks: BTreeMap::new(),
            finger_next: 0,
        }
    }

    /// Returns a board's contact from the roster, or as learned from a hello or another board.
    pub(super) fn contact<'a>(&'a self, cx: &'a Context, id: &Id) -> Option<&'a Contact> {
        cx.roster_contact(id).or_else(|| self.learnt.get(id))
    }

    /// Returns whether a board is reachable by a cached contact, although it may be no member.
    pub(super) fn has_learnt(&self, id: &Id) -> bool {
        self.learnt.contains_key(id)
    }

    /// Caches a contact. A full table evicts a contact that no pointer needs.
    pub(super) fn learn(&mut self, contact: Contact) {
        let rank = |contact: &Contact| (contact.boot, contact.renewal);
        let known = self.learnt.get(&contact.id);
        if known.is_some_and(|known| rank(known) > rank(&contact)) {
            return;
        }
        if known.is_none() && self.learnt.len() >= limit::LEARNT_CONTACTS_MAX {
            let ring = &self.ring;
            let needed = |id: &Id| {
                ring.successors().contains(id)
                    || ring.predecessor() == Some(*id)
                    || ring.fingers().values().any(|finger| finger == id)
            };
            let spare = self.learnt.keys().find(|id| !needed(id)).copied();
            spare.and_then(|id| self.learnt.remove(&id));
        }
        self.learnt.insert(contact.id, contact);
    }

    pub(super) fn note_alive(&mut self, id: Id) {
        self.ring.handle_hint(id);
    }

    pub(super) fn leave(&mut self, orderly: bool) {
        match orderly && self.ring.is_member() {
            true => self.ring.leave_orderly(),
            false => self.ring.leave_immediately(),
        }
    }

    pub(super) fn check_invariants(&self, cx: &Context) {
        if cx.is_partial() {
            self.ring.check_invariants();
        }
    }
}
