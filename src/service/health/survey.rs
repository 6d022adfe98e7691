//! Keeps the facts current that a report needs from other boards.
//!
//! Only one board knows of a refused upload, of a token's use, or of a mistake in its settings. The
//! others ask for that. In a large ring they do so only while room is short, a token is near its
//! expiry or an S3 key is refused.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::call::Overview;
use roundel_base::id::Id;

use super::Health;
use crate::race;
use crate::{Topic, online_others};
use roundel_base::health::{Board, Reader};
use roundel_base::health::{Problem, Relayed, System};

/// A survey is reused for this long for each member, since it asks them all.
const AGE_MAX: Duration = Duration::from_secs(2);
/// A board that has just died is not awaited.
const TIME_MAX: Duration = Duration::from_millis(500);
/// The boards that are asked for their observations.
const BOARDS_MAX: usize = 16;
const SMALL_RING_MAX: usize = 8;

/// A board's reply to a survey: its own observations, merged with those of other boards.
#[derive(Serialize, Deserialize)]
pub(super) struct Observations {
    is_low: bool,
    is_full: bool,
    token_uses: BTreeMap<String, bool>,
    key_uses: super::s3_key::Outcomes,
    /// The problems of its own settings, image and updates.
    problems: Vec<Relayed>,
    /// Empty. The last release requires this member.
    #[serde(skip_deserializing)]
    texts: [(); 0],
    has_missed_time: bool,
    pub(super) has_unused_disk: bool,
    /// The prefixes that it has refused to unauthenticated clients. The last release refuses
    /// none, and omits this.
    #[serde(default)]
    pub(super) refused_reads: Option<Vec<String>>,
}

impl Observations {
    /// Returns the problems of the board that has answered.
    pub(super) fn problems_of(&self, board: &Board) -> Vec<System> {
        let all = self.problems.iter().cloned();
        Vec::from_iter(all.map(|it| System::Relayed(board.clone(), it)))
    }
}

impl Health<'_> {
    /// Records that an upload was refused for lack of room. It may just be too large.
    pub(crate) async fn note_refused_upload(&self) {
        if let Ok(overview) = self.service.overview().await {
            self.measure_room(&overview).await;
        }
        let room = &mut self.state().room;
        room.is_full = room.is_low;
    }

    /// Records a request with a listed token.
    pub(crate) fn note_token_use(&self, id: [u8; 8], is_refused: bool) {
        *self.state().token_uses.entry(hex::encode(id)).or_default() |= is_refused;
    }

    /// Answers a relayed request, if it is one of this module.
    pub(crate) async fn answer(&self, request: &[u8]) -> Option<Bytes> {
        let &[is_ample] = Topic::Health.payload(request)? else {
            return None;
        };
        let overview = self.ask_board().await.ok()?;
        let reader = Reader {
            me: &Board::own(&overview),
            labels: None,
        };
        let system = self
            .system_problems(&overview)
            .into_iter()
            .map(Problem::from);
        let all = system.chain(
            self.service
                .failover()
                .problem_of_holder()
                .map(Problem::from),
        );
        let problems = Vec::from_iter(all.map(|it| Relayed::from(it.describe(reader))));
        let mut state = self.state();
        if is_ample == 1 {
            (state.room.is_low, state.room.is_full) = (false, false);
        }
        let own = Observations {
            is_low: state.room.is_low,
            is_full: state.room.is_full,
            token_uses: state.token_uses.clone(),
            key_uses: state.key_uses.export(self.service.now().time),
            texts: [],
            problems,
            has_unused_disk: self.has_unused_disk(),
            has_missed_time: state.has_missed_time,
            refused_reads: Some(self.service.publication().refused()),
        };
        Some(serde_json::to_vec(&own).ok()?.into())
    }

    /// Renews the facts that are old, unless that takes long.
    pub(super) async fn survey(&self, overview: &Overview) {
        let online = Vec::from_iter(overview.members.iter().map(|it| it.alive));
        let (now, age_max) = (self.service.now().time, AGE_MAX * online.len() as u32);
        let is_recent = |it: &(_, Vec<bool>)| now.since(it.0) < age_max && it.1 == online;
        let is_due = !self.state().surveyed.as_ref().is_some_and(is_recent);
        let boards = async {
            if is_due {
                self.state().surveyed = Some((now, online));
                race(self.ask_boards(overview), self.service.sleep(TIME_MAX)).await;
            }
        };
        let histories = self.service.histories();
        tokio::join!(boards, histories.refresh(), self.list_visitors(overview));
    }

    async fn measure_room(&self, overview: &Overview) {
        if let Ok(files) = self.service.objects().replicas().await {
            let mut stores = overview
                .members
                .iter()
                .filter(|it| it.standing.is_storage_member());
            self.state().room.update(files, stores.all(|it| it.alive));
        }
    }

    async fn ask_boards(&self, overview: &Overview) {
        let was_low = self.state().room.is_low;
        self.measure_room(overview).await;
        let room = self.state().room.clone();
        let is_short = !room.is_ample && room.bytes().is_some();
        let is_small = overview.members.len() <= SMALL_RING_MAX;
        let is_current =
            |id: &Id| is_small && overview.members.iter().any(|it| it.id == *id && it.alive);
        self.state().peers.retain(|id, _| is_current(id));
        let has_refusal = self.state().key_uses.has_refusal();
        let has_credential = || has_refusal || self.service.program_alerts().has_expiring_token();
        if !(is_small || was_low || is_short || has_credential()) {
            return;
        }
        let others = online_others(overview);
        for dest in Vec::from_iter(others.map(|it| it.id).take(BOARDS_MAX)) {
            let request = Topic::Health.request(&[room.is_ample.into()]).into();
            if let Some(answer) = self.service.board.relay(dest, request).await
                && let Ok(theirs) = serde_json::from_slice::<Observations>(&answer)
            {
                self.merge_key_outcomes(&theirs.key_uses);
                let mut state = self.state();
                state.has_missed_time |= theirs.has_missed_time;
                state.room.is_low |= theirs.is_low;
                state.room.is_full |= theirs.is_full;
                for (id, is_refused) in &theirs.token_uses {
                    *state.token_uses.entry(id.clone()).or_default() |= is_refused;
                }
                state.peers.insert(dest, theirs);
            }
        }
    }
}
