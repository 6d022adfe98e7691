//! `roundel relay`: the ring's message log. `log` reads it; `send` writes to it as any device
//! would.

use std::io::Write;
use std::time::Duration;

use clap::Subcommand;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::client::args::ClientArgs;
use super::client::rpc::Client;
use super::client::{roster, target, zone};
use super::failure::{Failure, Kind};
use super::output::out::{Out, escaped};
use super::system::random;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_runtime::relay::PORT_CLIENTS;
use roundel_service::method::message::Messages;
use roundel_service::relay::{EntryKind, EntryRow};

/// Timeout for a board to acknowledge a message.
const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// The polling interval of `--follow`.
const FOLLOW_PERIOD: Duration = Duration::from_secs(1);
/// The length of a generated message. With the time, its log line fits in 80 columns.
const RANDOM_LENGTH: std::ops::RangeInclusive<usize> = 32..=60;

/// Arguments of `roundel relay`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
To enable the message log, set `on = true` in the [relay] section of each board's configuration. \
Any device on the LAN can then add a message by sending a line of text to TCP port 55552 of a \
board, for example with `echo hello | nc BOARD 55552`.")]
pub struct Args {
    #[command(subcommand)]
    what: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the messages that a board has logged.
    Log {
        /// Keep printing new messages as they arrive.
        #[arg(short, long)]
        follow: bool,
        /// The number of recent messages to print.
        #[arg(short = 'n', long, default_value_t = 100, value_name = "COUNT")]
        lines: usize,
        /// Show only client messages, audit entries, or refused administrative calls.
        #[arg(long, value_parser = ["message", "audit", "refusal"])]
        kind: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Send a message, or without TEXT a random test message every ten seconds.
    Send(Send),
}

#[derive(Debug, clap::Args)]
struct Send {
    /// The message. It is sent once, unless --count is given.
    text: Option<String>,
    /// Seconds between messages.
    #[arg(short, long, default_value_t = 10.0, value_name = "SECONDS")]
    interval: f64,
    /// Send to each board in turn, instead of to a random one.
    #[arg(short, long, alias = "roundRobin")]
    round_robin: bool,
    /// Send only to this host.
    #[arg(short, long, alias = "specificHost", value_name = "HOST")]
    specific_host: Option<String>,
    /// Send to this machine (127.0.0.1).
    #[arg(long, conflicts_with = "specific_host")]
    testing: bool,
    /// The number of messages to send.
    #[arg(short = 'n', long, value_name = "COUNT")]
    count: Option<usize>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Prints the log, or sends messages.
///
/// # Errors
/// Fails if no board is found or the call fails, and with "unavailable" if the board has no message
/// log.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    match &args.what {
        Action::Log {
            follow,
            lines,
            kind,
            client,
        } => log(client, *follow, *lines, kind.as_deref(), out).await,
        Action::Send(send) => self::send(send, out).await,
    }
}

async fn log(
    args: &ClientArgs,
    follow: bool,
    lines: usize,
    kind: Option<&str>,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    let mut params = json!({"limit": lines.clamp(1, 1_000)});
    if let Some(kind) = kind {
        params["kind"] = kind.into();
    }
    loop {
        let reply: Messages = client.call_as("get_messages", &params).await?;
        for message in &reply.messages {
            print(message, args.json, out)?;
        }
        if !follow {
            return Ok(());
        }
        out.flush()?;
        if let Some(last) = reply.messages.last() {
            params["after"] = last.number.into();
            params["limit"] = 1_000.into();
        }
        sleep(FOLLOW_PERIOD).await;
    }
}

fn print(message: &EntryRow, json: bool, out: &mut Out) -> Result<(), Failure> {
    let EntryRow {
        number,
        time,
        board,
        kind,
        text,
    } = message;
    if json {
        let line =
            json!({"number": number, "time": time, "board": board, "kind": kind, "text": text});
        return Ok(writeln!(out, "{line}")?);
    }
    let time = time.as_deref().unwrap_or("no clock");
    // The marker is in a column that clients cannot write to, so they cannot forge it.
    let origin = match kind {
        EntryKind::Audit => "AUDIT".to_owned(),
        EntryKind::Refusal => "REFUSAL".to_owned(),
        EntryKind::Message => board.short(),
    };
    Ok(writeln!(
        out,
        "{}  {origin:8}  {}",
        escaped(time),
        escaped(text)
    )?)
}

