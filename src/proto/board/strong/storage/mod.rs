//! What this board's card has of the strong keys: a note, and rows.
//!
//! The row `a` is the head of the log. Rows whose names begin with `e` are its entries, a stretch
//! each, by the place of its first one. From there on nothing of earlier stretches counts: so the
//! end of a log is cut off without writing a stretch again. Rows that begin with `k` are the keys
//! up to where the log begins. A store that fails may have kept what it was given or not, so all
//! that belongs together lies in rows, which can be read again.
//!
//! The row `v` says that the store was damaged. Its log is void: it has no vote, and is kept only
//! until a leader sends another, in case no card has a whole one.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::store::{Change, META_VOTE};
use roundel_base::strong::request::Revision;
use roundel_base::strong::{Ballot, End, Entry, LogId, Snapshot};

use super::stretch::Stretch;
use crate::consensus::state::{Damaged, State};
use crate::consensus::{Kept, Log, Write};

/// The first byte of a note. Another one is a later release's.
const LAYOUT: u8 = 1;
const HEAD: u8 = b'a';
const ENTRY: u8 = b'e';
const KEY: u8 = b'k';
const VOID: u8 = b'v';

/// What a card says of its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) ring: ClusterId,
    pub(super) epoch: u16,
    pub(super) name: LogId,
    pub(super) promised: Ballot,
    pub(super) start: Snapshot,
}

/// What is true whether this board votes or not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Note {
    /// The ring that all of this is about.
    pub(super) ring: Option<ClusterId>,
    pub(super) epoch: u16,
    /// The board that may begin a group there.
    pub(super) granted: Option<Id>,
    /// One was begun: no other is, unless too many of its logs are lost.
    pub(super) is_founded: bool,
}

/// A card of a later release: it must not be written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Later;

/// The card.
#[derive(Debug, Default)]
pub(super) struct Card {
    pub(super) note: Note,
    pub(super) head: Option<Head>,
    /// Where the log ends.
    end: End,
    /// The places that its stretches begin with.
    firsts: VecDeque<u64>,
    /// Stretches behind a gap in the log. They go with the next writes.
    stray: Vec<u64>,
    /// The store has opened damaged.
    is_void: bool,
    /// The void log, with its keys.
    pub(super) remnant: Option<Box<(Log, State)>>,
}

fn entry_name(place: u64) -> Bytes {
    let mut name = vec![ENTRY];
    name.extend(place.to_be_bytes());
    name.into()
}

fn key_row((name, value): (Bytes, Option<Bytes>)) -> Change {
    let name = [&[KEY], &name[..]].concat().into();
    Change::Row { name, value }
}

impl Card {
    /// # Errors
    /// [`Later`].
    pub(super) fn read(bytes: &[u8]) -> Result<Self, Later> {
        let note = match bytes.split_first() {
            Some((&LAYOUT, rest)) => postcard::from_bytes(rest).map_err(|_| Later)?,
            _ => return Err(Later),
        };
        Ok(Card {
            note,
            ..Card::default()
        })
    }

    /// The note as it is to be stored.
    pub(super) fn note(&self) -> Change {
        let mut bytes = vec![LAYOUT];
        bytes.extend(postcard::to_allocvec(&self.note).expect("a note has a plain form"));
        Change::Meta {
            name: META_VOTE,
            value: Some(bytes.into()),
        }
    }

    /// The store has opened damaged. Its own mark of that goes sooner than the log may.
    pub(super) fn void(&mut self) -> Change {
        self.is_void = true;
        Change::Row {
            name: Bytes::from_static(&[VOID]),
            value: Some(Bytes::from_static(&[VOID])),
        }
    }

    /// A log that begins, and its keys, in the place of all that was there.
    pub(super) fn begin(&mut self, kept: &Kept, state: &mut State) -> Vec<Change> {
        self.head = Some(Head {
            ring: self.note.ring.expect("a log belongs to a ring"),
            epoch: self.note.epoch,
            name: kept.log,
            promised: kept.promised,
            start: kept.entries.start().clone(),
        });
        let start = kept.entries.start().end;
        let mut writing = Writing::default();
        self.begin_rows(start, state, &mut writing);
        let entries = kept.entries.after(start.place).into_iter().flatten();
        entries.for_each(|entry| self.push(entry.clone(), &mut writing));
        let mut changes = writing.end();
        changes.extend([self.head(), self.note()]);
        changes
    }

