//! Reads files from a board that is the only one left of its ring.
//!
//! Such a board serves every file that it has. But the others may only be cut off, and still accept
//! writes, so its listings and its "not found" may omit an acknowledged file. A sync program would
//! then delete its own copy. Only clients that ask for those answers get them.

use std::sync::{Arc, OnceLock};

use roundel_base::call::{Call, CallError, Coverage, PageRequest, Reply};
use roundel_base::integrity::{CheckCall, CheckReply};
use roundel_base::item::Key;
use roundel_base::object::key;

use super::ServiceRing;
use crate::Backend;

/// What a reader accepts from this board alone when too few others answer.
#[derive(Clone, Debug, Default)]
pub(crate) enum Fallback {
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

impl<B: Backend> ServiceRing<B> {
    /// Executes a call of a procedure on files.
    pub(super) async fn call_or_fall_back(&self, call: Call) -> Result<Reply, CallError> {
        let fallback = &self.1;
        let record = match (&call, fallback) {
            (Call::Get { key, .. }, Fallback::Found | Fallback::Degraded(_))
                if !key::is_block(key) =>
            {
                Some(key.clone())
            }
            _ => None,
        };
        let mut result = self.0.board.call(call).await;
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

    async fn survivor_ms(&self) -> Option<u64> {
        match self.0.board.call(Call::Check(CheckCall::Survivor)).await {
            Ok(Reply::Check(CheckReply::Survivor(synced_ms))) => synced_ms,
            _ => None,
        }
    }

    /// Reads a record from this board's store. Returns `None` if the reader must not get it.
    async fn read_alone(&self, key: Key, fallback: &Fallback) -> Option<Result<Reply, CallError>> {
        let synced_ms = self.survivor_ms().await?;
        let page = PageRequest {
            prefix: key.as_str().to_owned(),
            after: Some(key::before(key::BUCKETS)),
            limit: 1,
        };
        let Ok(Reply::Page { mut items, .. }) = self.0.board.call(Call::ListItems(page)).await
        else {
            return None;
        };
        if let Fallback::Degraded(cell) = fallback {
            cell.get_or_init(|| synced_ms);
        }
        match items.pop().filter(|item| item.key == key) {
            Some(item) => Some(Ok(Reply::Value {
                value: item.record.value?,
                version: item.record.version,
                coverage: Coverage::default(),
            })),
            None => matches!(fallback, Fallback::Degraded(_)).then_some(Err(CallError::NotFound)),
        }
    }
}
