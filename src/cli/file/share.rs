//! `roundel share`: makes a link to one file, or makes a bucket or some keys public or private.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use super::location::Location;
use super::session::failure_of;
use crate::client::address;
use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use crate::span;
use roundel_base::time::WallTime;
use roundel_service::file::method::Link;
use roundel_service::ownership::published::Published;

/// Arguments of `roundel share`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Anybody who has the link and can reach the board can download the file. The link ends early if the \
file is replaced, the token that made it ends, or a day after the cluster key is rotated.

Anybody on the LAN can read and list a public bucket, and televisions show its videos, music and \
pictures. The keys below public/ can always be read without credentials, and keys:PREFIX publishes \
others. keys: alone lists the published prefixes. --public, --private and --end-all require admin \
access.

Examples:
  roundel share ring:photos/2026/a.jpg --expires 12h
  roundel share ring:videos --public
  roundel share keys:sensor/ --public")]
pub(crate) struct Args {
    /// The file to share, or with --public or --private a bucket or keys:PREFIX.
    #[arg(value_name = "ring:BUCKET/KEY", required_unless_present = "end_all")]
    location: Option<String>,
    /// End all links that exist now.
    #[arg(long, conflicts_with_all = ["location", "expires", "public", "private"])]
    end_all: bool,
    /// How long the link is valid, such as 45m, 12h or 30d.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = span::parse)]
    expires: Duration,
    /// Let anybody read the whole bucket, or all keys with the prefix.
    #[arg(long, conflicts_with_all = ["expires", "private"])]
    public: bool,
    /// Require credentials to read the bucket or the keys, as for new ones.
    #[arg(long, conflicts_with = "expires")]
    private: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Prints the link, or changes the bucket.
///
/// # Errors
/// Fails if no board is found or the call fails.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let Some(location) = &args.location else {
        return end_all(&args.client, out).await;
    };
    if let Some(prefix) = location.strip_prefix("keys:") {
        return publish(prefix, &args, out).await;
    }
    let mut location = Location::parse(location, "list the files with `roundel ls`")?;
    let (bucket, is_for_bucket) = (location.bucket.to_string(), args.public || args.private);
    if is_for_bucket && !location.key.is_empty() {
        let what = "only a whole bucket can be public or private";
        let next = format!("give ring:{bucket}, or omit the option to get a link to one file");
        return Err(Failure::usage(what, next));
    }
    if !is_for_bucket && location.key.is_empty() {
        let what = format!("{location} is a bucket, and a link leads to one file");
        let next = "give a file, or add --public to let anybody read the bucket";
        return Err(Failure::usage(what, next));
    }
    location.connect_and_respell(&args.client, false).await?;
    let mut client = target::connect(&args.client).await?;
    let origin = origin_for_others(&mut client, is_for_bucket).await?;
    let at_location = |error| failure_of(error).at(&location.to_string());
    if is_for_bucket {
        // `set_bucket` would create a bucket whose name was mistyped.
        let probe = json!({"bucket": bucket, "limit": 1});
        let listed = client.call("list_objects", &probe).await;
        if let Err(failure) = listed.map_err(at_location)
            && !failure.is_transient()
        {
            return Err(failure);
        }
        let params = json!({"bucket": bucket, "public": args.public});
        let changed = client.call("set_bucket", &params).await;
        changed.map_err(at_location)?;
        let url = format!("{origin}/files/{bucket}/");
        return Ok(match (args.client.json, args.public) {
            (true, _) => writeln!(out, "{params}"),
            (false, true) => writeln!(out, "ring:{bucket} is public; its files are at {url}KEY"),
            (false, false) => writeln!(out, "ring:{bucket} is private"),
        }?);
    }
    let expires_s = args.expires.as_secs();
    let params = json!({"bucket": bucket, "key": location.key, "expires_s": expires_s});
    let mut client = client.confidential().await?;
    let result = client.call_as::<Link, _>("share_object", &params).await;
    let result = result.map_err(at_location)?;
    let url = format!("{origin}{}", result.url);
    if args.client.json {
        let link = json!({"url": url, "expires": result.expires});
        return Ok(writeln!(out, "{link}")?);
    }
    writeln!(out, "{}", escaped(&url))?;
    out.flush()?;
    note(&match result.expires {
        Some(seconds) => {
            let end = WallTime(seconds.saturating_mul(1_000));
            format!("the link is valid until {end} UTC")
        }
        None => "the link does not expire, because every file of an open ring is public".to_owned(),
    });
    Ok(())
}

/// Publishes the keys with a prefix or makes them private, or else lists the published prefixes.
async fn publish(prefix: &str, args: &Args, out: &mut Out) -> Result<(), Failure> {
    let (method, params) = match (args.public || args.private, prefix) {
        (true, "") if args.public => {
            let next = r#"give a prefix, or run `roundel call set_published '["", true]'`"#;
            return Err(Failure::usage("this would publish all keys", next));
        }
        (true, _) => (
            "set_published",
            json!({"prefix": prefix, "public": args.public}),
        ),
        (false, "") => ("get_published", json!({})),
        (false, _) => {
            let next = "add --public to let anybody on the LAN read them, or --private";
            return Err(Failure::usage("keys have no links", next));
        }
    };
    let mut client = target::connect(&args.client).await?;
    let result: Parsed<Published> = client.call_as(method, &params).await?;
    let shown = escaped(prefix);
    match (args.client.json, args.public, args.private) {
        (true, ..) => writeln!(out, "{}", result.json)?,
        (_, true, _) => writeln!(out, "anybody can now read the keys that begin with {shown}")?,
        _ => {
            for prefix in &result.typed.prefixes {
                writeln!(out, "published: keys:{}", escaped(prefix))?;
            }
        }
    }
    Ok(())
}

async fn end_all(args: &ClientArgs, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    let result = client.call("end_shares", &json!({})).await?;
    Ok(out.report(args.json, result, "all share links have ended")?)
}

/// Returns the scheme, host and port at which other machines reach the board.
async fn origin_for_others(client: &mut Client, is_public: bool) -> Result<String, Failure> {
    let cluster = client.cluster().await?;
    let address = address::for_others(client).await?;
    let is_public = is_public || cluster.access == "open";
    Ok(address::origin(&address, cluster.private || !is_public))
}
