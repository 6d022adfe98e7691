//! Queries the driving board for a client, waits for its change, and explains a refusal.

use std::time::Duration;

use serde_json::json;
use tokio::sync::watch;

use roundel_base::rng::RngExt;
use roundel_base::site::SiteName;
use roundel_service::Failure;
use roundel_wire::jsonrpc::Code;

use super::CouncilDriver;
use super::exchange::{Answer, Query, Request};
use crate::machine::{Decision, Outcome, Progress, Submission};
use crate::wire::{AMENDMENTS_MAX, Action, ENTRIES_MAX, ENTRY_BYTES_MAX, SEATS_MAX};

/// The time for which a client waits for its change.
const DECISION_TIME_MAX: Duration = Duration::from_secs(30);
/// The time for which a query is repeated while the driving board starts or changes.
const QUERY_TIME_MAX: Duration = Duration::from_secs(4);
/// The pause between two such attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Interval at which a waiting change is polled, if no notice arrives.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

fn unavailable(cause: &str) -> String {
    format!("the council cannot answer, because {cause}; see `roundel council`")
}

fn undecided(reason: &str, is_submitted: bool, absent: &[SiteName]) -> Failure {
    let outcome = if is_submitted {
        "unknown"
    } else {
        "not_written"
    };
    let data = json!({"reason": reason, "outcome": outcome, "absent": absent});
    Failure::with(Code::Unavailable, &data)
}

impl CouncilDriver<'_> {
    async fn ask_driver(&self, query: Query) -> Result<Answer, Failure> {
        let (council, driver) = (self.membership()?.id, self.tables().driver);
        let driver = driver.unwrap_or(self.service.env().id);
        Ok(self.ask_board(driver, council, Request::Query(query)).await)
    }

    /// Waits for a change of the stored state, as one of the client's waiting calls.
    pub(super) async fn await_change(
        &self,
        changes: &mut watch::Receiver<()>,
        time_max: Duration,
    ) -> Result<(), Failure> {
        let wait = async {
            self.wait_for(changes, time_max).await;
            Ok(())
        };
        self.service.run_waiting(wait).await
    }

    /// Returns the driving board's answer.
    pub(super) async fn query(&self, query: Query) -> Result<Answer, Failure> {
        let (began, mut changes) = (self.service.now().time, self.state.changes.subscribe());
        loop {
            match self.ask_driver(query.clone()).await? {
                Answer::Unavailable(cause)
                    if self.service.now().time.since(began) >= QUERY_TIME_MAX =>
                {
                    return Err(Failure::new(Code::Unavailable, unavailable(&cause)));
                }
                Answer::Unavailable(_) => self.await_change(&mut changes, RETRY_PAUSE).await?,
                answer => return Ok(answer),
            }
        }
    }

    /// Has the council decide a valid change. A change that it refuses is an error.
    pub(super) async fn decide(&self, action: Action) -> Result<Decision, Failure> {
        let (began, mut changes) = (self.service.now().time, self.state.changes.subscribe());
        // A client that may not wait is refused before its change is submitted.
        self.service
            .run_waiting(async { Ok::<_, Failure>(()) })
            .await?;
        let mut submission = Submission {
            ticket: self.service.rng().random(),
            action,
            since: None,
        };
        loop {
            let is_submitted = submission.since.is_some();
            let answer = self.ask_driver(Query::Submit(submission.clone())).await?;
            let (reason, absent, time_max) = match answer {
                Answer::Progress(Progress::Decided(decision), _) => {
                    return refusal(&submission.action, &decision.outcome)
                        .map_or(Ok(decision), Err);
                }
                Answer::Progress(Progress::Waiting(since), absent) => {
                    submission.since = Some(since);
                    if !is_submitted {
                        continue;
                    }
                    (timeout_reason(&absent), absent, DECISION_TIME_MAX)
                }
                Answer::Progress(Progress::NoSeat, _) => {
                    let reason = unavailable("this site is not one of its members");
                    (reason, Vec::new(), QUERY_TIME_MAX)
                }
                Answer::Unavailable(cause) => (unavailable(&cause), Vec::new(), DECISION_TIME_MAX),
                _ => {
                    let reason = "the board that runs the council has lost track of the change; \
                                  read the key to see whether it was made";
                    (reason.to_owned(), Vec::new(), Duration::ZERO)
                }
            };
            let left = time_max.saturating_sub(self.service.now().time.since(began));
            if left.is_zero() {
                return Err(undecided(&reason, is_submitted, &absent));
            }
            self.await_change(&mut changes, left.min(POLL_INTERVAL))
                .await?;
        }
    }
}

fn timeout_reason(absent: &[SiteName]) -> String {
    let names: Vec<&str> = absent.iter().map(SiteName::as_str).collect();
    let cause = match names.is_empty() {
        true => "other changes are ahead of it, or this site has made 600 in an hour".to_owned(),
        false => format!("these sites have not voted: {}", names.join(", ")),
    };
    format!("the change was not decided in 30 s, because {cause}; it may still be, so check later")
}

/// Returns the error for an outcome that refuses the change.
fn refusal(action: &Action, outcome: &Outcome) -> Option<Failure> {
    let key = match action {
        Action::Write { key, .. } => Some(key),
        _ => None,
    };
    let unmet = |reason: String, by: Option<&SiteName>, version: u64| {
        let version = Some(version).filter(|it| *it > 0);
        let data = json!({"reason": reason, "key": key, "by": by, "version": version});
        Failure::with(Code::Unmet, &data)
    };
    Some(match outcome {
        Outcome::Done | Outcome::Missing | Outcome::Counted { .. } => return None,
        Outcome::Held(site, version) => {
            let reason =
                format!("the key belongs to site {site}; choose another, or ask its owner");
            unmet(reason, Some(site), *version)
        }
        Outcome::Unexpected(0) => unmet("the key does not exist; read it again".into(), None, 0),
        Outcome::Unexpected(version) => {
            let reason = format!("the key has the version {version}; read it again");
            unmet(reason, None, *version)
        }
        Outcome::Full => Failure::new(
            Code::TooLarge,
            format!(
                "a site may hold {ENTRIES_MAX} keys and {} KiB in a council; remove some",
                ENTRY_BYTES_MAX / 1_024
            ),
        ),
        Outcome::NoMotion => Failure::new(
            Code::NotFound,
            "no open motion has this number; see `roundel council`",
        ),
        Outcome::NoSeat => Failure::new(
            Code::NotFound,
            "no member has this name; see `roundel council`",
        ),
        Outcome::SeatCount => Failure::params(format!(
            "a council has 1 to {SEATS_MAX} members; dismiss one first, or leave as the last"
        )),
        Outcome::AmendmentCount => Failure::new(
            Code::TooLarge,
            format!("the members have changed {AMENDMENTS_MAX} times; found a new council"),
        ),
    })
}
