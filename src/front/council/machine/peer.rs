//! The links to other sites: who is a member, how far each has come, and what must be repeated.
//!
//! Only a site whose hello is signed by a key of the charter receives blocks and values. Work that
//! another site can request, such as a repetition or a snapshot, is paid from its link's budget.

use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::pace::Pace;
use roundel_base::site::SiteName;
use roundel_base::time::Time;

use super::message::{Invalid, ensure};
use super::snapshot::Upload;
use super::{Council, Transmit};
use crate::wire::{Certified, Hello, Message, Octets, Statement, Status};

/// The first and the longest pause between two repetitions.
const PAUSES: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(600));
/// The time for which the sender of an invalid message is ignored.
const MUTE_TIME: Duration = Duration::from_secs(60);
/// A site that is ahead is asked for its state at most this often.
const ASK_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The rate at which a link's budget is refilled.
const BUDGET_BYTES_PER_SECOND: u64 = 8 * 1_024;
/// A full budget holds 4 MiB, enough for the largest snapshot.
const BUDGET_BURST: Duration = Duration::from_secs(512);
/// The cost of a request, apart from the bytes of its answer.
const REQUEST_BYTES: usize = 2 * 1_024;

/// The site at the other end of a pairing. Its budget and its penalty outlast its links.
pub(super) struct Peer {
    is_linked: bool,
    budget: Pace,
    pub(super) muted_until: Time,
    asked: Option<Time>,
    /// Its verified hello on the current link.
    pub(super) hello: Option<Hello>,
    /// The seat that has the key of that hello.
    pub(super) name: Option<SiteName>,
    pub(super) status: Option<Status>,
    pub(super) upload: Option<Upload>,
}

impl Peer {
    /// Returns the height of its last block, if it has reported one.
    pub(super) fn height(&self) -> Option<u64> {
        self.status.as_ref()?.head.map(|(height, _)| height)
    }

    /// Returns whether it would send this site blocks beyond `height`.
    pub(super) fn is_ahead_of(&self, height: Option<u64>) -> bool {
        self.status.as_ref().is_some_and(|it| it.is_member) && self.height() > height
    }
}

impl Council {
    /// Handles a new link to a site of the same council, or the end of one.
    pub fn handle_link(&mut self, now: Time, pairing: Id, is_linked: bool) {
        self.now = now;
        let old = self.peers.remove(&pairing);
        let peer = Peer {
            is_linked,
            budget: old
                .as_ref()
                .map_or(Pace::new(now, BUDGET_BURST), |peer| peer.budget),
            muted_until: old.as_ref().map_or(Time::ZERO, |peer| peer.muted_until),
            asked: None,
            hello: None,
            name: None,
            status: None,
            upload: None,
        };
        self.peers.insert(pairing, peer);
        self.download.take_if(|it| it.from == pairing);
        if old.is_some_and(|peer| peer.name.is_some()) {
            self.send_status_to_all();
        }
        if is_linked && self.charge_request(pairing) {
            self.greet(pairing, true);
            self.hasten_repetition();
        }
        self.settle();
    }

    /// Changes the keys that this site asks for if it is admitted.
    pub fn set_keys(&mut self, now: Time, keys: Vec<Octets>) {
        self.now = now;
        if std::mem::replace(&mut self.keys, keys) != self.keys {
            (self.pairings(|peer| peer.is_linked).into_iter()).for_each(|to| self.greet(to, true));
        }
    }

    fn pairings(&self, is_wanted: impl Fn(&Peer) -> bool) -> Vec<Id> {
        let peers = self.peers.iter().filter(|(_, peer)| is_wanted(peer));
        peers.map(|(pairing, _)| *pairing).collect()
    }

    /// Returns whether a message of this pairing is handled.
    pub(super) fn accepts_from(&mut self, from: Id) -> bool {
        let peer = self.peers.get(&from);
        let peer = peer.filter(|peer| peer.is_linked && peer.muted_until <= self.now);
        if let Some(name) = peer.and_then(|it| it.name.clone()) {
            self.heard.insert(name, self.now);
        }
        peer.is_some()
    }

    /// Ignores a site for a while. Its status is requested again afterwards.
    pub(super) fn mute(&mut self, from: Id) {
        tracing::debug!(pairing = %from.short(), "a site has sent an invalid council message");
        self.download.take_if(|it| it.from == from);
        if let Some(peer) = self.peers.get_mut(&from) {
            (peer.muted_until, peer.status) = (self.now + MUTE_TIME, None);
        }
    }

    pub(super) fn has_budget(&self, pairing: Id) -> bool {
        (self.peers.get(&pairing)).is_some_and(|peer| peer.budget.ready_at() <= self.now)
    }

    pub(super) fn charge(&mut self, pairing: Id, bytes: usize) {
        if let Some(peer) = self.peers.get_mut(&pairing) {
            peer.budget.add(self.now, bytes, BUDGET_BYTES_PER_SECOND);
        }
    }

