//! What stands where boards differ, what an owner may do, and that boards end with the same.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use roundel_base::program::{Author, By, Kind};
use roundel_base::version::Stamp;

fn definition(text: &str) -> Definition {
    Definition {
        kind: Kind::Method,
        author: Author {
            by: By::Key,
            key: [1; 8],
            board: Id::of(b"a board"),
        },
        text: text.to_owned(),
        duty: None,
    }
}

fn slot(name: &str) -> Slot {
    Slot {
        shelf: Shelf::Named,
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

/// What a later release may have written.
fn strange(shelf: u8, name: &str, stamp: u64) -> Entry {
    Entry {
        place: Place {
            shelf,
            name: name.to_owned(),
        },
        version: version(stamp),
        body: Some(Bytes::from_static(b"\xff\xff of a later release")),
    }
}

#[test]
fn all_changes_are_taken_or_none() {
    let mut held = Definitions::default();
    held.define(&[set("a", "1"), set("b", "1")], version(5))
        .unwrap();
    let before = held.clone();
    let long = "x".repeat(limit::DEFINITION_BYTES_MAX + 1);
    let refused = held.define(&[set("a", "2"), set("c", &long)], version(6));
    assert!(matches!(refused, Err(CallError::TooLarge { .. })));
    assert_eq!(held, before);
}

#[test]
fn a_change_stands_though_the_clock_was_set_back() {
    let mut held = Definitions::default();
    held.define(&[set("a", "1")], version(500)).unwrap();
    held.define(&[set("a", "2")], version(5)).unwrap();
    let program = held.program(vec![]);
    let (stands, since) = program.get(Shelf::Named, "a").unwrap();
    assert_eq!((stands.text.as_str(), since), ("2", version(501)));
}

#[test]
fn a_name_that_never_was_leaves_no_mark() {
    let mut held = Definitions::default();
    let made = held.define(&[(slot("a"), None)], version(5)).unwrap();
    assert!(made.is_empty() && held.is_empty());
}

#[test]
fn limits_hold_and_leave_room_to_remove() {
    let mut held = Definitions::default();
    let name = |round: u64, number: usize| format!("n{round}-{number}");
    // Each round leaves as many marks.
    for round in 0..4 {
        let gone = (0..limit::DEFINITIONS_MAX).filter(|_| round > 0);
        let gone = gone.map(|number| (slot(&name(round - 1, number)), None));
        let come = (0..limit::DEFINITIONS_MAX).map(|number| set(&name(round, number), "1"));
        let changes: Vec<_> = gone.chain(come).collect();
        held.define(&changes, version(round)).unwrap();
        let refused = held.define(&[set("more", "1")], version(round));
        assert!(matches!(refused, Err(CallError::Invalid(text)) if text.contains("remove some")));
    }
    let last = (slot(&name(3, 0)), None);
    let refused = held.define(&[last.clone(), set("more", "1")], version(9));
    assert!(matches!(refused, Err(CallError::Invalid(text)) if text.contains("1,024 names")));
    held.define(&[last, set(&name(0, 7), "1")], version(9))
        .unwrap();
}

#[test]
fn what_a_later_release_defined_is_kept_and_passed_on() {
    let mut held = Definitions::default();
    held.define(&[set("a", "1")], version(5)).unwrap();
    held.merge([strange(0, "b", 6), strange(9, "c", 7)]);
    let program = held.program(vec![]);
    assert_eq!((program.definitions().count(), program.unreadable), (1, 2));
    let kept = Definitions::from_bytes(&held.to_bytes()).unwrap();
    assert_eq!(kept, held);
    let (told, lacks) = kept.compare(vec![]);
    let mut other = Definitions::default();
    other.merge(told);
    assert_eq!((other.digest(), lacks), (held.digest(), vec![]));
}

#[test]
fn damaged_and_later_bytes_are_told_apart() {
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
            ..strange(0, &format!("n{number}"), number)
        })
        .collect();
    let pages = pages(entries.clone());
    let bytes = |page: &Vec<Entry>| postcard::to_allocvec(page).unwrap().len();
    assert!(pages.iter().all(|page| bytes(page) <= PAGE_BYTES_MAX));
    assert_eq!(pages.concat(), entries);
}

fn entry() -> impl Strategy<Value = Entry> {
    let body = proptest::option::of(0..limit::DEFINITION_BYTES_MAX);
    (0..40u8, 0..400u64, body).prop_map(|(name, stamp, body)| Entry {
        // Of one version there is one definition.
        place: Place {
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
    fn boards_that_tell_each_other_all_end_with_the_same(
        mut told in vec(entry(), 0..120),
        cut: prop::sample::Index,
    ) {
        told.sort_by_key(|entry| entry.version);
        told.dedup_by_key(|entry| entry.version);
        let cut = if told.is_empty() { 0 } else { cut.index(told.len()) };
        let (mut one, mut other) = (Definitions::default(), Definitions::default());
        one.merge(told[cut..].iter().rev().cloned());
        other.merge(told[..cut].iter().cloned());
        for _ in 0..2 {
            let (news, lacks) = one.compare(other.held());
            one.merge(other.entries(lacks));
            other.merge(news);
        }
        prop_assert_eq!(one.digest(), other.digest());
        prop_assert_eq!(&one, &other);
        prop_assert!(one.bytes() <= TOGETHER * limit::PROGRAM_BYTES_MAX);
    }
}

#[test]
fn a_definition_with_a_new_member_is_unreadable_to_older_boards() {
    let older_board_reads =
        |body: &[u8]| matches!(postcard::take_from_bytes::<Definition>(body), Ok((_, [])));
    for (text, feature) in [
        (r#"{"name":"a","code":"{\"each\":1}","paused":true}"#, None),
        (r#"{"name":"a","each":true}"#, Some("'each'")),
    ] {
        let definition = definition(text);
        assert_eq!(new_feature(&definition).as_deref(), feature);
        let body = body_of(&definition).unwrap();
        assert_eq!(older_board_reads(&body), feature.is_none());
        assert_eq!(read_body(&body), Some(definition));
    }
}
