//! Notifications: tells the owner when a problem of `status` begins and when it ends.
//!
//! Nothing here needs a quorum, the store or the wall clock, because those fail when it matters.
//!
//! | Module | Purpose |
//! |---|---|
//! | `definition` | targets and expected writes, as they are stored in the program |
//! | `format` | the request for each service, and the meaning of its response |
//! | `problem` | collects the problems of one board for a phone |
//! | `outbox` | decides what one target is told, and when |
//! | `ledger` | the outboxes, as boards store, exchange and merge them |
//! | `round` | chooses the sender, collects the problems and delivers |
//! | `stale` | finds the buckets whose backup has stopped |
//! | `method` | the JSON-RPC methods |

mod definition;
mod format;
mod ledger;
pub mod method;
mod outbox;
mod problem;
mod round;
mod stale;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use roundel_base::sync::lock;
use roundel_script::BoxFuture;

use crate::health::Evented;
use crate::{Service, race};
use definition::{Definitions, Target};
use ledger::Ledger;

/// The place where a board keeps its ledger across restarts. Its errors are ignored.
pub trait LedgerStore: Send + Sync {
    /// Returns the bytes that were saved last, or none.
    fn load(&self) -> BoxFuture<'_, Vec<u8>>;
    /// Replaces the saved bytes.
    fn save(&self, bytes: Vec<u8>) -> BoxFuture<'_, ()>;
}

/// The targets that a board uses after it has lost its disk, and with it the program.
#[derive(Clone, Default)]
pub struct FallbackTargets(Arc<Mutex<Vec<Target>>>);

/// The state of notifications on one board.
#[derive(Default)]
pub(crate) struct NotifyState {
    ledger: Mutex<Ledger>,
    /// The watched buckets whose verdict may have changed since the sender last heard of it.
    written: Mutex<BTreeSet<String>>,
    /// Whether this board takes part in rounds.
    is_active: AtomicBool,
    is_sender: AtomicBool,
    /// Signals that the ledger may need saving.
    changed: tokio::sync::Notify,
}

/// The notifications of a service.
pub(crate) struct Notifier<'a> {
    service: &'a Service,
    state: &'a NotifyState,
}

impl<'a> Notifier<'a> {
    pub(crate) fn new(service: &'a Service, state: &'a NotifyState) -> Self {
        Notifier { service, state }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.state.ledger)
    }

    fn definitions(&self) -> Definitions {
        let settings = self.service.settings();
        Definitions {
            targets: settings.list(),
            expectations: settings.list(),
        }
    }

    /// Runs beside the rounds, so that a disk that hangs delays no alarm.
    async fn keep_saved(&self, store: &dyn LedgerStore) {
        let mut saved = self.ledger().version();
        loop {
            self.state.changed.notified().await;
            let ledger = self.ledger().clone();
            if std::mem::replace(&mut saved, ledger.version()) != saved {
                store
                    .save(serde_json::to_vec(&ledger).unwrap_or_default())
                    .await;
            }
        }
    }
}

/// Sends the notifications of a board. Sets no timer while the ring has none.
pub async fn run(service: Service, store: impl LedgerStore, fallback: FallbackTargets) {
    let (notifier, mut program) = (service.notifier(), service.env().program.clone());
    loop {
        while notifier.definitions().is_empty() && lock(&fallback.0).is_empty() {
            if program.changed().await.is_err() {
                return;
            }
        }
        let saved = serde_json::from_slice(&store.load().await);
        notifier.ledger().merge(saved.unwrap_or_default());
        notifier.state.is_active.store(true, Ordering::Relaxed);
        let beside = async {
            tokio::join!(notifier.watch_buckets(), notifier.keep_saved(&store));
        };
        Box::pin(race(notifier.run_rounds(&fallback), beside)).await;
        notifier.state.is_active.store(false, Ordering::Relaxed);
        *notifier.ledger() = Ledger::default();
    }
}

/// Returns the state of which UPnP's events are made.
pub async fn health(service: &Service) -> Option<Evented> {
    service.health().evented().await
}

/// The entry of the fuzz target: reads the texts as a URL, a response, a report and a ledger.
pub fn parse_all(line: &str, body: &str) {
    use format::{Event, Format};
    let headers = [
        ("retry-after".into(), line.into()),
        ("date".into(), body.into()),
    ]
    .into();
    let response = crate::program::device::Response {
        status: 429,
        headers,
        body: body.into(),
    };
    crate::backup::JobReport::parse(body.as_bytes());
    let mut ledger = Ledger::default();
    ledger.merge(serde_json::from_str(body).unwrap_or_default());
    for format in [Format::Ntfy, Format::Discord, Format::Telegram] {
        let _ = format.request(line, Event::Problem, body, Some(line));
        let _ = format
            .check(&response)
            .map_err(|it| ledger.outbox(line).note_failed(0, 1, it));
    }
}
