//! `roundel run`: reads the configuration, starts logging and runs the node.

use std::path::{Path, PathBuf};

use super::failure::{Failure, Kind};
use super::path::{default_data_dir, expand_home, read_config};
use super::{log, tolerant};
use roundel_base::endpoint::Name;
use roundel_base::member::RingMode;
use roundel_base::text;
use roundel_config::{Config, File, LogFormat, Overrides};

/// Arguments of `roundel run`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
No configuration is needed: the board finds the other boards on the LAN that have the same \
cluster name, and joins their ring. When it is ready, it prints one line: `ready name=… id=… \
http=http://ADDR:PORT …`. Logs go to standard error; set RUST_LOG=debug for more detail. On \
SIGTERM, the board stops and stays a member of its ring. To take it out of the ring, run \
`roundel leave`.")]
pub struct Args {
    /// Read settings from this TOML file. Command-line options override them.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The directory for the board's data and identity [default: /var/lib/roundel, or roundel under
    /// XDG_DATA_HOME].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Use only this network interface. Can be repeated.
    #[arg(long = "interface", value_name = "IF")]
    interfaces: Vec<String>,
    /// The TCP and UDP port to listen on [default: 38400, or the next free port].
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// The cluster name. Only boards with the same cluster name form a ring [default: roundel].
    #[arg(long, value_name = "NAME")]
    cluster: Option<Name>,
    /// Read the cluster key from this file [default: cluster.key in the data directory].
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The mode of a new ring: "full", or "partial" for more than 1,024 boards. A board that joins
    /// an existing ring uses the mode of that ring [default: full].
    #[arg(long, value_name = "MODE", value_parser = ["full", "partial"])]
    ring_mode: Option<String>,
    /// The board's name [default: two words derived from its id].
    #[arg(long, value_name = "NAME")]
    name: Option<Name>,
    /// Simulate a slow network: delay replies by a random (exponentially distributed) time with
    /// this mean.
    #[arg(long, value_name = "MS")]
    reply_delay_mean_ms: Option<u64>,
    /// Answer mDNS queries for `NAME.local` and `roundel.local`, and redirect port 80 to the web
    /// page. If Avahi is running, it answers the queries instead [default: off].
    #[arg(long)]
    mdns: bool,
    /// Start even if the configuration file or the cluster key file has errors. The board uses the
    /// valid settings, restricts access if a security setting may have been lost, and reports the
    /// errors in `roundel status`.
    #[arg(long, requires = "data")]
    tolerant: bool,
    /// Also report the problems that start scripts wrote to this file, one per line.
    #[arg(long, value_name = "FILE", requires = "tolerant")]
    problems: Option<PathBuf>,
    /// While this file exists, treat the system clock as not set, so that the board cannot tell
    /// whether a token has expired.
    #[arg(long, value_name = "FILE")]
    guessed_clock: Option<PathBuf>,
    /// The file with the owner code, for boards that run from the SD card image. Anyone who knows
    /// the code can claim the web page. While the ring has no cluster key, the first visitor can
    /// claim it without the code.
    #[arg(long, value_name = "FILE")]
    owner_code: Option<PathBuf>,
    /// Write `ADDRESS PORT` to this file as soon as the board listens, for a supervisor that
    /// queries /healthz.
    #[arg(long, value_name = "FILE")]
    address_file: Option<PathBuf>,
    /// Print the `ready` line, the log and errors as JSON.
    #[arg(long)]
    pub(super) json: bool,
    /// Stop when standard input closes, so that the demo's boards exit with the demo.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    /// Start no board, and show the progress that the card's scripts write to this file.
    #[arg(long, hide = true, value_name = "FILE")]
    erasure_report: Option<PathBuf>,
}

