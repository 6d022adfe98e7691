//! Tests of rows: plain bytes stored beside the items, ordered by name.

use super::*;
use roundel_base::store::META_ROSTER;

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn set(name: &str, value: Option<&str>) -> Change {
    Change::Row {
        name: bytes(name),
        value: value.map(bytes),
    }
}

/// Returns the rows after a name as `name=value`, and whether there are more.
fn rows(fixture: &mut Fixture, after: Option<&str>, bytes_max: usize) -> (String, bool) {
    let after = after.map(bytes);
    match fixture.load(Load::Rows { after, bytes_max }).unwrap() {
        Loaded::Rows { rows, more } => {
            let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
            let row = |(name, value): &(Bytes, Bytes)| format!("{}={}", text(name), text(value));
            let rows: Vec<_> = rows.iter().map(row).collect();
            (rows.join(" "), more)
        }
        other => panic!("rows were due, got {other:?}"),
    }
}

#[test]
fn rows_survive_a_restart_in_order_and_can_be_cleared() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    assert_eq!(rows(&mut fixture, None, 100), (String::new(), false));
    let first = vec![
        set("b", Some("2")),
        set("a", Some("1")),
        set("c", Some("3")),
    ];
    fixture.commit(first).unwrap();
    fixture
        .commit(vec![set("b", None), set("a", Some("4"))])
        .unwrap();
    drop(fixture);
    let mut fixture = Fixture::open(temp.path());
    assert_eq!(rows(&mut fixture, None, 100), ("a=4 c=3".into(), false));
    assert_eq!(rows(&mut fixture, None, 3), ("a=4".into(), true));
    assert_eq!(rows(&mut fixture, Some("a"), 3), ("c=3".into(), false));
    // Rows written after the clear in the same batch remain.
    let anew = vec![set("d", Some("5")), Change::ClearRows, set("c", Some("6"))];
    fixture.commit(anew).unwrap();
    assert_eq!(rows(&mut fixture, None, 100), ("c=6".into(), false));
    assert_eq!(fixture.store.status().items, 0, "a row is no item");
}

#[test]
fn rows_survive_salvage_and_rebuild() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    // Without a roster, a rebuilt store would start empty.
    let ring = Change::Meta {
        name: META_ROSTER,
        value: Some(bytes("ring")),
    };
    let changes = vec![ring, put("k", 1, "1"), set("a", Some("1"))];
    fixture.commit(changes).unwrap();
    drop(fixture);
    let unreadable = fjall::Error::Io(std::io::Error::other("a block"));
    assert!(salvage::request(temp.path(), &unreadable).is_some());
    let mut fixture = Fixture::open(temp.path());
    assert_eq!(rows(&mut fixture, None, 100), ("a=1".into(), false));
    assert_eq!(text(fixture.get("k")), Some("1".into()));
    // A damaged table list makes the store rebuild the database from its files.
    drop(fixture);
    let current = temp.path().join("db/keyspaces/1/current");
    if current.exists() {
        std::fs::write(&current, b"").unwrap();
    }
    let mut fixture = Fixture::open(temp.path());
    assert_eq!(rows(&mut fixture, None, 100), ("a=1".into(), false));
}
