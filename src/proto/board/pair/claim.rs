//! Locks need the strong keys, and those need both boards of two. Without a substitute, an office
//! program could not save to the drive while one board is dead, for example.
//!
//! The claims of conditional writes and the locks of WebDAV, while a mandated board serves the
//! files and the strong keys have no quorum. They are in memory, and end when the peer is back.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{Coverage, StrongCall, StrongReply};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Outcome, Revision, Step, Transaction, WatchPage,
};
use roundel_base::time::Time;

/// The most keys: all locks, and the claims of the writes that have failed within their lease.
const KEYS_MAX: usize = 4_096;

/// Strong own keys, each with its revision and the end of its lease.
#[derive(Debug, Default)]
pub(in crate::board) struct Claims {
    keys: BTreeMap<Key, (Value, Revision, Time)>,
    last_index: u64,
}

impl Claims {
    pub(super) fn clear(&mut self) {
        self.keys.clear();
    }

    /// Executes a transaction or a listing. Returns `None` for any other call.
    pub(in crate::board) fn handle(&mut self, now: Time, call: &StrongCall) -> Option<StrongReply> {
        self.keys.retain(|_, it| now < it.2);
        self.last_index += 1;
        // No revision of the voters has this epoch, so a claim of theirs never matches.
        let revision = Revision::new(u16::MAX, self.last_index);
        match call {
            StrongCall::Transact(transaction) => Some(StrongReply::Done {
                answer: self.transact(now, transaction, revision)?,
                coverage: Coverage::default(),
            }),
            StrongCall::Watch { prefix, .. } => {
                let keys = self
                    .keys
                    .iter()
                    .filter(|it| it.0.as_str().starts_with(prefix));
                let items = keys.map(|(key, it)| (key.clone(), Some(it.0.clone()), it.1));
                Some(StrongReply::Seen(WatchPage {
                    items: items.collect(),
                    ordinary: Vec::new(),
                    leased: BTreeMap::new(),
                    whole: true,
                    since: revision,
                    next: None,
                }))
            }
            _ => None,
        }
    }

    fn transact(&mut self, now: Time, it: &Transaction, revision: Revision) -> Option<Answer> {
        let unmet = it.conditions.iter().find_map(|condition| {
            let Condition::Version(key, expected) = condition else {
                return Some((condition.clone(), None));
            };
            let found = self.keys.get(key).map(|it| it.1);
            (found != *expected).then(|| (condition.clone(), found))
        });
        let mut results = Vec::new();
        for step in if unmet.is_none() {
            &it.then
        } else {
            &it.otherwise
        } {
            results.push(match step {
                Step::Put(..) if self.keys.len() >= KEYS_MAX => return Some(Answer::Full),
                Step::Put(key, value, LeaseBinding::Granted(ttl_s)) => {
                    let end = now + Duration::from_secs(u64::from(*ttl_s));
                    self.keys
                        .insert(key.clone(), (value.clone(), revision, end));
                    Outcome::Put
                }
                Step::Put(..) => return None,
                Step::Get(key) => Outcome::Found(self.keys.get(key).map(|it| (it.0.clone(), it.1))),
                Step::Remove(key) => Outcome::Removed(self.keys.remove(key).is_some()),
            });
        }
        Some(Answer::Done {
            revision,
            unmet,
            results,
        })
    }
}
