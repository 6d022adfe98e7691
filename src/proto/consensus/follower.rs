//! The follower: stores the leader's entries and acknowledges them once they are durable.

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::strong::{Ballot, Entry, LogPosition, Snapshot};
use roundel_wire::peer::strong::Consensus;

use super::log::Log;
use super::write_queue::Write;
use super::{Group, INDEX_MAX, Role};

impl Group {
    /// Follows the sender if its ballot is current, and refuses it otherwise. Returns whether it is
    /// the leader.
    pub(super) fn accept_leader(&mut self, from: Id, ballot: Ballot) -> bool {
        let leads = ballot >= self.promised && ballot.board == from && from != self.me;
        match leads {
            true => {
                self.promise(ballot);
                self.role = Role::Follower;
            }
            false => self.refuse(from, ballot),
        }
        leads
    }

    pub(super) fn on_append(
        &mut self,
        from: Id,
        before: LogPosition,
        entries: Vec<Entry>,
        commit_index: u64,
        round: u64,
    ) {
        if entries.iter().any(|entry| entry.ballot > self.promised) {
            return;
        }
        let is_compacted = before.place < self.log.start().end.place;
        if !is_compacted && self.log.ballot(before.place) != Some(before.ballot) {
            // Every entry that is committed here is also in the leader's log.
            let hint = self.commit_index.min(before.place.saturating_sub(1));
            return self.acknowledge(from, None, hint, round);
        }
        let matched = before.place + entries.len() as u64;
        for (index, entry) in (before.place + 1..).zip(entries) {
            if index <= self.commit_index || self.log.ballot(index) == Some(entry.ballot) {
                continue;
            }
            if index <= self.log.end().place {
                self.truncate(index - 1);
            }
            self.push(entry);
        }
        self.commit_index = self.commit_index.max(commit_index.min(matched));
        self.acknowledge(from, Some(matched), 0, round);
    }

    pub(super) fn on_install(&mut self, from: Id, snapshot: Snapshot, state: Bytes, round: u64) {
        let end = snapshot.end;
        if end.ballot > self.promised || end.place >= INDEX_MAX {
            return;
        }
        let has_entry =
            end.place <= self.commit_index || self.log.ballot(end.place) == Some(end.ballot);
        if !has_entry {
            // The local log does not match the snapshot, so none of it is retained.
            self.log = Log::new(snapshot.clone(), Vec::new());
            self.writes.write(Write::Begin(snapshot, state));
        }
        self.commit_index = self.commit_index.max(end.place);
        self.acknowledge(from, Some(end.place), 0, round);
    }

    fn acknowledge(&mut self, to: Id, matched: Option<u64>, hint: u64, round: u64) {
        let message = Consensus::Appended {
            ballot: self.promised,
            voter: self.voter(),
            matched,
            hint,
            round,
        };
        self.send_after_sync(to, message);
    }
}
