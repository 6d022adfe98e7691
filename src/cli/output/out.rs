//! Buffered standard output for results, with colours only on a terminal that allows them.
//!
//! Control characters in text from the network are escaped, so that a key or a name cannot move the
//! cursor or change the terminal's colours.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

pub(crate) use roundel_base::text::counted;

/// The width in columns when the terminal's width is unknown.
const WIDTH_DEFAULT: usize = 80;
/// Plausible terminal widths; others are ignored.
const WIDTHS: std::ops::RangeInclusive<usize> = 20..=500;

/// All escape sequences that [`Paint`] writes.
const COLOURS: [&str; 6] = [
    "\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[31m", "\x1b[32m", "\x1b[33m",
];

/// Standard output and its capabilities.
#[derive(Debug)]
pub struct Out {
    writer: BufWriter<Stdout>,
    /// Whether standard output is a terminal.
    pub is_terminal: bool,
    /// The colouring that suits this output.
    pub paint: Paint,
}

/// Colours text with ANSI sequences, or leaves it unchanged if colours are off.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paint {
    on: bool,
}

impl Out {
    /// Wraps this process's standard output.
    pub fn stdout() -> Self {
        let stdout = io::stdout();
        let is_terminal = stdout.is_terminal();
        Out {
            writer: BufWriter::new(stdout),
            is_terminal,
            paint: Paint {
                on: is_terminal && colours_wanted(),
            },
        }
    }

    /// Returns the terminal's width in columns, or 80 if it is unknown.
    pub fn width(&self) -> usize {
        let from_env = std::env::var("COLUMNS")
            .ok()
            .and_then(|columns| columns.parse().ok());
        let measured = || {
            let (width, _) = terminal_size::terminal_size_of(io::stdout())?;
            Some(usize::from(width.0))
        };
        from_env
            .or_else(measured)
            .filter(|columns| WIDTHS.contains(columns))
            .unwrap_or(WIDTH_DEFAULT)
    }

    /// Prints one line: `json` with `--json`, and otherwise `text`.
    pub(crate) fn report(
        &mut self,
        is_json: bool,
        json: impl Display,
        text: &str,
    ) -> io::Result<()> {
        match is_json {
            true => writeln!(self, "{json}"),
            false => writeln!(self, "{text}"),
        }
    }

    /// Writes bytes unescaped, even to a terminal, for a user who has requested raw output.
    ///
    /// # Errors
    /// Any I/O error from the write.
    pub fn write_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer.write_all(bytes)
    }
}

