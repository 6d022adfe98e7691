//! The problems of a council, with their remedies.
//!
//! Boards exchange each as one sentence, which `get_council` and the event `council` also give. All
//! releases make the key of that sentence, so it must not change. The wording may.

use serde::{Deserialize, Serialize};

use roundel_base::health::{Action, Alert, AlertKind, Wording};

const NEW_BOARDS: &str = "another member must run `roundel council admit SITE --as NAME`";

/// A problem for the owner. Sites are given by their names. Boards exchange this too, so a new
/// variant goes last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CouncilProblem {
    NoState,
    /// This site was dismissed, or none of its signing boards is online.
    NoSeat,
    /// This site does not vote for this many more changes.
    Abstaining(u64),
    /// There are two decisions at this height.
    Fork(u64),
    /// A site has signed two conflicting messages.
    Equivocated(String),
    /// A site has sent an invalid message.
    Muted(String),
    /// All links to some members pass through this site.
    Bottleneck(String),
    /// The council's state cannot be stored, for this reason.
    StoreFails(String),
    /// A change waits for the votes of these sites.
    Stalled(Vec<String>),
    BoardsChanged,
    /// A ring that has merged with this one was in the council with this id.
    Inactive(String),
}

impl CouncilProblem {
    /// Returns the sentence that boards exchange.
    pub(super) fn sentence(&self) -> String {
        let text = match self {
            CouncilProblem::NoState => "this ring waits for the council's state; if it is new, a \
                                        paired member must run `roundel council admit`"
                .to_owned(),
            CouncilProblem::NoSeat => format!(
                "this site was dismissed, or none of the boards that sign for it is online; run \
                 `roundel council leave`, or {NEW_BOARDS}"
            ),
            CouncilProblem::Abstaining(blocks) => format!(
                "this site may have lost the record of its votes, and does not vote for {blocks} \
                 more changes; if the others cannot decide without it, run `roundel council resume`"
            ),
            CouncilProblem::Fork(height) => format!(
                "the members have signed conflicting decisions at height {height}, so this site \
                 has stopped; compare `roundel council list` with the other owners, and then run \
                 `roundel council resume` or `leave --force`"
            ),
            CouncilProblem::Equivocated(name) => format!(
                "site {name} has signed two conflicting messages, as if a copy of its SD card were \
                 running; ask its owner, or run `roundel council dismiss {name}`"
            ),
            CouncilProblem::Muted(name) => format!(
                "site {name} has sent an invalid message, and is ignored for a minute; ask its \
                 owner if this repeats"
            ),
            CouncilProblem::Bottleneck(name) => format!(
                "site {name} could cut this site off from other members; pair with one of them"
            ),
            CouncilProblem::StoreFails(error) => {
                format!("this site counts as offline, because {error}")
            }
            CouncilProblem::Stalled(sites) => format!(
                "a change waits for the votes of {}; see `roundel site` there",
                list(sites)
            ),
            CouncilProblem::BoardsChanged => {
                format!("this ring's boards have changed too often; {NEW_BOARDS}")
            }
            CouncilProblem::Inactive(id) => format!(
                "a ring that has merged with this one was in the council {id}; that membership is \
                 inactive until this ring leaves its own"
            ),
        };
        format!("council: {text}")
    }

    /// Returns the problem without the figures that change while it lasts.
    pub(super) fn identity(&self) -> Self {
        match self {
            CouncilProblem::Abstaining(_) => CouncilProblem::Abstaining(0),
            CouncilProblem::StoreFails(_) => CouncilProblem::StoreFails(String::new()),
            CouncilProblem::Stalled(_) => CouncilProblem::Stalled(Vec::new()),
            other => other.clone(),
        }
    }

    // Long function: one arm for each problem.
    pub fn describe(&self) -> Alert {
        const ADMIT: &str = "Ask the owner of another member to admit this ring.";
        let (code, headline, advice) = match self {
            CouncilProblem::NoState => (
                "council_state_awaited",
                "This ring waits for the council's state".into(),
                ADMIT.into(),
            ),
            CouncilProblem::NoSeat => (
                "council_without_seat",
                "This ring cannot vote in its council".into(),
                "Switch all boards on, or ask another member's owner to admit this ring again."
                    .into(),
            ),
            CouncilProblem::Abstaining(_) => (
                "council_abstaining",
                "This ring does not vote in its council for now".into(),
                "You need not do anything while the other members decide.".into(),
            ),
            CouncilProblem::Fork(_) => (
                "council_forked",
                "The council has made conflicting decisions".into(),
                "Compare its entries with the other owners.".into(),
            ),
            CouncilProblem::Equivocated(name) => (
                "council_member_conflicts",
                format!("Site {name} contradicts itself in the council"),
                "Tell the owner of that site.".into(),
            ),
            CouncilProblem::Muted(name) => (
                "council_member_ignored",
                format!("Site {name} is ignored in the council for a minute"),
                "If this repeats, tell the owner of that site.".into(),
            ),
            CouncilProblem::Bottleneck(name) => (
                "council_bottleneck",
                format!("This ring reaches some members of the council only through site {name}"),
                "Pair with one of them.".into(),
            ),
            CouncilProblem::StoreFails(_) => (
                "council_state_not_saved",
                "This ring counts as offline in its council".into(),
                "Switch all boards on, and check their disks.".into(),
            ),
            CouncilProblem::Stalled(sites) => (
                "council_stalled",
                format!("A change in the council waits for {}", list(sites)),
                "Ask whether their boards are on and have internet.".into(),
            ),
            CouncilProblem::BoardsChanged => (
                "council_boards_changed",
                "The council does not know this ring's new boards".into(),
                ADMIT.into(),
            ),
            CouncilProblem::Inactive(_) => (
                "council_inactive",
                "This ring is in two councils, and one is inactive".into(),
                "Leave the one that you do not need.".into(),
            ),
        };
        let (headline, advice): (String, String) = (headline, advice);
        let sentence = self.sentence();
        alert(
            code,
            &sentence,
            Wording::new(headline, advice, format!("From the {sentence}.")),
        )
    }
}

fn alert(code: &'static str, sentence: &str, wording: Wording) -> Alert {
    // Notifications have stored these keys.
    let key = String::from_iter(sentence.chars().filter(char::is_ascii_alphabetic).take(48));
    Alert::new(code, AlertKind::Site, key, wording).with(Action::ShowSites)
}

fn list(sites: &[String]) -> String {
    match sites.is_empty() {
        true => "other sites".to_owned(),
        false => sites.join(", "),
    }
}
