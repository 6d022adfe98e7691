//! Tests of damaged manifests, some of which would make the database abort the process.

use std::fs;
use std::path::PathBuf;

use super::*;

/// The stride at which a table's bytes are corrupted. It divides no field's length.
const STEP_BYTES: usize = 211;

/// Returns a closed store with a table and several versions on disk.
fn store_with_a_table() -> tempfile::TempDir {
    let temp = tempfile::tempdir().unwrap();
    Fixture::open(temp.path())
        .commit(vec![put("a", 1, "1")])
        .unwrap();
    with_database(temp.path(), |db| {
        db.items.rotate_memtable_and_wait().unwrap();
    });
    temp
}

/// Returns the first file that fails its checksum.
fn damaged_file(path: &Path) -> Option<PathBuf> {
    super::super::manifest::find_damage(&path.join("db")).unwrap()
}

fn files_of(path: &Path, is_wanted: impl Fn(&str, &str) -> bool) -> Vec<PathBuf> {
    let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
    let mut files = files_below(path);
    files.retain(|file| is_wanted(&name(file.parent().unwrap()), &name(file)));
    assert!(!files.is_empty());
    files
}

#[test]
fn every_changed_byte_of_a_version_is_noticed_and_named() {
    let temp = store_with_a_table();
    let is_version = |_: &str, name: &str| name.starts_with('v') && name != "version";
    let versions = files_of(temp.path(), is_version);
    let mut current = 0;
    for path in &versions {
        let whole = fs::read(path).unwrap();
        let keyspace = fs::read(path.with_file_name("current")).unwrap();
        let number = u64::from_le_bytes(*keyspace.first_chunk().unwrap());
        if !path.ends_with(format!("v{number}")) {
            continue;
        }
        current += 1;
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x80;
            fs::write(path, bytes).unwrap();
            assert_eq!(damaged_file(temp.path()).as_ref(), Some(path), "byte {at}");
        }
        fs::write(path, &whole[..whole.len() / 2]).unwrap();
        assert_eq!(damaged_file(temp.path()).as_ref(), Some(path));
        fs::write(path, whole).unwrap();
    }
    assert_eq!(current, 3, "one each of items, metas and the list of both");
    assert!(Fixture::open(temp.path()).get("a").is_some());
}

#[test]
fn truncated_or_wrong_current_file_is_reported() {
    let temp = store_with_a_table();
    for path in files_of(temp.path(), |_, name| name == "current") {
        let whole = fs::read(&path).unwrap();
        fs::write(&path, &whole[..7]).unwrap();
        assert_eq!(damaged_file(temp.path()).as_ref(), Some(&path));
        let mut bytes = whole.clone();
        bytes[7] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert_eq!(damaged_file(temp.path()).as_ref(), Some(&path));
        fs::write(&path, whole).unwrap();
    }
    assert!(Fixture::open(temp.path()).get("a").is_some());
}

#[test]
fn every_changed_byte_of_a_tables_contents_is_noticed_and_named() {
    let temp = store_with_a_table();
    for path in files_of(temp.path(), |parent, _| parent == "tables") {
        let whole = fs::read(&path).unwrap();
        let contents = whole
            .windows(4)
            .rposition(|bytes| bytes == b"TOC!")
            .unwrap();
        let trailer = whole
            .windows(4)
            .rposition(|bytes| bytes == b"SFA!")
            .unwrap();
        for at in contents..whole.len() - 8 {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x80;
            fs::write(&path, bytes).unwrap();
            // If a magic is wrong, the database refuses the table itself.
            if (contents + 4..trailer).contains(&at) {
                assert_eq!(damaged_file(temp.path()).as_ref(), Some(&path), "byte {at}");
            }
        }
        fs::write(&path, whole).unwrap();
    }
    assert!(Fixture::open(temp.path()).get("a").is_some());
}

#[test]
fn changed_bytes_of_a_table_are_never_served() {
    let temp = store_with_a_table();
    let value = text(Fixture::open(temp.path()).get("a"));
    // The journal would bring the value back.
    for path in files_of(temp.path(), |_, name| name.ends_with(".jnl")) {
        fs::write(path, []).unwrap();
    }
    let mut served = 0;
    for path in files_of(temp.path(), |parent, _| parent == "tables") {
        let whole = fs::read(&path).unwrap();
        for at in (0..whole.len()).step_by(STEP_BYTES) {
            let copy = copy_of(temp.path());
            let mut bytes = whole.clone();
            bytes[at] ^= 0x04;
            fs::write(
                copy.path().join(path.strip_prefix(temp.path()).unwrap()),
                bytes,
            )
            .unwrap();
            let (mut fixture, opened) = Fixture::start(copy.path(), no_thresholds());
            opened.unwrap();
            if let Ok(Loaded::Item(record)) = fixture.load(Load::Item(key("a"))) {
                let is_lost = record.is_none() && fixture.store.status().damaged;
                assert!(
                    is_lost || text(record) == value,
                    "byte {at} of {}",
                    path.display()
                );
                served += 1;
            }
        }
    }
    assert!(served > 0, "some bytes concern this key not at all");
}

#[test]
fn half_written_table_does_not_prevent_opening() {
    let temp = store_with_a_table();
    for path in files_of(temp.path(), |parent, _| parent == "tables") {
        let whole = fs::read(&path).unwrap();
        let half = path.with_file_name("4000");
        fs::write(&half, &whole[..whole.len() / 2]).unwrap();
        assert!(Fixture::open(temp.path()).get("a").is_some());
        assert!(!half.exists());
    }
}