    /// Pays for a request, and returns false if the budget is used up.
    pub(super) fn charge_request(&mut self, pairing: Id) -> bool {
        let has_budget = self.has_budget(pairing);
        if has_budget {
            self.charge(pairing, REQUEST_BYTES);
        }
        has_budget
    }

    /// Sends a message once everything before it is stored, and returns its size.
    pub(super) fn send(&mut self, to: Id, message: &Message) -> usize {
        let bytes = message.encode();
        let size = bytes.len();
        self.outbox.send(Transmit { to, bytes });
        size
    }

    /// Sends a message to all members, once everything before it is stored.
    pub(super) fn broadcast(&mut self, message: &Message) {
        let bytes = message.encode();
        for to in self.pairings(|peer| peer.name.is_some()) {
            let bytes = bytes.clone();
            self.outbox.send(Transmit { to, bytes });
        }
    }

    /// Passes on a message that has no vote of this site. It waits only for an earlier Commit.
    pub(super) fn forward(&mut self, from: Option<Id>, message: &Message) {
        let (bytes, members) = (message.encode(), self.pairings(|peer| peer.name.is_some()));
        for to in members.into_iter().filter(|to| Some(*to) != from) {
            let bytes = bytes.clone();
            match self.is_ledger_stored() {
                true => self.outbox.send_at_once(Transmit { to, bytes }),
                false => self.outbox.send(Transmit { to, bytes }),
            }
        }
    }

    /// Sends a decided block to the members that may lack it.
    pub(super) fn announce(&mut self, commit: Certified) {
        let height = Some(commit.block.header.height);
        let message = Message::Commit(Box::new(commit));
        for to in self.pairings(|peer| peer.name.is_some() && peer.height() < height) {
            self.send(to, &message);
        }
    }

    /// Records that a site has sent the block of this height.
    pub(super) fn note_height(&mut self, from: Id, height: u64) {
        let status = self
            .peers
            .get_mut(&from)
            .and_then(|peer| peer.status.as_mut());
        if let Some((known, _)) = status.and_then(|it| it.head.as_mut()) {
            *known = height.max(*known);
        }
    }

    fn greet(&mut self, to: Id, wants_reply: bool) {
        let hello = Hello {
            key: self.signer.public_key().into(),
            signature: self.sign(&Statement::link(to)),
            keys: self.keys.clone(),
            wants_reply,
        };
        self.send(to, &Message::Hello(hello));
    }

    pub(super) fn handle_hello(&mut self, from: Id, hello: Hello) -> Result<(), Invalid> {
        if !self.charge_request(from) {
            return Ok(());
        }
        let signed = self.verifier.bytes(&Statement::link(from));
        ensure((self.verifier.verify)(
            &hello.key,
            &signed,
            &hello.signature,
        ))?;
        if hello.wants_reply {
            self.greet(from, false);
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            (peer.hello, peer.status) = (Some(hello), None);
        }
        if self.identify_peers() {
            self.send_status_to_all();
        }
        self.send_status(from, true);
        Ok(())
    }

    /// Looks up each peer's key in the charter, and returns whether a result has changed. A key of
    /// this site does not count: its hello could have been sent back.
    pub(super) fn identify_peers(&mut self) -> bool {
        let seats = self
            .ledger
            .iter()
            .flat_map(|ledger| &ledger.charter().seats);
        let is_own = |key: &Octets| {
            let own = seats
                .clone()
                .find(|seat| Some(&seat.name) == self.record.name.as_ref());
            **key == *self.signer.public_key() || own.is_some_and(|seat| seat.keys.contains(key))
        };
        let mut has_changed = false;
        for peer in self.peers.values_mut() {
            let key = peer
                .hello
                .as_ref()
                .map(|hello| &hello.key)
                .filter(|key| !is_own(key));
            let seat = key.and_then(|key| seats.clone().find(|seat| seat.keys.contains(key)));
            let name = seat.map(|it| it.name.clone());
            has_changed |= std::mem::replace(&mut peer.name, name) != peer.name;
        }
        has_changed
    }

    /// Returns the members to which this site has links.
    pub(super) fn linked_members(&self) -> Vec<SiteName> {
        let mut names: Vec<_> = self
            .peers
            .values()
            .filter_map(|peer| peer.name.clone())
            .collect();
        names.sort();
        names.dedup();
        names
    }

    fn send_status(&mut self, to: Id, wants_reply: bool) {
        let is_member = self.peers.get(&to).is_some_and(|peer| peer.name.is_some());
        let status = Status {
            head: self.ledger.as_ref().map(|it| it.head()),
            is_member,
            links: match is_member {
                true => self.linked_members(),
                false => Vec::new(),
            },
            wants_reply,
        };
        self.send(to, &Message::Status(status));
    }

    pub(super) fn send_status_to_all(&mut self) {
        for to in self.pairings(|peer| peer.hello.is_some()) {
            self.send_status(to, false);
        }
    }

