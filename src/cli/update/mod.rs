//! `roundel update`: sends a signed update to a board that was booted from an image, and waits
//! until it is confirmed or rolled back. With `--rolling` it updates every board in turn.

mod file;

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use tokio::time::Instant;

use self::file::{Chosen, UpdateFile};
use super::client::args::ClientArgs;
use super::client::rpc::Client;
use super::client::{roster, target};
use super::failure::{Failure, Kind};
use super::output::out::{Out, escaped, note};
use super::output::progress::Progress;
use roundel_base::limit;
use roundel_base::text::counted;
use roundel_runtime::client::Tls;
use roundel_runtime::tls::Pin;
use roundel_runtime::update;
use roundel_service::method::state::Member;
use roundel_service::method::stats::NodeStats;
use roundel_service::update::{Image, LastUpdate};
use roundel_wire::update::HEAD_BYTES;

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
FILE is a signed update: that of a release, one that you signed with sign-update.sh, or one \
built by `image/build.sh --sign`. The board checks the signature, \
writes the update to its spare slot and restarts from it. It keeps the update once it has been \
back in its ring for a minute, and otherwise rolls back automatically. Stored data is kept either \
way. Run this command on another machine, because the board restarts.")]
pub struct Args {
    /// The update file, such as roundel-VERSION.update.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Update all boards of the ring one at a time, and stop if one is rolled back.
    #[arg(long, conflicts_with = "check")]
    rolling: bool,
    /// Allow an update that is older than the running version.
    #[arg(long)]
    downgrade: bool,
    /// Only verify FILE (an update file or a slot's partition) against this board's update key.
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
            let next = "do not install this update; copy or download the file again";
            Failure::new(Kind::Failed, error.to_string(), next)
        })?;
        let version = update.version.to_string();
        let result = json!({"version": version, "model": update.board, "commit": update.commit});
        return Ok(out.report(args.client.json, result, &version)?);
    }
    let file = UpdateFile::open(&args.file)?;
    let mut client = target::connect(&args.client).await?;
    if !args.rolling {
        let image = client.node_state().await?.image.ok_or_else(no_image)?;
        let next = "nothing was sent; use the release's file for all boards, or write a new card";
        let file = file
            .choose(&image.board, &image.kernel)
            .map_err(|why| Failure::new(Kind::Failed, why, next))?;
        return update_board(&file, &args.client, client.address(), &image, &args, out).await;
    }
    let this = client.node_state().await?.node;
    let cluster = client.cluster().await?;
    if let Some(caveat) = roster::caveat(&cluster) {
        note(caveat);
    }
    let mut skipped = 0;
    for member in update_order(cluster.nodes, &this.hash) {
        let node = &member.node;
        if let Err(why) = update_or_skip(&file, &member, &args, out).await? {
            skipped += 1;
            match args.client.json {
                true => writeln!(
                    out,
                    "{}",
                    json!({"board": roster::address(node), "id": node.hash, "skipped": why})
                )?,
                false => note(&format!("skipped {}: {why}", escaped(&roster::label(node)))),
            }
        }
    }
    match skipped {
        0 => Ok(()),
        count => Err(Failure::new(
            Kind::Failed,
            format!("skipped {}", counted(count, "board")),
            "see the reasons above, and update each skipped board separately",
        )),
    }
}

/// Sorts the boards by id, with the queried board last.
fn update_order(mut nodes: Vec<Member>, queried: &str) -> Vec<Member> {
    nodes.sort_by_key(|it| (it.node.hash == queried, it.node.hash.clone()));
    nodes
}

/// Updates one board of a rolling update. The inner error is the reason for skipping this board;
/// the outer one aborts the whole update.
async fn update_or_skip(
    file: &UpdateFile,
    member: &Member,
    args: &Args,
    out: &mut Out,
) -> Result<Result<(), String>, Failure> {
    let node = &member.node;
    let Some(address) = roster::address(node).filter(|_| member.alive) else {
        return Ok(Err("it is offline".to_owned()));
    };
    let mut node_args = args.client.clone();
    if let (Tls::Pinned(_), Ok(id)) = (node_args.tls, node.hash.parse()) {
        node_args.tls = Tls::Pinned(Pin(id));
    }
    let address = target::resolve(&address).await?;
    let mut client = target::client(&node_args, address)?;
    let Some(image) = client.node_state().await?.image else {
        return Ok(Err(
            "it does not run an SD card image; update its package instead".to_owned(),
        ));
    };
    let file = match file.choose(&image.board, &image.kernel) {
        Ok(file) => file,
        Err(why) => return Ok(Err(why)),
    };
    if image.commit == file.commit && !image.trial {
        let result = json!({"board": address, "id": node.hash, "up_to_date": true});
        let text = format!("{} already runs {}", roster::label(node), image.commit);
        out.report(args.client.json, result, &escaped(&text))?;
        return Ok(Ok(()));
    }
    wait_until_safe(&mut client).await;
    let updated = update_board(&file, &node_args, address, &image, args, out).await;
    updated.map(Ok)
}

