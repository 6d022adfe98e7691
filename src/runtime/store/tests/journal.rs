//! Tests of journals that were torn by a power cut or damaged on the SD card, byte by byte.

use std::fs;
use std::path::PathBuf;

use super::*;
use crate::store::journal::{RepairReport, repair};
use roundel_base::store::{META_DAMAGE, META_OTHERS};

const GROUPS: u64 = 6;

/// Writes a store with one key per group and closes it. Returns its journal, and the journal's
/// length before each group.
fn written(path: &Path) -> (PathBuf, Vec<usize>) {
    let mut fixture = Fixture::open(path);
    let journal = journal_of(path);
    let mut ends = Vec::new();
    for group in 0..GROUPS {
        ends.push(data(&journal).len());
        let value = format!("\"value {group}\"");
        fixture
            .commit(vec![put(&format!("k{group}"), group + 1, &value)])
            .unwrap();
    }
    drop(fixture);
    (journal, ends)
}

fn journal_of(path: &Path) -> PathBuf {
    let files = fs::read_dir(path.join("db")).unwrap();
    let mut journals: Vec<PathBuf> = files.map(|entry| entry.unwrap().path()).collect();
    journals.retain(|path| path.extension().is_some_and(|e| e == "jnl"));
    journals.sort();
    journals.pop().expect("an open database has a journal")
}

/// Reads the journal without its trailing zeros.
fn data(journal: &Path) -> Vec<u8> {
    let mut bytes = fs::read(journal).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0);
    bytes.truncate(end.map_or(0, |end| end + 1));
    bytes
}

/// Reopens the store. Returns the keys that can be read, and whether it reports a damaged journal.
fn reopened(path: &Path) -> (Vec<u64>, bool) {
    let (mut fixture, opened) = Fixture::start(path, no_thresholds());
    let metas = opened.unwrap().metas;
    let marked = metas.iter().any(|(name, _)| name == META_DAMAGE);
    let present = (0..GROUPS).filter(|group| fixture.get(&format!("k{group}")).is_some());
    let present: Vec<u64> = present.collect();
    let more = u64::from(fixture.get("after").is_some());
    assert_eq!(fixture.store.status().items, present.len() as u64 + more);
    fixture.commit(vec![put("after", 99, "1")]).unwrap();
    (present, marked)
}

#[test]
fn bad_checksum_in_the_middle_loses_one_group_and_is_reported() {
    let temp = tempfile::tempdir().unwrap();
    let (journal, ends) = written(temp.path());
    let mut bytes = data(&journal);
    let within = &bytes[ends[2]..ends[3]];
    let value = within.windows(7).position(|w| w == b"value 2").unwrap();
    bytes[ends[2] + value] ^= 1;
    fs::write(&journal, &bytes).unwrap();
    assert_eq!(reopened(temp.path()), (vec![0, 1, 3, 4, 5], true));
    let (mut fixture, opened) = Fixture::start(temp.path(), no_thresholds());
    let metas = opened.unwrap().metas;
    let (_, mark) = metas.iter().find(|(name, _)| name == META_DAMAGE).unwrap();
    println!("{}", String::from_utf8_lossy(mark));
    let unmark = Change::Meta {
        name: META_DAMAGE,
        value: None,
    };
    fixture.commit(vec![unmark]).unwrap();
    drop(fixture);
    assert_eq!(reopened(temp.path()), (vec![0, 1, 3, 4, 5], false));
}

#[test]
fn malformed_entry_in_the_middle_loses_one_group_and_is_reported() {
    let temp = tempfile::tempdir().unwrap();
    let (journal, ends) = written(temp.path());
    let mut bytes = data(&journal);
    bytes[ends[2]] = 77;
    fs::write(&journal, &bytes).unwrap();
    assert_eq!(reopened(temp.path()), (vec![0, 1, 3, 4, 5], true));
}

#[test]
fn others_marker_survives_journal_damage() {
    let temp = tempfile::tempdir().unwrap();
    let (journal, ends) = written(temp.path());
    let set_others = |value| Change::Meta {
        name: META_OTHERS,
        value,
    };
    let reopen = || {
        let (fixture, opened) = Fixture::start(temp.path(), no_thresholds());
        let metas = opened.unwrap().metas;
        (fixture, metas.iter().any(|(name, _)| name == META_OTHERS))
    };
    let (mut fixture, others) = reopen();
    assert!(!others);
    fixture
        .commit(vec![set_others(Some(Bytes::new()))])
        .unwrap();
    drop(fixture);
    let mut bytes = data(&journal);
    bytes[ends[1]] = 77;
    fs::write(&journal, &bytes).unwrap();
    let (mut fixture, others) = reopen();
    assert!(others && fixture.get("k1").is_none());
    fixture.commit(vec![set_others(None)]).unwrap();
    drop(fixture);
    assert!(!reopen().1);
}

