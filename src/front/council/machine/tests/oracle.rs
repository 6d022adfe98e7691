//! The invariants. The oracle sees what honest sites send and what all sites store, and judges it
//! by the reference model. It assumes that a faulty site has signed everything.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::id::Id;

use super::key::{name, number, verify};
use super::model::Model;
use crate::machine::proof::check;
use crate::machine::verifier::Verifier;
use crate::machine::{Decision, Ledger, Outcome};
use crate::wire::{
    Action, Block, Certificate, Certified, Header, Kind, Message, Octets, Seat, Statement,
};

/// A site, and a height, a round and the number of a kind.
type Step = (usize, (u64, u32, u8));

pub(super) struct Oracle {
    council: Id,
    /// The sites that lie or may lose their record.
    pub(super) faulty: BTreeSet<usize>,
    /// The hash of the block and the state at each height.
    history: Vec<(Id, Model)>,
    /// The blocks that honest sites have proposed or passed on.
    proposed: BTreeMap<Id, Block>,
    /// The statements that honest sites have sent as their own.
    sent: BTreeMap<Step, Statement>,
    /// The heights and rounds of those statements.
    pub(super) rounds: BTreeSet<(u64, u32)>,
    /// The site and action of each client's ticket.
    pub(super) requests: BTreeMap<u64, (usize, Action)>,
    outcomes: BTreeMap<u64, (u64, Outcome)>,
}

impl Oracle {
    pub(super) fn new(council: Id, founder: Seat) -> Self {
        Oracle {
            council,
            faulty: BTreeSet::new(),
            history: vec![(Id::ZERO, Model::new(founder))],
            proposed: BTreeMap::new(),
            sent: BTreeMap::new(),
            rounds: BTreeSet::new(),
            requests: BTreeMap::new(),
            outcomes: BTreeMap::new(),
        }
    }

    /// Returns the latest state that any site has stored.
    pub(super) fn model(&self) -> &Model {
        &self.history.last().unwrap().1
    }

    /// Returns the state whose seats vote at a height.
    fn before(&self, height: u64) -> &Model {
        let state = self.history.get(height as usize - 1);
        &state.expect("no site has stored the previous block").1
    }

    /// Returns whether an honest site has sent a proposal or a vote of this height.
    pub(super) fn has_signed(&self, site: usize, height: u64) -> bool {
        (self.sent.keys()).any(|(by, step)| (*by, step.0) == (site, height))
    }

    pub(super) fn is_member(&self, site: usize) -> bool {
        self.model().seats.contains_key(&name(site))
    }

    /// Checks a message that an honest site sends.
    pub(super) fn check_message(&mut self, site: usize, message: &Message) {
        match message {
            Message::Votes(votes) => (votes.iter())
                .for_each(|it| self.check_statement(site, it.statement, &it.signature)),
            Message::Propose(it) => {
                if let Some(prevotes) = &it.prevotes {
                    self.check_votes(site, Kind::PreVote, &it.block.header, prevotes);
                }
                let statement = it.statement();
                self.proposed.insert(statement.hash, it.block.clone());
                let seats = &self.before(statement.height).seats;
                let turn = (statement.height as usize + it.round as usize) % seats.len();
                let proposer = number(seats.keys().nth(turn).unwrap());
                let is_proposer = usize::from(it.signature[0]) == proposer;
                assert!(is_proposer, "{site} accepts a proposal out of turn");
                self.check_statement(site, statement, &it.signature);
            }
            Message::Lock(it) => {
                self.check_votes(site, Kind::PreVote, &it.block.header, &it.certificate);
            }
            Message::Commit(it) => {
                self.check_votes(site, Kind::Vote, &it.block.header, &it.certificate);
            }
            Message::Evidence(it) => {
                let is_faulty = self.faulty.contains(&number(&it.site));
                assert!(is_faulty, "{site} accuses the honest site {}", it.site);
            }
            _ => {}
        }
    }

    fn check_votes(&mut self, site: usize, kind: Kind, block: &Header, votes: &Certificate) {
        let statement = Statement {
            kind,
            height: block.height,
            round: votes.round,
            hash: block.hash(),
        };
        (votes.votes.iter()).for_each(|it| self.check_statement(site, statement, &it.signature));
    }

