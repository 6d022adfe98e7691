//! A walk over all records of the store with their values, except the blocks of files.
//!
//! The store has no page of large blocks, so own keys are walked by their first letters.

use super::Context;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::object::key;
use roundel_base::store::{ItemFilter, Load};

/// The position of a walk. The default is the start.
#[derive(Debug, Default)]
pub(in crate::board) struct RecordWalk {
    /// The first letter of the own keys, or `None` for the keys of clients.
    letter: Option<u8>,
    after: Option<Key>,
}

impl RecordWalk {
    /// Returns the load of the next page.
    pub(in crate::board) fn load(&self) -> Load {
        Load::Page {
            after: self.after.clone(),
            prefix: self.letter.into_iter().map(char::from).collect(),
            which: self.letter.map_or(ItemFilter::Client, |_| ItemFilter::Own),
            items_max: limit::PAGE_ITEMS_MAX,
            bytes_max: limit::PAGE_BYTES_MAX,
        }
    }

    /// Moves past a page that has ended with `next`. Returns whether another follows.
    pub(in crate::board) fn advance(&mut self, cx: &Context, next: Option<Key>) -> bool {
        self.after = next;
        if self.after.is_some() {
            return true;
        }
        let letter = self.letter.map_or(b'a', |it| it + 1);
        self.letter = Some(letter);
        cx.files.is_raised && letter < key::BLOCKS.as_bytes()[0]
    }
}
