//! One-time codes at work: a member makes one, a board that is alone tries one it was told.
//!
//! Start: a person has a member make a code and enters it on the newcomer, which greets every board
//! of the cluster's name that it has heard of, and says at the hello that it has a code. Steady
//! state: a board with a code lets such a hello through, and the link, which has no key in common,
//! carries the steps of `proto/keyring/code` until the boards part or the newcomer is let in; what
//! follows is what follows on `accept_node`. Distress: a link that gets nowhere ends as one does
//! that never says hello, and there are few of these at once. End: the newcomer is in the ring, or
//! its caller is told what was wrong.

use std::time::Duration;

use super::link::State;
use super::outbox::{LinkId, Route, Transmit};
use super::{Board, Phase, Timer};
use crate::keyring::Admission;
use crate::keyring::code::{Proof, Step, Verdict};
use roundel_base::call::{CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::code::JoinCode;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_security::spake2::Parties;
use roundel_wire::peer::{CodeStep, Door, Message};

/// How often a board that has a code to try looks how far it is.
const TRY_PERIOD: Duration = Duration::from_millis(250);
/// A board that heard nothing of a code is asked again after this: it may make one meanwhile.
const AGAIN_PERIOD: Duration = Duration::from_secs(5);
/// After a wrong code other boards have this long to turn out to have the right one.
const VERDICT_PATIENCE: Duration = Duration::from_secs(2);
/// Boards greeted at once.
const GREETS_MAX: usize = 32;

/// Links on which a code is proved, and the code that is being tried.
#[derive(Debug, Default)]
pub(super) struct Joining {
    links: Table<LinkId, Option<Proof>>,
    /// Boards of the cluster's name that may have a code; hints of boards that refuse a link are
    /// forgotten, and may not come again for minutes.
    heard: Table<Id, SocketAddr>,
    entering: Option<Entering>,
}

/// A call that ends when this board is in, or not.
#[derive(Debug)]
struct Entering {
    call: CallId,
    until: Time,
    greeted: Table<Id, Time>,
    /// Since when it is known that a board has another code.
    judged: Option<Time>,
}

impl Board {
    /// The owner has this member make a code.
    pub(super) fn make_code(&mut self) -> Result<Reply, CallError> {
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
        self.cx.counters.count("codes_made");
        match self.keys.codes.view(self.cx.now.time) {
            Some(view) => Ok(Reply::Code { code, view }),
            None => Err(CallError::Internal("a new code is void".into())),
        }
    }

    /// A person entered a code here.
    pub(super) fn enter_code(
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
        self.stop_trying(Err(Unavailability::CodeSuperseded.into()));
        self.keys.codes.enter(code);
        self.join_code.entering = Some(Entering {
            call,
            until: self.cx.now.time + limit::JOIN_CODE_TRIED_MAX,
            greeted: Table::new(),
            judged: None,
        });
        self.code_due();
        Ok(None)
    }

    /// Discovery heard of a board: it may be one that makes a code for this one.
    pub(super) fn note_for_code(&mut self, id: Id) {
        if self.keys.is_confirmed() || !self.cx.is_alone() {
            return self.join_code.heard.clear();
        }
        let heard = &mut self.join_code.heard;
        if heard.len() >= limit::HINTS_MAX && !heard.contains_key(&id) {
            heard.pop_first();
        }
        if let Some(endpoint) = self.member.membership.hinted(&id) {
            heard.insert(id, endpoint);
        }
    }

    /// One more link on which a code is proved would not be one too many.
    pub(super) fn has_room_for_code(&mut self) -> bool {
        let links = &self.links.links;
        self.join_code.links.retain(|id, _| links.contains_key(id));
        self.join_code.links.len() < limit::JOIN_CODE_LINKS_MAX
    }

    /// The hello of this link is let through for a code's sake.
    pub(super) fn note_code_link(&mut self, id: LinkId) {
        self.join_code.links.insert(id, None);
    }

    /// The hello of a link is over; a board with a code to try begins.
    pub(super) fn begin_code(&mut self, id: LinkId, mine: Door) {
        let Some((parties, Admission::Code)) = self.parties(id, true) else {
            return;
        };
        if mine != Door::Code {
            return;
        }
        match self.keys.codes.begin(parties, &mut self.cx.rng) {
            Some((proof, step)) => self.send_code(id, Some(proof), step),
            None => self.links.drop_link(&mut self.cx, id, true),
        }
    }

    /// The other side's step.
    pub(super) fn code_step(&mut self, id: LinkId, step: &CodeStep) {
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
                self.let_in(id, parties.newcomer);
            }
            Step::Proved => {
                tracing::debug!(member = %parties.member.short(), "the join code was right");
                if let Some(talk) = self.links.talk(id) {
                    talk.admit(Admission::Asked);
                }
            }
            Step::Refuse(step) => {
                let newcomer = parties.newcomer.short();
                tracing::debug!(%newcomer, "a join code was tried that does not hold");
                self.cx.counters.count("codes_refused");
                self.send_code(id, Some(Proof::Over), step);
            }
            Step::End => self.links.drop_link(&mut self.cx, id, true),
        }
        self.note_verdict();
    }

    /// A newcomer has proved the code: it is given the key as if its id had been accepted.
    fn let_in(&mut self, id: LinkId, newcomer: Id) {
        tracing::debug!(newcomer = %newcomer.short(), "a board comes in by its join code");
        self.cx.counters.count("codes_proved");
        self.keys.accept(newcomer);
        if let Some(talk) = self.links.talk(id) {
            talk.admit(Admission::Accepted);
        }
        self.tell_key(id, true);
    }

    /// A link is gone, perhaps without a last word.
    pub(super) fn code_link_gone(&mut self, id: LinkId) {
        if let Some(Some(proof)) = self.join_code.links.remove(&id) {
            self.keys.codes.closed(&proof);
            self.note_verdict();
        }
    }

    fn note_verdict(&mut self) {
        let judged = matches!(self.keys.codes.verdict(), Some(Verdict::Wrong { .. }));
        if let Some(entering) = self.join_code.entering.as_mut().filter(|_| judged) {
            entering.judged.get_or_insert(self.cx.now.time);
        }
    }

    /// A code is void, or one is being tried.
    pub(super) fn code_due(&mut self) {
        self.keys.codes.handle_timeout(self.cx.now.time);
        self.try_code();
        self.arm_code();
    }

    fn arm_code(&mut self) {
        let trying = self.join_code.entering.as_ref();
        let trying = trying.map(|_| self.cx.now.time + TRY_PERIOD);
        let due = self.keys.codes.poll_timeout().into_iter().chain(trying);
        if let Some(due) = due.min() {
            self.cx.rearm(due, Timer::Code);
        }
    }

    fn try_code(&mut self) {
        let Some(entering) = &self.join_code.entering else {
            return;
        };
        let waited = |since: Time| self.cx.now.time.since(since) >= VERDICT_PATIENCE;
        let proved = self.keys.codes.proved().is_some();
        let over =
            self.cx.now.time >= entering.until || (!proved && entering.judged.is_some_and(waited));
        if !self.cx.is_alone() {
            let reply = match proved {
                true => Ok(self.key_state()),
                false => Err(Rejection::JoinedWithoutCode.into()),
            };
            self.stop_trying(reply);
        } else if over {
            self.stop_trying(Err(self.why_not_in(proved)));
        } else if !proved {
            self.greet_for_code();
        }
    }

    /// Opens links to boards of the cluster's name that may have the code.
    fn greet_for_code(&mut self) {
        let Some(entering) = &self.join_code.entering else {
            return;
        };
        let codes = &self.keys.codes;
        let due = |id: &Id| {
            let last = entering.greeted.get(id);
            codes.may_try(id) && last.is_none_or(|at| self.cx.now.time.since(*at) >= AGAIN_PERIOD)
        };
        let to_greet = self.join_code.heard.iter().filter(|(id, _)| due(id));
        let to_greet: Vec<(Id, SocketAddr)> = to_greet.map(|(id, at)| (*id, *at)).collect();
        for (id, endpoint) in to_greet {
            let busy = self.links.is_opening_to(&endpoint) || self.cx.is_linked(&id);
            if busy || self.links.opening() >= GREETS_MAX {
                continue;
            }
            if let Some(entering) = &mut self.join_code.entering {
                entering.greeted.insert(id, self.cx.now.time);
            }
            self.links.open_link(&mut self.cx, endpoint, Some(id));
        }
    }

    fn stop_trying(&mut self, reply: Result<Reply, CallError>) {
        if let Some(entering) = self.join_code.entering.take() {
            self.keys.codes.leave_off();
            self.cx.out.answer(entering.call, reply);
        }
    }

    /// What a person is told whose code has not let this board in.
    fn why_not_in(&self, proved: bool) -> CallError {
        let cluster = self.cx.settings.cluster_name.clone();
        let boards = self.join_code.heard.len();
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

    /// Between whom a link's code is proved, and how its other side came to be there.
    fn parties(&mut self, id: LinkId, newcomer: bool) -> Option<(Parties, Admission)> {
        let State::Pairing(peer) = self.links.links.get(&id)?.state else {
            return None;
        };
        let (context, admission) = self.links.talk(id)?.context();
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
