//! The lines of `roundel status` about backups.

use serde::Deserialize;

use crate::output::out::{Paint, escaped, format_bytes, format_ms};
use roundel_base::text::counted;

/// The members of a row of `get_backups` that `status` shows.
#[derive(Deserialize)]
pub(super) struct Backup {
    bucket: String,
    state: String,
    label: String,
    computer: Option<String>,
    good_ms: Option<u64>,
    files: Option<u64>,
    bytes: Option<u64>,
}

/// Returns one line for each backup.
pub(super) fn lines(backups: &[Backup], now_ms: u64, paint: Paint) -> Vec<String> {
    let names = std::iter::once("Backups").chain(std::iter::repeat(""));
    let line = |(name, it): (&str, &Backup)| format!("{name:<15} {}", it.describe(now_ms, paint));
    names.zip(backups).map(line).collect()
}

impl Backup {
    fn describe(&self, now_ms: u64, paint: Paint) -> String {
        let label = escaped(&self.label);
        let label = match self.state.as_str() {
            "good" => paint.good(&label),
            "copy" | "retired" => label,
            "waiting" | "unverified" => paint.warn(&label),
            _ => paint.bad(&label),
        };
        let age = |ms| format_ms(now_ms.saturating_sub(ms) / 1_000 * 1_000);
        let facts = [
            Some(label),
            self.good_ms
                .map(|it| format!("last backup {} ago", age(it))),
            self.files.map(|it| counted(it, "file")),
            self.bytes.map(format_bytes),
        ];
        let computer = self
            .computer
            .as_deref()
            .map(|it| format!(" ({})", escaped(it)));
        format!(
            "{}{}: {}",
            escaped(&self.bucket),
            computer.unwrap_or_default(),
            Vec::from_iter(facts.into_iter().flatten()).join(", ")
        )
    }
}
