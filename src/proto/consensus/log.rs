//! The in-memory log of one voter: a snapshot's metadata, and the entries after it.

use std::collections::VecDeque;

use roundel_base::strong::{Ballot, Command, Entry, LogPosition, Snapshot, Voter, Voters};

use super::voters::Quorum;

/// Returns an upper bound of an entry's encoded size.
fn size(entry: &Entry) -> usize {
    const HEAD: usize = size_of::<Entry>();
    match &entry.command {
        Command::Begin => HEAD,
        Command::Act(change) => HEAD + change.len(),
        Command::Voters(voters) => {
            HEAD + (voters.now.len() + voters.before.len()) * size_of::<Voter>()
        }
    }
}

/// The number and the bytes of compacted entries that are retained for lagging boards.
const RETAINED_MAX: usize = 4_096;
const RETAINED_BYTES_MAX: usize = 1_024 * 1_024;

/// The log entries, addressed by log index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    start: Snapshot,
    entries: VecDeque<Entry>,
    /// The indexes of the entries that change the voters, which every message needs.
    changes: VecDeque<u64>,
    /// The total size of `entries`.
    bytes: usize,
    /// The last entries before the snapshot, in memory only. They serve boards that lag a little,
    /// which would otherwise need a full snapshot.
    retained: VecDeque<Entry>,
}

impl Log {
    /// Creates a log from a snapshot and the entries after it.
    pub fn new(start: Snapshot, entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut log = Log {
            start,
            ..Log::default()
        };
        entries.into_iter().for_each(|entry| log.push(entry));
        log
    }

    /// The size of the entries in memory, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The snapshot that replaces the compacted entries.
    pub fn start(&self) -> &Snapshot {
        &self.start
    }

    /// The position of the last entry.
    pub fn end(&self) -> LogPosition {
        self.entries
            .back()
            .map_or(self.start.end, |entry| LogPosition {
                ballot: entry.ballot,
                place: self.start.end.place + self.entries.len() as u64,
            })
    }

    /// Returns the entry at `index`, or `None` if it is compacted or does not exist yet.
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        let offset = index.checked_sub(self.start.end.place)?.checked_sub(1)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    /// Returns the ballot of the entry at `index`. It is also known for the last compacted entry.
    pub fn ballot(&self, index: u64) -> Option<Ballot> {
        match index == self.start.end.place {
            true => Some(self.start.end.ballot),
            false => self.entry(index).map(|entry| entry.ballot),
        }
    }

    /// Returns the position of the entry at `index`, or `None` if the entries after it are no
    /// longer available.
    pub fn end_at(&self, index: u64) -> Option<LogPosition> {
        let behind = self.start.end.place.checked_sub(index);
        let ballot = match behind.filter(|behind| *behind > 0) {
            None => self.ballot(index),
            Some(behind) => {
                let entry = self.retained.iter().nth_back(usize::try_from(behind).ok()?);
                entry.map(|entry| entry.ballot)
            }
        };
        ballot.map(|ballot| LogPosition {
            ballot,
            place: index,
        })
    }

    /// Returns the entries after `index`, or `None` if some of them are compacted.
    pub fn after(&self, index: u64) -> Option<impl Iterator<Item = &Entry>> {
        let skipped = index.checked_sub(self.start.end.place)?;
        Some(self.entries.iter().skip(usize::try_from(skipped).ok()?))
    }

    /// Returns the next entries after `index`: as many as fit `bytes_max`, and at least one.
    pub fn part(&self, index: u64, bytes_max: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let behind = self.start.end.place.saturating_sub(index);
        let first = (self.retained.len() as u64).saturating_sub(behind) as usize;
        let later = self.after(index.max(self.start.end.place));
        let entries = self
            .retained
            .range(first..)
            .chain(later.into_iter().flatten());
        let fitting = entries.enumerate().take_while(|(offset, entry)| {
            bytes += size(entry);
            *offset == 0 || bytes <= bytes_max
        });
        fitting.map(|(_, entry)| entry.clone()).collect()
    }

    /// Returns the latest voter configuration and its log index.
    pub fn voters(&self) -> (&Voters, u64) {
        self.voters_until(u64::MAX)
    }

    /// Returns the voter configuration in effect at `index`, and its log index.
    pub fn voters_until(&self, index: u64) -> (&Voters, u64) {
        let last = self.changes().rev().find(|(_, at)| *at <= index);
        last.unwrap_or((&self.start.voters, self.start.end.place))
    }

    /// Whether a voter is in the committed configuration or in a later one, which may be committed
    /// too. A change in progress can leave the best log on a board that no longer votes.
    pub fn may_lead(&self, voter: &Voter, commit_index: u64) -> bool {
        let settled = self.voters_until(commit_index);
        let later = self.changes().filter(|(_, at)| *at > settled.1);
        std::iter::once(settled)
            .chain(later)
            .any(|(voters, _)| voters.includes(voter))
    }

    fn changes(&self) -> impl DoubleEndedIterator<Item = (&Voters, u64)> {
        self.changes.iter().filter_map(|index| {
            let entry = self.entry(*index)?;
            match &entry.command {
                Command::Voters(voters) => Some((voters, *index)),
                Command::Begin | Command::Act(_) => None,
            }
        })
    }

    /// Appends an entry.
    pub fn push(&mut self, entry: Entry) {
        self.bytes += size(&entry);
        let is_change = matches!(entry.command, Command::Voters(_));
        self.entries.push_back(entry);
        if is_change {
            self.changes.push_back(self.end().place);
        }
    }

    /// Truncates the log after `index`.
    ///
    /// # Panics
    /// When `index` is before the snapshot, whose entries are committed.
    pub fn cut(&mut self, index: u64) {
        let left = index.checked_sub(self.start.end.place);
        let left = left.expect("committed entries are never truncated");
        let dropped = self.entries.drain(self.entries.len().min(left as usize)..);
        self.bytes -= dropped.map(|entry| size(&entry)).sum::<usize>();
        while self.changes.back().is_some_and(|at| *at > index) {
            self.changes.pop_back();
        }
    }

    /// Returns the snapshot metadata for all entries up to `index`, or `None` if that entry is
    /// compacted or does not exist.
    pub fn snapshot(&self, index: u64) -> Option<Snapshot> {
        let ballot = self.ballot(index)?;
        Some(Snapshot {
            end: LogPosition {
                ballot,
                place: index,
            },
            voters: self.voters_until(index).0.clone(),
        })
    }

    /// Replaces the entries up to the snapshot's position by the snapshot.
    pub fn compact(&mut self, start: Snapshot) {
        let dropped = start.end.place.saturating_sub(self.start.end.place);
        let dropped = self
            .entries
            .drain(..self.entries.len().min(dropped as usize));
        let before = self.retained.len();
        self.retained.extend(dropped);
        self.bytes -= self.retained.range(before..).map(size).sum::<usize>();
        let mut bytes = 0;
        let newest = self.retained.iter().rev().take(RETAINED_MAX);
        let fitting = newest.take_while(|entry| {
            bytes += size(entry);
            bytes <= RETAINED_BYTES_MAX
        });
        let fitting = fitting.count();
        self.retained.drain(..self.retained.len() - fitting);
        while self
            .changes
            .front()
            .is_some_and(|at| *at <= start.end.place)
        {
            self.changes.pop_front();
        }
        self.start = start;
    }
}
