//! A queue of waiting runs that is fair to their sources.
//!
//! Sources are served in turn, each in its own order. When the queue is over its capacity, the
//! heaviest source loses its newest entry. A host can take any number of addresses, so all
//! unauthenticated clients are weighed together against each other source.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The bytes of one slot in a queue. An entry takes at least one slot, so a capacity bounds both
/// the number of entries and their bytes.
pub const SLOT_BYTES: usize = 128 * 1_024;

/// The party that a run is charged to: a client, a timer, a trigger or an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// False for a client without credentials, and for all that it causes.
    pub is_authenticated: bool,
    /// Tells sources apart: a hash of an address or a name.
    pub key: u64,
}

impl Source {
    /// The board itself.
    pub const BOARD: Source = Source {
        is_authenticated: true,
        key: 0,
    };

    /// The source with this address or name.
    pub fn new(is_authenticated: bool, identity: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        identity.hash(&mut hasher);
        Source {
            is_authenticated,
            key: hasher.finish(),
        }
    }
}

/// A queue that serves its sources in turn and sheds entries of the heaviest one.
#[derive(Debug)]
pub struct Queue<T> {
    /// One non-empty lane per source, the least recently served first.
    lanes: VecDeque<Lane<T>>,
    /// The source that was served last. It also yields to sources that have arrived since.
    last: Option<Source>,
}

#[derive(Debug)]
struct Lane<T> {
    source: Source,
    /// The entries, each with the bytes that it is charged.
    entries: VecDeque<(T, usize)>,
}

impl<T> Lane<T> {
    fn bytes(&self) -> usize {
        self.entries.iter().map(|(_, bytes)| bytes).sum()
    }
}

impl<T> Queue<T> {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.lanes.iter().map(|lane| lane.entries.len()).sum()
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Adds an entry that holds `bytes` of memory, after the others of its source.
    pub fn push(&mut self, source: Source, bytes: usize, entry: T) {
        let entry = (entry, bytes.max(SLOT_BYTES));
        self.lane(source).entries.push_back(entry);
    }

    /// Puts an entry back, before the others of its source.
    pub fn push_front(&mut self, source: Source, bytes: usize, entry: T) {
        let entry = (entry, bytes.max(SLOT_BYTES));
        self.lane(source).entries.push_front(entry);
    }

    /// Takes the first entry that is ready, of the source whose turn it is.
    pub fn pop(&mut self, is_ready: impl Fn(Source, &T) -> bool) -> Option<T> {
        let (lane, position) = self.next_ready(is_ready)?;
        let mut lane = self.lanes.remove(lane)?;
        let (entry, _) = lane.entries.remove(position)?;
        self.last = Some(lane.source);
        if !lane.entries.is_empty() {
            self.lanes.push_back(lane);
        }
        Some(entry)
    }

    /// The entry whose turn it is, if all are ready.
    pub fn peek(&self) -> Option<&T> {
        let (lane, position) = self.next_ready(|_, _| true)?;
        Some(&self.lanes[lane].entries[position].0)
    }

    /// Removes entries until the rest fits into `slots`: first abandoned ones, then the newest of
    /// the heaviest source.
    pub fn shed(&mut self, slots: usize, is_abandoned: impl Fn(&T) -> bool) -> Vec<T> {
        let mut shed = Vec::new();
        while self.lanes.iter().map(Lane::bytes).sum::<usize>() > slots * SLOT_BYTES {
            let abandoned = self.next_ready(|_, entry| is_abandoned(entry));
            let Some((lane, position)) = abandoned.or_else(|| self.newest_of_heaviest()) else {
                break;
            };
            let entries = &mut self.lanes[lane].entries;
            shed.extend(entries.remove(position).map(|(entry, _)| entry));
            self.lanes.retain(|lane| !lane.entries.is_empty());
        }
        shed
    }

    fn newest_of_heaviest(&self) -> Option<(usize, usize)> {
        let unauthenticated_lanes = self.lanes.iter().filter(|it| !it.source.is_authenticated);
        let unauthenticated: usize = unauthenticated_lanes.map(Lane::bytes).sum();
        let weight = |lane: &Lane<T>| match lane.source.is_authenticated {
            true => (lane.bytes(), 0),
            false => (unauthenticated, lane.bytes()),
        };
        let lanes = self.lanes.iter().enumerate();
        let (index, lane) = lanes.max_by_key(|(_, lane)| weight(lane))?;
        Some((index, lane.entries.len().checked_sub(1)?))
    }

    /// Returns the lane of the next ready entry and its position in that lane.
    fn next_ready(&self, is_ready: impl Fn(Source, &T) -> bool) -> Option<(usize, usize)> {
        let find = |was_last: bool| {
            let lanes = self.lanes.iter().enumerate();
            let mut lanes = lanes.filter(|(_, lane)| (Some(lane.source) == self.last) == was_last);
            lanes.find_map(|(index, lane)| {
                let mut entries = lane.entries.iter();
                let position = entries.position(|(entry, _)| is_ready(lane.source, entry))?;
                Some((index, position))
            })
        };
        find(false).or_else(|| find(true))
    }

    fn lane(&mut self, source: Source) -> &mut Lane<T> {
        let known = self.lanes.iter().position(|lane| lane.source == source);
        let index = known.unwrap_or_else(|| {
            let entries = VecDeque::new();
            self.lanes.push_back(Lane { source, entries });
            self.lanes.len() - 1
        });
        &mut self.lanes[index]
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue {
            lanes: VecDeque::new(),
            last: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_source_is_served_before_the_next_of_a_busy_one() {
        let mut queue = Queue::default();
        (0..9).for_each(|n| queue.push(Source::new(true, "busy"), 0, n));
        assert_eq!(queue.pop(|_, _| true), Some(0));
        queue.push(Source::new(true, "timer"), 0, 100);
        assert_eq!(queue.peek(), Some(&100));
        let order = [(); 3].map(|()| queue.pop(|_, _| true));
        assert_eq!(order, [Some(100), Some(1), Some(2)]);
    }

    #[test]
    fn many_unauthenticated_addresses_displace_no_lighter_source() {
        let mut queue = Queue::default();
        (0..8).for_each(|_| queue.push(Source::new(true, "owner"), 0, "owner"));
        for address in 0..1_000 {
            queue.push(Source::new(false, address), 0, "flood");
            assert!(!queue.shed(64, |_| false).contains(&"owner"));
        }
        assert_eq!(queue.len(), 64);
    }

    #[test]
    fn the_heaviest_source_in_bytes_loses_its_newest_entry() {
        let mut queue = Queue::default();
        (0..2).for_each(|n| queue.push(Source::new(false, "large"), 3 * SLOT_BYTES, n));
        (10..13).for_each(|n| queue.push(Source::new(false, "small"), 10, n));
        assert_eq!(queue.shed(8, |_| false), [1]);
        assert_eq!(queue.shed(5, |n| *n == 11), [11]);
    }
}
