//! `roundel field`: sets, prints or removes one field of a map.

use std::io::Write;

use serde_json::json;
use serde_json::value::RawValue;

use super::{Change, Members, Options, REPEAT, parse_name, to_json};
use crate::client::item::Found;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, escaped, note, one_line};
use crate::value::{self, EncodedValue, ReadOptions};

/// Arguments of `roundel field`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
With VALUE or --remove, changes the field and prints the whole map. Without either, prints the \
field; the exit code is 3 if it does not exist. If VALUE is valid JSON, it is stored as JSON, and \
otherwise as a string. Changes to different fields never overwrite each other.

Examples:
  roundel field heating target 21.5
  roundel field heating target
  roundel field heating target --remove")]
pub(crate) struct Args {
    /// The key of the map.
    key: String,
    /// The name of the field.
    #[arg(allow_negative_numbers = true, value_parser = parse_name)]
    name: String,
    /// JSON, a string, or JSON from @FILE or - (standard input).
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: Option<String>,
    /// Store VALUE as a string, even if it looks like JSON, @FILE or -.
    #[arg(long, requires = "value")]
    pub(crate) string: bool,
    /// Remove the field.
    #[arg(long, conflicts_with_all = ["value", "string"])]
    remove: bool,
    #[command(flatten)]
    pub(crate) options: Options,
}

/// Changes the field and prints the map, or prints the field.
///
/// # Errors
/// Fails if the value is invalid, no board is found or the call fails, and with "not found" if the
/// field to print does not exist.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let (method, fields) = match &args.value {
        Some(value) => {
            let value = read_value(value, args.string)?;
            let fields = Members::from([(args.name.clone(), value)]);
            ("set_fields", to_json(&fields))
        }
        None if args.remove => ("remove_fields", to_json(&json!([args.name]))),
        None => return print(&args, out).await,
    };
    let change = Change {
        method,
        key: &args.key,
        parameter: "fields",
        operand: fields,
        if_unknown: REPEAT,
    };
    change.apply(&args.options, out).await
}

/// Interprets VALUE as `put` does, except that a field cannot hold bytes.
fn read_value(argument: &str, string: bool) -> Result<Box<RawValue>, Failure> {
    let json = argument == "-" || argument.starts_with('@');
    match value::read(argument, ReadOptions { string, json }) {
        Ok(EncodedValue::Json(value)) => Ok(value),
        Ok(EncodedValue::Base64(_)) => unreachable!("files are read as JSON"),
        Err(failure) if failure.kind() == Kind::Usage => Err(failure
            .with_next("a field holds JSON; correct the input, or store it with `roundel put`")),
        Err(failure) => Err(failure),
    }
}

async fn print(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.options.client).await?;
    let mut params = json!({"key": args.key});
    if let Some(level) = args.options.consistency {
        params["consistency"] = json!(level);
    }
    let reply: Found = client.call_as("get", &params).await?;
    if reply.degraded {
        note("a replica is offline, so this value may be out of date");
    }
    let value = reply.value.as_deref().unwrap_or(RawValue::NULL);
    let fields = serde_json::from_str::<Members>(value.get());
    let (key, name) = (escaped(&args.key), escaped(&args.name));
    let next = "show the whole value with `roundel get`";
    let fields =
        fields.map_err(|_| Failure::new(Kind::Failed, format!("'{key}' is not a map"), next))?;
    let Some(field) = fields.get(&args.name) else {
        let what = format!("'{key}' has no field '{name}'");
        return Err(Failure::new(Kind::NotFound, what, next));
    };
    Ok(writeln!(out, "{}", one_line(field.get()))?)
}
