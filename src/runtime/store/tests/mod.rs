//! Tests of the store on real directories: the contract and restarts here, refusals and failing
//! disks in `failure`, and comparison with an in-memory model in `model`.

use std::path::Path;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::store::{Change, ItemFilter, META_DAMAGE};
use roundel_base::version::Version;

mod compaction;
mod damage;
mod failure;
mod journal;
mod large;
mod manifest;
mod model;
mod rescue;
mod row;

/// Timeout for any reply, even on the slowest disk.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

struct Fixture {
    store: Store,
    replies: UnboundedReceiver<StoreReply>,
    next: u64,
}

impl Fixture {
    fn start(path: &Path, options: Options) -> (Self, Result<Opened, OpenError>) {
        let (sender, replies) = unbounded_channel();
        let store = Store::open(path, options, sender);
        let mut fixture = Fixture {
            store,
            replies,
            next: 0,
        };
        let StoreReply::Opened(opened) = fixture.reply() else {
            panic!("the first reply says whether the store opened");
        };
        (fixture, opened)
    }

    /// Opens a store without free-space thresholds, so that the test machine's disk does not
    /// matter.
    fn open(path: &Path) -> Self {
        let (fixture, opened) = Fixture::start(path, no_thresholds());
        opened.unwrap();
        fixture
    }

    fn reply(&mut self) -> StoreReply {
        let deadline = std::time::Instant::now() + REPLY_TIMEOUT;
        loop {
            match self.replies.try_recv() {
                Ok(StoreReply::Disk(_)) => {}
                Ok(reply) => return reply,
                Err(error) => assert!(std::time::Instant::now() < deadline, "no reply: {error}"),
            }
            std::thread::yield_now();
        }
    }

    fn send(&mut self, batch: Batch) -> StoreId {
        self.next += 1;
        self.store.commit(StoreId(self.next), batch);
        StoreId(self.next)
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<Vec<Outcome>, StoreError> {
        let batch = Batch {
            changes,
            high_water: None,
            patient: false,
        };
        let id = self.send(batch);
        match self.reply() {
            StoreReply::Stored(got, stored) if got == id => stored,
            other => panic!("an answer to {id:?} was due, got {other:?}"),
        }
    }

    fn load(&mut self, load: Load) -> Result<Loaded, StoreError> {
        self.next += 1;
        self.store.load(LoadId(self.next), load);
        loop {
            match self.reply() {
                StoreReply::Loaded(LoadId(got), loaded) if got == self.next => return loaded,
                // The store requests a restart, and serves what it can until then.
                StoreReply::Opened(Err(OpenError::Unreadable { .. })) => {}
                other => panic!("an answer to load {} was due, got {other:?}", self.next),
            }
        }
    }

    fn get(&mut self, name: &str) -> Option<Record> {
        match self.load(Load::Item(key(name))).unwrap() {
            Loaded::Item(record) => record,
            other => panic!("an item was due, got {other:?}"),
        }
    }

    fn page(
        &mut self,
        after: Option<&str>,
        prefix: &str,
        max: (usize, usize),
    ) -> (Vec<Item>, bool) {
        let load = Load::Page {
            after: after.map(key),
            prefix: prefix.to_owned(),
            which: ItemFilter::All,
            items_max: max.0,
            bytes_max: max.1,
        };
        match self.load(load).unwrap() {
            Loaded::Page { items, next } => (items, next.is_some()),
            other => panic!("a page was due, got {other:?}"),
        }
    }

    fn names(&mut self, after: Option<&str>, prefix: &str, max: (usize, usize)) -> (String, bool) {
        let (items, more) = self.page(after, prefix, max);
        let names: Vec<_> = items.iter().map(|item| item.key.as_str()).collect();
        (names.join(" "), more)
    }
}

fn no_thresholds() -> Options {
    Options {
        free_space: FreeSpaceLevels {
            put_bytes_min: 0,
            put_percent_min: 0,
            remove_bytes_min: 0,
            reserve_bytes: 0,
        },
        keep_format: false,
    }
}

fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

fn version(stamp: u64) -> Version {
    Version {
        stamp: Stamp(stamp),
        node: Id::ZERO,
    }
}

fn put(name: &str, stamp: u64, value: &str) -> Change {
    merge(
        name,
        stamp,
        Some(Value::Json(Bytes::copy_from_slice(value.as_bytes()))),
    )
}

fn remove(name: &str, stamp: u64) -> Change {
    merge(name, stamp, None)
}

fn merge(name: &str, stamp: u64, value: Option<Value>) -> Change {
    Change::Merge(Item {
        key: key(name),
        record: Record {
            version: version(stamp),
            value,
        },
    })
}

fn drop_version(name: &str, stamp: u64) -> Change {
    Change::Drop {
        key: key(name),
        version: version(stamp),
    }
}

fn text(record: Option<Record>) -> Option<String> {
    let value = record?.value?;
    Some(String::from_utf8(value.bytes().to_vec()).unwrap())
}

/// Opens the database below `path` directly, to write data that the store itself never writes.
fn with_database(path: &Path, change: impl FnOnce(&Db)) {
    change(&start::open(path, false).unwrap());
}

/// Bytes of the files below a directory, as `du` counts them.
fn du(path: &Path) -> u64 {
    let output = std::process::Command::new("du")
        .args(["--summarize", "--block-size=1"])
        .arg(path)
        .output()
        .expect("coreutils are there");
    let text = String::from_utf8(output.stdout).unwrap();
    text.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn new_store_reports_its_disk_usage() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(dir.path());
    let before = fixture.store.status().disk_bytes;
    assert!(before > 0, "the journal and the format file are there");
    const VALUE_BYTES: usize = 200_000;
    let value = format!("\"{}\"", "x".repeat(VALUE_BYTES));
    fixture.commit(vec![put("lamp", 1, &value)]).unwrap();
    // The commit came soon after the last measurement, so it is measured later, without another
    // commit.
    let deadline = std::time::Instant::now() + REPLY_TIMEOUT;
    while fixture.store.status().disk_bytes < before + VALUE_BYTES as u64 {
        let reported = fixture.store.status().disk_bytes;
        assert!(
            std::time::Instant::now() < deadline,
            "{before} then {reported}"
        );
        std::thread::park_timeout(Duration::from_millis(10));
    }
    // `du` counts the directory itself as well.
    let (reported, on_disk) = (fixture.store.status().disk_bytes, du(dir.path()));
    assert!(
        reported <= on_disk && on_disk - reported <= 64 * 1_024,
        "{reported} of {on_disk}"
    );
}

#[test]
fn newer_version_wins_and_is_reported_to_older_writes() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    assert_eq!(
        fixture.commit(vec![put("k", 2, "two")]),
        Ok(vec![Outcome::Stored])
    );
    assert_eq!(
        fixture.commit(vec![put("k", 1, "one")]),
        Ok(vec![Outcome::Newer(version(2))])
    );
    assert_eq!(
        fixture.commit(vec![put("k", 2, "two")]),
        Ok(vec![Outcome::Stored])
    );
    assert_eq!(text(fixture.get("k")).as_deref(), Some("two"));
    assert_eq!(
        fixture.commit(vec![put("k", 3, "three")]),
        Ok(vec![Outcome::Stored])
    );
    assert_eq!(text(fixture.get("k")).as_deref(), Some("three"));
}