async fn send(args: &Send, out: &mut Out) -> Result<(), Failure> {
    let hosts = match (&args.specific_host, args.testing) {
        (Some(host), _) => vec![host.clone()],
        (None, true) => vec!["127.0.0.1".to_owned()],
        (None, false) => online_hosts(target::connect(&args.client).await?).await?,
    };
    let mut rng = seeded(random()?, 0);
    let count = args.count.unwrap_or(match args.text {
        Some(_) => 1,
        None => usize::MAX,
    });
    let pause = Duration::try_from_secs_f64(args.interval);
    let pause = pause.map_err(|_| {
        Failure::usage(
            "--interval must be zero or more seconds",
            "use a value such as --interval 2.5",
        )
    })?;
    for number in 0..count {
        if number > 0 {
            sleep(pause).await;
        }
        let text = args
            .text
            .clone()
            .unwrap_or_else(|| random_message(&mut rng));
        let index = match args.round_robin {
            true => number % hosts.len(),
            false => rng.random_range(0..hosts.len()),
        };
        let host = &hosts[index];
        let reply = timeout(ACK_TIMEOUT, send_line(host, &text)).await;
        match reply.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into())) {
            Err(error) if count == 1 => return Err(unreachable_failure(host, &error)),
            // Carry on after an error: the next message goes to another board, or is sent later.
            sent => writeln!(
                out,
                "{}",
                describe_delivery(host, &text, sent, args.client.json)
            )?,
        }
        out.flush()?;
    }
    Ok(())
}

/// Formats the outcome of sending one message, as text or as JSON.
fn describe_delivery(host: &str, text: &str, sent: std::io::Result<()>, json: bool) -> String {
    match (sent.err().map(|error| error.to_string()), json) {
        (error, true) => {
            json!({"host": host, "text": text, "sent": error.is_none(), "error": error}).to_string()
        }
        (None, false) => format!("{}: {}", escaped(host), escaped(text)),
        (Some(error), false) => format!("{}: not sent: {error}", escaped(host)),
    }
}

/// Returns the addresses of the online boards.
async fn online_hosts(mut client: Client) -> Result<Vec<String>, Failure> {
    let members = client.cluster().await?.nodes;
    let alive = members.iter().filter(|it| it.alive);
    let hosts = Vec::from_iter(alive.filter_map(|it| roster::endpoint(&it.node).map(zone::host)));
    match hosts.is_empty() {
        true => Ok(vec![zone::host(client.address())]),
        false => Ok(hosts),
    }
}

async fn send_line(host: &str, text: &str) -> std::io::Result<()> {
    let mut stream = TcpStream::connect((host, PORT_CLIENTS)).await?;
    stream.write_all(format!("{text}\r\n").as_bytes()).await?;
    let mut ack = [0; 4];
    stream.read_exact(&mut ack).await?;
    match &ack == b"ok\r\n" {
        true => Ok(()),
        false => Err(std::io::ErrorKind::InvalidData.into()),
    }
}

fn unreachable_failure(host: &str, error: &std::io::Error) -> Failure {
    Failure::new(
        Kind::Unavailable,
        format!("cannot send a message to {}: {error}", escaped(host)),
        "set `on = true` in the [relay] section of the board's configuration, and restart it",
    )
}

/// Generates a test message of random lower-case letters, for `relay send` without a text.
fn random_message(rng: &mut Rng) -> String {
    let length = rng.random_range(RANDOM_LENGTH);
    let letters = (0..length).map(|_| char::from(rng.random_range(b'a'..=b'z')));
    letters.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivery_is_reported_as_a_json_line() {
        let of = |sent| -> serde_json::Value {
            serde_json::from_str(&describe_delivery("attic", "hi", sent, true)).unwrap()
        };
        let sent = json!({"host": "attic", "text": "hi", "sent": true, "error": null});
        assert_eq!(of(Ok(())), sent);
        let failed = json!({"host": "attic", "text": "hi", "sent": false, "error": "refused"});
        assert_eq!(of(Err(std::io::Error::other("refused"))), failed);
    }
}
