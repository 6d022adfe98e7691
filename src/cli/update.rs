//! `roundel update`: sends a signed update to a board that was booted from an image, and waits
//! until it is confirmed or rolled back. With `--rolling` it updates every board in turn.

use std::fs::File;
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use tokio::time::Instant;

use super::client::args::ClientArgs;
use super::client::rpc::{Client, RpcError};
use super::client::shape::{ClusterState, ImageState, LastUpdate, Node, NodeState};
use super::client::target;
use super::client::tls::Tls;
use super::failure::{Failure, Kind};
use super::output::out::{Out, escaped, note};
use super::output::progress::Progress;
use roundel_base::limit;
use roundel_runtime::tls::Pin;
use roundel_runtime::update;
use roundel_wire::update::{HEAD_BYTES, ROOT_BYTES_MAX, Signed};

/// Timeout for each upload call. Long, because an SD card is slow to sync.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for the outcome of an update. Covers the worst case: copying, a restart, a trial of ten
/// minutes, and another restart.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(20 * 60);
/// Timeout for one poll of the board's state. After it the board counts as offline.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between polls while waiting for the outcome.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Arguments of `roundel update`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The file is the one that `image/build.sh --sign` makes beside an image. The board checks its \
signature, writes it beside what runs, restarts from it and keeps it once it has been in its ring \
for a minute; else it falls back by itself. Nothing it stores is lost by either. Run it on \
another machine than the board, which restarts.")]
pub struct Args {
    /// The update: roundel-BOARD-VERSION.update.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Update every board of the ring, one after the other; stop at the first that falls back.
    #[arg(long, conflicts_with = "check")]
    rolling: bool,
    /// Take the update although it is older than what runs.
    #[arg(long)]
    downgrade: bool,
    /// Send nothing: check the file, or the slot of this board, with the key of this board's image.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Updates one board, or all with `--rolling`.
///
/// # Errors
/// Fails if the file is invalid, no board is found, a call fails, or a board was rolled back or
/// skipped.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    if args.check {
        let update = update::check(Path::new("/"), &args.file);
        let update = update.map_err(|error| {
            let next = "do not start it; copy the file anew";
            Failure::new(Kind::Failed, error.to_string(), next)
        })?;
        return Ok(writeln!(out, "{}", update.version)?);
    }
    let file = UpdateFile::read(&args.file)?;
    let mut client = target::connect(&args.client).await?;
    if !args.rolling {
        let image = fetch_image(&mut client).await?.ok_or_else(no_image)?;
        return update_board(&file, &args.client, client.address(), &image, &args, out).await;
    }
    let this: NodeState = client.call_as("get_node_state", &json!({})).await?;
    let state: ClusterState = client.call_as("get_cluster_state", &json!({})).await?;
    if let Some(caveat) = state.cluster.caveat() {
        note(caveat);
    }
    let mut skipped = 0;
    for node in update_order(state.cluster.nodes, &this.hash) {
        if let Err(why) = update_or_skip(&file, &node, &args, out).await? {
            skipped += 1;
            note(&format!("{} is left out: {why}", escaped(&node.label())));
        }
    }
    match skipped {
        0 => Ok(()),
        count => Err(Failure::new(
            Kind::Failed,
            format!("{count} boards were left out"),
            "see the notes above; update those by themselves",
        )),
    }
}

/// Sorts the boards by id, with the queried board last.
fn update_order(mut nodes: Vec<Node>, queried: &str) -> Vec<Node> {
    nodes.sort_by(|a, b| (a.hash == queried, &a.hash).cmp(&(b.hash == queried, &b.hash)));
    nodes
}

