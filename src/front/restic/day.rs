//! A day of a backup of either kind, and an entry in one of its folders.

use std::sync::Arc;

use crate::wire::Hash;
use crate::wire::snapshot::Snapshot;
use crate::wire::tree::{Node, Tree};

/// A snapshot, or a state of a copy, with its id. The page calls it a day.
#[derive(Clone)]
pub(crate) struct Day {
    pub(crate) id: Hash,
    pub(crate) snapshot: Arc<Snapshot>,
}

/// An entry of a tree.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) tree: Arc<Tree>,
    pub(crate) at: usize,
}

impl Entry {
    pub(crate) fn node(&self) -> &Node {
        &self.tree.nodes[self.at]
    }
}
