//! A board's own errands: operations that no client asked for. They restamp an item (`restamp`) or
//! ask the ring for one that does not belong here (`stray`).
//!
//! Each is tried once. An errand that came to nothing is tried again with the next hand-over that
//! meets its item.

use super::delegate::INNER;
use super::*;
use roundel_base::store::Batch;

/// Errands at once: they are to disturb no client.
const ERRANDS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Renewal,
    Stray,
}

#[derive(Debug)]
struct Errand {
    kind: Kind,
    key: Key,
    version: Version,
}

/// Errands under way.
#[derive(Debug, Default)]
pub(super) struct Errands {
    running: BTreeMap<CallId, Errand>,
    /// Keys of items that are read here to be stamped anew.
    pub(super) loading: BTreeSet<Key>,
    /// A stray went since the last hand-over was asked for.
    dropped: bool,
}

impl Errands {
    pub(super) fn is_full(&self) -> bool {
        self.running.len() + self.loading.len() >= ERRANDS_MAX
    }

    pub(super) fn is_about(&self, key: &Key) -> bool {
        self.loading.contains(key) || self.running.values().any(|errand| errand.key == *key)
    }
}

impl Bucket {
    pub(super) fn run_errand(
        &mut self,
        cx: &mut Context,
        kind: Kind,
        goal: Goal,
        key: Key,
        version: Version,
    ) {
        let call = CallId(INNER | cx.out.draw());
        let errand = Errand {
            kind,
            key: key.clone(),
            version,
        };
        self.operations.errands.running.insert(call, errand);
        self.launch(cx, call, goal, key, Consistency::Quorum);
    }

    /// Takes the answers to this board's own operations.
    pub(in crate::board) fn end_errands(&mut self, cx: &mut Context) {
        let running = &mut self.operations.errands.running;
        if running.is_empty() {
            return;
        }
        let mut done = Vec::new();
        cx.out.answers.retain(|answer| {
            let errand = running.remove(&answer.call);
            let is_own = errand.is_some();
            done.extend(errand.map(|errand| (errand, answer.result.clone())));
            !is_own
        });
        for (errand, result) in done {
            self.errand_done(cx, errand, result);
        }
    }

    fn errand_done(&mut self, cx: &mut Context, errand: Errand, result: Result<Reply, CallError>) {
        let Errand { kind, key, version } = errand;
        let point = key.point();
        let me = cx.me;
        let is_copy = |view: &crate::placement::View| view.copy_sets(&point).all().contains(&me);
        let goes = match (kind, result) {
            (_, Ok(Reply::Value { coverage, .. })) if coverage.degraded => false,
            (Kind::Renewal, Ok(_)) => {
                cx.counters.count("stamps_renewed");
                // A copy has dropped it with the write.
                !cx.view().is_some_and(|view| is_copy(&view))
            }
            (Kind::Stray, Ok(Reply::Value { version: held, .. })) => held >= version,
            (Kind::Stray, Err(CallError::NotFound)) => !cx.is_news(&version),
            _ => false,
        };
        if goes {
            let batch = Batch {
                changes: vec![Change::Drop { key, version }],
                high_water: None,
                patient: true,
            };
            cx.store(batch, StorePurpose::Collected);
        }
        if kind == Kind::Stray && goes {
            cx.counters.count("strays_dropped");
            self.operations.errands.dropped = true;
        }
        let errands = &mut self.operations.errands;
        if errands.running.is_empty() && std::mem::take(&mut errands.dropped) {
            // The next ones follow, and what is held for others is counted anew.
            cx.notify(Notice::HandoverWanted);
        }
    }
}
