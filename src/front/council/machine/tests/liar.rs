//! Lying sites. Each runs a real machine, whose messages it drops, changes and adds to.

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::rng::{Rng, RngExt};

use super::key::{Key, name, number, seat};
use super::world::{World, pairing};
use crate::machine::Ledger;
use crate::machine::state::insert;
use crate::wire::{
    Action, Block, Certificate, Certified, Change, Entry, Fetch, Hello, Kind, Message, Octets,
    PART_BYTES, Proposal, Signed, SignedChange, Statement, Status, Vote,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lie {
    /// Two boards run with copies of one store.
    Twins,
    /// Sends different proposals and votes to different sites.
    BothWays,
    /// Lets one site see a quorum of prevotes, and proposes as if there were none.
    HiddenLock,
    /// Proposes a block with a wrong root, or with a change in another site's name.
    WrongBlock,
    OutOfTurn,
    /// Sends old messages of other sites.
    Replay,
    /// Sends what the same boards have signed in a second council.
    OtherCouncil,
    Flood,
    FalseSnapshot,
    FalseHeight,
    /// Sends certificates that consist of the votes of its own boards.
    TwoBoards,
    Silence,
}

pub(super) const LIES: [Lie; 12] = [
    Lie::Twins,
    Lie::BothWays,
    Lie::HiddenLock,
    Lie::WrongBlock,
    Lie::OutOfTurn,
    Lie::Replay,
    Lie::OtherCouncil,
    Lie::Flood,
    Lie::FalseSnapshot,
    Lie::FalseHeight,
    Lie::TwoBoards,
    Lie::Silence,
];

/// Makes the messages of a site for the height after a ledger.
pub(super) struct Forger<'a> {
    pub(super) council: Id,
    pub(super) ledger: &'a Ledger,
    pub(super) site: usize,
    pub(super) round: u32,
}

