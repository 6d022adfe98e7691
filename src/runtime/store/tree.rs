//! The hash tree in the database: loads it, computes it from the records, and replaces it.
//!
//! The sums of the 258 key ranges let a repair read only the ranges that differ. Those of the
//! blocks let a board without room be compared without its blocks. Computing them at each start
//! would read every record just when a returning board needs repair. The tree is stored with each
//! commit, because older releases and the recovery from damage rely on that.

use fjall::{Readable, Snapshot};

use super::db::Db;
use super::format;
use roundel_base::item::Key;
use roundel_base::tree::{Sum, Tree};

/// Sums written in one batch.
const BATCH_SUMS: usize = 4_096;

impl Db {
    /// Loads the persisted hash tree.
    pub fn tree(&self) -> fjall::Result<Tree> {
        self.tree_in(&self.snapshot())
    }

    /// Loads the hash tree of a snapshot.
    pub fn tree_in(&self, snapshot: &Snapshot) -> fjall::Result<Tree> {
        let mut tree = Tree::default();
        for prefix in format::SUM_PREFIXES {
            for guard in snapshot.prefix(&self.metas, prefix) {
                let (name, bytes) = guard.into_inner()?;
                if let Some((sum, digest)) = format::decode_sum(&name, &bytes) {
                    tree.set_sum(sum, digest);
                }
            }
        }
        Ok(tree)
    }

    /// Loads the persisted hash tree, and computes the sums that an older release has left out of
    /// date. They are stored if `has_room`.
    pub fn consistent_tree(&self, has_room: bool) -> fjall::Result<Tree> {
        let stored = self.tree()?;
        // Cells that differ from the records are the evidence of damage, so they must stay.
        let scanned = (!stored.is_consistent()).then(|| self.scan_tree());
        match scanned.filter(|it| *it == stored) {
            Some(tree) if has_room => self.write_tree(&tree).map(|()| tree),
            scanned => Ok(scanned.unwrap_or(stored)),
        }
    }

    /// Computes the hash tree from all readable records. Needed for a store that has no tree, or
    /// whose tree includes unreadable records.
    pub fn scan_tree(&self) -> Tree {
        let mut tree = Tree::default();
        for guard in self.items.iter() {
            let Ok((key, bytes)) = guard.into_inner() else {
                break;
            };
            let key = Key::from_bytes(&key);
            let head = format::decode_head(&bytes).ok();
            if let (Some(key), Some(head)) = (key, head) {
                tree.replace(&key, None, Some(head.version));
            }
        }
        tree
    }

    /// Replaces the persisted hash tree with this one.
    pub fn write_tree(&self, tree: &Tree) -> fjall::Result<()> {
        let present = self.tree()?;
        let changed = Vec::from_iter(Sum::all().filter(|it| present.sum(*it) != tree.sum(*it)));
        for sums in changed.chunks(BATCH_SUMS) {
            self.wait_for_worker()?;
            let mut batch = self.batch();
            for sum in sums {
                self.write_sum(&mut batch, *sum, tree.sum(*sum));
            }
            batch.commit()?;
        }
        Ok(())
    }

    /// Adds the update of a sum to a batch.
    pub fn write_sum(&self, batch: &mut fjall::OwnedWriteBatch, sum: Sum, digest: u128) {
        let name = format::sum_name(sum);
        match digest {
            0 => batch.remove(&self.metas, name),
            _ => batch.insert(&self.metas, name, digest.to_be_bytes()),
        }
    }
}
