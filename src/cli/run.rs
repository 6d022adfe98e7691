//! `roundel run`: reads the configuration, starts logging and runs the node.

use std::path::{Path, PathBuf};

use super::failure::{Failure, Kind};
use super::path::{default_data_dir, expand_home, read_config};
use super::{log, tolerant};
use roundel_base::endpoint::Name;
use roundel_base::member::RingMode;
use roundel_base::text;
use roundel_config::{Config, File, Overrides};

/// Arguments of `roundel run`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Needs no configuration: the board finds the others of its cluster on the LAN and joins them. It \
prints one line, `ready name=… id=… http=http://ADDR:PORT …`, once it serves; logs go to standard \
error (RUST_LOG=debug for more). SIGTERM makes it hand over and leave.")]
pub struct Args {
    /// Read this TOML file; flags override it.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Keep store and identity here [default: /var/lib/roundel, or under XDG_DATA_HOME].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Use this interface only; may be repeated.
    #[arg(long = "interface", value_name = "IF")]
    interfaces: Vec<String>,
    /// Serve on this port, TCP and UDP [default: 38400 or the next free one].
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Meet only boards of this cluster [default: roundel].
    #[arg(long, value_name = "NAME")]
    cluster: Option<Name>,
    /// Read the cluster's key from this file [default: cluster.key in the data directory].
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// When this board founds the ring: "full", or "partial" for more than 1,024 boards; a board
    /// that joins takes the ring's mode [default: full].
    #[arg(long, value_name = "MODE", value_parser = ["full", "partial"])]
    ring_mode: Option<String>,
    /// What people call this board [default: two words from its id].
    #[arg(long, value_name = "NAME")]
    name: Option<Name>,
    /// Delay replies by an exponentially distributed time with this mean, to try slow networks.
    #[arg(long, value_name = "MS")]
    reply_delay_mean_ms: Option<u64>,
    /// Answer phones that look for `NAME.local` or `roundel.local`, and lead port 80 to the page;
    /// where Avahi runs, it does that [default: not].
    #[arg(long)]
    mdns: bool,
    /// Start even if the configuration or the key file cannot be used: with what can be, never more
    /// open than they might have said; the problems are in `roundel status`.
    #[arg(long, requires = "data")]
    tolerant: bool,
    /// Show what start scripts wrote to this file, a problem a line, among the problems.
    #[arg(long, value_name = "FILE", requires = "tolerant")]
    problems: Option<PathBuf>,
    /// Take the clock for a guess while this file is there: it stood while the power was off, and
    /// whether a token has expired is not known.
    #[arg(long, value_name = "FILE")]
    guessed_clock: Option<PathBuf>,
    /// Let whoever knows the code in this file claim the page at any time, and the first who comes
    /// while the ring has no key: for boards that run from a card, which has that file.
    #[arg(long, value_name = "FILE")]
    owner_code: Option<PathBuf>,
    /// Stop when standard input closes: the demo's boards do not outlive it.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Runs a board until it is stopped.
///
/// # Errors
/// A usage error if the configuration is invalid; otherwise the node's own errors.
pub fn run(args: Args) -> Result<(), Failure> {
    let stop_with_stdin = args.stop_with_stdin;
    let guessed_clock = args.guessed_clock.clone();
    let owner_code = args.owner_code.clone();
    let mut config = configure(args)?;
    config.guessed_clock = guessed_clock;
    config.owner_code = owner_code;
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
    roundel_node::run(config)
        .map_err(|error| Failure::new(Kind::Node(error.exit_code()), error.to_string(), ""))
}

/// Waits for the end of standard input, then starts a graceful shutdown of this process.
fn stop_when_stdin_closes() {
    // A read error counts as the end of input.
    let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
    // A process is always allowed to signal itself.
    let _ = nix::sys::signal::raise(nix::sys::signal::Signal::SIGTERM);
}

fn configure(args: Args) -> Result<Config, Failure> {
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
        let mut config = result
            .map_err(|error| Failure::usage(format!("the command line: {error}"), CONFIG_REMEDY))?;
        if let Err(failure) = expand_paths(&mut config) {
            tolerant::fall_back_to_stderr(&mut config, &failure);
        }
        return Ok(config);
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
            "there is no home directory to keep the data in",
            "say where with --data DIR",
        ));
    }
    Ok(config)
}

const CONFIG_REMEDY: &str = "correct it and start again; nothing was changed";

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
            "check the path; without --config every setting has a default",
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
