//! Formats 3 and 4: the raises, own keys, and blocks as files across crashes and damage.

use std::fs;
use std::path::PathBuf;

use super::*;
use roundel_base::object::{Extent, StoreUsage, key as own};
use roundel_base::store::{META_HISTORY, META_RAISED};

const SIZE: usize = 100_000;

fn block(number: u32) -> Key {
    own::block(Extent([0xab; 16]), number)
}

fn record(number: u32) -> Record {
    Record {
        version: version(1),
        value: Some(Value::Binary(vec![number as u8; SIZE].into())),
    }
}

fn store_block(number: u32) -> Change {
    let (key, record) = (block(number), record(number));
    Change::Merge(Item { key, record })
}

fn drop_block(number: u32) -> Change {
    let (key, version) = (block(number), version(1));
    Change::Drop { key, version }
}

fn file(store: &Path, number: u32) -> PathBuf {
    crate::store::large::path(store, &block(number))
}

fn raised(path: &Path) -> Fixture {
    let mut fixture = Fixture::open(path);
    let (name, value) = (META_RAISED, Some(Bytes::new()));
    fixture.commit(vec![Change::Meta { name, value }]).unwrap();
    fixture
}

fn is_raised(path: &Path) -> bool {
    let opened = Fixture::start(path, no_thresholds()).1.unwrap();
    opened.metas.iter().any(|(name, _)| name == META_RAISED)
}

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + REPLY_TIMEOUT;
    while !holds() {
        assert!(std::time::Instant::now() < deadline, "{what}");
        thread::sleep(Duration::from_millis(2));
    }
}

impl Fixture {
    fn block(&mut self, number: u32) -> Result<Option<Record>, StoreError> {
        match self.load(Load::Item(block(number)))? {
            Loaded::Item(record) => Ok(record),
            other => panic!("an item was due, got {other:?}"),
        }
    }

    fn file_bytes(&mut self) -> u64 {
        match self.load(Load::Usage).unwrap() {
            Loaded::Usage(StoreUsage { bytes, .. }) => bytes,
            other => panic!("the usage was due, got {other:?}"),
        }
    }
}

#[test]
fn store_keeps_format_2_and_refuses_own_keys_until_it_is_raised() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut fixture = Fixture::open(path);
    let (key, record) = (own::before("b"), record(0));
    assert!(
        fixture
            .commit(vec![Change::Merge(Item { key, record })])
            .is_err()
    );
    assert!(fixture.commit(vec![store_block(0)]).is_err());
    drop(fixture);
    assert_eq!((format_in_use(path), is_raised(path)), (2, false));

    drop(raised(path));
    assert_eq!((format_in_use(path), is_raised(path)), (3, true));
    fs::remove_file(path.join("format")).unwrap();
    assert_eq!((format_in_use(path), is_raised(path)), (3, true));
    assert_eq!(
        fs::read_to_string(path.join("format")).unwrap(),
        "roundel store 3\n"
    );
}

#[test]
fn block_is_stored_while_the_raise_before_it_is_still_queued() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut fixture = Fixture::open(path);
    let (name, value) = (META_RAISED, Some(Bytes::new()));
    // The committer needs this lock before it can raise the store.
    let shared = fixture.store.shared.clone();
    let stalled = shared.status();
    for change in [Change::Meta { name, value }, store_block(0)] {
        fixture.send(Batch {
            changes: vec![change],
            ..Batch::default()
        });
    }
    wait_until("the file is written", || file(path, 0).exists());
    assert_eq!(format_in_use(path), 2);
    drop(stalled);
    for _ in 0..2 {
        let reply = fixture.reply();
        assert!(matches!(reply, StoreReply::Stored(_, Ok(_))), "{reply:?}");
    }
    assert_eq!(fixture.block(0), Ok(Some(record(0))));
}

