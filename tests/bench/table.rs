//! The goals and their outcomes as one Markdown table, for the manual.

use std::fmt::Write as _;

use crate::figure::format_number;
use crate::goal::{GoalResult, Judgement};

/// The head of the table.
pub const HEAD: &str = "\
| Row | Measurement | roundel | Compared with | Ratio | Goal | Result |
|---|---|---|---|---|---|---|
";

/// Formats a line with the `title` of a measurement, followed by one line for each result.
pub fn section(title: &str, results: &[GoalResult]) -> String {
    let mut text = format!("| | **{title}** | | | | | |\n");
    for result in results {
        let value = |median| quantity(median, &result.unit);
        let (reference, ratio) = match &result.reference {
            None => (String::new(), String::new()),
            Some(name) => (
                format!("{name}: {}", value(result.reference_median)),
                quantity(result.reached, "×"),
            ),
        };
        let outcome = match result.judgement {
            Judgement::Missed => format!("**{}**", result.judgement.label()),
            other => other.label().to_owned(),
        };
        let _ = writeln!(
            text,
            "| {} | {} | {} | {reference} | {ratio} | {} | {outcome} |",
            result.row,
            result.measure,
            value(result.median),
            result.limit,
        );
    }
    text
}

/// Formats a value with its unit, or a dash if it is missing.
fn quantity(value: Option<f64>, unit: &str) -> String {
    let Some(value) = value else {
        return "–".to_owned();
    };
    let number = format_number(value);
    let number = number.strip_suffix(".00").unwrap_or(&number);
    match unit.is_empty() || unit.starts_with('/') {
        true => format!("{number}{unit}"),
        false => format!("{number} {unit}"),
    }
}
