//! One-time join codes. A member generates a code, a person enters it on a new board, and the board
//! that proves it receives the cluster key.
//!
//! ```text
//! newcomer                                     member
//!            ──────────── share ───────────▶   one attempt is used
//!            ◀─────────── share ────────────
//!            ──────────── tag ─────────────▶   right: code consumed, newcomer admitted
//!            ◀────── tag, or refused ───────   wrong: the attempt stays used
//! ```
//!
//! The exchange starts with [`Codes::make`] on the member and [`Codes::enter`] on the newcomer. The
//! newcomer commits to its guess before it learns anything. An attempt is used up when the member
//! sends its share, so an aborted exchange counts too. This allows [`limit::JOIN_CODE_ATTEMPTS`]
//! guesses in total over all links. A newcomer sends its tag to at most that many boards, once
//! each, because a fake member learns whether one guess of its own was right.
//!
//! A code becomes invalid when a board has proved it, [`limit::JOIN_CODE_TIME`] after it was
//! generated, or when another is generated. A code without attempts left is reported as used up
//! until then. Codes exist only in the memory of the board that generated them. `security/spake2`
//! defines the values on the wire.
//!
//! A code is not shared across the ring, because the boards would have to agree on the number of
//! attempts.

use std::collections::BTreeSet;

use zeroize::Zeroizing;

use roundel_base::code::JoinCode;
use roundel_base::id::Id;
use roundel_base::keys::CodeView;
use roundel_base::limit;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::time::Time;
use roundel_security::spake2::{Agreed, Exchange, Parties, RANDOM_BYTES, Role};
use roundel_wire::peer::CodeStep;

/// The codes of one board: the one it generated and the one that was entered on it.
#[derive(Debug, Default)]
pub struct Codes {
    serial: u64,
    generated: Option<GeneratedCode>,
    entered: Option<EnteredCode>,
}

#[derive(Debug)]
struct GeneratedCode {
    /// Identifies the code, so that exchanges under an older one fail.
    serial: u64,
    /// `None` once all attempts are used.
    code: Option<JoinCode>,
    until: Time,
    attempts_left: u8,
}

#[derive(Debug)]
struct EnteredCode {
    /// Identifies the code, so that exchanges under an older one fail.
    serial: u64,
    code: JoinCode,
    /// The boards to which a tag was sent.
    tried_members: BTreeSet<Id>,
    proved: Option<Id>,
    verdict: Option<Verdict>,
}

/// The state of the code exchange on one link.
#[derive(Debug)]
pub enum Proof {
    /// This board is the newcomer and has sent its share.
    Offered {
        /// The serial number of the code.
        serial: u64,
        /// This board's side of the SPAKE2 exchange.
        exchange: Box<Exchange>,
    },
    /// This board is the newcomer and has sent its tag.
    Shown {
        /// The serial number of the code.
        serial: u64,
        /// Verifies the member's tag.
        agreed: Agreed,
    },
    /// This board is the member, has sent its share and is waiting for a tag.
    Awaiting {
        /// The serial number of the code.
        serial: u64,
        /// Verifies the newcomer's tag.
        agreed: Agreed,
    },
    /// This board is the member and has sent its final message.
    Over,
}

/// The action to take after a message of the exchange.
#[derive(Debug)]
pub enum Step {
    /// Store the new state, send the message and wait for the next.
    Send(Proof, CodeStep),
    /// The newcomer has proved the code. Send the message and admit it.
    LetIn(CodeStep),
    /// The member has proved the entered code. Accept its key.
    Proved,
    /// The newcomer is refused. Send the message and nothing further.
    Refuse(CodeStep),
    /// The exchange is over. Close the link.
    End,
}

/// The reason why the entered code has not admitted this board so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A member has a different code.
    Wrong {
        /// The remaining attempts, if the member reported them.
        left: Option<u8>,
    },
    /// A member had a code at the hello, but no longer has one.
    UsedUp,
}

impl Codes {
    /// Activates a code that this board generated, replacing the previous one.
    pub fn make(&mut self, now: Time, code: JoinCode) {
        self.serial += 1;
        self.generated = Some(GeneratedCode {
            serial: self.serial,
            code: Some(code),
            until: now + limit::JOIN_CODE_TIME,
            attempts_left: limit::JOIN_CODE_ATTEMPTS,
        });
    }

