//! `roundel notify`: chooses where the ring reports its problems.

use std::io::Write;
use std::time::Duration;

use serde_json::{Value, json};

use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::file::location::SCHEME;
use crate::file::session::failure_of;
use crate::output::out::{Out, escaped, format_ms, note, table};
use crate::span;
use roundel_base::time::WallTime;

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
            let added = call(
                &mut client.confidential().await?,
                "add_notification",
                params,
            )
            .await?;
            if service.is_none() && added["service"] == "webhook" && !options.json {
                crate::output::out::note(
                    "this URL gets JSON; if it is ntfy or a heartbeat, repeat this with --service",
                );
            }
            let (name, service) = (text_of(&added["name"]), text_of(&added["service"]));
            (
                format!("added {name} ({service}); try it with `roundel notify test {name}`\n"),
                added,
            )
        }
        Verb::List(_) => {
            let all = call(client, "get_notifications", json!({})).await?;
            (describe(&all, out), all)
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

async fn call(client: &mut Client, method: &str, params: Value) -> Result<Value, Failure> {
    client.call_as(method, &params).await.map_err(failure_of)
}

/// Tests every chosen target, even if one fails.
async fn test(
    client: &mut Client,
    name: Option<&str>,
    json: bool,
    out: &mut Out,
) -> Result<(), Failure> {
    let all = call(client, "get_notifications", json!({})).await?;
    let names = rows(&all["targets"]).iter().map(|it| text_of(&it["name"]));
    let names = name.map_or(names.collect(), |name| vec![name.to_owned()]);
    let mut failed = names
        .is_empty()
        .then(|| Failure::new(Kind::NotFound, "there are no targets", ADD_ONE));
    for name in names {
        match call(client, "test_notification", json!([name])).await {
            Ok(result) if json => writeln!(out, "{result}")?,
            Ok(result) => writeln!(out, "{name}: sent. {}", text_of(&result["next"]))?,
            Err(failure) => {
                failed
                    .replace(failure.at(&escaped(&name)))
                    .inspect(|earlier| earlier.report(json));
            }
        }
    }
    failed.map_or(Ok(()), Err)
}

fn describe(all: &Value, out: &Out) -> String {
    let mut lines = vec![
        ["NAME", "SERVICE", "HOST", "AFTER", "LAST DELIVERY"]
            .map(String::from)
            .to_vec(),
    ];
    for target in rows(&all["targets"]) {
        let mut line = ["name", "service", "host"]
            .map(|it| text_of(&target[it]))
            .to_vec();
        line.push(format_s(target["after_s"].as_u64().unwrap_or(0)));
        line.push(
            match (target["error"].as_str(), target["delivered_ms"].as_u64()) {
                (Some(error), _) => format!("failed: {}", escaped(error)),
                (None, Some(ms)) => format!("{} UTC", WallTime(ms)),
                (None, None) => "none yet".to_owned(),
            },
        );
        lines.push(line);
    }
    let mut text = String::new();
    match lines.len() {
        1 => note(&format!("there are no targets; {ADD_ONE}")),
        _ => text = table(&lines, out.paint).trim_end().to_owned() + "\n",
    }
    for target in rows(&all["targets"])
        .iter()
        .filter(|it| it["exposed"] == true)
    {
        let name = text_of(&target["name"]);
        text += &format!(
            "{name} is older than a revocation; replace it, or run `roundel notify keep {name}`\n"
        );
    }
    for bucket in rows(&all["buckets"]) {
        text += &expectation(
            &text_of(&bucket["bucket"]),
            bucket["every_s"].as_u64().unwrap_or(0),
        );
        text += if bucket["stale"] == true {
            ", and is overdue\n"
        } else {
            "\n"
        };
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

fn rows(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text_of(value: &Value) -> String {
    escaped(value.as_str().unwrap_or_default())
}
