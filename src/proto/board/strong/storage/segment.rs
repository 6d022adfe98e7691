//! A segment: consecutive log entries that are stored as one row.
//!
//! A segment stores only once what its entries share: their ballot, and the ids of the requesting
//! boards. It starts with the ballot of the preceding entry, which shows whether it connects to a
//! log. As in Raft, two logs with the same ballot at one index are equal up to that index.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::strong::{Ballot, Command, Entry, LogPosition, Voters};

use crate::consensus::state::Damaged;

/// A segment of this size takes no more entries, because rows are loaded in pages.
const SEGMENT_BYTES_MAX: usize = 64 * 1_024;

/// The first bytes of an encoded request, which are the id of its board.
type BoardId = [u8; Id::BYTES];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Segment {
    /// The ballot of the entry before the first one.
    previous: Ballot,
    /// The distinct boards of the requests.
    boards: Vec<BoardId>,
    entries: Vec<StoredEntry>,
    /// The approximate size of the entries.
    #[serde(skip)]
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredEntry {
    /// `None` if it equals the ballot of the preceding entry.
    ballot: Option<Ballot>,
    command: StoredCommand,
}

/// The compact form of a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum StoredCommand {
    Begin,
    Voters(Voters),
    /// The position of the request's board in `boards`, and the rest of the request.
    Request(usize, Bytes),
    /// A request that is too short to start with an id.
    Raw(Bytes),
}

impl Segment {
    /// Creates an empty segment that follows the entry at `end`.
    pub(super) fn after(end: LogPosition) -> Self {
        Segment {
            previous: end.ballot,
            boards: Vec::new(),
            entries: Vec::new(),
            bytes: 0,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= SEGMENT_BYTES_MAX
    }

    /// Appends an entry. `last` is the ballot of the preceding one.
    pub(super) fn push(&mut self, last: Ballot, entry: Entry) {
        let command = match entry.command {
            Command::Begin => StoredCommand::Begin,
            Command::Voters(voters) => StoredCommand::Voters(voters),
            Command::Act(call) => match call.first_chunk::<{ Id::BYTES }>() {
                None => StoredCommand::Raw(call),
                Some(board) => StoredCommand::Request(self.intern(board), call.slice(Id::BYTES..)),
            },
        };
        self.bytes += size_of::<StoredEntry>();
        if let StoredCommand::Request(_, rest) = &command {
            self.bytes += rest.len();
        }
        let ballot = (entry.ballot != last).then_some(entry.ballot);
        self.entries.push(StoredEntry { ballot, command });
    }

    /// Returns the position of a board in `boards`, and adds it if it is new.
    fn intern(&mut self, board: &BoardId) -> usize {
        let known = self.boards.iter().position(|it| it == board);
        known.unwrap_or_else(|| {
            self.boards.push(*board);
            self.boards.len() - 1
        })
    }

    /// Returns the ballot of the entry before the first one, and the entries.
    ///
    /// # Errors
    /// [`Damaged`] if an entry refers to a board that is not listed.
    pub(super) fn decode(self) -> Result<(Ballot, Vec<Entry>), Damaged> {
        let mut last = self.previous;
        let entry = |stored: StoredEntry| {
            last = stored.ballot.unwrap_or(last);
            let command = match stored.command {
                StoredCommand::Begin => Command::Begin,
                StoredCommand::Voters(voters) => Command::Voters(voters),
                StoredCommand::Raw(call) => Command::Act(call),
                StoredCommand::Request(position, rest) => {
                    let board = self.boards.get(position).ok_or(Damaged)?;
                    Command::Act([&board[..], &rest].concat().into())
                }
            };
            Ok(Entry {
                ballot: last,
                command,
            })
        };
        let entries = self
            .entries
            .into_iter()
            .map(entry)
            .collect::<Result<_, _>>()?;
        Ok((self.previous, entries))
    }
}