/// Updates one board of a rolling update. The inner error is the reason for skipping this board;
/// the outer one aborts the whole update.
async fn update_or_skip(
    file: &UpdateFile,
    node: &Node,
    args: &Args,
    out: &mut Out,
) -> Result<Result<(), String>, Failure> {
    let address = node.address().filter(|_| node.alive);
    let Some(address) = address else {
        return Ok(Err("it is absent".to_owned()));
    };
    let mut node_args = args.client.clone();
    if let (Tls::Pinned(_), Ok(id)) = (node_args.tls, node.hash.parse()) {
        node_args.tls = Tls::Pinned(Pin(id));
    }
    let address = target::resolve(&address).await?;
    let mut client = target::client(&node_args, address)?;
    let Some(image) = fetch_image(&mut client).await? else {
        return Ok(Err(
            "it was not started from an image; update its package".to_owned()
        ));
    };
    let board = &file.head.update.board;
    if image.board != *board {
        let own = escaped(&image.board);
        return Ok(Err(format!("it is a {own}, the update is for {board}")));
    }
    if image.commit == file.head.update.commit && !image.trial {
        let commit = &image.commit;
        writeln!(
            out,
            "{} has {} already",
            escaped(&node.label()),
            escaped(commit)
        )?;
        return Ok(Ok(()));
    }
    let updated = update_board(file, &node_args, address, &image, args, out).await;
    updated.map(Ok)
}

/// Sends the update to one board and waits for its outcome.
async fn update_board(
    file: &UpdateFile,
    board_args: &ClientArgs,
    address: SocketAddr,
    before: &ImageState,
    args: &Args,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut client = target::client(board_args, address)?.with_answer_time_max(UPLOAD_TIMEOUT);
    send(file, &mut client, args.downgrade).await?;
    if !args.client.json {
        let slot = if before.slot == "a" { "b" } else { "a" };
        writeln!(
            out,
            "{address} has the update; it restarts from slot {slot}"
        )?;
        out.flush()?;
    }
    let what = Progress::new("waiting until it is in its ring again", "", None);
    let mut client = target::client(board_args, address)?.with_answer_time_max(POLL_TIMEOUT);
    let last = what.during(wait_for_outcome(&mut client)).await?;
    let text = |it: &Option<String>| it.as_deref().map(escaped).unwrap_or_default();
    if last.outcome == "good" {
        let version = escaped(&last.version);
        match args.client.json {
            true => writeln!(out, "{}", json!({"board": address, "last_update": last}))?,
            false => writeln!(out, "{address} runs {version}, which was found good")?,
        }
        return Ok(());
    }
    let what = match last.outcome.as_str() {
        "back" => "fell back to what it ran before",
        _ => "has not tried the update",
    };
    Err(Failure::new(
        Kind::Failed,
        format!("{address} {what}: {}", text(&last.reason)),
        "it runs as before, and nothing is lost; `roundel status` there and the end of its log \
         (/data/crash on its card) tell more. No other board was touched after it",
    ))
}

/// Uploads the update in chunks.
async fn send(file: &UpdateFile, client: &mut Client, downgrade: bool) -> Result<(), Failure> {
    let head = BASE64_STANDARD.encode(&file.bytes[..HEAD_BYTES]);
    let params = json!({"head_base64": head, "downgrade": downgrade});
    call(client, "begin_update", &params).await?;
    let root = &file.bytes[HEAD_BYTES..];
    let mut progress = Progress::new("sending the update", "bytes", Some(root.len() as u64));
    let mut offset = 0;
    for chunk in root.chunks(limit::UPDATE_PART_BYTES_MAX) {
        let bytes = BASE64_STANDARD.encode(chunk);
        let params = json!({"offset": offset, "bytes_base64": bytes});
        call(client, "write_update", &params).await?;
        offset += chunk.len();
        progress.advance(chunk.len() as u64);
    }
    call(client, "finish_update", &json!({})).await
}

/// Calls an update method. If the board refuses, its own message explains the remedy.
async fn call(
    client: &mut Client,
    method: &str,
    params: &serde_json::Value,
) -> Result<(), Failure> {
    match client.call(method, params).await.map_err(Failure::from) {
        Ok(_) => Ok(()),
        Err(refused) if refused.kind() == Kind::Failed => {
            Err(refused.with_next("nothing has changed: the board runs as before"))
        }
        Err(failed) => Err(failed),
    }
}

