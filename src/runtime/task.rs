//! An optional deadline and an orderly stop, for the event loops of tasks.

use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// A handle to a running task.
pub struct Running {
    pub(crate) stop: oneshot::Sender<()>,
    pub(crate) task: JoinHandle<()>,
}

impl Running {
    /// Tells the task to stop, and waits until it has finished its last work.
    pub async fn stop(self) {
        let _ = self.stop.send(());
        let _ = self.task.await;
    }
}

/// Waits until `due`, or forever if it is `None`.
pub async fn until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}