/// Gives the other boards time to get ready to stand in, after the last one's restart. A ring that
/// has no spare replica is updated all the same.
async fn wait_until_safe(client: &mut Client) {
    let members = client.cluster().await.unwrap_or_default().nodes;
    let can_be_safe = members.len() > 1 && members.iter().all(|it| it.alive);
    let start = Instant::now();
    while can_be_safe && start.elapsed() < UPLOAD_TIMEOUT {
        let stats = client.fetch("get_node_stats").await;
        if !stats.is_ok_and(|it: NodeStats| !it.safe_to_unplug) {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends the update to one board and waits for its outcome.
async fn update_board(
    file: &Chosen,
    board_args: &ClientArgs,
    address: SocketAddr,
    before: &Image,
    args: &Args,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut client = target::client(board_args, address)?.with_answer_time_max(UPLOAD_TIMEOUT);
    send(file, &mut client, args.downgrade).await?;
    if !args.client.json {
        let slot = if before.slot == "a" { "b" } else { "a" };
        writeln!(
            out,
            "{address} received the update and is restarting from slot {slot}"
        )?;
        out.flush()?;
    }
    let what = Progress::new("waiting for the board to rejoin its ring", "", None);
    let mut client = target::client(board_args, address)?.with_answer_time_max(POLL_TIMEOUT);
    let last = what.during(wait_for_outcome(&mut client)).await?;
    let text = |it: &Option<String>| it.as_deref().map(escaped).unwrap_or_default();
    if last.outcome == "good" {
        let text = format!("{address} was updated to {}", escaped(&last.version));
        let result = json!({"board": address, "last_update": last});
        return Ok(out.report(args.client.json, result, &text)?);
    }
    let what = match last.outcome.as_str() {
        "back" => "was rolled back to its previous version",
        _ => "rejected the update",
    };
    Err(Failure::new(
        Kind::Failed,
        format!("{address} {what}: {}", text(&last.reason)),
        "the board runs its previous version and no data was lost; no further boards were updated. \
         For details, see `roundel status` on it and /data/crash on its SD card",
    ))
}

/// Uploads the update in chunks.
async fn send(file: &Chosen, client: &mut Client, downgrade: bool) -> Result<(), Failure> {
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
            Err(refused.with_next("the board is unchanged and still runs its current version"))
        }
        Err(failed) => Err(failed),
    }
}

/// Polls until the update is confirmed, rolled back or refused.
async fn wait_for_outcome(client: &mut Client) -> Result<LastUpdate, Failure> {
    let start = Instant::now();
    while start.elapsed() < OUTCOME_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The board does not respond while it restarts.
        let state = client.node_state().await.unwrap_or_default();
        match state.image.and_then(|it| it.last_update) {
            Some(last) if ["good", "back", "refused"].contains(&last.outcome.as_str()) => {
                return Ok(last);
            }
            _ => {}
        }
    }
    Err(Failure::new(
        Kind::Unavailable,
        format!("{} did not come back after the update", client.address()),
        "check the board's console and LED; power-cycle it to return to the previous version",
    ))
}

fn no_image() -> Failure {
    Failure::new(
        Kind::Failed,
        "this board does not run an SD card image",
        "update its package instead; `roundel update` works only on boards started from an image",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queried_board_is_updated_last() {
        let node = |id: &str| serde_json::from_value(json!({"hash": id})).unwrap();
        let order = update_order(vec![node("b"), node("a"), node("c")], "a");
        let ids: Vec<_> = order.iter().map(|it| it.node.hash.as_str()).collect();
        assert_eq!(ids, ["b", "c", "a"]);
    }
}
