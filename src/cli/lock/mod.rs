//! `roundel lock`: runs a command while holding a ring-wide exclusive lock.

mod command;
mod lease;
mod period;
mod terminal;

use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use serde_json::json;

use self::command::Running;
use self::lease::{Acquisition, Lease};
use super::client::args::ClientArgs;
use super::failure::{Failure, Kind};
use super::output::out::{Out, note};
use super::span;

/// Arguments of `roundel lock`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Acquires the lock, runs COMMAND, and exits with COMMAND's exit code. The lock is renewed while \
COMMAND runs. If renewal fails, COMMAND and all its child processes are terminated before anyone \
else can acquire the lock, and the exit code is 6. They are also terminated on a signal, before \
the lock is released.

COMMAND receives its lease number in ROUNDEL_LEASE. Each later holder gets a higher number, and \
`roundel put --held $ROUNDEL_LEASE` fails once the lease has ended.

--json applies to errors and to the report of a skipped run, not to COMMAND's output.

  roundel lock backup -- ./backup.sh
  roundel lock backup --once-per 1d -- ./backup.sh
  roundel lock backup --wait 5m --ttl 30s -- ./backup.sh")]
pub struct Args {
    /// The name of the lock.
    name: String,
    /// Release the lock after this long without a renewal, as after a crash (5s to 1h).
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = span::parse)]
    ttl: Duration,
    /// Wait up to this long if the lock is taken or no board responds.
    #[arg(long, value_name = "TIME", value_parser = span::parse)]
    wait: Option<Duration>,
    /// Skip COMMAND, with exit code 0, if any device has run it in this period (2s to 30d).
    #[arg(long, value_name = "PERIOD", value_parser = period::parse)]
    once_per: Option<Duration>,
    /// The command to run, with its arguments.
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
        Acquisition::Skipped(reason) if args.client.json => {
            let mut out = Out::stdout();
            writeln!(out, "{}", json!({"lock": args.name, "skipped": reason}))?;
            return Ok(out.flush()?);
        }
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
