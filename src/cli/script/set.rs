//! `roundel script set`: defines a method, or replaces the code of an existing one.

use std::path::PathBuf;

use serde_json::Value;

use super::program::Program;
use super::read;
use crate::client::args::ClientArgs;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped};

/// Arguments of `roundel script set`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The method's name. The file must define a function with this name.
    name: String,
    /// The JavaScript file, or `-` for standard input.
    file: PathBuf,
    /// The time limit for each run, in milliseconds.
    #[arg(long, value_name = "MS")]
    timeout: Option<u64>,
    /// Allow several calls to run at the same time on a board.
    #[arg(long)]
    parallel: bool,
    /// The access that a caller needs: read or write.
    #[arg(long, value_name = "SCOPE")]
    scope: Option<String>,
    /// The access that the method runs with, regardless of the caller: read or write.
    #[arg(long, value_name = "SCOPE")]
    grant: Option<String>,
    /// Reset all settings that are not given to their defaults, and resume the method if paused.
    #[arg(long)]
    reset: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

pub(super) async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let code = read(&args.file)?;
    if code.trim().is_empty() {
        return Err(Failure::usage(
            format!("{} is empty", args.file.display()),
            "to remove a method, use `roundel script remove NAME`",
        ));
    }
    let mut client = target::connect(&args.client).await?;
    let program = Program::fetch(&mut client).await?;
    let old = program
        .rows()
        .find(|row| row.kind.is_method() && row.name == args.name);
    let mut params = old
        .filter(|_| !args.reset)
        .map(|row| row.settings())
        .unwrap_or_default();
    let given = [
        ("name", Some(Value::from(args.name.as_str()))),
        ("code", Some(code.into())),
        ("timeout", args.timeout.map(Value::from)),
        ("parallel", args.parallel.then_some(true.into())),
        ("scope", args.scope.as_deref().map(Value::from)),
        ("grant", args.grant.as_deref().map(Value::from)),
    ];
    for (member, value) in given {
        params.extend(value.map(|value| (member.to_owned(), value)));
    }
    let result = client.call("set_method", &params).await?;
    let name = escaped(&args.name);
    let message = match params.contains_key("paused") {
        true => format!("defined {name}; it is paused until `roundel script resume {name}`"),
        false => format!("defined {name}"),
    };
    Ok(out.report(args.client.json, result, &message)?)
}
