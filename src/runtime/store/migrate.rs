//! Changes the stores of earlier releases when they are opened. A store in format 1 needs nothing
//! here: it lacks only the hash tree, which is built like one that was lost.

use std::path::Path;

use lsm_tree::{AbstractTree, Config, SeqNo, SequenceNumberCounter};

use super::entry::{ITEMS, METAS};
use super::memtable::{BYTES, MIB, draw};

/// Replaces the small memtable sizes that older releases chose. The
/// database must be locked and not open. A power cut leaves the old sizes or the new ones.
pub(super) fn enlarge_memtables(database: &Path) -> lsm_tree::Result<()> {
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
        enlarge_memtables(temp.path()).unwrap();
        let files = || std::fs::read_dir(temp.path().join("keyspaces/0/tables")).unwrap();
        let count = files().count();
        enlarge_memtables(temp.path()).unwrap();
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
