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

use super::Trust;
use crate::board::context::{Context, Phase, Timer};
use crate::board::link::{Links, State};
use crate::board::outbox::LinkId;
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
pub(super) struct CodeJoin {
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

impl Trust {
    /// Generates a join code on this member.
    pub(in crate::board) fn make_code(&mut self, cx: &mut Context) -> Result<Reply, CallError> {
        cx.check_ring()?;
        if self.keys.is_open() {
            return Err(Rejection::OpenClusterNeedsNoCode.into());
        }
        if self.keys.codes.is_entered() {
            return Err(Rejection::CodeInProgress.into());
        }
        let code = JoinCode::draw(&mut cx.rng);
        self.keys.codes.make(cx.now.time, code.clone());
        self.arm_code(cx);
        for member in cx.online_peers() {
            // A ring has one code at a time.
            cx.send(&member, &Message::Code(CodeStep::Refused { left: 0 }));
        }
        cx.counters.count("codes_made");
        match self.keys.codes.view(cx.now.time) {
            Some(view) => Ok(Reply::Code { code, view }),
            None => Err(CallError::Internal("the new join code is not valid".into())),
        }
    }

    /// Ends this board's code, because another member has generated one.
    pub(in crate::board) fn cancel_code(&mut self) {
        self.keys.codes.cancel_made();
    }

    /// Starts an attempt to join with a code that the owner entered on this board.
    pub(in crate::board) fn enter_code(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        call: CallId,
        code: JoinCode,
    ) -> Result<Option<Reply>, CallError> {
        if self.keys.is_open() {
            return Err(Rejection::OpenBoardTakesNoCode.into());
        }
        if self.keys.is_confirmed() {
            return Err(Rejection::KeyConfirmed.into());
        }
        if !cx.is_alone() {
            return Err(Rejection::CodeNeedsSingleBoard(cx.member_ids().len()).into());
        }
        if !matches!(cx.phase, Phase::Alone | Phase::Joined) {
            return Err(Unavailability::NotReadyForCode.into());
        }
        self.end_code_attempt(cx, Err(Unavailability::CodeSuperseded.into()));
        self.keys.codes.enter(code);
        self.join_code.attempt = Some(JoinAttempt {
            call,
            deadline: cx.now.time + limit::JOIN_CODE_TRIED_MAX,
            contacted: BTreeMap::new(),
            rejected: None,
        });
        self.on_code_timer(cx, links);
        Ok(None)
    }

    /// Remembers a discovered board, which may later generate a code for this one.
    pub(in crate::board) fn note_code_candidate(
        &mut self,
        cx: &Context,
        id: Id,
        hinted: Option<SocketAddr>,
    ) {
        if self.keys.is_confirmed() || !cx.is_alone() {
            return self.join_code.discovered.clear();
        }
        let discovered = &mut self.join_code.discovered;
        if discovered.len() >= limit::HINTS_MAX && !discovered.contains_key(&id) {
            discovered.pop_first();
        }
        if let Some(endpoint) = hinted {
            discovered.insert(id, endpoint);
        }
    }

    /// Returns whether the limit allows another link for proving a code.
    pub(super) fn has_room_for_code(&mut self, links: &Links) -> bool {
        let proving = &mut self.join_code.links;
        proving.retain(|id, _| links.links.contains_key(id));
        proving.len() < limit::JOIN_CODE_LINKS_MAX
    }

    /// Records that this link's hello was accepted only to prove a code.
    pub(super) fn note_code_link(&mut self, id: LinkId) {
        self.join_code.links.insert(id, None);
    }

    /// Starts the proof after the hello, if this board is the one that entered a code.
    pub(in crate::board) fn begin_code(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        mine: PairingState,
    ) {
        let Some((parties, Admission::Code)) = parties(cx, links, id, true) else {
            return;
        };
        if mine != PairingState::Code {
            return;
        }
        // A member may be reached at two addresses, and each exchange uses one of its attempts.
        let is_offered = self.join_code.links.iter().any(|(other, proof)| {
            let state = links.links.get(other).map(|link| &link.state);
            matches!(proof, Some(Proof::Offered { .. }))
                && matches!(state, Some(State::Pairing(peer)) if *peer == parties.member)
        });
        if is_offered {
            return links.drop_link(cx, id, true);
        }
        match self.keys.codes.begin(parties, &mut cx.rng) {
            Some((proof, step)) => self.send_code(cx, id, Some(proof), step),
            None => links.drop_link(cx, id, true),
        }
    }

    /// Handles the peer's next step of the proof. Returns whether the peer is to get the key now.
    pub(in crate::board) fn handle_code_step(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        step: &CodeStep,
    ) -> bool {
        let proof = self.join_code.links.remove(&id).flatten();
        let mine = matches!(proof, Some(Proof::Offered { .. } | Proof::Shown { .. }));
        let Some((parties, _)) = parties(cx, links, id, mine) else {
            return false;
        };
        let mut is_admitted = false;
        let codes = &mut self.keys.codes;
        match codes.handle(cx.now.time, parties, proof, step, &mut cx.rng) {
            Step::Send(proof, step) => self.send_code(cx, id, Some(proof), step),
            Step::LetIn(_) if self.keys.is_revoked(&parties.newcomer) => {
                links.drop_link(cx, id, true);
            }
            Step::LetIn(step) => {
                self.send_code(cx, id, None, step);
                self.admit_by_code(cx, links, id, parties.newcomer);
                is_admitted = true;
            }
            Step::Proved => {
                tracing::debug!(member = %parties.member.short(), "join code accepted");
                if let Some(session) = links.session(id) {
                    session.admit(Admission::Asked);
                }
            }
            Step::Refuse(step) => {
                let newcomer = parties.newcomer.short();
                tracing::debug!(%newcomer, "join code rejected");
                cx.counters.count("codes_refused");
                self.send_code(cx, id, Some(Proof::Over), step);
            }
            Step::End => links.drop_link(cx, id, true),
        }
        self.note_verdict(cx);
        is_admitted
    }

