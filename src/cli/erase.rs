//! `roundel erase`: overwrites everything that a board stores, so that it can be given away.

use std::ffi::OsString;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::client::args::ClientArgs;
use crate::client::roster::short;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::file::walk::shown;
use crate::output::out::{Out, escaped, format_bytes, note};
use crate::output::progress::StatusLine;
use crate::remove::ask;
use roundel_node::erasure::{PARTIAL, REMOVED_EARLIER, Report};
use roundel_runtime::datadir::{DataDir, DataDirError};
use roundel_runtime::erasure::{self, Event, Outcome};
use roundel_runtime::{free_space, privilege};
use roundel_service::erasure::{ErasureView, Progress, Stage};

/// The verb of [`overwrite_free_space`].
pub(crate) const FREE_SPACE_VERB: &str = "overwrite-free-space";

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIME_MAX: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: u64 = 4_096;
/// A board that has not reported on its erasure for this long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Arguments of `roundel erase`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Overwrites the board's files, keys, old stores, logs, password, cluster key and identity. A member \
of a ring first hands its data to the other boards. After Ctrl-C a running board goes on. It then \
stays idle or switches itself off, and is a new board at its next start.

A board with an SD card image also overwrites the free space of its card and its disks, which can \
take a day. On any other, files that it removed earlier may still be recoverable. Disks that are \
not attached keep their data. If somebody may have copied the cluster key, also revoke the board.
Examples:
  roundel erase --node attic.local
  sudo roundel erase --data /var/lib/roundel")]
pub(crate) struct Args {
    /// Erase the data directory of a stopped board, instead of the board given by --node.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    /// With --yes, erase the board even if it may have the only replica of some data.
    #[arg(long)]
    discard: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// How an erasure has ended.
#[derive(Clone, Copy)]
enum End {
    /// On a disk that is not the board's own.
    Files(Outcome),
    /// On an SD card image, with the free space.
    Disks,
    /// An SD card image has stopped reporting.
    Unconfirmed,
}

/// Erases a running or a stopped board.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let end = match (&args.data, &args.client.node) {
        (Some(data), _) => erase_directory(data, &args)?,
        (None, Some(_)) => erase_board(&args).await?,
        (None, None) => {
            let next = "name it with --node, or with --data if it is stopped";
            return Err(Failure::usage("no board to erase was given", next));
        }
    };
    let is_done = matches!(end, End::Files(Outcome::Complete) | End::Disks);
    let text = match end {
        _ if args.client.json => &json!({"erased": is_done}).to_string(),
        End::Files(Outcome::Complete) => "the board is erased; at its next start it is a new board",
        End::Files(Outcome::Partial) => PARTIAL,
        End::Disks => "the board is erased; unplug it once it has switched itself off",
        End::Unconfirmed => {
            "the board is erasing itself; unplug it once it has switched itself off"
        }
    };
    if let End::Files(_) = end {
        note(REMOVED_EARLIER);
    }
    Ok(writeln!(out, "{text}")?)
}

fn confirm(args: &Args, board: &str, discards: bool) -> Result<(), Failure> {
    match args.yes {
        false => ask(&format!("Erase {board}? This cannot be undone.")),
        true if discards && !args.discard => Err(Failure::usage(
            format!("{board} may have the only replica of some data"),
            "nothing was erased; save what you need, and add --discard",
        )),
        true => Ok(()),
    }
}

fn not_erased(reason: &str) -> Failure {
    Failure::new(Kind::Failed, escaped(reason), "nothing was erased")
}

async fn erase_board(args: &Args) -> Result<End, Failure> {
    let mut board = target::connect(&args.client).await?;
    let erasure: ErasureView = board.fetch("get_erasure").await?;
    let plan = &erasure.plan;
    if let Some(reason) = &plan.refusal {
        return Err(not_erased(reason));
    }
    let name = escaped(&format!("{} ({})", erasure.name, short(&erasure.node)));
    note(&format!("the board {name} is about to be erased"));
    plan.warnings.iter().for_each(|it| note(&escaped(it)));
    confirm(args, &name, plan.discards)?;
    let params = json!({"node": erasure.node, "discard": plan.discards});
    board.call("erase_board", &params).await?;
    wait(&mut board, erasure.powers_off).await
}