#[test]
fn comparisons_see_earlier_changes_of_the_same_batch() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let changes = vec![put("k", 5, "five"), put("k", 4, "four"), put("k", 6, "six")];
    let outcomes = vec![Outcome::Stored, Outcome::Newer(version(5)), Outcome::Stored];
    assert_eq!(fixture.commit(changes), Ok(outcomes));
    assert_eq!(text(fixture.get("k")).as_deref(), Some("six"));
    assert_eq!(fixture.store.status().items, 1);
}

#[test]
fn batch_without_effect_needs_no_fsync() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let meta = Change::Meta {
        name: "roster",
        value: Some(Bytes::from_static(b"r")),
    };
    fixture
        .commit(vec![put("k", 2, "two"), meta.clone()])
        .unwrap();
    let groups = fixture.store.status().groups;
    let same = vec![
        put("k", 1, "one"),
        put("k", 2, "two"),
        meta,
        drop_version("k", 1),
    ];
    let outcomes = fixture.commit(same).unwrap();
    let newer = Outcome::Newer(version(2));
    assert_eq!(outcomes, [newer, Outcome::Stored, Outcome::Stored, newer]);
    assert_eq!(fixture.store.status().groups, groups);
}

#[test]
fn tombstone_is_kept_served_and_dropped_only_at_its_own_version() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    fixture
        .commit(vec![put("k", 1, "one"), remove("k", 2)])
        .unwrap();
    assert_eq!(fixture.get("k").map(|record| record.value), Some(None));
    assert_eq!(fixture.page(None, "", (9, 999)).0.len(), 1);
    let status = fixture.store.status();
    assert_eq!((status.items, status.tombstones), (0, 1));
    let outcome = fixture.commit(vec![drop_version("k", 1)]).unwrap();
    assert_eq!(outcome, [Outcome::Newer(version(2))]);
    assert_eq!(
        fixture.commit(vec![drop_version("k", 2)]).unwrap(),
        [Outcome::Stored]
    );
    assert_eq!(fixture.get("k"), None);
    assert_eq!(fixture.store.status().tombstones, 0);
    assert_eq!(
        fixture.commit(vec![drop_version("k", 2)]).unwrap(),
        [Outcome::Stored]
    );
}