    /// Asks a site for the messages that this one lacks.
    pub(super) fn ask(&mut self, pairing: Id) {
        let (now, peer) = (self.now, self.peers.get_mut(&pairing));
        let is_due = |peer: &&mut Peer| peer.asked.is_none_or(|at| now.since(at) >= ASK_PAUSE_MIN);
        if let Some(peer) = peer.filter(is_due) {
            peer.asked = Some(now);
            self.send_status(pairing, true);
        }
    }

    pub(super) fn ask_all(&mut self) {
        for to in self.pairings(|peer| peer.hello.is_some()) {
            self.send_status(to, true);
        }
    }

    pub(super) fn handle_status(&mut self, from: Id, status: Status) {
        let Some(peer) = self
            .peers
            .get_mut(&from)
            .filter(|peer| peer.hello.is_some())
        else {
            return;
        };
        let (head, wants_reply, is_member) = (status.head, status.wants_reply, peer.name.is_some());
        let own = self.ledger.as_ref().map(|it| it.head());
        peer.status = Some(status);
        let is_ahead = peer.is_ahead_of(own.map(|(height, _)| height));
        let lag = own
            .zip(head)
            .and_then(|((own, _), (theirs, _))| own.checked_sub(theirs));
        let is_fork = lag == Some(0) && own != head;
        if (wants_reply || is_fork) && self.charge_request(from) {
            let mut messages = Vec::new();
            if is_member && (lag == Some(1) || is_fork) {
                let commit = self.ledger.as_ref().and_then(|it| it.commit.clone());
                messages.extend(commit.map(|it| Message::Commit(Box::new(it))));
            }
            if is_member && wants_reply && matches!(lag, Some(0 | 1)) {
                messages.extend(self.current_messages());
                let evidence = self
                    .evidence
                    .values()
                    .map(|(_, evidence)| Box::new(evidence.clone()));
                messages.extend(evidence.map(Message::Evidence));
            }
            let bytes = messages
                .iter()
                .map(|message| self.send(from, message))
                .sum();
            self.charge(from, bytes);
            if wants_reply {
                self.send_status(from, false);
            }
        }
        let lead = own
            .zip(head)
            .and_then(|((own, _), (theirs, _))| theirs.checked_sub(own));
        if is_ahead && lead == Some(1) && self.record.fork.is_none() {
            self.ask(from);
        }
    }

    /// Returns the messages that bring another site to this one's step. They include the latest
    /// quorum of prevotes, so that a liar cannot hide a lock from the others.
    fn current_messages(&self) -> Vec<Message> {
        let ballot = &self.record.ballot;
        if self.seated().is_none() {
            return Vec::new();
        }
        let changes = self
            .pool
            .values()
            .map(|pooled| Message::Change(ballot.height - 1, pooled.clone()));
        let votes = self
            .tally
            .votes()
            .filter(|vote| vote.statement.round == ballot.round);
        let [opening, votes] = [ballot.opening.clone(), votes.cloned().collect()]
            .map(|votes| (!votes.is_empty()).then_some(Message::Votes(votes)));
        let proposals = self
            .tally
            .proposals(ballot.round)
            .map(|(_, proposal)| Box::new(proposal.clone()));
        let lock = self.tally.valid.clone().map(Box::new);
        (changes
            .chain(opening)
            .chain(proposals.map(Message::Propose)))
        .chain(lock.map(Message::Lock))
        .chain(votes)
        .collect()
    }

    /// Returns whether this site and a peer may have blocks for each other.
    fn is_unsettled(&self, peer: &Peer) -> bool {
        let height = self.ledger.as_ref().map(|it| it.height());
        let is_behind = peer.name.is_some() && peer.height() < height;
        peer.is_linked && (peer.status.is_none() || is_behind || peer.is_ahead_of(height))
    }

    fn is_deciding(&self) -> bool {
        self.seated().is_some() && (self.round.is_some() || !self.pool.is_empty())
    }

    pub(super) fn schedule_repetition(&mut self) {
        let is_needed =
            self.is_deciding() || self.peers.values().any(|peer| self.is_unsettled(peer));
        let next = self.repetition.unwrap_or((self.now + PAUSES.0, PAUSES.0));
        self.repetition = is_needed.then_some(next);
    }

    /// Returns to the shortest pause, because there is progress.
    pub(super) fn hasten_repetition(&mut self) {
        if let Some((at, pause)) = &mut self.repetition {
            (*at, *pause) = ((*at).min(self.now + PAUSES.0), PAUSES.0);
        }
    }

    pub(super) fn repeat_if_due(&mut self) {
        let Some((_, pause)) = self.repetition.filter(|(at, _)| *at <= self.now) else {
            return;
        };
        let pause = (2 * pause).min(PAUSES.1);
        self.repetition = Some((self.now + pause, pause));
        let is_deciding = self.is_deciding();
        for to in
            self.pairings(|peer| self.is_unsettled(peer) || (is_deciding && peer.name.is_some()))
        {
            // Either side's hello may have been lost.
            match self
                .peers
                .get(&to)
                .is_some_and(|peer| peer.status.is_none())
            {
                true => self.greet(to, true),
                false => self.send_status(to, true),
            }
        }
        for message in self.current_messages() {
            self.broadcast(&message);
        }
    }
}
