//! `roundel shell`: browses boards and calls methods, interactively or from a script.
//!
//! `scan` and `parse` turn text into commands, and a `session` executes them. A script (`-c`,
//! or piped input) stops at its first error and exits with that error's code. At the `prompt`,
//! errors are printed and the shell continues.
//!
//! Source: Round's shell (search, list, use, `method(obj, params)`).

use std::io::{BufRead, IsTerminal, Read, Write};

use super::client::args::ClientArgs;
use super::failure::{Failure, Kind};
use super::output::out::Out;
use super::output::terminal::{Ending, Settings};
use roundel_base::limit;
use roundel_base::text::counted;
use roundel_base::text::{self, TextError};

mod known;
mod parse;
mod print;
mod prompt;
mod scan;
mod session;

use prompt::{Input, Prompt, PromptThread};
use scan::{Position, RawCommand, Splitter};
use session::{Flow, Session};

/// The maximum size of a command: a full-size value in base64, plus a margin.
const COMMAND_BYTES_MAX: usize = 2 * limit::VALUE_BYTES_MAX;

/// Arguments of `roundel shell`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Type `help` in the shell to list its commands. Examples:

  roundel shell -c 'put lamp {\"on\": true}; get lamp'
  roundel shell -c 'get_node_stats(*)'
  roundel shell --node attic.local < commands

A script stops at its first error, and exits with that command's exit code.")]
pub struct Args {
    /// Run these commands, separated by `;` or newlines, and exit.
    #[arg(short = 'c', value_name = "COMMANDS")]
    commands: Option<String>,
    /// Continue a script after errors, and exit with the code of the first one.
    #[arg(long)]
    keep_going: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Runs commands until the input ends or a command exits the shell.
///
/// # Errors
/// Fails if a command of a script fails, or the terminal cannot be used.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let json = args.client.json;
    let session = Session::new(args.client);
    let script = Script {
        session,
        keep_going: args.keep_going,
        json,
        executed: 0,
        failed: 0,
        exit_code: 0,
    };
    if let Some(commands) = &args.commands {
        return script.run(commands.as_bytes(), out).await;
    }
    let stdin = std::io::stdin();
    if stdin.is_terminal() && out.is_terminal {
        return interact(script.session, json, out).await;
    }
    script.run(stdin.lock(), out).await
}

/// The state of a non-interactive run.
struct Script {
    session: Session,
    keep_going: bool,
    json: bool,
    executed: usize,
    failed: usize,
    /// The exit code of the first failure.
    exit_code: u8,
}

impl Script {
    async fn run(mut self, mut input: impl BufRead, out: &mut Out) -> Result<(), Failure> {
        let mut splitter = Splitter::default();
        loop {
            let mut line = Vec::new();
            let remaining = COMMAND_BYTES_MAX.saturating_sub(splitter.bytes()) as u64;
            let read = input.by_ref().take(remaining).read_until(b'\n', &mut line);
            let read = read.map_err(|error| unreadable(&error.to_string()))?;
            if read == 0 && remaining == 0 {
                let what = format!("a command is longer than {COMMAND_BYTES_MAX} bytes");
                return Err(Failure::usage(
                    what,
                    "close its brackets and quotes, or shorten it",
                ));
            }
            let text = text::read(&line).map_err(|error| match error {
                TextError::Utf16 => unreadable("they are saved as UTF-16; save them as UTF-8"),
                TextError::Line { .. } => unreadable("they are not UTF-8"),
            })?;
            let batch = splitter.push(text);
            if self.run_all(batch, out).await? == Flow::Exit {
                break;
            }
            if read == 0 {
                let last = splitter.finish().map_err(unclosed)?;
                self.run_all(last.into_iter().collect(), out).await?;
                break;
            }
        }
        if self.failed == 0 {
            return Ok(());
        }
        out.flush()?;
        let what = format!(
            "{} of {} failed",
            self.failed,
            counted(self.executed, "command")
        );
        Err(Failure::new(
            Kind::Node(self.exit_code),
            what,
            "see the errors above",
        ))
    }

    async fn run_all(&mut self, batch: Vec<RawCommand>, out: &mut Out) -> Result<Flow, Failure> {
        for raw in batch {
            self.executed += 1;
            let result = run_command(&mut self.session, &raw, out).await;
            // A program that drives the shell through a pipe waits for each command's output.
            out.flush()?;
            match result {
                Ok(Flow::Exit) => return Ok(Flow::Exit),
                Ok(Flow::Continue) => {}
                Err(failure) if self.keep_going && failure.kind() != Kind::Unread => {
                    failure.report(self.json);
                    self.failed += 1;
                    if self.failed == 1 {
                        self.exit_code = failure.exit_code();
                    }
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(Flow::Continue)
    }
}

async fn run_command(
    session: &mut Session,
    raw: &RawCommand,
    out: &mut Out,
) -> Result<Flow, Failure> {
    let command = parse::parse(&raw.text).map_err(|error| {
        let Position { line, column } = raw.position(error.column);
        let what = format!("line {line}, column {column}: {}", error.what);
        Failure::usage(what, "`help` shows the syntax of method calls")
    })?;
    let Some(command) = command else {
        return Ok(Flow::Continue);
    };
    session.run(command, out).await.map_err(Failure::coded)
}

fn unreadable(why: &str) -> Failure {
    Failure::usage(
        format!("cannot read the commands: {why}"),
        "pass them with -c, or as UTF-8 text on standard input",
    )
}

fn unclosed(Position { line, column }: Position) -> Failure {
    let what = format!("line {line}, column {column}: unclosed bracket or quote");
    Failure::usage(what, "add the closing bracket or quote")
}

async fn interact(mut session: Session, json: bool, out: &mut Out) -> Result<(), Failure> {
    let mut signals = Ending::new()?;
    let _settings = Settings::keep()?;
    let mut reader = PromptThread::new(Prompt::new(session.methods())?)?;
    if let Err(failure) = session.refresh().await {
        failure.coded().report(json);
    }
    writeln!(out, "Type `help` to list the commands, or Ctrl-D to exit.")?;
    loop {
        out.flush()?;
        let prompt = match session.current() {
            Some(name) => format!("{name}> "),
            None => "roundel> ".to_owned(),
        };
        let typed = tokio::select! {
            typed = reader.read(prompt, session.names()) => typed?,
            () = signals.came() => return Ok(()),
        };
        let text = match typed {
            Input::Text(text) => text,
            Input::Cancelled => continue,
            Input::Eof => return Ok(()),
        };
        let mut splitter = Splitter::default();
        let mut batch = splitter.push(&text);
        batch.extend(splitter.finish().map_err(unclosed)?);
        for raw in batch {
            let result = tokio::select! {
                result = run_command(&mut session, &raw, out) => result,
                _ = tokio::signal::ctrl_c() => Err(interrupted()),
                () = signals.came() => return Ok(()),
            };
            out.flush()?;
            match result {
                Ok(Flow::Exit) => return Ok(()),
                Ok(Flow::Continue) => {}
                Err(failure) if failure.kind() == Kind::Unread => return Err(failure),
                Err(failure) => {
                    failure.report(json);
                    break;
                }
            }
        }
    }
}

fn interrupted() -> Failure {
    Failure::new(
        Kind::Failed,
        "interrupted",
        "a write may or may not have been applied; a plain put or remove is safe to repeat",
    )
}
