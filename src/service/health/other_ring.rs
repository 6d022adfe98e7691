//! Reports another ring of this cluster name on the LAN, unless the owner keeps the two apart.

use serde_json::json;

use roundel_base::activity::KeyCall;
use roundel_base::call::{Call, Overview, Reply};
use roundel_base::internal::{InternalCall, InternalReply};
use roundel_base::keys::COUNTER_BOARDS_WAITING;
use roundel_base::outsider::{COUNTER_OTHER_RINGS, MergeStep, OtherRing, Outsiders};

use super::Health;
use super::alert::{Alert, AlertKind, Subject};
use super::board::own_name;
use super::report::{Report, counter};

/// What *Join them* costs the board on which it is chosen.
pub const COST_OF_JOINING: &str = "The board that joins gives up its password, cluster key, \
    tokens, S3 keys, scripts and settings. It keeps its keys and files, and a bucket whose name is \
    taken comes in under another name.";

impl Health<'_> {
    /// Fetches the other rings, and the waiting boards of earlier releases.
    pub(super) async fn list_outsiders(&self, overview: &Overview) {
        let (mut outsiders, has) = (Outsiders::default(), |it| counter(overview, it).is_some());
        let call = Call::Check(InternalCall::Key(KeyCall::Outsiders));
        if (has(COUNTER_OTHER_RINGS) || has(COUNTER_BOARDS_WAITING))
            && let Ok(Reply::Check(InternalReply::Outsiders(listed))) =
                self.service.board.call(call).await
        {
            outsiders = listed;
        }
        self.state().outsiders = outsiders;
    }

    pub(super) fn add_other_rings(&self, report: &mut Report) {
        let others = self.state().outsiders.rings.clone();
        for other in &others {
            let separate = self.service.settings().separate_rings();
            match separate.contains(&other.ring.to_string()) {
                true => report.is_kept_apart = true,
                false => report.alerts.push(describe(other, &report.overview)),
            }
        }
    }
}

/// The other board is not authenticated, so every step depends on the owner knowing it.
fn describe(other: &OtherRing, overview: &Overview) -> Alert {
    let (me, name) = (
        own_name(overview),
        format!("{} ({})", other.name, other.board.short()),
    );
    let join = |board: &str| {
        format!(
            "If both are yours, choose Join them on the page of {board}. Or run `roundel key join` \
             there. Then accept it in the other ring. {COST_OF_JOINING}"
        )
    };
    let import = |boards: &str| {
        format!(
            "If both are yours, give {boards} the other ring's cluster key. Use `roundel key \
             export` in the ring that stays, then `roundel key import` and a restart on each board \
             that joins."
        )
    };
    let step = match other.step {
        MergeStep::JoinHere => join(&me),
        MergeStep::JoinThere => join(&name),
        MergeStep::JoinEither => join("the newer one only"),
        MergeStep::ImportEverywhere => import("every board of the newer ring"),
        MergeStep::Import => import("the board that you are adding"),
    };
    let text = format!(
        "{name} at {} is in another ring of this name, so the two share no data. {step} If they \
         are meant to be separate, choose Keep them apart, or run `roundel key apart`.",
        other.endpoint.ip()
    );
    let may_join = matches!(other.step, MergeStep::JoinHere | MergeStep::JoinEither);
    let key = format!("other ring {}", other.ring);
    Alert {
        details: Some(json!({"address": other.endpoint.to_string(),
            "join": may_join.then_some(COST_OF_JOINING)})),
        ..Alert::new(AlertKind::OtherRing, Subject::Board(name), key, text)
    }
}
