//! A board that a problem is about, and the name by which a reader knows it.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::id::Id;

/// The prefix of the keys of offline and removed boards.
pub const OUTAGE: &str = "offline ";

/// A board, displayed as "attic (7002aaed)".
#[derive(Clone, Debug, Default)]
pub struct Board {
    /// The start of its id, which commands accept. A refused hello may give only the name.
    pub short_id: Option<String>,
    pub name: Option<String>,
}

impl Board {
    pub fn new(id: Id, name: Option<&str>) -> Self {
        Board {
            short_id: Some(id.short()),
            name: name.map(str::to_owned),
        }
    }

    /// Parses the form "attic (7002aaed)", in which messages and stored keys name a board.
    /// The name or the id may be missing.
    pub fn parse(text: &str) -> Self {
        let is_id = |it: &str| it.len() == 8 && it.bytes().all(|it| it.is_ascii_hexdigit());
        let (name, short_id) = match text.strip_suffix(')').and_then(|it| it.rsplit_once(" (")) {
            Some((name, id)) if is_id(id) => (Some(name), Some(id)),
            _ if is_id(text) => (None, Some(text)),
            _ => (Some(text), None),
        };
        Board {
            name: name.map(str::to_owned),
            short_id: short_id.map(str::to_owned),
        }
    }

    /// Returns a board of which only the id is known.
    pub fn unnamed(id: &Id) -> Self {
        Board::new(*id, None)
    }

    pub fn is(&self, id: &Id) -> bool {
        self.short_id.as_ref() == Some(&id.short())
    }

    /// Returns the argument for a command. A board and its successor may share a name.
    pub fn argument(&self) -> &str {
        self.short_id.as_deref().unwrap_or("ID")
    }

    /// Returns the prefix of the keys of this board's own problems.
    pub fn key_prefix(&self) -> String {
        format!("board {self}/")
    }

    /// Like [`Board::key_prefix`], for all its identities. It has another while it lacks its disk.
    pub fn key_prefix_of_namesakes(&self) -> String {
        match (&self.name, &self.short_id) {
            (Some(name), Some(_)) => format!("board {name} ("),
            _ => self.key_prefix(),
        }
    }
}

impl PartialEq for Board {
    fn eq(&self, other: &Self) -> bool {
        self.short_id == other.short_id && (self.short_id.is_some() || self.name == other.name)
    }
}

impl Eq for Board {}

impl fmt::Display for Board {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.name, &self.short_id) {
            (Some(name), Some(id)) => write!(f, "{name} ({id})"),
            (name, id) => f.write_str(name.as_ref().or(id.as_ref()).map_or("", |it| it)),
        }
    }
}

impl Serialize for Board {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The reader of a wording, who decides what boards are called.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    /// The board that has found the problem.
    pub me: &'a Board,
    /// For a notification: the members, each with the owner's label for it. `None` if the reader
    /// has asked that board, and so knows which one is "this board".
    pub labels: Option<&'a [(Board, Option<String>)]>,
}

impl Reader<'_> {
    /// Returns a board's name. In a notification, that of a member is without its id.
    pub fn name(&self, board: &Board) -> String {
        let member = self.labels.into_iter().flatten().find(|it| it.0 == *board);
        let name = board.name.as_ref().or(board.short_id.as_ref());
        match (member, name) {
            (Some((_, Some(label))), Some(name)) => format!("{label} ({name})"),
            (Some((_, None)), Some(name)) => name.clone(),
            _ => board.to_string(),
        }
    }

    /// Like [`Reader::name`], but "this board" where the reader knows which that is.
    pub fn name_or_this(&self, board: &Board) -> String {
        match self.labels.is_none() && board == self.me {
            true => "this board".to_owned(),
            false => self.name(board),
        }
    }

    pub fn list(&self, boards: &[Board]) -> String {
        Vec::from_iter(boards.iter().map(|it| self.name(it))).join(", ")
    }
}