impl Forger<'_> {
    fn sign(&self, statement: &Statement) -> Octets {
        Key::new(self.site, 1).sign_in(self.council, statement)
    }

    fn position(&self) -> u8 {
        self.ledger.charter().position(&name(self.site)).unwrap() as u8
    }

    /// Returns a block in which `site` puts a key. This site signs the change.
    pub(super) fn block(&self, site: usize, ticket: u8) -> Block {
        let change = Change {
            site: name(site),
            serial: self.ledger.state.members.accounts[&name(site)].serial,
            ticket: u64::MAX - u64::from(ticket),
            action: Action::Write {
                key: "k0".into(),
                value: Some((false, [ticket][..].into())),
                expect: None,
            },
        };
        let (header, _) = self.ledger.execute(&change).unwrap();
        let signature = self.sign(&change.statement());
        let change = SignedChange { change, signature };
        Block { header, change }
    }

    pub(super) fn vote(&self, kind: Kind, hash: Id) -> Signed {
        let statement = Statement {
            kind,
            height: self.ledger.height() + 1,
            round: self.round,
            hash,
        };
        Signed {
            statement,
            seat: self.position(),
            signature: self.sign(&statement),
        }
    }

    /// Returns a proposal, and both votes for it.
    fn propose(&self, block: Block) -> Vec<Message> {
        let votes = [Kind::PreVote, Kind::Vote].map(|it| self.vote(it, block.header.hash()));
        let mut proposal = Proposal {
            round: self.round,
            block,
            prevotes: None,
            signature: Default::default(),
        };
        proposal.signature = self.sign(&proposal.statement());
        vec![
            Message::Propose(proposal.into()),
            Message::Votes(votes.into()),
        ]
    }

    /// Returns the votes of all seats, as they sign them in this council.
    fn all_votes(&self, council: Id, kind: Kind, hash: Id) -> Vec<Signed> {
        let forger = |site| Forger {
            council,
            site,
            ..*self
        };
        let seats = self.ledger.charter().seats.iter();
        (seats.map(|it| forger(number(&it.name)).vote(kind, hash))).collect()
    }

    /// Returns a Commit that all seats have signed in a council.
    pub(super) fn commit(&self, council: Id, block: Block) -> Message {
        let votes = self.all_votes(council, Kind::Vote, block.header.hash());
        Message::Commit(self.certify(block, votes))
    }

    fn certify(&self, block: Block, votes: Vec<Signed>) -> Box<Certified> {
        let votes = votes.into_iter().map(|it| Vote {
            seat: it.seat,
            signature: it.signature,
        });
        let (round, votes) = (self.round, votes.collect());
        let certificate = Certificate { round, votes };
        Box::new(Certified { block, certificate })
    }

    fn commit_alone(&self) -> Message {
        let block = self.block(self.site, 0);
        let vote = self.vote(Kind::Vote, block.header.hash());
        let votes = (0..self.ledger.charter().seats.len() as u8).map(|board| Signed {
            signature: Key::new(self.site, board % 2).sign_in(self.council, &vote.statement),
            ..vote.clone()
        });
        Message::Commit(self.certify(block, votes.collect()))
    }

    fn false_snapshot(&self) -> Bytes {
        let mut ledger = self.ledger.clone();
        let entry = Entry {
            key: "k0".into(),
            by: name(self.site),
            version: ledger.height(),
            is_json: false,
            value: b"taken"[..].into(),
        };
        insert(&mut ledger.state.entries, entry);
        let bytes = ledger.snapshot(&fetch(0));
        bytes.slice(..bytes.len().min(PART_BYTES))
    }

    pub(super) fn hello(&self, to: usize) -> Message {
        Message::Hello(Hello {
            key: Key::new(self.site, 1).public(),
            signature: self.sign(&Statement::link(pairing(self.site, to))),
            keys: seat(self.site, &[0, 1]).keys,
            wants_reply: true,
        })
    }

    /// Returns a valid message that costs its receiver memory or work.
    pub(super) fn flood(&self, to: usize, rng: &mut Rng) -> Message {
        let round = self.round + rng.random_range(0..3) * rng.random_range(0..500);
        let (forger, hash) = (Forger { round, ..*self }, Id::from_bytes(rng.random()));
        let seats = self.ledger.charter().seats.len() as u64;
        let turn = (self.ledger.height() + 1 + u64::from(round)) % seats;
        match rng.random_range(0..8) {
            0 => Message::Fetch(fetch(rng.random_range(0..2))),
            1 => self.hello(to),
            2 => Message::Status(Status {
                head: Some((self.ledger.height() - rng.random_range(0..2), hash)),
                is_member: true,
                links: Vec::new(),
                wants_reply: true,
            }),
            3 | 4 if turn == u64::from(self.position()) => {
                (forger.propose(self.block(self.site, rng.random()))).remove(0)
            }
            _ => Message::Votes(
                [Kind::PreVote, Kind::Vote]
                    .map(|it| forger.vote(it, hash))
                    .into(),
            ),
        }
    }

    /// Returns the messages that take the place of one that the machine sends.
    fn distort(&self, lie: Lie, to: usize, message: Message, rng: &mut Rng) -> Vec<Message> {
        let is_own = |it: &Signed| it.seat == self.position();
        let is_favoured = (to as u64 + self.ledger.height()).is_multiple_of(3);
        let is_proposer = |it: &Proposal| usize::from(it.signature[0]) == self.site;
        match (lie, message) {
            (Lie::BothWays, Message::Propose(it)) if is_proposer(&it) && !is_favoured => {
                self.propose(self.block(self.site, to as u8 % 2))
            }
            (Lie::HiddenLock, Message::Propose(it)) if is_proposer(&it) => {
                self.propose(self.block(self.site, self.round as u8))[..1].into()
            }
            (Lie::WrongBlock, Message::Propose(it)) if is_proposer(&it) => {
                let mut block = self.block(0, 0);
                if rng.random() {
                    block = it.block;
                    block.header.root = Id::ZERO;
                }
                self.propose(block)
            }
            (Lie::BothWays | Lie::HiddenLock, Message::Votes(votes)) if !is_favoured => {
                let votes = votes.into_iter().filter(is_own);
                let nil = votes.map(|it| vec![self.vote(it.statement.kind, Id::ZERO)]);
                nil.map(Message::Votes).collect()
            }
            (Lie::HiddenLock, Message::Lock(_) | Message::Commit(_)) | (Lie::Silence, _) => vec![],
            (Lie::OutOfTurn, Message::Change(..)) => self.propose(self.block(self.site, 0)),
            (Lie::FalseSnapshot, Message::Part(0, _)) => {
                vec![Message::Part(0, self.false_snapshot())]
            }
            (Lie::FalseSnapshot, Message::Commit(_)) => Vec::new(),
            (Lie::FalseHeight, Message::Status(mut status)) => {
                let height = self.ledger.height();
                let heights = [0, height + 1, height + 2, u64::MAX];
                status.head = Some((heights[rng.random_range(0..4)], Id::ZERO));
                vec![Message::Status(status)]
            }
            (_, message) => vec![message],
        }
    }

    /// Returns messages that the machine has no part in.
    fn invent(&self, lie: Lie, to: usize, rng: &mut Rng) -> Vec<Message> {
        let other = Id::of(b"a second council");
        match (lie, rng.random_range(0..16)) {
            (Lie::Flood, 0) => (0..40).map(|_| self.flood(to, rng)).collect(),
            (Lie::TwoBoards, 0) => vec![self.commit_alone()],
            (Lie::OtherCouncil, 0) => {
                vec![Message::Votes(self.all_votes(other, Kind::PreVote, other))]
            }
            (Lie::OtherCouncil, 1) => vec![self.commit(other, self.block(self.site, 0))],
            _ => Vec::new(),
        }
    }
}