#[test]
fn blocks_are_files_that_count_as_bytes_and_not_as_items() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut fixture = raised(path);
    fixture
        .commit(vec![put("x", 1, "1"), store_block(0), store_block(1)])
        .unwrap();
    drop(fixture);
    let mut fixture = Fixture::open(path);
    assert_eq!(fixture.block(1), Ok(Some(record(1))));
    assert_eq!(
        (fixture.store.status().items, fixture.file_bytes()),
        (1, 2 * SIZE as u64)
    );
    for (which, keys) in [(ItemFilter::Client, 1), (ItemFilter::Own, 2)] {
        let (after, prefix) = (None, "x".to_owned());
        let heads = fixture.load(Load::Heads {
            after,
            prefix,
            which,
            items_max: 9,
            whole_max: 0,
        });
        assert!(matches!(heads, Ok(Loaded::Heads { heads, .. }) if heads.len() == keys));
    }
    fixture.commit(vec![drop_block(0)]).unwrap();
    wait_until("the file is unlinked", || !file(path, 0).exists());
    assert_eq!(fixture.file_bytes(), SIZE as u64);
}

#[test]
fn sweep_does_not_take_in_a_block_that_was_just_dropped() {
    const PAUSE: Duration = Duration::from_millis(100);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut fixture = raised(path);
    fixture.commit(vec![store_block(0)]).unwrap();
    // The committer needs the first lock during the commit, and the second to report its end.
    let shared = fixture.store.shared.clone();
    let committing = shared.tree();
    fixture.send(Batch {
        changes: vec![drop_block(0)],
        ..Batch::default()
    });
    thread::sleep(PAUSE);
    let reporting = shared.status();
    drop(committing);
    thread::sleep(PAUSE);
    shared.blocks.send(crate::store::block_writer::Job::Start);
    thread::sleep(PAUSE);
    drop(reporting);
    assert!(matches!(fixture.reply(), StoreReply::Stored(_, Ok(_))));
    wait_until("the file is unlinked", || !file(path, 0).exists());
    assert_eq!(fixture.block(0), Ok(None));
}

#[test]
fn block_that_is_stored_again_while_it_is_dropped_keeps_its_file() {
    let directory = tempfile::tempdir().unwrap();
    let mut fixture = raised(directory.path());
    fixture.commit(vec![store_block(0)]).unwrap();
    for _ in 0..30 {
        for changes in [vec![drop_block(0)], vec![store_block(0)]] {
            fixture.send(Batch {
                changes,
                ..Batch::default()
            });
        }
        for _ in 0..2 {
            assert!(matches!(fixture.reply(), StoreReply::Stored(_, Ok(_))));
        }
        assert_eq!(fixture.block(0), Ok(Some(record(0))));
    }
}

#[test]
fn damaged_file_is_never_served_and_leaves_the_tree_until_it_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut fixture = raised(path);
    let empty = fixture.store.tree_digest();
    fixture
        .commit(vec![store_block(0), store_block(1)])
        .unwrap();
    // A valid file under the wrong name, and one with a flipped bit.
    let mut bytes = fs::read(file(path, 0)).unwrap();
    fs::write(file(path, 1), &bytes).unwrap();
    bytes[SIZE / 2] ^= 1;
    fs::write(file(path, 0), &bytes).unwrap();
    for number in 0..2 {
        assert!(matches!(fixture.block(number), Err(StoreError::Corrupt(_))));
    }
    wait_until("the records are dropped", || {
        fixture.store.tree_digest() == empty
    });
    assert!(file(path, 0).exists());
    fixture.commit(vec![store_block(0)]).unwrap();
    assert_eq!(fixture.block(0), Ok(Some(record(0))));
}

