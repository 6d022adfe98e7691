//! Replicates the program to every board.
//!
//! A change is sent to all online members. Two boards compare digests when they connect, and
//! periodically afterwards. If the digests differ, each sends what the other lacks. A board that
//! received changes in this way then compares with other boards in turn.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ProgramReplica;
use crate::board::context::{Context, Phase};
use crate::program::pages;
use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_wire::peer::Message;
use roundel_wire::peer::program::{Body, Entry, Program as Wire};

/// Timeout of a comparison. A board compares with one peer at a time, because a newcomer connects
/// to all members at once and should fetch the program from only one.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of boards to compare with after receiving changes. Each of them does the same, and gossip
/// rounds reach any board that is missed.
const FANOUT: usize = 8;

/// Inputs.
impl ProgramReplica {
    /// Handles a program message from a member.
    pub(in crate::board) fn handle(&mut self, cx: &mut Context, from: Id, body: Body) {
        self.handle_body(cx, from, body);
        self.store_pending(cx);
    }

    /// Handles a board that is unreachable or down.
    pub(in crate::board) fn on_peer_failed(&mut self, id: &Id) {
        self.comparing.take_if(|(with, _)| with == id);
    }

    /// Compares programs with a board that has just connected or joined, or in a gossip round.
    pub(in crate::board) fn compare_with(&mut self, cx: &mut Context, id: &Id) {
        if !self.definitions.is_empty() && cx.is_member(id) && cx.is_linked(id) {
            self.send_body(cx, id, Body::Compare(self.definitions.digest()));
        }
    }

    /// Handles a change of the roster's members.
    pub(in crate::board) fn members_changed(&mut self, cx: &mut Context) {
        self.digests.retain(|id, _| cx.is_member(id));
        if self.definitions.is_empty() || cx.phase != Phase::Joined {
            return;
        }
        let members: BTreeSet<Id> = cx.member_ids().into_iter().collect();
        let before = std::mem::replace(&mut self.members, members.clone());
        // This board has no link to itself, so it is skipped.
        for new in members.difference(&before) {
            self.compare_with(cx, new);
        }
        self.store_pending(cx);
    }
}

/// Helpers for the inputs.
impl ProgramReplica {
    fn handle_body(&mut self, cx: &mut Context, from: Id, body: Body) {
        match body {
            Body::Compare(theirs) => {
                self.digests.insert(from, theirs);
                let since = self.comparing.filter(|(with, _)| *with != from);
                let is_busy = since.is_some_and(|(_, at)| cx.now.time.since(at) < COMPARE_TIMEOUT);
                let reply = match theirs == self.definitions.digest() || is_busy {
                    true => Body::Heard,
                    false => {
                        self.comparing = Some((from, cx.now.time));
                        Body::Held(self.definitions.versions())
                    }
                };
                self.send_body(cx, &from, reply);
            }
            Body::Heard | Body::Duty(_) => {}
            Body::Held(theirs) => {
                let (changed, lacks) = self.definitions.compare(theirs);
                self.send_entries(cx, &from, changed, false);
                if !lacks.is_empty() {
                    self.send_body(cx, &from, Body::Want(lacks));
                }
            }
            Body::Want(slots) => {
                let entries = self.definitions.entries(slots);
                self.send_entries(cx, &from, entries, false);
                self.comparing.take_if(|(with, _)| *with == from);
            }
            Body::Entries {
                entries,
                told_all,
                more,
            } => {
                let changed = self.definitions.merge(entries);
                if !changed.is_empty() {
                    (self.is_dirty, self.should_gossip) = (true, !told_all);
                    self.note_change(cx);
                }
                if !more {
                    self.comparing.take_if(|(with, _)| *with == from);
                    self.propagate(cx, &from);
                }
            }
        }
    }

    /// Sends a local change to all online members.
    pub(super) fn broadcast_change(&mut self, cx: &mut Context, changed: &[Entry]) {
        for member in cx.online_peers() {
            self.send_entries(cx, &member, changed.to_vec(), true);
        }
        self.note_change(cx);
    }

    fn note_change(&mut self, cx: &mut Context) {
        self.has_changed = true;
        if let Some(collector) = self
            .collector(cx)
            .filter(|id| *id != cx.me && cx.is_online(id))
        {
            self.send_body(cx, &collector, Body::Compare(self.definitions.digest()));
        }
        if self.members.is_empty() {
            self.members = cx.member_ids().into_iter().collect();
        }
    }

    /// Compares with random other boards, which may lack the changes that were just received.
    fn propagate(&mut self, cx: &mut Context, source: &Id) {
        if !std::mem::take(&mut self.should_gossip) {
            return;
        }
        let mut others = cx.online_peers();
        others.retain(|id| id != source);
        for _ in 0..FANOUT.min(others.len()) {
            let pick = cx.rng.random_range(0..others.len());
            let other = others.swap_remove(pick);
            self.compare_with(cx, &other);
        }
    }

    fn send_entries(&self, cx: &mut Context, to: &Id, entries: Vec<Entry>, told_all: bool) {
        let pages = pages(entries);
        let last = pages.len();
        for (index, entries) in pages.into_iter().enumerate() {
            let body = Body::Entries {
                entries,
                told_all,
                more: index + 1 < last,
            };
            self.send_body(cx, to, body);
        }
    }

    fn send_body(&self, cx: &mut Context, to: &Id, body: Body) {
        if let Some(ring) = cx.ring_id() {
            let message = Message::Program(Wire { ring, body });
            // A board that was just admitted must receive the roster first.
            let after = cx.roster_storing;
            cx.send_after(to, &message, after);
        }
    }
}
