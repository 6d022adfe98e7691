//! `roundel site share`, `copy-now` and `set`: what a site may copy and call, and how it is
//! reached.

use std::collections::BTreeSet;

use serde_json::json;

use super::state::details;
use super::{EVERYTHING, call, report, ring, sites, size};
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};

const SET_SITE: &str = "set_site";

/// Arguments of `roundel site share`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without a share, the site gets every bucket, also later ones, and the keys and scripts. To leave \
one out afterwards, name it with --stop. The copy of a whole ring is encrypted, and `roundel site \
sheet` prints its key. The site can read a single share. It can change nothing here.")]
pub(super) struct ShareArgs {
    /// The site's name.
    site: String,
    /// The name of a bucket, or keys:PREFIX [default: the whole ring].
    share: Option<String>,
    /// Leave these buckets out too, or with keys: the keys and scripts. Share one by name to put
    /// it back.
    #[arg(long, value_name = "BUCKET", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["share", "stop"])]
    except: Vec<String>,
    /// Stop sharing it. The site keeps what it has copied.
    #[arg(long)]
    stop: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel site copy-now`.
#[derive(Debug, clap::Args)]
pub(super) struct CopyNowArgs {
    /// The site that keeps the copy.
    site: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel site set`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(super) struct SetArgs {
    /// The site's name.
    site: String,
    /// The scope of the calls that the site may make on this ring; `read` excludes private files.
    /// A new site has none.
    #[arg(long, value_name = "SCOPE", group = "change",
        value_parser = ["none", "read", "write", "admin"])]
    allow: Option<String>,
    /// Limit copies to this many KiB per second, or to a rate such as 2M. The lower limit of both
    /// sides applies. The default, `auto`, is 256, except within one LAN and for a restore.
    #[arg(long, value_name = "RATE", group = "change", value_parser = rate_kib)]
    rate: Option<u64>,
    /// Replace the addresses of a site that invited this ring: HOST or HOST:PORT. Can be repeated.
    #[arg(long, value_name = "ADDRESS", group = "change", value_delimiter = ',')]
    reach: Vec<String>,
    /// Let the site meet its own sites through this ring, which cannot read their traffic.
    #[arg(long, group = "change", conflicts_with = "no_serve")]
    serve: bool,
    /// Stop serving the site.
    #[arg(long, group = "change")]
    no_serve: bool,
    /// Ask the router by UPnP to forward the port of the invitation.
    #[arg(long, group = "change", conflicts_with = "no_map_port")]
    map_port: bool,
    /// Stop asking the router, and close that port.
    #[arg(long, group = "change")]
    no_map_port: bool,
    /// Replace the ZRE groups whose shouts cross the link. Can be repeated. Both sides must carry
    /// a group.
    #[arg(
        long,
        value_name = "GROUP",
        group = "change",
        conflicts_with = "no_carry"
    )]
    carry: Vec<String>,
    /// Carry no ZRE groups.
    #[arg(long, group = "change")]
    no_carry: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Adds or withdraws a share.
pub(super) async fn share(
    board: &mut Client,
    args: &ShareArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let (site, share) = (&args.site, args.share.as_deref().unwrap_or(EVERYTHING));
    let what = if share == EVERYTHING {
        "this ring"
    } else {
        share
    };
    let (member, text) = match args.stop {
        true => ("unshare", format!("stopped sharing {what} with {site}")),
        false => ("share", format!("shared {what} with {site}")),
    };
    // The method replaces the list, which must not share again what was left out before.
    let mut left_out = None;
    if !args.except.is_empty() {
        let all = sites(board).await?.sites;
        let known = all.iter().filter(|it| it.name == *site);
        let known = known.flat_map(|it| details(it).ring.left_out.clone());
        left_out = Some(BTreeSet::from_iter(known.chain(args.except.clone())));
    }
    let params = json!({"name": site, member: share, "leave_out": left_out});
    let result = call(board, SET_SITE, params).await?;
    report(&result, &text, &args.client, out)?;
    if args.stop || args.client.json {
        return Ok(());
    }
    let state = ring::find(board, site).await;
    if share == EVERYTHING {
        ring::note_encryption(&state);
    }
    let ring = &details(&state).ring;
    if !(ring.shares_ring && ring.remote_ring_copy.is_some()) {
        let share = args
            .share
            .as_ref()
            .map(|it| format!("{it} "))
            .unwrap_or_default();
        note(&escaped(&format!(
            "nothing is copied until the owner of {site} runs `roundel site keep SITE {share}--max \
             SIZE`, with their name for this ring as SITE"
        )));
    }
    Ok(())
}

/// Asks the site for a pass of everything, without waiting for it.
pub(super) async fn copy_now(
    board: &mut Client,
    args: &CopyNowArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let params = json!({"name": args.site, "copy_now": true});
    let result = call(board, SET_SITE, params).await?;
    let text = format!(
        "asked {} to copy now; `roundel site` shows the progress",
        args.site
    );
    report(&result, &text, &args.client, out)
}

/// Parses a rate. The methods take 0 for the default.
fn rate_kib(text: &str) -> Result<u64, String> {
    match text {
        "auto" => Ok(0),
        _ => size::rate_kib(text).map(|rate| rate.max(1)),
    }
}

/// Changes the settings that are given.
pub(super) async fn set(board: &mut Client, args: &SetArgs, out: &mut Out) -> Result<(), Failure> {
    let params = json!({
        "name": args.site, "allow": args.allow, "rate_kib": args.rate,
        "reach": (!args.reach.is_empty()).then_some(&args.reach),
        "serve": (args.serve || args.no_serve).then_some(args.serve),
        "map_port": (args.map_port || args.no_map_port).then_some(args.map_port),
        "carry": (!args.carry.is_empty() || args.no_carry).then_some(&args.carry),
    });
    let result = call(board, SET_SITE, params).await?;
    let text = format!("changed the settings of {}", args.site);
    report(&result, &text, &args.client, out)
}
