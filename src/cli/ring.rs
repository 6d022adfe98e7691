//! `roundel ring`: draws the ring and prints the table of its boards.

use std::io::Write;

use serde_json::json;

use super::client::args::ClientArgs;
use super::client::{roster, target};
use super::failure::Failure;
use super::nodes;
use super::output::out::{Out, escaped};
use super::output::picture::{self, Board};
use roundel_service::method::state::{Cluster, Node};

/// With more boards than this, the labels are table row numbers instead of names.
const NAMES_MAX: usize = 20;

/// Arguments of `roundel ring`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each board is drawn at the position of its id, clockwise from the top.

Symbols:
  @  the board you are connected to
  o  online
  ?  suspected to be offline
  !  online, but without a data partition
  x  offline")]
pub struct Args {
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Draws the ring as one board sees it.
///
/// # Errors
/// Fails if no board is found or a call fails.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    if args.client.json {
        let result = client.call("get_cluster_state", &json!({})).await?;
        return Ok(writeln!(out, "{}", result.get())?);
    }
    let (cluster, this) = nodes::fetch_sorted(&mut client).await?;
    let (boards, centre) = picture_contents(&cluster, &this);
    for line in picture::draw(&boards, &centre, out.width().min(100), out.paint) {
        writeln!(out, "{line}")?;
    }
    writeln!(out)?;
    nodes::print_table(&cluster, &this, out)
}

/// Returns the boards to draw, in the order of `cluster.nodes`, and the text for the centre. `this`
/// is the id of the queried board.
pub(super) fn picture_contents(cluster: &Cluster, this: &str) -> (Vec<Board>, [String; 2]) {
    let nodes = &cluster.nodes;
    let boards = nodes.iter().enumerate().map(|(index, member)| Board {
        turn: picture::turn_of(&member.node.hash),
        mark: nodes::mark(member, this),
        label: label(&member.node, index, nodes.len()),
    });
    let online = nodes.iter().filter(|node| node.alive).count();
    let centre = [
        escaped(&cluster.name),
        format!("{online} of {} present", nodes.len()),
    ];
    (boards.collect(), centre)
}

fn label(node: &Node, index: usize, boards: usize) -> String {
    if boards <= NAMES_MAX {
        super::output::out::shortened(&escaped(&roster::label(node)), 20)
    } else {
        (index + 1).to_string()
    }
}
