//! `/healthz`: does it live, is it ready.
//!
//! It answers, as `/metrics` does, within a second whatever the board is doing, so that a
//! supervisor can tell a slow store from a dead process.

use serde::Serialize;

use roundel_base::call::{NodeState, Overview};
use roundel_base::limit;

use crate::exchange::Answer;
use crate::race;
use crate::{Backend, Service};

#[derive(Serialize)]
struct Health<'a> {
    live: bool,
    ready: bool,
    state: &'a str,
    /// How many things were wrong at the start.
    problems: usize,
    store: &'a str,
    /// Boards of its ring that are there, this one counted.
    boards: usize,
}

impl<B: Backend> Service<B> {
    /// 200 when the board is in the ring and its store answers, 503 until then.
    pub(super) async fn health(&self) -> Answer {
        let overview = self.overview_soon().await;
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
        let health = Health {
            live: true,
            ready,
            state: state.as_str(),
            problems: self.facts().problems.len(),
            store,
            boards: boards.max(1),
        };
        let text = serde_json::to_string(&health).expect("plain fields can be written as JSON");
        Answer::json(if ready { 200 } else { 503 }, text)
    }

    /// The overview, unless the board takes too long.
    pub(crate) async fn overview_soon(&self) -> Option<Box<Overview>> {
        let bound = self.sleep(limit::PROBE_TIME_MAX);
        race(self.overview(), bound).await?.ok()
    }
}
