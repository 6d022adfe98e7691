//! Tells triggers of the keys that a call has changed.

use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Answer, Outcome, Step};
use roundel_base::version::Version;

use crate::{Backend, Service};

/// A key that a call has changed.
struct Changed<'a> {
    key: &'a Key,
    version: Version,
    /// None: the key was removed.
    value: Option<&'a Value>,
}

impl<B: Backend> Service<B> {
    /// Triggers wait for keys.
    pub(crate) fn has_triggers(&self) -> bool {
        self.book().is_some_and(|book| !book.prefixes.is_empty())
    }

    /// Tells triggers of the keys that a call has changed, before it is answered.
    pub(crate) async fn tell_triggers(&self, call: &Call, reply: &Reply, hops: u8) {
        let Some(book) = self.book().filter(|book| !book.prefixes.is_empty()) else {
            return;
        };
        for change in changed(call, reply) {
            let Changed {
                key,
                version,
                value,
            } = change;
            let call = match value {
                _ if !book.wants(key.as_str()) => continue,
                Some(value) if book.wants_values(key.as_str()) => Call::Wrote {
                    key: key.clone(),
                    version,
                    value: detached(value),
                    hops,
                },
                _ => Call::Touched {
                    key: key.clone(),
                    version,
                    removed: value.is_none(),
                    hops,
                },
            };
            // The write stands, whoever hears of it.
            let _ = self.board.call(call).await;
        }
    }
}

/// A copy of a value that does not keep the buffer of its request alive while it is queued.
fn detached(value: &Value) -> Value {
    let bytes = value.bytes().to_vec().into();
    match value {
        Value::Json(_) => Value::Json(bytes),
        Value::Binary(_) => Value::Binary(bytes),
    }
}

fn of_step(step: &Step, version: Version, existed: bool) -> Option<Changed<'_>> {
    let (key, value) = match step {
        Step::Put(key, value, _) => (key, Some(value)),
        Step::Remove(key) if existed => (key, None),
        Step::Remove(_) | Step::Get(_) => return None,
    };
    Some(Changed {
        key,
        version,
        value,
    })
}

/// The keys that a call has changed.
fn changed<'a>(call: &'a Call, reply: &Reply) -> Vec<Changed<'a>> {
    match (call, reply) {
        (
            call,
            &Reply::Written {
                version, existed, ..
            },
        ) => {
            let one = |key, value| {
                Some(Changed {
                    key,
                    version,
                    value,
                })
            };
            Vec::from_iter(match call {
                Call::Put { key, value, .. } => one(key, Some(value)),
                Call::Remove { key, .. } if existed => one(key, None),
                Call::Strong(StrongCall::Write { step, .. }) => of_step(step, version, existed),
                _ => None,
            })
        }
        (
            Call::Strong(StrongCall::Transact(transaction)),
            Reply::Strong(StrongReply::Done {
                answer:
                    Answer::Done {
                        revision,
                        unmet,
                        results,
                    },
                ..
            }),
        ) => {
            let steps = match unmet {
                None => &transaction.then,
                Some(_) => &transaction.otherwise,
            };
            let mut all: Vec<Changed<'a>> = Vec::new();
            for (step, result) in steps.iter().zip(results) {
                let existed = *result == Outcome::Removed(true);
                if let Some(change) = of_step(step, Version::from(*revision), existed) {
                    // Steps on one key share a version, and only the last one is ever visible.
                    all.retain(|earlier| earlier.key != change.key);
                    all.push(change);
                }
            }
            all
        }
        _ => Vec::new(),
    }
}
