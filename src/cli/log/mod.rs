//! Sets up logging for a running board, to standard error or a file, as text or JSON.
//!
//! `RUST_LOG` (`debug`, or `roundel::proto=trace,info`) overrides the configured level.

mod target;
mod warning;

use std::io::IsTerminal;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Mutex;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::{Format, JsonFields};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::failure::{Failure, Kind};
use super::output::out::colours_wanted;
use roundel_config::{LogConfig, LogFormat};
use target::ModuleTargets;
use warning::Warnings;

/// Starts logging. Can succeed only once in a process.
///
/// # Errors
/// A usage error if `RUST_LOG` is invalid; a general failure if the log file cannot be opened.
pub fn start(config: &LogConfig) -> Result<(), Failure> {
    let filter = filter(std::env::var("RUST_LOG").ok().as_deref(), &config.level)?;
    let (writer, colours) = match &config.file {
        None => {
            let colours = std::io::stderr().is_terminal() && colours_wanted();
            (BoxMakeWriter::new(std::io::stderr), colours)
        }
        Some(path) => {
            let file = std::fs::OpenOptions::new()
                .create(true)
                .append(true)
                // The log has the owner code.
                .mode(0o600)
                .open(path)
                .map_err(|error| {
                    Failure::new(
                        Kind::Failed,
                        format!("cannot open the log file {}: {error}", path.display()),
                        "set log.file to a path that this user can write to, or remove the setting",
                    )
                })?;
            (BoxMakeWriter::new(Mutex::new(file)), false)
        }
    };
    // A log write error must not stop the board.
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(writer)
        .with_ansi(colours)
        .log_internal_errors(false);
    let warnings = Warnings(roundel_node::warning::note);
    let registry = tracing_subscriber::registry().with(filter).with(warnings);
    let started = match config.format {
        LogFormat::Text => {
            let format = Format::default().with_ansi(colours);
            let lines = lines.event_format(ModuleTargets { format, prefix: "" });
            registry.with(lines).try_init()
        }
        LogFormat::Json => {
            let (format, prefix) = (Format::default().json(), "\"target\":\"");
            let lines = lines.fmt_fields(JsonFields::new());
            let lines = lines.event_format(ModuleTargets { format, prefix });
            registry.with(lines).try_init()
        }
    };
    started.map_err(|error| Failure::failed(format!("cannot start logging: {error}")))
}

fn filter(rust_log: Option<&str>, level: &str) -> Result<Targets, Failure> {
    let text = rust_log.filter(|text| !text.is_empty()).unwrap_or(level);
    let filter = text.parse().map_err(|error| {
        Failure::usage(
            format!("invalid RUST_LOG={text}: {error}"),
            "use a level (error, warn, info, debug, trace, off) or a comma-separated list of \
             target=level",
        )
    })?;
    let filter = target::to_crate_targets(&filter);
    // h2 warns about what clients send, and traces header fields, tokens included.
    let names_h2 = filter.iter().any(|(target, _)| target == "h2");
    Ok(match names_h2 {
        true => filter,
        false => filter.with_target("h2", LevelFilter::OFF),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;

    #[test]
    fn the_environment_overrides_the_configured_level() {
        let target = "roundel_proto::ring";
        let quiet = filter(Some(""), "warn").unwrap();
        assert!(!quiet.would_enable(target, &Level::INFO));
        let loud = filter(Some("roundel::proto=trace,warn"), "off").unwrap();
        assert!(loud.would_enable(target, &Level::TRACE));
        assert!(!loud.would_enable("roundel_runtime::udp", &Level::INFO));
        assert!(!loud.would_enable("hyper", &Level::INFO));
        let all = filter(Some("roundel=debug"), "off").unwrap();
        assert!(all.would_enable(target, &Level::DEBUG));
        let traced = filter(None, "trace").unwrap();
        assert!(!traced.would_enable("h2::hpack", &Level::WARN));
    }

    #[test]
    fn invalid_filter_is_a_usage_error() {
        assert_eq!(filter(Some("a=loud"), "info").unwrap_err().exit_code(), 2);
    }
}