#[test]
fn sweep_reconciles_files_and_records_after_a_crash() {
    let [one, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let path = one.path();
    raised(path).commit(vec![store_block(0)]).unwrap();
    raised(other.path()).commit(vec![store_block(1)]).unwrap();
    // A record without its file, a file without its record, and an unfinished file.
    fs::remove_file(file(path, 0)).unwrap();
    fs::copy(file(other.path(), 1), file(path, 1)).unwrap();
    let unfinished = file(path, 2).with_extension("0.new");
    fs::write(&unfinished, b"half").unwrap();

    let mut fixture = Fixture::open(path);
    let expected = Fixture::open(other.path()).store.tree_digest();
    wait_until("the sweep ends", || fixture.store.tree_digest() == expected);
    assert_eq!(
        (fixture.block(0), fixture.block(1)),
        (Ok(None), Ok(Some(record(1))))
    );
    wait_until("the unfinished file is removed", || !unfinished.exists());
}

#[test]
fn sums_that_an_older_release_has_left_out_of_date_are_computed_again() {
    use crate::store::db::Db;
    use roundel_base::tree::Sum;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    raised(path)
        .commit(vec![put("a", 1, "1"), store_block(0), store_block(1)])
        .unwrap();
    let open = || Db::open_database(path, &path.join("db")).unwrap();
    // An older release drops a block, and updates only its cell.
    let db = open();
    let (mut tree, mut batch) = (db.tree().unwrap(), db.batch());
    let cell = tree.replace(&block(1), Some(version(1)), None);
    batch.remove(&db.items, &*block(1).to_bytes());
    db.write_sum(&mut batch, Sum::Cell(cell), tree.cell(cell));
    batch.commit().unwrap();
    drop(db);
    fs::remove_file(file(path, 1)).unwrap();

    let Ok(Loaded::Tree { tree: used, .. }) = Fixture::open(path).load(Load::Tree) else {
        panic!("the tree was due");
    };
    for found in [used, open().tree().unwrap()] {
        assert!(Sum::all().all(|sum| found.sum(sum) == tree.sum(sum)));
    }
}

#[test]
fn sweep_finds_the_differences_among_more_blocks_than_one_step_takes() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut fixture = raised(path);
    for first in (0..300).step_by(20) {
        fixture
            .commit((first..first + 20).map(store_block).collect())
            .unwrap();
    }
    let orphan = fs::read(file(path, 290)).unwrap();
    fixture.commit(vec![drop_block(290)]).unwrap();
    wait_until("the file is unlinked", || !file(path, 290).exists());
    drop(fixture);
    fs::write(file(path, 290), orphan).unwrap();
    for number in [0, 270] {
        fs::remove_file(file(path, number)).unwrap();
    }
    let mut fixture = Fixture::open(path);
    wait_until("the orphan is taken in", || {
        fixture.block(290) == Ok(Some(record(290)))
    });
    assert_eq!(fixture.file_bytes(), 298 * SIZE as u64);
}

#[test]
fn format_4_needs_its_own_raise_and_survives_a_power_cut_or_a_lost_file() {
    let directory = tempfile::tempdir().unwrap();
    let (path, mut fixture) = (directory.path(), raised(directory.path()));
    let entry = || {
        let (key, record) = (own::before("v"), record(0));
        vec![Change::Merge(Item { key, record })]
    };
    assert!(fixture.commit(entry()).is_err());
    drop(fixture);
    let reopen = || {
        let metas = Fixture::start(path, no_thresholds()).1.unwrap().metas;
        (
            format_in_use(path),
            metas.iter().any(|it| it.0 == META_HISTORY),
        )
    };
    // The power failed after the marker was written.
    fs::write(path.join("history"), "").unwrap();
    assert_eq!(reopen(), (3, false));

    let (name, value) = (META_HISTORY, Some(Bytes::new()));
    let mut fixture = Fixture::open(path);
    fixture.commit(vec![Change::Meta { name, value }]).unwrap();
    fixture.commit(entry()).unwrap();
    drop(fixture);
    for lost in ["format", "history"] {
        fs::remove_file(path.join(lost)).unwrap();
        assert_eq!(reopen(), (4, true));
        assert!(path.join(lost).exists());
    }
}