    /// Cancels the code that this board generated.
    pub fn cancel_made(&mut self) {
        self.generated = None;
    }

    /// Returns the status of the code that this board generated.
    pub fn view(&self, now: Time) -> Option<CodeView> {
        let generated = self
            .generated
            .as_ref()
            .filter(|generated| now < generated.until)?;
        Some(CodeView {
            left: generated.until.since(now),
            attempts: generated.attempts_left,
        })
    }

    /// Returns whether this board has generated a code with attempts left. Expiry is checked only
    /// when a newcomer tries it.
    pub fn is_open(&self) -> bool {
        self.generated
            .as_ref()
            .is_some_and(|generated| generated.code.is_some())
    }

    /// Stores a code that a person entered on this board, replacing the previous one.
    pub fn enter(&mut self, code: JoinCode) {
        self.serial += 1;
        self.entered = Some(EnteredCode {
            serial: self.serial,
            code,
            tried_members: BTreeSet::new(),
            proved: None,
            verdict: None,
        });
    }

    /// Returns whether a code was entered here and is being tried or has been proved.
    pub fn is_entered(&self) -> bool {
        self.entered.is_some()
    }

    /// Stops trying the entered code.
    pub fn cancel_entered(&mut self) {
        self.entered = None;
    }

    /// Returns the member that proved the entered code.
    pub fn proved(&self) -> Option<Id> {
        self.entered.as_ref()?.proved
    }

    /// Returns why the entered code has failed so far, if known.
    pub fn verdict(&self) -> Option<Verdict> {
        self.entered.as_ref()?.verdict
    }

    /// Returns whether the entered code may be tried with this member: once per member, and with a
    /// limited number of members.
    pub fn may_try(&self, member: &Id) -> bool {
        self.entered.as_ref().is_some_and(|entered| {
            entered.proved.is_none()
                && !entered.tried_members.contains(member)
                && entered.tried_members.len() < usize::from(limit::JOIN_CODE_ATTEMPTS)
        })
    }

    /// Starts the exchange for the entered code on a link. Returns `None` if it may not be tried
    /// with that member.
    pub fn begin(&self, parties: Parties, rng: &mut Rng) -> Option<(Proof, CodeStep)> {
        let entered = self.entered.as_ref()?;
        if !self.may_try(&parties.member) {
            return None;
        }
        let exchange = Exchange::new(Role::Newcomer, &entered.code, parties, &random_bytes(rng));
        let share = CodeStep::Share(exchange.share());
        let proof = Proof::Offered {
            serial: entered.serial,
            exchange: Box::new(exchange),
        };
        Some((proof, share))
    }

    /// Handles a message from the peer, given the state of the link. If `proof` is `None`,
    /// `parties` must name this board as the member.
    pub fn handle(
        &mut self,
        now: Time,
        parties: Parties,
        proof: Option<Proof>,
        step: &CodeStep,
        rng: &mut Rng,
    ) -> Step {
        match (proof, step) {
            (None, CodeStep::Share(share)) => self.on_newcomer_share(now, parties, share, rng),
            (Some(Proof::Awaiting { serial, agreed }), CodeStep::Tag(tag)) => {
                self.on_newcomer_tag(now, serial, &agreed, tag)
            }
            (Some(Proof::Offered { serial, exchange }), CodeStep::Share(share)) => {
                self.on_member_share(parties.member, serial, *exchange, share)
            }
            (Some(Proof::Shown { serial, agreed }), CodeStep::Tag(tag)) => {
                self.on_member_tag(parties.member, serial, &agreed, tag)
            }
            (Some(Proof::Shown { serial, .. }), CodeStep::Refused { left }) => {
                self.record_verdict(serial, Verdict::Wrong { left: Some(*left) })
            }
            (Some(Proof::Offered { serial, .. }), CodeStep::Refused { .. }) => {
                self.record_verdict(serial, Verdict::UsedUp)
            }
            // The message is unexpected in this state.
            _ => Step::End,
        }
    }