/// Runs a board until it is stopped.
///
/// # Errors
/// A usage error if the configuration is invalid; otherwise the node's own errors.
pub fn run(args: Args) -> Result<(), Failure> {
    let stop_with_stdin = args.stop_with_stdin;
    let json = args.json;
    let guessed_clock = args.guessed_clock.clone();
    let owner_code = args.owner_code.clone();
    let address_file = args.address_file.clone();
    let erasure_report = args.erasure_report.clone();
    let (mut config, is_locked_down) = configure(args)?;
    if erasure_report.is_some() {
        // The blocks of an open file never become free, and so would not be overwritten.
        config.log.file = None;
    }
    config.guessed_clock = guessed_clock;
    config.owner_code = owner_code;
    config.prints_json = json;
    if json {
        config.log.format = LogFormat::Json;
    }
    match log::start(&config.log) {
        Err(failure) if config.tolerant && config.log.file.is_some() => {
            tolerant::fall_back_to_stderr(&mut config, &failure);
            log::start(&config.log)?;
        }
        started => started?,
    }
    if stop_with_stdin {
        std::thread::spawn(stop_when_stdin_closes);
    }
    let options = roundel_node::RunOptions {
        address_file,
        erasure_report,
        needs_approval: !config.pairs && !is_locked_down,
    };
    roundel_node::run_with(config, options)
        .map_err(|error| Failure::new(Kind::Node(error.exit_code()), error.to_string(), ""))
}

/// Waits for the end of standard input, then starts a graceful shutdown of this process.
fn stop_when_stdin_closes() {
    // A read error counts as the end of input.
    let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
    // A process is always allowed to signal itself.
    let _ = nix::sys::signal::raise(nix::sys::signal::Signal::SIGTERM);
}

/// Returns the configuration, and whether an error in its file has locked the board down.
fn configure(args: Args) -> Result<(Config, bool), Failure> {
    let default = match &args.data {
        Some(data) => Some(data.clone()),
        None => default_data_dir(),
    };
    let flags = Overrides {
        data: args.data,
        interfaces: args.interfaces,
        port: args.port,
        cluster: args.cluster,
        name: args.name,
        key_file: args.key_file,
        ring_mode: args.ring_mode.as_deref().and_then(RingMode::from_word),
        reply_delay_mean_ms: args.reply_delay_mean_ms,
        mdns: args.mdns,
    };
    let default = default.unwrap_or_default();
    if args.tolerant {
        let file = args.config.as_deref();
        let result = tolerant::configure(file, args.problems.as_deref(), (flags, default));
        let (mut config, is_locked_down) = result
            .map_err(|error| Failure::usage(format!("the command line: {error}"), CONFIG_REMEDY))?;
        if let Err(failure) = expand_paths(&mut config) {
            tolerant::fall_back_to_stderr(&mut config, &failure);
        }
        return Ok((config, is_locked_down));
    }
    let (file, source) = match &args.config {
        None => (File::default(), "the command line".to_owned()),
        Some(path) => (read(path)?, path.display().to_string()),
    };
    let mut config = Config::check(&file, flags, default)
        .map_err(|error| Failure::usage(format!("{source}: {error}"), CONFIG_REMEDY))?;
    expand_paths(&mut config)?;
    if config.data.as_os_str().is_empty() {
        return Err(Failure::usage(
            "cannot choose a data directory, because this user has no home directory",
            "specify one with --data DIR",
        ));
    }
    Ok((config, false))
}

const CONFIG_REMEDY: &str = "correct the setting and start again; nothing was changed";

fn read(path: &Path) -> Result<File, Failure> {
    let bytes = read_config(path).map_err(|error| {
        if error.kind() == std::io::ErrorKind::FileTooLarge {
            return Failure::usage(
                format!("cannot use {}: {error}", path.display()),
                "shorten the file; it only needs the settings that differ from the defaults",
            );
        }
        Failure::usage(
            format!("{} cannot be read: {error}", path.display()),
            "check the path, or omit --config to use the default settings",
        )
    })?;
    let text = text::read(&bytes)
        .map_err(|error| Failure::usage(format!("{}: {error}", path.display()), CONFIG_REMEDY))?;
    File::parse(text)
        .map_err(|error| Failure::usage(format!("{}, {error}", path.display()), CONFIG_REMEDY))
}

fn expand_paths(config: &mut Config) -> Result<(), Failure> {
    expand_home(&mut config.data)?;
    let others = config.key_file.iter_mut().chain(&mut config.log.file);
    others.into_iter().try_for_each(expand_home)
}
