//! Draws a [`View`] on a terminal of any size.
//!
//! Markers differ in shape, and text repeats what colours indicate. A small screen drops the
//! picture first, then table columns, then the change log. Problems are always shown.

use super::canvas::{Area, Canvas, Line};
use super::view::{Span, Tone, View};
use crate::output::out::shortened;
use crate::output::picture::{Ink, Mark, cells};

/// The minimum width and height below the header for drawing the picture.
const PICTURE_SIZE_MIN: (usize, usize) = (64, 19);
/// The usual maximum height of the picture. Further rows go to the table and the change log.
const PICTURE_ROWS_MAX: usize = 17;

const HELP: &[&str] = &[
    "q, Esc, Ctrl-C   quit",
    "arrows           scroll the boards",
    "PgUp, PgDn       scroll them by a page",
    "Home, End        jump to the first or last",
    "s                change the sort order",
    "h, ?             this help",
    "",
    "@ queried board     o online",
    "? suspected         x offline",
    "! no storage",
];

/// The state of scrolling and of the help overlay.
#[derive(Clone, Copy, Debug, Default)]
pub struct Screen {
    /// The index of the first visible table row.
    pub scroll: usize,
    /// The number of table rows that fitted in the last drawing.
    pub page: usize,
    /// Whether the help is shown.
    pub help: bool,
}

/// Draws the view, and records in `screen` how many boards fit.
pub fn draw(canvas: &mut Canvas, view: &View, screen: &mut Screen) {
    let area = canvas.area();
    if area.width < 2 || area.height < 2 {
        return;
    }
    let header = header(view, area);
    let (top, below) = area.split_rows(header.len());
    let (body, footer) = below.split_rows(below.height.saturating_sub(1));
    canvas.print(top, &header);
    let (picture, table, log) = layout(view, body);
    if let Some(region) = picture {
        draw_picture(canvas, view, region);
    }
    draw_table(canvas, view, table, screen);
    draw_log(canvas, view, log);
    let keys = format!("q quit  h help  s sort: {}", view.sorted);
    let keys = shortened(&keys, footer.width);
    canvas.print(footer, &[vec![Span::new(Tone::Faint, keys)]]);
    if screen.help {
        draw_help(canvas, area);
    }
}

/// Returns the areas for picture, table and change log.
fn layout(view: &View, body: Area) -> (Option<Area>, Area, Area) {
    let (width, height) = PICTURE_SIZE_MIN;
    let boards = view.rows.len() + 2;
    if view.ring.is_empty() || body.width < width || body.height < height {
        let log = match body.height {
            0..6 => 0,
            height => (height / 3).max(height.saturating_sub(boards)),
        };
        let (table, log) = body.split_rows(body.height - log);
        return (None, table, log);
    }
    let below = boards.clamp(4, body.height - 10);
    let upper = (body.height - below).min(PICTURE_ROWS_MAX.max(body.height / 2));
    let (upper, table) = body.split_rows(upper);
    let (picture, log) = upper.split_columns(upper.width * 3 / 5);
    (Some(picture), table, log)
}

/// Lays out title, health and statistics, wrapped, in at most half of the screen.
fn header(view: &View, area: Area) -> Vec<Line> {
    let width = area.width;
    let mut lines = Vec::new();
    let title: Vec<String> = view.title.iter().map(|span| span.text.clone()).collect();
    let fits = title.join("  ").chars().count() <= width;
    if fits {
        let spans = view.title.iter().enumerate().flat_map(|(index, span)| {
            let gap = if index == 0 { "" } else { "  " };
            [plain(gap), span.clone()]
        });
        lines.push(spans.collect());
    } else {
        for span in view.title.iter().filter(|span| span.text != "roundel") {
            wrap(span, width, &mut lines);
        }
    }
    for span in &view.health {
        wrap(span, width, &mut lines);
    }
    if !view.figures.is_empty() {
        let figures = Span::new(Tone::Plain, view.figures.join(" · "));
        wrap(&figures, width, &mut lines);
    }
    let room = (area.height / 2).max(1);
    if lines.len() > room {
        let left = lines.len() - room + 1;
        lines.truncate(room - 1);
        let more = format!("{left} more not shown; enlarge the window");
        lines.push(vec![Span::new(Tone::Warn, shortened(&more, width))]);
    }
    lines
}

/// Wraps text at whitespace, or inside a word that is wider than the screen.
fn wrap(span: &Span, width: usize, lines: &mut Vec<Line>) {
    let mut line = String::new();
    let mut flush = |line: &mut String| {
        let text = std::mem::take(line);
        lines.push(vec![Span::new(span.tone, text)]);
    };
    for word in span.text.split_whitespace() {
        let mut rest: Vec<char> = word.chars().collect();
        if !line.is_empty() && line.chars().count() + 1 + rest.len() > width {
            flush(&mut line);
        } else if !line.is_empty() {
            line.push(' ');
        }
        while rest.len() > width {
            line.extend(rest.drain(..width));
            flush(&mut line);
        }
        line.extend(rest);
    }
    if !line.is_empty() {
        flush(&mut line);
    }
}

