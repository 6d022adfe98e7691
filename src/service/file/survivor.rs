//! Reads files from a board that is the only one left of its ring.
//!
//! Such a board serves every file that it has. But unless it has the mandate (`proto/board/pair`),
//! the others may still accept writes, so its listings and its "not found" may omit a file. A sync
//! program would then delete its own copy. Only clients that ask for those answers get them.
//!
//! The same holds for the boards that are left of a larger ring which has lost two.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use roundel_base::call::{Call, CallError, Coverage, PageRequest, Reply};
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::object::key;
use roundel_base::pair::PairState;

use super::ServiceRing;

/// A call waits this often, and this long each time, for one board of two to take over.
const DECISION_POLLS: (u32, Duration) = (100, Duration::from_millis(200));

/// A read is repeated for this long while replicas catch up. A board that has started waits two
/// seconds for the members that stay offline.
const CATCH_UP_TIME: Duration = Duration::from_secs(3);

/// A scan that takes this long has waited in vain for a board that counts as online.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// What a reader accepts from this board alone when too few others answer.
#[derive(Clone, Debug, Default)]
pub enum Fallback {
    #[default]
    Nothing,
    /// A record that this board has.
    Found,
    /// Also listings and "not found". If one was used, the cell has the time up to which this board
    /// has every write, in milliseconds since 1970.
    Degraded(Arc<OnceLock<u64>>),
}

impl Fallback {
    /// Returns the choice for a download. Old versions are found by listings, and no sync program
    /// reads them.
    pub(crate) fn for_read(is_earlier: bool) -> Self {
        match is_earlier {
            true => Fallback::Degraded(Arc::default()),
            false => Fallback::Found,
        }
    }
}

fn is_short_of_boards(result: &Result<Reply, CallError>) -> bool {
    match result {
        Ok(reply) => matches!(reply, Reply::Page { degraded: true, .. }),
        Err(error) => error.is_unavailable(),
    }
}

/// Returns whether a read has failed although enough of its replicas are online.
fn may_be_catching_up(result: &Result<Reply, CallError>) -> bool {
    matches!(result, Err(CallError::Unavailable { acks, needed, absent, outcome: None, .. })
        if acks < needed && needed + absent.len() <= limit::COPIES_MAX)
}

impl ServiceRing {
    /// Executes a call of a procedure on files.
    pub(super) async fn call_or_fall_back(&self, call: Call) -> Result<Reply, CallError> {
        let fallback = &self.1;
        // Such a reader restores files, and must learn of those that it cannot get.
        if let (Call::Incomplete, Fallback::Degraded(_)) = (&call, fallback) {
            return Ok(Reply::Incomplete(Some(Box::default())));
        }
        let record = match (&call, fallback) {
            (Call::Get { key, .. }, Fallback::Found | Fallback::Degraded(_))
                if !key::is_block(key) =>
            {
                Some(key.clone())
            }
            _ => None,
        };
        let began = self.0.now().time;
        let deadline = began + CATCH_UP_TIME;
        let mut result = self.0.board.call(call.clone()).await;
        // A scan times out shortly before its board is found offline, when no fallback applies yet.
        if matches!(result, Ok(Reply::Page { degraded: true, .. }))
            && self.0.now().time.since(began) >= SILENCE_MIN
        {
            result = Box::pin(self.0.board.call(call.clone())).await;
        }
        // Every upload reads the settings of its bucket, and the file that it replaces.
        while may_be_catching_up(&result)
            && self.0.now().time < deadline
            && self.pair_state().await == Some(PairState::Ordinary)
        {
            self.0.sleep(DECISION_POLLS.1).await;
            result = Box::pin(self.0.board.call(call.clone())).await;
        }
        if is_short_of_boards(&result)
            && !matches!(
                call,
                Call::Claims { .. } | Call::Pair | Call::Replicas | Call::Incomplete
            )
        {
            result = Box::pin(self.repeat_when_decided(call))
                .await
                .unwrap_or(result);
        }
        match (&mut result, record, fallback) {
            (Ok(Reply::Page { degraded: true, .. }), _, Fallback::Degraded(_)) => {}
            (Err(error), Some(key), _) if error.is_unavailable() => {
                return Box::pin(self.read_alone(key, fallback))
                    .await
                    .unwrap_or(result);
            }
            _ => return result,
        }
        if let (Ok(Reply::Page { degraded, .. }), Fallback::Degraded(cell)) =
            (&mut result, fallback)
            && let Some(synced_ms) = self.survivor_ms().await
        {
            cell.get_or_init(|| synced_ms);
            *degraded = false;
        }
        result
    }

    /// Repeats a call that has failed because one board of two has just died or returned.
    async fn repeat_when_decided(&self, call: Call) -> Option<Result<Reply, CallError>> {
        let board = &self.0.board;
        for poll in 0..DECISION_POLLS.0 {
            match self.pair_state().await? {
                PairState::Deciding | PairState::Comparing => board.sleep(DECISION_POLLS.1).await,
                PairState::Ordinary | PairState::Waiting { .. } if poll == 0 => break,
                _ => return Some(board.call(call).await),
            }
        }
        None
    }

    async fn pair_state(&self) -> Option<PairState> {
        match Box::pin(self.0.board.call(Call::Pair)).await {
            Ok(Reply::Pair(state)) => Some(state),
            _ => None,
        }
    }

    async fn survivor_ms(&self) -> Option<u64> {
        match self.0.board.call(Call::Survivor).await {
            Ok(Reply::Survivor(synced_ms)) => synced_ms,
            _ => None,
        }
    }

    /// Reads a record from the boards that are left. Returns `None` if the reader must not get it.
    async fn read_alone(&self, key: Key, fallback: &Fallback) -> Option<Result<Reply, CallError>> {
        let synced_ms = self.survivor_ms().await?;
        let page = PageRequest {
            prefix: key.as_str().to_owned(),
            after: Some(key::before(key::BUCKETS)),
            limit: 1,
            ..PageRequest::default()
        };
        let find = async |call| match self.0.board.call(call).await {
            Ok(Reply::Page { mut items, .. }) => Some(items.pop().filter(|item| item.key == key)),
            _ => None,
        };
        let item = match find(Call::ListItems(page.clone())).await? {
            // In a larger ring, this board need not be a replica.
            None => find(Call::ScanItems(page)).await?,
            own => own,
        };
        if let Fallback::Degraded(cell) = fallback {
            cell.get_or_init(|| synced_ms);
        }
        match item {
            Some(item) => Some(Ok(Reply::Value {
                value: item.record.value?,
                version: item.record.version,
                coverage: Coverage::default(),
            })),
            None => matches!(fallback, Fallback::Degraded(_)).then_some(Err(CallError::NotFound)),
        }
    }
}