    /// Admits a newcomer that has proved the code, as if its id had been accepted.
    fn admit_by_code(&mut self, cx: &mut Context, links: &mut Links, id: LinkId, newcomer: Id) {
        tracing::debug!(newcomer = %newcomer.short(), "admitting a board by its join code");
        cx.counters.count("codes_proved");
        self.keys.accept(newcomer);
        if let Some(session) = links.session(id) {
            session.admit(Admission::Accepted);
        }
    }

    /// Handles a closed link, whose proof may be unfinished.
    pub(in crate::board) fn on_code_link_closed(&mut self, cx: &Context, id: LinkId) {
        if let Some(Some(proof)) = self.join_code.links.remove(&id) {
            self.keys.codes.closed(&proof);
            self.note_verdict(cx);
        }
    }

    fn note_verdict(&mut self, cx: &Context) {
        let rejected = matches!(self.keys.codes.verdict(), Some(Verdict::Wrong { .. }));
        if let Some(attempt) = self.join_code.attempt.as_mut().filter(|_| rejected) {
            attempt.rejected.get_or_insert(cx.now.time);
        }
    }

    /// Expires a generated code, and advances the attempt with an entered one.
    pub(in crate::board) fn on_code_timer(&mut self, cx: &mut Context, links: &mut Links) {
        self.keys.codes.handle_timeout(cx.now.time);
        self.try_code(cx, links);
        self.arm_code(cx);
    }

    fn arm_code(&mut self, cx: &mut Context) {
        let next_poll = self.join_code.attempt.as_ref();
        let next_poll = next_poll.map(|_| cx.now.time + POLL_PERIOD);
        let due = self.keys.codes.poll_timeout().into_iter().chain(next_poll);
        if let Some(due) = due.min() {
            cx.rearm(due, Timer::Code);
        }
    }

    fn try_code(&mut self, cx: &mut Context, links: &mut Links) {
        let Some(attempt) = &self.join_code.attempt else {
            return;
        };
        let waited = |since: Time| cx.now.time.since(since) >= VERDICT_TIMEOUT;
        let proved = self.keys.codes.proved().is_some();
        let is_over =
            cx.now.time >= attempt.deadline || (!proved && attempt.rejected.is_some_and(waited));
        if !cx.is_alone() {
            let reply = match proved {
                true => Ok(self.key_state(cx)),
                false => Err(Rejection::JoinedWithoutCode.into()),
            };
            self.end_code_attempt(cx, reply);
        } else if is_over {
            self.end_code_attempt(cx, Err(self.code_error(cx, proved)));
        } else if !proved {
            self.connect_for_code(cx, links);
        }
    }

    /// Opens links to the discovered boards that may have generated the code.
    fn connect_for_code(&mut self, cx: &mut Context, links: &mut Links) {
        let Some(attempt) = &self.join_code.attempt else {
            return;
        };
        let codes = &self.keys.codes;
        let due = |id: &Id| {
            let last = attempt.contacted.get(id);
            codes.may_try(id) && last.is_none_or(|at| cx.now.time.since(*at) >= RETRY_PERIOD)
        };
        let to_contact = self.join_code.discovered.iter().filter(|(id, _)| due(id));
        let to_contact: Vec<(Id, SocketAddr)> = to_contact.map(|(id, at)| (*id, *at)).collect();
        for (id, endpoint) in to_contact {
            let busy = links.is_opening_to(&endpoint) || cx.is_linked(&id);
            if busy || links.opening_count() >= CONNECTS_MAX {
                continue;
            }
            if let Some(attempt) = &mut self.join_code.attempt {
                attempt.contacted.insert(id, cx.now.time);
            }
            links.open_link(cx, endpoint, Some(id));
        }
    }

    fn end_code_attempt(&mut self, cx: &mut Context, reply: Result<Reply, CallError>) {
        if let Some(attempt) = self.join_code.attempt.take() {
            self.keys.codes.cancel_entered();
            cx.out.answer(attempt.call, reply);
        }
    }

    /// Builds the error for a code that did not admit this board.
    fn code_error(&self, cx: &Context, proved: bool) -> CallError {
        let cluster = cx.settings.cluster_name.clone();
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

    fn send_code(&mut self, cx: &mut Context, id: LinkId, proof: Option<Proof>, step: CodeStep) {
        self.join_code.links.insert(id, proof);
        cx.out.transmit(id, &Message::Code(step));
    }
}

/// Returns the two parties to the proof on a link, and how the peer was admitted to the link.
fn parties(
    cx: &Context,
    links: &mut Links,
    id: LinkId,
    newcomer: bool,
) -> Option<(Parties, Admission)> {
    let State::Pairing(peer) = links.links.get(&id)?.state else {
        return None;
    };
    let (context, admission) = links.session(id)?.context();
    let (newcomer, member) = match newcomer {
        true => (cx.me, peer),
        false => (peer, cx.me),
    };
    let parties = Parties {
        newcomer,
        member,
        context,
    };
    Some((parties, admission))
}
