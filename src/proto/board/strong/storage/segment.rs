//! Entries that follow each other in the log, as one row of the card.
//!
//! A row says once what its entries have in common: the ballot that they were made by, and the
//! boards that ask. It begins with the ballot of the entry before it, which tells whether it
//! follows that: entries at one place with one ballot have the same log before them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::strong::{Ballot, Command, End, Entry, Voters};

use crate::consensus::state::Damaged;

/// A row takes no more entries from here on: a card is read in pages.
const BYTES_MAX: usize = 64 * 1_024;

/// The first bytes of a call: the board that asks.
type Head = [u8; Id::BYTES];

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stretch {
    /// Of the entry before the first.
    before: Ballot,
    heads: Vec<Head>,
    lines: Vec<Line>,
    /// What the lines take, about.
    #[serde(skip)]
    bytes: usize,
}

/// An entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Line {
    /// None: that of the entry before.
    ballot: Option<Ballot>,
    deed: Deed,
}

/// A [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Deed {
    Begin,
    Voters(Voters),
    /// The number of its head, and what follows that.
    Act(usize, Bytes),
    /// It is too short to have a head.
    Short(Bytes),
}

impl Stretch {
    /// One without entries, after this one.
    pub(super) fn after(end: End) -> Self {
        Stretch {
            before: end.ballot,
            heads: Vec::new(),
            lines: Vec::new(),
            bytes: 0,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Adds an entry that follows one of this ballot.
    pub(super) fn push(&mut self, last: Ballot, entry: Entry) {
        let deed = match entry.command {
            Command::Begin => Deed::Begin,
            Command::Voters(voters) => Deed::Voters(voters),
            Command::Act(call) => match call.first_chunk::<{ Id::BYTES }>() {
                None => Deed::Short(call),
                Some(head) => Deed::Act(self.head(head), call.slice(Id::BYTES..)),
            },
        };
        self.bytes += size_of::<Line>();
        if let Deed::Act(_, rest) = &deed {
            self.bytes += rest.len();
        }
        let ballot = (entry.ballot != last).then_some(entry.ballot);
        self.lines.push(Line { ballot, deed });
    }

    fn head(&mut self, head: &Head) -> usize {
        let known = self.heads.iter().position(|it| it == head);
        known.unwrap_or_else(|| {
            self.heads.push(*head);
            self.heads.len() - 1
        })
    }

    /// The ballot of the entry before the first, and the entries.
    ///
    /// # Errors
    /// [`Damaged`] when an entry has a head that is not there.
    pub(super) fn open(self) -> Result<(Ballot, Vec<Entry>), Damaged> {
        let mut last = self.before;
        let entry = |line: Line| {
            last = line.ballot.unwrap_or(last);
            let command = match line.deed {
                Deed::Begin => Command::Begin,
                Deed::Voters(voters) => Command::Voters(voters),
                Deed::Short(call) => Command::Act(call),
                Deed::Act(head, rest) => {
                    let head = self.heads.get(head).ok_or(Damaged)?;
                    Command::Act([&head[..], &rest].concat().into())
                }
            };
            Ok(Entry {
                ballot: last,
                command,
            })
        };
        let entries = self
            .lines
            .into_iter()
            .map(entry)
            .collect::<Result<_, _>>()?;
        Ok((self.before, entries))
    }
}
