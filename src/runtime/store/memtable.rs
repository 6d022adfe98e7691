//! The sizes at which the keyspaces flush their memtables to tables.
//!
//! Each flush stops the commits of its board for six syncs. Replicas receive the same writes, so
//! with equal sizes they would all stop together. Each store therefore draws its own sizes, and
//! the other two replicas acknowledge while one flushes.
//!
//! fjall fixes a size when it creates the keyspace, and stores it in its keyspace 0.
//!
//! Avoiding the pause would take a fork of lsm-tree, which would miss its fixes.
//!
//! Source: fjall 3.1, `src/meta_keyspace.rs` and `src/keyspace/options.rs`.

use std::path::Path;

use lsm_tree::{AbstractTree, Config, SeqNo, SequenceNumberCounter};

use super::entry::{ITEMS, METAS};

const MIB: u64 = 1_024 * 1_024;
/// The mean size for items, and for metas, which get a cell of the hash tree with each item.
pub(super) const BYTES: u64 = 2 * MIB;
/// The mean size for rows. They include the log of the strong keys, and entries that are deleted
/// before a flush never reach a table.
pub(super) const ROWS_BYTES: u64 = 4 * MIB;

/// Returns a size within a quarter of `mean_bytes`.
pub(super) fn draw(mean_bytes: u64) -> u64 {
    mean_bytes / 4 * 3 + getrandom::u64().unwrap_or(0) % (mean_bytes / 2)
}

/// Replaces the small sizes that older releases chose. Those releases use the new ones too. The
/// database must be locked and not open. A power cut leaves the old sizes or the new ones.
pub(super) fn enlarge(database: &Path) -> lsm_tree::Result<()> {
    let next = SequenceNumberCounter::default();
    let path = database.join("keyspaces/0");
    let settings = Config::new(path, next.clone(), SequenceNumberCounter::default()).open()?;
    let mut small = Vec::new();
    for keyspace in [ITEMS, METAS] {
        let name = [&b"c"[..], &keyspace.to_be_bytes(), b"max_memtable_size"].concat();
        let stored = settings.get(&name, SeqNo::MAX)?;
        let bytes = stored.and_then(|it| Some(u64::from_le_bytes(*it.first_chunk()?)));
        small.extend(bytes.is_some_and(|it| it <= MIB).then_some(name));
    }
    if small.is_empty() {
        return Ok(());
    }
    next.set(settings.get_highest_seqno().map_or(0, |it| it + 1));
    let mut table = settings.ingestion()?;
    for name in small {
        table.write(name, draw(BYTES).to_le_bytes())?;
    }
    table.finish()
}

#[cfg(test)]
mod tests {
    use fjall::{Database, KeyspaceCreateOptions};

    use super::*;
    use crate::store::db::Db;

    #[test]
    fn store_of_an_older_release_keeps_its_data_and_flushes_later() {
        let temp = tempfile::tempdir().unwrap();
        let old = Database::builder(temp.path()).open().unwrap();
        for name in ["items", "metas"] {
            let options = || KeyspaceCreateOptions::default().max_memtable_size(MIB / 4);
            let keyspace = old.keyspace(name, options).unwrap();
            keyspace.insert("old", name).unwrap();
        }
        drop(old);
        enlarge(temp.path()).unwrap();
        let files = || std::fs::read_dir(temp.path().join("keyspaces/0/tables")).unwrap();
        let count = files().count();
        enlarge(temp.path()).unwrap();
        assert_eq!(files().count(), count, "a second start writes nothing");

        // A new keyspace makes fjall compact its settings.
        let open = || Db::open_database(temp.path(), temp.path()).unwrap();
        open().make_rows().unwrap();
        let db = open();
        assert!(db.rows().is_some());
        assert_eq!(db.meta("old").unwrap().unwrap(), b"metas");
        assert_eq!(db.items.get("old").unwrap().unwrap(), b"items");
        db.items.insert("new", vec![0; MIB as usize]).unwrap();
        db.metas.insert("new", vec![0; 3 * MIB as usize]).unwrap();
        // The one worker handles the keyspaces in the order of these writes.
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        while db.metas.table_count() == 0 {
            assert!(std::time::Instant::now() < deadline);
            std::thread::yield_now();
        }
        assert_eq!(db.items.table_count(), 0);
    }
}
