//! `roundel council prove` and `verify`: proofs of a key's value and holder.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use super::{call, connect};
use crate::client::args::ClientArgs;
use crate::failure::{Failure, Kind};
use crate::list::format_value;
use crate::output::out::{Out, counted, escaped, note, one_line};
use crate::put::PutValue;
use roundel_base::id::Id;
use roundel_base::text::{self, TextError};
use roundel_council::machine::verify_proof;
use roundel_council::wire::Proof;

/// The size limit of the input. The largest proof has 1.1 MB, which deep indentation and UTF-16
/// multiply.
const INPUT_BYTES_MAX: usize = 16 * 1_024 * 1_024;
const SAVE_PROOF: &str = "pass the unchanged output of `roundel council prove KEY`";

/// Arguments of `roundel council prove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The proof is one line of JSON. It shows that the key had this value and this holder at a height, \
and stays valid after the key has changed.

Example:
  roundel council prove charger/friday-18 > proof.json")]
pub(super) struct ProveArgs {
    /// The key.
    key: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council verify`.
#[derive(Debug, clap::Args)]
#[command(after_help = "The exit code is 0 if the proof is valid, and 1 if it is not.")]
pub(super) struct VerifyArgs {
    /// The file with the proof, or - for standard input.
    #[arg(default_value = "-")]
    file: String,
    /// The council's id: 64 hex digits. Take it from a source that you trust, not from the proof.
    #[arg(long, value_name = "ID")]
    council: Id,
    /// Print the result as JSON. Errors are printed as JSON on standard error.
    #[arg(long)]
    pub(super) json: bool,
}

/// The statement of a valid proof, for `--json`.
#[derive(Serialize)]
struct Verified<'a> {
    key: &'a str,
    #[serde(flatten)]
    value: PutValue<'a>,
    by: &'a str,
    version: u64,
    height: u64,
    signers: usize,
    sites: usize,
}

/// A response to `get_proof`, as curl saves it.
#[derive(Deserialize)]
struct Response {
    result: Proof,
}

/// Prints a proof.
pub(super) async fn prove(args: &ProveArgs, out: &mut Out) -> Result<(), Failure> {
    let board = &mut connect(&args.client).await?;
    let proof: Box<RawValue> = call(board, "get_proof", &json!({"key": args.key})).await?;
    Ok(writeln!(out, "{}", in_ascii(&one_line(proof.get())))?)
}

/// Checks a proof, and prints what it shows.
pub(super) fn verify(args: &VerifyArgs, out: &mut Out) -> Result<(), Failure> {
    let proof = read(&args.file)?;
    let charter = verify_proof(&proof, args.council).map_err(|error| {
        let next = "check the id given with --council; if it is right, do not trust this proof";
        let what = escaped(&format!("the proof is not valid: {error}"));
        Failure::new(Kind::Failed, what, next)
    })?;
    let entry = &proof.entry;
    // A site that lies may have marked any bytes as JSON.
    let json = serde_json::from_slice::<&RawValue>(&entry.value).ok();
    let json = json.filter(|_| entry.is_json);
    let base64 = BASE64_STANDARD.encode(&*entry.value);
    let verified = Verified {
        key: &entry.key,
        value: PutValue {
            value: json,
            value_base64: json.is_none().then_some(&base64),
        },
        by: entry.by.as_str(),
        version: entry.version,
        height: proof.block.height,
        signers: proof.certificate.votes.len(),
        sites: charter.seats.len(),
    };
    if args.json {
        let line = serde_json::to_string(&verified).expect("the statement is JSON");
        return Ok(writeln!(out, "{}", one_line(&line))?);
    }
    let size = counted(entry.value.len(), "byte");
    let value = match (json, str::from_utf8(&entry.value)) {
        (Some(_), _) => format_value(json, None),
        (None, Ok(text)) => format!("{size} of text: {}", escaped(text)),
        (None, Err(_)) => format!("{size}, in base64: {base64}"),
    };
    let (valid, sites) = (out.paint.good("valid"), verified.sites as u64);
    let (signers, sites) = (verified.signers, counted(sites, "site"));
    writeln!(out, "{valid}: signed by {signers} of {sites}")?;
    writeln!(out, "key:     {}", escaped(verified.key))?;
    writeln!(out, "holder:  {}", verified.by)?;
    writeln!(out, "version: {}", verified.version)?;
    writeln!(out, "height:  {}", verified.height)?;
    Ok(writeln!(out, "value:   {value}")?)
}

/// Reads and parses a file, or standard input for `-`.
fn read(path: &str) -> Result<Proof, Failure> {
    let (name, source): (_, io::Result<Box<dyn Read>>) = match path {
        "-" => ("standard input".to_owned(), Ok(Box::new(io::stdin()))),
        _ => (escaped(path), File::open(path).map(|it| Box::new(it) as _)),
    };
    if path == "-" && io::stdin().is_terminal() {
        note("reading the proof from standard input; Ctrl-D ends it");
    }
    let mut bytes = Vec::new();
    let limit = INPUT_BYTES_MAX as u64 + 1;
    if let Err(error) = source.and_then(|it| it.take(limit).read_to_end(&mut bytes)) {
        let what = format!("{name} cannot be read: {error}");
        return Err(Failure::new(Kind::Failed, what, "check the path"));
    }
    parse(&bytes).map_err(|cause| {
        let what = format!("{name} is not a proof: {}", escaped(&cause));
        Failure::new(Kind::Failed, what, SAVE_PROOF)
    })
}

/// Parses a proof. The error is the cause, for the user.
fn parse(bytes: &[u8]) -> Result<Proof, String> {
    if bytes.len() > INPUT_BYTES_MAX {
        return Err(format!("it exceeds {} MiB", INPUT_BYTES_MAX >> 20));
    }
    let text = match text::read(bytes) {
        Err(TextError::Utf16) => Cow::Owned(from_utf16(bytes).ok_or("it is damaged UTF-16")?),
        other => Cow::Borrowed(other.map_err(|error| error.to_string())?),
    };
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    serde_json::from_str(&text).or_else(|error| {
        let response = serde_json::from_str::<Response>(&text);
        response.map(|it| it.result).map_err(|_| error.to_string())
    })
}

/// Decodes JSON in UTF-16 of either byte order, as `>` writes it in Windows PowerShell.
fn from_utf16(bytes: &[u8]) -> Option<String> {
    let decode = match bytes {
        [0xfe, 0xff, ..] | [0, ..] => u16::from_be_bytes,
        _ => u16::from_le_bytes,
    };
    let units = bytes.chunks(2).map(|it| it.try_into().ok().map(decode));
    let text = String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()?;
    Some(text.trim_start_matches('\u{feff}').to_owned())
}

/// Escapes the characters of JSON that are not printable ASCII. A shell or mail program that
/// assumes another encoding would otherwise change the key, and so invalidate the proof.
fn in_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte < 0x7f => ascii.push(byte.into()),
            _ => ascii.push_str(&format!("\\u{unit:04x}")),
        }
    }
    ascii
}