    fn check_statement(&mut self, site: usize, statement: Statement, signature: &Octets) {
        if usize::from(signature[0]) != site {
            return;
        }
        if let Some(old) = self.sent.insert((site, statement.step()), statement) {
            return assert!(
                old == statement,
                "{site} signs twice: {old:?}, {statement:?}"
            );
        }
        self.rounds.insert((statement.height, statement.round));
        let Statement { height, round, .. } = statement;
        let is_prevoted = |round| self.is_prevoted(site, Statement { round, ..statement });
        match statement.kind {
            _ if statement.hash == Id::ZERO => {}
            Kind::Vote => assert!(is_prevoted(round), "{site} votes without a quorum"),
            Kind::PreVote => {
                let vote = |round| self.sent.get(&(site, (height, round, Kind::Vote.number())));
                let lock = (0..round).filter_map(vote).rfind(|it| it.hash != Id::ZERO);
                let is_free = lock.is_none_or(|lock| {
                    lock.hash == statement.hash || (lock.round..round).any(is_prevoted)
                });
                assert!(is_free, "{site} prevotes against its lock: {statement:?}");
            }
            _ => {}
        }
    }

    /// Returns whether `site` can have a quorum of prevotes for the statement's round and block.
    fn is_prevoted(&self, site: usize, statement: Statement) -> bool {
        let model = self.before(statement.height);
        let step = (statement.height, statement.round, Kind::PreVote.number());
        let voters = model.seats.keys().map(number).filter(|it| {
            let sent = self.sent.get(&(*it, step)).map(|it| it.hash);
            *it == site || self.faulty.contains(it) || sent == Some(statement.hash)
        });
        model.is_quorum(voters.count())
    }

    /// Checks a ledger that a site has stored.
    pub(super) fn check_ledger(&mut self, ledger: &Ledger) {
        let Some(commit) = &ledger.commit else {
            return;
        };
        let height = commit.block.header.height as usize;
        // A site that an amendment leaves alone decides the next block in the same step.
        let (next, mut amendments) = (self.history.len(), ledger.chain.charters.amendments.iter());
        if let Some(it) = amendments.find(|it| it.block.height as usize == next && next < height) {
            let block = self.proposed[&it.block.hash()].clone();
            let certificate = it.certificate.clone();
            let skipped = Certified { block, certificate };
            self.check_certificate(&skipped);
            self.decide(&skipped);
        }
        self.check_certificate(commit);
        let is_new = height == self.history.len();
        if is_new {
            self.decide(commit);
        }
        let (hash, model) = &self.history[height];
        assert!(
            *hash == commit.block.header.hash(),
            "two blocks at height {height}"
        );
        let seats = ledger.charter().seats.iter().map(|it| (&it.name, &it.keys));
        assert!(seats.eq(&model.seats), "wrong seats at height {height}");
        let entries = ledger.entries("");
        assert!(
            entries.eq(model.entries.values()),
            "wrong entries at height {height}"
        );
        if let Some(key) = model.entries.keys().cycle().nth(height).filter(|_| is_new) {
            self.check_proof(ledger, key);
        }
    }

    pub(super) fn check_proof(&self, ledger: &Ledger, key: &str) {
        let (proof, council) = (ledger.prove(key).unwrap(), self.council);
        let height = ledger.height() as usize;
        assert_eq!(proof.entry, self.history[height].1.entries[key]);
        let signers = check(&proof, &Verifier { council, verify }).expect("a valid proof");
        let names = signers.seats.iter().map(|it| &it.name);
        assert!(names.eq(self.history[height - 1].1.seats.keys()));
    }

    fn check_certificate(&self, commit: &Certified) {
        let model = self.before(commit.block.header.height);
        let signers = model.seats.values().filter(|keys| {
            let mut votes = commit.certificate.votes.iter();
            votes.any(|vote| keys.iter().any(|key| vote.signature.starts_with(key)))
        });
        assert!(model.is_quorum(signers.count()), "a block without a quorum");
    }

    fn decide(&mut self, commit: &Certified) {
        let (mut model, change) = (self.model().clone(), &commit.block.change.change);
        let (outcome, site) = (model.apply(change), number(&change.site));
        if !self.faulty.contains(&site) {
            let request = self.requests.get(&change.ticket);
            let is_requested = request == Some(&(site, change.action.clone()));
            assert!(is_requested, "no client has requested {change:?}");
            let earlier = self.outcomes.get(&change.ticket);
            assert!(earlier.is_none(), "{change:?} runs twice");
        }
        self.outcomes.insert(change.ticket, (model.height, outcome));
        self.history.push((commit.block.header.hash(), model));
    }

    /// Checks the answer to a client of an honest site.
    pub(super) fn check_decision(&self, ticket: u64, decision: &Decision) {
        let reported = (decision.height, decision.outcome.clone());
        assert_eq!(
            Some(&reported),
            self.outcomes.get(&ticket),
            "a wrong outcome"
        );
        let model = self.before(decision.height);
        let is_right = |(signers, sites): (u8, u8)| {
            model.is_quorum(signers.into()) && usize::from(sites) == model.seats.len()
        };
        assert!(decision.signers.is_none_or(is_right), "wrong signers");
    }
}
