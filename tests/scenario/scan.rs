//! Scans: ranges in both directions, and pages among many tombstones.

use std::time::Duration;

use roundel_base::call::{Call, PageRequest, Reply};
use roundel_base::item::{Key, Record};

use super::strong::{key, put_new};
use super::{SECOND, formed};
use crate::driver::World;

fn request(prefix: &str, limit: usize, is_reverse: bool) -> PageRequest {
    PageRequest {
        prefix: prefix.into(),
        limit,
        is_reverse,
        ..PageRequest::default()
    }
}

fn page(world: &mut World, call: Call) -> (Vec<String>, Option<Key>) {
    match world.request(0, call) {
        Ok(Reply::Page {
            items,
            next,
            degraded: false,
            ..
        }) => (items.iter().map(|it| it.key.to_string()).collect(), next),
        other => panic!("expected a complete page, got {other:?}"),
    }
}

/// Returns the keys of all pages, and checks that each but the last is full.
fn scan(world: &mut World, mut request: PageRequest) -> Vec<String> {
    let mut all = Vec::new();
    for _ in 0..100 {
        let (keys, next) = page(world, Call::ScanItems(request.clone()));
        assert!(keys.len() == request.limit || next.is_none(), "{keys:?}");
        all.extend(keys);
        match next {
            Some(next) => request.advance(next),
            None => return all,
        }
    }
    panic!("the scan does not end");
}

/// A ring whose boards have 17,280 tombstones between the keys `s/a` and `s/z`.
fn with_tombstones(boards: usize) -> World {
    let mut world = formed(boards);
    world.put(0, "s/a", "first").unwrap();
    world.put(0, "s/z", "last").unwrap();
    let mut records = world.nodes.iter().flat_map(|it| it.storage.items.values());
    let tombstone = Record {
        value: None,
        ..records.next().unwrap().clone()
    };
    for node in &mut world.nodes {
        let keys = (0..17_280).map(|number| key(&format!("s/m{number:05}")));
        node.storage
            .items
            .extend(keys.map(|key| (key, tombstone.clone())));
    }
    world
}

#[test]
fn ranges_match_a_model_in_both_directions() {
    for boards in [1, 2, 3, 5] {
        let mut world = formed(boards);
        let mut model = Vec::new();
        for number in 0..45 {
            let name = format!("{}/{number:02}", ["a", "strong", "z"][number % 3]);
            match number % 3 {
                1 => assert_eq!(put_new(&mut world, 0, &name, "v"), Ok(true)),
                _ => drop(world.put(0, &name, "v").unwrap()),
            }
            match number % 10 < 6 {
                true => assert_eq!(world.remove(0, &name), Ok(true)),
                false => model.push(name),
            }
        }
        model.sort();
        for (prefix, after, before) in [
            ("", None, None),
            ("strong/", None, Some("strong/28")),
            ("", Some("a/09"), Some("z/29")),
            ("a/", Some("0"), Some("b")),
            ("z/", None, Some("b")),
            ("", Some("z"), Some("b")),
        ] {
            let mut expected = model.clone();
            expected.retain(|it| {
                it.starts_with(prefix)
                    && Some(&**it) > after
                    && before.is_none_or(|end| &**it < end)
            });
            for is_reverse in [false, true] {
                for limit in [1, 3, 1_000] {
                    let (after, before) = (after.map(key), before.map(key));
                    let request = PageRequest {
                        after,
                        before,
                        ..request(prefix, limit, is_reverse)
                    };
                    assert_eq!(scan(&mut world, request.clone()), expected, "{request:?}");
                }
                expected.reverse();
            }
        }
    }
}

#[test]
fn large_values_are_paged_in_reverse() {
    let mut world = formed(3);
    let names = ["z", "strong/c", "strong/b", "strong/a", "b", "a"];
    for name in names {
        world.put(0, name, &"x".repeat(200_000)).unwrap();
    }
    let mut request = request("", 1_000, true);
    for name in names {
        let (keys, next) = page(&mut world, Call::ScanItems(request.clone()));
        assert_eq!((keys, next.is_none()), (vec![name.to_owned()], name == "a"));
        request.before = next;
    }
}

#[test]
fn one_call_passes_a_day_of_tombstones() {
    for boards in [1, 2, 3, 5] {
        let mut world = with_tombstones(boards);
        for (is_reverse, from, found) in [(false, "s/a", "s/z"), (true, "s/z", "s/a")] {
            let mut request = request("s/", 1, is_reverse);
            request.advance(key(from));
            let loads = world.nodes[0].loads;
            assert_eq!(
                page(&mut world, Call::ScanItems(request.clone())).0,
                [found]
            );
            let loads = world.nodes[0].loads - loads;
            // Boards of five also load the tombstones that they hand off.
            assert!(loads < 30 || boards == 5, "{loads} loads");
            if boards == 1 {
                assert_eq!(page(&mut world, Call::ListItems(request)).0, [found]);
            }
        }
    }
}

#[test]
fn last_key_is_found_without_reading_the_prefix() {
    let mut world = formed(3);
    world.fill(0, "k", 100);
    world.run_for(SECOND * 5);
    let read = |world: &World| world.nodes.iter().map(|it| it.values_read).sum::<usize>();
    let before = read(&world);
    let (keys, _) = page(&mut world, Call::ScanItems(request("k", 1, true)));
    assert_eq!(keys, ["k99"]);
    assert!(read(&world) - before <= 3 * "\"v99\"".len());
}

#[test]
fn slow_scan_returns_a_cursor_after_a_second() {
    let mut world = with_tombstones(2);
    let request = PageRequest {
        after: Some(key("s/a")),
        ..request("s/", 1, false)
    };
    world.nodes[1].paused_until = world.now + SECOND + Duration::from_millis(50);
    let (keys, next) = page(&mut world, Call::ScanItems(request));
    assert_eq!((keys, next), (Vec::new(), Some(key("s/m00000"))));
}
