//! Finds the S3 keys that programs try in vain.
//!
//! Only a request that proves the key's secret counts, so an unknown caller raises no problem. The
//! boards exchange the last outcome of each key, and keep the newest in memory. If all restart,
//! they forget it, which therefore resolves nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use roundel_base::time::Time;

use super::Health;
use super::guest::{BUCKETS_MAX, OPEN_KEY};
use crate::Service;
use roundel_base::health::Refusal;

/// A program that has not tried for this long is no longer used. Some run only weekly.
const AGE_MS_MAX: i64 = 8 * 86_400_000;
/// An outcome that comes back from another board seems younger by up to this.
const ECHO_MS_MAX: i64 = 2_000;

/// The last request with each key: whether it was refused, and when, in milliseconds. In memory
/// that counts from this board's start, and in a survey's answer from the time of the answer.
pub(super) type Outcomes = BTreeMap<String, (Option<Refusal>, i64)>;

/// The last request with each key at any board, as far as this one knows.
#[derive(Default)]
pub(super) struct Uses(Outcomes);

impl Uses {
    /// Returns the outcomes for another board.
    pub(super) fn export(&self, now: Time) -> Outcomes {
        let mut all = self.0.clone();
        all.values_mut().for_each(|it| it.1 -= ms(now));
        all
    }

    pub(super) fn has_refusal(&self) -> bool {
        self.0.values().any(|it| it.0.is_some())
    }

    /// Returns the names that begin with `prefix`.
    pub(super) fn names_below(&self, prefix: &str) -> Vec<String> {
        Vec::from_iter(self.0.keys().filter(|it| it.starts_with(prefix)).cloned())
    }

    /// Drops the outcomes of keys that do not exist, and the oldest of the key of open rings.
    fn trim(&mut self, service: &Service) {
        let mut open = self.names_below(OPEN_KEY);
        open.sort_by_key(|name| Reverse(self.0[name].1));
        open.truncate(BUCKETS_MAX);
        (self.0).retain(|key, _| open.contains(key) || service.s3_key(key).is_some());
    }

    fn last(&self, key: &str) -> Option<(Option<Refusal>, i64)> {
        self.0.get(key).copied()
    }
}

fn ms(time: Time) -> i64 {
    (time.0 / 1_000) as i64
}

impl Health<'_> {
    /// Records the outcome of a request that has proved the secret of an S3 key.
    pub(crate) fn note_key_outcome(&self, access_key: &str, refusal: Option<Refusal>) {
        let (uses, outcome) = (
            &mut self.state().key_uses,
            (refusal, ms(self.service.now().time)),
        );
        match uses.0.get_mut(access_key) {
            Some(last) => *last = outcome,
            None => {
                uses.0.insert(access_key.to_owned(), outcome);
                uses.trim(self.service);
            }
        }
    }

    /// Adds the outcomes of another board.
    pub(super) fn merge_key_outcomes(&self, theirs: &Outcomes) {
        let (uses, now) = (&mut self.state().key_uses, self.service.now().time);
        let known = &mut uses.0;
        for (key, (refusal, relative_ms)) in theirs {
            let time_ms = ms(now) + relative_ms.clamp(&(-2 * AGE_MS_MAX), &0);
            let margin_ms = |old: Option<Refusal>| if old == *refusal { ECHO_MS_MAX } else { 0 };
            if known
                .get(key)
                .is_none_or(|it| it.1 + margin_ms(it.0) < time_ms)
            {
                known.insert(key.clone(), (*refusal, time_ms));
            }
        }
        uses.trim(self.service);
    }

    /// Returns whether some board has had a request with a key since its start.
    pub(crate) fn is_key_tried(&self, access_key: &str) -> bool {
        self.state().key_uses.last(access_key).is_some()
    }

    /// Returns the reason why the last request with a key was refused, if that still holds.
    pub(crate) fn key_refusal(&self, access_key: &str) -> Option<Refusal> {
        let (refusal, time_ms) = self.state().key_uses.last(access_key)?;
        refusal
            .filter(|it| *it != Refusal::PrivateRing || self.service.is_private())
            .filter(|_| ms(self.service.now().time) - time_ms < AGE_MS_MAX)
    }
}
