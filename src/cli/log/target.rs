//! Translates log targets. A layer is a crate such as `roundel_proto`, but filters and log lines
//! name it as a module, `roundel::proto`.

use std::fmt;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::FmtContext;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::registry::LookupSpan;

/// The prefix of a layer's crate name.
const CRATE_PREFIX: &str = "roundel_";
/// The prefix that filters and log lines use instead.
const MODULE_PREFIX: &str = "roundel::";

/// Translates a filter from module-style targets to crate names.
pub fn to_crate_targets(filter: &Targets) -> Targets {
    let level = filter.default_level();
    let named = filter
        .iter()
        .map(|(target, level)| match target.strip_prefix(MODULE_PREFIX) {
            Some(layer) => (format!("{CRATE_PREFIX}{layer}"), level),
            None => (target.to_owned(), level),
        });
    let named: Targets = named.collect();
    match level {
        Some(level) => named.with_default(level),
        None => named,
    }
}

/// A formatter that wraps `format` and rewrites crate targets to module style.
pub struct ModuleTargets<F> {
    pub format: F,
    /// The text that precedes the target in each line, and occurs nowhere earlier in it.
    pub prefix: &'static str,
}

impl<S, N, F> FormatEvent<S, N> for ModuleTargets<F>
where
    S: tracing::Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &tracing::Event<'_>,
    ) -> fmt::Result {
        let target = event.metadata().target();
        let Some(layer) = target.strip_prefix(CRATE_PREFIX) else {
            return self.format.format_event(context, writer, event);
        };
        let mut line = String::new();
        self.format
            .format_event(context, Writer::new(&mut line), event)?;
        let original = format!("{}{target}", self.prefix);
        let renamed = format!("{}{MODULE_PREFIX}{layer}", self.prefix);
        writer.write_str(&line.replacen(&original, &renamed, 1))
    }
}
