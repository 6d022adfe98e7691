//! Sorts discovered boards into rings, and chooses the ring that a command means.
//!
//! The boards of one ring have the same cluster name and cluster key. Every board names its key in
//! its authentication challenge, even in a private ring.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::task::JoinSet;

use super::args::ClientArgs;
use super::credential::Credential;
use super::rpc::Client;
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;
use roundel_base::id::Id;
use roundel_base::text::counted;
use roundel_runtime::client::Connection;

const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
const CHALLENGE_BYTES_MAX: usize = 4_096;
/// Boards that are asked at once.
const REQUESTS_MAX: usize = 64;
/// The boards of one ring have different keys for a moment while they pair or rotate.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// A board that replied to a search.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Found {
    /// The board's id.
    pub id: Id,
    /// The board's cluster name.
    pub cluster: String,
    /// The address on which the board serves.
    pub address: SocketAddr,
}

/// Boards that belong together.
pub(crate) struct Ring {
    /// The id of the cluster key, or `open`. `None` for the boards that did not answer.
    pub(crate) key: Option<String>,
    /// Never empty.
    pub(crate) boards: Vec<Found>,
}

#[derive(Deserialize)]
struct Challenge {
    kid: Option<String>,
}

async fn key_of(address: SocketAddr) -> Option<String> {
    let mut connection = Connection::bounded(address, CHALLENGE_BYTES_MAX);
    let response = connection.get("/rnd1", ANSWER_TIME_MAX).await.ok();
    let (_, body) = response.filter(|(status, _)| *status == 200)?;
    let challenge: Challenge = serde_json::from_slice(&body).ok()?;
    Some(challenge.kid.unwrap_or_else(|| "open".to_owned()))
}

/// Asks each board for its ring. The rings are sorted by cluster name, and their boards by id.
pub(crate) async fn group(found: &[Found]) -> Vec<Ring> {
    let mut rings = BTreeMap::<_, Vec<Found>>::new();
    for boards in found.chunks(REQUESTS_MAX) {
        let ask = |board: Found| async move { (key_of(board.address).await, board) };
        let answers: JoinSet<_> = boards.iter().cloned().map(ask).collect();
        for (key, board) in answers.join_all().await {
            rings
                .entry((board.cluster.clone(), key))
                .or_default()
                .push(board);
        }
    }
    let ring = |((_, key), mut boards): ((String, _), Vec<Found>)| {
        boards.sort_by_key(|it| it.id);
        Ring { key, boards }
    };
    rings.into_iter().map(ring).collect()
}

/// Returns the address of a board of the only ring, or of the only one that accepts `--key`.
///
/// # Errors
/// Fails if no board was found, or if several rings remain.
pub(crate) async fn select(found: &[Found], args: &ClientArgs) -> Result<SocketAddr, Failure> {
    if let Some(name) = args.cluster.as_ref().filter(|_| found.is_empty()) {
        let name = name.to_string();
        let what = format!(
            "no board was found with the cluster name {}",
            escaped(&name)
        );
        let next = "list all boards and their cluster names with `roundel search`";
        return Err(Failure::new(Kind::Unavailable, what, next));
    } else if found.len() <= 1 {
        return choose(found);
    }
    let mut rings = candidates(found, args).await?;
    if rings.len() > 1 {
        tokio::time::sleep(RECHECK_DELAY).await;
        rings = candidates(found, args).await?;
    }
    match &rings[..] {
        [] => choose(found),
        [ring] => Ok(ring.boards[0].address),
        rings => Err(refusal(rings, args.key_file.is_some())),
    }
}

/// Chooses any of the discovered boards, provided that all belong to one cluster.
///
/// # Errors
/// Fails if no board replied, or boards of several clusters did.
pub fn choose(found: &[Found]) -> Result<SocketAddr, Failure> {
    let mut clusters: BTreeMap<&str, SocketAddr> = BTreeMap::new();
    for board in found {
        clusters.entry(&board.cluster).or_insert(board.address);
    }
    let mut each = clusters.iter();
    match (each.next(), each.next()) {
        (None, _) => Err(Failure::new(
            Kind::Unavailable,
            "no board was found on this machine or on the LAN",
            "start a board with `roundel run`, specify one with --node HOST:PORT, or check the \
             network with `roundel doctor`",
        )),
        (Some((_, address)), None) => Ok(*address),
        _ => {
            let list = clusters
                .iter()
                .map(|(name, address)| format!("{name} (at {address})"))
                .collect::<Vec<_>>()
                .join(", ");
            Err(Failure::new(
                Kind::Failed,
                format!("found boards with different cluster names: {list}"),
                "choose a ring with --cluster NAME, or a board with --node HOST:PORT",
            ))
        }
    }
}

/// Returns the rings that answer, or only those that accept the cluster key if any does.
async fn candidates(found: &[Found], args: &ClientArgs) -> Result<Vec<Ring>, Failure> {
    let mut rings = group(found).await;
    rings.retain(|it| it.key.is_some());
    let credential = Credential::of(args)?;
    if rings.len() <= 1 || !matches!(credential, Credential::Key(_)) {
        return Ok(rings);
    }
    let (mut accepting, mut others) = (Vec::new(), Vec::new());
    for ring in rings {
        // Comparing ids would miss a replaced key that is still valid. A signature reveals nothing.
        let client = Client::new(ring.boards[0].address).with_tls(args.tls);
        let client = client.with_credential(credential.clone());
        let mut client = client.with_answer_time_max(ANSWER_TIME_MAX);
        match client.call("get_node_state", &json!({})).await {
            Ok(_) => accepting.push(ring),
            Err(_) => others.push(ring),
        }
    }
    Ok(if accepting.is_empty() {
        others
    } else {
        accepting
    })
}

fn refusal(rings: &[Ring], has_key: bool) -> Failure {
    let describe = |ring: &Ring| {
        let (first, boards) = (&ring.boards[0], counted(ring.boards.len(), "board"));
        format!(
            "{} (at {}) with {boards}",
            escaped(&first.cluster),
            first.address
        )
    };
    let list = Vec::from_iter(rings.iter().map(describe)).join(", ");
    let name_of = |ring: &Ring| ring.boards[0].cluster.clone();
    let next = match rings.iter().all(|it| name_of(it) == name_of(&rings[0])) {
        true if has_key => "the cluster key does not single one out; choose with --node HOST:PORT",
        true => {
            "choose one with --node HOST:PORT, --key FILE or `roundel login --node HOST:PORT`. \
             If a board is waiting to join, accept it on the web page of your ring"
        }
        false => "choose a ring with --cluster NAME, or a board with --node HOST:PORT",
    };
    let what = format!("found {} rings: {list}", rings.len());
    Failure::new(Kind::Failed, what, next)
}