#[test]
fn pages_follow_prefix_start_and_both_limits() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let names = ["a", "b/1", "b/2", "b/3", "b0", "c"];
    fixture
        .commit(names.iter().map(|name| put(name, 1, "12345678")).collect())
        .unwrap();
    let all = (100, 10_000);
    assert_eq!(
        fixture.names(None, "", all),
        ("a b/1 b/2 b/3 b0 c".into(), false)
    );
    assert_eq!(
        fixture.names(None, "b/", all),
        ("b/1 b/2 b/3".into(), false)
    );
    assert_eq!(
        fixture.names(Some("b/1"), "b/", all),
        ("b/2 b/3".into(), false)
    );
    assert_eq!(
        fixture.names(Some("a"), "b/", all),
        ("b/1 b/2 b/3".into(), false)
    );
    assert_eq!(fixture.names(Some("x"), "b/", all), (String::new(), false));
    assert_eq!(
        fixture.names(None, "b/", (2, 10_000)),
        ("b/1 b/2".into(), true)
    );
    assert_eq!(
        fixture.names(None, "b/", (3, 10_000)),
        ("b/1 b/2 b/3".into(), false)
    );
    // Each item has 3 + 8 bytes.
    assert_eq!(
        fixture.names(None, "b/", (100, 22)),
        ("b/1 b/2".into(), true)
    );
    assert_eq!(fixture.names(None, "b/", (100, 1)), ("b/1".into(), true));
}

#[test]
fn reverse_pages_start_at_the_end_of_the_prefix() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let names = ["a", "b/", "b/1", "b/é", "b0"];
    let puts = names.iter().map(|name| put(name, 1, "1"));
    fixture.commit(puts.collect()).unwrap();
    for (prefix, before, expected, is_last) in [
        ("", None, "b0 b/é", false),
        ("b/", None, "b/é b/1", false),
        ("b/", Some("x"), "b/é b/1", false),
        ("b/", Some("b/é"), "b/1 b/", true),
        ("b/", Some("b/"), "", true),
        ("b/", Some("a"), "", true),
    ] {
        let load = Load::ReversePage {
            before: before.map(key),
            prefix: prefix.into(),
            which: ItemFilter::Client,
            items_max: 2,
            bytes_max: 1_000,
        };
        let Ok(Loaded::Page { items, next }) = fixture.load(load) else {
            panic!("expected a page");
        };
        let names = Vec::from_iter(items.iter().map(|item| item.key.as_str()));
        assert_eq!((&*names.join(" "), next.is_none()), (expected, is_last));
    }
}

#[test]
fn restart_keeps_items_tombstones_metas_counts_and_the_high_water_mark() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let value = Some(Bytes::from_static(b"bytes"));
    let changes = vec![
        put("a", 1, "1"),
        remove("b", 2),
        Change::Meta { name: "m", value },
    ];
    let high_water = Some(Stamp(77));
    fixture.send(Batch {
        changes,
        high_water,
        patient: false,
    });
    let gone = Change::Meta {
        name: "gone",
        value: None,
    };
    fixture.send(Batch {
        changes: vec![gone],
        high_water: None,
        patient: false,
    });
    // Queued batches are committed before the store closes.
    drop(fixture);
    let (mut fixture, opened) = Fixture::start(temp.path(), no_thresholds());
    let opened = opened.unwrap();
    assert_eq!(opened.high_water, high_water);
    assert_eq!(
        opened.metas,
        [("m".to_owned(), Bytes::from_static(b"bytes"))]
    );
    let status = fixture.store.status();
    assert_eq!(
        (status.items, status.tombstones, status.state),
        (1, 1, State::Open)
    );
    assert_eq!(text(fixture.get("a")).as_deref(), Some("1"));
    assert!(fixture.get("b").unwrap().value.is_none());
}

#[test]
fn high_water_mark_alone_is_kept_and_never_falls() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    for stamp in [9, 5] {
        fixture.send(Batch {
            changes: Vec::new(),
            high_water: Some(Stamp(stamp)),
            patient: false,
        });
        assert!(matches!(fixture.reply(), StoreReply::Stored(_, Ok(_))));
    }
    assert_eq!(fixture.store.status().groups, 1);
    drop(fixture);
    assert_eq!(
        Fixture::start(temp.path(), no_thresholds())
            .1
            .unwrap()
            .high_water,
        Some(Stamp(9))
    );
}