fn draw_picture(canvas: &mut Canvas, view: &View, region: Area) {
    let rows = cells(&view.ring, &view.centre, region.width, region.height);
    let lines = rows.into_iter().map(|row| {
        let spans = row.into_iter().map(|cell| match cell {
            Ink::Blank => plain(" "),
            Ink::Circle => Span::new(Tone::Faint, "·"),
            Ink::Label(c) => plain(c),
            Ink::Board(mark) => sign(mark),
        });
        spans.collect()
    });
    canvas.print(region, &lines.collect::<Vec<_>>());
}

fn draw_table(canvas: &mut Canvas, view: &View, region: Area, screen: &mut Screen) {
    screen.page = region.height.saturating_sub(1);
    screen.scroll = screen
        .scroll
        .min(view.rows.len().saturating_sub(screen.page));
    let widths = widths(view, region.width);
    let text = |cells: &mut dyn Iterator<Item = &str>| -> String {
        let padded = cells.zip(&widths).map(|(cell, width)| {
            let cell = shortened(cell, *width);
            format!("{cell}{}", " ".repeat(width - cell.chars().count()))
        });
        padded.collect::<Vec<_>>().join("  ")
    };
    let headers = text(&mut view.columns.iter().map(|column| column.heading()));
    let mut lines = Vec::new();
    if !view.rows.is_empty() {
        lines.push(vec![Span::new(Tone::Faint, format!("   {headers}"))]);
    }
    for row in view.rows.iter().skip(screen.scroll).take(screen.page) {
        let tone = match row.mark {
            Mark::Dead | Mark::Diskless => Tone::Bad,
            Mark::Suspect => Tone::Warn,
            Mark::This | Mark::Alive => Tone::Plain,
        };
        let cells = text(&mut row.cells.iter().map(String::as_str));
        lines.push(vec![sign(row.mark), plain("  "), Span::new(tone, cells)]);
    }
    canvas.print(region, &lines);
}

/// Returns the widths of the leading columns that fit next to the markers. The name column is
/// dropped last.
fn widths(view: &View, room: usize) -> Vec<usize> {
    let mut left = room.saturating_sub(3);
    let mut widths = Vec::new();
    for (index, column) in view.columns.iter().enumerate() {
        let cells = view.rows.iter().map(|row| row.cells[index].chars().count());
        let wanted = cells.max().unwrap_or(0).max(column.heading().len());
        let gap = if index == 0 { 0 } else { 2 };
        // The first two columns are truncated rather than dropped.
        let width = match index {
            0 => wanted.min(left.saturating_sub(10).max(left / 2)),
            1 => wanted.min(left.saturating_sub(gap)),
            _ => wanted,
        };
        if width == 0 || width + gap > left {
            break;
        }
        left -= width + gap;
        widths.push(width);
    }
    widths
}

fn draw_log(canvas: &mut Canvas, view: &View, region: Area) {
    let mut lines = Vec::new();
    if region.height >= 3 {
        let header = "CHANGES, newest first";
        lines.push(vec![Span::new(Tone::Faint, header)]);
    }
    let room = region.height.saturating_sub(lines.len());
    for (ago, span) in view.log.iter().take(room) {
        let ago = format!("{ago:>10}  ");
        let left = region.width.saturating_sub(ago.chars().count());
        let text = shortened(&span.text, left);
        lines.push(vec![
            Span::new(Tone::Faint, ago),
            Span::new(span.tone, text),
        ]);
    }
    canvas.print(region, &lines);
}

fn draw_help(canvas: &mut Canvas, area: Area) {
    let widest = HELP.iter().map(|line| line.len()).max().unwrap_or(0);
    let width = (widest + 4).min(area.width);
    let height = HELP.len().min(area.height);
    let region = Area {
        x: area.x + (area.width - width) / 2,
        y: area.y + (area.height - height) / 2,
        width,
        height,
    };
    let line = |text: &&str| vec![Span::new(Tone::Overlay, format!("  {text:<width$}"))];
    canvas.print(region, &HELP.iter().map(line).collect::<Vec<_>>());
}

fn plain(text: impl Into<String>) -> Span {
    Span::new(Tone::Plain, text)
}

fn sign(mark: Mark) -> Span {
    let tone = match mark {
        Mark::This => Tone::Strong,
        Mark::Alive => Tone::Good,
        Mark::Suspect => Tone::Warn,
        Mark::Diskless | Mark::Dead => Tone::Bad,
    };
    Span::new(tone, mark.sign())
}
