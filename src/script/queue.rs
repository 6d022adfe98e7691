//! A queue of waiting runs that is fair to their sources.
//!
//! Sources are served in turn, each in its own order. When the queue is over its capacity, the
//! heaviest source loses its newest entry. A host can take any number of addresses, so all
//! unauthenticated clients are weighed together against each other source.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The bytes of one place in a queue. An entry takes at least one place, so a capacity bounds both
/// the number of entries and their bytes.
pub const PLACE_BYTES: usize = 128 * 1_024;

/// Who a run is charged to: a client, a timer, a trigger or an event.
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

/// See the module.
#[derive(Debug)]
pub struct Queue<T> {
    /// None is empty. The one that was served longest ago is first.
    lanes: VecDeque<Lane<T>>,
    /// The source that was served last. It also yields to sources that have arrived since.
    last: Option<Source>,
}

#[derive(Debug)]
struct Lane<T> {
    source: Source,
    /// With the bytes that each is charged.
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
        let entry = (entry, bytes.max(PLACE_BYTES));
        self.lane(source).entries.push_back(entry);
    }

    /// Puts an entry back, before the others of its source.
    pub fn push_front(&mut self, source: Source, bytes: usize, entry: T) {
        let entry = (entry, bytes.max(PLACE_BYTES));
        self.lane(source).entries.push_front(entry);
    }

    /// Takes the first entry that is ready, of the source whose turn it is.
    pub fn pop(&mut self, is_ready: impl Fn(Source, &T) -> bool) -> Option<T> {
        let (lane, place) = self.next(is_ready)?;
        let mut lane = self.lanes.remove(lane)?;
        let (entry, _) = lane.entries.remove(place)?;
        self.last = Some(lane.source);
        if !lane.entries.is_empty() {
            self.lanes.push_back(lane);
        }
        Some(entry)
    }

    /// The entry whose turn it is, if all are ready.
    pub fn peek(&self) -> Option<&T> {
        let (lane, place) = self.next(|_, _| true)?;
        Some(&self.lanes[lane].entries[place].0)
    }

    /// Takes entries out until the rest fits into `places`: first those that nobody waits for any
    /// more, then the newest of the heaviest source.
    pub fn shed(&mut self, places: usize, is_abandoned: impl Fn(&T) -> bool) -> Vec<T> {
        let mut shed = Vec::new();
        while self.lanes.iter().map(Lane::bytes).sum::<usize>() > places * PLACE_BYTES {
            let abandoned = self.next(|_, entry| is_abandoned(entry));
            let Some((lane, place)) = abandoned.or_else(|| self.newest_of_heaviest()) else {
                break;
            };
            let entries = &mut self.lanes[lane].entries;
            shed.extend(entries.remove(place).map(|(entry, _)| entry));
            self.lanes.retain(|lane| !lane.entries.is_empty());
        }
        shed
    }

    fn newest_of_heaviest(&self) -> Option<(usize, usize)> {
        let open = self.lanes.iter().filter(|it| !it.source.is_authenticated);
        let unauthenticated: usize = open.map(Lane::bytes).sum();
        let weight = |lane: &Lane<T>| match lane.source.is_authenticated {
            true => (lane.bytes(), 0),
            false => (unauthenticated, lane.bytes()),
        };
        let lanes = self.lanes.iter().enumerate();
        let (index, lane) = lanes.max_by_key(|(_, lane)| weight(lane))?;
        Some((index, lane.entries.len().checked_sub(1)?))
    }

    /// The lane and the place in it of the next entry that is ready.
    fn next(&self, is_ready: impl Fn(Source, &T) -> bool) -> Option<(usize, usize)> {
        let find = |was_last: bool| {
            let lanes = self.lanes.iter().enumerate();
            let mut lanes = lanes.filter(|(_, lane)| (Some(lane.source) == self.last) == was_last);
            lanes.find_map(|(index, lane)| {
                let mut entries = lane.entries.iter();
                let place = entries.position(|(entry, _)| is_ready(lane.source, entry))?;
                Some((index, place))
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
        (0..2).for_each(|n| queue.push(Source::new(false, "large"), 3 * PLACE_BYTES, n));
        (10..13).for_each(|n| queue.push(Source::new(false, "small"), 10, n));
        assert_eq!(queue.shed(8, |_| false), [1]);
        assert_eq!(queue.shed(5, |n| *n == 11), [11]);
    }
}
