//! Mode `partial`: delegation of operations on keys whose replicas are elsewhere.
//!
//! A replica of a key knows all other replicas and coordinates itself. Any other board looks the
//! key up and delegates the operation to the primary or, if that does not answer, to its first
//! successor that does. That board coordinates with its own view of the replicas. After a timeout,
//! or if the board turns out not to be a replica, the lookup is repeated until the operation's
//! deadline. The outcome of a delegated write without a reply is *unknown*.
//!
//! A board does not coordinate with a roster received from another board, because two coordinators
//! with rosters of different ages might have no replica in common.

use super::*;
use roundel_wire::peer::{OperationRequest, OperationResult, RingCall, RingReply};

/// Delay before another lookup if no coordinator was found.
const LOOKUP_RETRY_TIME: Duration = Duration::from_millis(100);

/// Operations that run here for other boards: the requesting board and its call number.
pub(super) type Delegated = BTreeMap<CallId, (Id, u64)>;

/// The bit that marks internal call ids: those of delegated and background operations.
pub(super) const INTERNAL: u64 = 1 << 63;

impl Bucket {
    /// Returns whether the operation runs here on behalf of another board.
    pub(super) fn is_delegated(&self, call: Option<CallId>) -> bool {
        call.is_some_and(|call| self.operations.delegated.contains_key(&call))
    }

    /// Starts the lookup of the operation's coordinator.
    pub(super) fn delegate(&mut self, cx: &mut Context, id: u64) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        operation.step = Step::Delegated { busy: true };
        let key = operation.key.clone();
        cx.notify(Notice::LookUp { operation: id, key });
    }

    pub(in crate::board) fn retry_lookup(&mut self, cx: &mut Context, id: u64) {
        if let Some(operation) = self.operations.running.get_mut(&id) {
            operation.step = Step::Delegated { busy: false };
            self.operations.arm(cx.now.time + LOOKUP_RETRY_TIME, id);
        }
    }

    /// Delegates the operation to the board that the lookup found.
    pub(in crate::board) fn on_primary_found(
        &mut self,
        cx: &mut Context,
        id: u64,
        primary: Option<Id>,
    ) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        if !matches!(operation.step, Step::Delegated { .. }) {
            return;
        }
        let Some(primary) = primary.filter(|primary| *primary != cx.me) else {
            // The pointers and the roster do not agree yet.
            return self.retry_lookup(cx, id);
        };
        let goal = match &operation.kind {
            OperationKind::Put(value, _) => wire::OperationKind::Put(value.clone()),
            OperationKind::Get => wire::OperationKind::Get,
            OperationKind::Remove => wire::OperationKind::Remove,
            // Restamping starts only where the replicas are known, and fails once they are not.
            OperationKind::Restamp(_)
            | OperationKind::Mutate(_)
            | OperationKind::WriteAt(_)
            | OperationKind::StrictRead
            | OperationKind::StrictWrite(_) => return self.fail(cx, id, 0, 0),
        };
        operation.exposed += 1;
        let request = OperationRequest {
            key: operation.key.clone(),
            goal,
            consistency: operation.consistency,
        };
        let body = RingCall::Operate(request);
        cx.call(&primary, body, CallPurpose::Delegate(id));
    }

    /// Handles the reply to a delegated operation, or its timeout.
    pub(in crate::board) fn on_delegated_reply(
        &mut self,
        cx: &mut Context,
        id: u64,
        reply: Option<RingReply>,
    ) {
        let Some(operation) = self.operations.running.get_mut(&id) else {
            return;
        };
        let Some(RingReply::Operated(remote_result)) = reply else {
            return self.retry_lookup(cx, id);
        };
        let result = match remote_result {
            OperationResult::Elsewhere => {
                operation.exposed -= 1;
                return self.retry_lookup(cx, id);
            }
            OperationResult::Written {
                node,
                version,
                existed,
                coverage,
            } => Ok(Reply::Written {
                node,
                version,
                existed,
                coverage,
            }),
            OperationResult::Value {
                value,
                version,
                coverage,
            } => Ok(Reply::Value {
                value,
                version,
                coverage,
            }),
            OperationResult::NotFound => Err(CallError::NotFound),
            OperationResult::Unavailable {
                reason,
                outcome,
                acks,
                needed,
                absent,
            } => {
                // An earlier coordinator may have started the write before it timed out.
                let earlier = outcome.is_some() && operation.exposed > 1;
                Err(CallError::Unavailable {
                    reason,
                    outcome: if earlier {
                        Some(WriteOutcome::Unknown)
                    } else {
                        outcome
                    },
                    acks: acks as usize,
                    needed: needed as usize,
                    absent,
                })
            }
        };
        self.end(cx, id, result);
    }

    /// Starts an operation that another board delegated. Returns the reply if it is known at once.
    pub(in crate::board) fn handle_delegated(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        request: OperationRequest,
    ) -> Option<OperationResult> {
        if !cx.is_partial() || cx.check_ring().is_err() || !cx.knows_replicas(&request.key) {
            return Some(OperationResult::Elsewhere);
        }
        let delegation = CallId(INTERNAL | cx.out.next_id());
        self.operations.delegated.insert(delegation, (from, call));
        let (key, consistency) = (request.key, request.consistency);
        let begun = match request.goal {
            wire::OperationKind::Put(value) => {
                self.put(cx, delegation, key, (value, None), consistency)
            }
            wire::OperationKind::Get => self.get(cx, delegation, key, consistency),
            wire::OperationKind::Remove => self.remove(cx, delegation, key, consistency),
        };
        match begun {
            Ok(_) => None,
            Err(error) => {
                self.operations.delegated.remove(&delegation);
                Some(to_wire_result(Err(error)))
            }
        }
    }

    /// Sends the results of delegated operations back to the requesting boards.
    pub(in crate::board) fn answer_delegated(&mut self, cx: &mut Context) {
        if self.operations.delegated.is_empty() {
            return;
        }
        let delegated = &mut self.operations.delegated;
        let mut done = Vec::new();
        cx.out.answers.retain(|answer| {
            let delegation = delegated.remove(&answer.call);
            done.extend(delegation.map(|delegation| (delegation, answer.result.clone())));
            delegation.is_none()
        });
        for ((to, call), result) in done {
            let body = RingReply::Operated(to_wire_result(result));
            cx.send(&to, &Message::RingReply { call, body });
        }
    }
}

fn to_wire_result(result: Result<Reply, CallError>) -> OperationResult {
    match result {
        Ok(Reply::Written {
            node,
            version,
            existed,
            coverage,
        }) => OperationResult::Written {
            node,
            version,
            existed,
            coverage,
        },
        Ok(Reply::Value {
            value,
            version,
            coverage,
        }) => OperationResult::Value {
            value,
            version,
            coverage,
        },
        Err(CallError::NotFound) => OperationResult::NotFound,
        Err(CallError::Unavailable {
            reason,
            outcome,
            acks,
            needed,
            absent,
        }) => OperationResult::Unavailable {
            reason,
            outcome,
            acks: acks as u32,
            needed: needed as u32,
            absent,
        },
        Ok(other) => unreachable!("an operation is not answered by {other:?}"),
        Err(error) => OperationResult::Unavailable {
            reason: error.to_string(),
            outcome: None,
            acks: 0,
            needed: 0,
            absent: vec![],
        },
    }
}
