//! `roundel put`: stores a value under a key.

use std::io::Write;
use std::time::Duration;

use serde::Serialize;

use super::client::args::{ClientArgs, Consistency};
use super::client::shape::{Written, short};
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, escaped};
use super::span;
use super::value::{self, EncodedValue, ReadOptions};

/// Arguments of `roundel put`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
VALUE is sent as JSON if it reads as JSON ({\"on\": true}, 42, \"text\"), and as a JSON text \
otherwise (hello). @FILE and - (standard input) are stored as bytes, exactly as they are; with \
--json-value their content is stored as JSON.

  roundel put lamp '{\"on\": true}'
  roundel put greeting 'good morning'
  roundel put photo @photo.jpg
  date | roundel put now -")]
pub struct Args {
    /// 1 to 1,024 bytes of UTF-8.
    key: String,
    /// JSON, a text, @FILE or - (at most 512 KiB).
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Store VALUE as a text whatever it looks like: 42, @home, -.
    #[arg(long, conflicts_with = "json_value")]
    string: bool,
    /// Store VALUE, or the content of @FILE or -, as JSON; refuse it if it is not.
    #[arg(long)]
    json_value: bool,
    /// How many copies must have it on stable storage [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    /// Of a strong key (strong/…): only if there is none yet.
    #[arg(long, conflicts_with = "expect")]
    new: bool,
    /// Of a strong key: only if this version stands there, as `get --json` says it.
    #[arg(long, value_name = "VERSION")]
    expect: Option<String>,
    /// Of a strong key: it goes after this.
    #[arg(long, value_name = "TIME", value_parser = span::parse)]
    ttl: Option<Duration>,
    /// Of a strong key: only while this lease runs, as `roundel lock` names it.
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
    let boards = match written.acks {
        1 => "1 board".to_owned(),
        acks => format!("{acks} boards"),
    };
    writeln!(
        out,
        "stored {} on {boards} (owner {})",
        escaped(&args.key),
        short(&written.node)
    )?;
    if written.degraded {
        let hinted = match written.hinted {
            0 => String::new(),
            n => format!("; {n} more kept for it elsewhere until it is back"),
        };
        writeln!(
            out,
            "{}",
            out.paint.warn(&format!(
                "a board that should hold it is absent or takes no puts{hinted}"
            ))
        )?;
    }
    Ok(())
}
