//! Notifies triggers of the keys and files that a call has changed.

use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::{Key, Value};
use roundel_base::object::{self, Object, ObjectName};
use roundel_base::strong::etcd::{EtcdCall, EtcdResult, Op, OpResult, Txn};
use roundel_base::strong::request::{Answer, Outcome, Step};
use roundel_base::version::Version;

use crate::Service;

/// A key that a call has changed.
struct KeyChange<'a> {
    key: &'a Key,
    version: Version,
    /// `None` if the key was removed, or if a put has kept a value that the reply does not show.
    value: Option<&'a Value>,
    is_removed: bool,
}

impl<'a> KeyChange<'a> {
    /// Returns a put, or without a value a removal.
    fn new(key: &'a Key, version: Version, value: Option<&'a Value>) -> Self {
        KeyChange {
            key,
            version,
            value,
            is_removed: value.is_none(),
        }
    }
}

impl Service {
    /// Returns whether any trigger watches keys.
    pub fn has_triggers(&self) -> bool {
        self.catalog()
            .is_some_and(|catalog| !catalog.prefixes.is_empty())
    }

    /// Notifies triggers of the keys that a call has changed, before the response is sent.
    pub(crate) async fn notify_triggers(&self, call: &Call, reply: &Reply, hops: u8) {
        let Some(catalog) = self
            .catalog()
            .filter(|catalog| !catalog.prefixes.is_empty())
        else {
            return;
        };
        for change in changed_keys(call, reply) {
            let KeyChange {
                key,
                version,
                value,
                is_removed,
            } = change;
            let call = match value {
                _ if !catalog.is_watched(key.as_str()) => continue,
                Some(value) if catalog.needs_every_value(key.as_str()) => Call::Wrote {
                    key: key.clone(),
                    version,
                    value: value.detached(),
                    hops,
                },
                _ => Call::Touched {
                    key: key.clone(),
                    version,
                    removed: is_removed,
                    hops,
                },
            };
            // The write has succeeded even if the notification fails.
            let _ = self.board.call(call).await;
        }
    }

    /// Notifies the triggers of a bucket that a client has written a file, or removed it if
    /// `object` is `None`. Every front end calls this before it responds.
    pub async fn notify_object(
        &self,
        name: &ObjectName,
        object: Option<&Object>,
        version: Version,
    ) {
        self.notify_file_triggers(name, object.is_none(), version, 0)
            .await;
    }

    /// Like [`Service::notify_object`], for a change that `hops` script runs have led to.
    pub async fn notify_file_triggers(
        &self,
        name: &ObjectName,
        removed: bool,
        version: Version,
        hops: u8,
    ) {
        self.histories().note_write(name.bucket());
        self.notifier().note_change(name, removed);
        self.backups().note_change(name);
        if self.catalog().is_some_and(|it| it.is_file_watched(name)) {
            let touched = Call::Touched {
                key: object::key::object(name),
                version,
                removed,
                hops,
            };
            // The write has succeeded even if the notification fails.
            let _ = self.board.call(touched).await;
        }
    }
}

fn step_change(step: &Step, version: Version, existed: bool) -> Option<KeyChange<'_>> {
    match step {
        Step::Put(key, value, _) => Some(KeyChange::new(key, version, Some(value))),
        Step::Remove(key) if existed => Some(KeyChange::new(key, version, None)),
        Step::Remove(_) | Step::Get(_) => None,
    }
}

fn step_changes<'a>(
    steps: &'a [Step],
    results: &[Outcome],
    version: Version,
) -> Vec<KeyChange<'a>> {
    let mut all: Vec<KeyChange<'a>> = Vec::new();
    for (step, result) in steps.iter().zip(results) {
        let existed = *result == Outcome::Removed(true);
        if let Some(change) = step_change(step, version, existed) {
            // Steps on one key share a version, and only the last one is ever visible.
            all.retain(|earlier| earlier.key != change.key);
            all.push(change);
        }
    }
    all
}

/// Collects the puts that an etcd transaction has run. `results` continues with the transaction's
/// own. The board itself reports the keys that were removed, since the reply does not name them.
fn collect_puts<'a>(
    txn: &'a Txn,
    results: &mut std::slice::Iter<'a, OpResult>,
    version: Version,
    puts: &mut Vec<KeyChange<'a>>,
) {
    let ops = match results.next() {
        Some(OpResult::Txn { succeeded: true }) => &txn.success,
        _ => &txn.failure,
    };
    for op in ops {
        if let Op::Txn(nested) = op {
            collect_puts(nested, results, version, puts);
        } else if let (Op::Put(put), Some(OpResult::Put { prev })) = (op, results.next()) {
            puts.push(KeyChange {
                key: &put.key,
                version,
                value: (put.value.as_ref()).or(prev.as_ref().map(|prev| &prev.value)),
                is_removed: false,
            });
        }
    }
}

/// Returns the keys that a call has changed.
fn changed_keys<'a>(call: &'a Call, reply: &'a Reply) -> Vec<KeyChange<'a>> {
    match (call, reply) {
        (
            call,
            &Reply::Written {
                version, existed, ..
            },
        ) => Vec::from_iter(match call {
            Call::Put { key, value, .. } => Some(KeyChange::new(key, version, Some(value))),
            Call::Remove { key, .. } if existed => Some(KeyChange::new(key, version, None)),
            Call::Strong(StrongCall::Write { step, .. }) => step_change(step, version, existed),
            _ => None,
        }),
        (
            Call::Mutate { key, .. },
            Reply::Mutated {
                value,
                version,
                is_changed: true,
                ..
            },
        ) => vec![KeyChange::new(key, *version, value.as_ref())],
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
            step_changes(steps, results, Version::from(*revision))
        }
        (
            Call::Strong(StrongCall::Etcd(EtcdCall::Txn(txn))),
            Reply::Strong(StrongReply::Etcd(reply)),
        ) => {
            let mut puts = Vec::new();
            if let Ok(EtcdResult::Txn(results)) = &reply.result {
                collect_puts(txn, &mut results.iter(), reply.revision.into(), &mut puts);
            }
            puts
        }
        _ => Vec::new(),
    }
}
