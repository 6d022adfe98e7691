//! `roundel site invite`, `add` and `remove`: begin and end the pairing with another ring.

use std::io::{self, IsTerminal, Read};
use std::time::Duration;

use serde_json::json;

use super::{call, report, sites};
use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::failure::Failure;
use crate::output::out::{Out, counted, escaped, format_ms, note};
use crate::output::progress::Progress;
use roundel_site::result::{Invited, Paired};

/// The reply timeout of `add_site`, which may dial for 20 s.
const ADD_TIMEOUT: Duration = Duration::from_secs(40);
/// The limit for standard input, far above the size of any invitation.
const INPUT_BYTES_MAX: u64 = 64 * 1_024;

/// Arguments of `roundel site invite`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The ring that can be reached from outside makes the invitation. If neither can, both pair with a \
third ring that serves them (`roundel site set --serve`). Inviting a name that exists pairs that \
site again, and keeps its rights and copies.")]
#[command(group = clap::ArgGroup::new("way").required(true))]
pub(super) struct InviteArgs {
    /// Your name for the other ring: up to 16 lower-case letters, digits and hyphens.
    name: String,
    /// Where the other ring can reach this one: HOST or HOST:PORT. Can be repeated.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', group = "way")]
    reach: Vec<String>,
    /// Ask the router by UPnP to forward that port, for as long as the site exists.
    #[arg(long, conflicts_with = "through")]
    map_port: bool,
    /// The other ring is on this LAN now, and moves later. The first copy then runs at full speed.
    #[arg(long, conflicts_with = "through")]
    nearby: bool,
    /// Meet through this site, which must serve this ring.
    #[arg(long, value_name = "SITE", group = "way")]
    through: Option<String>,
    /// This ring's name at the other side [default: its cluster name, or home].
    #[arg(long = "as", value_name = "NAME")]
    own_name: Option<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel site add`.
#[derive(Debug, clap::Args)]
pub(super) struct AddArgs {
    /// The text from `roundel site invite`, or `-` to read it from standard input.
    invitation: String,
    /// Your name for the other ring [default: the one in the invitation]. Required to pair an
    /// existing site again.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel site remove`.
#[derive(Debug, clap::Args)]
pub(super) struct RemoveArgs {
    /// The site's name.
    site: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Prints an invitation, and the next steps as notes.
pub(super) async fn invite(
    board: &mut Client,
    args: &InviteArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let port = sites(board).await?.port;
    let params = json!({
        "name": args.name, "reach": (!args.reach.is_empty()).then_some(&args.reach),
        "through": args.through, "as": args.own_name, "map_port": args.map_port.then_some(true),
        "nearby": args.nearby.then_some(true),
    });
    let secure = &mut board.confidential().await?;
    let result: Parsed<Invited> = call(secure, "invite_site", params).await?;
    report(&result.json, &result.typed.invitation, &args.client, out)?;
    if args.client.json {
        return Ok(());
    }
    if args.map_port {
        note("the boards now ask the router to forward the port; `roundel site` shows its answer");
    } else if !args.reach.is_empty() {
        note(&format!(
            "{} must lead to TCP port {port} of this board. Forward that port in your router, and \
             never port {}",
            escaped(&args.reach.join(" or ")),
            board.address().port()
        ));
    }
    let seconds = result.typed.expires_s;
    note(&format!(
        "send the invitation privately to the owner of {}, who runs `roundel site add INVITATION` \
         or pastes it into the web page. It works once, within {}",
        escaped(&args.name),
        format_ms(seconds.saturating_mul(1_000)).trim_end_matches(" 0 h")
    ));
    Ok(())
}

/// Pairs with the ring that made the invitation.
pub(super) async fn add(board: &mut Client, args: &AddArgs, out: &mut Out) -> Result<(), Failure> {
    let invitation = match args.invitation.as_str() {
        "-" => read_invitation()?,
        text => text.to_owned(),
    };
    let board = board.confidential().await?;
    let board = &mut board.with_answer_time_max(ADD_TIMEOUT);
    let params = json!({"invitation": invitation, "name": args.name});
    let progress = Progress::new("connecting to the other ring", "", None);
    let result: Parsed<Paired> = progress.during(call(board, "add_site", params)).await?;
    let name = &result.typed.name;
    let boards = counted(result.typed.boards, "board");
    let text = format!("paired with {name} ({boards})");
    report(&result.json, &text, &args.client, out)?;
    if !args.client.json {
        let name = escaped(name);
        note(&format!(
            "`roundel site` shows what {name} shares, and `roundel site keep {name} --max SIZE` \
             keeps a copy of it here"
        ));
    }
    Ok(())
}

/// Removes a site.
pub(super) async fn remove(
    board: &mut Client,
    args: &RemoveArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let result = call(board, "remove_site", json!({"name": args.site})).await?;
    let text = format!("removed {}; copies stay, as ordinary buckets", args.site);
    report(&result, &text, &args.client, out)
}

fn read_invitation() -> Result<String, Failure> {
    if io::stdin().is_terminal() {
        note("paste the invitation, then press Enter and Ctrl-D");
    }
    io::read_to_string(io::stdin().take(INPUT_BYTES_MAX)).map_err(|error| {
        let what = format!("cannot read the invitation from standard input: {error}");
        Failure::usage(what, "pass the text that `roundel site invite` printed")
    })
}
