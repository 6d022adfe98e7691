//! The state of a council as its owner sees it.

use std::collections::BTreeSet;

use roundel_base::id::Id;
use roundel_base::site::SiteName;
use roundel_base::time::Time;

use super::Council;
use crate::wire::{Evidence, Octets};

/// A member, as this site knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The name of its seat.
    pub name: SiteName,
    /// This site has a link to it.
    pub is_linked: bool,
    /// The last time at which one of its messages arrived.
    pub heard: Option<Time>,
    /// The site has not voted at the height that is being decided.
    pub is_absent: bool,
    /// The proof that it has signed two messages for one step.
    pub evidence: Option<Evidence>,
}

/// A condition that the owner should know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// There is no state yet, or the stored one is incomplete.
    NoState,
    /// This board's key is not in the charter.
    NoSeat,
    /// The linked members have a charter without this board's key.
    Unrecognised,
    /// The record may have been lost. The site does not vote for this many more blocks.
    Abstaining(u8),
    /// A quorum has signed a block of this height that contradicts the ledger.
    Fork(u64),
    /// The site has signed two messages for one step.
    Lied(SiteName),
    /// The site of this pairing has sent an invalid message, and is ignored.
    Muted(Id),
    /// Every path from this site to some other members leads through this one.
    Bottleneck(SiteName),
}

impl Council {
    /// Returns the name of the seat for which this board signs.
    pub fn name(&self) -> Option<&SiteName> {
        self.seat.and(self.record.name.as_ref())
    }

    /// Returns the members.
    pub fn members(&self) -> Vec<Member> {
        let linked = self.linked_members();
        let voters: BTreeSet<u8> = self.tally.votes().map(|vote| vote.seat).collect();
        let seats = self
            .ledger
            .iter()
            .flat_map(|ledger| &ledger.charter().seats);
        let members = seats.zip(0..).map(|(seat, position)| Member {
            name: seat.name.clone(),
            is_linked: linked.contains(&seat.name),
            heard: self.heard.get(&seat.name).copied(),
            is_absent: self.round.is_some() && !voters.contains(&position),
            evidence: self
                .evidence
                .get(&seat.name)
                .map(|(_, evidence)| evidence.clone()),
        });
        members.collect()
    }

    /// Returns the keys that the site of a pairing asks for, and its seat if it has one.
    pub fn application(&self, pairing: Id) -> Option<(&[Octets], Option<&SiteName>)> {
        let peer = self.peers.get(&pairing)?;
        Some((&peer.hello.as_ref()?.keys, peer.name.as_ref()))
    }

    /// Returns whether another member has confirmed the stored height.
    pub fn is_confirmed(&self) -> bool {
        let height = self.stored.as_ref().map(|it| it.height());
        (self.peers.values()).any(|peer| peer.name.is_some() && peer.height() >= height)
    }

    /// Returns whether the messages of the current height were repeated three times in vain.
    pub fn is_stalled(&self) -> bool {
        self.round.is_some()
            && self
                .repetition
                .is_some_and(|(_, pause)| pause.as_secs() >= 40)
    }

    /// Returns the problems at the time `now`.
    pub fn problems(&self, now: Time) -> Vec<Problem> {
        let record = &self.record;
        let statuses = self
            .peers
            .values()
            .filter_map(|peer| peer.name.as_ref().and(peer.status.as_ref()));
        let own = self.ledger.as_ref().map(|it| it.head());
        let mut later = statuses
            .filter(|status| status.head.map(|(height, _)| height) > own.map(|(height, _)| height))
            .peekable();
        let is_unrecognised = later.peek().is_some() && later.all(|status| !status.is_member);
        let own_state = match &record.fork {
            Some(fork) => Some(Problem::Fork(fork.block.header.height)),
            None if self.ledger.is_none() => Some(Problem::NoState),
            None if self.seat.is_none() => Some(Problem::NoSeat),
            None if is_unrecognised => Some(Problem::Unrecognised),
            None => (record.abstention > 0).then_some(Problem::Abstaining(record.abstention)),
        };
        let muted = self.peers.iter().filter(|(_, peer)| peer.muted_until > now);
        (own_state.into_iter())
            .chain(self.evidence.keys().cloned().map(Problem::Lied))
            .chain(muted.map(|(pairing, _)| Problem::Muted(*pairing)))
            .chain(self.bottleneck().map(Problem::Bottleneck))
            .collect()
    }

    /// Returns a neighbour through which alone further members are reached. Only the links of the
    /// neighbours are known, so a longer detour counts as a way round. With fewer than four seats
    /// any site can stop the others anyway.
    fn bottleneck(&self) -> Option<SiteName> {
        let (own, neighbours) = (self.name()?, self.linked_members());
        let links_of = |name: &SiteName| {
            let peer = self
                .peers
                .values()
                .find(|peer| peer.name.as_ref() == Some(name));
            peer.and_then(|peer| peer.status.as_ref())
                .map(|status| &status.links)
        };
        let leads_further = |name: &SiteName| {
            links_of(name).map(|links| {
                links
                    .iter()
                    .any(|site| site != own && !neighbours.contains(site))
            })
        };
        let mut exits = neighbours
            .iter()
            .filter(|neighbour| leads_further(neighbour) != Some(false));
        let only = exits
            .next()
            .filter(|neighbour| exits.next().is_none() && links_of(neighbour).is_some());
        let seats = self.ledger.as_ref()?.charter().seats.len();
        only.filter(|_| seats >= 4).cloned()
    }

    /// Returns the statements, and the bytes of snapshots, that are held for other sites.
    pub fn usage(&self) -> (usize, usize) {
        (
            self.tally.len() + self.last_tally.len(),
            self.snapshot_bytes(),
        )
    }
}
