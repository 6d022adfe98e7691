//! The main loop of a running board: it dispatches the driver's reports, discovery's notices and
//! signals, and then shuts the board down.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use roundel_base::call::{Call, Event};
use roundel_base::sync::write_lock;
use roundel_runtime::driver::Report;
use roundel_service::Service;

use super::process::Process;
use super::signal::Signals;
use super::{Node, RunError, SHUTDOWN_TIMEOUT};
use roundel_runtime::task::until;

/// After this time a board reports that it is ready, even without a ring or a fingerprint.
const READY_TIME_MAX: Duration = Duration::from_secs(3);

impl Node {
    /// Runs the node's main loop until the board has left or stops.
    pub(super) async fn serve(
        &mut self,
        process: &mut Process,
        signals: &mut Signals,
    ) -> Result<(), RunError> {
        let (mut stopping, mut waiting) = (false, true);
        let ready_deadline = tokio::time::sleep(READY_TIME_MAX);
        tokio::pin!(ready_deadline);
        let (mut belongs, mut keys) = (self.is_in_ring().await, self.handle.keys());
        let (service, mut front) = (self.service.clone(), self.handle.front());
        // A board that resumes alone has no event.
        self.elect();
        self.members
            .refresh(self.handle.clone(), self.service.clone());
        tokio::spawn(async move { service.scripts().raise_event("pre_activate", None, 0).await });
        let data = self.config.data.clone();
        let mut erasure = Box::pin(await_erasure(self.service.clone(), data));
        loop {
            if waiting && belongs && !self.is_fingerprint_pending().await {
                waiting = false;
                self.report_ready(process).await;
            }
            tokio::select! {
                () = &mut ready_deadline, if waiting => {
                    waiting = false;
                    self.report_ready(process).await;
                }
                report = self.reports.recv() => match report {
                    Some(Report::Event(Event::Departed)) if stopping => {
                        self.service.scripts().after_leaving().await;
                        return Ok(());
                    }
                    Some(report) => {
                        belongs |=
                            matches!(report, Report::Event(Event::Founded(_) | Event::Joined(_)));
                        if let Some(error) = self.handle_report(report) {
                            return Err(error);
                        }
                    }
                    None => return Ok(()),
                },
                () = until(self.election_at) => {
                    self.election_at = None;
                    self.elect();
                }
                () = &mut erasure => {
                    process.is_erasing = true;
                    return Ok(());
                }
                Ok(()) = keys.changed() => self.elect(),
                Ok(()) = front.changed() => self.elect(),
                Some(notice) = self.notices.recv() => self.handle_notice(notice),
                () = signals.next() => {
                    if stopping || !self.config.leaves() {
                        return Ok(());
                    }
                    stopping = true;
                    tracing::info!("leaving the ring; send the signal again to stop immediately");
                    let _ = sd_notify::notify(&[sd_notify::NotifyState::Stopping]);
                    let (service, handle) = (self.service.clone(), self.handle.clone());
                    let time_max = self.config.leave_timeout;
                    tokio::spawn(async move {
                        service.scripts().before_leaving().await;
                        handle.stop(time_max);
                    });
                }
            }
        }
    }

    pub(super) async fn shut_down(&mut self) {
        // A board that has left has nothing to hand over. One that does not reply stops anyway.
        let pause = self.handle.call(Call::Pause);
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, pause).await;
        if let Some(mdns) = &self.mdns {
            let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, mdns.stop()).await;
        }
        let discovery = write_lock(&self.discovery).take();
        if let Some(discovery) = discovery.and_then(Arc::into_inner) {
            let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, discovery.stop()).await;
        }
    }
}

/// Returns once the board is to stop and be erased.
async fn await_erasure(service: Service, data: PathBuf) {
    let begin = || roundel_runtime::erasure::begin(&data, Some(service.env().id));
    roundel_service::erasure::run(&service, &begin).await;
}
