//! Runs a timer or trigger at most once when the network is partitioned (`split: "lock"`).
//!
//! Before a board runs a firing, it claims it with a compare-and-swap on the rule's strong key.
//! That key holds the *mark* of the last claimed firing: a text that identifies the firing. A
//! timer's marks increase with its definition's version and its firing number.

use serde_json::json;

use super::Scripts;
use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::{Key, Value};
use roundel_base::program::firing::{Cause, Firing};
use roundel_base::strong::PREFIX;
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Outcome, Revision, Step, Transaction,
};
use roundel_base::sync::lock;
use roundel_wire::jsonrpc::Code;

use crate::Failure;

/// The prefix of the claim keys, which is followed by the rule's name.
const CLAIM_PREFIX: &str = "script/";
/// Events that boards observe within the same window of this many milliseconds count as one.
const EVENT_MS: u64 = 10_000;
/// The maximum attempts to claim a key's change. One fails only when another board's succeeds.
const ATTEMPTS_MAX: usize = 64;

/// The right of this board to run a firing: the claim key, and the revision that it wrote.
pub(super) struct Claim(Key, Revision);

impl Scripts<'_> {
    /// Claims a firing against all boards, on both sides of a partition. Returns `None` if another
    /// board has claimed it.
    pub(super) async fn claim(self, firing: &Firing) -> Result<Option<Claim>, Failure> {
        let key = Key::new(&format!("{PREFIX}{CLAIM_PREFIX}{}", firing.name))
            .map_err(|error| Failure::params(error.to_string()))?;
        let mark = json!(mark(firing, self.service.now().wall.0)).to_string();
        // Other boards claim other keys of the same trigger through the same strong key.
        for _ in 0..ATTEMPTS_MAX {
            let current = match self.run_step(None, Step::Get(key.clone())).await? {
                Some((Outcome::Found(found), _)) => found,
                _ => None,
            };
            if let Some((last, revision)) = &current {
                let previous = lock(&self.state.claims).insert(firing.name.clone(), *revision);
                let is_stale = previous == Some(*revision);
                if !is_claimable(firing, mark.as_bytes(), last.bytes(), is_stale) {
                    return Ok(None);
                }
            }
            let unchanged = Condition::Version(key.clone(), current.map(|(_, revision)| revision));
            let put = Step::Put(
                key.clone(),
                Value::Json(mark.clone().into()),
                LeaseBinding::Free,
            );
            if let Some((_, revision)) = self.run_step(Some(unchanged), put).await? {
                return Ok(Some(Claim(key, revision)));
            }
            if firing.cause.key().is_none() {
                return Ok(None);
            }
        }
        let reason = "other boards keep claiming other keys of this trigger";
        Err(Failure::new(Code::Unavailable, reason))
    }

    /// Releases the claim on a firing that this board cannot start, so that the next board can.
    pub(super) async fn release_claim(self, Claim(key, revision): Claim) {
        let unchanged = Condition::Version(key.clone(), Some(revision));
        // If this fails, the next board logs why it does not run.
        let _ = self.run_step(Some(unchanged), Step::Remove(key)).await;
    }

    /// Runs one step on a strong key. Returns `None` if the condition is not met.
    async fn run_step(
        self,
        condition: Option<Condition>,
        step: Step,
    ) -> Result<Option<(Outcome, Revision)>, Failure> {
        let call = Call::Strong(StrongCall::Transact(Transaction {
            conditions: condition.into_iter().collect(),
            then: vec![step],
            otherwise: Vec::new(),
        }));
        match self.service.board.call(call).await? {
            Reply::Strong(StrongReply::Done {
                answer:
                    Answer::Done {
                        mut results,
                        revision,
                        ..
                    },
                ..
            }) => Ok(results.pop().map(|result| (result, revision))),
            _ => Ok(None),
        }
    }
}

fn mark(firing: &Firing, wall_ms: u64) -> String {
    let defined = firing.version;
    match &firing.cause {
        Cause::Timer { number } => format!("{defined} {number:020}"),
        Cause::Written { key, version }
        | Cause::Removed { key, version }
        | Cause::Sweep { key, version }
        | Cause::Expired { key, version }
        | Cause::Changed { key, version, .. } => format!("{defined} {version} {key}"),
        Cause::Delay { .. } => defined.to_string(),
        Cause::Event { name, board, .. } => {
            let board = board.map(|id| id.to_string()).unwrap_or_default();
            format!("{defined} {name} {board} {}", wall_ms / EVENT_MS)
        }
    }
}

/// Returns whether a firing may be claimed after the mark `last`. `is_stale` means that this board
/// already found `last` at its previous attempt.
fn is_claimable(firing: &Firing, mark: &[u8], last: &[u8], is_stale: bool) -> bool {
    match firing.cause {
        _ if mark == last => firing.again,
        // After a power cut of all boards, firing numbers restart from a clock that may say 1970.
        Cause::Timer { .. } => mark > last || is_stale,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::id::Id;
    use roundel_base::version::{Stamp, Version};

    fn firing(defined: u64, number: u64) -> Firing {
        Firing {
            number: 1,
            name: "tick".into(),
            version: Version {
                stamp: Stamp(defined),
                node: Id::of(b"a"),
            },
            cause: Cause::Timer { number },
            hops: 0,
            again: false,
            late_ms: 0,
        }
    }

    #[test]
    fn firing_is_claimed_once_and_a_stale_mark_does_not_block_a_timer() {
        let last = mark(&firing(15, 500), 0);
        let free = |it: Firing, is_stale| {
            is_claimable(&it, mark(&it, 0).as_bytes(), last.as_bytes(), is_stale)
        };
        assert!(free(firing(15, 501), false));
        assert!(!free(firing(15, 500), true), "it was begun");
        assert!(!free(firing(15, 499), false), "another board is ahead");
        assert!(free(firing(16, 1), false), "it was defined anew");
        assert!(free(firing(15, 2), true), "nobody else fires it");
        assert!(
            free(
                Firing {
                    again: true,
                    ..firing(15, 500)
                },
                false
            ),
            "with retry"
        );
    }
}
