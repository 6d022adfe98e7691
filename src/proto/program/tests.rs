//! Tests of conflict resolution, of the limits on the owner, and of convergence.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use roundel_base::program::{Author, Authority, Kind};
use roundel_base::version::Stamp;

fn definition(text: &str) -> Definition {
    Definition {
        kind: Kind::Method,
        author: Author {
            by: Authority::Key,
            key: [1; 8],
            board: Id::of(b"a board"),
        },
        text: text.to_owned(),
        duty: None,
    }
}

fn slot(name: &str) -> Slot {
    Slot {
        shelf: Namespace::Named,
        name: name.to_owned(),
    }
}

fn version(stamp: u64) -> Version {
    Version {
        stamp: Stamp(stamp),
        node: Id::of(b"a board"),
    }
}

fn set(name: &str, text: &str) -> (Slot, Option<Definition>) {
    (slot(name), Some(definition(text)))
}

/// Builds an entry that a later release may have written.
fn later_release_entry(shelf: u8, name: &str, stamp: u64) -> Entry {
    Entry {
        place: WireSlot {
            shelf,
            name: name.to_owned(),
        },
        version: version(stamp),
        body: Some(Bytes::from_static(b"\xff\xff of a later release")),
    }
}

#[test]
fn changes_are_atomic() {
    let mut local = Definitions::default();
    local
        .define(&[set("a", "1"), set("b", "1")], version(5))
        .unwrap();
    let before = local.clone();
    let long = "x".repeat(limit::DEFINITION_BYTES_MAX + 1);
    let refused = local.define(&[set("a", "2"), set("c", &long)], version(6));
    assert!(matches!(refused, Err(CallError::TooLarge { .. })));
    assert_eq!(local, before);
}

#[test]
fn change_wins_although_the_clock_was_set_back() {
    let mut local = Definitions::default();
    local.define(&[set("a", "1")], version(500)).unwrap();
    local.define(&[set("a", "2")], version(5)).unwrap();
    let program = local.program();
    let (current, since) = program.get(Namespace::Named, "a").unwrap();
    assert_eq!((current.text.as_str(), since), ("2", version(501)));
}

#[test]
fn removing_an_unknown_name_leaves_no_tombstone() {
    let mut local = Definitions::default();
    let changed = local.define(&[(slot("a"), None)], version(5)).unwrap();
    assert!(changed.is_empty() && local.is_empty());
}

#[test]
fn limits_hold_and_leave_room_to_remove() {
    let mut local = Definitions::default();
    let name = |round: u64, number: usize| format!("n{round}-{number}");
    // Each round removes the definitions of the previous one, which leaves their tombstones.
    for round in 0..4 {
        let removed = (0..limit::DEFINITIONS_MAX).filter(|_| round > 0);
        let removed = removed.map(|number| (slot(&name(round - 1, number)), None));
        let added = (0..limit::DEFINITIONS_MAX).map(|number| set(&name(round, number), "1"));
        let changes: Vec<_> = removed.chain(added).collect();
        local.define(&changes, version(round)).unwrap();
        let refused = local.define(&[set("more", "1")], version(round));
        assert!(matches!(refused, Err(CallError::Invalid(text)) if text.contains("remove unused")));
    }
    let last = (slot(&name(3, 0)), None);
    let refused = local.define(&[last.clone(), set("more", "1")], version(9));
    assert!(matches!(refused, Err(CallError::Invalid(text)) if text.contains("1,024 names")));
    local
        .define(&[last, set(&name(0, 7), "1")], version(9))
        .unwrap();
}

#[test]
fn definitions_of_a_later_release_are_stored_and_replicated() {
    let mut local = Definitions::default();
    local.define(&[set("a", "1")], version(5)).unwrap();
    local.merge([
        later_release_entry(0, "b", 6),
        later_release_entry(9, "c", 7),
    ]);
    let program = local.program();
    assert_eq!((program.definitions().count(), program.unreadable), (1, 2));
    let restored = Definitions::from_bytes(&local.to_bytes()).unwrap();
    assert_eq!(restored, local);
    let (sent, lacks) = restored.compare(vec![]);
    let mut other = Definitions::default();
    other.merge(sent);
    assert_eq!((other.digest(), lacks), (local.digest(), vec![]));
}

#[test]
fn damaged_bytes_and_later_formats_are_distinguished() {
    let bytes = Definitions::default().to_bytes();
    assert_eq!(Definitions::from_bytes(&[]), Err(ReadError::Damaged));
    assert_eq!(
        Definitions::from_bytes(&bytes[..1]),
        Err(ReadError::Damaged)
    );
    assert_eq!(Definitions::from_bytes(&[9, 0]), Err(ReadError::Layout(9)));
}

#[test]
fn every_page_fits_a_message_and_nothing_is_lost() {
    let entries: Vec<Entry> = (0..40)
        .map(|number| Entry {
            body: Some(Bytes::from(vec![
                7;
                limit::DEFINITION_BYTES_MAX >> (number % 5)
            ])),
            ..later_release_entry(0, &format!("n{number}"), number)
        })
        .collect();
    let pages = pages(entries.clone());
    let bytes = |page: &Vec<Entry>| postcard::to_vec(page).unwrap().len();
    assert!(pages.iter().all(|page| bytes(page) <= PAGE_BYTES_MAX));
    assert_eq!(pages.concat(), entries);
}

