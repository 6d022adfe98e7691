//! `/healthz`: liveness and readiness.
//!
//! Like `/metrics`, it responds within a second whatever the board is doing, so that a supervisor
//! can distinguish a slow store from a dead process.

use serde::Serialize;

use roundel_base::call::{HealthProblem, NodeState, Overview};
use roundel_base::limit;

use crate::exchange::Answer;
use crate::race;
use crate::{Backend, Service};

#[derive(Serialize)]
struct Health<'a> {
    live: bool,
    ready: bool,
    state: &'a str,
    /// The number of problems found at startup, and of current ones of the disks and the store.
    problems: usize,
    store: &'a str,
    /// The number of online boards in the ring, including this one.
    boards: usize,
}

impl<B: Backend> Service<B> {
    /// Responds with 200 when the board is in a ring and its store is usable, and 503 until then.
    pub(super) async fn handle_health(&self) -> Answer {
        let overview = self.try_overview().await;
        let state = overview
            .as_ref()
            .map_or(NodeState::Activating, |overview| overview.state);
        let store = overview
            .as_ref()
            .map_or("starting", |overview| overview.health.store.as_str());
        let boards = overview.as_ref().map_or(0, |overview| {
            overview.members.iter().filter(|it| it.alive).count()
        });
        let ready =
            state == NodeState::Active && matches!(store, "open" | "read-only" | "diskless");
        let troubles = overview.iter().flat_map(|it| &it.health.troubles);
        let of_store = troubles
            .filter(|it| matches!(it, HealthProblem::Store { .. } | HealthProblem::Diskless(_)));
        let health = Health {
            live: true,
            ready,
            state: state.as_str(),
            problems: self.env().system_problems().len() + of_store.count(),
            store,
            boards: boards.max(1),
        };
        let text = serde_json::to_string(&health).expect("plain fields can be written as JSON");
        Answer::json(if ready { 200 } else { 503 }, text)
    }

    /// Returns the overview, or `None` if the board fails or takes too long.
    pub(crate) async fn try_overview(&self) -> Option<Box<Overview>> {
        let timeout = self.sleep(limit::PROBE_TIME_MAX);
        race(self.overview(), timeout).await?.ok()
    }
}
