//! `roundel notify`: chooses where the ring reports its problems.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::file::earlier::call;
use crate::file::location::SCHEME;
use crate::output::out::{Out, escaped, format_ms, note, table};
use crate::span;
use roundel_base::time::WallTime;
use roundel_service::notify::method::{Added, Notifications, Tested};

/// A board waits up to 12 s for the receiver of a test.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
const ADD_ONE: &str = "add one with `roundel notify add URL`";

/// Arguments of `roundel notify`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each problem of `roundel status` is sent when it begins and when it ends. Requires admin access.

Examples:
  roundel notify add https://ntfy.sh/a-long-secret-topic
  roundel notify test
  roundel notify expect ring:backup 3d")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Add a URL that receives the problems, or a heartbeat while there are none.
    Add {
        /// The URL. It is not shown again.
        url: String,
        /// The target's name [default: that of the service].
        #[arg(long)]
        name: Option<String>,
        /// The kind of service [default: recognised from the URL, or else webhook].
        #[arg(long, value_parser = ["ntfy", "gotify", "home-assistant", "discord", "slack",
            "telegram", "webhook", "heartbeat"])]
        service: Option<String>,
        /// Send a problem once it has lasted this long.
        #[arg(long, value_name = "TIME", default_value = "2m", value_parser = span::parse)]
        after: Duration,
        /// Accept the self-signed certificate with this SHA-256 fingerprint.
        #[arg(long, value_name = "FINGERPRINT")]
        certificate: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List the targets with their last delivery, and the buckets that expect writes.
    List(ClientArgs),
    /// Send a test message.
    Test {
        /// The target [default: all].
        name: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Remove a target.
    Remove {
        /// The target's name.
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Keep a target that is older than a revocation, and stop reporting it.
    Keep {
        /// The target's name.
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Report a bucket that has not been written for some time.
    Expect {
        /// The bucket.
        #[arg(value_name = "ring:BUCKET")]
        bucket: String,
        /// The longest time between two writes, such as 3d, or never to stop watching.
        #[arg(value_name = "TIME", value_parser = parse_interval)]
        every_s: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
}

impl Verb {
    fn client(&self) -> &ClientArgs {
        let (Verb::Add { client, .. }
        | Verb::List(client)
        | Verb::Test { client, .. }
        | Verb::Remove { client, .. }
        | Verb::Keep { client, .. }
        | Verb::Expect { client, .. }) = self;
        client
    }
}

fn parse_interval(text: &str) -> Result<u64, String> {
    match text {
        "never" => Ok(0),
        _ if text.parse::<u64>().is_ok() => Err(format!("add a unit, as in {text}d for days")),
        _ => span::parse(text).map(|it| it.as_secs().max(1)),
    }
}

/// Runs the subcommand.
pub(crate) async fn run(Args { verb }: Args, out: &mut Out) -> Result<(), Failure> {
    let options = verb.client();
    let client = &mut target::connect(options)
        .await?
        .with_answer_time_max(ANSWER_TIME_MAX);
    let (text, result) = match &verb {
        Verb::Add {
            url,
            name,
            service,
            after,
            certificate,
            ..
        } => {
            let params = json!({"url": url, "name": name, "service": service,
                "after_s": after.as_secs(), "certificate": certificate});
            let secure = &mut client.confidential().await?;
            let Parsed::<Added> { typed, json } = call(secure, "add_notification", params).await?;
            if service.is_none() && typed.service == "webhook" && !options.json {
                note(
                    "this URL gets JSON; if it is ntfy or a heartbeat, repeat this with --service",
                );
            }
            let (name, service) = (escaped(&typed.name), escaped(&typed.service));
            (
                format!("added {name} ({service}); try it with `roundel notify test {name}`\n"),
                json,
            )
        }
        Verb::List(_) => {
            let Parsed { typed, json } = call(client, "get_notifications", json!({})).await?;
            (describe(&typed, out), json)
        }
        Verb::Test { name, .. } => return test(client, name.as_deref(), options.json, out).await,
        Verb::Remove { name, .. } => {
            let removed = call(client, "remove_notification", json!([name])).await?;
            (format!("removed {}\n", escaped(name)), removed)
        }
        Verb::Keep { name, .. } => {
            let kept = call(client, "keep_credential", json!({"target": name})).await?;
            (format!("kept {}\n", escaped(name)), kept)
        }
        Verb::Expect {
            bucket, every_s, ..
        } => {
            let bucket = bucket
                .strip_prefix(SCHEME)
                .unwrap_or(bucket)
                .trim_end_matches('/');
            let result = call(client, "expect_writes", json!([bucket, every_s])).await?;
            (format!("{}\n", expectation(bucket, *every_s)), result)
        }
    };
    Ok(match options.json {
        true => writeln!(out, "{result}"),
        false => write!(out, "{text}"),
    }?)
}

/// Tests every chosen target, even if one fails.
async fn test(
    client: &mut Client,
    name: Option<&str>,
    json: bool,
    out: &mut Out,
) -> Result<(), Failure> {
    let all: Notifications = call(client, "get_notifications", json!({})).await?;
    let names = all.targets.iter().map(|it| escaped(&it.name));
    let names = name.map_or(names.collect(), |name| vec![name.to_owned()]);
    let mut failed = names
        .is_empty()
        .then(|| Failure::new(Kind::NotFound, "there are no targets", ADD_ONE));
    for name in names {
        match call::<Parsed<Tested>>(client, "test_notification", json!([name])).await {
            Ok(result) if json => writeln!(out, "{}", result.json)?,
            Ok(result) => writeln!(out, "{name}: sent. {}", escaped(&result.typed.next))?,
            Err(failure) => {
                failed
                    .replace(failure.at(&escaped(&name)))
                    .inspect(|earlier| earlier.report(json));
            }
        }
    }
    failed.map_or(Ok(()), Err)
}

fn describe(all: &Notifications, out: &Out) -> String {
    let header = ["NAME", "SERVICE", "HOST", "AFTER", "LAST DELIVERY"];
    let rows = all.targets.iter().map(|target| {
        let delivery = match (&target.error, target.delivered_ms) {
            (Some(error), _) => format!("failed: {}", escaped(error)),
            (None, Some(ms)) => format!("{} UTC", WallTime(ms)),
            (None, None) => "none yet".to_owned(),
        };
        let (name, service) = (escaped(&target.name), escaped(&target.service));
        let host = escaped(target.host.as_deref().unwrap_or_default());
        let after = format_s(target.after_s);
        vec![name, service, host, after, delivery]
    });
    let mut text = String::new();
    match all.targets.len() {
        0 => note(&format!("there are no targets; {ADD_ONE}")),
        _ => text = table(&header, rows, out.paint).trim_end().to_owned() + "\n",
    }
    for target in all.targets.iter().filter(|it| it.exposed) {
        let name = escaped(&target.name);
        text += &format!(
            "{name} is older than a revocation; replace it, or run `roundel notify keep {name}`\n"
        );
    }
    for it in &all.buckets {
        text += &expectation(&escaped(&it.bucket), it.every_s);
        text += if it.stale { ", and is overdue\n" } else { "\n" };
    }
    text
}

fn expectation(bucket: &str, every_s: u64) -> String {
    match every_s {
        0 => format!("{SCHEME}{bucket} expects no writes"),
        _ => format!(
            "{SCHEME}{bucket} expects a write every {}",
            format_s(every_s)
        ),
    }
}

fn format_s(seconds: u64) -> String {
    format_ms(seconds.saturating_mul(1_000))
}
