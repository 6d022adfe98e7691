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

use clap::{CommandFactory, Parser, Subcommand};

mod backup;
pub mod bench;
pub mod call;
pub mod client;
pub mod completions;
pub mod demo;
pub mod doctor;
pub mod export;
pub mod failure;
pub mod get;
pub mod import;
pub mod join;
pub mod key;
pub mod leave;
pub mod list;
pub mod lock;
pub mod log;
pub mod man;
pub mod nodes;
pub mod output;
mod path;
pub mod put;
pub mod relay;
pub mod remove;
pub mod ring;
pub mod run;
pub mod script;
pub mod search;
pub mod shell;
pub mod span;
pub mod status;
mod supervisor;
mod tolerant;
pub mod top;
pub mod update;
pub mod value;
pub mod watch;
pub mod zre;

use failure::Failure;
use output::out::Out;

const AFTER_HELP: &str = "\
Client verbs ask the board named by --node, else by ROUNDEL_NODE, else the one on this machine \
(127.0.0.1:38400), else one found over SSDP.

Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found, 4 unavailable (retry later), \
5 unauthorised, 6 a condition was not met or a lock was lost.";

/// Boards on a LAN find each other, form one ring and keep what they are given.
#[derive(Debug, Parser)]
#[command(name = "roundel", version, after_help = AFTER_HELP, max_term_width = 100)]
pub struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Run a board: find the others, join their ring, serve.
    Run(run::Args),
    /// Watch a ring of several boards form, lose one and heal, all on this machine.
    Demo(demo::Args),
    /// Store a value under a key.
    Put(put::Args),
    /// Print the value of a key.
    Get(get::Args),
    /// Remove a key.
    Remove(remove::Args),
    /// List what the board itself holds.
    List(list::Args),
    /// List what the whole ring holds, in key order.
    Scan(list::Args),
    /// Say in words how the board and its data are, and whether it is safe to unplug.
    Status(status::Args),
    /// Draw the ring.
    Ring(ring::Args),
    /// List the boards of the cluster, or strike one off for good.
    Nodes(nodes::Args),
    /// Show the ring live in the terminal.
    Top(top::Args),
    /// Run a command while one lock of the ring is held.
    Lock(lock::Args),
    /// Say what changes below a prefix of strong keys, or run a command each time.
    Watch(watch::Args),
    /// Call any JSON-RPC method.
    Call(call::Args),
    /// Program the ring in JavaScript: methods, timers, triggers.
    Script(script::Args),
    /// Run JavaScript once on a board, and print its value.
    Job(script::JobArgs),
    /// Look around and call methods at a prompt, or from a script.
    Shell(shell::Args),
    /// List the boards that answer on the LAN, of every cluster.
    Search(search::Args),
    /// Make a board join the ring of another.
    Join(join::Args),
    /// Make a board leave its ring.
    Leave(leave::Args),
    /// Update the image of a board, or of all, one after the other.
    Update(update::Args),
    /// Put a load on a board and measure it.
    Bench(bench::Args),
    /// Find out why a board sees no neighbours.
    Doctor(doctor::Args),
    /// Write everything the ring holds as JSON lines.
    Export(export::Args),
    /// Store what an export wrote.
    Import(import::Args),
    /// List the ZRE peers that a board hears of, or say something to them.
    Zre(zre::Args),
    /// Read the message log of the ring, or send messages to it.
    Relay(relay::Args),
    /// Make, show and replace the cluster's key, let boards in, make tokens.
    Key(key::Args),
    /// Print the completions of a shell.
    Completions(completions::Args),
    /// Print the manual page, or write one for each verb.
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
    let cli = match parse(&args) {
        Ok(cli) => cli,
        Err(error) => {
            // If the pipe is closed, there is no reader left to report that error to.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    let json = cli.verb.json();
    let mut out = Out::stdout();
    let result = cli.verb.run(&mut out).and_then(|()| Ok(out.flush()?));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let flushed = out.flush();
            failure.report(json);
            drop(flushed);
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Parses the command line.
///
/// The parser for all verbs takes half a megabyte, which the allocator would retain for as long as
/// a board runs. A parser for `run` alone is therefore tried first; help and errors come from the
/// full parser.
fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    #[derive(Parser)]
    enum RunOnly {
        Run(run::Args),
    }
    let is_run = args.get(1).is_some_and(|verb| verb == "run");
    match is_run.then(|| RunOnly::try_parse_from(args)) {
        Some(Ok(RunOnly::Run(args))) => Ok(Cli {
            verb: Verb::Run(args),
        }),
        _ => Cli::try_parse_from(args),
    }
}

/// Returns the definition of the whole command line, for completions and manual pages.
pub fn command() -> clap::Command {
    Cli::command()
}

impl Verb {
    fn json(&self) -> bool {
        match self {
            Verb::Put(args) => args.client.json,
            Verb::Get(args) => args.client.json,
            Verb::Remove(args) => args.client.json,
            Verb::List(args) | Verb::Scan(args) => args.client.json,
            Verb::Status(args) => args.client.json,
            Verb::Ring(args) => args.client.json,
            Verb::Nodes(args) => args.client.json,
            Verb::Top(args) => args.client.json,
            Verb::Call(args) => args.client.json,
            Verb::Lock(args) => args.client.json,
            Verb::Watch(args) => args.client.json,
            Verb::Script(args) => args.json(),
            Verb::Job(args) => args.client.json,
            Verb::Shell(args) => args.client.json,
            Verb::Search(args) => args.json,
            Verb::Join(args) => args.client.json,
            Verb::Leave(args) => args.client.json,
            Verb::Update(args) => args.client.json,
            Verb::Bench(args) => args.client.json,
            Verb::Doctor(args) => args.client.json,
            Verb::Export(args) => args.client.json,
            Verb::Import(args) => args.client.json,
            Verb::Demo(args) => args.json,
            Verb::Zre(args) => args.json(),
            Verb::Relay(args) => args.json(),
            Verb::Key(args) => args.json(),
            Verb::Run(_) | Verb::Completions(_) | Verb::Man(_) => false,
        }
    }

    fn run(self, out: &mut Out) -> Result<(), Failure> {
        match self {
            Verb::Run(args) => run::run(args),
            Verb::Completions(args) => completions::run(&args, out),
            Verb::Man(args) => man::run(&args, out),
            client => client.run_async(out),
        }
    }

    // If this were inlined, the future of all verbs would occupy a running board's stack.
    #[inline(never)]
    fn run_async(self, out: &mut Out) -> Result<(), Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Failure::failed(format!("the event loop cannot start: {error}")))?;
        // A boxed future is compiled once, instead of once for each codegen unit that may poll it.
        let work: Pin<Box<dyn Future<Output = Result<(), Failure>> + '_>> = Box::pin(async {
            match self {
                Verb::Put(args) => put::run(args, out).await,
                Verb::Get(args) => get::run(args, out).await,
                Verb::Remove(args) => remove::run(args, out).await,
                Verb::List(args) => list::run(args, pages::Method::List, out).await,
                Verb::Scan(args) => list::run(args, pages::Method::Scan, out).await,
                Verb::Status(args) => status::run(args, out).await,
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
                Verb::Update(args) => update::run(args, out).await,
                Verb::Bench(args) => bench::run(args, out).await,
                Verb::Doctor(args) => doctor::run(args, out).await,
                Verb::Export(args) => export::run(args, out).await,
                Verb::Import(args) => import::run(args, out).await,
                Verb::Demo(args) => demo::run(args, out).await,
                Verb::Key(args) => key::run(&args, out).await,
                Verb::Zre(args) => zre::run(args, out).await,
                Verb::Relay(args) => relay::run(args, out).await,
                Verb::Run(_) | Verb::Completions(_) | Verb::Man(_) => {
                    unreachable!("these verbs need no event loop")
                }
            }
        });
        runtime.block_on(work)
    }
}

#[doc(hidden)]
pub use client::{args, credential, fleet, pages, rpc, shape, target, tls};
#[doc(hidden)]
pub use output::{out, picture, progress, terminal};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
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
            assert_eq!(describe(parse(&args)), describe(Cli::try_parse_from(&args)));
        }
    }
}
