//! Tables with blocks that cannot be read.

use super::*;

#[test]
fn unreadable_record_is_never_served_hides_nothing_and_is_healed_by_a_write() {
    let temp = tempfile::tempdir().unwrap();
    Fixture::open(temp.path())
        .commit(vec![put("a", 1, "1"), put("b", 1, "1")])
        .unwrap();
    with_database(temp.path(), |db| {
        db.items.insert("a", [9, 9, 9]).unwrap();
    });
    let mut fixture = Fixture::open(temp.path());
    let error = fixture.load(Load::Item(key("a"))).unwrap_err();
    assert!(matches!(error, StoreError::Corrupt(_)));
    assert_eq!(fixture.names(None, "", (9, 999)), ("b".into(), false));
    assert_eq!(fixture.store.status().corrupt, 2);
    fixture.commit(vec![put("a", 1, "again")]).unwrap();
    assert_eq!(text(fixture.get("a")).as_deref(), Some("again"));
    assert_eq!(fixture.store.status().items, 2);
}

#[test]
fn flipped_bits_in_a_table_are_never_served() {
    let temp = tempfile::tempdir().unwrap();
    let value = "recognisable".repeat(50);
    Fixture::open(temp.path())
        .commit(vec![put("a", 1, &value)])
        .unwrap();
    with_database(temp.path(), |db| {
        db.items.rotate_memtable_and_wait().unwrap()
    });
    flip(temp.path(), b"recognisable");
    let mut fixture = Fixture::open(temp.path());
    assert!(matches!(
        fixture.load(Load::Item(key("a"))),
        Err(StoreError::Corrupt(_))
    ));
    fixture.commit(vec![put("a", 1, "again")]).unwrap();
    assert_eq!(text(fixture.get("a")).as_deref(), Some("again"));
}

/// Flips a bit of this text in the one table that contains it, and empties the journals.
fn flip(path: &Path, text: &[u8]) {
    let mut flipped = 0;
    for path in files_below(path) {
        let mut bytes = std::fs::read(&path).unwrap();
        let found = bytes.windows(text.len()).position(|window| window == text);
        if path.extension().is_some_and(|extension| extension == "jnl") {
            bytes.clear();
        } else if let Some(at) = found {
            bytes[at] ^= 0x20;
            flipped += 1;
        }
        std::fs::write(&path, bytes).unwrap();
    }
    assert_eq!(flipped, 1, "the value lies in one table");
}

#[test]
fn store_with_a_bad_block_is_salvaged() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let value = |i: usize| format!("{i:04} recognisable ").repeat(60);
    for first in (0..400).step_by(50) {
        let puts = (first..first + 50).map(|i| put(&format!("k{i:04}"), 7, &value(i)));
        fixture.commit(puts.collect()).unwrap();
    }
    drop(fixture);
    with_database(temp.path(), |db| {
        db.items.rotate_memtable_and_wait().unwrap();
        db.metas.rotate_memtable_and_wait().unwrap();
    });
    for bad in [100, 300] {
        flip(temp.path(), value(bad).as_bytes());
    }
    let mut fixture = Fixture::open(temp.path());
    let all = Load::Page {
        after: None,
        prefix: String::new(),
        which: ItemFilter::All,
        items_max: 1_000,
        bytes_max: usize::MAX,
    };
    fixture.store.load(LoadId(1), all);
    let end = fixture.reply();
    assert!(matches!(
        end,
        StoreReply::Opened(Err(OpenError::Unreadable { .. }))
    ));
    drop(fixture);
    let (mut fixture, opened) = Fixture::start(temp.path(), no_thresholds());
    let opened = opened.unwrap();
    let marks: Vec<_> = opened.metas.iter().map(|(name, _)| &name[..]).collect();
    assert_eq!(marks, [META_DAMAGE], "the board is told");
    let (names, more) = fixture.names(None, "", (1_000, usize::MAX));
    let names: Vec<&str> = names.split(' ').collect();
    println!("{} of 400 records were saved", names.len());
    assert!(!more && names.len() > 370 && names.len() < 400);
    assert!(
        ["k0000", "k0200", "k0399"]
            .iter()
            .all(|k| names.contains(k))
    );
    assert!(!names.contains(&"k0100") && !names.contains(&"k0300"));
    assert_eq!(fixture.store.status().items, names.len() as u64);
    fixture.commit(vec![put("k0100", 7, "again")]).unwrap();
    assert_eq!(text(fixture.get("k0100")).as_deref(), Some("again"));
    let kept = ["db.damaged", "db.old", "db.new"].map(|it| temp.path().join(it).exists());
    assert_eq!(kept, [true, false, false]);
    drop(fixture);
    let again = Fixture::start(temp.path(), no_thresholds()).1.unwrap();
    assert_eq!(again.high_water, opened.high_water);
}
