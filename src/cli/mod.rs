//! L6: the command line, with one file for each verb (subcommand).
//!
//! A verb parses its arguments (clap), calls a board over JSON-RPC ([`client`]) and prints the
//! result as text, or with `--json` as the board sent it. Results go to standard output
//! ([`output`]), everything else to standard error. An error states the problem and the next step
//! ([`failure`]). No verb holds state of the ring: it shows only what a board replied.
//!
//! `run` passes control to [`roundel_node`]. `demo` starts this executable several times. `lock`
//! and `watch` start it as the supervisor of their command.

use std::ffi::OsString;
use std::io::Write;
use std::pin::Pin;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

mod backup;
pub mod bench;
pub mod call;
mod certificate;
mod check;
pub mod client;
pub mod completions;
mod council;
pub mod demo;
pub mod doctor;
mod erase;
pub mod export;
mod extract;
pub mod failure;
mod file;
pub mod get;
mod help;
pub mod import;
pub mod join;
pub mod key;
pub mod leave;
pub mod list;
pub mod lock;
pub mod log;
pub mod man;
mod merge;
pub mod nodes;
mod notify;
pub mod output;
mod path;
pub mod put;
pub mod relay;
pub mod remove;
mod replace;
pub mod ring;
pub mod run;
pub mod script;
pub mod search;
pub mod shell;
mod site;
pub mod span;
pub mod status;
mod supervisor;
mod system;
mod tolerant;
pub mod top;
pub mod update;
pub mod value;
pub mod watch;
pub mod zre;

use failure::Failure;
use merge::element::{self, Operation};
use output::out::Out;

const AFTER_HELP: &str = "\
Run `roundel COMMAND --help` for the options of a command.

Commands connect to the board given by --node or ROUNDEL_NODE. Without either, they use the \
board on this machine (127.0.0.1:38400), the ring of `roundel login`, or else search the LAN.

Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 unavailable (retry later), 5 \
unauthorised, 6 condition not met or lock lost.";

/// A replicated store of files and keys for Raspberry Pis. It needs no configuration: boards find
/// each other by UPnP, and answer any UPnP control point.
#[derive(Debug, Parser)]
#[command(name = "roundel", version = roundel_node::VERSION)]
#[command(after_help = AFTER_HELP, max_term_width = 100)]
pub struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Run a board: find the other boards on the LAN and serve the store.
    Run(run::Args),
    /// Show a ring forming, losing a board and recovering, all on this machine.
    Demo(demo::Args),
    /// Store a value under a key.
    #[command(visible_alias = "set")]
    Put(put::Args),
    /// Print the value of a key.
    Get(get::Args),
    /// Remove a key, or all keys with a prefix.
    #[command(visible_aliases = ["del", "delete"])]
    Remove(remove::Args),
    /// List only the keys and values stored on one board.
    List(list::Args),
    /// List the keys and values of the whole ring.
    Scan(list::Args),
    /// Add a number to a counter.
    Count(merge::count::Args),
    /// Add elements to a set.
    Add(element::Args),
    /// Remove elements from a set.
    Discard(element::Args),
    /// Set, print or remove a field of a map.
    Field(merge::field::Args),
    /// Copy files to or from the ring.
    Cp(file::copy::Args),
    /// List the buckets, or the files in one.
    Ls(file::list::Args),
    /// Remove files, folders or buckets.
    Rm(file::remove::Args),
    /// Rename or move files and folders within the ring.
    Mv(file::copy::MoveArgs),
    /// Create a link to a file, or make a bucket public.
    Share(file::share::Args),
    /// Keep the old files of a bucket, or the past values of keys.
    History(file::history::Args),
    /// Bring back removed files, or a bucket as it was earlier.
    Undo(file::undo::Args),
    /// Show the health of a board and whether it is safe to unplug.
    Status(status::Args),
    /// Verify the stored data, and list damaged files.
    Check(check::Args),
    /// Save the files and keys of a disk, without a ring.
    Extract(extract::Args),
    /// Draw the ring and its boards.
    Ring(ring::Args),
    /// List the boards of the ring, or remove an offline board.
    Nodes(nodes::Args),
    /// Monitor the ring live in the terminal.
    Top(top::Args),
    /// Run a command while holding a ring-wide lock.
    Lock(lock::Args),
    /// Print changes to keys, or run a command for each change.
    Watch(watch::Args),
    /// Call a JSON-RPC method.
    Call(call::Args),
    /// Manage the JavaScript methods, timers and triggers of the ring.
    Script(script::Args),
    /// Run JavaScript once on a board and print the result.
    Job(script::JobArgs),
    /// Call methods at an interactive prompt or from a script.
    Shell(shell::Args),
    /// Find boards on the LAN.
    Search(search::Args),
    /// Make a board join a ring that it cannot discover by itself.
    Join(join::Args),
    /// Make a running board hand over its data and leave the ring.
    Leave(leave::Args),
    /// Delete everything on a board, before you give it away.
    Erase(erase::Args),
    /// Install a system image update on one board or on all boards.
    Update(update::Args),
    /// Measure the throughput and latency of a board.
    Bench(bench::Args),
    /// Diagnose problems with a board and its network.
    Doctor(doctor::Args),
    /// Write keys and values as JSON lines.
    Export(export::Args),
    /// Save keys, scripts, timers, triggers and devices (same as `export --all`).
    Backup(export::BackupArgs),
    /// Load a backup or an export into the ring.
    #[command(visible_alias = "restore")]
    Import(import::Args),
    /// Pair with a ring at another place, and keep off-site copies.
    Site(site::Args),
    /// Agree on keys with other sites, and prove their values.
    Council(council::Args),
    /// List ZRE (Zyre) peers, or send messages to them.
    Zre(zre::Args),
    /// Read the ring's message log, or send messages to it.
    Relay(relay::Args),
    /// Manage the cluster key, admit boards, and create tokens and webhooks.
    Key(key::Args),
    /// Import a TLS certificate for all boards.
    Certificate(certificate::Args),
    /// Remember a ring and a token, so that commands need no options.
    Login(key::login::Args),
    /// Remove the stored login.
    Logout {
        /// Print the result as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Send the ring's problems to a phone, a chat or a monitor.
    Notify(notify::Args),
    /// Print a shell completion script.
    Completions(completions::Args),
    /// Print the manual page, or write all manual pages to a directory.
    Man(man::Args),
}