fn entry() -> impl Strategy<Value = Entry> {
    let body = proptest::option::of(0..limit::DEFINITION_BYTES_MAX);
    (0..40u8, 0..400u64, body).prop_map(|(name, stamp, body)| Entry {
        // A version identifies exactly one definition.
        place: WireSlot {
            shelf: 0,
            name: format!("n{name}"),
        },
        version: version(stamp << 8 | u64::from(name)),
        body: body.map(|bytes| Bytes::from(vec![stamp as u8; (bytes as u64 ^ stamp) as usize / 2])),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn boards_converge_after_exchanging_entries(
        mut sent in vec(entry(), 0..120),
        cut: prop::sample::Index,
    ) {
        sent.sort_by_key(|entry| entry.version);
        sent.dedup_by_key(|entry| entry.version);
        let cut = if sent.is_empty() { 0 } else { cut.index(sent.len()) };
        let (mut one, mut other) = (Definitions::default(), Definitions::default());
        one.merge(sent[cut..].iter().rev().cloned());
        other.merge(sent[..cut].iter().cloned());
        for _ in 0..2 {
            let (newer, lacks) = one.compare(other.versions());
            one.merge(other.entries(lacks));
            other.merge(newer);
        }
        prop_assert_eq!(one.digest(), other.digest());
        prop_assert_eq!(&one, &other);
        prop_assert!(one.bytes() <= MERGE_FACTOR * limit::PROGRAM_BYTES_MAX);
    }
}

#[test]
fn definition_is_read_with_the_mark_of_earlier_releases_and_no_other_trailer() {
    let definition = definition(r#"{"name":"a","each":true}"#);
    let body = encode_body(&definition).unwrap();
    for (trailer, is_read) in [
        (&[][..], true),
        (&[5], true),
        (&[6], false),
        (&[5, 5], false),
    ] {
        let decoded = decode_body(&[&body[..], trailer].concat());
        assert_eq!(decoded, is_read.then(|| definition.clone()));
    }
}

/// Defines and removes each name, and collects when that is due. Returns the definitions.
fn churn(local: &mut Definitions, numbers: std::ops::Range<u64>, board: &[u8]) -> Vec<Entry> {
    let mut defined = Vec::new();
    for first in numbers.step_by(100) {
        let at = version(10 + first);
        if local.is_crowded() {
            local.collect(Id::of(board));
        }
        let mut changes = Vec::from_iter((first..first + 100).map(|it| set(&it.to_string(), "1")));
        defined.extend(local.define(&changes, at).unwrap());
        changes.iter_mut().for_each(|it| it.1 = None);
        local.define(&changes, at).unwrap();
    }
    defined
}

#[test]
fn collected_names_never_return_and_other_definitions_stay() {
    let (mut local, mut clone) = (Definitions::default(), Definitions::default());
    let old = Vec::from_iter((0..100).map(|it| set(&format!("old{it}"), "1")));
    local.define(&old, version(1)).unwrap();
    let mut removed = churn(&mut local, 0..1_000, b"a");
    clone.merge(removed[..50].to_vec());
    clone.define(&[set("unseen", "1")], version(2)).unwrap();
    let (sent, wanted) = local.compare(clone.versions());
    let mut merged = clone.clone();
    merged.merge(sent.into_iter().filter(|it| it.body.is_some()));
    assert_eq!(merged.count(), 101, "the floor alone removes them");
    assert_eq!(local.merge(clone.entries(wanted)).len(), 1);

    removed.extend(churn(&mut local, 1_000..8_000, b"a"));
    removed.extend(churn(&mut local, 8_000..9_000, b"b"));
    let mut restarted = Definitions::from_bytes(&local.to_bytes()).unwrap();
    assert_eq!(restarted.merge(removed), []);
    assert_eq!(
        (restarted.count(), restarted.program().unreadable),
        (101, 0)
    );
    let foreign = (0..200).map(|it| later_release_entry(0, &format!("foreign{it}"), 1));
    assert_eq!(restarted.merge(foreign).len(), 200);
    let again = local.define(&[set("7", "2")], version(0)).unwrap();
    assert_eq!(
        restarted.merge(again.clone()),
        again,
        "despite a clock in 1970"
    );
}

#[test]
fn share_links_can_be_ended_in_a_full_program() {
    let mut local = Definitions::default();
    let all = (0..limit::DEFINITIONS_MAX).map(|it| set(&it.to_string(), "1"));
    local.define(&Vec::from_iter(all), version(1)).unwrap();
    for (name, is_allowed) in [("token/a", false), (SHARE_SALT, true)] {
        let slot = Slot {
            shelf: Namespace::Setting,
            name: name.into(),
        };
        let defined = local.define(&[(slot, Some(definition("1")))], version(2));
        assert_eq!(defined.is_ok(), is_allowed);
    }
}
