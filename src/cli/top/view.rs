//! The content of a `roundel top` screen: text and tones, without layout or colours.

use crate::output::picture::{Board, Mark};

/// The meaning of a text. Drawing maps it to a colour or a weight, which is never the only cue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Ordinary text.
    Plain,
    /// Emphasised text.
    Strong,
    /// A healthy state.
    Good,
    /// A warning.
    Warn,
    /// A problem.
    Bad,
    /// Details.
    Faint,
}

/// A piece of text with a tone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The meaning, which determines the style.
    pub tone: Tone,
    /// The text, free of control characters.
    pub text: String,
}

impl Span {
    /// Creates a span.
    pub fn new(tone: Tone, text: impl Into<String>) -> Self {
        Span {
            tone,
            text: text.into(),
        }
    }
}

/// A column of the table of boards. Ordered by importance: the last ones are dropped when space is
/// short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Column {
    /// The board's name.
    Name,
    /// The board's state.
    State,
    /// The number of keys in the board's store.
    Keys,
    /// The time since the board came online or went offline.
    Since,
    /// The board's address.
    Address,
    /// The board's uptime.
    Up,
    /// Operations per second.
    Rate,
    /// Memory usage.
    Memory,
    /// The software version.
    Version,
}

impl Column {
    /// Returns the column's heading.
    pub fn heading(self) -> &'static str {
        match self {
            Column::Name => "NAME",
            Column::State => "STATE",
            Column::Keys => "KEYS",
            Column::Since => "SINCE",
            Column::Address => "ADDRESS",
            Column::Up => "UP",
            Column::Rate => "OPS/S",
            Column::Memory => "MEMORY",
            Column::Version => "VERSION",
        }
    }
}

/// One board's row, with a cell for each column of the view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The marker for the board's state.
    pub mark: Mark,
    /// The cell texts; empty where the value is unknown.
    pub cells: Vec<String>,
}

/// The content of the whole screen.
#[derive(Clone, Debug)]
pub struct View {
    /// The cluster name, the queried board, and whether it still responds.
    pub title: Vec<Span>,
    /// One line each for online boards, unplug safety, problems and voters.
    pub health: Vec<Span>,
    /// Short statistics, to be joined into one line.
    pub figures: Vec<String>,
    /// The boards on the circle.
    pub ring: Vec<Board>,
    /// The text in the centre of the circle.
    pub centre: Vec<String>,
    /// The columns that have any content.
    pub columns: Vec<Column>,
    /// The boards, in sort order.
    pub rows: Vec<Row>,
    /// The name of the sort order.
    pub sorted: &'static str,
    /// The change log, newest first: the age and the text of each entry.
    pub log: Vec<(String, Span)>,
}
