//! Types for calls on items: consistency levels, pages, and the replicas behind a result.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::item::{Item, Key};
use crate::limit;
use crate::store::{ItemFilter, Load};

/// The number of replicas that must agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// One replica.
    One,
    /// ⌊N/2⌋+1 of the replicas in the roster. A durable hint may substitute for an offline one.
    #[default]
    Quorum,
    /// Every replica; hints do not count.
    All,
}

/// A request for a page of items.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageRequest {
    /// Keys start with this; may be empty.
    pub prefix: String,
    /// Keys come after this one. The page lists own keys if this is one, and otherwise none.
    pub after: Option<Key>,
    /// Keys come before this one.
    pub before: Option<Key>,
    /// The largest number of items, 1 to 1,000.
    pub limit: usize,
    /// The page starts at the last key of the range and descends. Its `next` is then the `before`
    /// of the following page, instead of the `after`.
    pub is_reverse: bool,
}

impl PageRequest {
    /// Returns whether a key has the prefix and lies between the bounds.
    pub fn contains(&self, key: &Key) -> bool {
        key.as_str().starts_with(&self.prefix)
            && self.after.as_ref().is_none_or(|after| key > after)
            && self.before.as_ref().is_none_or(|before| key < before)
    }

    /// Compares two keys in the order of the page.
    pub fn compare(&self, one: &Key, other: &Key) -> Ordering {
        match self.is_reverse {
            true => other.cmp(one),
            false => one.cmp(other),
        }
    }

    /// Makes this the request for the page that follows the one with this `next`.
    pub fn advance(&mut self, next: Key) {
        match self.is_reverse {
            true => self.before = Some(next),
            false => self.after = Some(next),
        }
    }

    /// Returns the load of this page. It may run past the end of the range; see [`Self::clip`].
    pub fn load(&self) -> Load {
        let (prefix, bytes_max) = (self.prefix.clone(), limit::PAGE_BYTES_MAX);
        let which = ItemFilter::for_listing(self.after.as_ref());
        let items_max = self.limit.clamp(1, limit::PAGE_ITEMS_MAX);
        match self.is_reverse {
            true => Load::ReversePage {
                before: self.before.clone(),
                prefix,
                which,
                items_max,
                bytes_max,
            },
            false => Load::Page {
                after: self.after.clone(),
                prefix,
                which,
                items_max,
                bytes_max,
            },
        }
    }

    /// Ends a loaded page at the end of the range.
    pub fn clip(&self, items: &mut Vec<Item>, next: &mut Option<Key>) {
        items.retain(|item| self.contains(&item.key));
        next.take_if(|key| !self.contains(key));
    }
}

/// Iterates from the back if `is_reverse`, and otherwise from the front.
pub fn directed<T>(
    mut all: impl DoubleEndedIterator<Item = T>,
    is_reverse: bool,
) -> impl Iterator<Item = T> {
    std::iter::from_fn(move || match is_reverse {
        true => all.next_back(),
        false => all.next(),
    })
}

/// The replicas behind the result of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// Replicas that have the write on stable storage, or that replied to a read.
    pub acks: usize,
    /// Durable hints stored on other boards for offline replicas.
    pub hinted: usize,
    /// At least one replica was offline.
    pub degraded: bool,
    /// The write is only in the coordinator's memory so far. Such a reply never leaves that board.
    #[serde(skip)]
    pub is_buffered: bool,
}

/// The outcome of a write that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOutcome {
    /// Nothing was written anywhere.
    NotWritten,
    /// A replica may have stored the write, so it may still take effect.
    Unknown,
}