    fn head(&self) -> Change {
        let bytes = postcard::to_allocvec(&self.head).expect("a head has a plain form");
        Change::Row {
            name: Bytes::from_static(&[HEAD]),
            value: Some(bytes.into()),
        }
    }

    /// Nothing is left but the note.
    pub(super) fn clear(&mut self) -> Vec<Change> {
        self.forget();
        vec![Change::ClearRows, self.note()]
    }

    /// All but the note.
    fn forget(&mut self) {
        *self = Card {
            note: std::mem::take(&mut self.note),
            ..Card::default()
        };
    }

    /// What a batch of the voters' machine comes to. The keys are those of the last decided entry.
    pub(super) fn write(&mut self, writes: Vec<Write>, state: &mut State) -> Vec<Change> {
        let mut writing = Writing::default();
        writing.changes.extend(self.stray.drain(..).map(gone));
        let mut has_news = false;
        for write in writes {
            has_news |= !matches!(write, Write::Cut(_) | Write::Entry(..));
            match write {
                Write::Vote(name, promised) => {
                    let start = self.head.take().map(|head| head.start);
                    self.head = Some(Head {
                        ring: self.note.ring.expect("a log belongs to a ring"),
                        epoch: self.note.epoch,
                        name,
                        promised,
                        start: start.unwrap_or_default(),
                    });
                }
                Write::Cut(end) => self.cut(end, &mut writing),
                Write::Entry(place, entry) => {
                    assert_eq!(place, self.end.place + 1, "no place is left out");
                    self.push(entry, &mut writing);
                }
                Write::Compact(start) => {
                    self.compact(start.end.place, &mut writing);
                    self.head.as_mut().expect("a log has a head").start = start;
                    let rows = state.take_rows().into_iter();
                    writing.changes.extend(rows.map(key_row));
                }
                Write::Begin(start, _) => {
                    self.begin_rows(start.end, state, &mut writing);
                    self.head.as_mut().expect("a log has a head").start = start;
                }
            }
        }
        let mut changes = writing.end();
        if has_news {
            changes.extend([self.head(), self.note()]);
        }
        changes
    }

    /// Nothing is left but the keys, and a log without entries.
    fn begin_rows(&mut self, start: End, state: &mut State, writing: &mut Writing) {
        (self.end, self.firsts, self.stray) = (start, VecDeque::new(), Vec::new());
        *writing = Writing::default();
        writing.changes.push(Change::ClearRows);
        writing.changes.extend(all_rows(state));
    }

    fn push(&mut self, entry: Entry, writing: &mut Writing) {
        if writing.open.as_ref().is_some_and(|(_, it)| it.is_full()) {
            writing.close();
        }
        let (_, stretch) = writing.open.get_or_insert_with(|| {
            let first = self.end.place + 1;
            if self.firsts.back() != Some(&first) {
                self.firsts.push_back(first);
            }
            (first, Stretch::after(self.end))
        });
        let ballot = entry.ballot;
        stretch.push(self.end.ballot, entry);
        self.end = End {
            ballot,
            place: self.end.place + 1,
        };
    }

    /// The log ends here. An empty stretch says so, if no entries follow.
    fn cut(&mut self, end: End, writing: &mut Writing) {
        writing.close();
        let first = end.place + 1;
        let left = self.firsts.partition_point(|it| *it < first);
        writing.changes.extend(self.firsts.drain(left..).map(gone));
        self.firsts.push_back(first);
        writing.open = Some((first, Stretch::after(end)));
        self.end = end;
    }

    /// Stretches go that end at this place or before.
    fn compact(&mut self, place: u64, writing: &mut Writing) {
        writing.close();
        while let Some(first) = self.firsts.front().copied() {
            let next = self.firsts.get(1).copied();
            if next.unwrap_or(self.end.place + 1) > place + 1 {
                break;
            }
            self.firsts.pop_front();
            writing.changes.push(gone(first));
        }
    }
}

/// Changes that belong together, and the stretch that takes the next entry, with its first place.
#[derive(Debug, Default)]
struct Writing {
    changes: Vec<Change>,
    open: Option<(u64, Stretch)>,
}