#[test]
fn an_image_on_trial_leaves_a_store_of_an_older_format_alone() {
    let temp = tempfile::tempdir().unwrap();
    Fixture::open(temp.path())
        .commit(vec![put("a", 1, "1")])
        .unwrap();
    let mark = temp.path().join("format");
    std::fs::write(&mark, "roundel store 1\n").unwrap();
    let refused = start::open(temp.path(), true).err();
    assert!(matches!(refused, Some(OpenError::OnTrial { got: 1, .. })));
    assert_eq!(std::fs::read(&mark).unwrap(), b"roundel store 1\n");
    assert!(start::open(temp.path(), false).is_ok(), "found good");
    assert!(start::open(temp.path(), true).is_ok(), "its own format");
}

#[test]
fn lost_counts_are_counted_anew() {
    let temp = tempfile::tempdir().unwrap();
    Fixture::open(temp.path())
        .commit(vec![put("a", 1, "1"), remove("b", 1)])
        .unwrap();
    with_database(temp.path(), |db| {
        db.metas.remove(format::COUNTS).unwrap();
    });
    let status = Fixture::open(temp.path()).store.status();
    assert_eq!((status.items, status.tombstones), (1, 1));
}

#[test]
fn group_commit_keeps_order_and_needs_fewer_syncs_than_batches() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let ids: Vec<_> = (1..=500)
        .map(|stamp| {
            fixture.send(Batch {
                changes: vec![put("k", stamp, &stamp.to_string())],
                high_water: Some(Stamp(stamp)),
                patient: false,
            })
        })
        .collect();
    for id in ids {
        match fixture.reply() {
            StoreReply::Stored(got, Ok(outcomes)) => {
                assert_eq!((got, outcomes), (id, vec![Outcome::Stored]));
            }
            other => panic!("{id:?} was due, got {other:?}"),
        }
    }
    assert_eq!(text(fixture.get("k")).as_deref(), Some("500"));
    let status = fixture.store.status();
    assert_eq!(status.batches, 500);
    assert!(status.groups < 400, "{} groups", status.groups);
}

#[test]
#[ignore = "depends on real time: ./tests/run lab"]
fn deferred_batch_waits_at_most_the_commit_delay() {
    let directory = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(directory.path());
    let deferred = |name| Batch {
        changes: vec![put(name, 1, "1")],
        high_water: None,
        patient: true,
    };
    let began = std::time::Instant::now();
    let alone = fixture.send(deferred("a"));
    assert!(matches!(fixture.reply(), StoreReply::Stored(id, Ok(_)) if id == alone));
    assert!(began.elapsed() >= limit::COMMIT_WAIT_MAX);
    // An urgent batch takes the deferred one along, and their order is preserved.
    let before = fixture.send(deferred("b"));
    let after = fixture.send(Batch {
        patient: false,
        ..deferred("c")
    });
    for due in [before, after] {
        assert!(matches!(fixture.reply(), StoreReply::Stored(id, Ok(_)) if id == due));
    }
}

#[test]
fn full_queue_refuses_batches_at_once() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let value = "x".repeat(500_000);
    let batches = 3 * limit::STORE_QUEUE_BYTES_MAX / value.len();
    for i in 0..batches {
        fixture.send(Batch {
            changes: vec![put(&format!("k{i}"), 1, &value)],
            ..Batch::default()
        });
    }
    let stored = (0..batches).map(|_| match fixture.reply() {
        StoreReply::Stored(_, stored) => stored,
        other => panic!("a batch is answered, got {other:?}"),
    });
    let refused = stored.filter(|stored| matches!(stored, Err(StoreError::Closed(_))));
    let refused = refused.count();
    assert!(refused > 0 && refused < batches, "{refused} of {batches}");
    fixture.commit(vec![put("k", 1, "v")]).unwrap();
}

fn files_below(path: &Path) -> Vec<std::path::PathBuf> {
    let Ok(entries) = std::fs::read_dir(path) else {
        return Vec::new();
    };
    let entries = entries.map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| {
            if path.is_dir() {
                files_below(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

/// Copies a store's files into a new directory.
fn copy_of(store: &Path) -> tempfile::TempDir {
    let temp = tempfile::tempdir().unwrap();
    for file in files_below(store) {
        let to = temp.path().join(file.strip_prefix(store).unwrap());
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        std::fs::copy(&file, to).unwrap();
    }
    // Empty `tables` directories are not copied above, so create them.
    for keyspace in ["0", "1", "2"] {
        let tables = temp
            .path()
            .join("db/keyspaces")
            .join(keyspace)
            .join("tables");
        std::fs::create_dir_all(tables).unwrap();
    }
    temp
}
