//! `roundel zre`: lists a board's ZRE peers, and sends whispers and shouts.

use std::io::Write;

use clap::Subcommand;
use serde_json::json;

use super::client::args::ClientArgs;
use super::client::roster::short;
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, escaped, table};
use roundel_base::text::counted;
use roundel_service::method::peer::{Delivery, Peers};
use roundel_service::zre::Peer;

/// Arguments of `roundel zre`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
ZRE is the protocol that Zyre programs (zyre, pyre, jyre) use to find each other on a LAN without \
a server. To make a board a ZRE peer, set `on = true` in the [zre] section of its configuration.")]
pub struct Args {
    #[command(subcommand)]
    what: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the ZRE peers that the board has discovered.
    List {
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Send a message to one peer.
    Whisper {
        /// The peer's name, id or id prefix.
        peer: String,
        /// The message.
        text: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Send a message to all peers in a group.
    Shout {
        /// The group's name.
        group: String,
        /// The message.
        text: String,
        #[command(flatten)]
        client: ClientArgs,
    },
}

impl Args {
    fn client(&self) -> &ClientArgs {
        match &self.what {
            Action::List { client }
            | Action::Whisper { client, .. }
            | Action::Shout { client, .. } => client,
        }
    }
}

/// Lists the peers, or sends a message to them.
///
/// # Errors
/// Fails if no board is found or the call fails, and with "unavailable" if the board has ZRE off.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(args.client()).await?;
    let (method, params) = match &args.what {
        Action::List { .. } => ("get_peers", json!({})),
        Action::Whisper { peer, text, .. } => ("whisper", json!({"peer": peer, "text": text})),
        Action::Shout { group, text, .. } => ("shout", json!({"group": group, "text": text})),
    };
    if args.client().json {
        let result = client.call(method, &params).await?;
        return Ok(writeln!(out, "{}", result.get())?);
    }
    match &args.what {
        Action::List { .. } => {
            let peers: Peers = client.call_as(method, &params).await?;
            list(&peers.peers, out)
        }
        Action::Whisper { peer, .. } => {
            let _: Delivery = client.call_as(method, &params).await?;
            Ok(writeln!(out, "whispered to {}", escaped(peer))?)
        }
        Action::Shout { group, .. } => {
            let delivery: Delivery = client.call_as(method, &params).await?;
            let peers = counted(delivery.heard, "peer");
            Ok(writeln!(out, "shouted to {peers} in {}", escaped(group))?)
        }
    }
}

fn list(peers: &[Peer], out: &mut Out) -> Result<(), Failure> {
    if peers.is_empty() {
        return Ok(writeln!(out, "no peers found")?);
    }
    let rows = peers.iter().map(|peer| {
        let (id, address) = (short(&peer.id), peer.address.to_string());
        let cells = [&peer.name, &id, &address, &peer.groups.join(", ")];
        cells.map(|it| escaped(it)).to_vec()
    });
    let header = ["NAME", "ID", "ADDRESS", "GROUPS"];
    Ok(write!(out, "{}", table(&header, rows, out.paint))?)
}