impl Writing {
    fn close(&mut self) {
        if let Some((first, stretch)) = self.open.take() {
            let value = postcard::to_allocvec(&stretch).expect("a stretch has a plain form");
            self.changes.push(Change::Row {
                name: entry_name(first),
                value: Some(value.into()),
            });
        }
    }

    fn end(mut self) -> Vec<Change> {
        self.close();
        self.changes
    }
}

/// All keys. None of them waits to be written after this.
fn all_rows(state: &mut State) -> impl Iterator<Item = Change> {
    state.take_rows();
    let rows = state.rows().into_iter();
    rows.map(|(name, value)| key_row((name, Some(value))))
}

fn gone(first: u64) -> Change {
    Change::Row {
        name: entry_name(first),
        value: None,
    }
}

/// The rows of a card, page by page.
#[derive(Debug, Default)]
pub(super) struct Reading {
    head: Option<Head>,
    stretches: VecDeque<(u64, Stretch)>,
    keys: Vec<(Bytes, Bytes)>,
    is_void: bool,
    /// Where the next page begins.
    pub(super) after: Option<Bytes>,
}

impl Reading {
    /// # Errors
    /// [`Damaged`] when a row is none of ours.
    pub(super) fn take(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Damaged> {
        self.after = rows.last().map(|(name, _)| name.clone());
        for (name, value) in rows {
            match name.first() {
                Some(&HEAD) => {
                    self.head = postcard::from_bytes(&value).map_err(|_| Damaged)?;
                }
                Some(&ENTRY) => {
                    let place = name[1..].try_into().map_err(|_| Damaged)?;
                    let stretch = postcard::from_bytes(&value).map_err(|_| Damaged)?;
                    let first = u64::from_be_bytes(place);
                    self.stretches.push_back((first, stretch));
                }
                Some(&KEY) => self.keys.push((name.slice(1..), value)),
                Some(&VOID) => self.is_void = true,
                _ => return Err(Damaged),
            }
        }
        Ok(())
    }

    /// The log and the keys. Of a log with a gap only what lies before that is left. A void log
    /// stays with the card, as its remnant.
    ///
    /// # Errors
    /// [`Damaged`] when the rows do not fit each other.
    pub(super) fn finish(self, card: &mut Card) -> Result<Option<(Kept, State)>, Damaged> {
        let is_void = self.is_void || card.is_void;
        card.forget();
        let Some(log) = self.head else {
            return if is_void { Err(Damaged) } else { Ok(None) };
        };
        let start = log.start.end.place;
        let state = State::load(Revision::new(log.epoch, start), self.keys)?;
        let mut entries = Log::new(log.start.clone(), []);
        let mut stretches = self.stretches;
        while let Some((first, stretch)) = stretches.pop_front() {
            if !join(&mut entries, first, stretch)? {
                card.stray = [first]
                    .into_iter()
                    .chain(stretches.into_iter().map(|it| it.0))
                    .collect();
                break;
            }
            card.firsts.push_back(first);
        }
        card.end = entries.end();
        let kept = Kept {
            log: log.name,
            promised: log.promised,
            entries,
        };
        card.head = Some(log);
        if is_void {
            card.remnant = Some(Box::new((kept.entries, state)));
            return Ok(None);
        }
        Ok(Some((kept, state)))
    }
}

/// Has a stretch follow the log, in the place of what that has there. False: something is missing
/// between them.
fn join(log: &mut Log, first: u64, stretch: Stretch) -> Result<bool, Damaged> {
    let before = first.checked_sub(1).ok_or(Damaged)?;
    let (ballot, entries) = stretch.open()?;
    // What the keys stand for may be in its first entries.
    let start = log.start().end.place;
    let known = start.saturating_sub(before) as usize;
    let ballot = match known {
        0 => Some(ballot),
        _ => entries.get(known - 1).map(|entry| entry.ballot),
    };
    if ballot.is_none() || log.ballot(before.max(start)) != ballot {
        return Ok(false);
    }
    log.cut(before.max(start));
    entries
        .into_iter()
        .skip(known)
        .for_each(|entry| log.push(entry));
    Ok(true)
}
