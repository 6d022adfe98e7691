//! The lines of `roundel status` about backups.

use crate::output::out::{Paint, escaped, format_bytes, format_ms};
use roundel_base::text::counted;
use roundel_service::backup::list::{Row, State};

/// Returns one line for each backup.
pub(super) fn lines(backups: &[Row], now_ms: u64, paint: Paint) -> Vec<String> {
    let names = std::iter::once("Backups").chain(std::iter::repeat(""));
    let line = |(name, it): (&str, &Row)| super::row(name, &describe(it, now_ms, paint));
    names.zip(backups).map(line).collect()
}

fn describe(backup: &Row, now_ms: u64, paint: Paint) -> String {
    let label = escaped(&backup.label);
    let label = match backup.state {
        State::Good => paint.good(&label),
        State::Copy | State::Retired => label,
        State::Waiting | State::Unverified => paint.warn(&label),
        _ => paint.bad(&label),
    };
    let age = |ms| format_ms(now_ms.saturating_sub(ms) / 1_000 * 1_000);
    let facts = [
        Some(label),
        backup
            .good_ms
            .map(|it| format!("last backup {} ago", age(it))),
        backup.files.map(|it| counted(it, "file")),
        backup.bytes.map(format_bytes),
    ];
    let computer = backup.computer.as_deref().map(escaped);
    let computer = computer.map(|it| format!(" ({it})"));
    format!(
        "{}{}: {}",
        escaped(&backup.bucket),
        computer.unwrap_or_default(),
        Vec::from_iter(facts.into_iter().flatten()).join(", ")
    )
}
