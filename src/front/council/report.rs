//! The result of `get_council`, and the council's problems for `status`.

use serde_json::value::RawValue;
use serde_json::{Value, json};

use roundel_base::health::Alert;
use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_service::front::site::SiteLinks;
use roundel_service::method::{Outcome, unexpected_reply};
use roundel_service::program::to_json;

use super::CouncilDriver;
use super::exchange::{Answer, Query};
use super::problem::CouncilProblem;
use super::seat::board_ids;
use super::state::Driving;
use crate::machine::{Council, Ledger, Member, Motion, Problem, quorum};
use crate::wire::Subject;

impl CouncilDriver<'_> {
    /// Implements `get_council`.
    pub(super) async fn get_council(&self) -> Outcome {
        if self.council_id().is_none() {
            return to_json(&json!({"id": null}));
        }
        match self.query(Query::Status).await? {
            Answer::Status(text) => RawValue::from_string(text).map_err(|_| unexpected_reply()),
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
        let status = json!({
            "id": id,
            "name": machine.and_then(Council::name),
            "board": self.service.env().name.as_str(),
            "height": ledger.map(|it| it.height()),
            "needed": ledger.map(|it| quorum(it.charter().seats.len())),
            "sites": members,
            "motions": motions,
            "applicants": applicants.map(|it| &it.name).collect::<Vec<_>>(),
            "problem": (!problems.is_empty()).then(|| problems.join(". ")),
        });
        Some(status.to_string())
    }
}

fn describe_member(ledger: &Ledger, member: &Member, now: Time) -> Value {
    let mut row = json!({
        "name": member.name,
        "boards": ledger.charter().seat(&member.name).map(|seat| seat.keys.len()),
        "linked": member.is_linked,
        "heard_ago_s": member.heard.map(|at| now.since(at).as_secs()),
        "entries": ledger.entries("").filter(|entry| entry.by == member.name).count(),
    });
    if let Some(evidence) = &member.evidence {
        let (first, _) = &evidence.signed[0];
        let (height, round, _) = first.step();
        row["lied"] = json!({"height": height, "round": round, "signed": evidence.signed});
    }
    row
}

fn describe_motion(ledger: &Ledger, motion: &Motion) -> Value {
    let mut row = json!({"number": motion.number, "by": motion.by, "agreed": motion.agreed});
    match &motion.subject {
        Subject::Admit(seat) => {
            row["admit"] = json!(seat.name);
            row["replaces"] = json!(ledger.charter().seat(&seat.name).is_some());
            row["board_ids"] = json!(board_ids(&seat.keys));
        }
        Subject::Dismiss(name) => row["dismiss"] = json!(name),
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