/// Returns the request for a part of the whole state.
pub(super) fn fetch(offset: u32) -> Fetch {
    Fetch {
        since: 0,
        amendments: 0,
        offset,
    }
}

impl World {
    /// Sends the messages that `make` returns for one of a board's lies, if it has a seat.
    fn forge(
        &mut self,
        board: usize,
        to: usize,
        make: impl FnOnce(&Forger, Lie, &mut Rng) -> Vec<Message>,
    ) {
        let (site, machine) = (self.boards[board].site, &self.boards[board].council);
        let Some((machine, (ledger, _))) = machine.as_ref().and_then(|it| Some((it, it.seated()?)))
        else {
            return;
        };
        let forger = Forger {
            council: self.council,
            ledger: &ledger,
            site,
            round: machine.record.ballot.round,
        };
        let lies = &self.sites[site].lies;
        let lie = lies[self.rng.random_range(0..lies.len())];
        for message in make(&forger, lie, &mut self.rng) {
            self.transmit(site, to, message.encode());
        }
    }

    /// Handles a message of a liar's machine.
    pub(super) fn lie(&mut self, board: usize, to: usize, bytes: &[u8]) {
        if self.reaches(board, to) {
            let message = Message::decode(bytes).unwrap();
            self.forge(board, to, |it, lie, rng| it.distort(lie, to, message, rng));
        }
    }

    /// Lets a liar send messages of its own.
    pub(super) fn act(&mut self, board: usize) {
        let site = self.boards[board].site;
        if self.sites[site].lies.is_empty() {
            return;
        }
        for to in self.neighbours(site) {
            self.forge(board, to, |it, lie, rng| it.invent(lie, to, rng));
            let count = self.overheard.len();
            if self.sites[site].lies.contains(&Lie::Replay) && count > 0 {
                let bytes = self.overheard[self.rng.random_range(0..count)].clone();
                self.transmit(site, to, bytes);
            }
        }
    }
}
