//! `roundel demo`: runs a ring of several boards on this machine and narrates what happens.
//!
//! The boards are child processes of this executable on `lo`, and discover each other over SSDP as
//! usual. Each has its own data directory under one temporary directory. The demo knows only what
//! any client could query: every line that it prints was observed from outside. If an expectation
//! is not met, it exits with code 1 and keeps the logs.

use std::time::Duration;

use super::failure::{Failure, Kind};
use super::output::out::Out;

mod board;
mod control_point;
mod narrator;
mod scenario;

use board::LocalRing;
use narrator::Narrator;

/// Boards that have not exited this long after SIGTERM are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `roundel demo`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The demo uses only the loopback interface and a temporary directory, which it removes afterwards. \
Press Ctrl-C to stop it.")]
pub struct Args {
    /// The number of boards, from 3 to 30.
    #[arg(long, value_name = "N", default_value_t = 3,
          value_parser = clap::value_parser!(u16).range(3..=30))]
    nodes: u16,
    /// Exit after the last step, with exit code 0 if every check passed.
    #[arg(long)]
    once: bool,
    /// Print each step as a line of JSON.
    #[arg(long)]
    pub(super) json: bool,
}

/// Runs the demo, then waits for Ctrl-C unless `--once` is given.
///
/// # Errors
/// Fails if a board does not start or an expectation is not met.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut ring = LocalRing::new()?;
    let result = {
        let mut narrator = Narrator::new(out, args.json);
        let boards = usize::from(args.nodes);
        tokio::select! {
            result = scenario::run(&mut ring, boards, &mut narrator, args.once) => result,
            interrupted = interrupt() => interrupted.and_then(|()| {
                narrator.event("interrupted", "stopping the boards", serde_json::json!({}))
            }),
        }
    };
    ring.stop(STOP_TIMEOUT).await;
    match result {
        // The output pipe was closed. No board is at fault, so the logs are not needed.
        Err(failure) if failure.kind() == Kind::Unread => {
            ring.remove();
            Err(failure)
        }
        Err(failure) => Err(Failure::new(
            failure.kind(),
            failure.what(),
            format!("the boards' logs are kept in {}", ring.dir().display()),
        )),
        Ok(()) => {
            ring.remove();
            Ok(())
        }
    }
}

/// Waits for Ctrl-C or SIGTERM.
async fn interrupt() -> Result<(), Failure> {
    use tokio::signal::unix::{SignalKind, signal};
    let failed = |error| Failure::failed(format!("cannot install signal handlers: {error}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    tokio::select! {
        pressed = tokio::signal::ctrl_c() => pressed.map_err(failed),
        _ = terminate.recv() => Ok(()),
    }
}
