//! Keeps the answers to a session's last writes, so that a request that is sent again runs once.
//!
//! A client that got no answer cannot know whether its write was done. It sends the same request
//! again, with the same id, under a new number of its session. The repeated request gets the answer
//! of the first one, which may still be on its way. Another request under that id replaces the kept
//! answer. Strangers have no session, so their answers are not kept.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::OnceCell;

use super::Answered;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::rnd1::{Party, body_digest};

/// A session and the ids of a document's requests.
type Key = (Party, String);
/// A session and the digest of those ids: an id can be as long as its request.
type Digested = (Party, [u8; 32]);
/// The answer to a request, empty until it is there.
pub(super) type PendingAnswer = Arc<OnceCell<Answered>>;

/// The answers that are kept.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    kept: BTreeMap<Digested, Kept>,
    /// In the order they were first asked for.
    order: VecDeque<(Time, Digested)>,
}

#[derive(Debug)]
struct Kept {
    body: [u8; 32],
    since: Time,
    answer: PendingAnswer,
}

impl Retries {
    /// Returns the pending answer to a request: that of the first one when this is a repetition.
    pub(crate) fn answer(&mut self, now: Time, key: Key, body: [u8; 32]) -> PendingAnswer {
        let key = digested(&key);
        while let Some((since, oldest)) = self.order.front()
            && (now.since(*since) > limit::RETRY_TIME_MAX
                || self.order.len() >= limit::RETRIES_KEPT_MAX)
        {
            if self.kept.get(oldest).is_some_and(|it| it.since == *since) {
                self.kept.remove(oldest);
            }
            self.order.pop_front();
        }
        if let Some(kept) = self.kept.get(&key).filter(|kept| kept.body == body) {
            return kept.answer.clone();
        }
        let answer = PendingAnswer::default();
        let kept = Kept {
            body,
            since: now,
            answer: answer.clone(),
        };
        self.order.push_back((now, key));
        self.kept.insert(key, kept);
        answer
    }

    /// Forgets an answer that is too large to keep.
    pub(crate) fn forget(&mut self, key: &Key) {
        self.kept.remove(&digested(key));
    }
}

fn digested((session, ids): &Key) -> Digested {
    (*session, body_digest(ids.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn same(a: &PendingAnswer, b: &PendingAnswer) -> bool {
        Arc::ptr_eq(a, b)
    }

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn a_repetition_has_the_answer_of_the_first() {
        let mut retries = Retries::default();
        let key = |session| ([session; 32], "1".to_owned());
        let first = retries.answer(at(0), key(1), [1; 32]);
        assert!(same(&first, &retries.answer(at(5), key(1), [1; 32])));
        assert!(
            !same(&first, &retries.answer(at(5), key(2), [1; 32])),
            "another session"
        );
        assert!(
            !same(&first, &retries.answer(at(5), key(1), [2; 32])),
            "another request"
        );
        assert!(
            !same(&first, &retries.answer(at(5), key(1), [1; 32])),
            "after another one"
        );
    }

    #[test]
    fn what_is_kept_is_bounded_in_number_and_time() {
        let mut retries = Retries::default();
        for number in 0..2 * limit::RETRIES_KEPT_MAX {
            retries.answer(at(0), ([0; 32], number.to_string()), [0; 32]);
        }
        assert_eq!(retries.kept.len(), limit::RETRIES_KEPT_MAX);
        let late = at(1) + limit::RETRY_TIME_MAX;
        retries.answer(late, ([1; 32], String::new()), [0; 32]);
        assert_eq!((retries.kept.len(), retries.order.len()), (1, 1));
    }
}