    /// Handles the closing of a link during an exchange. A member sends its refusal before closing,
    /// but that message may be lost.
    pub fn closed(&mut self, proof: &Proof) {
        if let Proof::Shown { serial, .. } = proof {
            self.record_verdict(*serial, Verdict::Wrong { left: None });
        }
    }

    /// Wipes the generated code if it has expired.
    pub fn handle_timeout(&mut self, now: Time) {
        self.generated.take_if(|generated| now >= generated.until);
    }

    /// Returns when [`Codes::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.generated.as_ref().map(|generated| generated.until)
    }

    /// As the member, replies to the newcomer's share with its own, which uses one attempt.
    fn on_newcomer_share(
        &mut self,
        now: Time,
        parties: Parties,
        share: &[u8; 32],
        rng: &mut Rng,
    ) -> Step {
        let refused = Step::Refuse(CodeStep::Refused { left: 0 });
        let Some(generated) = self
            .generated
            .as_mut()
            .filter(|generated| now < generated.until)
        else {
            return refused;
        };
        let Some(code) = &generated.code else {
            return refused;
        };
        let exchange = Exchange::new(Role::Member, code, parties, &random_bytes(rng));
        let mine = exchange.share();
        // An invalid share tests no guess, so it uses no attempt and gets no reply.
        let Some(agreed) = exchange.agree(share) else {
            return Step::End;
        };
        generated.attempts_left -= 1;
        if generated.attempts_left == 0 {
            generated.code = None;
        }
        let serial = generated.serial;
        Step::Send(Proof::Awaiting { serial, agreed }, CodeStep::Share(mine))
    }

    /// As the member, verifies the newcomer's tag.
    fn on_newcomer_tag(&mut self, now: Time, serial: u64, agreed: &Agreed, tag: &[u8; 32]) -> Step {
        let generated = self.generated.as_ref();
        let generated =
            generated.filter(|generated| generated.serial == serial && now < generated.until);
        let Some(left) = generated.map(|generated| generated.attempts_left) else {
            return Step::Refuse(CodeStep::Refused { left: 0 });
        };
        if !agreed.is_theirs(tag) {
            return Step::Refuse(CodeStep::Refused { left });
        }
        self.generated = None;
        Step::LetIn(CodeStep::Tag(agreed.mine()))
    }

    /// As the newcomer, replies to the member's share with a tag.
    fn on_member_share(
        &mut self,
        member: Id,
        serial: u64,
        exchange: Exchange,
        share: &[u8; 32],
    ) -> Step {
        if !self.may_try(&member) {
            return Step::End;
        }
        let Some(entered) = self.entered.as_mut().filter(|it| it.serial == serial) else {
            return Step::End;
        };
        let Some(agreed) = exchange.agree(share) else {
            return Step::End;
        };
        entered.tried_members.insert(member);
        let tag = CodeStep::Tag(agreed.mine());
        Step::Send(Proof::Shown { serial, agreed }, tag)
    }

    /// As the newcomer, verifies the member's tag. Only a member that knows the code may admit this
    /// board.
    fn on_member_tag(&mut self, member: Id, serial: u64, agreed: &Agreed, tag: &[u8; 32]) -> Step {
        if !agreed.is_theirs(tag) {
            return self.record_verdict(serial, Verdict::Wrong { left: None });
        }
        match &mut self.entered {
            Some(entered) if entered.serial == serial && entered.proved.is_none() => {
                entered.proved = Some(member);
                Step::Proved
            }
            _ => Step::End,
        }
    }

    fn record_verdict(&mut self, serial: u64, verdict: Verdict) -> Step {
        if let Some(entered) = self.entered.as_mut().filter(|it| it.serial == serial) {
            // An explicit refusal is more informative than a closed link, so keep it.
            let is_explicit = |it: &Verdict| matches!(it, Verdict::Wrong { left: Some(_) });
            if !entered.verdict.as_ref().is_some_and(is_explicit) || is_explicit(&verdict) {
                entered.verdict = Some(verdict);
            }
        }
        Step::End
    }
}

fn random_bytes(rng: &mut Rng) -> Zeroizing<[u8; RANDOM_BYTES]> {
    Zeroizing::new(rng.random())
}

#[cfg(test)]
mod tests;
