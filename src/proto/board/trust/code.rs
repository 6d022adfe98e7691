//! Joining with a one-time code: a member generates the code, and a board that is alone proves it.
//!
//! The owner generates a code on a member and enters it on the newcomer. The newcomer connects to
//! every discovered board with its cluster name, and announces in the hello that it has a code. A
//! board with an active code accepts such a hello. The link has no shared key and carries only the
//! steps of `proto/keyring/code`, until it closes or the newcomer is admitted. Admission then
//! continues as after `accept_node`.
//!
//! A link that makes no progress times out like one that never completes its hello, and only a few
//! such links may exist at once. The call ends when the newcomer is in the ring, or with an error
//! that explains the failure.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::board::link::State;
use crate::board::outbox::{LinkId, Route, Transmit};
use crate::board::{Board, Phase, Timer};
use crate::keyring::Admission;
use crate::keyring::code::{Proof, Step, Verdict};
use roundel_base::call::{CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::code::JoinCode;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::spake2::Parties;
use roundel_wire::peer::{CodeStep, Message, PairingState};

/// Interval at which a board with an entered code checks its progress.
const POLL_PERIOD: Duration = Duration::from_millis(250);
/// Delay before a board without a code is contacted again. It may have generated one meanwhile.
const RETRY_PERIOD: Duration = Duration::from_secs(5);
/// After one board rejects the code, other boards have this long to accept it.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of links that are being opened at once.
const CONNECTS_MAX: usize = 32;

/// State of joining by code: the links that carry a proof, and the current attempt.
#[derive(Debug, Default)]
pub(in crate::board) struct CodeJoin {
    links: BTreeMap<LinkId, Option<Proof>>,
    /// Discovered boards with this cluster name, which may have a code. The membership drops the
    /// hints of boards that refuse a link, and new hints may take minutes to arrive.
    discovered: BTreeMap<Id, SocketAddr>,
    attempt: Option<JoinAttempt>,
}

/// A pending call that entered a code. It ends when this board has joined or the attempt fails.
#[derive(Debug)]
struct JoinAttempt {
    call: CallId,
    deadline: Time,
    contacted: BTreeMap<Id, Time>,
    /// Time at which a board first rejected the code as wrong.
    rejected: Option<Time>,
}

impl Board {
    /// Generates a join code on this member.
    pub(in crate::board) fn make_code(&mut self) -> Result<Reply, CallError> {
        self.cx.check_ring()?;
        if self.keys.is_open() {
            return Err(Rejection::OpenClusterNeedsNoCode.into());
        }
        if self.keys.codes.is_entered() {
            return Err(Rejection::CodeInProgress.into());
        }
        let code = JoinCode::draw(&mut self.cx.rng);
        self.keys.codes.make(self.cx.now.time, code.clone());
        self.arm_code();
        for member in self.cx.online_peers() {
            // A ring has one code at a time.
            self.cx
                .send(&member, &Message::Code(CodeStep::Refused { left: 0 }));
        }
        self.cx.counters.count("codes_made");
        match self.keys.codes.view(self.cx.now.time) {
            Some(view) => Ok(Reply::Code { code, view }),
            None => Err(CallError::Internal("the new join code is not valid".into())),
        }
    }

    /// Starts an attempt to join with a code that the owner entered on this board.
    pub(in crate::board) fn enter_code(
        &mut self,
        call: CallId,
        code: JoinCode,
    ) -> Result<Option<Reply>, CallError> {
        if self.keys.is_open() {
            return Err(Rejection::OpenBoardTakesNoCode.into());
        }
        if self.keys.is_confirmed() {
            return Err(Rejection::KeyConfirmed.into());
        }
        if !self.cx.is_alone() {
            return Err(Rejection::CodeNeedsSingleBoard(self.cx.member_ids().len()).into());
        }
        if !matches!(self.cx.phase, Phase::Alone | Phase::Joined) {
            return Err(Unavailability::NotReadyForCode.into());
        }
        self.end_code_attempt(Err(Unavailability::CodeSuperseded.into()));
        self.keys.codes.enter(code);
        self.join_code.attempt = Some(JoinAttempt {
            call,
            deadline: self.cx.now.time + limit::JOIN_CODE_TRIED_MAX,
            contacted: BTreeMap::new(),
            rejected: None,
        });
        self.on_code_timer();
        Ok(None)
    }

    /// Remembers a discovered board, which may later generate a code for this one.
    pub(in crate::board) fn note_code_candidate(&mut self, id: Id) {
        if self.keys.is_confirmed() || !self.cx.is_alone() {
            return self.join_code.discovered.clear();
        }
        let discovered = &mut self.join_code.discovered;
        if discovered.len() >= limit::HINTS_MAX && !discovered.contains_key(&id) {
            discovered.pop_first();
        }
        if let Some(endpoint) = self.member.membership.hinted(&id) {
            discovered.insert(id, endpoint);
        }
    }

    /// Returns whether the limit allows another link for proving a code.
    pub(in crate::board) fn has_room_for_code(&mut self) -> bool {
        let links = &self.links.links;
        self.join_code.links.retain(|id, _| links.contains_key(id));
        self.join_code.links.len() < limit::JOIN_CODE_LINKS_MAX
    }

    /// Records that this link's hello was accepted only to prove a code.
    pub(in crate::board) fn note_code_link(&mut self, id: LinkId) {
        self.join_code.links.insert(id, None);
    }

    /// Starts the proof after the hello, if this board is the one that entered a code.
    pub(in crate::board) fn begin_code(&mut self, id: LinkId, mine: PairingState) {
        let Some((parties, Admission::Code)) = self.parties(id, true) else {
            return;
        };
        if mine != PairingState::Code {
            return;
        }
        // A member may be reached at two addresses, and each exchange uses one of its attempts.
        let is_offered = self.join_code.links.iter().any(|(other, proof)| {
            let state = self.links.links.get(other).map(|link| &link.state);
            matches!(proof, Some(Proof::Offered { .. }))
                && matches!(state, Some(State::Pairing(peer)) if *peer == parties.member)
        });
        if is_offered {
            return self.links.drop_link(&mut self.cx, id, true);
        }
        match self.keys.codes.begin(parties, &mut self.cx.rng) {
            Some((proof, step)) => self.send_code(id, Some(proof), step),
            None => self.links.drop_link(&mut self.cx, id, true),
        }
    }

    /// Handles the peer's next step of the proof.
    pub(in crate::board) fn handle_code_step(&mut self, id: LinkId, step: &CodeStep) {
        let proof = self.join_code.links.remove(&id).flatten();
        let mine = matches!(proof, Some(Proof::Offered { .. } | Proof::Shown { .. }));
        let Some((parties, _)) = self.parties(id, mine) else {
            return;
        };
        let codes = &mut self.keys.codes;
        match codes.handle(self.cx.now.time, parties, proof, step, &mut self.cx.rng) {
            Step::Send(proof, step) => self.send_code(id, Some(proof), step),
            Step::LetIn(_) if self.keys.is_revoked(&parties.newcomer) => {
                self.links.drop_link(&mut self.cx, id, true);
            }
            Step::LetIn(step) => {
                self.send_code(id, None, step);
                self.admit_by_code(id, parties.newcomer);
            }
            Step::Proved => {
                tracing::debug!(member = %parties.member.short(), "join code accepted");
                if let Some(session) = self.links.session(id) {
                    session.admit(Admission::Asked);
                }
            }
            Step::Refuse(step) => {
                let newcomer = parties.newcomer.short();
                tracing::debug!(%newcomer, "join code rejected");
                self.cx.counters.count("codes_refused");
                self.send_code(id, Some(Proof::Over), step);
            }
            Step::End => self.links.drop_link(&mut self.cx, id, true),
        }
        self.note_verdict();
    }

    /// Sends the cluster key to a newcomer that has proved the code, as if its id had been
    /// accepted.
    fn admit_by_code(&mut self, id: LinkId, newcomer: Id) {
        tracing::debug!(newcomer = %newcomer.short(), "admitting a board by its join code");
        self.cx.counters.count("codes_proved");
        self.keys.accept(newcomer);
        if let Some(session) = self.links.session(id) {
            session.admit(Admission::Accepted);
        }
        self.send_key(id, true);
    }

    /// Handles a closed link, whose proof may be unfinished.
    pub(in crate::board) fn on_code_link_closed(&mut self, id: LinkId) {
        if let Some(Some(proof)) = self.join_code.links.remove(&id) {
            self.keys.codes.closed(&proof);
            self.note_verdict();
        }
    }

    fn note_verdict(&mut self) {
        let rejected = matches!(self.keys.codes.verdict(), Some(Verdict::Wrong { .. }));
        if let Some(attempt) = self.join_code.attempt.as_mut().filter(|_| rejected) {
            attempt.rejected.get_or_insert(self.cx.now.time);
        }
    }

    /// Expires a generated code, and advances the attempt with an entered one.
    pub(in crate::board) fn on_code_timer(&mut self) {
        self.keys.codes.handle_timeout(self.cx.now.time);
        self.try_code();
        self.arm_code();
    }

    fn arm_code(&mut self) {
        let next_poll = self.join_code.attempt.as_ref();
        let next_poll = next_poll.map(|_| self.cx.now.time + POLL_PERIOD);
        let due = self.keys.codes.poll_timeout().into_iter().chain(next_poll);
        if let Some(due) = due.min() {
            self.cx.rearm(due, Timer::Code);
        }
    }

    fn try_code(&mut self) {
        let Some(attempt) = &self.join_code.attempt else {
            return;
        };
        let waited = |since: Time| self.cx.now.time.since(since) >= VERDICT_TIMEOUT;
        let proved = self.keys.codes.proved().is_some();
        let is_over = self.cx.now.time >= attempt.deadline
            || (!proved && attempt.rejected.is_some_and(waited));
        if !self.cx.is_alone() {
            let reply = match proved {
                true => Ok(self.key_state()),
                false => Err(Rejection::JoinedWithoutCode.into()),
            };
            self.end_code_attempt(reply);
        } else if is_over {
            self.end_code_attempt(Err(self.code_error(proved)));
        } else if !proved {
            self.connect_for_code();
        }
    }

    /// Opens links to the discovered boards that may have generated the code.
    fn connect_for_code(&mut self) {
        let Some(attempt) = &self.join_code.attempt else {
            return;
        };
        let codes = &self.keys.codes;
        let due = |id: &Id| {
            let last = attempt.contacted.get(id);
            codes.may_try(id) && last.is_none_or(|at| self.cx.now.time.since(*at) >= RETRY_PERIOD)
        };
        let to_contact = self.join_code.discovered.iter().filter(|(id, _)| due(id));
        let to_contact: Vec<(Id, SocketAddr)> = to_contact.map(|(id, at)| (*id, *at)).collect();
        for (id, endpoint) in to_contact {
            let busy = self.links.is_opening_to(&endpoint) || self.cx.is_linked(&id);
            if busy || self.links.opening_count() >= CONNECTS_MAX {
                continue;
            }
            if let Some(attempt) = &mut self.join_code.attempt {
                attempt.contacted.insert(id, self.cx.now.time);
            }
            self.links.open_link(&mut self.cx, endpoint, Some(id));
        }
    }

    fn end_code_attempt(&mut self, reply: Result<Reply, CallError>) {
        if let Some(attempt) = self.join_code.attempt.take() {
            self.keys.codes.cancel_entered();
            self.cx.out.answer(attempt.call, reply);
        }
    }

    /// Builds the error for a code that did not admit this board.
    fn code_error(&self, proved: bool) -> CallError {
        let cluster = self.cx.settings.cluster_name.clone();
        let boards = self.join_code.discovered.len();
        match self.keys.codes.verdict() {
            _ if proved => Unavailability::AdmissionPending.into(),
            Some(Verdict::Wrong { left: Some(0) }) => Rejection::CodeAttemptsExhausted.into(),
            Some(Verdict::Wrong { left: Some(left) }) => Rejection::WrongCode(left.into()).into(),
            Some(Verdict::Wrong { left: None }) => Rejection::CodeDeclined.into(),
            Some(Verdict::UsedUp) => Rejection::CodeExpired.into(),
            None if boards == 0 => Unavailability::NoBoardDiscovered(cluster).into(),
            None => Unavailability::NoBoardHasCode { cluster, boards }.into(),
        }
    }

    /// Returns the two parties to the proof on a link, and how the peer was admitted to the link.
    fn parties(&mut self, id: LinkId, newcomer: bool) -> Option<(Parties, Admission)> {
        let State::Pairing(peer) = self.links.links.get(&id)?.state else {
            return None;
        };
        let (context, admission) = self.links.session(id)?.context();
        let (newcomer, member) = match newcomer {
            true => (self.cx.me, peer),
            false => (peer, self.cx.me),
        };
        let parties = Parties {
            newcomer,
            member,
            context,
        };
        Some((parties, admission))
    }

    fn send_code(&mut self, id: LinkId, proof: Option<Proof>, step: CodeStep) {
        self.join_code.links.insert(id, proof);
        self.cx.out.transmits.push_back(Transmit {
            to: Route::Link(id),
            bytes: Message::Code(step).encode(),
            after: None,
        });
    }
}
