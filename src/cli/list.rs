//! `roundel list` (the items of one board) and `roundel scan` (the items of the whole ring).

use std::io::Write;

use serde_json::value::RawValue;

use super::client::args::ClientArgs;
use super::client::item::TypedItem;
use super::client::pages::{Method, Pages, Range};
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, counted, escaped, note, shortened};
use super::output::progress::Progress;

/// Minimum width of the key column.
const KEY_WIDTH: usize = 24;

/// Arguments of `roundel list` and `roundel scan`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints one line for each key, with its value, in key order. With --json, each line is a JSON \
object. On a terminal, counters, sets and maps are marked, and long values are shortened; use \
`roundel get` or `roundel export` to see them in full.

`roundel scan` covers the whole ring. `roundel list` shows only the replicas on one board.

  roundel scan sensor/
  roundel scan log/ --reverse --limit 1")]
pub struct Args {
    /// List only the keys that start with this prefix.
    prefix: Option<String>,
    /// The same as PREFIX.
    #[arg(long = "prefix", value_name = "PREFIX", conflicts_with = "prefix")]
    prefix_option: Option<String>,
    #[command(flatten)]
    range: Range,
    /// List at most this many keys [default: all].
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Prints the items page by page.
///
/// # Errors
/// Fails if no board is found or a call fails. The output has no gaps up to that point.
pub async fn run(args: Args, method: Method, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let prefix = args.prefix.or(args.prefix_option).unwrap_or_default();
    let mut pages = Pages::new(method, prefix, args.limit).within(args.range);
    let mut progress = Progress::new("reading", "keys", None).unless(out.is_terminal);
    let width = out.is_terminal.then(|| out.width());
    let mut count = 0;
    while let Some(items) = pages.next(&mut client).await? {
        for item in &items {
            if args.client.json {
                writeln!(out, "{}", item.to_line())?;
            } else {
                writeln!(out, "{}", format_item(item, width))?;
            }
        }
        out.flush()?;
        count += items.len();
        progress.advance(items.len() as u64);
    }
    drop(progress);
    if count == 0 && !args.client.json && !pages.degraded {
        note("no such keys");
    }
    if pages.degraded {
        note("a board is offline, so some keys may be missing; see `roundel nodes`");
    }
    Ok(())
}

/// Collapses the whitespace between JSON tokens into single spaces. Strings are left unchanged.
fn on_one_line(json: &str) -> String {
    let mut line = String::with_capacity(json.len());
    let (mut in_string, mut escaped) = (false, false);
    for c in json.chars() {
        if in_string || !c.is_ascii_whitespace() {
            line.push(c);
        } else if !line.ends_with(' ') {
            line.push(' ');
        }
        in_string ^= c == '"' && !escaped;
        escaped = in_string && c == '\\' && !escaped;
    }
    line
}

/// Formats a value on one line, with control characters escaped. Bytes are shown as their number.
pub(super) fn format_value(json: Option<&RawValue>, base64: Option<&str>) -> String {
    match (json, base64) {
        (Some(json), _) => escaped(&on_one_line(json.get())),
        (None, Some(text)) => format!("<{}>", counted(decoded_len(text), "byte")),
        (None, None) => String::new(),
    }
}

/// Formats key and value on one line.
fn format_item(item: &TypedItem, width: Option<usize>) -> String {
    let key = escaped(&item.key);
    let value = format_value(item.value.as_deref(), item.value_base64.as_deref());
    match width {
        None => format!("{key}\t{value}"),
        Some(width) => {
            let padding = KEY_WIDTH.saturating_sub(key.chars().count());
            let line = format!("{key}{}  {value}", " ".repeat(padding));
            let label = item.merged_type().map(|it| format!("  ({})", it.noun()));
            let label = label.unwrap_or_default();
            shortened(&line, width.saturating_sub(label.len())) + &label
        }
    }
}

/// Returns the number of bytes that a base64 text decodes to.
fn decoded_len(text: &str) -> usize {
    text.trim_end_matches('=').len() * 3 / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(json: &str) -> TypedItem {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn each_item_is_formatted_on_one_line() {
        let text = item("{\"key\":\"a\\nb\",\"value\":{\n  \"x\": \"1\\\"  2\"}}");
        assert_eq!(format_item(&text, None), r#"a\nb	{ "x": "1\"  2"}"#);
        let bytes = item("{\"key\":\"k\",\"value_base64\":\"AAEC/w==\"}");
        assert_eq!(format_item(&bytes, None), "k\t<4 bytes>");
    }

    #[test]
    fn merged_value_is_marked_only_on_a_terminal() {
        let set = item(r#"{"key":"k","type":"orset","value":["a","b"]}"#);
        assert_eq!(format_item(&set, None), "k\t[\"a\",\"b\"]");
        assert!(format_item(&set, Some(80)).ends_with(r#"["a","b"]  (set)"#));
        let narrow = format_item(&set, Some(36));
        assert!(narrow.ends_with("…  (set)") && narrow.chars().count() == 36);
    }

    #[test]
    fn a_line_fits_the_terminal() {
        let long = item(&format!(
            "{{\"key\":\"k\",\"value\":\"{}\"}}",
            "x".repeat(500)
        ));
        assert_eq!(format_item(&long, Some(80)).chars().count(), 80);
    }
}