#[test]
fn torn_last_group_is_cut_off_and_is_damage_only_if_it_was_committed() {
    for hole in [0..1, 5..30, 20..60] {
        let temp = tempfile::tempdir().unwrap();
        let (journal, ends) = written(temp.path());
        let mut bytes = data(&journal);
        bytes[ends[5]..][hole.clone()].fill(0);
        fs::write(&journal, &bytes).unwrap();
        let acknowledged = copy_of(temp.path());
        assert_eq!(reopened(acknowledged.path()), (vec![0, 1, 2, 3, 4], true));
        committed::clear(temp.path()).unwrap();
        assert_eq!(
            reopened(temp.path()),
            (vec![0, 1, 2, 3, 4], false),
            "{hole:?}"
        );
    }
}

#[test]
fn journal_that_is_cut_after_a_salvage_or_an_upgrade_and_before_any_commit_is_damage() {
    for emptied in ["db/keyspaces/0/current", "committed"] {
        let temp = tempfile::tempdir().unwrap();
        let (journal, _) = written(temp.path());
        fs::write(temp.path().join(emptied), "").unwrap();
        drop(crate::store::start::open(temp.path(), false).unwrap());
        let whole = (Vec::from_iter(0..GROUPS), false);
        assert_eq!(reopened(copy_of(temp.path()).path()), whole, "{emptied}");
        let bytes = data(&journal);
        fs::write(&journal, &bytes[..bytes.len() / 2]).unwrap();
        assert!(reopened(temp.path()).1, "{emptied}");
    }
}

#[test]
fn writes_after_a_missing_journal_survive_the_next_start() {
    let temp = tempfile::tempdir().unwrap();
    let (journal, _) = written(temp.path());
    with_database(temp.path(), |db| db.flush().unwrap());
    fs::remove_file(journal).unwrap();
    assert_eq!(reopened(temp.path()), (Vec::from_iter(0..GROUPS), true));
    assert!(Fixture::open(temp.path()).get("after").is_some());
}

#[test]
fn value_that_looks_like_a_batch_is_not_taken_for_one() {
    let temp = tempfile::tempdir().unwrap();
    let (journal, ends) = written(temp.path());
    let whole = data(&journal);
    // The last group is torn, and its remains contain a copy of an earlier group.
    let mut bytes = whole[..ends[5]].to_vec();
    bytes.extend([1, 2, 3]);
    bytes.extend(&whole[ends[1]..ends[2]]);
    fs::write(&journal, &bytes).unwrap();
    let report = repair(&temp.path().join("db"), |_, _| Ok(())).unwrap();
    assert_eq!(report.damage, None, "its sequence is an older one");
    assert_eq!(data(&journal), whole[..ends[5]]);
}

#[test]
fn every_flipped_bit_is_noticed_and_costs_one_group_or_what_follows() {
    let temp = tempfile::tempdir().unwrap();
    let (journal, ends) = written(temp.path());
    let whole = data(&journal);
    let database = temp.path().join("db");
    let mut harmless = 0;
    for at in ends[0]..whole.len() {
        // Flip a different bit in each byte.
        let bit = at * 5 % 8;
        let mut bytes = whole.clone();
        bytes[at] ^= 1 << bit;
        fs::write(&journal, &bytes).unwrap();
        let mut reported = 0;
        let report = repair(&database, |_, _| {
            reported += 1;
            Ok(())
        })
        .unwrap();
        let group = ends.iter().rposition(|end| *end <= at).unwrap();
        let is_last = group + 1 == ends.len();
        let what = format!("bit {bit} of byte {at}, group {group}: {report:?}");
        let left = data(&journal);
        if (5..13).contains(&(at - ends[group])) {
            // A sequence number that still increases is harmless. Of two that are out of order,
            // either may be dropped.
            harmless += usize::from(report == RepairReport::default());
            assert!(
                left.starts_with(&whole[..ends[group.saturating_sub(1)]]),
                "{what}"
            );
        } else {
            assert_eq!(report.damage.is_some(), !is_last, "{what}");
            assert_eq!(report.torn_bytes > 0, is_last, "{what}");
            assert_eq!(reported, u32::from(!is_last), "{what}");
            assert!(left.starts_with(&whole[..ends[group]]), "{what}");
        }
        let again = repair(&database, |_, _| panic!("{what}: told twice")).unwrap();
        let last = again.last;
        assert_eq!(
            again,
            RepairReport {
                last,
                ..RepairReport::default()
            },
            "{what}"
        );
    }
    assert!(
        harmless <= 2 * ends.len(),
        "{harmless} flips in sequence numbers pass"
    );
}
