//! `split: "lock"`: a board claims an occasion in a strong key before it begins it.
//!
//! The key of a timer or trigger holds the mark of the occasion that was claimed last. Marks of a
//! timer rise with its definition and its firings.

use serde_json::json;

use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::{Key, Value};
use roundel_base::program::occasion::{Cause, Occasion};
use roundel_base::strong::PREFIX;
use roundel_base::strong::request::{Answer, Condition, Outcome, Revision, Step, Tie, Transaction};
use roundel_base::sync::lock;
use roundel_wire::jsonrpc::Code;

use crate::{Backend, Failure, Service};

/// The keys lie below this, by the timer's or trigger's name.
const FOLDER: &str = "script/";
/// Boards that see an event within the same span of so many milliseconds see the same event.
const EVENT_MS: u64 = 10_000;
/// Attempts to claim a key's change. One fails only when that of another board succeeds.
const ATTEMPTS_MAX: usize = 64;

/// An occasion that this board may begin.
pub(super) struct Claim(Key, Revision);

impl<B: Backend> Service<B> {
    /// Claims an occasion against all boards, on both sides of a split. None: another has it.
    pub(super) async fn claim(&self, occasion: &Occasion) -> Result<Option<Claim>, Failure> {
        let key = Key::new(&format!("{PREFIX}{FOLDER}{}", occasion.name))
            .map_err(|error| Failure::params(error.to_string()))?;
        let mark = json!(mark(occasion, self.now().wall.0)).to_string();
        // Other boards claim other keys of the same trigger, in the same strong key.
        for _ in 0..ATTEMPTS_MAX {
            let stands = match self.step(None, Step::Get(key.clone())).await? {
                Some((Outcome::Found(found), _)) => found,
                _ => None,
            };
            if let Some((last, revision)) = &stands {
                let seen = lock(&self.desk().claims).insert(occasion.name.clone(), *revision);
                let is_stale = seen == Some(*revision);
                if !is_free(occasion, mark.as_bytes(), last.bytes(), is_stale) {
                    return Ok(None);
                }
            }
            let unchanged = Condition::Version(key.clone(), stands.map(|(_, revision)| revision));
            let put = Step::Put(key.clone(), Value::Json(mark.clone().into()), Tie::Free);
            if let Some((_, revision)) = self.step(Some(unchanged), put).await? {
                return Ok(Some(Claim(key, revision)));
            }
            if occasion.cause.key().is_none() {
                return Ok(None);
            }
        }
        let reason = "other boards keep claiming other keys of this trigger";
        Err(Failure::new(Code::Unavailable, reason))
    }

    /// Leaves an occasion that this board cannot begin to the next one.
    pub(super) async fn withdraw(&self, Claim(key, revision): Claim) {
        let unchanged = Condition::Version(key.clone(), Some(revision));
        // Where this fails, the next board records why it does not begin.
        let _ = self.step(Some(unchanged), Step::Remove(key)).await;
    }

    /// Runs a step on a strong key. None: the condition is not met.
    async fn step(
        &self,
        condition: Option<Condition>,
        step: Step,
    ) -> Result<Option<(Outcome, Revision)>, Failure> {
        let call = Call::Strong(StrongCall::Transact(Transaction {
            conditions: condition.into_iter().collect(),
            then: vec![step],
            otherwise: Vec::new(),
        }));
        match self.board.call(call).await? {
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

fn mark(occasion: &Occasion, wall_ms: u64) -> String {
    let defined = occasion.version;
    match &occasion.cause {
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

/// Whether an occasion may be claimed after the mark `last`. `is_stale`: that stood there at this
/// board's attempt before, too.
fn is_free(occasion: &Occasion, mark: &[u8], last: &[u8], is_stale: bool) -> bool {
    match occasion.cause {
        _ if mark == last => occasion.again,
        // After a power cut of all boards firings are counted anew, by a clock that may say 1970.
        Cause::Timer { .. } => mark > last || is_stale,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::id::Id;
    use roundel_base::version::{Stamp, Version};

    fn firing(defined: u64, number: u64) -> Occasion {
        Occasion {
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
    fn a_firing_is_claimed_once_and_no_old_mark_silences_a_timer() {
        let last = mark(&firing(15, 500), 0);
        let free = |it: Occasion, is_stale| {
            is_free(&it, mark(&it, 0).as_bytes(), last.as_bytes(), is_stale)
        };
        assert!(free(firing(15, 501), false));
        assert!(!free(firing(15, 500), true), "it was begun");
        assert!(!free(firing(15, 499), false), "another board is ahead");
        assert!(free(firing(16, 1), false), "it was defined anew");
        assert!(free(firing(15, 2), true), "nobody else fires it");
        assert!(
            free(
                Occasion {
                    again: true,
                    ..firing(15, 500)
                },
                false
            ),
            "with retry"
        );
    }
}
