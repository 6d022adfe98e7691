//! Listings of an in-memory store: pages of items, heads and rows, and the hash tree.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use roundel_base::item::{Head, Item, Key};
use roundel_base::store::Loaded;
use roundel_base::tree::Tree;
use roundel_base::version::Version;

/// Returns the first page of `items`, which must be in key order.
pub fn page(items: impl Iterator<Item = Item>, items_max: usize, bytes_max: usize) -> Loaded {
    let mut page: Vec<Item> = Vec::new();
    let mut bytes = 0;
    for item in items {
        let value = item.record.value.as_ref();
        bytes += item.key.as_str().len() + value.map_or(0, |value| value.bytes().len());
        if page.len() >= items_max || (bytes > bytes_max && !page.is_empty()) {
            let next = page.last().map(|last| last.key.clone());
            return Loaded::Page { items: page, next };
        }
        page.push(item);
    }
    Loaded::Page {
        items: page,
        next: None,
    }
}

/// Returns the first page of heads.
pub fn heads(mut all: impl Iterator<Item = (Key, Head)>, items_max: usize) -> Loaded {
    let heads: Vec<(Key, Head)> = all.by_ref().take(items_max).collect();
    let last = heads.last().map(|(key, _)| key.clone());
    let next = last.filter(|_| all.next().is_some());
    Loaded::Heads { heads, next }
}

/// Builds the hash tree from each key, its version and whether it is a tombstone.
pub fn tree<'a>(keys: impl Iterator<Item = (&'a Key, Version, bool)>) -> Loaded {
    let mut tree = Tree::default();
    let mut tombstones = 0;
    for (key, version, is_removed) in keys {
        tree.replace(key, None, Some(version));
        tombstones += u64::from(is_removed);
    }
    Loaded::Tree { tree, tombstones }
}

/// Returns the page of rows that follows the name `after`.
pub fn rows(stored: &BTreeMap<Bytes, Bytes>, after: Option<Bytes>, bytes_max: usize) -> Loaded {
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    let mut bytes = 0;
    let mut rest = stored.range((from, Bound::Unbounded)).peekable();
    let mut rows = Vec::new();
    while let Some((name, value)) = rest.peek() {
        bytes += name.len() + value.len();
        if bytes > bytes_max && !rows.is_empty() {
            break;
        }
        rows.push(((*name).clone(), (*value).clone()));
        rest.next();
    }
    let more = rest.peek().is_some();
    Loaded::Rows { rows, more }
}
