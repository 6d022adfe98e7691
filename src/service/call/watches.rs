//! Multiplexes many clients' watches of strong keys onto a few calls to the leader.
//!
//! One change can wake every watch, and each reply can have 512 KiB. So only the first few watches
//! wait at the leader. All others wait here, and share one watch of all strong keys. When that
//! reports a key below their prefix, they fetch their changes, a few at a time.
//!
//! A watch registers before it fetches. So a change is either in what it fetches, or is reported by
//! the shared watch afterwards. The service starts no tasks: one of the waiting watches polls the
//! shared watch, and the next one continues when it leaves.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, SemaphorePermit};

use super::error::ExecuteError;
use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply};
use roundel_base::limit;
use roundel_base::strong::PREFIX;
use roundel_base::strong::request::Revision;
use roundel_base::sync::lock;
use roundel_script::BoxFuture;

use crate::Service;
use crate::quota::Overload;
use crate::race;

/// The timeout of each call of the shared watch. It outlives its last client by at most this.
const SHARED_WAIT: Duration = Duration::from_secs(10);
/// After the shared watch has failed, the watches fetch again after this delay.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A call that waits for a change.
#[derive(Clone)]
pub(crate) struct Watch {
    pub(crate) prefix: String,
    pub(crate) since: Revision,
    wait: Duration,
}

/// The watches that wait in the service.
#[derive(Default)]
pub(crate) struct Watches {
    registry: Mutex<Registry>,
    /// The call of the shared watch. It is stored here so that no client's timeout cancels it.
    shared: tokio::sync::Mutex<Option<BoxFuture<'static, Result<Reply, CallError>>>>,
}

#[derive(Default)]
struct Registry {
    last_number: u64,
    /// The prefix of each watch, and the signal for it to fetch.
    watches: BTreeMap<u64, (String, Arc<Notify>)>,
}

/// A watch is in the registry until this is dropped.
struct Registration<'a> {
    watches: &'a Watches,
    number: u64,
    changed: Arc<Notify>,
}

impl Watch {
    /// Returns the watch in a call, or `None` if the call does not wait for changes.
    pub(crate) fn of(call: &Call) -> Option<Self> {
        match call {
            Call::Strong(StrongCall::Watch {
                prefix,
                since: Some(since),
                after: None,
                wait,
            }) => Some(Watch {
                prefix: prefix.clone(),
                since: *since,
                wait: *wait,
            }),
            _ => None,
        }
    }
}

impl Watches {
    fn register(&self, prefix: &str) -> Registration<'_> {
        let mut registry = lock(&self.registry);
        registry.last_number += 1;
        let (number, changed) = (registry.last_number, Arc::new(Notify::new()));
        let entry = (prefix.to_owned(), changed.clone());
        registry.watches.insert(number, entry);
        Registration {
            watches: self,
            number,
            changed,
        }
    }

    /// Wakes the watches whose prefixes are affected, so that they fetch their changes.
    fn wake(&self, is_affected: impl Fn(&str) -> bool) {
        for (prefix, changed) in lock(&self.registry).watches.values() {
            if is_affected(prefix) {
                changed.notify_one();
            }
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        lock(&self.watches.registry).watches.remove(&self.number);
    }
}

impl Service {
    /// Waits for a change. Returns the board's reply, and the slot that its call has used.
    pub(super) async fn watch(
        &self,
        watch: Watch,
    ) -> Result<(Reply, Option<SemaphorePermit<'_>>), ExecuteError> {
        let fetch = |wait| self.board.call(call(&watch.prefix, watch.since, wait));
        let Some(ticket) = &self.ticket else {
            return Ok((fetch(watch.wait).await?, None));
        };
        let slots = self.quota().watch_slots(ticket.source());
        if let Ok(slot) = slots.waiting.try_acquire() {
            return Ok((fetch(watch.wait).await?, Some(slot)));
        }
        let registration = self.shared.watches.register(&watch.prefix);
        let mut deadline = pin!(self.sleep(watch.wait));
        let mut timed_out = false;
        loop {
            let slot = race(
                slots.fetching.acquire(),
                self.sleep(limit::OPERATION_TIME_MAX),
            );
            let slot = slot.await.ok_or(Overload::Work)?.ok();
            let reply = fetch(Duration::ZERO).await?;
            let revision = match &reply {
                Reply::Strong(StrongReply::Seen(page))
                    if !timed_out && !page.whole && page.items.is_empty() =>
                {
                    page.since
                }
                _ => return Ok((reply, slot)),
            };
            drop(slot);
            let changed = race(registration.changed.notified(), self.share_watch(revision));
            timed_out = race(changed, deadline.as_mut()).await.is_none();
        }
    }

    /// As [`Service::watch`], for the key whose name is the prefix. The leader knows only prefixes,
    /// so the wait continues after changes of keys with longer names.
    pub(super) async fn watch_key(
        &self,
        mut watch: Watch,
    ) -> Result<(Reply, Option<SemaphorePermit<'_>>), ExecuteError> {
        let now = || (self.env().entrance.now)().time;
        let until = now() + watch.wait;
        loop {
            let (reply, slot) = self.watch(watch.clone()).await?;
            let Reply::Strong(StrongReply::Seen(page)) = &reply else {
                return Ok((reply, slot));
            };
            let has_key = page.items.iter().any(|it| it.0.as_str() == watch.prefix);
            if page.whole || page.items.is_empty() || has_key || now() >= until {
                return Ok((reply, slot));
            }
            (watch.since, watch.wait) = (page.since, until.since(now()));
        }
    }

    /// Polls the shared watch when no other client does, and never returns. If there is no shared
    /// watch, it starts at `revision`.
    async fn share_watch(&self, revision: Revision) {
        let watches = &self.shared.watches;
        let begin = |since| -> BoxFuture<'static, _> {
            let board = self.board.clone();
            Box::pin(async move { board.call(call(PREFIX, since, SHARED_WAIT)).await })
        };
        let mut shared = watches.shared.lock().await;
        loop {
            let reply = shared.get_or_insert_with(|| {
                // Other watches may have fetched before `revision`.
                watches.wake(|_| true);
                begin(revision)
            });
            if let Ok(Reply::Strong(StrongReply::Seen(page))) = reply.await {
                *shared = Some(begin(page.since));
                watches.wake(|prefix| {
                    let mut keys = page.items.iter().map(|(key, ..)| key.as_str());
                    page.whole || keys.any(|key| key.starts_with(prefix))
                });
            } else {
                *shared = None;
                self.sleep(RETRY_DELAY).await;
            }
        }
    }
}

fn call(prefix: &str, since: Revision, wait: Duration) -> Call {
    Call::Strong(StrongCall::Watch {
        prefix: prefix.to_owned(),
        since: Some(since),
        after: None,
        wait,
    })
}
