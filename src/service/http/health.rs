//! `/healthz`: liveness and readiness.
//!
//! Like `/metrics`, it responds within a second whatever the board is doing, so that a supervisor
//! can distinguish a slow store from a dead process.

use serde::Serialize;

use roundel_base::activity::Activity;
use roundel_base::call::NodeState;

use crate::Service;
use crate::exchange::Answer;
use crate::health::{GUEST, Report};

#[derive(Serialize)]
struct Health<'a> {
    live: bool,
    ready: bool,
    state: &'a str,
    /// The number of alerts that need the owner.
    problems: usize,
    store: &'a str,
    /// The number of online boards in the ring, including this one.
    boards: usize,
}

impl Service {
    /// Responds with 200 when the board is in a ring and its store is usable, and 503 until then.
    pub(super) async fn handle_health(&self) -> Answer {
        let report = self.health().try_report(GUEST).await;
        let overview = report.as_ref().map(|it| &it.overview);
        let state = overview
            .as_ref()
            .map_or(NodeState::Activating, |overview| overview.state);
        let store = overview
            .as_ref()
            .map_or("starting", |overview| overview.health.store.as_str());
        let boards = overview.as_ref().map_or(0, |overview| {
            overview.members.iter().filter(|it| it.alive).count()
        });
        let ready = state == NodeState::Active
            && report
                .as_ref()
                .is_some_and(|it| it.overview.activity != Activity::Out)
            && matches!(store, "open" | "read-only" | "diskless");
        let at_startup = || self.env().system_problems().len();
        let health = Health {
            live: true,
            ready,
            state: state.as_str(),
            problems: report
                .as_ref()
                .map_or_else(at_startup, Report::urgent_count),
            store,
            boards: boards.max(1),
        };
        let text = serde_json::to_string(&health).expect("plain fields can be written as JSON");
        Answer::json(if ready { 200 } else { 503 }, text)
    }
}
