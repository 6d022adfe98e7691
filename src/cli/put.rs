//! `roundel put`: stores a value under a key.

use std::io::Write;
use std::time::Duration;

use serde::Serialize;

use super::client::args::{ClientArgs, Consistency};
use super::client::item::Written;
use super::client::roster::short;
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, counted, escaped};
use super::span;
use super::value::{self, EncodedValue, ReadOptions};

/// Arguments of `roundel put`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
If VALUE is valid JSON ({\"on\": true}, 42, \"text\"), it is stored as JSON. Anything else \
(hello) is stored as a JSON string. @FILE and - (standard input) are stored as bytes, unchanged, \
unless you add --json-value. A key that starts with strong/ is a strong key.

Examples:
  roundel put lamp '{\"on\": true}'
  roundel put greeting 'good morning'
  roundel put motion true --ttl 5m
  roundel put photo @photo.jpg
  date | roundel put now -")]
pub struct Args {
    /// The key: 1 to 1,024 bytes of UTF-8.
    key: String,
    /// JSON, a string, @FILE, or - for standard input (at most 512 KiB).
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Store VALUE as a string, even if it looks like JSON, @FILE or -.
    #[arg(long, conflicts_with = "json_value")]
    string: bool,
    /// Store VALUE, or the content of @FILE or -, as JSON; fail if it is not valid JSON.
    #[arg(long)]
    json_value: bool,
    /// How many replicas must have written the value to disk [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    /// Strong keys only: store the value only if the key does not exist.
    #[arg(long, conflicts_with = "expect")]
    new: bool,
    /// Strong keys only: store the value only if the key has this version (see `get --json`).
    #[arg(long, value_name = "VERSION")]
    expect: Option<String>,
    /// Remove the key after this time, such as 30s, 5m or 1d.
    #[arg(long, value_name = "TIME", value_parser = span::parse)]
    ttl: Option<Duration>,
    /// Strong keys only: store the value only while this lease from `roundel lock` is valid.
    #[arg(long, value_name = "LEASE")]
    held: Option<u64>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Parameters of the method `put`.
#[derive(Serialize)]
pub(super) struct Params<'a> {
    pub(super) key: &'a str,
    #[serde(flatten)]
    pub(super) value: PutValue<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) consistency: Option<Consistency>,
    /// The expected version. `None`: unconditional. `Some(None)`: the key must not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expect: Option<Option<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ttl_s: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) held: Option<u64>,
}

/// The value of a put. Exactly one of the two members is set.
#[derive(Serialize)]
pub(super) struct PutValue<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<&'a serde_json::value::RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) value_base64: Option<&'a str>,
}

impl<'a> From<&'a EncodedValue> for PutValue<'a> {
    fn from(encoded: &'a EncodedValue) -> Self {
        match encoded {
            EncodedValue::Json(raw) => PutValue {
                value: Some(raw),
                value_base64: None,
            },
            EncodedValue::Base64(text) => PutValue {
                value: None,
                value_base64: Some(text),
            },
        }
    }
}

/// Stores the value and prints how many replicas acknowledged it.
///
/// # Errors
/// Fails if the value is invalid, no board is found or the call fails.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let options = ReadOptions {
        string: args.string,
        json: args.json_value,
    };
    let encoded = value::read(&args.value, options)?;
    let mut client = target::connect(&args.client).await?;
    let params = Params {
        key: &args.key,
        value: PutValue::from(&encoded),
        consistency: args.consistency,
        expect: match args.new {
            true => Some(None),
            false => args.expect.as_deref().map(Some),
        },
        ttl_s: args.ttl.map(|ttl| ttl.as_secs()),
        held: args.held,
    };
    if args.client.json {
        let result = client.call("put", &params).await?;
        return Ok(writeln!(out, "{}", result.get())?);
    }
    let written: Written = client.call_as("put", &params).await?;
    if written.buffered {
        let key = escaped(&args.key);
        return Ok(writeln!(
            out,
            "buffered {key} in the board's memory; it is not on disk yet"
        )?);
    }
    let boards = counted(written.acks, "board");
    writeln!(
        out,
        "stored {} on {boards} (primary {})",
        escaped(&args.key),
        short(&written.node.unwrap_or_default())
    )?;
    if written.degraded {
        let hinted = match written.hinted {
            0 => String::new(),
            n => format!("; {} will be delivered later", counted(n, "replica")),
        };
        writeln!(
            out,
            "{}",
            out.paint.warn(&format!(
                "a board that should store this key is offline or cannot write{hinted}"
            ))
        )?;
    }
    Ok(())
}
