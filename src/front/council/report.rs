//! The result of `get_council`, and the council's problems for `status`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use roundel_base::health::Alert;
use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_service::context::CallContext;
use roundel_service::front::site::SiteLinks;
use roundel_service::method::result::texts;
use roundel_service::method::{Outcome, unexpected_reply};
use roundel_service::methods;

use super::CouncilDriver;
use super::exchange::{Answer, Query};
use super::problem::CouncilProblem;
use super::seat::board_ids;
use super::state::Driving;
use crate::machine::{Council, Ledger, Member, Motion, Problem, quorum};
use crate::wire::Subject;

methods! {
    /// Describes the council. Without one, the result is {id: null}.
    get_council: Read, Ring, Reads, Plain;
}

/// The result of `get_council`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CouncilView {
    /// Null if the ring is in no council. It is then the only member.
    pub id: Option<String>,
    #[serde(flatten)]
    pub state: Option<CouncilState>,
}

/// A council as one of its sites sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CouncilState {
    pub applicants: Vec<String>,
    /// The board that drives.
    pub board: String,
    pub height: Option<u64>,
    pub motions: Vec<MotionView>,
    /// This site's name, once it is a member.
    pub name: Option<String>,
    pub needed: Option<usize>,
    pub problem: Option<String>,
    pub sites: Vec<MemberView>,
}

/// A site of the council.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MemberView {
    pub boards: Option<usize>,
    pub entries: usize,
    pub heard_ago_s: Option<u64>,
    /// Two messages that it has signed for one step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lied: Option<Value>,
    pub linked: bool,
    pub name: String,
}

/// An open motion.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MotionView {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admit: Option<String>,
    pub agreed: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub board_ids: Vec<String>,
    pub by: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dismiss: Option<String>,
    pub number: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<bool>,
}

async fn get_council(council: CouncilDriver<'_>, (): (), _: &CallContext) -> Outcome<CouncilView> {
    council.council_state().await
}

