//! `roundel lock`: runs a command while holding a ring-wide exclusive lock.

mod command;
mod lease;
mod period;
mod terminal;

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use self::command::Running;
use self::lease::{Acquisition, Lease};
use super::client::args::ClientArgs;
use super::failure::{Failure, Kind};
use super::output::out::note;
use super::span;

/// Arguments of `roundel lock`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
COMMAND runs while the lock is held, and this ends as it does. The lock is renewed meanwhile. If \
that cannot be done, COMMAND and all that it has started are ended before another can take the \
lock, with exit code 6. After a signal they are all ended too, before the lock is released.

COMMAND has the number of its lease in ROUNDEL_LEASE. A later holder has a higher one, and \
`roundel put --held $ROUNDEL_LEASE` writes nothing once it is over:

  roundel lock backup -- ./backup.sh
  roundel lock backup --once-per 1d -- ./backup.sh
  roundel lock backup --wait 5m --ttl 30s -- ./backup.sh")]
pub struct Args {
    /// The name of the lock.
    name: String,
    /// Without a word of this program the lock is free again after this (5s to 1h).
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = span::parse)]
    ttl: Duration,
    /// While another holds it, or no board answers, wait so long.
    #[arg(long, value_name = "TIME", value_parser = span::parse)]
    wait: Option<Duration>,
    /// Skip COMMAND, with exit code 0, if any device has run it in this period (2s to 30d).
    #[arg(long, value_name = "PERIOD", value_parser = period::parse)]
    once_per: Option<Duration>,
    /// What to run.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Acquires the lock, runs the command, and releases the lock.
///
/// # Errors
/// Fails if no board is found, a call fails or the command cannot run. If the command fails, the
/// failure carries its exit code.
pub async fn run(args: Args) -> Result<(), Failure> {
    let mut lease = match Lease::acquire(&args).await? {
        Acquisition::Held(lease) => lease,
        Acquisition::Skipped(reason) => {
            note(&reason);
            return Ok(());
        }
    };
    let status = match Running::start(&args.command, &lease).await {
        Ok(running) => running.hold(&mut lease).await,
        Err(failure) => {
            lease.cancel_period().await;
            Err(failure)
        }
    };
    lease.release().await;
    exit_as(status?)
}

fn exit_as(status: ExitStatus) -> Result<(), Failure> {
    let code = match (status.code(), status.signal()) {
        (Some(0), _) => return Ok(()),
        (Some(code), _) => code,
        // The shell convention for a process killed by a signal.
        (None, signal) => 128 + signal.unwrap_or(0),
    };
    Err(Failure::new(Kind::Command(code as u8), "", ""))
}
