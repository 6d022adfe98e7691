//! The signals that stop a board: SIGTERM and SIGINT.

use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::{RunError, system};

/// Listeners for SIGTERM and SIGINT.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    received: bool,
}

impl Signals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// A system error if a handler cannot be installed.
    pub(super) fn new() -> Result<Signals, RunError> {
        let listen = |kind| signal(kind).map_err(system("cannot install signal handlers"));
        Ok(Signals {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            received: false,
        })
    }

    /// Waits for the next of either signal.
    pub(super) async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
        self.received = true;
    }

    /// Returns whether a signal has arrived, even if nothing was waiting for it.
    pub(super) async fn received(&mut self) -> bool {
        // The event loop polls for signals only when it is idle.
        let _ = tokio::time::timeout(Duration::from_millis(1), self.next()).await;
        self.received
    }
}