impl CouncilDriver<'_> {
    pub(super) async fn council_state(&self) -> Outcome<CouncilView> {
        if self.council_id().is_none() {
            return Ok(CouncilView::default());
        }
        match self.query(Query::Status).await? {
            Answer::Status(text) => serde_json::from_str(&text).map_err(|_| unexpected_reply()),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the problems of the council, as the driving board has reported them.
    pub(crate) fn problems(&self) -> Vec<Alert> {
        let tables = self.tables();
        let causes = tables.causes.iter();
        let current = causes.filter(|it| tables.problems.contains(&it.sentence()));
        current.map(CouncilProblem::describe).collect()
    }

    /// Returns the problems that `status` shows, on the driving board.
    pub(super) fn warnings(&self) -> Vec<CouncilProblem> {
        let (sites, now) = (&*self.sites, self.service.now().time);
        let mut warnings = self
            .with_driving(|driving| driving.warnings(sites, now))
            .unwrap_or_default();
        warnings.retain(|warning| !matches!(warning, CouncilProblem::Bottleneck(_)));
        warnings
    }

    /// Returns the result of `get_council`, on the driving board.
    pub(super) fn describe_council(&self, id: Id) -> Option<String> {
        let (sites, now) = (&*self.sites, self.service.now().time);
        let tables = self.tables();
        let driving = tables.driving.as_ref();
        let driving =
            driving.filter(|driving| driving.machine.is_some() || driving.error.is_some())?;
        let machine = driving.machine.as_ref();
        let ledger = machine.and_then(Council::ledger);
        let members = machine.map(Council::members).unwrap_or_default();
        let is_applicant = |pairing| {
            let application =
                machine.and_then(|machine| machine.name().and(machine.application(pairing)));
            application.is_some_and(|(_, seat)| seat.is_none())
        };
        let paired = sites.paired();
        let applicants = paired.iter().filter(|site| is_applicant(site.pairing));
        let problems: Vec<_> = driving
            .warnings(sites, now)
            .into_iter()
            .map(|warning| warning.sentence())
            .collect();
        let (members, motions): (Vec<_>, Vec<_>) = ledger.map_or_else(Default::default, |ledger| {
            (
                members
                    .iter()
                    .map(|member| describe_member(ledger, member, now))
                    .collect(),
                ledger
                    .motions()
                    .iter()
                    .map(|motion| describe_motion(ledger, motion))
                    .collect(),
            )
        });
        let state = CouncilState {
            applicants: texts(applicants.map(|it| &it.name)),
            board: self.service.env().name.to_string(),
            height: ledger.map(|it| it.height()),
            motions,
            name: machine.and_then(Council::name).map(ToString::to_string),
            needed: ledger.map(|it| quorum(it.charter().seats.len())),
            problem: (!problems.is_empty()).then(|| problems.join(". ")),
            sites: members,
        };
        let (id, state) = (Some(id.to_string()), Some(state));
        serde_json::to_string(&CouncilView { id, state }).ok()
    }
}

fn describe_member(ledger: &Ledger, member: &Member, now: Time) -> MemberView {
    let lied = member.evidence.as_ref().map(|evidence| {
        let (height, round, _) = evidence.signed[0].0.step();
        json!({"height": height, "round": round, "signed": evidence.signed})
    });
    MemberView {
        boards: (ledger.charter().seat(&member.name)).map(|seat| seat.keys.len()),
        entries: ledger.entries("").filter(|it| it.by == member.name).count(),
        heard_ago_s: member.heard.map(|at| now.since(at).as_secs()),
        lied,
        linked: member.is_linked,
        name: member.name.to_string(),
    }
}

fn describe_motion(ledger: &Ledger, motion: &Motion) -> MotionView {
    let mut row = MotionView {
        agreed: texts(&motion.agreed),
        by: motion.by.to_string(),
        number: motion.number,
        ..MotionView::default()
    };
    match &motion.subject {
        Subject::Admit(seat) => {
            row.admit = Some(seat.name.to_string());
            row.replaces = Some(ledger.charter().seat(&seat.name).is_some());
            row.board_ids = texts(board_ids(&seat.keys));
        }
        Subject::Dismiss(name) => row.dismiss = Some(name.to_string()),
    }
    row
}

impl Driving {
    fn warnings(&self, sites: &dyn SiteLinks, now: Time) -> Vec<CouncilProblem> {
        let machine = self.machine.iter();
        let problems = machine.clone().flat_map(|machine| machine.problems(now));
        let mut warnings: Vec<_> = problems.map(|problem| explain(&problem, sites)).collect();
        warnings.extend(self.error.clone().map(CouncilProblem::StoreFails));
        if let Some(machine) = machine.clone().find(|it| it.is_stalled()) {
            let absent = machine.members().into_iter().filter(|it| it.is_absent);
            warnings.push(CouncilProblem::Stalled(
                absent.map(|it| it.name.to_string()).collect(),
            ));
        }
        warnings.extend(self.needs_motion.then_some(CouncilProblem::BoardsChanged));
        let others = sites.councils().into_iter().skip(1);
        warnings.extend(others.map(|it| CouncilProblem::Inactive(it.id.to_string())));
        warnings
    }
}

fn explain(problem: &Problem, sites: &dyn SiteLinks) -> CouncilProblem {
    match problem {
        Problem::NoState => CouncilProblem::NoState,
        Problem::NoSeat | Problem::Unrecognised => CouncilProblem::NoSeat,
        Problem::Abstaining(blocks) => CouncilProblem::Abstaining((*blocks).into()),
        Problem::Fork(height) => CouncilProblem::Fork(*height),
        Problem::Lied(name) => CouncilProblem::Equivocated(name.to_string()),
        Problem::Muted(pairing) => {
            let site = sites
                .paired()
                .into_iter()
                .find(|site| site.pairing == *pairing);
            CouncilProblem::Muted(site.map_or("?".to_owned(), |site| site.name.to_string()))
        }
        Problem::Bottleneck(name) => CouncilProblem::Bottleneck(name.to_string()),
    }
}
