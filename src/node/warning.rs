//! Warnings of the log, for routes and triggers that wait for them: the event `log_occurred`.
//!
//! A warning may be the work of whoever is told of it. So at most one is told a second, and a few
//! of those that come meanwhile wait.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;

use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_runtime::driver::Handle;
use roundel_service::Service;

/// Lines that wait; of more the oldest go.
const WAITING_MAX: usize = 16;
/// One is told in this time.
const PERIOD: Duration = Duration::from_secs(1);

static WAITING: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());
static NEWS: Notify = Notify::const_new();

/// The log has this line, at the level of warnings or above.
pub fn note(line: String) {
    let mut waiting = lock(&WAITING);
    if waiting.len() >= WAITING_MAX {
        waiting.pop_front();
    }
    waiting.push_back(line);
    NEWS.notify_one();
}

/// Tells whoever waits for warnings, as long as the board runs.
pub(super) async fn tell(service: Service<Handle>, me: Id) {
    loop {
        let next = lock(&WAITING).pop_front();
        match next {
            None => NEWS.notified().await,
            Some(line) => {
                if service.note_line(&line, me).await {
                    tokio::time::sleep(PERIOD).await;
                }
            }
        }
    }
}