/// Follows the erasure for as long as the board reports on it.
async fn wait(board: &mut Client, powers_off: bool) -> Result<End, Failure> {
    let (mut reported, mut is_erasing) = (Instant::now(), false);
    let mut line = StatusLine::default();
    while reported.elapsed() < SILENCE_MAX {
        let erasure: Result<ErasureView, _> = board.fetch("get_erasure").await;
        let progress = match erasure.map(|it| it.progress) {
            Ok(Stage::Failed(fault)) => return Err(not_erased(&fault)),
            Ok(Stage::Idle) => return Err(not_erased("the board has restarted")),
            Ok(Stage::Leaving) => Some((false, "handing the data over".to_owned())),
            Ok(Stage::Erasing) => Some((true, "stopping the board".to_owned())),
            Ok(Stage::Retiring) | Err(_) => match probe(board.address()).await {
                Some(Report { state, text }) => match state {
                    Progress::Running => Some((true, escaped(&text))),
                    Progress::Done if powers_off => return Ok(End::Disks),
                    Progress::Done => return Ok(End::Files(Outcome::Complete)),
                    Progress::Partial => return Ok(End::Files(Outcome::Partial)),
                    Progress::Blocked => {
                        return Err(Failure::new(Kind::Failed, escaped(&text), ""));
                    }
                },
                None => None,
            },
        };
        if let Some((has_begun, text)) = progress {
            (reported, is_erasing) = (Instant::now(), has_begun);
            line.show(&text);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if powers_off && is_erasing {
        return Ok(End::Unconfirmed);
    }
    Err(Failure::new(
        Kind::Failed,
        "the board has not confirmed that it is erased",
        "check its log, and start it if it has stopped; if it then still has its data, try again",
    ))
}

/// Returns the report in the response to a plain request, which needs no keys.
async fn probe(address: SocketAddr) -> Option<Report> {
    let mut response = String::new();
    let exchange = async {
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").await?;
        let mut stream = stream.take(RESPONSE_BYTES_MAX);
        stream.read_to_string(&mut response).await
    };
    // An error leaves the response without a report.
    let _ = tokio::time::timeout(PROBE_TIME_MAX, exchange).await;
    Report::from_response(&response)
}

fn erase_directory(data: &Path, args: &Args) -> Result<End, Failure> {
    let name = format!("the board in {}", shown(data));
    if !erasure::is_data_directory(data) {
        let what = format!("there is no board in {}", shown(data));
        let next = "give the directory that has identity.pk8; you may need sudo";
        return Err(Failure::new(Kind::NotFound, what, next));
    }
    let directory = DataDir::lock(data).map_err(|error| match error {
        DataDirError::InUse(_) => Failure::new(
            Kind::Failed,
            format!("{name} is running"),
            "erase it with --node instead of --data",
        ),
        error => not_erased(&error.to_string()),
    })?;
    if !erasure::is_pending(data) {
        let size = format_bytes(size_of(&directory.store_path(), DEPTH_MAX));
        note(&format!(
            "a stopped board hands nothing over; what no other board has is lost: up to {size}"
        ));
        if erasure::had_other_boards(data) && !args.discard {
            return Err(Failure::usage(
                format!("{name} was in a ring, which may lack some of its data"),
                "nothing was erased; start the board and erase it with --node, or add --discard",
            ));
        }
        confirm(args, &name, true)?;
    }
    let mut line = StatusLine::default();
    let mut on_event = |event| match event {
        Event::Percent(percent) => line.show(&format!("erasing, {percent} % overwritten")),
        Event::Remnant(remnant) => note(&escaped(&remnant.to_string())),
    };
    // Root must not follow a link that the directory's owner has planted.
    let erased = privilege::drop_privileges(data)
        .and_then(|()| erasure::begin(data, erasure::pending_board(data)))
        .and_then(|()| erasure::finish(&directory, &mut on_event));
    erased.map(End::Files).map_err(|error| {
        let what = format!("cannot erase {name}: {error}");
        Failure::new(Kind::Failed, what, "check its disk, and try again")
    })
}

/// `roundel overwrite-free-space MOUNT`, which only the card's scripts run. It prints percentages.
pub(crate) fn overwrite_free_space(args: &[OsString], out: &mut Out) -> Result<(), Failure> {
    let [mount] = args else {
        let what = "this command is for the card's scripts";
        return Err(Failure::usage(what, "use `roundel erase`"));
    };
    // A reader that has gone away must not stop the work.
    let mut print = |percent| drop(writeln!(out, "{percent}").and_then(|()| out.flush()));
    free_space::overwrite(mount.as_ref(), &mut print).map_err(|error| {
        let what = format!("cannot overwrite {}: {error}", shown(mount.as_ref()));
        Failure::new(Kind::Failed, what, "check the disk")
    })
}

/// The deepest file of a store is a table of a previous store's database.
const DEPTH_MAX: u32 = 8;

/// Returns the bytes that the files below a directory take on disk.
fn size_of(directory: &Path, depth: u32) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let entries = std::fs::read_dir(directory).into_iter().flatten();
    let sizes = entries.map_while(Result::ok).map(|it| match it.metadata() {
        Ok(found) if found.is_dir() && depth > 0 => size_of(&it.path(), depth - 1),
        found => found.map_or(0, |it| it.blocks() * 512),
    });
    sizes.sum()
}
