//! Caches the responses to a session's recent writes, so that a retried request runs only once.
//!
//! A client that received no response cannot know whether its write succeeded. It sends the same
//! request again, with the same id and a new session sequence number. The retry gets the response
//! to the first request, which may still be pending. A different request with that id replaces the
//! cached response. Unauthenticated clients have no session, so their responses are not cached.
//!
//! If the first request was interrupted, or its response is too large to cache, the retry runs
//! again, unless it would count twice.
//!
//! The sequence number cannot identify a retry, because a repeated one may be a replay and must be
//! refused. Nor can the id alone: a client that always sends the same id would lose writes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::OnceCell;

use super::RpcResponse;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::rnd1::{Party, body_digest};

/// A session and the ids of a document's requests.
type Key = (Party, String);
/// A session and the digest of the ids, since an id can be as long as its request.
type DigestedKey = (Party, [u8; 32]);
/// The state of a request, which its retries share.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// Empty while the request is running.
    pub(super) response: OnceCell<RpcResponse>,
    /// Whether an attempt has begun to run.
    pub(super) has_started: AtomicBool,
}

type PendingAnswer = Arc<Attempts>;

/// The cache of responses.
#[derive(Debug, Default)]
pub(crate) struct RetryCache {
    cached: BTreeMap<DigestedKey, CachedAnswer>,
    /// The cache keys in insertion order, with their insertion times.
    order: VecDeque<(Time, DigestedKey)>,
}

#[derive(Debug)]
struct CachedAnswer {
    body: [u8; 32],
    since: Time,
    answer: PendingAnswer,
}

impl RetryCache {
    /// Returns the pending response to a request. For a retry it is that of the first request.
    pub(crate) fn answer(&mut self, now: Time, key: Key, body: [u8; 32]) -> PendingAnswer {
        let key = digested(&key);
        while let Some((since, oldest)) = self.order.front()
            && (now.since(*since) > limit::RETRY_TIME_MAX
                || self.order.len() >= limit::RETRIES_KEPT_MAX)
        {
            if self.cached.get(oldest).is_some_and(|it| it.since == *since) {
                self.cached.remove(oldest);
            }
            self.order.pop_front();
        }
        if let Some(cached) = self.cached.get(&key).filter(|cached| cached.body == body) {
            return cached.answer.clone();
        }
        let answer = PendingAnswer::default();
        let cached = CachedAnswer {
            body,
            since: now,
            answer: answer.clone(),
        };
        self.order.push_back((now, key));
        self.cached.insert(key, cached);
        answer
    }

    /// Drops a response that is too large to cache, but remembers that its request has run.
    pub(crate) fn drop_response(&mut self, key: &Key) {
        if let Some(cached) = self.cached.get_mut(&digested(key)) {
            cached.answer = Arc::new(Attempts {
                response: OnceCell::new(),
                has_started: true.into(),
            });
        }
    }
}

fn digested((session, ids): &Key) -> DigestedKey {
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
    fn retry_gets_the_response_of_the_first_request() {
        let mut retries = RetryCache::default();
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
    fn cache_is_bounded_in_size_and_age() {
        let mut retries = RetryCache::default();
        for number in 0..2 * limit::RETRIES_KEPT_MAX {
            retries.answer(at(0), ([0; 32], number.to_string()), [0; 32]);
        }
        assert_eq!(retries.cached.len(), limit::RETRIES_KEPT_MAX);
        let late = at(1) + limit::RETRY_TIME_MAX;
        retries.answer(late, ([1; 32], String::new()), [0; 32]);
        assert_eq!((retries.cached.len(), retries.order.len()), (1, 1));
    }
}
