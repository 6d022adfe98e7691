//! `roundel get`: prints the value of a key.

use std::io::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::value::RawValue;

use super::client::args::{ClientArgs, Consistency};
use super::client::item::Found;
use super::client::rpc::RpcError;
use super::client::target;
use super::failure::{Failure, Kind};
use super::file::location::SCHEME;
use super::output::out::{Out, counted, note, one_line};
use roundel_base::time::WallTime;

/// Arguments of `roundel get`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A JSON value is printed as it was stored, followed by a newline. With --raw, a string is printed \
without quotes, bytes are printed unchanged, and no newline is added. The exit code is 3 if the \
key does not exist.

Examples:
  roundel get lamp
  roundel get --raw photo > photo.jpg")]
pub struct Args {
    /// The key to read.
    key: String,
    /// Print only the content: a string without quotes, bytes unchanged, no newline.
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Also print when an ordinary key was written, and when it expires, to standard error.
    #[arg(long)]
    times: bool,
    /// How many replicas must reply [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Serialize)]
struct Params<'a> {
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    consistency: Option<Consistency>,
}

/// Prints the value.
///
/// # Errors
/// Fails if no board is found or the call fails, and with "not found" if the key has no value.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let params = Params {
        key: &args.key,
        consistency: args.consistency,
    };
    let explain = |error: RpcError| match Failure::from(error) {
        failure if failure.kind() == Kind::NotFound && args.key.starts_with(SCHEME) => {
            failure.with_next("`get` reads keys; for a file, use `roundel cp ring:BUCKET/KEY .`")
        }
        failure => failure,
    };
    if args.client.json {
        let result = client.call("get", &params).await.map_err(explain)?;
        return Ok(writeln!(out, "{}", one_line(result.get()))?);
    }
    let reply: Found = client.call_as("get", &params).await.map_err(explain)?;
    if reply.degraded {
        note("a replica is offline, so this value may be out of date");
    }
    if args.times {
        note(&times(&reply));
    }
    let (json, base64) = (reply.value.as_deref(), reply.value_base64.as_deref());
    print_value(json, base64, args.raw, "get", client.address(), out)
}

fn times(found: &Found) -> String {
    let text = |label, ms: Option<u64>| ms.map(|ms| format!("{label} {} UTC", WallTime(ms)));
    let written = text("written", found.written_ms);
    let written =
        written.unwrap_or("this value has no time: it is a strong key, or no clock was set".into());
    written + &text(", expires", found.expires_ms).unwrap_or_default()
}

/// Prints the value that the board at `from` has sent as JSON or in base64. `verb` names the
/// command in an error.
pub(super) fn print_value(
    json: Option<&RawValue>,
    base64: Option<&str>,
    raw: bool,
    verb: &str,
    from: std::net::SocketAddr,
    out: &mut Out,
) -> Result<(), Failure> {
    let bytes = match (json, base64) {
        (Some(json), None) => {
            let json = json.get();
            if !raw {
                return Ok(writeln!(out, "{json}")?);
            }
            match serde_json::from_str::<String>(json) {
                Ok(text) => text.into_bytes(),
                Err(_) => json.as_bytes().to_vec(),
            }
        }
        (None, Some(text)) => decode(text, from)?,
        _ => return Err(malformed_reply(from).into()),
    };
    if !raw && out.is_terminal && !is_text(&bytes) {
        return Err(Failure::new(
            Kind::Failed,
            format!("the value is binary ({})", counted(bytes.len(), "byte")),
            format!("write it to a file: roundel {verb} --raw KEY > FILE"),
        ));
    }
    match raw {
        true => out.write_raw(&bytes)?,
        false => out.write_all(&bytes)?,
    }
    Ok(())
}

fn decode(text: &str, from: std::net::SocketAddr) -> Result<Vec<u8>, Failure> {
    BASE64_STANDARD
        .decode(text)
        .map_err(|_| malformed_reply(from).into())
}

fn malformed_reply(address: std::net::SocketAddr) -> RpcError {
    RpcError::Foreign {
        address,
        status: 200,
        excerpt: "a value that is neither JSON nor base64".to_owned(),
    }
}

/// Returns whether the bytes are text that is safe to print on a terminal.
fn is_text(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| {
        text.chars()
            .all(|c| !c.is_control() || matches!(c, '\n' | '\t' | '\r'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_sequences_and_invalid_utf8_are_not_text() {
        assert!(is_text("Zeile 1\n\tZeile 2 ä\r\n".as_bytes()));
        assert!(!is_text(b"\x1b[2J"));
        assert!(!is_text(b"\xff\xd8"));
    }
}
