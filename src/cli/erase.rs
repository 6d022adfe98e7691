//! `roundel erase`: deletes everything that a board stores, so that it can be given away.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::shape::short;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::file::walk::shown;
use crate::leave::LEAVE_TIMEOUT;
use crate::output::out::{Out, escaped, format_bytes, note};
use crate::output::progress::Progress;
use crate::remove::ask;
use roundel_node::erasure::{FIELD_DONE, FIELD_RUNNING};
use roundel_runtime::datadir::{DataDir, DataDirError};
use roundel_runtime::{erasure, privilege};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIME_MAX: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: u64 = 4_096;
/// A board that has not reported on its erasure for this long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Arguments of `roundel erase`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Deletes the board's files, keys, old stores, logs, password, cluster key and identity. A member of \
a ring first hands its data to the other boards. After Ctrl-C the board goes on. It then stays \
idle or switches itself off, and is a new board at its next start.

The data is not overwritten, so special tools may still recover it. Disks that are not attached \
keep their data. If somebody may have copied the cluster key, also revoke the board.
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

/// The result of `get_erasure`.
#[derive(Deserialize)]
struct Erasure {
    node: String,
    name: String,
    powers_off: bool,
    plan: Plan,
    progress: Stage,
}

#[derive(Deserialize)]
struct Plan {
    discards: bool,
    refusal: Option<String>,
    warnings: Vec<String>,
}

#[derive(Deserialize, PartialEq)]
#[serde(tag = "state", content = "fault", rename_all = "lowercase")]
enum Stage {
    Idle,
    Leaving,
    Erasing,
    Failed(String),
}

/// Erases a running or a stopped board.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let is_done = match (&args.data, &args.client.node) {
        (Some(data), _) => erase_directory(data, &args).map(|()| true)?,
        (None, Some(_)) => erase_board(&args).await?,
        (None, None) => {
            let next = "name it with --node, or with --data if it is stopped";
            return Err(Failure::usage("no board to erase was given", next));
        }
    };
    let text = match is_done {
        _ if args.client.json => &json!({"erased": is_done}).to_string(),
        true => "the board is erased; at its next start it is a new board",
        false => "the board is erasing itself; unplug it once it has switched itself off",
    };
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

/// Returns whether the board has confirmed the end, which one that switches itself off cannot.
async fn erase_board(args: &Args) -> Result<bool, Failure> {
    let mut board = target::connect(&args.client).await?;
    let erasure: Erasure = board.call_as("_get_erasure", &json!({})).await?;
    let plan = &erasure.plan;
    if let Some(reason) = &plan.refusal {
        return Err(not_erased(reason));
    }
    let name = escaped(&format!("{} ({})", erasure.name, short(&erasure.node)));
    note(&format!("the board {name} is about to be erased"));
    plan.warnings.iter().for_each(|it| note(&escaped(it)));
    confirm(args, &name, plan.discards)?;
    let params = json!({"node": erasure.node, "discard": plan.discards});
    board.call("_erase_board", &params).await?;
    Progress::new("handing over and erasing", "", None)
        .during(wait(&mut board, erasure.powers_off))
        .await
}

/// Follows the erasure. Returns whether the board has confirmed its end.
async fn wait(board: &mut Client, powers_off: bool) -> Result<bool, Failure> {
    let (start, mut is_erasing) = (Instant::now(), false);
    let mut reported = start;
    while start.elapsed() < LEAVE_TIMEOUT && reported.elapsed() < SILENCE_MAX {
        let erasure: Result<Erasure, _> = board.call_as("_get_erasure", &json!({})).await;
        match erasure.map(|it| it.progress) {
            Ok(Stage::Failed(fault)) => return Err(not_erased(&fault)),
            Ok(Stage::Idle) => return Err(not_erased("the board has restarted")),
            Ok(stage) => (reported, is_erasing) = (Instant::now(), stage == Stage::Erasing),
            Err(_) if powers_off && is_erasing => return Ok(false),
            Err(_) => {
                let response = probe(board.address()).await;
                if response.lines().any(|it| it == FIELD_DONE) {
                    return Ok(true);
                } else if response.lines().any(|it| it == FIELD_RUNNING) {
                    reported = Instant::now();
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::new(
        Kind::Failed,
        "the board has not confirmed that it is erased",
        "check its log, and start it if it has stopped; if it then still has its data, try again",
    ))
}

/// Returns the response to a plain request, which a board without keys can still answer.
async fn probe(address: SocketAddr) -> String {
    let mut response = String::new();
    let exchange = async {
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").await?;
        let mut stream = stream.take(RESPONSE_BYTES_MAX);
        stream.read_to_string(&mut response).await
    };
    // An error leaves the response without either header field.
    let _ = tokio::time::timeout(PROBE_TIME_MAX, exchange).await;
    response
}

fn erase_directory(data: &Path, args: &Args) -> Result<(), Failure> {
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
    // Root must not follow a link that the directory's owner has planted.
    let erased = privilege::drop_privileges(data)
        .and_then(|()| erasure::begin(data))
        .and_then(|()| erasure::finish(&directory));
    erased.map_err(|error| {
        let what = format!("cannot erase {name}: {error}");
        Failure::new(Kind::Failed, what, "check its disk, and try again")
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
