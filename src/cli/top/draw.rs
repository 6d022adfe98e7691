//! Draws a [`View`] on a terminal of any size.
//!
//! Markers differ in shape, and text repeats what colours indicate. A small screen drops the
//! picture first, then table columns, then the change log. Problems are always shown.

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Color, Style};
use ratatui::text::{self, Line};
use ratatui::widgets::{Clear, Paragraph, Widget};

use super::view::{Span, Tone, View};
use crate::output::out::shortened;
use crate::output::picture::{Ink, Mark, cells};

/// The minimum width and height below the header for drawing the picture.
const PICTURE_SIZE_MIN: (u16, u16) = (64, 19);
/// The usual maximum height of the picture. Further rows go to the table and the change log.
const PICTURE_ROWS_MAX: u16 = 17;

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
    /// Whether the terminal may show colours.
    pub has_colours: bool,
}

/// Draws the view, and records in `screen` how many boards fit.
pub fn draw(buffer: &mut Buffer, view: &View, screen: &mut Screen) {
    let area = buffer.area;
    if area.width < 2 || area.height < 2 {
        return;
    }
    let header = header(view, area);
    let [top, body, footer] = area.layout(&Layout::vertical([
        Length(header.len() as u16),
        Fill(1),
        Length(1),
    ]));
    Paragraph::new(header).render(top, buffer);
    let (picture, table, log) = layout(view, body);
    if let Some(region) = picture {
        draw_picture(buffer, view, region);
    }
    draw_table(buffer, view, table, screen);
    draw_log(buffer, view, log);
    let keys = format!("q quit  h help  s sort: {}", view.sorted);
    styled(Tone::Faint, shortened(&keys, footer.width.into())).render(footer, buffer);
    if screen.help {
        draw_help(buffer, area);
    }
    if !screen.has_colours {
        buffer.set_style(area, Color::Reset);
    }
}

/// Returns the areas for picture, table and change log.
fn layout(view: &View, body: Rect) -> (Option<Rect>, Rect, Rect) {
    let (width, height) = PICTURE_SIZE_MIN;
    let boards = u16::try_from(view.rows.len() + 2).unwrap_or(u16::MAX);
    if view.ring.is_empty() || body.width < width || body.height < height {
        let log = match body.height {
            0..6 => 0,
            height => (height / 3).max(height.saturating_sub(boards)),
        };
        let [table, log] = body.layout(&Layout::vertical([Fill(1), Length(log)]));
        return (None, table, log);
    }
    let below = boards.clamp(4, body.height - 10);
    let upper = (body.height - below).min(PICTURE_ROWS_MAX.max(body.height / 2));
    let [upper, table] = body.layout(&Layout::vertical([Length(upper), Fill(1)]));
    let [picture, log] = upper.layout(&Layout::horizontal([Fill(3), Fill(2)]));
    (Some(picture), table, log)
}

/// Lays out title, health and statistics, wrapped, in at most half of the screen.
fn header(view: &View, area: Rect) -> Vec<Line<'static>> {
    let width = area.width.into();
    let mut lines = Vec::new();
    let title: Vec<String> = view.title.iter().map(|span| span.text.clone()).collect();
    let fits = title.join("  ").chars().count() <= width;
    if fits {
        let spans = view.title.iter().enumerate().flat_map(|(index, span)| {
            let gap = if index == 0 { "" } else { "  " };
            [plain(gap), styled(span.tone, &span.text)]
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
    let room = usize::from(area.height / 2).max(1);
    if lines.len() > room {
        let left = lines.len() - room + 1;
        lines.truncate(room - 1);
        let more = format!("{left} more not shown; enlarge the window");
        lines.push(styled(Tone::Warn, shortened(&more, width)).into());
    }
    lines
}

/// Wraps text at whitespace, or inside a word that is wider than the screen.
fn wrap(span: &Span, width: usize, lines: &mut Vec<Line<'static>>) {
    let mut line = String::new();
    let mut flush = |line: &mut String| {
        let text = std::mem::take(line);
        lines.push(styled(span.tone, text).into());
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

fn draw_picture(buffer: &mut Buffer, view: &View, region: Rect) {
    let rows = cells(
        &view.ring,
        &view.centre,
        region.width.into(),
        region.height.into(),
    );
    let lines = rows.into_iter().map(|row| {
        let spans = row.into_iter().map(|cell| match cell {
            Ink::Blank => plain(" "),
            Ink::Circle => styled(Tone::Faint, "·"),
            Ink::Label(c) => plain(c),
            Ink::Board(mark) => sign(mark),
        });
        spans.collect()
    });
    Paragraph::new(Vec::<Line<'_>>::from_iter(lines)).render(region, buffer);
}

fn draw_table(buffer: &mut Buffer, view: &View, region: Rect, screen: &mut Screen) {
    screen.page = region.height.saturating_sub(1).into();
    screen.scroll = screen
        .scroll
        .min(view.rows.len().saturating_sub(screen.page));
    let widths = widths(view, region.width.into());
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
        lines.push(styled(Tone::Faint, format!("   {headers}")).into());
    }
    for row in view.rows.iter().skip(screen.scroll).take(screen.page) {
        let tone = match row.mark {
            Mark::Dead | Mark::Diskless => Tone::Bad,
            Mark::Suspect => Tone::Warn,
            Mark::This | Mark::Alive => Tone::Plain,
        };
        let cells = text(&mut row.cells.iter().map(String::as_str));
        lines.push(Line::from(vec![
            sign(row.mark),
            plain("  "),
            styled(tone, cells),
        ]));
    }
    Paragraph::new(lines).render(region, buffer);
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

fn draw_log(buffer: &mut Buffer, view: &View, region: Rect) {
    let mut lines = Vec::new();
    if region.height >= 3 {
        let header = "CHANGES, newest first";
        lines.push(styled(Tone::Faint, header).into());
    }
    let room = usize::from(region.height).saturating_sub(lines.len());
    for (ago, span) in view.log.iter().take(room) {
        let ago = format!("{ago:>10}  ");
        let left = usize::from(region.width).saturating_sub(ago.chars().count());
        let text = shortened(&span.text, left);
        lines.push(styled(Tone::Faint, ago) + styled(span.tone, text));
    }
    Paragraph::new(lines).render(region, buffer);
}

fn draw_help(buffer: &mut Buffer, area: Rect) {
    let widest = HELP.iter().map(|line| line.len()).max().unwrap_or(0);
    let width = widest + 4;
    let region = area.centered(Length(width as u16), Length(HELP.len() as u16));
    Clear.render(region, buffer);
    let lines = Vec::from_iter(HELP.iter().map(|it| Line::from(format!("  {it}"))));
    (Paragraph::new(lines).style(Style::new().reversed())).render(region, buffer);
}

fn styled(tone: Tone, text: impl Into<String>) -> text::Span<'static> {
    let style = Style::new();
    let style = match tone {
        Tone::Plain => style,
        Tone::Strong => style.bold(),
        Tone::Good => style.green(),
        Tone::Warn => style.yellow(),
        Tone::Bad => style.bold().red(),
        Tone::Faint => style.dim(),
    };
    text::Span::styled(text.into(), style)
}

fn plain(text: impl Into<String>) -> text::Span<'static> {
    styled(Tone::Plain, text)
}

fn sign(mark: Mark) -> text::Span<'static> {
    let tone = match mark {
        Mark::This => Tone::Strong,
        Mark::Alive => Tone::Good,
        Mark::Suspect => Tone::Warn,
        Mark::Diskless | Mark::Dead => Tone::Bad,
    };
    styled(tone, mark.sign())
}
