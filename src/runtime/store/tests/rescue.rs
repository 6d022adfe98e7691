//! Tests of closed stores whose files were emptied, truncated or zeroed, or whose journals end
//! early.

use std::fs;
use std::path::PathBuf;

use super::*;
use roundel_base::store::META_ROSTER;

const KEYS: u64 = 40;

fn roster() -> Change {
    Change::Meta {
        name: META_ROSTER,
        value: Some(Bytes::from_static(b"ring")),
    }
}

/// A store of which half the items are in a table, and half in the journal.
fn store() -> tempfile::TempDir {
    let temp = tempfile::tempdir().unwrap();
    let name = |number| format!("key {number:02}");
    let puts = |numbers: std::ops::Range<u64>| numbers.map(|n| put(&name(n), n + 1, "1")).collect();
    let mut fixture = Fixture::open(temp.path());
    fixture.commit(vec![roster()]).unwrap();
    fixture.commit(puts(0..KEYS / 2)).unwrap();
    drop(fixture);
    with_database(temp.path(), |db| {
        db.items.rotate_memtable_and_wait().unwrap();
        db.metas.rotate_memtable_and_wait().unwrap();
    });
    for number in KEYS / 2..KEYS {
        Fixture::open(temp.path())
            .commit(puts(number..number + 1))
            .unwrap();
    }
    temp
}

/// Opens the store. Returns its number of items, and whether it reports a loss.
fn found(path: &Path) -> (usize, bool) {
    let (mut fixture, opened) = Fixture::start(path, no_thresholds());
    let metas = opened.unwrap().metas;
    let (items, _) = fixture.page(None, "", (100, 1 << 20));
    let counted = fixture.store.status().items as usize;
    assert_eq!(items.len(), counted, "the count is true");
    (
        items.len(),
        metas.iter().any(|(name, _)| name == META_DAMAGE),
    )
}

#[test]
fn any_one_file_that_is_emptied_halved_or_zeroed_leaves_a_store_that_opens() {
    let whole = store();
    let database = whole.path().join("db");
    let is_wanted = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_str().unwrap();
        !path.starts_with(&database) || (name != "lock" && !name.ends_with(".jnl"))
    };
    for file in files_below(whole.path()).into_iter().filter(is_wanted) {
        let name = file.strip_prefix(whole.path()).unwrap();
        let bytes = fs::read(&file).unwrap();
        let half = bytes[..bytes.len() / 2].to_vec();
        for (how, bytes) in [
            ("emptied", vec![]),
            ("halved", half),
            ("zeroed", vec![0; bytes.len()]),
        ] {
            let copy = copy_of(whole.path());
            fs::write(copy.path().join(name), bytes).unwrap();
            let (items, is_lost) = found(copy.path());
            let what = format!("{} {how}: {items} items", name.display());
            println!("{what}, said: {is_lost}");
            assert!(items == KEYS as usize || is_lost, "{what}");
            // These files can be restored, so nothing is lost.
            if ["format", "version"].contains(&name.file_name().unwrap().to_str().unwrap()) {
                assert!(items == KEYS as usize && !is_lost, "{what}");
            }
            // The next start gives the same result.
            assert_eq!(found(copy.path()).0, items, "{what}");
        }
    }
}

#[test]
fn lost_table_lists_are_rebuilt() {
    let whole = store();
    for name in ["current", "v"] {
        let copy = copy_of(whole.path());
        let lists = files_below(copy.path());
        let is_list = |path: &&PathBuf| {
            let file = path.file_name().unwrap().to_str().unwrap();
            file.starts_with(name) && file != "version"
        };
        for list in lists.iter().filter(is_list) {
            fs::write(list, b"").unwrap();
        }
        assert_eq!(found(copy.path()), (KEYS as usize, false), "{name}");
    }
}

#[test]
fn missing_pointer_to_a_table_list_loses_nothing() {
    let whole = store();
    for keyspace in 0..3 {
        let copy = copy_of(whole.path());
        fs::remove_file(copy.path().join(format!("db/keyspaces/{keyspace}/current"))).unwrap();
        assert_eq!(found(copy.path()), (KEYS as usize, false), "{keyspace}");
    }
}

#[test]
fn record_that_is_set_aside_survives_a_rescue_until_it_is_released() {
    let temp = store();
    let (key, version) = (key("key 00"), version(1));
    let change = Change::SetAside {
        key: key.clone(),
        version,
    };
    Fixture::open(temp.path()).commit(vec![change]).unwrap();
    fs::remove_file(temp.path().join("db/keyspaces/2/current")).unwrap();
    let mut fixture = Fixture::open(temp.path());
    assert_eq!(fixture.get("key 00"), None);
    for (version, count) in [(super::version(2), 1), (version, 0)] {
        let (key, after, items_max) = (key.clone(), None, 9);
        fixture
            .commit(vec![Change::Release { key, version }])
            .unwrap();
        let page = fixture.load(Load::Aside { after, items_max }).unwrap();
        assert!(matches!(page, Loaded::Page { items, .. } if items.len() == count));
    }
}

fn journal_of(store: &Path) -> PathBuf {
    let mut journals = files_below(store);
    journals.retain(|path| path.extension().is_some_and(|it| it == "jnl"));
    journals.pop().unwrap()
}

/// Metas are flushed more often than items, so their table may refer to items that only the journal
/// had.
#[test]
fn a_journal_that_ends_before_the_tables_do_is_a_loss() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    fixture.commit(vec![roster()]).unwrap();
    for number in 0..KEYS {
        fixture
            .commit(vec![put(&format!("key {number:02}"), number + 1, "1")])
            .unwrap();
    }
    drop(fixture);
    with_database(temp.path(), |db| {
        db.metas.rotate_memtable_and_wait().unwrap();
    });
    assert_eq!(found(temp.path()), (KEYS as usize, false));
    let journals = files_below(temp.path()).into_iter();
    let journals: Vec<_> = journals
        .filter(|it| it.extension().is_some_and(|it| it == "jnl"))
        .collect();
    let longest = journals
        .iter()
        .max_by_key(|it| fs::metadata(it).unwrap().len())
        .unwrap();
    let bytes = fs::read(longest).unwrap();
    fs::write(longest, &bytes[..bytes.len() / 2]).unwrap();
    let (items, is_lost) = found(temp.path());
    assert!(items < KEYS as usize && is_lost, "{items}");
}

#[test]
fn emptied_journal_of_a_used_store_is_a_loss() {
    let temp = tempfile::tempdir().unwrap();
    // A store that was never used has nothing to lose.
    drop(Fixture::open(temp.path()));
    fs::write(journal_of(temp.path()), b"").unwrap();
    assert_eq!(found(temp.path()), (0, false));
    Fixture::open(temp.path())
        .commit(vec![put("a", 1, "1")])
        .unwrap();
    fs::write(journal_of(temp.path()), b"").unwrap();
    assert_eq!(found(temp.path()), (0, true));
}

#[test]
fn database_of_another_version_is_refused_unchanged() {
    let temp = store();
    let version = temp.path().join("db/version");
    fs::write(&version, b"FJL\x04").unwrap();
    let before = files_below(temp.path());
    let (_, opened) = Fixture::start(temp.path(), no_thresholds());
    let error = opened.unwrap_err();
    assert!(
        matches!(error, OpenError::OtherDatabase { got: 4, .. }),
        "{error}"
    );
    assert!(
        error.to_string().contains("run the release that wrote it"),
        "{error}"
    );
    assert_eq!(files_below(temp.path()), before);
    fs::write(&version, b"FJL\x03").unwrap();
    assert_eq!(found(temp.path()), (KEYS as usize, false));
}
