//! A grid of text cells, and the escape sequences that show it on a terminal.
//!
//! Only changed rows are written, in a single write, to avoid flicker and save bandwidth on a slow
//! connection. Source: ECMA-48, §8.3 (CUP, ED, EL, SGR).

use std::fmt::Write;

use unicode_width::UnicodeWidthChar;

use super::view::{Span, Tone};

/// One row of styled spans.
pub type Line = Vec<Span>;

/// A rectangle of the screen, in cells from the upper left corner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Area {
    /// The column offset.
    pub x: usize,
    /// The row offset.
    pub y: usize,
    /// The width in columns.
    pub width: usize,
    /// The height in rows.
    pub height: usize,
}

impl Area {
    /// Splits the area after `rows` rows, or at its end if it has fewer.
    pub fn split_rows(self, rows: usize) -> (Area, Area) {
        let height = rows.min(self.height);
        let below = Area {
            y: self.y + height,
            height: self.height - height,
            ..self
        };
        (Area { height, ..self }, below)
    }

    /// Splits the area after `columns` columns, or at its end if it has fewer.
    pub fn split_columns(self, columns: usize) -> (Area, Area) {
        let width = columns.min(self.width);
        let beside = Area {
            x: self.x + width,
            width: self.width - width,
            ..self
        };
        (Area { width, ..self }, beside)
    }
}

/// One character cell.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Cell {
    /// A character with its combining marks. Empty for the second cell of a wide character.
    text: String,
    tone: Tone,
}

impl Cell {
    fn blank() -> Self {
        Cell {
            text: " ".to_owned(),
            tone: Tone::Plain,
        }
    }
}

/// The content of the whole screen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Canvas {
    width: usize,
    rows: Vec<Vec<Cell>>,
}

impl Canvas {
    /// Creates a blank canvas.
    pub fn new(width: usize, height: usize) -> Self {
        Canvas {
            width,
            rows: vec![vec![Cell::blank(); width]; height],
        }
    }

    /// Returns the area of the whole canvas.
    pub fn area(&self) -> Area {
        Area {
            x: 0,
            y: 0,
            width: self.width,
            height: self.rows.len(),
        }
    }

    /// Writes one line on each row of `area`, over the existing content. Text that does not fit is
    /// clipped.
    pub fn print(&mut self, area: Area, lines: &[Line]) {
        let rows = self.rows.iter_mut().skip(area.y).take(area.height);
        for (row, line) in rows.zip(lines) {
            let end = (area.x + area.width).min(row.len());
            let mut x = area.x;
            let spans = line.iter();
            let characters = spans.flat_map(|span| span.text.chars().map(|c| (span.tone, c)));
            for (tone, c) in characters {
                let columns = c.width().unwrap_or(0);
                if x + columns > end {
                    break;
                }
                if columns == 0 {
                    // A combining mark joins the previous cell. A control character is dropped.
                    if !c.is_control() && x > area.x {
                        row[x - 1].text.push(c);
                    }
                    continue;
                }
                row[x] = Cell {
                    text: c.to_string(),
                    tone,
                };
                for beside in &mut row[x + 1..x + columns] {
                    beside.text.clear();
                }
                x += columns;
            }
        }
    }

    /// Returns the output that updates a terminal from `before` to this canvas.
    pub fn diff(&self, before: Option<&Canvas>, colours: bool) -> String {
        let mut text = String::new();
        let before = before.filter(|before| before.area() == self.area());
        if before.is_none() {
            text.push_str("\x1b[0m\x1b[2J");
        }
        for (index, row) in self.rows.iter().enumerate() {
            if before.is_some_and(|before| before.rows[index] == *row) {
                continue;
            }
            let _ = write!(text, "\x1b[{};1H", index + 1);
            let used = row.iter().rposition(|cell| *cell != Cell::blank());
            let used = used.map_or(0, |last| last + 1);
            let mut tone = Tone::Plain;
            for cell in &row[..used] {
                if cell.tone != tone {
                    tone = cell.tone;
                    text.push_str(style(tone, colours));
                }
                text.push_str(&cell.text);
            }
            // Erase the rest of the row, unless it is full.
            text.push_str(if used < row.len() {
                "\x1b[0m\x1b[K"
            } else {
                "\x1b[0m"
            });
        }
        text
    }
}

/// Formats the rows as plain text.
impl std::fmt::Display for Canvas {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for row in &self.rows {
            let text: String = row.iter().map(|cell| cell.text.as_str()).collect();
            writeln!(f, "{}", text.trim_end())?;
        }
        Ok(())
    }
}

/// Returns the sequence that resets the style and selects that of `tone`.
fn style(tone: Tone, colours: bool) -> &'static str {
    match (tone, colours) {
        (Tone::Plain, _) | (Tone::Good | Tone::Warn, false) => "\x1b[0m",
        (Tone::Strong, _) | (Tone::Bad, false) => "\x1b[0;1m",
        (Tone::Good, true) => "\x1b[0;32m",
        (Tone::Warn, true) => "\x1b[0;33m",
        (Tone::Bad, true) => "\x1b[0;1;31m",
        (Tone::Faint, _) => "\x1b[0;2m",
        (Tone::Overlay, _) => "\x1b[0;7m",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> Line {
        vec![Span::new(Tone::Plain, text)]
    }

    fn of(width: usize, lines: &[&str]) -> Canvas {
        let mut canvas = Canvas::new(width, lines.len());
        let lines: Vec<Line> = lines.iter().map(|text| line(text)).collect();
        canvas.print(canvas.area(), &lines);
        canvas
    }

    #[test]
    fn text_is_clipped_to_its_area() {
        let mut canvas = of(8, &["........", "........", "........"]);
        let area = Area {
            x: 2,
            y: 1,
            width: 4,
            height: 1,
        };
        canvas.print(area, &[line("abcdefgh"), line("no room")]);
        assert_eq!(canvas.to_string(), "........\n..abcd..\n........\n");
    }

    #[test]
    fn wide_and_combining_characters_keep_columns_aligned() {
        assert_eq!(of(6, &["日本x"]).to_string(), "日本x\n");
        assert_eq!(
            of(3, &["日本"]).to_string(),
            "日\n",
            "half of one is not shown"
        );
        assert_eq!(of(2, &["e\u{301}x"]).to_string(), "e\u{301}x\n");
        assert_eq!(of(9, &["a\u{1b}[2J\u{9b}b"]).to_string(), "a[2Jb\n");
    }

    #[test]
    fn only_changed_rows_are_written() {
        let (before, after) = (of(4, &["one", "two"]), of(4, &["one", "six"]));
        assert_eq!(after.diff(Some(&before), true), "\x1b[2;1Hsix\x1b[0m\x1b[K");
        assert_eq!(after.diff(Some(&after), true), "");
        let whole = after.diff(Some(&of(5, &["one", "six"])), true);
        assert!(
            whole.contains("\x1b[2J") && whole.contains("one"),
            "{whole:?}"
        );
    }
}
