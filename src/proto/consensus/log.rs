//! The log of one voter in memory: a snapshot's end, and the entries after it.

use std::collections::VecDeque;

use roundel_base::strong::{Ballot, Command, End, Entry, Snapshot, Voter, Voters};

use super::voters::Quorum;

/// What an entry takes in a message, at most.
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

/// Entries that are kept for boards that are behind, and bytes of them.
const GONE_MAX: usize = 4_096;
const GONE_BYTES_MAX: usize = 1_024 * 1_024;

/// Entries by their places.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    start: Snapshot,
    entries: VecDeque<Entry>,
    /// The places of those that change the voters: they are looked up with every message.
    changes: VecDeque<u64>,
    /// What all entries take.
    bytes: usize,
    /// The last entries before the snapshot's end. No card has them any more: they are for boards
    /// that are a little behind, which would be sent all keys without them.
    gone: VecDeque<Entry>,
}

impl Log {
    /// The log with these entries after a snapshot.
    pub fn new(start: Snapshot, entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut log = Log {
            start,
            ..Log::default()
        };
        entries.into_iter().for_each(|entry| log.push(entry));
        log
    }

    /// What the entries take in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// What stands for the entries that are gone.
    pub fn start(&self) -> &Snapshot {
        &self.start
    }

    /// Where it ends.
    pub fn end(&self) -> End {
        self.entries.back().map_or(self.start.end, |entry| End {
            ballot: entry.ballot,
            place: self.start.end.place + self.entries.len() as u64,
        })
    }

    /// The entry at a place; none: it is gone, or is not there yet.
    pub fn entry(&self, place: u64) -> Option<&Entry> {
        let index = place.checked_sub(self.start.end.place)?.checked_sub(1)?;
        self.entries.get(usize::try_from(index).ok()?)
    }

    /// The ballot of the entry at a place; that of the last one that is gone is known, too.
    pub fn ballot(&self, place: u64) -> Option<Ballot> {
        match place == self.start.end.place {
            true => Some(self.start.end.ballot),
            false => self.entry(place).map(|entry| entry.ballot),
        }
    }

    /// Where a board's log ends that has everything up to a place; none: what would follow is gone.
    pub fn end_at(&self, place: u64) -> Option<End> {
        let behind = self.start.end.place.checked_sub(place);
        let ballot = match behind.filter(|behind| *behind > 0) {
            None => self.ballot(place),
            Some(behind) => {
                let entry = self.gone.iter().nth_back(usize::try_from(behind).ok()?);
                entry.map(|entry| entry.ballot)
            }
        };
        ballot.map(|ballot| End { ballot, place })
    }

    /// The entries after a place; none: some of them are gone.
    pub fn after(&self, place: u64) -> Option<impl Iterator<Item = &Entry>> {
        let skipped = place.checked_sub(self.start.end.place)?;
        Some(self.entries.iter().skip(usize::try_from(skipped).ok()?))
    }

    /// The next entries after a place: as many as fit, and at least one.
    pub fn part(&self, place: u64, bytes_max: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let behind = self.start.end.place.saturating_sub(place);
        let first = (self.gone.len() as u64).saturating_sub(behind) as usize;
        let later = self.after(place.max(self.start.end.place));
        let entries = self.gone.range(first..).chain(later.into_iter().flatten());
        let fitting = entries.enumerate().take_while(|(index, entry)| {
            bytes += size(entry);
            *index == 0 || bytes <= bytes_max
        });
        fitting.map(|(_, entry)| entry.clone()).collect()
    }

    /// Who votes by the whole log, and the place that says so.
    pub fn voters(&self) -> (&Voters, u64) {
        self.voters_until(u64::MAX)
    }

    /// Who votes by the log up to a place, and the place that says so.
    pub fn voters_until(&self, place: u64) -> (&Voters, u64) {
        let last = self.changes().rev().find(|(_, at)| *at <= place);
        last.unwrap_or((&self.start.voters, self.start.end.place))
    }

    /// The log has a vote by what is decided up to a place, or by a later change that may be. A
    /// change under way can leave the best log with a board that votes no longer.
    pub fn may_lead(&self, voter: &Voter, decided: u64) -> bool {
        let settled = self.voters_until(decided);
        let later = self.changes().filter(|(_, at)| *at > settled.1);
        std::iter::once(settled)
            .chain(later)
            .any(|(voters, _)| voters.names(voter))
    }

    fn changes(&self) -> impl DoubleEndedIterator<Item = (&Voters, u64)> {
        self.changes.iter().filter_map(|place| {
            let entry = self.entry(*place)?;
            match &entry.command {
                Command::Voters(voters) => Some((voters, *place)),
                Command::Begin | Command::Act(_) => None,
            }
        })
    }

    /// Adds an entry at the end.
    pub fn push(&mut self, entry: Entry) {
        self.bytes += size(&entry);
        let is_change = matches!(entry.command, Command::Voters(_));
        self.entries.push_back(entry);
        if is_change {
            self.changes.push_back(self.end().place);
        }
    }

    /// Drops everything after a place.
    ///
    /// # Panics
    /// When that place is gone: what a snapshot stands for is decided.
    pub fn cut(&mut self, place: u64) {
        let left = place.checked_sub(self.start.end.place);
        let left = left.expect("what is decided is never cut off");
        let gone = self.entries.drain(self.entries.len().min(left as usize)..);
        self.bytes -= gone.map(|entry| size(&entry)).sum::<usize>();
        while self.changes.back().is_some_and(|at| *at > place) {
            self.changes.pop_back();
        }
    }

    /// The snapshot that stands for everything up to a place; none: that is gone, or is not there.
    pub fn snapshot(&self, place: u64) -> Option<Snapshot> {
        let ballot = self.ballot(place)?;
        Some(Snapshot {
            end: End { ballot, place },
            voters: self.voters_until(place).0.clone(),
        })
    }

    /// Has a snapshot stand for the entries up to its end.
    pub fn compact(&mut self, start: Snapshot) {
        let gone = start.end.place.saturating_sub(self.start.end.place);
        let gone = self.entries.drain(..self.entries.len().min(gone as usize));
        let before = self.gone.len();
        self.gone.extend(gone);
        self.bytes -= self.gone.range(before..).map(size).sum::<usize>();
        let mut bytes = 0;
        let newest = self.gone.iter().rev().take(GONE_MAX);
        let kept = newest.take_while(|entry| {
            bytes += size(entry);
            bytes <= GONE_BYTES_MAX
        });
        let kept = kept.count();
        self.gone.drain(..self.gone.len() - kept);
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
