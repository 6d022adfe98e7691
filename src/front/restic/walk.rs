//! Visits everything below a folder, depth first and by name.

use std::sync::Arc;

use crate::day::{Day, Entry};
use crate::error::Error;
use crate::reader::Reader;
use crate::wire::Hash;
use crate::wire::tree::Tree;

/// The most folders within each other.
const DEPTH_MAX: usize = 256;

/// A position in a tree of folders. It enters only the folders that it is told to.
pub(crate) struct Walk<'a> {
    day: &'a Day,
    /// The path of the first folder: empty, or with its slash.
    start: &'a str,
    levels: Vec<Level>,
    /// The path of the last entry, from the first folder.
    path: String,
}

struct Level {
    tree: Arc<Tree>,
    next: usize,
    /// The length of the folder's path, with its slash.
    path_bytes: usize,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(day: &'a Day, start: &'a str, tree: Arc<Tree>) -> Self {
        let level = Level {
            tree,
            next: 0,
            path_bytes: 0,
        };
        Walk {
            day,
            start,
            levels: vec![level],
            path: String::new(),
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the number of folders around the last entry, with the first one.
    pub(crate) fn depth(&self) -> usize {
        self.levels.len()
    }

    pub(crate) fn next(&mut self) -> Option<Entry> {
        loop {
            let level = self.levels.last_mut()?;
            let Some(node) = level.tree.nodes.get(level.next) else {
                self.levels.pop();
                continue;
            };
            self.path.truncate(level.path_bytes);
            self.path.push_str(&node.name);
            level.next += 1;
            return Some(Entry {
                tree: level.tree.clone(),
                at: level.next - 1,
            });
        }
    }

    /// Continues within the last entry, which is the folder `id`. Returns its tree.
    pub(crate) async fn enter(
        &mut self,
        reader: &mut Reader,
        id: &Hash,
    ) -> Result<Arc<Tree>, Error> {
        if self.levels.len() == DEPTH_MAX {
            return Err(Error::TooLarge("the depth of this folder"));
        }
        let path = format!("{}{}/", self.start, self.path);
        let tree = reader.tree(self.day, &path, id).await?;
        self.path.push('/');
        self.levels.push(Level {
            tree: tree.clone(),
            next: 0,
            path_bytes: self.path.len(),
        });
        Ok(tree)
    }
}
