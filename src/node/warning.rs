//! Raises the event `log_occurred` for logged warnings, for the routes and triggers that subscribe
//! to it.
//!
//! A subscriber may itself cause a warning. So at most one event is raised per second, and a few of
//! the warnings that arrive meanwhile are queued.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;

use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_service::Service;

/// The capacity of the queue. When it is full, the oldest line is dropped.
const WAITING_MAX: usize = 16;
/// The minimum interval between two events.
const PERIOD: Duration = Duration::from_secs(1);

static WAITING: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());
static QUEUED: Notify = Notify::const_new();

/// Queues a log line of level WARN or above.
pub fn note(line: String) {
    let mut waiting = lock(&WAITING);
    if waiting.len() >= WAITING_MAX {
        waiting.pop_front();
    }
    waiting.push_back(line);
    QUEUED.notify_one();
}

/// Raises an event for each queued warning, for as long as the board runs.
pub(super) async fn raise_events(service: Service, me: Id) {
    loop {
        let next = lock(&WAITING).pop_front();
        match next {
            None => QUEUED.notified().await,
            Some(line) => {
                if service.scripts().raise_log_event(&line, me).await {
                    tokio::time::sleep(PERIOD).await;
                }
            }
        }
    }
}
