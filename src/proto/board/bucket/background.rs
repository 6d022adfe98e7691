//! Background operations, which no client requested. They restamp an item (`restamp`) or look up a
//! misplaced item in the ring (`stray`), or remove an expired record of a multipart upload or an
//! expired value (`expiry`).
//!
//! Each is attempted once. After a failure, the next handoff pass that finds the item starts
//! another.

use super::delegate::INTERNAL;
use super::*;
use roundel_base::store::Batch;

/// Maximum number of concurrent background operations, low enough not to slow down clients.
const BACKGROUND_MAX: usize = 32;
/// Maximum number of expired records that wait. The next freeing cycle finds the others again.
const EXPIRED_MAX: usize = 4_096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BackgroundKind {
    Restamp,
    Stray,
    ExpiredUpload,
    ExpiredValue,
}

#[derive(Debug)]
struct BackgroundOp {
    kind: BackgroundKind,
    key: Key,
    version: Version,
}

/// Background operations in progress.
#[derive(Debug, Default)]
pub(super) struct Background {
    running: BTreeMap<CallId, BackgroundOp>,
    /// Keys whose items are being loaded for restamping.
    pub(super) loading: BTreeSet<Key>,
    /// Expired records that wait to be removed.
    expired: Vec<(Key, Version)>,
    /// A stray was dropped since the last handoff request.
    dropped: bool,
}

impl Background {
    pub(super) fn is_full(&self) -> bool {
        self.running.len() + self.loading.len() >= BACKGROUND_MAX
    }

    pub(super) fn has_key(&self, key: &Key) -> bool {
        self.loading.contains(key) || self.running.values().any(|task| task.key == *key)
    }
}

impl Bucket {
    pub(super) fn start_background(
        &mut self,
        cx: &mut Context,
        kind: BackgroundKind,
        operation: OperationKind,
        key: Key,
        version: Version,
    ) {
        let call = CallId(INTERNAL | cx.out.next_id());
        let task = BackgroundOp {
            kind,
            key: key.clone(),
            version,
        };
        self.operations.background.running.insert(call, task);
        self.launch(cx, call, operation, key, Consistency::Quorum);
    }

    /// Queues the removal of expired records.
    pub(in crate::board) fn expire(&mut self, records: Vec<(Key, Version)>) {
        let expired = &mut self.operations.background.expired;
        expired.extend(records);
        expired.truncate(EXPIRED_MAX);
    }

    /// Starts queued removals, and handles the replies to background operations, which it takes out
    /// of the outbox.
    pub(in crate::board) fn finish_background(&mut self, cx: &mut Context) {
        while !self.operations.background.is_full()
            && let Some((key, version)) = self.operations.background.expired.pop()
        {
            self.start_background(
                cx,
                BackgroundKind::ExpiredUpload,
                OperationKind::Remove,
                key,
                version,
            );
        }
        self.finish_flushes(cx);
        let running = &mut self.operations.background.running;
        if running.is_empty() {
            return;
        }
        for (call, result) in cx.out.take_answers(|call| running.contains_key(&call)) {
            if let Some(task) = self.operations.background.running.remove(&call) {
                self.on_background_done(cx, task, result);
            }
        }
    }

    fn on_background_done(
        &mut self,
        cx: &mut Context,
        task: BackgroundOp,
        result: Result<Reply, CallError>,
    ) {
        let BackgroundOp { kind, key, version } = task;
        if kind == BackgroundKind::ExpiredValue {
            return self.on_expired(cx, key, version, result);
        }
        let point = key.point();
        let me = cx.me;
        let is_replica = |view: &crate::placement::View| view.copy_sets(&point).all().contains(&me);
        let should_drop = match (kind, result) {
            (_, Ok(Reply::Value { coverage, .. })) if coverage.degraded => false,
            (BackgroundKind::Restamp, Ok(_)) => {
                cx.counters.count("stamps_renewed");
                // On a replica, the write has already dropped the old version.
                !cx.view().is_some_and(|view| is_replica(&view))
            }
            (
                BackgroundKind::Stray,
                Ok(Reply::Value {
                    version: stored, ..
                }),
            ) => stored >= version,
            (BackgroundKind::Stray, Err(CallError::NotFound)) => !cx.is_unseen_by_ring(&version),
            _ => false,
        };
        if should_drop {
            let batch = Batch::deferred(vec![Change::Drop { key, version }]);
            cx.store(batch, StorePurpose::Collected);
        }
        if kind == BackgroundKind::Stray && should_drop {
            cx.counters.count("strays_dropped");
            self.operations.background.dropped = true;
        }
        let background = &mut self.operations.background;
        if background.running.is_empty() && std::mem::take(&mut background.dropped) {
            // The next pass finds further strays, and recounts the items held for other boards.
            cx.notify(Notice::HandoffWanted);
        }
    }
}
