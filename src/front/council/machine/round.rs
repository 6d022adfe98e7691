//! One round of Tendermint, run by Malachite's driver.
//!
//! The driver keeps every message of a height, and loses its lock in a restart. Each round
//! therefore gets a new driver, which is first led through the rounds of the lock and of the last
//! quorum of prevotes. So memory does not grow with the rounds, and a restart is no special case.

use std::collections::VecDeque;
use std::time::Duration;

use malachite_driver::{Driver, Input, Output};
use malachite_types::{
    Context as _, LinearTimeouts, NilOrVal, PolkaCertificate, Round as Number, SignedMessage,
    ThresholdParam, ThresholdParams, Timeout, Validity, VoteType,
};

use roundel_base::id::Id;
use roundel_base::time::Time;

use super::context::{Context, Height, Position, Seats, Value, proposer};
use super::record::Ballot;
use super::verifier::witnesses;
use crate::wire::{Certified, Kind, Signed};

/// A request of the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Go on to this round.
    Enter(u32),
    /// Propose the block with this hash, and with the prevotes of this earlier round.
    Propose(Id, Option<u32>),
    /// Sign this kind of vote for a block, or for none with [`Id::ZERO`].
    Vote(Kind, Id),
    /// Call [`Round::handle_timeout`] in time.
    Wait(Timeout),
}

/// The driver of one round, with its timers.
pub(super) struct Round {
    driver: Driver<Context>,
    effects: VecDeque<Effect>,
    timers: Vec<(Time, Timeout)>,
    /// This site is the proposer, and [`Round::handle_value`] has not been called.
    pub(super) needs_value: bool,
}

impl Round {
    /// Starts the ballot's round, after the steps that are already signed. `valid` is the block
    /// with the latest quorum of prevotes.
    pub(super) fn new(seats: usize, seat: u8, ballot: &Ballot, valid: Option<&Certified>) -> Self {
        let honest = ThresholdParam::new(witnesses(seats) as u64 - 1, seats as u64);
        let (seats, height) = (
            Seats((0..seats as u8).map(Position).collect()),
            Height(ballot.height),
        );
        let quorum = ThresholdParam::TWO_F_PLUS_ONE;
        let thresholds = ThresholdParams { quorum, honest };
        let mut round = Round {
            driver: Driver::new(Context, height, seats, Position(seat), thresholds),
            effects: VecDeque::new(),
            timers: Vec::new(),
            needs_value: false,
        };
        let locked = ballot.lock.as_ref().map(|it| it.certificate.round);
        let is_between = |round: u32| locked < Some(round) && round < ballot.round;
        let valid = valid.filter(|it| is_between(it.certificate.round));
        // Prevotes that arrive after this site's vote make a block valid without locking it.
        for (certified, has_voted) in [(ballot.lock.as_ref(), false), (valid, true)] {
            if let Some(certified) = certified {
                round.go_to(certified.certificate.round);
                round.skip_steps(has_voted);
                round.handle_proposal(certified.block.header.hash(), None);
                round.handle_prevotes(certified.certificate.round, certified.block.header.hash());
            }
        }
        if locked != Some(ballot.round) {
            round.go_to(ballot.round);
        }
        if !ballot.votes.is_empty() {
            round.skip_steps(ballot.has_signed(Kind::Vote));
        }
        round
    }

    /// Begins a round, whatever the current one is, and discards the effects of the earlier ones.
    fn go_to(&mut self, round: u32) {
        if self.driver.round().is_defined() {
            // The driver accepts a new round only after it has asked for one.
            self.process(Input::TimeoutElapsed(Timeout::precommit(
                self.driver.round(),
            )));
        }
        self.discard_effects();
        let (height, proposer) = (self.driver.height(), self.proposer(round));
        self.process(Input::NewRound(height, round.into(), proposer));
    }

    /// Passes the prevote, and if `has_voted` also the vote, without signing anything.
    fn skip_steps(&mut self, has_voted: bool) {
        self.process(Input::TimeoutElapsed(Timeout::propose(self.driver.round())));
        if has_voted {
            self.process(Input::TimeoutElapsed(Timeout::prevote(self.driver.round())));
        }
        self.discard_effects();
    }

