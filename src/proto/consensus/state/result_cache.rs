//! The cached results of calls that boards may still retry. A call that is committed twice is
//! applied once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;

use roundel_base::strong::request::{Answer, Call};

/// The calls of one board that may be in progress. Beyond that, the oldest count as acknowledged.
const CALLS_MAX: u64 = 1_024;

/// The deduplication state of a calling board.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Caller {
    /// The board's boot count.
    pub(super) boot: u64,
    /// The board has received all results up to this call number.
    pub(super) acked: u64,
}

/// The cached results for each board.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ResultCache {
    pub(super) callers: BTreeMap<Id, Caller>,
    pub(super) cached: BTreeMap<(Id, u64), Answer>,
}

impl ResultCache {
    /// Returns whether the call must be applied, and the numbers of the calls whose results were
    /// evicted.
    pub(super) fn admit(&mut self, call: &Call) -> (bool, Vec<u64>) {
        let caller = self.callers.entry(call.board).or_default();
        if call.start < caller.boot {
            return (false, Vec::new());
        }
        let acked = call.heard.max(call.number.saturating_sub(CALLS_MAX));
        let mut until = acked;
        if call.start > caller.boot {
            (caller.boot, caller.acked) = (call.start, 0);
            until = u64::MAX;
        }
        caller.acked = caller.acked.max(acked);
        let evicted = self.cached.range((call.board, 0)..=(call.board, until));
        let evicted: Vec<_> = evicted.map(|((_, number), _)| *number).collect();
        for number in &evicted {
            self.cached.remove(&(call.board, *number));
        }
        let is_known = self.cached.contains_key(&(call.board, call.number));
        (!is_known && call.number > caller.acked, evicted)
    }
}
