//! `roundel lock`: runs a command while it holds a lock that one board of the ring has at a time.

mod command;
mod lease;
mod terminal;

use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::ExitStatus;
use std::time::Duration;

use nix::sys::signal::Signal;
use tokio::signal::unix::{SignalKind, signal};

use self::command::Group;
use self::lease::Lease;
use super::args::ClientArgs;
use super::failure::{Failure, Kind};
use super::out::note;
use super::span;

/// A command that is told to end has so long, or half of what is left of its lease.
const END_TIME_MAX: Duration = Duration::from_secs(2);

/// Arguments of `roundel lock`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
COMMAND runs while the lock is held, and this ends as it does. The lock is renewed meanwhile. If \
that cannot be done, COMMAND and all that it has started are ended before another can take the \
lock, with exit code 6.

COMMAND has the number of its lease in ROUNDEL_LEASE. A later holder has a higher one, and \
`roundel put --held $ROUNDEL_LEASE` writes nothing once it is over:

  roundel lock backup -- ./backup.sh
  roundel lock backup --wait 5m --ttl 30s -- ./backup.sh")]
pub struct Args {
    /// The name of the lock.
    name: String,
    /// Without a word of this program the lock is free again after this (5s to 1h).
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = span::parse)]
    ttl: Duration,
    /// While another holds it, wait for it so long.
    #[arg(long, value_name = "TIME", value_parser = span::parse)]
    wait: Option<Duration>,
    /// What to run.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Takes the lock, runs the command, and gives the lock back.
///
/// # Errors
/// [`Failure`] of the target, the call or the command; of the command's own kind when that failed.
pub async fn run(args: Args) -> Result<(), Failure> {
    let mut lease = Lease::take(&args).await?;
    let status = hold(&mut lease, &args.command).await;
    lease.end().await;
    exit_as(status?)
}

/// Renews the lock until the command has ended, or ends it while the lock is still held.
async fn hold(lease: &mut Lease, command: &[String]) -> Result<ExitStatus, Failure> {
    // The command starts first, and so ignores the signals that `nohup` has this program ignore.
    let mut group = Group::start(command, lease.number).await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut kept = pin!(lease.keep());
    let status = loop {
        tokio::select! {
            status = group.wait() => break Ok(status?),
            _ = terminate.recv() => group.signal(Signal::SIGTERM),
            _ = interrupt.recv() => group.signal(Signal::SIGINT),
            _ = hangup.recv() => group.signal(Signal::SIGHUP),
            left = &mut kept => {
                note("the lock could not be renewed: the command is ended before another takes it");
                group.end(END_TIME_MAX.min(left / 2)).await?;
                break Err(lost());
            }
        }
    };
    group.release().await;
    status
}

fn lost() -> Failure {
    Failure::new(
        Kind::Unmet,
        "the lock was lost, and the command was ended",
        "`roundel status` says who decides on locks; run it again",
    )
}

fn exit_as(status: ExitStatus) -> Result<(), Failure> {
    let code = match (status.code(), status.signal()) {
        (Some(0), _) => return Ok(()),
        (Some(code), _) => code,
        // As shells do.
        (None, signal) => 128 + signal.unwrap_or(0),
    };
    Err(Failure::new(Kind::Command(code as u8), "", ""))
}