    fn discard_effects(&mut self) {
        self.effects.clear();
        self.needs_value = false;
    }

    fn proposer(&self, round: u32) -> Position {
        let seats = self.driver.validator_set().0.len();
        Position(proposer(self.driver.height().0, round, seats))
    }

    /// Handles a valid proposal of this round, whose earlier prevotes are verified.
    pub(super) fn handle_proposal(&mut self, hash: Id, earlier: Option<u32>) {
        let (height, round) = (self.driver.height(), self.driver.round());
        if let Some(earlier) = earlier {
            self.handle_prevotes(earlier, hash);
        }
        let seat = self.proposer(round.as_u32().unwrap_or(0));
        let proposal = Context.new_proposal(height, round, Value(hash), earlier.into(), seat);
        self.process(Input::Proposal(
            SignedMessage::new(proposal, ()),
            Validity::Valid,
        ));
    }

    /// Handles a verified quorum of prevotes. The driver counts only one vote of a site that votes
    /// both ways, and so may not find the quorum itself.
    pub(super) fn handle_prevotes(&mut self, round: u32, hash: Id) {
        self.process(Input::PolkaCertificate(PolkaCertificate {
            height: self.driver.height(),
            round: round.into(),
            value_id: hash,
            polka_signatures: Vec::new(),
        }));
    }

    /// Handles a verified vote.
    pub(super) fn handle_vote(&mut self, signed: &Signed) {
        let (statement, seat) = (&signed.statement, Position(signed.seat));
        let (height, round) = (Height(statement.height), statement.round.into());
        let value = match statement.hash {
            Id::ZERO => NilOrVal::Nil,
            hash => NilOrVal::Val(hash),
        };
        let vote = match statement.kind {
            Kind::PreVote => Context.new_prevote(height, round, value, seat),
            _ => Context.new_precommit(height, round, value, seat),
        };
        let vote = SignedMessage::new(vote, ());
        if self.driver.votes().conflicting_vote(&vote).is_none() {
            self.process(Input::Vote(vote));
        }
    }

    /// Offers a new block for this site's proposal.
    pub(super) fn handle_value(&mut self, hash: Id) {
        self.needs_value = false;
        self.process(Input::ProposeValue(self.driver.round(), Value(hash)));
    }

    /// Starts a timer. They begin at 3 s, 1 s and 1 s, and grow by half a second a round.
    pub(super) fn wait(&mut self, now: Time, timeout: Timeout) {
        let duration: Duration = LinearTimeouts::default().duration_for(timeout);
        self.timers.push((now + duration, timeout));
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.timers.iter().map(|(at, _)| *at).min()
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        let due: Vec<_> = self.timers.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, timeout) in due {
            self.process(Input::TimeoutElapsed(timeout));
        }
    }

    pub(super) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn process(&mut self, input: Input<Context>) {
        // The driver fails only for another height or an unknown seat, which the caller excludes.
        for output in self.driver.process(input).unwrap_or_default() {
            self.needs_value |= matches!(output, Output::GetValue(..));
            self.effects.extend(match output {
                Output::NewRound(_, Number::Some(round)) => Some(Effect::Enter(round)),
                Output::Propose(proposal) => {
                    Some(Effect::Propose(proposal.value.0, proposal.earlier.as_u32()))
                }
                Output::Vote(vote) => {
                    let kind = match vote.kind {
                        VoteType::Prevote => Kind::PreVote,
                        VoteType::Precommit => Kind::Vote,
                    };
                    Some(match vote.value {
                        NilOrVal::Val(hash) => Effect::Vote(kind, hash),
                        NilOrVal::Nil => Effect::Vote(kind, Id::ZERO),
                    })
                }
                Output::ScheduleTimeout(timeout) => Some(Effect::Wait(timeout)),
                // `Tally` finds decisions, also among the votes that the driver does not count.
                Output::NewRound(..) | Output::GetValue(..) | Output::Decide(..) => None,
            });
        }
    }
}