impl Write for Out {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.writer.write(bytes);
        }
        let text = String::from_utf8_lossy(bytes);
        self.writer.write_all(sanitize(&text).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

/// Returns whether the environment allows colours: `TERM` is not `dumb`, and `NO_COLOR` is unset or
/// empty (<https://no-color.org>).
pub fn colours_wanted() -> bool {
    let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    !set("NO_COLOR") && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

impl Paint {
    /// Leaves all text unchanged.
    pub const PLAIN: Paint = Paint { on: false };
    /// Colours all text.
    pub const COLOURED: Paint = Paint { on: true };

    fn with(self, code: &str, text: &str) -> String {
        if self.on {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }

    /// Makes important text bold.
    pub fn strong(self, text: &str) -> String {
        self.with("1", text)
    }

    /// Colours a healthy state green.
    pub fn good(self, text: &str) -> String {
        self.with("32", text)
    }

    /// Colours a warning yellow.
    pub fn warn(self, text: &str) -> String {
        self.with("33", text)
    }

    /// Colours an error red.
    pub fn bad(self, text: &str) -> String {
        self.with("31", text)
    }

    /// Dims details.
    pub fn faint(self, text: &str) -> String {
        self.with("2", text)
    }
}

/// Returns untrusted text with its control characters escaped.
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    text.chars().for_each(|c| push_escaped(&mut escaped, c));
    escaped
}

fn push_escaped(escaped: &mut String, c: char) {
    let is_bidi = matches!(
        c,
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    if c.is_control() || is_bidi {
        escaped.extend(c.escape_default());
    } else {
        escaped.push(c);
    }
}

/// Makes assembled output safe for a terminal. Keeps line ends, tabs and the colours of [`Paint`].
/// Any other control character must have come from untrusted input, and is escaped.
pub fn sanitize(text: &str) -> String {
    let mut sanitized = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let colour = COLOURS.iter().find(|colour| rest.starts_with(**colour));
        if let Some(colour) = colour {
            sanitized.push_str(colour);
            rest = &rest[colour.len()..];
            continue;
        }
        match c {
            '\n' | '\t' => sanitized.push(c),
            '\r' if rest.starts_with("\r\n") => sanitized.push(c),
            _ => push_escaped(&mut sanitized, c),
        }
        rest = &rest[c.len_utf8()..];
    }
    sanitized
}

/// Prints a note for the user on standard error, to keep it out of the results.
pub fn note(text: &str) {
    // If standard error is closed, the note is dropped.
    let _ = write_remark(&format!("note: {text}\n"));
}

/// Writes to standard error. The text is sanitized if that is a terminal.
///
/// # Errors
/// Any I/O error from the write.
pub fn write_remark(text: &str) -> io::Result<()> {
    let mut writer = io::stderr().lock();
    match writer.is_terminal() {
        true => writer.write_all(sanitize(text).as_bytes()),
        false => writer.write_all(text.as_bytes()),
    }
}

/// Truncates text to at most `width` characters, including the ellipsis.
pub fn shortened(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars()
        .take(width.saturating_sub(1))
        .chain(['…'])
        .collect()
}

/// Puts JSON on one line. This is safe because line breaks only occur between tokens.
pub(crate) fn one_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

/// Formats a size with a binary unit, such as `1.5 MiB`.
pub(crate) fn format_bytes(bytes: u64) -> String {
    match bytes {
        0..1_024 => format!("{bytes} B"),
        1_024..1_048_576 => format!("{:.1} KiB", bytes as f64 / 1_024.0),
        1_048_576..1_073_741_824 => format!("{:.1} MiB", bytes as f64 / 1_048_576.0),
        _ => format!("{:.1} GiB", bytes as f64 / 1_073_741_824.0),
    }
}

/// Formats milliseconds as a readable duration, such as `3 h 12 min`.
pub fn format_ms(ms: u64) -> String {
    let seconds = ms / 1_000;
    match (
        seconds / 86_400,
        seconds / 3_600 % 24,
        seconds / 60 % 60,
        seconds % 60,
    ) {
        (0, 0, 0, 0) => format!("{ms} ms"),
        (0, 0, 0, s) => format!("{s} s"),
        (0, 0, m, s) => format!("{m} min {s} s"),
        (0, h, m, _) => format!("{h} h {m} min"),
        (d, h, ..) => format!("{d} d {h} h"),
    }
}

/// Formats rows as a table. Columns are as wide as their widest cell and two spaces apart.
pub fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>, paint: Paint) -> String {
    let header = header.iter().map(ToString::to_string).collect();
    let rows = Vec::from_iter(std::iter::once(header).chain(rows));
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(|cell| display_width(cell))
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let mut text = String::new();
    for (index, row) in rows.iter().enumerate() {
        let cells = row.iter().zip(&widths).map(|(cell, width)| {
            let padding = width.saturating_sub(display_width(cell));
            format!("{cell}{}", " ".repeat(padding))
        });
        let line = cells.collect::<Vec<_>>().join("  ");
        let line = line.trim_end();
        if index == 0 {
            text.push_str(&paint.faint(line));
        } else {
            text.push_str(line);
        }
        text.push('\n');
    }
    text
}

/// Returns the number of characters that a cell takes on screen, excluding colour sequences.
fn display_width(cell: &str) -> usize {
    let mut colours = cell.split('\x1b');
    let first = colours.next().map_or(0, |text| text.chars().count());
    let after = colours.map(|text| text.split_once('m').map_or("", |(_, text)| text));
    first + after.map(|text| text.chars().count()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        assert_eq!(escaped("a\x1b[31mb\n"), "a\\u{1b}[31mb\\n");
        assert_eq!(escaped("Grüße \u{202e}x"), "Grüße \\u{202e}x");
    }

    #[test]
    fn sanitize_keeps_only_line_ends_tabs_and_colours() {
        let ours = format!("{}\tname\r\n", Paint::COLOURED.bad("off"));
        assert_eq!(sanitize(&ours), ours);
        let untrusted = "a\x1b]0;title\x07b\u{9b}2Jc\rd\x1b[2Je";
        let sanitized = "a\\u{1b}]0;title\\u{7}b\\u{9b}2Jc\\rd\\u{1b}[2Je";
        assert_eq!(sanitize(untrusted), sanitized);
    }

    #[test]
    fn columns_line_up() {
        let rows = [vec!["long".to_owned(), "x".to_owned()]];
        let text = table(&["a", "name"], rows, Paint::PLAIN);
        assert_eq!(text, "a     name\nlong  x\n");
    }

    #[test]
    fn durations_are_formatted_in_two_units() {
        assert_eq!(format_ms(40), "40 ms");
        assert_eq!(format_ms(62_000), "1 min 2 s");
        assert_eq!(format_ms(3 * 3_600_000 + 12 * 60_000), "3 h 12 min");
        assert_eq!(format_ms(90_000_000), "1 d 1 h");
    }

    #[test]
    fn long_text_is_truncated_with_an_ellipsis() {
        assert_eq!(shortened("abcdef", 4), "abc…");
        assert_eq!(shortened("abcd", 4), "abcd");
    }
}
