//! `roundel script` manages the ring's program and syncs it with files. `roundel job` runs code
//! once.

mod folder;
mod log;
mod program;
mod set;
mod zone;

use std::io::Write;
use std::path::PathBuf;

use clap::Subcommand;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::client::args::ClientArgs;
use super::client::rpc::{Client, Route};
use super::client::target;
use super::failure::{Failure, Kind};
use super::output::out::{Out, escaped, note, one_line, table};
use crate::path::read_at_most;
use folder::Push;
pub(crate) use program::{MASK, METADATA};
use program::{Program, Row};
use roundel_base::text::counted;
use roundel_base::{limit, text};
use roundel_service::program::method::ProgramDiff;

/// Arguments of `roundel script`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
To define a method, write a JavaScript file with a function of the same name:

  echo 'function sum(p) { return p[0] + p[1] }' > sum.js
  roundel script set sum sum.js
  roundel call sum '[1, 2]'

To run a method every night, on one board of the ring:

  roundel call set_timer '{\"name\": \"nightly\", \"method\": \"sum\", \"params\": [1, 2],
      \"at\": \"03:00\", \"zone\": \"Europe/Berlin\", \"loop\": true}'

Listing and changing definitions requires admin access: pass --key FILE, or run the command on a \
board.")]
pub struct Args {
    #[command(subcommand)]
    what: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List all definitions, with the result of each one's last run.
    List {
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Print a method's code, or the settings of any other definition.
    Show {
        /// The name of the definition.
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Define a method from a JavaScript file. An existing method keeps its other settings.
    Set(set::Args),
    /// Show or set the time zone that `Date` uses on every board.
    Zone(zone::Args),
    /// Remove a method, timer, trigger, route, alias or device.
    Remove {
        /// The name of the definition.
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Stop a definition from running, without removing it.
    Pause(Pause),
    /// Resume a paused definition.
    Resume(Pause),
    /// Print the recent script runs on all boards, with their output.
    Log {
        /// Show only the runs of this definition.
        name: Option<String>,
        /// Keep printing new runs as they finish.
        #[arg(short, long)]
        follow: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Dry-run a file, and print the changes that it would make.
    Test {
        /// A JavaScript file that defines a function named after the file, or ends with a value.
        file: PathBuf,
        /// The function's parameters, as JSON.
        #[arg(long, value_name = "JSON", default_value = "null")]
        params: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Save all definitions to a directory: NAME.js for each method, program.json for the rest.
    Pull {
        /// The directory with the definitions.
        directory: PathBuf,
        /// Replace files that have other content without asking.
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Load the definitions in a directory into the ring, either all of them or none.
    Push {
        /// The directory with the definitions.
        directory: PathBuf,
        /// Also remove the definitions that are not in the directory.
        #[arg(long)]
        replace: bool,
        /// Print what would change, without changing anything.
        #[arg(long)]
        dry: bool,
        /// Remove definitions without asking.
        #[arg(short, long, requires = "replace")]
        yes: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
}

#[derive(Debug, clap::Args)]
struct Pause {
    /// The name of the definition.
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Apply to all definitions.
    #[arg(long, conflicts_with = "name")]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `roundel job`.
#[derive(Debug, clap::Args)]
#[command(after_help = "For example:

  roundel job '6 * 7'
  roundel job 'ring.list(\"lamp/\").items.map(item => item.key)'")]
pub struct JobArgs {
    /// The JavaScript to run. The value of its last statement is printed.
    code: String,
    /// The value of `params` in the code, as JSON.
    #[arg(long, value_name = "JSON", default_value = "null")]
    params: String,
    /// The time limit, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 1_000)]
    timeout: u64,
    /// Print what would change, without changing anything.
    #[arg(long)]
    dry: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if no board is found, a call fails, or a file cannot be read or written.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    match args.what {
        Action::List { client } => list(&client, out).await,
        Action::Show { name, client } => show(&name, &client, out).await,
        Action::Set(args) => set::run(&args, out).await,
        Action::Zone(args) => zone::run(&args, out).await,
        Action::Remove { name, client } => remove(&name, &client, out).await,
        Action::Pause(pause) => self::pause(&pause, true, out).await,
        Action::Resume(pause) => self::pause(&pause, false, out).await,
        Action::Log {
            name,
            follow,
            client,
        } => log::run(name.as_deref(), follow, &client, out).await,
        Action::Test {
            file,
            params,
            client,
        } => test(&file, &params, &client, out).await,
        Action::Pull {
            directory,
            yes,
            client,
        } => folder::pull(&directory, yes, &client, out).await,
        Action::Push {
            directory,
            replace,
            dry,
            yes,
            client,
        } => folder::push(&directory, Push { replace, dry, yes }, &client, out).await,
    }
}

/// Runs code once and prints its value.
///
/// # Errors
/// Fails if no board is found or the call fails.
pub async fn job(args: JobArgs, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let params = parse_json("--params", &args.params)?;
    let params = json!({"code": args.code, "params": params, "timeout": args.timeout});
    post_job(&mut client, &params, args.dry, args.client.json, out).await
}

fn parse_json(what: &str, text: &str) -> Result<Box<RawValue>, Failure> {
    serde_json::from_str(text).map_err(|error| {
        let what = format!("{what} is not JSON: {error}");
        Failure::usage(what, "quote it for the shell, as in '{\"a\": 1}'")
    })
}

async fn post_job(
    client: &mut Client,
    params: &Value,
    dry: bool,
    json: bool,
    out: &mut Out,
) -> Result<(), Failure> {
    let route = Route {
        dry,
        ..Route::default()
    };
    let result = client.call_routed("post_job", params, &route).await?;
    if json || !dry {
        return Ok(writeln!(out, "{}", one_line(result.get()))?);
    }
    let reply: Value = serde_json::from_str(result.get()).unwrap_or_default();
    writeln!(out, "{}", reply["result"])?;
    for would in reply["would"].as_array().into_iter().flatten() {
        let method = would["method"].as_str().unwrap_or_default();
        writeln!(out, "would {} {}", escaped(method), would["params"])?;
    }
    Ok(())
}

/// Reads code from a file, or from standard input.
fn read(path: &std::path::Path) -> Result<String, Failure> {
    let name = path.display();
    let bytes_max = limit::MESSAGE_BYTES_MAX as u64;
    let bytes = match path.as_os_str() == "-" {
        true => read_at_most(std::io::stdin().lock(), bytes_max),
        false => std::fs::File::open(path).and_then(|file| read_at_most(file, bytes_max)),
    }
    .map_err(|error| unreadable(path, &error))?;
    let text = text::read(&bytes).map_err(|error| {
        let next = "nothing was sent; save the file as UTF-8 and try again";
        Failure::new(Kind::Failed, format!("{name}: {error}"), next)
    })?;
    Ok(text.to_owned())
}

fn unreadable(path: &std::path::Path, error: &std::io::Error) -> Failure {
    let what = format!("cannot read {}: {error}", path.display());
    Failure::new(
        Kind::Failed,
        what,
        "check the file's name, size and permissions",
    )
}

/// Prints the warnings in the result of `set_program`.
fn warn(diff: &ProgramDiff) {
    for warning in &diff.warnings {
        note(&format!("warning: {}", escaped(warning)));
    }
}

fn not_defined(name: &str) -> Failure {
    Failure::new(
        Kind::NotFound,
        format!("nothing named {} is defined", escaped(name)),
        "list the names with `roundel script list`",
    )
}

async fn remove(name: &str, args: &ClientArgs, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    let program = Program::fetch(&mut client).await?;
    let row = program.rows().find(|row| row.name == name);
    let row = row.ok_or_else(|| not_defined(name))?;
    let result = client
        .call(row.kind.remove_method(), &json!({ "name": name }))
        .await?;
    Ok(out.report(args.json, result, &format!("removed {}", escaped(name)))?)
}

async fn show(name: &str, args: &ClientArgs, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    let program = Program::fetch(&mut client).await?;
    let row = program.rows().find(|row| row.name == name);
    let row = row.ok_or_else(|| not_defined(name))?;
    if args.json {
        return Ok(writeln!(out, "{}", row.json)?);
    }
    match row.json["code"].as_str() {
        // Code is untrusted text, so a terminal must not interpret its control characters.
        Some(code) => write!(out, "{}", super::output::out::sanitize(code))?,
        None => writeln!(
            out,
            "{}",
            serde_json::to_string_pretty(&row.settings()).unwrap_or_default()
        )?,
    }
    Ok(())
}

async fn list(args: &ClientArgs, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    let program = Program::fetch(&mut client).await?;
    if args.json {
        return Ok(writeln!(out, "{}", program.as_json())?);
    }
    let records = log::Records::fetch(&mut client, &json!({"last": true})).await?;
    let header = ["NAME", "KIND", "RUNS", "LAST RUN", "NEXT"];
    let rows = program.rows().map(|row: Row<'_>| {
        vec![
            escaped(row.name),
            row.kind.label().to_owned(),
            escaped(&row.schedule()),
            escaped(&row.last_run(&records)),
            row.next_firing(),
        ]
    });
    match program.rows().next() {
        None => writeln!(
            out,
            "nothing is defined yet; add a method with `roundel script set NAME FILE`"
        )?,
        _ => write!(out, "{}", table(&header, rows, out.paint))?,
    }
    for text in program.remarks().into_iter().chain(records.missing) {
        writeln!(out, "{text}")?;
    }
    Ok(())
}

async fn pause(args: &Pause, paused: bool, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let program = Program::fetch(&mut client).await?;
    let is_selected = |row: &Row<'_>| match &args.name {
        Some(name) => row.name == name,
        None => row.kind.is_runnable(),
    };
    let rows: Vec<_> = program.rows().filter(is_selected).collect();
    if let (Some(name), true) = (&args.name, rows.is_empty()) {
        return Err(not_defined(name));
    }
    let result = client
        .call("set_program", &program::lists(rows.iter(), Some(paused)))
        .await?;
    let done = if paused { "paused" } else { "resumed" };
    let count = client.parse::<ProgramDiff>(&result)?.changed.len();
    let words = match &args.name {
        Some(name) => format!("{done} {}", escaped(name)),
        None => format!("{done} {}", counted(count, "definition")),
    };
    Ok(out.report(args.client.json, result, &words)?)
}

async fn test(
    file: &std::path::Path,
    params: &str,
    args: &ClientArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let code = read(file)?;
    let stem = file
        .file_stem()
        .and_then(|stem| stem.to_str())
        .unwrap_or_default();
    let code = append_call(code, stem);
    let mut client = target::connect(args).await?;
    let params = json!({"code": code, "params": parse_json("--params", params)?, "timeout": 5_000});
    post_job(&mut client, &params, true, args.json, out).await
}

/// Appends a call of the function that the file is named after. A file without such a function is
/// expected to end with a value.
fn append_call(code: String, stem: &str) -> String {
    let name = stem.replace('-', "_");
    let words = code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '$');
    let words: Vec<&str> = words.filter(|text| !text.is_empty()).collect();
    let declares =
        |it: &[&str]| matches!(it[0], "function" | "const" | "let" | "var") && it[1] == name;
    if !words.windows(2).any(declares) {
        return code;
    }
    let call = format!("{name}(params, {{cause: 'call', name: '{stem}'}})");
    format!("{code}\n;typeof {name} === 'function' ? {call} : {name}")
}