/// Polls until the update is confirmed, rolled back or refused.
async fn wait_for_outcome(client: &mut Client) -> Result<LastUpdate, Failure> {
    let start = Instant::now();
    while start.elapsed() < OUTCOME_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        let queried: Result<NodeState, RpcError> =
            client.call_as("get_node_state", &json!({})).await;
        // The board does not respond while it restarts.
        let Ok(NodeState {
            image: Some(image), ..
        }) = queried
        else {
            continue;
        };
        match image.last_update {
            Some(last) if ["good", "back", "refused"].contains(&last.outcome.as_str()) => {
                return Ok(last);
            }
            _ => {}
        }
    }
    Err(Failure::new(
        Kind::Unavailable,
        format!("{} has not come back", client.address()),
        "look at it: its console and its LED tell more; switching it off and on makes it run \
         what it ran before",
    ))
}

async fn fetch_image(client: &mut Client) -> Result<Option<ImageState>, Failure> {
    let state: NodeState = client.call_as("get_node_state", &json!({})).await?;
    Ok(state.image)
}

fn no_image() -> Failure {
    Failure::new(
        Kind::Failed,
        "this board was not started from an image",
        "update its package; `image/build.sh` makes images for cards",
    )
}

/// An update file whose length matches its header.
struct UpdateFile {
    head: Signed,
    bytes: Vec<u8>,
}

impl UpdateFile {
    fn read(path: &Path) -> Result<Self, Failure> {
        let mut bytes = Vec::new();
        let name = path.display();
        let max = ROOT_BYTES_MAX + HEAD_BYTES as u64 + 1;
        File::open(path)
            .and_then(|file| file.take(max).read_to_end(&mut bytes))
            .map_err(|error| {
                let next = "check the name; `image/build.sh --sign` writes such a file";
                Failure::usage(format!("{name} cannot be read: {error}"), next)
            })?;
        UpdateFile::from_bytes(bytes).map_err(|why| {
            let next = "take a whole file of `image/build.sh --sign`; nothing was sent";
            Failure::usage(format!("{name} is no update: {why}"), next)
        })
    }

    fn from_bytes(bytes: Vec<u8>) -> Result<Self, String> {
        let head = Signed::parse(&bytes).map_err(|error| error.to_string())?;
        let (length, got) = (head.update.length, (bytes.len() - HEAD_BYTES) as u64);
        match length == got {
            true => Ok(UpdateFile { head, bytes }),
            false => Err(format!("its root has {length} bytes; got {got}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::id::Id;
    use roundel_wire::update::{Release, Update};

    #[test]
    fn truncated_file_is_refused_before_upload() {
        let head = Signed {
            update: Update {
                board: "rpi4".into(),
                version: Release(0, 2, 0),
                commit: "ab".repeat(20),
                built: 1,
                kernel: "6.1".into(),
                store: (2, 2),
                length: 4,
                sha256: Id::of(b"root"),
            },
            signature: vec![1],
        };
        let whole = [head.emit(), b"root".to_vec()].concat();
        assert!(UpdateFile::from_bytes(whole.clone()).is_ok());
        let error = UpdateFile::from_bytes(whole[..whole.len() - 1].to_vec()).err();
        assert_eq!(error.as_deref(), Some("its root has 4 bytes; got 3"));
        assert!(UpdateFile::from_bytes(b"PK".to_vec()).is_err());
    }

    #[test]
    fn queried_board_is_updated_last() {
        let node = |id: &str| -> Node {
            serde_json::from_value(json!({"name": null, "hash": id, "addr": null, "port": null,
                "state": "active", "alive": true}))
            .unwrap()
        };
        let order = update_order(vec![node("b"), node("a"), node("c")], "a");
        let ids: Vec<_> = order.iter().map(|node| node.hash.as_str()).collect();
        assert_eq!(ids, ["b", "c", "a"]);
    }
}
