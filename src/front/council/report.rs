//! The result of `get_council`, and the council's problems for `status`.

use serde_json::value::RawValue;
use serde_json::{Value, json};

use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_service::front::site::SiteLinks;
use roundel_service::method::{Outcome, unexpected_reply};
use roundel_service::program::to_json;

use super::CouncilDriver;
use super::exchange::{Answer, Query};
use super::seat::board_ids;
use super::state::Driving;
use crate::machine::{Council, Ledger, Member, Motion, Problem, quorum};
use crate::wire::Subject;

/// A problem for the owner.
pub(super) struct Warning {
    /// Identifies the problem while its text changes.
    pub(super) key: String,
    pub(super) text: String,
}

const NEW_BOARDS: &str = "another member must run `roundel council admit SITE --as NAME`";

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
    pub(crate) fn problems(&self) -> Vec<String> {
        self.tables().problems.clone()
    }

    /// Returns the problems that `status` shows, on the driving board.
    pub(super) fn warnings(&self) -> Vec<Warning> {
        let (sites, now) = (&*self.sites, self.service.now().time);
        let mut warnings = self
            .with_driving(|driving| driving.warnings(sites, now))
            .unwrap_or_default();
        warnings.retain(|warning| warning.key != "bottleneck");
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
            .map(|warning| warning.text)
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
    fn warnings(&self, sites: &dyn SiteLinks, now: Time) -> Vec<Warning> {
        let machine = self.machine.iter();
        let problems = machine.clone().flat_map(|machine| machine.problems(now));
        let mut warnings: Vec<_> = problems.map(|problem| explain(&problem, sites)).collect();
        if let Some(error) = &self.error {
            warnings.push((
                "store".into(),
                format!("this site counts as offline, because {error}"),
            ));
        }
        if let Some(machine) = machine.clone().find(|it| it.is_stalled()) {
            let absent = machine
                .members()
                .into_iter()
                .filter(|member| member.is_absent);
            let absent: Vec<_> = absent.map(|member| member.name.to_string()).collect();
            let text = format!(
                "a change waits for the votes of {}; see `roundel site` there",
                if absent.is_empty() {
                    "other sites".into()
                } else {
                    absent.join(", ")
                }
            );
            warnings.push(("stalled".into(), text));
        }
        if self.needs_motion {
            let text = format!("this ring's boards have changed too often; {NEW_BOARDS}");
            warnings.push(("boards".into(), text));
        }
        for other in sites.councils().iter().skip(1) {
            let text = format!(
                "a ring that has merged with this one was in the council {}; that membership \
                 is inactive until this ring leaves its own",
                other.id
            );
            warnings.push((other.id.to_string(), text));
        }
        let warning = |(key, text)| Warning {
            key,
            text: format!("council: {text}"),
        };
        warnings.into_iter().map(warning).collect()
    }
}

/// Returns the key and the text of a problem.
fn explain(problem: &Problem, sites: &dyn SiteLinks) -> (String, String) {
    let text = match problem {
        Problem::NoState => "this ring waits for the council's state; if it is new, a paired \
                             member must run `roundel council admit`"
            .to_owned(),
        Problem::NoSeat | Problem::Unrecognised => format!(
            "this site was dismissed, or none of the boards that sign for it is online; run \
             `roundel council leave`, or {NEW_BOARDS}"
        ),
        Problem::Abstaining(blocks) => format!(
            "this site may have lost the record of its votes, and does not vote for {blocks} more \
             changes; if the others cannot decide without it, run `roundel council resume`"
        ),
        Problem::Fork(height) => format!(
            "the members have signed conflicting decisions at height {height}, so this site has \
             stopped; compare `roundel council list` with the other owners, and then run `roundel \
             council resume` or `leave --force`"
        ),
        Problem::Lied(name) => {
            let text = format!(
                "site {name} has signed two conflicting messages, as if a copy of its SD card \
                 were running; ask its owner, or run `roundel council dismiss {name}`"
            );
            return (format!("lied {name}"), text);
        }
        Problem::Muted(pairing) => {
            let site = sites
                .paired()
                .into_iter()
                .find(|site| site.pairing == *pairing);
            let name = site.as_ref().map(|site| site.name.as_str());
            let text = format!(
                "site {} has sent an invalid message, and is ignored for a minute; ask its owner \
                 if this repeats",
                name.unwrap_or("?")
            );
            return (format!("muted {pairing}"), text);
        }
        Problem::Bottleneck(name) => {
            let text = format!(
                "site {name} could cut this site off from other members; pair with one of them"
            );
            return ("bottleneck".to_owned(), text);
        }
    };
    (format!("{:?}", std::mem::discriminant(problem)), text)
}
