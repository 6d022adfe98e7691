//! The process in which a board runs. It outlives the board when the board has to restart.
//!
//! A store failure that requires a restart ends the board as a power cut would, but not the
//! process. So does a clone of the SD card, after which the board gets a new identity.
//! The sockets stay bound, so that no client is refused meanwhile and the next board has
//! the same port. A board run from a terminal therefore needs no supervisor.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;

use super::bind::{self, Bound};
use super::signal::Signals;
use super::{Node, RunError, system};
use roundel_config::Config;
use roundel_runtime::erasure;
use roundel_runtime::store::OpenError;
use roundel_runtime::udp::Udp;

/// A second restart within this time means that the disk is unusable.
const RESTART_INTERVAL_MIN: Duration = Duration::from_secs(60);

/// The settings that [`Config`] cannot hold, because its fields are fixed.
#[derive(Debug, Default)]
pub struct RunOptions {
    /// The file that receives the address at which local programs reach the board.
    pub address_file: Option<PathBuf>,
    /// Only the setting `pairing` has turned `Config::pairs` off, so the board asks to be accepted.
    pub needs_approval: bool,
    /// Root is erasing the board, and reports in this file. No board starts.
    pub erasure_report: Option<PathBuf>,
}

/// The state that survives a restart of the board.
#[derive(Default)]
pub(super) struct Process {
    /// The reason why the next start must not use the data directory.
    pub(super) failed_disk: Option<RunError>,
    pub(super) targets: roundel_service::notify::FallbackTargets,
    bound: Option<Bound>,
    pub(super) options: RunOptions,
    /// The board has yielded its identity to a clone, so the next start generates another.
    pub(super) has_yielded: bool,
    /// The board has stopped in order to be erased.
    pub(super) is_erasing: bool,
    /// A signal has arrived meanwhile, so the process exits once the board is erased.
    pub(super) is_stopping: bool,
    /// Whether the `ready` line was printed.
    pub(super) is_ready: bool,
}

impl Process {
    /// Returns the board's address, and its sockets registered with the current event loop. Binds
    /// them at the first start.
    ///
    /// # Errors
    /// [`RunError::Port`], or a system error.
    pub(super) fn sockets(
        &mut self,
        config: &Config,
    ) -> Result<(SocketAddr, Vec<TcpListener>, Udp), RunError> {
        let is_first = self.bound.is_none();
        let bound = match self.bound.take() {
            Some(bound) => bound,
            None => bind::bind(config)?,
        };
        let bound = self.bound.insert(bound);
        if let Some(path) = self.options.address_file.as_ref().filter(|_| is_first) {
            // Written in place, because the directory may be the supervisor's.
            let line = format!("{} {}\n", bound.endpoint.ip(), bound.endpoint.port());
            std::fs::write(path, line).map_err(system("cannot write the --address-file"))?;
        }
        let listeners = bound.listeners.iter().chain(&bound.page);
        let listeners: Result<_, _> = listeners
            .map(|it| TcpListener::from_std(it.try_clone()?))
            .collect();
        let unusable = "cannot use the board's sockets";
        let listeners = listeners.map_err(system(unusable))?;
        let udp = Udp::new(&bound.datagrams).map_err(system(unusable))?;
        Ok((bound.endpoint, listeners, udp))
    }

    async fn finish_erasure(&mut self, config: &Config) -> Result<(), RunError> {
        // A port that is in use must not keep the data from being erased.
        let listeners = self.sockets(config).map(|it| it.1).unwrap_or_default();
        match self.options.erasure_report.clone() {
            Some(path) => super::erasure::relay(path, listeners).await,
            None => super::erasure::finish(config, listeners, self.is_stopping).await,
        }
    }
}

/// Runs a board until it is stopped.
///
/// # Errors
/// [`RunError`].
pub fn run(config: Config) -> Result<(), RunError> {
    run_supervised(config, None)
}

/// Like [`run`], and writes the address at which local programs reach the board to `address_file`.
///
/// # Errors
/// [`RunError`].
pub fn run_supervised(config: Config, address_file: Option<PathBuf>) -> Result<(), RunError> {
    let options = RunOptions {
        address_file,
        ..RunOptions::default()
    };
    run_with(config, options)
}

/// Like [`run`], with further settings.
///
/// # Errors
/// [`RunError`].
pub fn run_with(mut config: Config, options: RunOptions) -> Result<(), RunError> {
    if config.tolerant {
        bind::replace_unusable(&mut config);
    }
    // No signal handler is installed yet, so a signal ends this wait at once.
    bind::wait_for_port(&config);
    let mut process = Process {
        options,
        ..Process::default()
    };
    let mut last = None::<Instant>;
    loop {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(4)
            .build()
            .map_err(system("cannot create the event loop"))?;
        if process.options.erasure_report.is_some() || erasure::is_pending(&config.data) {
            return runtime.block_on(process.finish_erasure(&config));
        }
        let had_disk = process.failed_disk.is_none();
        let result = runtime.block_on(async {
            let mut signals = Signals::new()?;
            match Node::start(config.clone(), &mut process, &mut signals).await {
                Err(RunError::Store(error))
                    if (error.needs_restart() || (is_lost_disk(&error) && had_disk))
                        && !signals.received().await =>
                {
                    Ok(Some(error))
                }
                Err(RunError::ClonedCard { .. }) => {
                    process.has_yielded = !signals.received().await;
                    Ok(None)
                }
                result => {
                    process.is_stopping = process.is_erasing && signals.received().await;
                    result.map(|()| None)
                }
            }
        });
        if std::mem::take(&mut process.is_erasing) {
            // This waits for the blocking tasks, so that none writes a file again.
            drop(runtime);
            continue;
        }
        // This drops every task of the board. The store's threads have been joined, and nothing
        // else is worth waiting for.
        runtime.shutdown_background();
        if process.has_yielded {
            // The next `ready` line shows the new name and id.
            process.is_ready = false;
            // After a reset they are those of the former ring. A clone reads them again.
            process.targets = Default::default();
            continue;
        }
        let Some(error) = result? else {
            return Ok(());
        };
        let has_lost_disk = is_lost_disk(&error);
        if !may_restart(&mut last, Instant::now()) && !has_lost_disk {
            return Err(RunError::WornOut(error));
        }
        tracing::warn!(%error, "restarting the board");
        process.failed_disk = has_lost_disk.then(|| error.into());
    }
}

fn is_lost_disk(error: &OpenError) -> bool {
    matches!(
        error,
        OpenError::DiskFailed { .. } | OpenError::ReadOnlyMedium(_)
    )
}

/// Records a restart at `now`, and returns whether the previous one was long enough ago.
fn may_restart(last: &mut Option<Instant>, now: Instant) -> bool {
    let before = last.replace(now);
    before.is_none_or(|at| now - at >= RESTART_INTERVAL_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_restart_within_a_minute_is_refused() {
        let (mut last, start) = (None, Instant::now());
        let second = Duration::from_secs(1);
        assert!(may_restart(&mut last, start));
        assert!(may_restart(&mut last, start + RESTART_INTERVAL_MIN));
        let soon = start + 2 * RESTART_INTERVAL_MIN - second;
        assert!(!may_restart(&mut last, soon));
    }
}