/// Runs the verb that `args` name and returns its exit code. The first argument is the executable's
/// name.
///
/// Only the binary's `main` calls this. Blocks until the verb has finished.
pub fn main(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let args: Vec<_> = args.into_iter().collect();
    if args.first().is_some_and(|name| name == supervisor::NAME) {
        return supervisor::supervise(&args[1..]);
    }
    let mut out = Out::stdout();
    let (result, json) = match parse(&args) {
        Ok((cli, json)) => (cli.verb.run(&mut out), json),
        Err(_) if args.get(1).is_some_and(|it| it == extract::copy::NAME) => {
            (extract::copy::run(&args[2..], &mut out), false)
        }
        Err(_) if args.get(1).is_some_and(|it| it == erase::FREE_SPACE_VERB) => {
            (erase::overwrite_free_space(&args[2..], &mut out), false)
        }
        Err(_) if args.get(1).is_some_and(|it| it == status::ask::NAME) => {
            (status::ask::run(&args[1..], &mut out), false)
        }
        Err(error) => return report_unparsed(&args, &error),
    };
    match result.and_then(|()| Ok(out.flush()?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let flushed = out.flush();
            failure.report(json);
            drop(flushed);
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Prints the help, the version or the usage error that `error` holds, and returns the exit code.
fn report_unparsed(args: &[OsString], error: &clap::Error) -> ExitCode {
    let mut options = args.iter().take_while(|word| *word != "--");
    let json = options.any(|word| word == "--json");
    let verb = args.get(1).and_then(|word| word.to_str());
    if let Some(failure) = verb.and_then(help::reserved) {
        failure.report(json);
    } else if json && error.use_stderr() {
        let text = error.to_string();
        let problem = text.split("\n\n").next().unwrap_or_default();
        let words: Vec<_> = problem
            .trim_start_matches("error:")
            .split_whitespace()
            .collect();
        Failure::usage(words.join(" "), "add --help to see the usage").report(json);
    } else {
        // If the pipe is closed, there is no reader left to report that error to.
        let _ = error.print();
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

/// Parses the command line, and returns whether it has `--json` too.
///
/// The parser for all verbs takes half a megabyte, which the allocator would retain for as long as
/// a board runs. A parser for `run` alone is therefore tried first; help and errors come from the
/// full parser.
fn parse(args: &[OsString]) -> Result<(Cli, bool), clap::Error> {
    #[derive(Parser)]
    enum RunOnly {
        Run(run::Args),
    }
    let is_run = args.get(1).is_some_and(|verb| verb == "run");
    let matches = match is_run.then(|| RunOnly::command().try_get_matches_from(args)) {
        Some(Ok(matches)) => matches,
        _ => command().try_get_matches_from(args)?,
    };
    let verb = std::iter::successors(Some(&matches), |it| Some(it.subcommand()?.1)).last();
    let json = verb.is_some_and(|it| matches!(it.try_get_one::<bool>("json"), Ok(Some(true))));
    Ok((Cli::from_arg_matches(&matches)?, json))
}

/// Returns the definition of the whole command line, for parsing, completions and manual pages.
pub fn command() -> clap::Command {
    help::with_groups(Cli::command())
}

impl Verb {
    fn run(self, out: &mut Out) -> Result<(), Failure> {
        // A board guards its own directory, the command of `lock` inherits the caller's umask, and
        // manual pages and certificates are public.
        if !matches!(
            self,
            Verb::Run(_) | Verb::Lock(_) | Verb::Man(_) | Verb::Certificate(_)
        ) {
            system::private::restrict_new_files();
        }
        match self {
            Verb::Run(args) => run::run(args),
            Verb::Completions(args) => completions::run(&args, out),
            Verb::Man(args) => man::run(&args, out),
            Verb::Extract(args) => extract::run(&args, out),
            client => client.run_async(out),
        }
    }

    // If this were inlined, the future of all verbs would occupy a running board's stack.
    #[inline(never)]
    fn run_async(self, out: &mut Out) -> Result<(), Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Failure::failed(format!("cannot start the event loop: {error}")))?;
        // A boxed future is compiled once, instead of once for each codegen unit that may poll it.
        let work: Pin<Box<dyn Future<Output = Result<(), Failure>> + '_>> = Box::pin(async {
            match self {
                Verb::Put(args) => put::run(args, out).await,
                Verb::Get(args) => get::run(args, out).await,
                Verb::Remove(args) => remove::run(args, out).await,
                Verb::List(args) => list::run(args, client::pages::Method::List, out).await,
                Verb::Scan(args) => list::run(args, client::pages::Method::Scan, out).await,
                Verb::Count(args) => merge::count::run(args, out).await,
                Verb::Add(args) => element::run(args, Operation::Add, out).await,
                Verb::Discard(args) => element::run(args, Operation::Discard, out).await,
                Verb::Field(args) => merge::field::run(args, out).await,
                Verb::Cp(args) => file::copy::run(args, out).await,
                Verb::Mv(args) => file::copy::run_move(args, out).await,
                Verb::Login(args) => key::login::log_in(&args, out).await,
                Verb::Logout { json } => key::login::log_out(json, out).await,
                Verb::Certificate(args) => certificate::run(args, out).await,
                Verb::Notify(args) => notify::run(args, out).await,
                Verb::Ls(args) => file::list::run(args, out).await,
                Verb::Rm(args) => file::remove::run(args, out).await,
                Verb::Share(args) => file::share::run(args, out).await,
                Verb::History(args) => file::history::run(args, out).await,
                Verb::Undo(args) => file::undo::run(args, out).await,
                Verb::Status(args) => status::run(args, out).await,
                Verb::Check(args) => check::run(args, out).await,
                Verb::Ring(args) => ring::run(args, out).await,
                Verb::Nodes(args) => nodes::run(args, out).await,
                Verb::Top(args) => top::run(args, out).await,
                Verb::Call(args) => call::run(args, out).await,
                Verb::Lock(args) => lock::run(args).await,
                Verb::Watch(args) => watch::run(args, out).await,
                Verb::Script(args) => script::run(args, out).await,
                Verb::Job(args) => script::job(args, out).await,
                Verb::Shell(args) => shell::run(args, out).await,
                Verb::Search(args) => search::run(args, out).await,
                Verb::Join(args) => join::run(args, out).await,
                Verb::Leave(args) => leave::run(args, out).await,
                Verb::Erase(args) => erase::run(args, out).await,
                Verb::Update(args) => update::run(args, out).await,
                Verb::Bench(args) => bench::run(args, out).await,
                Verb::Doctor(args) => doctor::run(args, out).await,
                Verb::Export(args) => export::run(args, out).await,
                Verb::Backup(args) => export::run(args.into(), out).await,
                Verb::Import(args) => import::run(args, out).await,
                Verb::Demo(args) => demo::run(args, out).await,
                Verb::Key(args) => key::run(&args, out).await,
                Verb::Site(args) => site::run(&args, out).await,
                Verb::Council(args) => council::run(&args, out).await,
                Verb::Zre(args) => zre::run(args, out).await,
                Verb::Relay(args) => relay::run(args, out).await,
                Verb::Run(_) | Verb::Extract(_) | Verb::Completions(_) | Verb::Man(_) => {
                    unreachable!("these verbs need no event loop")
                }
            }
        });
        runtime.block_on(work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn json_option_is_found_at_any_depth_and_not_in_values() {
        for (line, expected) in [
            ("run --json", true),
            ("site --json", true),
            ("council get k --json", true),
            ("council get k", false),
            ("put k -- --json", false),
            ("completions bash", false),
        ] {
            let words = ["roundel"].into_iter().chain(line.split(' '));
            let args: Vec<_> = words.map(OsString::from).collect();
            assert_eq!(parse(&args).unwrap().1, expected, "{line}");
        }
    }

    #[test]
    fn run_only_parser_matches_full_parser() {
        let describe = |parsed: Result<Cli, clap::Error>| match parsed {
            Ok(cli) => format!("{cli:?}"),
            Err(error) => error.to_string(),
        };
        for rest in [
            "",
            "--port 1 --data d --tolerant",
            "--port x",
            "--prot",
            "-h",
            "-V",
        ] {
            let words = ["roundel", "run"]
                .into_iter()
                .chain(rest.split_whitespace());
            let args: Vec<_> = words.map(OsString::from).collect();
            assert_eq!(
                describe(parse(&args).map(|it| it.0)),
                describe(Cli::try_parse_from(&args))
            );
        }
    }
}
